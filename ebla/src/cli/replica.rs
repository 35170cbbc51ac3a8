//! Commands for offline replicas.

use super::{Content, Keys, Wait, dashes};
use clap::{Args, Subcommand, ValueEnum};
use std::ffi::OsString;
use std::path::PathBuf;

/// What to do with an offline replica. Only `sync` uses the network.
#[derive(Subcommand, Debug)]
pub enum Replica {
    /// Create a replica of a prefix in a directory
    Create(CreateReplica),
    /// Read a row, with the pending writes applied
    Get {
        #[command(flatten)]
        row: ReplicaRow,
        /// Print only the value, byte for byte
        #[arg(long)]
        raw: bool,
    },
    /// Write a row
    Set {
        #[command(flatten)]
        row: ReplicaRow,
        #[command(flatten)]
        content: Content,
        /// Replace any value in the table, without a conflict
        #[arg(long)]
        overwrite: bool,
    },
    /// Delete a row
    Delete {
        #[command(flatten)]
        row: ReplicaRow,
        /// Delete any value in the table, without a conflict
        #[arg(long)]
        overwrite: bool,
    },
    /// Add to a counter
    Add {
        #[command(flatten)]
        row: ReplicaRow,
        /// Signed 64-bit integer to add
        #[arg(allow_hyphen_values = true, value_parser = dashes::delta)]
        delta: i64,
    },
    /// Read rows in key order
    Range(ReplicaRange),
    /// Send the pending writes and fetch the changes; exit code 1 while conflicts remain
    Sync(SyncReplica),
    /// Show the state, and count the pending writes and conflicts
    Status(ReplicaDir),
    /// List the writes that the table refused or lost
    Conflicts(ReplicaDir),
    /// Resolve a conflict
    Resolve {
        #[command(flatten)]
        replica: ReplicaDir,
        /// Number of the conflict
        conflict: u64,
        /// Which side of the conflict wins
        #[arg(long, value_enum, value_name = "SIDE")]
        keep: Side,
    },
}

#[derive(Args, Debug)]
pub struct ReplicaDir {
    /// Directory of the replica
    pub dir: PathBuf,
}

#[derive(Args, Debug)]
pub struct ReplicaRow {
    #[command(flatten)]
    pub replica: ReplicaDir,
    /// Key of the row, including the replica's prefix
    pub key: OsString,
}

#[derive(Args, Debug)]
pub struct CreateReplica {
    #[command(flatten)]
    pub replica: ReplicaDir,
    /// Name of the table
    pub table: String,
    /// Keep the keys with this prefix, which must lie in one row group
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<OsString>,
    /// Comma-separated URLs of HTTP ports, which are tried in turn
    #[arg(long, default_value = "http://127.0.0.1:7480", value_delimiter = ',', value_name = "URL,...")]
    pub url: Vec<String>,
    /// Refuse writes; allows any prefix of any table of rows
    #[arg(long)]
    pub read_only: bool,
}

#[derive(Args, Debug)]
pub struct ReplicaRange {
    #[command(flatten)]
    pub replica: ReplicaDir,
    #[command(flatten)]
    pub keys: Keys,
    /// Maximum number of rows to read
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// Only count the rows
    #[arg(long)]
    pub count: bool,
}

#[derive(Args, Debug)]
pub struct SyncReplica {
    #[command(flatten)]
    pub replica: ReplicaDir,
    /// Stay connected until Ctrl-C, and report each change
    #[arg(long)]
    pub follow: bool,
    /// Use these servers instead of the stored ones
    #[arg(long, value_delimiter = ',', value_name = "URL,...")]
    pub url: Vec<String>,
    #[command(flatten)]
    pub wait: Wait,
}

/// A side of a conflict.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Side {
    /// Write it again, over the value that `conflicts` showed last.
    Mine,
    /// Discard the write.
    Theirs,
}
