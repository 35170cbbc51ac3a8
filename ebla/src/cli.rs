//! Commands and flags. They are stable: scripts and tests depend on them.
//!
//! The arguments of an operation are declared with it, in `operations/`.

mod access;
mod advertise;
mod backup;
mod bench;
mod cert;
mod connection;
mod content;
mod dashes;
mod debug;
mod descriptors;
mod export;
mod feed;
mod file;
mod groups;
mod job;
mod keys;
mod load;
mod log;
mod lost;
mod masters;
mod module;
mod redis;
mod replica;
mod restarts;
mod room;
mod series;
mod server;
mod sql;
mod table;
mod tablet;
mod tenants;
mod tls;
mod transaction;
mod upgrade;
mod web;
mod wide;

pub use crate::operations::flags::{Ack, Patience, Wait};
pub use access::{Audit, Auth, AuthMode, DevCommand, DevToken, TailAudit, Token};
pub use advertise::{Advertised, port_of};
pub use backup::{Backup, DescribeBackup, PruneBackups, Schedule, Standby, VerifyBackups};
pub use bench::{Bench, Distribution, Workload};
pub use cert::{Cert, ClientCert, Holds, InitCerts, NodeCert};
pub use content::Content;
pub use dashes::parse;
pub use debug::{Bundle, FindCause};
pub use export::{Export, ExportFormat};
pub use feed::{Feed, Search};
pub use file::{
    AbortUpload, DeleteFile, DescribeFile, File, GetFile, LinkFile, ListFiles, ListUploads, Mirror, PutFile,
};
pub use groups::{GROUPS, command};
pub use job::Job;
pub use keys::{DestroyKey, MasterKeys};
pub use load::{Load, LoadFormat};
pub use log::{AppendLog, ConsumeLog, GetResult, LoadLog, Log, LogGroupName, LogName, ReadLog, WatchSince};
pub use lost::{DiscardLost, ListLost, Lost, LostRecord, ReplayLost};
pub use masters::{Masters, RebuildMasters};
pub use module::{LoadModule, Module};
pub use redis::{ExportRedis, ImportRedis, Redis};
pub use replica::{CreateReplica, Replica, ReplicaDir, ReplicaRange, ReplicaRow, Side, SyncReplica};
pub use restarts::Restarts;
pub use room::{ListRooms, PublishRoom, Room, RoomMembers, SubscribeRooms};
pub use series::{ListSeries, QuerySeries, Series, WriteSeries};
pub use server::{CheckRestart, DiscardCopies, Server};
pub use sql::{ProtoFiles, Queries, Schema, Sql, Work, Worker, Workers};
pub use table::Table;
pub use tablet::{RecoverTablets, SplitTablet, Tablet, VerifyTablet};
pub use tenants::{Lease, Lock, Quota, Snapshot, Watches};
pub use tls::{Tls, TlsMode};
pub use transaction::{CommitTransaction, Transaction};
pub use upgrade::{FinalizeUpgrade, Upgrade};
pub use web::Web;
pub use wide::{Bigtable, Cells, Family, OneCell};

use crate::operations::balancer::BalancerStatus;
use crate::operations::dry_run::Checked;
use crate::operations::heat::Top;
use crate::operations::many::GetRows;
use crate::operations::revert::RevertRows;
use crate::operations::tablet::TabletId;
use crate::output::{Format, argument_bytes};
use crate::parse;
use clap::{Args, Parser, Subcommand, ValueEnum};
use ebla_client::{Condition, Hlc};
use ebla_tabletserver::ScrubRate;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// What `--version` and `/version` say.
pub const VERSION: &str = match ebla_failpoints::IS_ENABLED {
    true => concat!(env!("CARGO_PKG_VERSION"), " (chaos build with failpoints, not for real data)"),
    false => env!("CARGO_PKG_VERSION"),
};

/// The cluster of a command that names none.
pub const ENDPOINT_DEFAULT: &str = "127.0.0.1:7400";

