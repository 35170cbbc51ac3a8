//! Transactions: reads at a snapshot, buffered writes, and one commit that validates the reads.
//!
//! | File | What it holds |
//! |---|---|
//! | `open.rs` | a transaction from `begin` to its commit |
//! | `transact.rs` | runs a closure until it commits |
//! | `read_set.rs`, `write_set.rs` | what a transaction has read, and what it will write |
//! | `check.rs` | what a commit requires of other rows |
//! | `commit.rs` | sends a commit |
//! | `locks.rs`, `lease.rs`, `locked_rows.rs` | takes row locks; renews and releases them; reads many of their rows |
//! | `proofs.rs` | shows a commit that no lock was lost |

mod check;
mod commit;
mod lease;
mod locked_rows;
mod locks;
mod open;
mod proofs;
mod read_set;
mod transact;
mod write_set;

pub use check::Check;
pub use lease::LockOwner;
pub use locks::{LockWait, Locked, LockedTable, RowLocks};
pub use open::Transaction;
pub use read_set::ReadSet;
