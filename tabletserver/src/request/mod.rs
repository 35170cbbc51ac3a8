//! Requests for rows, from the wire to the answer. `service/` takes them from the wire.
//!
//! A request to a `crdt` table also needs the other copies. `journals/` adds the methods of [`Node`] for that.
//!
//! | File | What it holds |
//! |---|---|
//! | `node.rs` | what every request task needs; finding the tablet, asking the sequencer |
//! | `read/` | the way of a read |
//! | `span.rs` | keys and ranges that a request names, and the right to them |
//! | `mirror.rs` | the tables of a standby: their present, and the refusal of writes |
//! | `within.rs` | a write between two timestamps |
//! | `write.rs` | the way of a write |
//! | `evidence.rs` | the rows that its conditions, counters and range deletes need |
//! | `points.rs` | points of series on their way in |
//! | `admission.rs` | whether disk, memory, tablet and copies take a write |
//! | `quotas.rs` | whether the quotas of its prefixes take it |
//! | `constrained.rs` | which plain writes a table with constraints or a lease takes |
//! | `successor.rs` | requests that wait for the successor of a tablet |
//! | `refusal.rs` | refusals: what a client is told, and what it can do next |
//! | `retry.rs` | a refused write that is the retry of a committed one |
//! | `meters.rs`, `slow.rs` | what is counted of requests; what the slow log hears of them |

mod admission;
mod constrained;
mod evidence;
mod meters;
mod mirror;
mod node;
mod points;
mod quotas;
pub mod read;
mod refusal;
mod retry;
mod slow;
mod span;
mod successor;
mod within;
mod write;

pub use admission::CreditWait;
pub use constrained::{check_no_entries, check_not_leased};
pub use meters::Meters;
pub use mirror::check_no_mirror;
pub use node::{LogTable, Node, TokenMaker};
pub use quotas::QuotaMeters;
pub use read::from_file;
pub use refusal::{not_merged, not_open, stopping, store_error, wrong_shape};
pub use retry::widen_session;
pub use span::{BOUND_BYTES_MAX, check_right, span};
pub use write::{
    CheckedWrite, Place, PlacedWrite, SubmittedWrite, calls_in, check_level, check_not_large, check_token,
    check_writable, set_ttls, undecided,
};
