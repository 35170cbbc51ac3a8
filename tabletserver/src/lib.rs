//! A tablet server: the shell that keeps rows, logs and copies around the tablet core. Decisions are the kernel's.
//!
//! Its folders are *stages*, and each imports only those below it in this table. A call enters at the top.
//!
//! | Stage | What it does |
//! |---|---|
//! | `server/` | starts and stops all parts |
//! | `service/` | takes calls from the wire |
//! | `control/` | follows the masters, builds and removes copies, and does the upkeep |
//! | `features/` | watches, rooms, transactions, edits, logs, series and journals |
//! | `copies/` | replication, recovery, comparisons of copies, and backups |
//! | `request/` | the way of a read and of a write |
//! | `tablet/` | the copies here, and the write pipeline around their cores |
//! | `storage/` | the rows, the log and the registry, which all tablets share |
//! | `host/` | settings, memory, disk and the port |
//! | `limits.rs` | every bound with its reason |
//!
//! Three files exist only in tests. `shared_by_tests.rs` has a server without threads. `instruction_tests.rs` has the
//! work whose instructions `make instructions` counts. `documented.rs` compares `docs/internals/formats.md` with the code.

mod control;
mod copies;
#[cfg(test)]
mod documented;
mod features;
mod host;
#[cfg(test)]
mod instruction_tests;
pub mod limits;
mod request;
mod server;
mod service;
#[cfg(test)]
mod shared_by_tests;
mod storage;
mod tablet;

pub use copies::backup::{BackupRow, BackupTable};
pub use copies::open_files::OpenFiles;
pub use host::budget::MemoryShares;
pub use host::config::{Compression, Config, ScrubRate};
pub use host::machine;
pub use limits::{MEMORY_BYTES_DEFAULT, MEMORY_BYTES_MIN};
pub use server::TabletServer;
pub use storage::access::had_admin_secrets;
pub use storage::error::Error;
pub use storage::store::page_cache;
