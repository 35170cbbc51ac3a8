//! The feeds of one worker.
//!
//! | File | What it holds |
//! |---|---|
//! | `feeds.rs` | what the worker knows of all feeds |
//! | `run.rs` | claims parts, and paces their steps |
//! | `upkeep.rs` | does the chores |
//! | `new_feeds.rs` | starts a new index without reading all feeds |
//! | `calls.rs` | waits, verification, and what queries ask |

mod calls;
mod feeds;
mod new_feeds;
mod run;
mod upkeep;

pub use feeds::Feeds;