/// A tablet cluster database.
#[derive(Parser, Debug)]
#[command(name = "ebla", version = VERSION, about, arg_required_else_help = true)]
pub struct Cli {
    // Help texts show the flags of the command itself first.
    #[command(flatten, next_display_order = 500)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// Flags of every command.
#[derive(Args, Clone, Debug)]
pub struct Global {
    /// Comma-separated addresses of masters or tablet servers; one reachable address is enough
    #[arg(
        long,
        global = true,
        env = "EBLA_ENDPOINTS",
        default_value = ENDPOINT_DEFAULT,
        value_delimiter = ',',
        value_name = "HOST:PORT,..."
    )]
    pub endpoints: Vec<String>,
    /// File with the access token to send with every request; default: the value of EBLA_TOKEN
    #[arg(long, alias = "token", global = true, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table, value_name = "FORMAT")]
    pub output: Format,
    /// Print non-UTF-8 bytes as hex, and decode keys and values that are valid hex
    #[arg(long, global = true)]
    pub hex: bool,
    /// Format of the logs on stderr; EBLA_LOG sets the log level
    #[arg(long, global = true, value_enum, default_value_t = LogFormat::Text, value_name = "FORMAT")]
    pub log_format: LogFormat,
    #[command(flatten)]
    pub tls: Tls,
}

/// How logs are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LogFormat {
    /// Human-readable.
    Text,
    /// One JSON object per line.
    Json,
}

/// How a tablet server compresses its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Compression {
    /// Faster reads.
    Lz4,
    /// Smaller files.
    Zstd,
}

// A new command also needs a place in `groups.rs`.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Run a whole cluster in one process
    Dev(Dev),
    /// Run a master
    Master(Master),
    /// Run a tablet server
    Tabletserver(Tabletserver),
    /// Run a worker, which serves SQL, feeds and search, or list the workers
    Worker(Worker),
    /// Serve Google Cloud Bigtable's API to programs on this machine, adding TLS and an access token
    Bigtable(Bigtable),
    /// Show the cluster's health and warnings
    Status(Wait),
    /// Create, list, describe, change and drop tables
    #[command(subcommand)]
    Table(Table),
    /// Create, list, change and drop the column families of a wide table
    #[command(subcommand)]
    Family(Family),
    /// Set, show, infer, migrate and drop the schema of a table
    #[command(subcommand)]
    Schema(Schema),
    /// Create, query and drop the full-text index of a table
    #[command(subcommand)]
    Search(Search),
    /// List and control the feeds that maintain indexes, materialized views and migrations
    #[command(subcommand)]
    Feed(Feed),
    /// Run commands on Redis tables, and import or export their keys
    #[command(subcommand)]
    Redis(Redis),
    /// Run SQL statements, or open a shell
    Sql(Sql),
    /// List, describe, split, merge, move, verify and recover tablets, and transfer leadership
    #[command(subcommand)]
    Tablet(Tablet),
    /// List, drain and decommission tablet servers
    #[command(subcommand)]
    Server(Server),
    /// List, add, replace, remove and rebuild masters
    #[command(subcommand)]
    Masters(Masters),
    /// Show the status of a rolling upgrade, and finalize it
    #[command(subcommand)]
    Upgrade(Upgrade),
    /// List, show, wait for and cancel jobs
    #[command(subcommand)]
    Job(Job),
    /// Show, pause and explain automatic splits, merges and moves
    #[command(subcommand)]
    Balancer(Balancer),
    /// Read a row
    Get(Get),
    /// Read several rows and ranges at one timestamp
    GetMany(GetRows),
    /// Write a row
    Set(Set),
    /// Delete a row
    Delete(Delete),
    /// Delete all rows from one key up to, but not including, another
    DeleteRange(DeleteRange),
    /// Return the rows of a prefix to their state at an earlier time
    Revert(RevertRows),
    /// Increment or decrement a counter atomically
    Add(Add),
    /// Commit a transaction from a file, and list prepared transactions and row locks
    #[command(subcommand)]
    Transaction(Transaction),
    /// Run a command while holding a lock
    Lock(Lock),
    /// Grant, renew and revoke leases; rows attached to a lease are deleted when it ends
    #[command(subcommand)]
    Lease(Lease),
    /// Read rows in key order
    Range(Range),
    /// Stream changes as they are committed
    Watch(Watch),
    /// List and drop named watches
    #[command(subcommand)]
    Watches(Watches),
    /// Create, list and drop snapshots, which keep a table readable at one timestamp
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Set, list and remove storage quotas of key prefixes
    #[command(subcommand)]
    Quota(Quota),
    /// Load rows from a CSV, TSV or JSON file into a table
    Load(Load),
    /// Print a consistent snapshot of a table, in a format that `load` reads
    Export(Export),
    /// Upload, download, list and delete the files of a bucket
    #[command(subcommand)]
    File(File),
    /// Keep rows on this device, use them offline, and sync them
    #[command(subcommand)]
    Replica(Replica),
    /// Load tables, files and rows from a folder
    #[command(subcommand)]
    Module(Module),
    /// The same as `module load`
    Bootstrap(LoadModule),
    /// Look up the outcome of a write that ended as `unknown`
    Outcome(Outcome),
    /// List, show, replay and discard writes lost in a failover
    #[command(subcommand)]
    Lost(Lost),
    /// Show the busiest tablets and keys, live
    Top(Top),
    /// Measure throughput and latency on a temporary table
    Bench(Bench),
    /// Publish and subscribe to rooms (pub/sub channels), send requests, and see who is there
    #[command(subcommand)]
    Room(Room),
    /// Append, read and consume the messages of a log table, and manage consumer groups
    #[command(subcommand)]
    Log(Log),
    /// Write, query and list time series
    #[command(subcommand)]
    Series(Series),
    /// Create, schedule, list, verify and restore backups
    #[command(subcommand)]
    Backup(Backup),
    /// Run this cluster as a standby of another one, and fail over
    #[command(subcommand)]
    Standby(Standby),
    /// Create TLS certificates
    #[command(subcommand)]
    Cert(Cert),
    /// Create, list, limit, rotate and revoke access tokens
    #[command(subcommand)]
    Token(Token),
    /// Show the audit log: administrative calls and denied requests
    #[command(subcommand)]
    Audit(Audit),
    /// Collect diagnostics
    #[command(subcommand)]
    Debug(FindCause),
}

