//! Feeds. A feed follows the changes of a table durably, and hands them to a [`Sink`].
//!
//! ```text
//!   definition ─▶ generation ─▶ parts (rows of ebla.feeds) ─ claim ─▶ holder ─ steps ─▶ sink
//! ```
//!
//! A **step** moves a part from its checkpoint to a later timestamp. It reads the rows that differ between the two, in
//! **batches** of adjacent keys. A batch is a function of two snapshots, so a successor can repeat it exactly.
//!
//! | | Rule |
//! |---|---|
//! | f1 | The checkpoint never passes a change that the sink lacks durably. |
//! | f2 | A claim begins after the last one has ended, and bounds the timestamp of every write. |
//! | f3 | After a write with an unknown outcome, the holder writes nothing more under that claim. |
//! | f4 | A batch is recorded before it is applied. Applying it twice gives the same rows. |
//! | f5 | The table keeps its versions from the lowest checkpoint on, until the hold ends. |
//! | f6 | A row counts exactly until it expires. Sinks keep its expiry, because no event tells of it. |
//! | f7 | A reader sees a sink only between steps. |
//! | f8 | A feed that has seen a lost write, or whose versions or progress are gone, is built again. |
//! | f9 | A confirmed wait covers every part of the newest generation. |
//!
//! | File | What it holds |
//! |---|---|
//! | `definition.rs`, `control.rs` | what users say of a feed; their commands |
//! | `pure/` | parts, their placement and their upkeep, without I/O |
//! | `holder.rs`, `claim.rs` | the steps of one part; its bounded writes |
//! | `heartbeats.rs` | one write for the progress of all idle parts |
//! | `watermark.rs` | the check for lost progress |
//! | `cluster.rs`, `remote.rs` | the I/O of a holder, as a trait; the same with a client |
//! | `sink.rs`, `sinks/` | the trait; the sinks that write tables |
//! | `worker/` | the feeds of one process |
//! | `limits.rs`, `bug.rs` | every bound with its reason; seeded bugs |

mod bug;
mod claim;
mod cluster;
pub mod control;
mod definition;
mod heartbeats;
mod holder;
pub mod limits;
mod pure;
mod remote;
mod sink;
mod sinks;
#[cfg(test)]
mod tests;
mod watermark;
mod worker;

pub use claim::Claim;
pub use definition::{Feed, Kind, SEARCH, Spec, rename_table};
pub use pure::{Generation, Part, PartId, Progress, Skipped};
pub use sink::{Batch, Opener, Opening, Sink, note_difference};
pub use sinks::{Contribution, Derive, Entry, Group, Grouped, Layout, Mapped};
pub use worker::Feeds;

type Result<T> = std::result::Result<T, ebla_client::Error>;

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

fn encode(value: &impl borsh::BorshSerialize) -> bytes::Bytes {
    borsh::to_vec(value).expect("a vector takes everything").into()
}
