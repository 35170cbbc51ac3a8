//! The files of a data directory. A server has three stores, and all its tablets share them.
//!
//! | File | What it holds |
//! |---|---|
//! | `store/`, `oplog.rs` | the rows; the log of all tablets |
//! | `registry.rs`, `registry_copy.rs`, `replica_records.rs` | the synced records; their duplicate; those of copies behind one owner |
//! | `identity.rs` | the identity of a data directory, and its lock |
//! | `marks.rs` | how far log and registry must reach at the next start |
//! | `clock.rs` | timestamps and their persisted bound |
//! | `ledger.rs`, `accepted_loss.rs` | the loss ledger; the time of the last start with `--accept-loss` |
//! | `access.rs` | the access tokens: known to the gate, kept on disk |
//! | `bootstrap_tokens.rs` | the tokens of writes that came with a copy |
//! | `error.rs` | why a server must end |

pub mod accepted_loss;
pub mod access;
pub mod bootstrap_tokens;
pub mod clock;
pub mod error;
pub mod identity;
pub mod ledger;
pub mod marks;
pub mod oplog;
pub mod registry;
pub mod registry_copy;
pub mod replica_records;
pub mod store;
