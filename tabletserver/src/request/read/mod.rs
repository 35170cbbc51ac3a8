//! Reads of rows.

mod crdt_scan;
mod file_reads;
mod get;
mod history;
mod part_get;
mod position;
mod replica_get;
mod rows;
pub mod scan;
pub mod scan_call;
mod scan_messages;
mod snapshot;
pub mod spans;

pub use file_reads::{from_file, or_from_file};
pub use get::{body_to_wire, folded, row_to_wire, shown_event};
pub use rows::{FRAME_PAGE, Reader, SCAN_PAGE};