impl Command {
    /// Whether it runs servers in this process.
    pub fn is_server(&self) -> bool {
        matches!(
            self,
            Self::Dev(Dev { command: None, .. })
                | Self::Master(_)
                | Self::Tabletserver(_)
                | Self::Worker(Worker { command: None, .. })
        )
    }
}

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Dev {
    #[command(subcommand)]
    pub command: Option<DevCommand>,
    /// Data directory of the whole cluster
    #[arg(long, default_value = "./ebla-data", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Number of masters, 1 or 3; default: as in the data directory, or 1
    #[arg(long, value_parser = parse::masters, value_name = "1|3")]
    pub masters: Option<u64>,
    /// Number of tablet servers; default: as in the data directory, or 3
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=64), value_name = "N")]
    pub servers: Option<u64>,
    /// Total memory for the caches and buffers of all tablet servers, at least 32MiB per server; default: an eighth
    /// of the memory of the machine or cgroup
    #[arg(long, env = "EBLA_MEMORY", value_parser = parse::memory, value_name = "BYTES")]
    pub memory: Option<u64>,
    /// Port of the worker, which serves gRPC without routing; default: any free one
    #[arg(long, value_name = "PORT")]
    pub worker_port: Option<u16>,
    /// Address of the first master, fixed when the data directory is created; default: 127.0.0.1:7400
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Host to advertise to clients; all servers then listen on the host of --listen. PORT is the first
    /// master's external port behind a port mapping
    #[arg(long, value_name = "HOST[:PORT]")]
    pub advertise: Option<Advertised>,
    /// HTTP address to listen on; default: 127.0.0.1:7480, or the next free port
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub http: Option<String>,
    #[command(flatten)]
    pub web: Web,
    /// Serve Google Cloud Bigtable's API on this address; default: off
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub bigtable: Option<String>,
    #[command(flatten)]
    pub queries: Queries,
    /// Start even if a write-ahead log is damaged and no other copy has the rows. This loses acknowledged
    /// writes
    #[arg(long)]
    pub accept_loss: bool,
    /// Require TLS and access tokens; creates certificates and a first access token in the data directory.
    /// Later starts remain secure
    #[arg(long)]
    pub secure: bool,
    #[command(flatten)]
    pub restarts: Restarts,
    #[command(flatten)]
    pub auth: Auth,
    #[command(flatten)]
    pub master_keys: MasterKeys,
}

