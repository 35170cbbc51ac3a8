//! Transactions across tablets: two-phase commit with presumed abort.
//!
//! The *home* is the tablet of the first written key. Every other tablet is a *participant*. One ordinary write at the
//! home is the decision, so tokens, reverts and fences work as for any write.
//!
//! ```text
//! coordinator          home                                   participant
//!   Begin ───────────▶ the attempt runs
//!   Prepare ─────────────────────────────────────────────────▶ validates, logs its changes, votes when that is safe
//!   Commit ──────────▶ validates, writes with a commit record
//!                      the write is safe ──── Resolve ───────▶ logs the changes at the commit timestamp
//!   committed ◀─────── all know it ◀───────── Resolved ───────
//!                      all are safe: forgets the record
//! ```
//!
//! | File | What it holds |
//! |---|---|
//! | `part.rs` | operations and checks, and how they are divided among tablets |
//! | `message.rs` | calls to a leader, its replies, and notices between leaders |
//! | `coordinator.rs` | one commit, from its request to its outcome |
//! | `validate.rs` | whether the checks of a part hold |
//! | `record.rs`, `records.rs` | what the log says of transactions; which records are open in a copy |
//! | `locks.rs` | row locks, their grants, their queue, and deadlock detection |
//! | `limits.rs`, `bug.rs` | bounds; the seeded bugs of the rules x1 to x18, n6 and n12 to n14 |
//!
//! The leader's side is in `tablet/transactions/`. `docs/internals/protocol.md` states the rules.

#[cfg(feature = "mutations")]
pub mod bug;
mod coordinator;
pub mod limits;
mod locks;
mod message;
mod part;
mod record;
mod records;
#[cfg(test)]
mod tests;
mod validate;

pub use coordinator::{Coordinator, Round, Step, Transaction};
pub use locks::{DeadlockDetector, Grant, Lock, LockTable, Mode, Owner};
pub use message::{Call, Decision, Method, Notice, Reply, Topic, Vote};
pub use part::{Check, Part, TabletMap, Test};
pub use record::{Address, AttemptId, CommitId, CommitRecord, Prepare, PrepareId, Record};
pub use records::{Checkpoint, Prepared, Records};
pub use validate::Found;
pub(crate) use validate::Validation;
