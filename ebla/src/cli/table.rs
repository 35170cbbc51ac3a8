//! Commands and flags of `ebla table`.

use super::{Ack, DestroyKey, Patience, PlaceFlags, ShapeFlags, Wait};
use crate::parse;
use clap::{Args, Subcommand, ValueEnum};
use ebla_client::AckLevel;
use std::ffi::OsString;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Table {
    /// Create a table and wait until it serves
    Create(CreateTable),
    /// List all tables
    List(ListTables),
    /// Describe one table
    Describe(TableName),
    /// Change settings of a table in use, such as its number of copies
    Set(SetTable),
    /// Seal what is written to an encrypted table with a new key from now on
    RotateKey(TableName),
    /// Destroy the keys of an encrypted table: its values are lost for ever
    DestroyKey(DestroyKey),
    /// Drop a table with all its rows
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
    /// Copies of each tablet, 1 to 7; default: 3, or the number of servers that are up if that is less
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Copies that a write above the level `leader` must reach; default: 2 with three copies or
    /// more, else 1
    #[arg(long, value_parser = parse::copies, value_name = "D")]
    pub min_in_sync: Option<u8>,
    /// Reaction to too few in-sync copies: stay unavailable, or continue and perhaps lose writes;
    /// default: `strict`, for a table in memory `degraded`
    #[arg(long, value_enum, value_name = "POLICY")]
    pub policy: Option<Policy>,
    /// Where the rows are kept
    #[arg(long, value_enum, default_value_t = Kind::Durable, value_name = "KIND")]
    pub kind: Kind,
    /// Bytes that a table in memory may use on one server, such as 1GiB; default: no limit
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub max_memory: Option<u64>,
    /// Reaction of a table in memory to its limit; default: `none`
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
    /// Key at which the new table is split into tablets; may be repeated
    #[arg(long, allow_hyphen_values = true, value_name = "KEY")]
    pub split_at: Vec<OsString>,
    /// Publish every committed change of key K in the room TABLE/K
    #[arg(long)]
    pub publish_changes: bool,
    /// Seal the values with a key of the table; the keys of rows stay readable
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
    /// Size, such as 512MiB, above which a tablet is split
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub split_size: Option<u64>,
    /// Requests per second above which a tablet is split; 0 for never
    #[arg(long, value_name = "OPS")]
    pub split_load: Option<u64>,
    /// Which small idle neighbours the cluster merges automatically
    #[arg(long, value_enum, value_name = "WHICH")]
    pub auto_merge: Option<AutoMerge>,
    /// Whether every committed change of key K is published in the room TABLE/K
    #[arg(long, value_enum, value_name = "on|off")]
    pub publish_changes: Option<Switch>,
    /// Bytes, such as 1GiB, that a table in memory may use on one server
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub max_memory: Option<u64>,
    /// Reaction of a table in memory to its limit
    #[arg(long, value_enum, value_name = "HOW")]
    pub eviction: Option<Eviction>,
    /// How long a log keeps new messages, or a series table its points, such as 90d; `off`: for ever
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
    /// Copies of each tablet, 1 to 7
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Copies that a write above the level `leader` must reach; if it has its default, it follows --replicas
    #[arg(long, value_parser = parse::copies, value_name = "D")]
    pub min_in_sync: Option<u8>,
    /// Level of writes that name none: leader, copies=N or in-sync, with the shape crdt local or copies=N
    #[arg(long, value_parser = parse::ack, value_name = "LEVEL")]
    pub ack: Option<AckLevel>,
    /// How long old versions are kept, such as 1h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub retention: Option<Duration>,
    /// Only say what --replicas, --min-in-sync, --ack and --retention would change and cost
    #[arg(long, conflicts_with_all = ["split_size", "split_load", "auto_merge", "publish_changes", "max_memory", "eviction", "keep", "keep_lane", "leader_zone"])]
    pub dry_run: bool,
    /// Return when the job has begun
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
    /// Those that the cluster split automatically.
    Own,
    /// Any, including those split by hand.
    All,
    /// None.
    Off,
}

/// What a table does when too few in-sync copies are left.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Policy {
    /// Stay unavailable rather than lose an acknowledged write.
    Strict,
    /// Elect a leader with fewer answers after ten seconds (a table in memory: three).
    Degraded,
}

/// How a table keeps its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Kind {
    /// On disk.
    Durable,
    /// Only in the memory of its copies: the table is empty after all of them are lost.
    Memory,
}

/// What a full table in memory does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Eviction {
    /// Refuse writes that need more memory.
    None,
    /// Remove the least recently used rows.
    Lru,
    /// Remove the least frequently used rows.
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
