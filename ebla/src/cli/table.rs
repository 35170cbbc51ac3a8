//! Commands and flags of `ebla table`.

use super::{Ack, DestroyKey, Patience, PlaceFlags, ShapeFlags, Wait};
use crate::parse;
use clap::{Args, Subcommand, ValueEnum};
use ebla_client::AckLevel;
use std::ffi::OsString;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Table {
    /// Create a table and wait until it is available
    Create(CreateTable),
    /// List all tables
    List(ListTables),
    /// Describe one table
    Describe(TableName),
    /// Change a table's settings online, such as its replication factor
    Set(SetTable),
    /// Rotate the key of an encrypted table; new writes use the new key
    RotateKey(TableName),
    /// Destroy the keys of an encrypted table; its values become permanently unreadable
    DestroyKey(DestroyKey),
    /// Drop a table and all its rows
    Drop(DropTable),
}

#[derive(Args, Debug)]
pub struct ListTables {
    /// Include the system tables
    #[arg(long)]
    pub system: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct CreateTable {
    /// Name of the table
    pub name: String,
    /// Replication factor (copies of each tablet), 1 to 7; default: 3, or the number of live servers if that
    /// is lower
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Minimum number of in-sync copies for writes above the ack level `leader`; default: 2 with three or
    /// more copies, otherwise 1
    #[arg(long, value_parser = parse::copies, value_name = "D")]
    pub min_in_sync: Option<u8>,
    /// What to do when too few copies are in sync: stay unavailable, or continue and risk losing writes;
    /// default: `strict`, or `degraded` for in-memory tables
    #[arg(long, value_enum, value_name = "POLICY")]
    pub policy: Option<Policy>,
    /// Where the rows are stored
    #[arg(long, value_enum, default_value_t = Kind::Durable, value_name = "KIND")]
    pub kind: Kind,
    /// Memory limit of an in-memory table per server, such as 1GiB; default: no limit
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub max_memory: Option<u64>,
    /// Eviction policy of an in-memory table at its memory limit; default: `none`
    #[arg(long, value_enum, value_name = "EVICTION")]
    pub eviction: Option<Eviction>,
    #[command(flatten)]
    pub ack: Ack,
    /// How long old versions are kept, such as 1h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub retention: Option<Duration>,
    /// Size above which a tablet is split; default: 512MiB
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub split_size: Option<u64>,
    /// Requests per second above which a tablet is split, 0 for never; default: 5000
    #[arg(long, value_name = "OPS")]
    pub split_load: Option<u64>,
    /// Pre-split the table at this key; may be repeated
    #[arg(long, allow_hyphen_values = true, value_name = "KEY")]
    pub split_at: Vec<OsString>,
    /// Publish every committed change of key K to the room TABLE/K
    #[arg(long)]
    pub publish_changes: bool,
    /// Encrypt values at rest with a per-table key; row keys are not encrypted
    #[arg(long)]
    pub encrypt: bool,
    #[command(flatten)]
    pub shape: ShapeFlags,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
#[group(id = "what_to_set", required = true, multiple = true, args = ["split_size", "split_load", "auto_merge", "publish_changes", "max_memory", "eviction", "keep", "keep_lane", "leader_zone", "replicas", "min_in_sync", "ack", "retention"])]
pub struct SetTable {
    /// Name of the table
    pub name: String,
    /// Size above which a tablet is split, such as 512MiB
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub split_size: Option<u64>,
    /// Requests per second above which a tablet is split; 0 for never
    #[arg(long, value_name = "OPS")]
    pub split_load: Option<u64>,
    /// Which small, idle, adjacent tablets are merged automatically
    #[arg(long, value_enum, value_name = "WHICH")]
    pub auto_merge: Option<AutoMerge>,
    /// Whether to publish every committed change of key K to the room TABLE/K
    #[arg(long, value_enum, value_name = "on|off")]
    pub publish_changes: Option<Switch>,
    /// Memory limit of an in-memory table per server, such as 1GiB
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub max_memory: Option<u64>,
    /// Eviction policy of an in-memory table at its memory limit
    #[arg(long, value_enum, value_name = "HOW")]
    pub eviction: Option<Eviction>,
    /// Retention period of new log messages or of time series points, such as 90d; `off`: forever
    #[arg(long, value_parser = parse::interval, value_name = "TIME")]
    pub keep: Option<parse::Interval>,
    #[command(flatten)]
    pub place: PlaceFlags,
    #[command(flatten)]
    pub guarantees: GuaranteeFlags,
    #[command(flatten)]
    pub patience: Patience,
}

/// The flags of `ebla table set` that begin a job.
#[derive(Args, Debug)]
pub struct GuaranteeFlags {
    /// Replication factor (copies of each tablet), 1 to 7
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Minimum number of in-sync copies for writes above the ack level `leader`; if it is at its default, it
    /// follows --replicas
    #[arg(long, value_parser = parse::copies, value_name = "D")]
    pub min_in_sync: Option<u8>,
    /// Default acknowledgement level of writes: leader, copies=N or in-sync (crdt tables: local or copies=N)
    #[arg(long, value_parser = parse::ack, value_name = "LEVEL")]
    pub ack: Option<AckLevel>,
    /// How long old versions are kept, such as 1h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub retention: Option<Duration>,
    /// Only show the effect and cost of --replicas, --min-in-sync, --ack and --retention
    #[arg(long, conflicts_with_all = ["split_size", "split_load", "auto_merge", "publish_changes", "max_memory", "eviction", "keep", "keep_lane", "leader_zone"])]
    pub dry_run: bool,
    /// Start the job and return without waiting
    #[arg(long)]
    pub no_wait: bool,
}

/// On or off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Switch {
    /// Turn it on.
    On,
    /// Turn it off.
    Off,
}

/// Which idle neighbours are merged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum AutoMerge {
    /// Only tablets that were split automatically.
    Own,
    /// All tablets, including those split manually.
    All,
    /// None.
    Off,
}

/// What a table does when too few in-sync copies are left.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Policy {
    /// Stay unavailable rather than lose an acknowledged write.
    Strict,
    /// Elect a leader from the reachable copies after 10s (in-memory tables: 3s); may lose writes.
    Degraded,
}

/// How a table keeps its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Kind {
    /// On disk.
    Durable,
    /// In memory only; the data is gone if all copies are lost.
    Memory,
}

/// What a full table in memory does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Eviction {
    /// Reject writes that need more memory.
    None,
    /// Evict the least recently used rows.
    Lru,
    /// Evict the least frequently used rows.
    Lfu,
}

#[derive(Args, Debug)]
pub struct TableName {
    /// Name of the table
    pub name: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct DropTable {
    /// Name of the table
    pub name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}
