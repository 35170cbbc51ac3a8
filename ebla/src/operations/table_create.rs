//! The creation of a table.

use super::fields::JSON_INTEGER_MAX;
use super::flags::{Ack, Wait};
use super::table::DescribedTable;
use super::{Context, Route};
use crate::exit::Failure;
use crate::output::Notation;
use crate::parse::{self, Interval};
use clap::{Args, ValueEnum};
use ebla_client::internal::AsInternal as _;
use ebla_client::{AckLevel, Error, Reason, v1};
use ebla_files::FileClient as _;
use ebla_kernel::meta::{BadTable, TableKind, TableSpec};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert;
use ebla_redis::Slot;
use ebla_redis_port::RedisTable;
use ebla_wide::{Families, WideClient as _};
use std::ffi::OsString;
use std::time::Duration;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::change("POST /v1/tables", "createTable", create)
            .about("operations", "Create a table, as `ebla table create`")
            .range("replicas", 1, 7)
            .range("min_in_sync", 1, 7)
            .range("together", 0, 16)
            .range("lanes", 1, 1_024)
            .range("split_load", 0, JSON_INTEGER_MAX),
    ]
}

#[derive(Args, Debug)]
pub struct CreateTable {
    /// Name of the table
    pub name: String,
    /// Succeed if a table of this name and shape exists; its settings stay as they are
    #[arg(long)]
    pub if_not_exists: bool,
    /// Replication factor (copies of each tablet), 1 to 7; default: 3; with fewer tablet servers, one
    /// on each, and more as servers arrive
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Minimum number of in-sync copies for writes above the ack level `leader`; default: 2, or 1 with a
    /// single copy
    #[arg(long, value_parser = parse::copies, value_name = "D")]
    pub min_in_sync: Option<u8>,
    /// What to do when too few copies are in sync: stay unavailable, or continue and risk losing writes;
    /// default: `strict`
    #[arg(long, value_enum, value_name = "POLICY")]
    pub policy: Option<Policy>,
    /// Where the rows are stored
    #[arg(long, value_enum, default_value_t = Kind::Durable, value_name = "KIND")]
    pub kind: Kind,
    /// Memory limit of an in-memory table per server, such as 1GiB; default: the smallest `--memory` of
    /// the tablet servers
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub max_memory: Option<u64>,
    /// Eviction policy of an in-memory table at its memory limit; default: `none`
    #[arg(long, value_enum, value_name = "EVICTION")]
    pub eviction: Option<Eviction>,
    #[command(flatten)]
    pub ack: Ack,
    /// How long old versions of rows stay readable, such as 1h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub retention: Option<Duration>,
    /// Time to live of rows and counters that are written without one, such as 30d; default: none
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub ttl: Option<Duration>,
    /// Size above which a tablet is split; default: 512MiB, or 4GiB for a bucket
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub split_size: Option<u64>,
    /// Requests per second above which a tablet is split, 0 for never; default: 5000
    #[arg(long, value_name = "OPS")]
    pub split_load: Option<u64>,
    /// Pre-split the table at this key; may be repeated
    #[arg(long, allow_hyphen_values = true, value_name = "KEY")]
    pub split_at: Vec<OsString>,
    /// Keep rows whose keys agree up to the Nth `/` in one tablet, so that a batch over them is one write; 0 for all rows
    #[arg(long, value_parser = clap::value_parser!(u8).range(..=16), value_name = "N")]
    pub together: Option<u8>,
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

/// Flags of `ebla table create`.
#[derive(Args, Clone, Debug)]
pub struct ShapeFlags {
    /// Data model of the table
    #[arg(long, value_enum, default_value_t = Shape::Rows, value_name = "SHAPE")]
    pub shape: Shape,
    /// Number of lanes (partitions) per topic of a log table, 1 to 1,024; default: 64
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub lanes: Option<u32>,
    /// How long a log table keeps its messages, or a series table its points, such as 90d; default: forever
    #[arg(long, value_parser = parse::interval, value_name = "TIME")]
    pub keep: Option<parse::Interval>,
    /// Size limit per lane (partition) of a log table, such as 1GiB; default: no limit
    #[arg(long, value_parser = parse::lane_bytes, value_name = "BYTES")]
    pub keep_lane: Option<u64>,
    /// How long a replaced copy of a crdt table may still rejoin and contribute its unreplicated writes;
    /// default: 30d
    #[arg(long, value_parser = parse::duration, value_name = "TIME")]
    pub rejoin_within: Option<Duration>,
    /// Place each copy of a crdt table in a different zone; the cluster waits for an offline copy to return
    #[arg(long, value_enum, value_name = "zone")]
    pub spread: Option<Spread>,
    /// Let the cells of a wide table have times between milliseconds
    #[arg(long)]
    pub micros: bool,
    /// Let a Redis table follow the rules of Redis Cluster, so that it can split; --split-at then takes slots
    #[arg(long)]
    pub hash_slots: bool,
    /// How long a bucket keeps an idle upload, so that it can resume; default: 24h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub keep_uploads: Option<Duration>,
    /// Preferred zone for the table's leaders; applies while a copy there is in sync
    #[arg(long, value_name = "ZONE")]
    pub leader_zone: Option<String>,
}

/// What no two copies of a tablet share.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Spread {
    /// One copy per zone.
    Zone,
}

