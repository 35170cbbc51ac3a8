//! The way of a read.
//!
//! A read at a timestamp goes through a [`TabletRead`], which waits, pins and checks. It lends the reader [`Rows`], the
//! tablet at that timestamp. Gets of the newest row and from any copy take no pin, and say why in their files.
//!
//! | File | What it holds |
//! |---|---|
//! | `rows.rs` | a tablet at one timestamp: caches, store, range tombstones, hidden rows and decryption |
//! | `tablet_read.rs` | the steps of a read at a timestamp, as types |
//! | `snapshot.rs`, `history.rs` | what such a read waits for, and which versions stay for it; changes of the retention |
//! | `closed.rs` | reads of any copy, at its closed timestamp |
//! | `position.rs` | the log position that a page depends on, and whether a later leader has it |
//! | `get.rs` | the kinds of gets; the newest row, and a row at a timestamp |
//! | `replica_get.rs`, `part_get.rs` | bounded and session gets; long values in parts |
//! | `scan.rs`, `scan_request.rs` | the pages of a scan; what is left of it, and its resume token |
//! | `scan_stream.rs`, `scan_call.rs`, `scan_messages.rs` | a scan as a stream; as one call in a frame; messages that fit |
//! | `spans.rs` | several keys and ranges in one call |
//! | `crdt_get.rs`, `crdt_scan.rs` | what the copy here shows of a table whose every copy takes writes |
//! | `wire.rs` | rows as clients get them |
//! | `file_reads.rs` | threads for reads that may wait for a file, and turns for pages in memory |

mod closed;
mod crdt_get;
mod crdt_scan;
mod file_reads;
mod get;
mod history;
mod part_get;
mod position;
mod replica_get;
mod rows;
mod scan;
pub mod scan_call;
mod scan_messages;
mod scan_request;
pub mod scan_stream;
mod snapshot;
mod spans;
mod tablet_read;
pub mod wire;

pub use crate::storage::store::short_scan::Files;
pub use closed::CLOSE_PATIENCE;
pub use file_reads::{from_file, or_from_file};
pub use get::{Unanswered, Wait};
pub use rows::{CacheUse, FIRST_ROW, Partial, ReadResult, Reader, Rows, SCAN_PAGE, ScanOptions};
pub use scan::{Scan, Stretch};
pub use spans::CheckedSpans;
pub use tablet_read::{At, ReadSpec, Stamped, TabletRead};
pub use wire::{body_to_wire, crdt_row, found_to_wire, shown, shown_event, version_to_wire};
