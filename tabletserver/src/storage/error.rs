//! Why a tablet server does not start, or must end.

use crate::host::full_disk::says_full;
use crate::host::way_back::WAY_BACK;
use crate::storage::identity::IdentityError;
use crate::storage::ledger::LedgerError;
use crate::storage::oplog::OplogError;
use crate::storage::registry::RegistryError;
use crate::storage::store::StoreError;
use ebla_failpoints::Failed;
use ebla_proto::address::bind_advice;
use std::path::PathBuf;

/// An error that ends the server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] ebla_tls::Error),
    /// The data directory cannot be used.
    #[error("cannot use the data directory")]
    Identity(#[from] IdentityError),
    /// A directory cannot be made.
    #[error("cannot create {path}: check that its parent is writable")]
    CreateDirectory {
        /// The directory.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// The data store failed.
    #[error("the data store failed")]
    Store(#[from] StoreError),
    /// The log failed.
    #[error("the log failed")]
    Oplog(#[from] OplogError),
    /// The registry failed.
    #[error("the registry failed")]
    Registry(#[from] RegistryError),
    /// The loss ledger failed.
    #[error("the loss ledger failed")]
    Ledger(#[from] LedgerError),
    /// What came with a copy beside its rows could not be written.
    #[error("cannot store the tokens of a copy: check the disk")]
    Tokens {
        /// What the system said.
        source: std::io::Error,
    },
    /// A start found no space.
    #[error(
        "the disk is full, and a server writes there before it serves: delete files that are not Ebla's, or \
         enlarge the file system, then start it again"
    )]
    NoRoomToStart {
        /// What it was to write.
        source: Box<Error>,
    },
    /// What the stores hold does not fit together.
    #[error("the data directory is damaged: {what}; {WAY_BACK}")]
    Damaged {
        /// What does not fit.
        what: String,
    },
    /// The server met damage while it ran, and its tablets can do without it.
    #[error(
        "data files are damaged ({what}), and other copies have all rows: the next start replaces the files, \
         and the cluster rebuilds the copies"
    )]
    ReplacesFiles {
        /// What was met.
        what: String,
    },
    /// An operator has discarded the copies of the server.
    #[error("its copies were discarded: start the server again, it registers as a new one")]
    Discarded,
    /// The address cannot be listened on.
    #[error("cannot listen on {listen}: {}", bind_advice(.source, "--listen", "--advertise"))]
    Listen {
        /// The address.
        listen: String,
        /// What the system said.
        source: std::io::Error,
    },
    /// The masters refused the server for good.
    #[error("the masters refused this server: {message}")]
    Refused {
        /// What they said.
        message: String,
    },
    /// Masters of an earlier release run the cluster at a version at which this release does not serve.
    #[error("the previous program can return here: {}", ebla_kernel::meta::ClusterVersion::TOO_OLD)]
    OldCluster,
    /// A thread of the pipeline ended. The writes that it had accepted are not acknowledged.
    #[error("the {what} failed; the server stops so that it acknowledges no unsynced write")]
    Fatal {
        /// Which part.
        what: String,
    },
    /// The gRPC server failed.
    #[error("the gRPC server failed")]
    Transport(#[from] tonic::transport::Error),
}

impl Error {
    /// Whether another server has the data directory open.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::Identity(IdentityError::InUse { .. }))
    }

    /// The error as a start reports it: a full disk comes with what to do. It does not even have the space that
    /// the server keeps for a start.
    #[must_use]
    pub(crate) fn of_start(self) -> Self {
        if says_full(&self) { Self::NoRoomToStart { source: Box::new(self) } } else { self }
    }

    /// Whether files hold what no version has written, or lack what was there.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        self.damage().is_some()
    }

    /// Whether the server may replace its files at the next start, and serve again.
    #[must_use]
    pub fn is_mended_by_a_start(&self) -> bool {
        self.is_damage() || matches!(self, Self::ReplacesFiles { .. })
    }

    /// Whether a write failed because the disk is full: the same may work when it has space again.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Store(error) => error.is_disk_full(),
            Self::Oplog(OplogError::Write { source, .. }) => says_full(&**source),
            Self::Ledger(error) => says_full(error),
            Self::CreateDirectory { source, .. } | Self::Tokens { source } => says_full(source),
            Self::NoRoomToStart { .. } => true,
            // After a failed commit it is unknown what the registry holds.
            Self::Registry(_)
            | Self::Oplog(_)
            | Self::Damaged { .. }
            | Self::Tls(_)
            | Self::Identity(_)
            | Self::ReplacesFiles { .. }
            | Self::Discarded
            | Self::Listen { .. }
            | Self::Refused { .. }
            | Self::OldCluster
            | Self::Fatal { .. }
            | Self::Transport(_) => false,
        }
    }

    /// The damage, without the advice for people; none when nothing is damaged.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        match self {
            Self::Damaged { what }
            | Self::Store(StoreError::Corrupt { what })
            | Self::Oplog(OplogError::Damaged { what })
            | Self::Registry(RegistryError::Damaged { what }) => Some(what.clone()),
            Self::Tls(_)
            | Self::Identity(_)
            | Self::CreateDirectory { .. }
            | Self::Store(_)
            | Self::Oplog(_)
            | Self::Registry(_)
            | Self::Ledger(_)
            | Self::Tokens { .. }
            | Self::NoRoomToStart { .. }
            | Self::ReplacesFiles { .. }
            | Self::Discarded
            | Self::Listen { .. }
            | Self::Refused { .. }
            | Self::OldCluster
            | Self::Fatal { .. }
            | Self::Transport(_) => None,
        }
    }
}

/// What is asked for in a chaos build stands for a failed write.
impl From<Failed> for RegistryError {
    fn from(failed: Failed) -> Self {
        Self::Io { tried: "commit a batch", source: Box::new(failed) }
    }
}

impl From<Failed> for OplogError {
    fn from(failed: Failed) -> Self {
        Self::Write { tried: "append a group", source: Box::new(failed) }
    }
}

impl From<Failed> for StoreError {
    fn from(failed: Failed) -> Self {
        Self::Engine { tried: "write", source: Box::new(failed) }
    }
}

impl From<Failed> for Error {
    fn from(failed: Failed) -> Self {
        Self::Store(failed.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn a_full_disk_is_known_by_what_the_system_says() {
        const NO_SPACE: i32 = 28;
        const NO_ANSWER: i32 = 5;
        let log = |code| {
            let source = io::Error::from_raw_os_error(code);
            let noted = IdentityError::Io { dir: PathBuf::new(), tried: "write IDENTITY", source };
            Error::Oplog(OplogError::Write { tried: "append a group", source: noted.into() })
        };
        assert!(log(NO_SPACE).is_disk_full() && !log(NO_ANSWER).is_disk_full());
        let source = io::Error::from_raw_os_error(NO_SPACE).into();
        let registry = Error::Registry(RegistryError::Io { tried: "commit a batch", source });
        assert!(!registry.is_disk_full(), "nothing is known of the registry after that");
    }

    #[test]
    fn a_start_on_a_full_disk_names_the_next_step() {
        let start = |kind: io::ErrorKind| {
            let (dir, tried, source) = (PathBuf::new(), "write IDENTITY", kind.into());
            Error::from(IdentityError::Io { dir, tried, source }).of_start().to_string()
        };
        assert!(start(io::ErrorKind::StorageFull).contains("then start it again"));
        assert_eq!(start(io::ErrorKind::PermissionDenied), "cannot use the data directory");
    }
}
