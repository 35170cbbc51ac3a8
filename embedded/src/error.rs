//! Why a database does not open, has failed, or did not close cleanly.

use std::io;
use std::path::PathBuf;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The error of the crate. [`source`](std::error::Error::source) has the cause, and what to do about it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This process or another one has the directory open.
    #[error("the data directory {} is in use: close the database that has it open, or choose another one", .0.display())]
    InUse(PathBuf),
    /// An option has a value that cannot be used.
    #[error("{0}")]
    Option(String),
    /// A file of the directory cannot be read or written.
    #[error("cannot use {}: check the path and its permissions", .path.display())]
    #[non_exhaustive]
    File {
        /// The file or directory.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A master or a tablet server cannot start.
    #[error("{role} {number} cannot start")]
    #[non_exhaustive]
    Start {
        /// `master` or `tablet server`.
        role: &'static str,
        /// The number of its folder.
        number: usize,
        /// Why.
        source: Cause,
    },
    /// A master or a tablet server has failed after its start. Close the database, and open it again.
    #[error("a {role} died")]
    #[non_exhaustive]
    Died {
        /// `master` or `tablet server`.
        role: &'static str,
        /// Why.
        source: Cause,
    },
    /// The database has ended, but not cleanly. The next start recovers every acknowledged write.
    #[error("the database did not stop cleanly")]
    Stop(#[source] Cause),
    /// The client cannot connect to the database.
    #[error(transparent)]
    Client(#[from] ebla_client::Error),
}

impl Error {
    pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::File { path: path.into(), source }
    }
}
