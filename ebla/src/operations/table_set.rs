//! Changes of a table's settings. Some take effect at once. Others need a job: the replication factor, the
//! default acknowledgement level and the retention.

use super::consent::Consent;
use super::fields::JSON_INTEGER_MAX;
use super::flags::Patience;
use super::table::{DescribedTable, ack_name};
use super::table_create::{Eviction, check_bucket_ack, check_ttl_version, eviction_to_wire, keep_ms};
use super::wire::nonzero;
use super::{Context, Route};
use crate::exit::Failure;
use crate::parse;
use clap::{Args, ValueEnum};
use ebla_client::internal::dry_run;
use ebla_client::{AckLevel, Admin, v1};
use ebla_kernel::definition::{CONSTRAINTS, Definition, FORMER_RETENTION, TABLE, TTL};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert;
use ebla_proto::definition::{definitions, refuse_namespace, shape_name, to_wire};
use schemars::JsonSchema;
use serde::Serialize;
use std::time::Duration;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("POST /v1/tables/{table}:set", "changeTable", set)
            .about("operations", "Change a table's settings, as `ebla table set`")
            .range("replicas", 1, 7)
            .range("min_in_sync", 1, 7)
            .range("split_load", 0, JSON_INTEGER_MAX),
    ]
}

#[derive(Args, Debug)]
#[group(id = "what_to_set", required = true, multiple = true, args = ["split_size", "split_load", "auto_merge", "publish_changes", "max_memory", "eviction", "keep", "keep_lane", "leader_zone", "replicas", "min_in_sync", "ack", "retention", "ttl"])]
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
    /// How long a log table keeps new messages, or a series table its points, such as 90d; `off`: forever
    #[arg(long, value_parser = parse::interval, value_name = "TIME")]
    pub keep: Option<parse::Interval>,
    /// Time to live of new rows and counters that are written without one, such as 30d; `off`: none
    #[arg(long, value_parser = parse::interval, value_name = "TIME")]
    pub ttl: Option<parse::Interval>,
    #[command(flatten)]
    pub place: PlaceFlags,
    #[command(flatten)]
    pub guarantees: GuaranteeFlags,
    #[command(flatten)]
    pub consent: Consent,
    #[command(flatten)]
    pub patience: Patience,
}

