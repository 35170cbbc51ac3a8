//! Why a master does not start, or must end.

use ebla_logfiles::is_disk_full;
use ebla_proto::address::bind_advice;
use std::io::ErrorKind;
use std::path::PathBuf;

/// The error of the crate. Every message says what to do next.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration contradicts itself.
    #[error("{0}")]
    Config(String),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] ebla_tls::Error),
    /// Another process holds the data directory.
    #[error(
        "the data directory {} is in use by another process: stop it or give another --data-dir",
        .0.display()
    )]
    InUse(PathBuf),
    /// The data directory belongs to another master, or to something else.
    #[error("{0}")]
    Identity(String),
    /// The group does not take this master in.
    #[error("{0}")]
    Refused(String),
    /// The port cannot be had.
    #[error("cannot listen on {address}: {}", bind_advice(.source, "--listen", "--advertise"))]
    Listen {
        /// Where.
        address: String,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The disk or the system failed; a failed sync is final.
    #[error("{doing} failed: check the disk, then start again")]
    Io {
        /// What was tried.
        doing: String,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The Raft log failed.
    #[error("{doing} failed in the metadata log: check the disk, then start again")]
    Log {
        /// What was tried.
        doing: &'static str,
        /// Why.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Something is broken or gone that was synced. Without it this master would vote and answer as if it
    /// had never promised what it did.
    #[error("{what}: the master does not start: it may have lost votes and entries; {}", way_back(*.masters))]
    Damaged {
        /// What was found.
        what: String,
        /// How many masters the group has.
        masters: usize,
    },
    /// Raft refused to continue.
    #[error("the metadata group failed")]
    Raft(#[from] raft::Error),
    /// This master's state is not what the leader's is after the same commands.
    #[error(
        "the metadata of this master differs from the leader's at entry {index}: the master stops before it \
         makes a decision; keep its data directory for inspection and replace this master with `ebla \
         masters replace`"
    )]
    Diverged {
        /// Index of the comparison in the log.
        index: u64,
    },
    /// Stored bytes are damaged or newer than this program.
    #[error("{0}")]
    Corrupt(String),
    /// The gRPC server ended.
    #[error("the gRPC server ended")]
    Serve(#[source] tonic::transport::Error),
    /// A running master failed.
    #[error(transparent)]
    Failed(std::sync::Arc<Error>),
    /// A thread ended that should not.
    #[error("the metadata thread ended unexpectedly: report this as a bug, with the last log lines")]
    ThreadEnded,
}

impl Error {
    /// Whether a write failed because the disk is full. Nothing of it counts, and it may be tried again.
    pub(crate) fn is_disk_full(&self) -> bool {
        match self {
            Self::Io { source, .. } => source.kind() == ErrorKind::StorageFull,
            Self::Log { source, .. } => source.downcast_ref().is_some_and(is_disk_full),
            Self::Config(_)
            | Self::Tls(_)
            | Self::InUse(_)
            | Self::Identity(_)
            | Self::Refused(_)
            | Self::Listen { .. }
            | Self::Damaged { .. }
            | Self::Raft(_)
            | Self::Diverged { .. }
            | Self::Corrupt(_)
            | Self::Serve(_)
            | Self::Failed(_)
            | Self::ThreadEnded => false,
        }
    }

    /// Wraps an I/O error with what was tried.
    pub(crate) fn io(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let doing = doing.into();
        move |source| Self::Io { doing, source }
    }

    /// Wraps an error of the Raft log with what was tried.
    pub(crate) fn log<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
        doing: &'static str,
    ) -> impl FnOnce(E) -> Self {
        move |source| Self::Log { doing, source: source.into() }
    }
}

/// How a group of so many masters gets a damaged one back. An older copy of its directory would be a
/// master that has forgotten votes and entries, too.
fn way_back(masters: usize) -> &'static str {
    match masters {
        1 => {
            "restore a copy of its --data-dir that was made after its last run, or rebuild a master from \
             the tablet servers' metadata with `ebla masters rebuild`; if masters were added since, replace \
             this one with `ebla masters replace`"
        }
        _ => {
            "the other masters continue while they are a majority; replace this one with `ebla masters \
             replace`, or restore a copy of its --data-dir that was made after its last run"
        }
    }
}

/// What is asked for in a chaos build stands for a failed write.
impl From<ebla_failpoints::Failed> for Error {
    fn from(failed: ebla_failpoints::Failed) -> Self {
        Self::io("writing")(std::io::Error::other(failed))
    }
}
