//! Streams.
//!
//! | File | What it holds |
//! |---|---|
//! | `ids.rs` | ids and intervals as arguments |
//! | `entries.rs` | adds, lists, deletes and trims entries |
//! | `read.rs` | `XREAD` and `XREADGROUP` |
//! | `groups.rs`, `pending.rs` | consumer groups and their progress; their pending entries |
//! | `info.rs` | `XINFO` |

pub(super) mod entries;
pub(super) mod groups;
mod ids;
pub(super) mod info;
pub(super) mod pending;
pub(super) mod read;