/// What the rows of a table mean.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Shape {
    /// Key-value rows in key order.
    Rows,
    /// Rows with column families and versions of cells, as in Bigtable.
    Wide,
    /// A message log with topics and consumer groups.
    Log,
    /// Time series.
    Series,
    /// Key-value rows; every copy accepts writes (multi-leader).
    Crdt,
    /// A bucket of files.
    Files,
    /// Keys for Redis clients.
    Redis,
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

/// `ebla table create`.
pub async fn create(context: &Context, args: &CreateTable) -> anyhow::Result<DescribedTable> {
    match create_new(context, args).await {
        Err(error) => existing(context, args, error).await,
        created => created,
    }
}

/// The table that was in the way, if that is no error.
pub async fn existing(
    context: &Context,
    args: &CreateTable,
    error: anyhow::Error,
) -> anyhow::Result<DescribedTable> {
    let exists = error.downcast_ref().is_some_and(|error: &Error| error.reason() == Reason::TableExists);
    if !(exists && args.if_not_exists) {
        return Err(error);
    }
    let described = DescribedTable::from(context.admin().describe_table(&args.name).await?);
    let shape = &described.table.shape;
    if args.shape.shape.to_possible_value().is_some_and(|wanted| wanted.get_name() == shape) {
        return Ok(described);
    }
    let hint = format!("table {:?} exists with the shape {shape}: choose another name", args.name);
    Err(Error::new(Reason::TableExists, hint).into())
}

/// Creates a table that does not exist.
pub async fn create_new(context: &Context, args: &CreateTable) -> anyhow::Result<DescribedTable> {
    check(args)?;
    let (admin, request) = (context.admin(), request(args, context.notation));
    if args.ttl.is_some() {
        check_ttl_version(context).await?;
    }
    let table = match args.together {
        _ if args.shape.shape == Shape::Wide => {
            context.client.wide(&args.name).create(request, &Families::new(args.shape.micros)).await?
        }
        _ if args.shape.shape == Shape::Files => {
            context.client.create_bucket(request, "", args.shape.keep_uploads).await?
        }
        _ if args.shape.shape == Shape::Redis => {
            let request = v1::CreateTableRequest { split_keys: first_slots(args)?, ..request };
            RedisTable::create(&context.client, request, args.shape.hash_slots).await?
        }
        Some(slashes) => admin.create_table(request.together(slashes)).await?,
        None => admin.create_table(request).await?,
    };
    Ok(admin.describe_table(&table.name).await?.into())
}

