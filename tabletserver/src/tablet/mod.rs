//! The copies of tablets on this server: their cores, the write pipeline around those, and what readers see of them.
//!
//! | File | What it holds |
//! |---|---|
//! | `pipeline/` | the stages of a write: sequencer, log, apply |
//! | `tablets.rs`, `serving.rs` | the copies here as readers see them; whether one takes requests |
//! | `routes.rs`, `peers.rs` | the cached map of the cluster; the servers that share tablets with this one |
//! | `leases.rs` | the leases that are made of the promises of those servers |
//! | `hooks.rs`, `checked.rs` | the check of writes against a schema; writes between their check and the sequencer |
//! | `sealed/`, `hidden.rs` | encrypted tables; what clients can store in hidden rows |
//! | `journal_state/` | the journals of tables whose every copy takes writes |
//! | `succession.rs`, `removal.rs` | splits and merges; clears copies that were let go |
//! | `owed.rs`, `witness.rs` | which writes only a deposed leader here has; how far others know this server's files to reach |
//! | `retention.rs`, `garbage_notes.rs` | the retentions that garbage was collected by; when it is due again |
//! | `copy_record.rs` | what a start without masters knows of each copy |
//! | `heat/` | busy tablets and keys |

pub mod checked;
pub mod copy_record;
pub mod garbage_notes;
pub mod heat;
pub mod hidden;
pub mod hooks;
pub mod journal_state;
pub mod leases;
pub mod owed;
pub mod peers;
pub mod pipeline;
pub mod removal;
pub mod retention;
pub mod routes;
pub mod sealed;
pub mod serving;
pub mod succession;
pub mod tablets;
pub mod witness;