#[derive(Args, Debug)]
pub struct Master {
    /// Id of this master in --peers
    #[arg(long, required_unless_present = "join", value_parser = clap::value_parser!(u64).range(1..))]
    pub id: Option<u64>,
    /// All masters of the cluster, including this one
    #[arg(long, required_unless_present = "join", value_delimiter = ',', value_parser = parse::peer, value_name = "1=HOST:PORT,...")]
    pub peers: Vec<(u64, String)>,
    /// Join the cluster of these masters: start with an empty data directory, and wait for `ebla masters add`
    /// or `replace` with this master's advertised address
    #[arg(long, requires = "listen", conflicts_with_all = ["id", "peers"], value_delimiter = ',', value_parser = parse::address, value_name = "HOST:PORT,...")]
    pub join: Vec<String>,
    /// Address to listen on; default: this master's address in --peers
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Address to advertise to clients, tablet servers and other masters; default: this master's address in
    /// --peers, or --listen
    #[arg(long, value_name = "HOST[:PORT]")]
    pub advertise: Option<Advertised>,
    /// Directory for the metadata log
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// How long a tablet server may be offline before its copies are rebuilt on other servers; `off`: never
    /// rebuild them
    #[arg(long, default_value = "10m", value_parser = parse::interval, value_name = "TIME")]
    pub replace_after: parse::Interval,
    /// Interval between balancer rounds; an imbalance must last for 12 rounds. `off`: no automatic splits,
    /// merges or moves while this master is the leader
    #[arg(long, default_value = "5s", value_parser = parse::interval, value_name = "TIME")]
    pub balance_interval: parse::Interval,
    /// Number of metadata changes after which the master writes a snapshot and truncates its log
    #[arg(long, default_value_t = ebla_master::SNAPSHOT_ENTRIES_DEFAULT, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_entries: u64,
    /// File with access tokens that have all rights, one per line; masters without certificates authenticate to
    /// each other with the first one
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    #[command(flatten)]
    pub auth: Auth,
    #[command(flatten)]
    pub master_keys: MasterKeys,
    /// HTTP address to listen on; serves the HTTP API, the console, and this process's /health and /metrics
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub http: Option<String>,
    #[command(flatten)]
    pub web: Web,
}

#[derive(Args, Debug)]
pub struct Tabletserver {
    /// Comma-separated addresses of the masters
    #[arg(long, required = true, value_delimiter = ',', value_parser = parse::address, value_name = "HOST:PORT,...")]
    pub masters: Vec<String>,
    /// Address to listen on
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub listen: String,
    /// Address to advertise to clients and other servers; default: --listen
    #[arg(long, value_name = "HOST[:PORT]")]
    pub advertise: Option<Advertised>,
    /// Data directory
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Failure domain of this server, such as a rack
    #[arg(long, default_value = "default")]
    pub zone: String,
    /// Memory for caches and buffers; in-memory tables, tablets and connections use additional memory; default: a
    /// quarter of the memory of the machine or cgroup
    #[arg(long, env = "EBLA_MEMORY", value_parser = parse::memory, value_name = "BYTES")]
    pub memory: Option<u64>,
    /// Compression of new data files
    #[arg(long, value_enum, default_value = "lz4", value_name = "METHOD")]
    pub compression: Compression,
    /// Maximum time before rows are flushed to data files; `off`: no periodic flush, so crash recovery
    /// replays more of the write-ahead log. No acknowledged write depends on a flush
    #[arg(long, default_value = "60s", value_parser = parse::interval, value_name = "TIME")]
    pub flush_interval: parse::Interval,
    /// Size limit of the write-ahead log. Above it, the server removes old entries even if an offline copy or
    /// a retry may still need them; such a copy is rebuilt
    #[arg(long, default_value = "8GiB", value_parser = parse::bytes, value_name = "BYTES")]
    pub log_max: u64,
    /// Threads that order writes, each for a part of the tablets; default: 1 with up to 11 cores, and one
    /// more for every 4 further cores, at most 8
    #[arg(long, env = "EBLA_SEQUENCERS", value_parser = clap::value_parser!(u8).range(1..=64), value_name = "N")]
    pub sequencers: Option<u8>,
    /// Rate limit for sending copies to other servers, in bytes per second
    #[arg(long, default_value = "50MiB", value_parser = parse::bytes, value_name = "BYTES")]
    pub bootstrap_rate: u64,
    /// Read rate of the scrubber, which compares copies, in bytes per second; `weekly`: scrub everything once
    /// a week; `off`: scrub only tablets that had a corrupt copy
    #[arg(long, default_value = "weekly", value_parser = parse::scrub_rate, value_name = "BYTES")]
    pub scrub_rate: ScrubRate,
    /// Log requests slower than this, with the time spent in each stage; `off`: log none
    #[arg(long, default_value = "1s", value_parser = parse::interval, value_name = "TIME")]
    pub slow_log: parse::Interval,
    /// Start even if the write-ahead log is damaged and no other copy has the rows. This loses acknowledged
    /// writes
    #[arg(long)]
    pub accept_loss: bool,
    #[command(flatten)]
    pub restarts: Restarts,
    /// Maximum number of rooms per subscriber stream
    #[arg(long, default_value_t = ebla_tabletserver::limits::SUBSCRIPTIONS_PER_STREAM_DEFAULT, value_name = "N")]
    pub subscriptions_per_stream: usize,
    /// Maximum number of room subscriptions on this server
    #[arg(long, default_value_t = ebla_tabletserver::limits::SUBSCRIPTIONS_PER_SERVER_DEFAULT, value_name = "N")]
    pub subscriptions_max: usize,
    #[command(flatten)]
    pub auth: Auth,
    #[command(flatten)]
    pub master_keys: MasterKeys,
    /// HTTP address to listen on; serves the HTTP API, the console, and this process's /health and /metrics
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub http: Option<String>,
    #[command(flatten)]
    pub web: Web,
    /// Serve Google Cloud Bigtable's API on this address; default: off
    #[arg(long, value_parser = parse::address, value_name = "HOST:PORT")]
    pub bigtable: Option<String>,
}