/// Flags of `ebla table set`.
#[derive(Args, Clone, Debug)]
pub struct PlaceFlags {
    /// Size limit per lane (partition) of a log table, such as 1GiB; `off`: no limit
    #[arg(long, value_parser = parse::lane_bytes, value_name = "BYTES")]
    pub keep_lane: Option<u64>,
    /// Preferred zone for the table's leaders; applies while a copy there is in sync. '': no preference
    #[arg(long, value_name = "ZONE")]
    pub leader_zone: Option<String>,
    /// The shape of a table cannot be changed
    #[arg(long, hide = true, value_parser = parse::other_shape)]
    pub shape: Option<String>,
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
    /// How long old versions of rows stay readable, such as 1h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub retention: Option<Duration>,
    /// Let a lower --retention delete old versions at once, not after an hour; this cannot be undone
    #[arg(long, requires = "retention", conflicts_with = "dry_run")]
    pub purge: bool,
    /// Only check the change, and show the effect and cost of --replicas, --min-in-sync, --ack and --retention
    #[arg(long, conflicts_with = "ttl")]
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

/// What the new settings delete, if anything.
pub async fn loss(context: &Context, args: &SetTable) -> anyhow::Result<Option<String>> {
    let (new, retention_ms) = (change(args), args.guarantees.retention.map(whole_ms));
    let limits =
        [new.keep_ms, new.keep_lane_bytes, new.memory_bytes_max, retention_ms, args.ttl.map(keep_ms)];
    if args.guarantees.dry_run || limits == [None; 5] {
        return Ok(None);
    }
    refuse_namespace(&args.name).map_err(ebla_client::Error::from)?;
    let table = context.admin().table(&args.name).await?;
    let old = table.spec.unwrap_or_default();
    // None and 0 stand for no limit.
    let lower =
        |new: Option<u64>, old: Option<u64>| new.filter(|new| *new > 0 && old.is_none_or(|old| *new < old));
    let is_log = old.shape() == v1::TableShape::Log;
    let expires = is_log || old.shape() == v1::TableShape::Series;
    let evicts = matches!(old.eviction(), v1::Eviction::Lru | v1::Eviction::Lfu);
    let in_words = |ms| humantime::format_duration(Duration::from_millis(ms));
    let losses = [
        lower(args.ttl.map(keep_ms), definitions(&table).ttl_ms())
            .map(|ms| format!("new rows after {}", in_words(ms))),
        lower(new.keep_ms, old.keep_ms)
            .filter(|_| expires)
            .map(|ms| format!("{} after {}", if is_log { "new messages" } else { "points" }, in_words(ms))),
        (lower(new.keep_lane_bytes, old.keep_lane_bytes).filter(|_| is_log))
            .map(|bytes| format!("the oldest messages of lanes above {bytes} bytes")),
        (lower(new.memory_bytes_max, old.memory_bytes_max).filter(|_| evicts))
            .map(|bytes| format!("rows above {bytes} bytes of memory")),
        retention_ms
            .filter(|ms| *ms < old.retention_ms)
            .map(|ms| format!("old versions after {}", in_words(ms))),
    ];
    let losses: Vec<_> = losses.into_iter().flatten().collect();
    Ok((!losses.is_empty()).then(|| format!("table {:?} would delete {}", args.name, losses.join(", and "))))
}

/// `ebla table set`.
pub async fn set(context: &Context, args: &SetTable) -> anyhow::Result<ChangedTable> {
    args.consent.check(loss(context, args)).await?;
    let admin = context.admin();
    if let Err(refusal) = check_bucket_ack(args.guarantees.ack)
        && ebla_files::is_bucket(&admin.table(&args.name).await?)
    {
        return Err(refusal.into());
    }
    let ttl = ttl_request(context, args).await?;
    let plan = begin(&admin, args).await?;
    if let Some(request) = ttl {
        admin.define(request).await?;
    }
    if args.guarantees.purge
        && let Some(former) = definitions(&admin.table(&args.name).await?).get(TABLE, FORMER_RETENTION)
    {
        let (table, definition) = (args.name.clone(), Some(to_wire(former)));
        admin.define(v1::DefineRequest { table, definition, remove: true }).await?;
    }
    Ok(ChangedTable {
        described: admin.describe_table(&args.name).await?.into(),
        change: plan.map(Into::into),
    })
}

/// The request that changes the default time to live, if that is wanted and changes something.
async fn ttl_request(context: &Context, args: &SetTable) -> anyhow::Result<Option<v1::DefineRequest>> {
    let Some(ttl_ms) = args.ttl.map(keep_ms) else { return Ok(None) };
    let table = context.admin().table(&args.name).await?;
    let (known, remove) = (definitions(&table), ttl_ms == 0);
    if !remove && (shape_name(&table) != "rows" || known.get(TABLE, CONSTRAINTS).is_some()) {
        return Err(Failure::usage(
            "--ttl is for tables with the shape rows and no SQL constraints: leave it out",
        )
        .into());
    }
    check_ttl_version(context).await?;
    let version = known.get(TABLE, TTL).map_or(0, |present| present.version);
    let definition =
        Some(to_wire(&Definition { version, ..Definition::new(TABLE, TTL, ttl_ms.to_be_bytes().to_vec()) }));
    Ok((version > 0 || !remove).then(|| v1::DefineRequest { table: table.name, definition, remove }))
}

/// Changes the settings that take effect at once, and begins the job for the others. Gives the plan of the
/// job, if there is one. Nothing changes if the masters would refuse the job.
///
/// # Errors
/// What the masters report.
async fn begin(admin: &Admin, args: &SetTable) -> anyhow::Result<Option<v1::ReconfigureTableResponse>> {
    let flags = &args.guarantees;
    let request = v1::ReconfigureTableRequest {
        name: args.name.clone(),
        replicas: flags.replicas.map(u32::from),
        min_in_sync: flags.min_in_sync.map(u32::from),
        ack: flags.ack.map(convert::ack_to_wire),
        retention_ms: flags.retention.map(whole_ms),
        dry_run: false,
    };
    let has_job = request != v1::ReconfigureTableRequest { name: args.name.clone(), ..Default::default() };
    if changes_at_once(args) && flags.dry_run {
        dry_run(admin.change_table(change(args))).await?;
    } else if changes_at_once(args) {
        if has_job {
            admin.reconfigure_table(v1::ReconfigureTableRequest { dry_run: true, ..request.clone() }).await?;
        }
        admin.change_table(change(args)).await?;
    }
    let request = v1::ReconfigureTableRequest { dry_run: flags.dry_run, ..request };
    Ok(if has_job { Some(admin.reconfigure_table(request).await?) } else { None })
}

/// The request to the masters for other settings of a table.
fn change(args: &SetTable) -> v1::ChangeTableRequest {
    debug_assert!(args.place.shape.is_none(), "its parser refuses every value");
    let auto_merge = args.auto_merge.map_or(v1::AutoMerge::Unspecified, |which| match which {
        AutoMerge::Own => v1::AutoMerge::Own,
        AutoMerge::All => v1::AutoMerge::All,
        AutoMerge::Off => v1::AutoMerge::Off,
    });
    v1::ChangeTableRequest {
        name: args.name.clone(),
        split_bytes: args.split_size,
        split_load: args.split_load,
        auto_merge: auto_merge as i32,
        publish_changes: args.publish_changes.map(|switch| switch == Switch::On),
        memory_bytes_max: args.max_memory,
        eviction: eviction_to_wire(args.eviction) as i32,
        keep_ms: args.keep.map(keep_ms),
        keep_lane_bytes: args.place.keep_lane,
        leader_zone: args.place.leader_zone.clone(),
    }
}

/// Whether a flag names a setting that needs no job.
pub fn changes_at_once(args: &SetTable) -> bool {
    change(args) != v1::ChangeTableRequest { name: args.name.clone(), ..Default::default() }
}

/// A table after a change. It has `job` and `plan` if the change needs a job.
#[derive(Serialize, JsonSchema)]
pub struct ChangedTable {
    #[serde(flatten)]
    pub described: DescribedTable,
    #[serde(flatten)]
    pub change: Option<Reconfiguration>,
}

#[derive(Serialize, JsonSchema)]
pub struct Reconfiguration {
    /// Null after a dry run.
    pub job: Option<u64>,
    pub plan: Plan,
}

/// What a job changes, and what that costs.
#[derive(Serialize, JsonSchema)]
pub struct Plan {
    pub before: Guarantees,
    pub after: Guarantees,
    pub copies_added: u64,
    pub copies_removed: u64,
    pub bytes_copied: u64,
    pub failures_tolerated: u32,
}

impl From<v1::ReconfigureTableResponse> for Reconfiguration {
    fn from(response: v1::ReconfigureTableResponse) -> Self {
        let plan = Plan {
            before: response.before.into(),
            after: response.after.into(),
            copies_added: response.copies_added,
            copies_removed: response.copies_removed,
            bytes_copied: response.bytes_copied,
            failures_tolerated: response.failures_tolerated,
        };
        Self { job: nonzero(response.job_id), plan }
    }
}

/// The settings of a table that only a job can change.
#[derive(Serialize, JsonSchema)]
pub struct Guarantees {
    pub replicas: u32,
    pub min_in_sync: u32,
    pub ack: String,
    pub retention_ms: u64,
}

impl From<Option<v1::TableGuarantees>> for Guarantees {
    fn from(guarantees: Option<v1::TableGuarantees>) -> Self {
        let v1::TableGuarantees { replicas, min_in_sync, ack, retention_ms } = guarantees.unwrap_or_default();
        Self { replicas, min_in_sync, ack: ack_name(ack.as_ref()), retention_ms }
    }
}
