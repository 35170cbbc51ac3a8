//! What keeps the copies of a tablet equal, and brings them back after a restart or from a backup.
//!
//! | File | What it holds |
//! |---|---|
//! | `replication/`, `promises/` | streams of entries to other servers; the promises that leases are made of |
//! | `recovery.rs`, `resume/` | from a data directory to running copies; a start while no master answers |
//! | `open_files.rs` | closes the files of a server that has ended, in a process that goes on |
//! | `scrub/` | compares copies, and finds damage |
//! | `backup/` | exports and imports |

pub mod backup;
pub mod open_files;
pub mod promises;
pub mod recovery;
pub mod replication;
pub mod resume;
pub mod scrub;
