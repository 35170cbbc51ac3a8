//! Requests for rows, from the wire to the answer. `service/` takes them from the wire.
//!
//! | File | What it holds |
//! |---|---|
//! | `node.rs` | what every request task needs; finding the tablet, asking the sequencer |
//! | `read.rs` | the way of a read of the leader |
//! | `replica_read.rs`, `part_read.rs` | reads from other copies; long values in parts |
//! | `snapshot.rs` | reads at a timestamp: what they wait for, which versions stay for them |
//! | `mirror.rs` | the tables of a standby: their present, and the refusal of writes |
//! | `position.rs` | the log position that a page depends on, and whether a later leader has it |
//! | `history.rs` | how far back versions are complete after a change of the retention |
//! | `reader.rs` | rows out of the cache and the store |
//! | `file_reads.rs` | reads that may wait for a file |
//! | `within.rs` | a write between two timestamps |
//! | `write.rs` | the way of a write |
//! | `points.rs` | points of series on their way in |
//! | `admission.rs` | whether disk, memory and tablet take a write |
//! | `constrained.rs` | which plain writes a table with constraints or a lease takes |
//! | `successor.rs` | requests that wait for the successor of a tablet |
//! | `refusal.rs` | refusals: what a client is told, and what it can do next |
//! | `retry.rs` | a refused write that is the retry of a committed one |
//! | `meters.rs`, `slow.rs` | what is counted of requests; what the slow log hears of them |

mod admission;
mod constrained;
mod file_reads;
mod history;
mod meters;
mod mirror;
mod node;
mod part_read;
mod points;
mod position;
mod read;
mod reader;
mod refusal;
mod replica_read;
mod retry;
mod slow;
mod snapshot;
mod successor;
mod within;
mod write;

pub use constrained::{check_no_entries, check_not_leased};
pub use file_reads::from_file;
pub use meters::Meters;
pub use mirror::check_no_mirror;
pub use node::{LogTable, Node, TokenMaker};
pub use read::{body_to_wire, folded, row_to_wire, shown_event};
pub use reader::{FRAME_PAGE, Reader, SCAN_PAGE};
pub use refusal::{not_merged, stopping, store_error, wrong_shape};
pub use retry::widen_session;
pub use write::{
    CheckedWrite, Place, PlacedWrite, SubmittedWrite, calls_in, check_level, check_not_large, check_token,
    check_writable, undecided,
};
