//! A tablet server: the shell that keeps rows, logs and copies around the tablet core.
//!
//! Three stores per server, not per tablet: the data ([`store`]), one log shared by all
//! tablets ([`oplog`]) and a small synced [`registry`]. Decisions are the kernel's.
//!
//! The modules below do not import each other in a circle. Features import `request/`, which imports
//! `pipeline/`, which imports `tablets.rs`.
//!
//! | File | What it holds |
//! |---|---|
//! | `server.rs`, `config.rs` | start and stop of all parts |
//! | `machine.rs`, `budget.rs` | cores, memory and open files; one budget of memory, divided among caches and buffers |
//! | `backlog/` | admission control for reads: one budget for unsent answers |
//! | `backpressure.rs` | delays and refuses writes while compaction is behind |
//! | `recovery.rs`, `damage/` | from a data directory to running copies; how damaged files are replaced |
//! | `resume/`, `copy_record.rs` | a start while no master answers; what it knows of each copy |
//! | `request/` | the way of reads and writes, and refusals |
//! | `service/` | the gRPC services |
//! | `pipeline/` | the stages of a write: sequencer, log, apply |
//! | `replication/`, `peers.rs` | streams to other servers; who those are, and the queue to each |
//! | `promises/`, `leases.rs` | promises between servers; the leases that are made of them |
//! | `store/`, `oplog.rs` | the rows; the log of all tablets |
//! | `registry.rs`, `registry_copy.rs`, `replica_records.rs` | the synced records; their duplicate; those of copies behind one owner |
//! | `master_link.rs`, `assignments.rs` | the session to the masters; creates and removes copies as they say |
//! | `bootstrap/`, `removal.rs` | builds copies from the rows of others; clears those that were let go |
//! | `bootstrap_tokens.rs` | the tokens of writes that came with a copy |
//! | `succession.rs` | splits and merges: other tablets take a tablet's place |
//! | `ledger.rs`, `owed.rs` | the loss ledger; which writes only a deposed leader here has |
//! | `upkeep/` | work in the background: flushes, garbage, eviction, expiry |
//! | `garbage_notes.rs` | when garbage is due, kept over a clean restart |
//! | `retention.rs` | the retentions that the server has collected garbage by |
//! | `scrub/` | compares copies, and finds damage |
//! | `journals/`, `journal_state/` | tables whose every copy takes writes: requests and folds; the data of journals |
//! | `transactions/` | commits across tablets, and row locks |
//! | `edits/` | reads and writes of tables with a dialect |
//! | `series/` | queries of series where the points lie, and packing |
//! | `tablets.rs`, `serving.rs`, `routes.rs` | the tablets here as readers see them; whether one takes requests; the cached map of the cluster |
//! | `extensions.rs` | state that a feature keeps for a tablet or for the server |
//! | `accepted_loss.rs` | the time of the last start with `--accept-loss` |
//! | `watch/`, `rooms/`, `logs/`, `backup/` | watches; pub/sub; topics and consumer groups; exports and imports |
//! | `heat/` | busy tablets and keys |
//! | `mailbox.rs` | a bounded queue that becomes the frames of a stream |
//! | `id_map.rs` | maps by ids that cost little |
//! | `clock.rs`, `elapsed.rs` | timestamps and their persisted bound; the two clocks of promises |
//! | `slow_log/` | requests that took too long, with the time of their stages |
//! | `disk.rs`, `full_disk/` | how full the disk is, and whether it answers; writes that wait for space |
//! | `access.rs`, `sealed/` | the access tokens: known to the gate, kept on disk; encrypted tables |
//! | `front_door.rs`, `tickets.rs` | the one port: connections go to their thread; who may open a line |
//! | `open_files.rs` | closing the files of a server that has ended, in a process that goes on |
//! | `identity.rs`, `durable_file.rs` | the identity of a data directory, and its lock; files replaced as a whole |
//! | `marks.rs`, `witness.rs` | how far log and registry must reach at the next start, by own notes and as others know |
//! | `instruction_tests.rs` | pieces of work whose instructions `make instructions` counts |
//! | `documented.rs` | compares the bytes in `docs/formats.md` with the code |
//! | `shared_by_tests.rs` | what tests share: a server without threads |
//! | `limits.rs`, `error.rs` | every bound with its reason; why a server must end |
//! | `way_back.rs` | the advice in errors about damaged files |
//! | `hidden.rs` | what clients can store in hidden rows |
//! | `hooks.rs`, `checked.rs` | the check of writes against a schema; writes between their check and the sequencer |

mod accepted_loss;
mod access;
mod assignments;
mod backlog;
mod backpressure;
mod backup;
mod bootstrap;
mod bootstrap_tokens;
mod budget;
mod checked;
mod clock;
mod config;
mod copy_record;
mod damage;
mod disk;
#[cfg(test)]
mod documented;
mod durable_file;
mod edits;
mod elapsed;
mod error;
mod extensions;
mod front_door;
mod full_disk;
mod garbage_notes;
mod heat;
mod hidden;
mod hooks;
mod id_map;
pub mod identity;
#[cfg(test)]
mod instruction_tests;
mod journal_state;
mod journals;
mod leases;
mod ledger;
pub mod limits;
mod logs;
pub mod machine;
mod mailbox;
mod marks;
mod master_link;
mod open_files;
pub mod oplog;
mod owed;
mod peers;
mod pipeline;
mod promises;
mod recovery;
pub mod registry;
mod registry_copy;
mod removal;
mod replica_records;
mod replication;
mod request;
mod resume;
mod retention;
mod rooms;
mod routes;
mod scrub;
mod sealed;
mod series;
mod server;
mod service;
mod serving;
#[cfg(test)]
mod shared_by_tests;
pub mod slow_log;
pub mod store;
mod succession;
mod tablets;
mod tickets;
mod transactions;
mod upkeep;
mod watch;
mod way_back;
mod witness;

pub use access::had_admin_secrets;
pub use backup::{BackupRow, BackupTable};
pub use budget::MemoryShares;
pub use config::{Compression, Config, ScrubRate};
pub use error::Error;
pub use limits::{MEMORY_BYTES_DEFAULT, MEMORY_BYTES_MIN};
pub use open_files::OpenFiles;
pub use server::TabletServer;