/// The request to the masters for a new table.
pub fn request(args: &CreateTable, notation: Notation) -> v1::CreateTableRequest {
    let mut split_keys: Vec<_> = args.split_at.iter().map(|key| notation.argument(key)).collect();
    split_keys.sort_unstable();
    split_keys.dedup();
    let policy = match args.policy {
        None => v1::Policy::Unspecified,
        Some(Policy::Strict) => v1::Policy::Strict,
        Some(Policy::Degraded) => v1::Policy::Degraded,
    };
    let kind = match args.kind {
        Kind::Durable => v1::TableKind::Durable,
        Kind::Memory => v1::TableKind::Memory,
    };
    let spec = v1::TableSpec {
        kind: kind as i32,
        replicas: args.replicas.map_or(0, u32::from),
        min_in_sync: args.min_in_sync.map_or(0, u32::from),
        policy: policy as i32,
        ack: args.ack.ack.map(convert::ack_to_wire),
        retention_ms: args.retention.map_or(0, whole_ms),
        split_bytes: args.split_size.unwrap_or(0),
        split_load: args.split_load,
        auto_merge: v1::AutoMerge::Unspecified as i32,
        publish_changes: args.publish_changes,
        memory_bytes_max: args.max_memory,
        eviction: eviction_to_wire(args.eviction) as i32,
        encrypted: args.encrypt,
        ..shape_to_wire(&args.shape)
    };
    let leader_zone = args.shape.leader_zone.clone().unwrap_or_default();
    let request = v1::CreateTableRequest {
        name: args.name.clone(),
        spec: Some(spec),
        split_keys,
        leader_zone,
        definitions: Vec::new(),
    };
    args.ttl.into_iter().fold(request, v1::CreateTableRequest::ttl)
}

/// Servers of the previous release would ignore a default time to live.
pub async fn check_ttl_version(context: &Context) -> anyhow::Result<()> {
    Ok(context.client.internal().require_version_6("default times to live").await?)
}

/// What no number of servers would allow needs no cluster to be refused.
pub fn check(args: &CreateTable) -> anyhow::Result<()> {
    if args.together.is_some() && args.shape.shape != Shape::Rows {
        return Err(Failure::usage("--together is for tables with the shape rows: leave it out").into());
    }
    if args.ttl.is_some() && args.shape.shape != Shape::Rows {
        return Err(Failure::usage("--ttl is for tables with the shape rows: leave it out").into());
    }
    if args.shape.micros && args.shape.shape != Shape::Wide {
        return Err(Failure::usage("--micros is for wide tables: give --shape wide, or leave it out").into());
    }
    if args.shape.hash_slots && args.shape.shape != Shape::Redis {
        return Err(
            Failure::usage("--hash-slots is for Redis tables: give --shape redis, or leave it out").into()
        );
    }
    check_bucket(args)?;
    let default = match args.shape.shape {
        Shape::Crdt => {
            let shape = ebla_kernel::shape::Shape::CRDT;
            TableSpec { shape, ack: AckLevel::Local, ..TableSpec::default() }
        }
        Shape::Rows | Shape::Wide | Shape::Log | Shape::Series | Shape::Files | Shape::Redis => {
            TableSpec::default()
        }
    };
    let kind = match args.kind {
        Kind::Durable => TableKind::Durable,
        Kind::Memory => TableKind::Memory,
    };
    let memory = TableSpec {
        kind,
        memory_bytes_max: args.max_memory,
        eviction: match args.eviction {
            None | Some(Eviction::None) => ebla_kernel::meta::Eviction::None,
            Some(Eviction::Lru) => ebla_kernel::meta::Eviction::LeastRecent,
            Some(Eviction::Lfu) => ebla_kernel::meta::Eviction::LeastFrequent,
        },
        ..default.clone()
    };
    memory.check().map_err(|error| Failure::usage(error.to_string()))?;
    if args.eviction.is_some() && kind == TableKind::Durable {
        return Err(Failure::usage(BadTable::LimitOfDurable.to_string()).into());
    }
    let Some(replicas) = args.replicas else { return Ok(()) };
    let spec = TableSpec {
        replicas,
        min_in_sync: args.min_in_sync.unwrap_or_else(|| TableSpec::default_min_in_sync(replicas)),
        policy: match args.policy {
            None | Some(Policy::Strict) => ebla_kernel::meta::Policy::Strict,
            Some(Policy::Degraded) => ebla_kernel::meta::Policy::Degraded,
        },
        ack: args.ack.ack.unwrap_or(default.ack),
        ..memory
    };
    Ok(spec.check().map_err(|error| Failure::usage(error.to_string()))?)
}

