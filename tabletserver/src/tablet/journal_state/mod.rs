//! The data of journals, in memory and on disk. It knows neither tablets nor requests, so a tablet's handle can
//! hold its journal: every write and read of a `crdt` table needs it.
//!
//! `journals/` explains journals and does the work. The modules here are public for that folder and for scans.
//!
//! | File | What it holds |
//! |---|---|
//! | `all.rs` | what the journals of a server share |
//! | `copy.rs` | the journal of one copy |
//! | `snapshot.rs` | a journal as a scan sees it |
//! | `record.rs`, `disk.rs` | the records on disk, and the thread that syncs them |
//! | `leading.rs` | what a leader knows of the copies |
//! | `ways.rs` | what is on its way to other copies |
//! | `tokens.rs` | names of writes, for retries |
//! | `limits.rs` | bounds of both folders |

pub mod all;
pub mod copy;
pub mod disk;
pub mod leading;
pub mod limits;
pub mod record;
pub mod snapshot;
pub mod tokens;
pub mod ways;

pub use all::Journals;
pub use copy::CopyJournal;