#[derive(Subcommand, Debug)]
pub enum Balancer {
    /// Show whether the balancer is running, and its latest decisions
    Status(BalancerStatus),
    /// Stop automatic splits, merges and moves; lost copies are still replaced
    Pause(Checked<Wait>),
    /// Resume automatic splits, merges and moves
    Resume(Checked<Wait>),
    /// Explain a tablet's placement, and list past decisions about it
    Why(TabletId),
}

/// A row.
#[derive(Args, Debug)]
pub struct RowAt {
    /// Name of the table
    pub table: String,
    /// Key of the row
    pub key: OsString,
}

#[derive(Args, Debug)]
pub struct Get {
    #[command(flatten)]
    pub row: RowAt,
    #[command(flatten)]
    pub cells: Cells,
    /// Read as of a timestamp: a version's ts, an RFC 3339 or Unix time, or a duration ago such as -5m
    #[arg(long, allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub at: Option<parse::At>,
    /// Read from any copy with at most this staleness, such as 5s
    #[arg(long, conflicts_with = "at", value_parser = parse::duration, value_name = "DURATION")]
    pub bounded: Option<Duration>,
    /// Read your own write from any copy: pass the session token that the write printed as `session` with -o json
    #[arg(long, conflicts_with_all = ["at", "bounded"], value_parser = parse::session, value_name = "TOKEN")]
    pub session: Option<ebla_client::SessionToken>,
    /// Read from N copies and merge the results (crdt tables only)
    #[arg(
        long,
        conflicts_with_all = ["at", "bounded", "session"],
        value_parser = parse::copies,
        value_name = "N"
    )]
    pub merged: Option<u8>,
    /// Print only the raw value, without a newline
    #[arg(long)]
    pub raw: bool,
    /// Write the raw value to a file, or - for stdout; no file is created if the row does not exist
    #[arg(long, conflicts_with = "raw", value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub wait: Wait,
}

impl Get {
    /// Whether standard output gets the bytes of the value and nothing else.
    pub fn prints_bytes(&self) -> bool {
        self.raw || self.out.as_ref().is_some_and(|path| path.as_os_str() == "-")
    }
}

