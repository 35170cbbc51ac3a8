//! What a transaction holds at its worker until it ends. Scans see it, and `write/` commits it.
//!
//! | File | What it holds |
//! |---|---|
//! | `changes.rs`, `memory.rs`, `deferred.rs` | its buffered writes; their memory; their deferred checks |
//! | `locks.rs`, `read_set.rs` | its locks; the ranges that it has read, if it is serializable |
//! | `draft.rs`, `lease.rs` | the tables that it has created, altered or dropped; keeps other writers out of them |
//! | `waits.rs` | its leases and its wait for one, for `pg_locks` |
//! | `receipt.rs` | makes it idempotent |
//! | `snapshot.rs` | the timestamp of its reads, if they have one |

pub(crate) mod changes;
pub(crate) mod deferred;
pub(crate) mod draft;
pub(crate) mod lease;
pub(crate) mod locks;
pub(crate) mod memory;
pub(crate) mod read_set;
pub(crate) mod receipt;
pub(crate) mod snapshot;
pub(crate) mod waits;
