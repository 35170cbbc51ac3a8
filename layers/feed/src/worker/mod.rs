//! The feeds of one worker.
//!
//! | File | What it holds |
//! |---|---|
//! | `feeds.rs` | what the worker knows of all feeds |
//! | `run.rs` | claims parts, and paces their steps |
//! | `upkeep.rs` | does the chores |
//! | `calls.rs` | waits, verification, and what queries ask |

mod calls;
mod feeds;
mod run;
mod upkeep;

pub use feeds::Feeds;