#[derive(Args, Debug)]
#[command(override_usage = "ebla set [OPTIONS] <TABLE> <KEY> <VALUE|--file <FILE>>")]
pub struct Set {
    #[command(flatten)]
    pub row: RowAt,
    #[command(flatten)]
    pub content: Content,
    #[command(flatten)]
    pub cell: OneCell,
    /// The value is JSON; a table with a protobuf schema stores it as its message
    #[arg(long)]
    pub json: bool,
    /// Write only if the row does not exist
    #[arg(long, conflicts_with_all = ["if_ts", "if_value"])]
    pub if_absent: bool,
    #[command(flatten)]
    pub unchanged: Unchanged,
    /// Time to live of the row, such as 10s, or `off` for none; default: that of the table
    #[arg(long, value_parser = parse::ttl_ms, value_name = "DURATION")]
    pub ttl: Option<u64>,
    /// Delete the row when this lease ends
    #[arg(long, conflicts_with_all = ["ttl", "column"], value_name = "ID")]
    pub lease: Option<ebla_client::LeaseId>,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

/// Conditions on a row that exists.
#[derive(Args, Debug)]
pub struct Unchanged {
    /// Only if the row's newest version has this timestamp
    #[arg(long, conflicts_with = "if_value", value_parser = parse::version_ts, value_name = "TS")]
    pub if_ts: Option<u64>,
    /// Only if the row has this value
    #[arg(long, allow_hyphen_values = true, value_name = "V")]
    pub if_value: Option<OsString>,
}

impl Unchanged {
    /// The condition that the flags name.
    pub fn condition(&self, is_hex: bool) -> Option<Condition> {
        let value = self.if_value.as_ref().map(|value| Condition::ValueIs(argument_bytes(value, is_hex)));
        self.if_ts.map(|ts| Condition::TsIs(Hlc(ts))).or(value)
    }
}

#[derive(Args, Debug)]
pub struct Delete {
    #[command(flatten)]
    pub row: RowAt,
    /// Delete only this column, or a family without `:QUALIFIER`; may be repeated (wide tables only)
    #[arg(long, value_name = "FAMILY[:QUALIFIER]")]
    pub column: Vec<OsString>,
    #[command(flatten)]
    pub unchanged: Unchanged,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct DeleteRange {
    /// Name of the table
    pub table: String,
    /// Start key, inclusive; empty: the start of the table
    pub from: OsString,
    /// End key, exclusive; empty: the end of the table
    pub to: OsString,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct Add {
    #[command(flatten)]
    pub row: RowAt,
    /// Signed 64-bit integer to add
    #[arg(allow_hyphen_values = true, value_parser = dashes::delta)]
    pub delta: i64,
    /// Time to live of the counter if this creates it, such as 1m, or `off` for none; default: that of the table
    #[arg(long, value_parser = parse::ttl_ms, value_name = "DURATION")]
    pub ttl: Option<u64>,
    #[command(flatten)]
    pub cell: OneCell,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

/// Which keys of a table.
#[derive(Args, Debug)]
pub struct Keys {
    /// Start key, inclusive
    #[arg(long, allow_hyphen_values = true, value_name = "K")]
    pub from: Option<OsString>,
    /// End key, exclusive
    #[arg(long, allow_hyphen_values = true, value_name = "K")]
    pub to: Option<OsString>,
    /// Only keys with this prefix
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<OsString>,
}

#[derive(Args, Debug)]
pub struct Range {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub keys: Keys,
    #[command(flatten)]
    pub cells: Cells,
    /// Only the keys after this one, in the order of the scan: the last key of the previous page
    #[arg(long, allow_hyphen_values = true, value_name = "K")]
    pub after: Option<OsString>,
    /// Maximum number of rows to read
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// Read in descending key order
    #[arg(long)]
    pub reverse: bool,
    /// Print keys without values
    #[arg(long)]
    pub keys_only: bool,
    /// Only count the rows
    #[arg(long)]
    pub count: bool,
    /// Read as of a timestamp: a version's ts, an RFC 3339 or Unix time, or a duration ago such as -5m
    #[arg(long, allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub at: Option<parse::At>,
    /// Read from N copies and merge the results (crdt tables only)
    #[arg(long, conflicts_with_all = ["at", "count"], value_parser = parse::copies, value_name = "N")]
    pub merged: Option<u8>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct Watch {
    /// Name of the table
    pub table: String,
    /// Only this row
    #[arg(conflicts_with_all = ["from", "to", "prefix"])]
    pub key: Option<OsString>,
    #[command(flatten)]
    pub keys: Keys,
    /// Resume after the event with this resume token, or after this timestamp: a version's ts, an RFC 3339 or
    /// Unix time, or a duration ago such as -5m. A log table also accepts a message offset
    #[arg(long, allow_hyphen_values = true, value_name = "TS|TOKEN")]
    pub since: Option<WatchSince>,
    /// Print a snapshot of the current rows first
    #[arg(long, conflicts_with = "since")]
    pub snapshot: bool,
    /// Keep the position in the cluster under this name, and continue there; --since and --snapshot count only the first time
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Also print the value that each set, delete or expiry replaces
    #[arg(long)]
    pub old_values: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct Outcome {
    /// The idempotency token that the write printed
    pub token: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dash_for_a_file_is_standard_output() {
        for (flags, is_so) in [
            (&["--out", "-"][..], true),
            (&["--out=-"], true),
            (&["--raw"], true),
            (&["--out", "./-"], false),
            (&[], false),
        ] {
            let line = [&["ebla", "get", "t", "k"], flags].concat();
            let Command::Get(get) = Cli::parse_from(line).command else { panic!("another command") };
            assert_eq!(get.prints_bytes(), is_so, "{flags:?}");
        }
    }
}
