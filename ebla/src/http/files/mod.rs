//! The routes of buckets. Bytes are streamed in both directions, and the tag of a file is its hash.
//!
//! | File | What it holds |
//! |---|---|
//! | `read.rs`, `range.rs` | downloads; the header `Range` |
//! | `sandbox.rs` | the headers that keep a user's file from running beside the console |
//! | `write.rs`, `sender.rs` | puts, deletes and aborts; the body of a put |
//! | `list.rs` | lists of files and uploads |

mod list;
mod range;
mod read;
mod sandbox;
mod sender;
mod write;

pub use list::{list, uploads};
pub use read::get;
pub use sandbox::guard;
pub use write::{abort, delete, put};
