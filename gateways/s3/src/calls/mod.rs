//! The calls of the API.
//!
//! | File | What it holds |
//! |---|---|
//! | `buckets.rs` | creates, describes, lists and deletes buckets |
//! | `settings.rs` | settings that Ebla lacks |
//! | `get.rs`, `list.rs` | reads a file; lists files and uploads |
//! | `put.rs`, `copy.rs` | writes a file or a part from a body; from another file |
//! | `delete.rs` | deletes files |
//! | `uploads.rs`, `complete.rs` | multipart uploads; their commit |

pub(crate) mod buckets;
pub(crate) mod complete;
pub(crate) mod copy;
pub(crate) mod delete;
pub(crate) mod get;
pub(crate) mod list;
pub(crate) mod put;
pub(crate) mod settings;
pub(crate) mod uploads;