/// The split keys of a Redis table.
fn first_slots(args: &CreateTable) -> Result<Vec<bytes::Bytes>, Failure> {
    let slot = |text: &OsString| {
        text.to_str()?.parse().ok().filter(|slot| args.shape.hash_slots && *slot < Slot::COUNT)
    };
    let slots = args.split_at.iter().map(slot).collect::<Option<std::collections::BTreeSet<_>>>();
    let slots = slots.ok_or_else(|| {
        Failure::usage("a Redis table splits at slots: give --hash-slots, and numbers up to 16383")
    })?;
    Ok(slots.into_iter().map(|slot| Slot(slot).prefix().into()).collect())
}

fn check_bucket(args: &CreateTable) -> Result<(), Failure> {
    let flags = &args.shape;
    if flags.shape != Shape::Files {
        let hint = "--keep-uploads is for buckets: give --shape files, or leave it out";
        return flags.keep_uploads.map_or(Ok(()), |_| Err(Failure::usage(hint)));
    }
    let unsupported = [
        ("--kind memory", args.kind == Kind::Memory),
        ("--max-memory", args.max_memory.is_some()),
        ("--eviction", args.eviction.is_some()),
        ("--publish-changes", args.publish_changes),
        ("--lanes", flags.lanes.is_some()),
        ("--keep", flags.keep.is_some()),
        ("--keep-lane", flags.keep_lane.is_some()),
        ("--rejoin-within", flags.rejoin_within.is_some()),
        ("--spread", flags.spread.is_some()),
    ];
    match unsupported.iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => Err(Failure::usage(format!("a bucket does not support {flag}: leave it out"))),
        None => check_bucket_ack(args.ack.ack),
    }
}

/// Refuses the levels at which a failover could lose a file.
pub fn check_bucket_ack(level: Option<AckLevel>) -> Result<(), Failure> {
    match level {
        Some(AckLevel::Leader | AckLevel::Local) => Err(Failure::usage(
            "writes to a bucket wait for its copies: give --ack copies=N or in-sync, or leave it out",
        )),
        Some(AckLevel::Copies(_) | AckLevel::InSync) | None => Ok(()),
    }
}

/// A table of this shape; everything else is left open.
fn shape_to_wire(flags: &ShapeFlags) -> v1::TableSpec {
    let shape = match flags.shape {
        Shape::Rows => v1::TableShape::Rows,
        Shape::Wide | Shape::Files | Shape::Redis => v1::TableShape::Dialect,
        Shape::Log => v1::TableShape::Log,
        Shape::Series => v1::TableShape::Series,
        Shape::Crdt => v1::TableShape::Crdt,
    };
    v1::TableSpec {
        shape: shape as i32,
        lanes: flags.lanes.unwrap_or(0),
        keep_ms: flags.keep.map(keep_ms).filter(|keep_ms| *keep_ms > 0),
        keep_lane_bytes: flags.keep_lane.filter(|bytes| *bytes > 0),
        zones_apart: flags.spread.is_some(),
        rejoin_ms: flags.rejoin_within.map_or(0, |within| keep_ms(Interval(Some(within)))),
        ..v1::TableSpec::default()
    }
}

/// A time to keep things as the masters take it: 0 for ever.
pub fn keep_ms(keep: Interval) -> u64 {
    keep.0.map_or(0, whole_ms)
}

pub fn eviction_to_wire(eviction: Option<Eviction>) -> v1::Eviction {
    match eviction {
        None => v1::Eviction::Unspecified,
        Some(Eviction::None) => v1::Eviction::None,
        Some(Eviction::Lru) => v1::Eviction::Lru,
        Some(Eviction::Lfu) => v1::Eviction::Lfu,
    }
}
