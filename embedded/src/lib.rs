//! Ebla as a library: a database inside your process.
//!
//! ```no_run
//! # async fn f() -> Result<(), ebla_embedded::Error> {
//! let db = ebla_embedded::Database::builder("./data").memory(256 << 20).open().await?;
//! let client: ebla_client::Client = db.client();
//! db.close().await?;
//! # Ok(()) }
//! ```
//!
//! A [`Database`] runs one master and one tablet server. Its [`Client`] is the one that programs use with a cluster.
//! Calls pass the same services, over pipes within the process, and no port opens unless you call
//! [`Builder::listen`].
//!
//! - The library uses the caller's runtime, and threads of its own for the disk. It sets no signal handler, logger,
//!   allocator or metrics recorder, and it never ends the process.
//! - A database that is dropped without [`Database::close`] has crashed. It loses no acknowledged write.
//! - The directory has the layout of `ebla dev`, so it can grow into a cluster: see `docs/embedding.md`.
//!
//! | File | What it holds |
//! |---|---|
//! | `builder.rs`, `database.rs` | the options of a database; an open one |
//! | `closing.rs` | directories whose files are still being closed |
//! | `cluster.rs`, `settings.rs` | starts and stops masters and tablet servers; their settings. `ebla dev` uses these, too |
//! | `directory.rs` | the layout of the data directory |
//! | `error.rs`, `limits.rs` | errors; every bound with its reason |

mod builder;
mod closing;
mod cluster;
mod database;
mod directory;
mod error;
mod limits;
mod settings;

pub use builder::Builder;
pub use database::Database;
pub use ebla_client::{self as client, Client, TlsSettings};
pub use ebla_proto::access::Mode as Auth;
pub use error::Error;

/// What `ebla dev` needs beyond [`Database`]. It is no part of the stable interface.
#[doc(hidden)]
pub mod roles {
    pub use crate::cluster::Cluster;
    pub use crate::directory::{ADMIN_TOKEN, Directory};
    pub use crate::limits::READY_TIMEOUT;
    pub use crate::settings::{Addresses, Protection, Settings};
}
