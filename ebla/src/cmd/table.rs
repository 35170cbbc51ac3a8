//! `ebla table`: create, list, describe, change, drop.

use super::{confirm, connect, note, output, reconfigure, watched};
use crate::cli::{
    AutoMerge, CreateTable, DestroyKey, DropTable, Eviction, Global, Kind, Policy, SetTable, Shape,
    ShapeFlags, Switch, Table, TableName,
};
use crate::exit::Failure;
use crate::output::{Output, argument_bytes};
use crate::parse::{Interval, duration_text};
use ebla_client::{AckLevel, Admin, v1};
use ebla_kernel::meta::{BadTable, TableKind, TableSpec};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::{self, time_text};
use ebla_proto::shape::shape;
use serde_json::{Value as Json, json};
use std::process::ExitCode;

/// Runs one of the commands about tables.
pub async fn run(global: &Global, command: Table) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Table::Create(args) => create(global, args, &mut out).await?,
        Table::List(args) => {
            let admin = connect(global, args.wait).await?.admin();
            let tables =
                if args.system { admin.list_all_tables().await? } else { admin.list_tables().await? };
            let objects: Vec<_> = tables.iter().map(table_json).collect();
            let columns = [
                "name",
                "id",
                "state",
                "kind",
                "replicas",
                "ack",
                "tablets",
                "rows_estimate",
                "bytes",
                "shape",
            ];
            out.list(&columns, &objects)?;
        }
        Table::Describe(args) => {
            let described = connect(global, args.wait).await?.admin().describe_table(&args.name).await?;
            warn_of_two_copies(&described);
            out.describe(&described_json(&described))?;
        }
        Table::Set(args) => set(global, args, &mut out).await?,
        Table::RotateKey(args) => rotate_key(global, args, &mut out).await?,
        Table::DestroyKey(args) => destroy_key(global, args, &mut out).await?,
        Table::Drop(args) => drop_table(global, args, &mut out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(global: &Global, args: CreateTable, out: &mut Output) -> anyhow::Result<()> {
    let request = creation(&args, global.hex)?;
    let admin = connect(global, args.wait).await?.admin();
    let described = create_table(&admin, request, args.shape.leader_zone.as_deref()).await?;
    let table = described.table.clone().unwrap_or_default().table.unwrap_or_default();
    let replicas = table.spec.unwrap_or_default().replicas;
    if args.replicas.is_none() {
        let servers = admin.list_servers().await?;
        let is_up = |summary: &v1::ServerSummary| {
            summary.server.as_ref().is_some_and(|server| server.state() == v1::ServerState::Up)
        };
        let up = servers.iter().filter(|summary| is_up(summary)).count();
        let (are, copies) = (if up == 1 { "server is" } else { "servers are" }, copies(replicas));
        note(&format!("{up} {are} up: the table gets {copies} of each tablet"));
    }
    warn_of_two_copies(&described);
    let line = format!(
        "created table {:?} (id {}): {} of each tablet, {}",
        table.name,
        table.id,
        copies(replicas),
        if is_crdt(&described) {
            "each takes reads and writes by itself".to_owned()
        } else {
            tolerates(described.failures_tolerated)
        }
    );
    out.one(&described_json(&described), || line)
}

/// Creates a table, and gives what is known of it. Its leaders go to `zone`, if one is named.
///
/// # Errors
/// What the masters report.
pub async fn create_table(
    admin: &Admin,
    request: v1::CreateTableRequest,
    zone: Option<&str>,
) -> anyhow::Result<v1::DescribeTableResponse> {
    let wanted = request.spec.unwrap_or_default();
    let table = match zone {
        Some(zone) => admin.create_table_in_zone(request, zone).await?,
        None => admin.create_table(request).await?,
    };
    let described = admin.describe_table(&table.name).await?;
    check_created(&wanted, &table)?;
    Ok(described)
}

/// The request to the masters for a new table.
///
/// # Errors
/// When no cluster would make such a table.
pub fn creation(args: &CreateTable, hex: bool) -> anyhow::Result<v1::CreateTableRequest> {
    check(args)?;
    let mut split_keys: Vec<_> = args.split_at.iter().map(|key| argument_bytes(key, hex)).collect();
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
    Ok(v1::CreateTableRequest { name: args.name.clone(), spec: Some(spec), split_keys })
}

/// What no number of servers would allow needs no cluster to be refused.
fn check(args: &CreateTable) -> anyhow::Result<()> {
    let default = match args.shape.shape {
        Shape::Crdt => {
            let shape = ebla_kernel::shape::Shape::CRDT;
            TableSpec { shape, ack: AckLevel::Local, ..TableSpec::default() }
        }
        Shape::Rows | Shape::Log | Shape::Series => TableSpec::default(),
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
            None => TableSpec::default_policy(kind),
            Some(Policy::Strict) => ebla_kernel::meta::Policy::Strict,
            Some(Policy::Degraded) => ebla_kernel::meta::Policy::Degraded,
        },
        ack: args.ack.ack.unwrap_or(default.ack),
        ..memory
    };
    Ok(spec.check().map_err(|error| Failure::usage(error.to_string()))?)
}

/// Masters of an older release ignore what they do not know.
fn check_created(asked: &v1::TableSpec, table: &v1::Table) -> anyhow::Result<()> {
    let (name, spec) = (&table.name, table.spec.unwrap_or_default());
    let (wanted, made) = (shape(asked).name(), shape(&spec).name());
    let (feature, lack) = if asked.encrypted && !spec.encrypted {
        ("encrypted tables".to_owned(), "is not encrypted".to_owned())
    } else if wanted != made {
        (format!("tables with the shape {wanted}"), format!("has the shape {made}"))
    } else {
        return Ok(());
    };
    let hint = format!(
        "the masters are older than {feature}, so table {name:?} {lack}: drop it, upgrade the masters and \
         create it again"
    );
    Err(Failure::refused(hint).into())
}

/// A time to keep things as the masters take it: 0 for ever.
fn keep_ms(keep: Interval) -> u64 {
    keep.0.map_or(0, whole_ms)
}

/// A table of this shape; everything else is left open.
fn shape_to_wire(flags: &ShapeFlags) -> v1::TableSpec {
    let shape = match flags.shape {
        Shape::Rows => v1::TableShape::Rows,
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

pub(super) fn copies(replicas: u32) -> String {
    if replicas == 1 { "1 copy".to_owned() } else { format!("{replicas} copies") }
}

pub(super) fn tolerates(failures: u32) -> String {
    match failures {
        0 => "tolerates no failed server".to_owned(),
        1 => "tolerates 1 failed server with failover".to_owned(),
        more => format!("tolerates {more} failed servers with failover"),
    }
}

fn spec_of(described: &v1::DescribeTableResponse) -> Option<v1::TableSpec> {
    described.table.as_ref()?.table.as_ref()?.spec
}

pub(super) fn is_crdt(described: &v1::DescribeTableResponse) -> bool {
    spec_of(described).is_some_and(|spec| spec.shape() == v1::TableShape::Crdt)
}

fn warn_of_two_copies(described: &v1::DescribeTableResponse) {
    if !is_crdt(described) && spec_of(described).is_some_and(|spec| spec.replicas == 2) {
        note(
            "warning: with 2 copies no failed server is tolerated with failover: one copy cannot tell whether the other still leads; give --replicas 3",
        );
    }
}

/// The request to the masters for other settings of a table.
pub fn change(args: &SetTable) -> v1::ChangeTableRequest {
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

async fn set(global: &Global, args: SetTable, out: &mut Output) -> anyhow::Result<()> {
    let admin = connect(global, args.patience.of_an_answer()).await?.admin();
    let plan = reconfigure::begin(&admin, &args).await?;
    let (name, flags) = (&args.name, &args.guarantees);
    if let Some(plan) = plan.filter(|_| !flags.dry_run && !flags.no_wait) {
        watched::wait(&admin, plan.job_id, args.patience).await?;
    }
    let described = admin.describe_table(name).await?;
    let mut lines = Vec::new();
    if reconfigure::changes_at_once(&args) {
        let table = described.table.clone().unwrap_or_default().table.unwrap_or_default();
        lines.push(settings_line(&args, &table));
    }
    if let Some(plan) = &plan {
        let id = plan.job_id;
        let head = match (flags.dry_run, flags.no_wait) {
            (true, _) => format!("dry run: table {name:?} could change now"),
            (false, true) => format!(
                "job {id} changes table {name:?}: follow `ebla job show {id}{}`",
                crate::hints::flags()
            ),
            (false, false) => format!("job {id} has changed table {name:?}"),
        };
        lines.push(head + &reconfigure::plan_text(plan, &described));
        if flags.replicas.is_some() && !flags.dry_run {
            warn_of_two_copies(&described);
        }
    }
    out.one(&reconfigure::set_json(&described, plan.as_ref()), || lines.join("\n"))
}

/// The settings that need no job, as far as the flags name them.
fn settings_line(args: &SetTable, table: &v1::Table) -> String {
    let spec = table.spec.unwrap_or_default();
    let mut line = format!(
        "table {:?} is split above {} bytes and {} requests per second in a tablet, auto-merge is {}",
        table.name,
        spec.split_bytes,
        spec.split_load(),
        auto_merge_name(spec.auto_merge())
    );
    if args.publish_changes.is_some() {
        let told = if spec.publish_changes { "are" } else { "are not" };
        line.push_str(&format!(", its changes {told} published in rooms"));
    }
    if let (Some(bytes), Some(eviction)) = (spec.memory_bytes_max, eviction_name(&spec)) {
        line.push_str(&format!(
            ", it uses up to {bytes} bytes of memory on a server, eviction is {eviction}"
        ));
    }
    if args.keep.is_some() {
        let kept =
            spec.keep_ms.map_or("for ever".to_owned(), |keep_ms| format!("for {}", duration_text(keep_ms)));
        let what = match spec.shape() {
            v1::TableShape::Log => "new messages",
            v1::TableShape::Series => "points",
            v1::TableShape::Unspecified | v1::TableShape::Rows | v1::TableShape::Crdt => "rows",
        };
        line.push_str(&format!(", it keeps {what} {kept}"));
    }
    if args.place.keep_lane.is_some() {
        line.push_str(&match spec.keep_lane_bytes {
            Some(bytes) => format!(", it keeps up to {bytes} bytes of messages in each lane"),
            None => ", its lanes have no limit of bytes".to_owned(),
        });
    }
    if args.place.leader_zone.is_some() {
        line.push_str(&match table.leader_zone.as_str() {
            "" => ", its leaders may be in any zone".to_owned(),
            zone => format!(", its leaders go to the zone {zone:?}"),
        });
    }
    line
}

fn auto_merge_name(auto_merge: v1::AutoMerge) -> &'static str {
    match auto_merge {
        v1::AutoMerge::Own | v1::AutoMerge::Unspecified => "own",
        v1::AutoMerge::All => "all",
        v1::AutoMerge::Off => "off",
    }
}

fn eviction_to_wire(eviction: Option<Eviction>) -> v1::Eviction {
    match eviction {
        None => v1::Eviction::Unspecified,
        Some(Eviction::None) => v1::Eviction::None,
        Some(Eviction::Lru) => v1::Eviction::Lru,
        Some(Eviction::Lfu) => v1::Eviction::Lfu,
    }
}

/// What a full table does; nothing for one on disk.
fn eviction_name(spec: &v1::TableSpec) -> Option<&'static str> {
    (spec.kind() == v1::TableKind::Memory).then_some(match spec.eviction() {
        v1::Eviction::Unspecified | v1::Eviction::None => "none",
        v1::Eviction::Lru => "lru",
        v1::Eviction::Lfu => "lfu",
    })
}

async fn rotate_key(global: &Global, args: TableName, out: &mut Output) -> anyhow::Result<()> {
    let admin = connect(global, args.wait).await?.admin();
    let key = admin.change_table_key(&args.name, v1::KeyAction::Rotate).await?.key.unwrap_or_default();
    let line = format!("key {} seals what is written to table {:?} from now on", key.number, args.name);
    out.one(&json!({ "name": args.name, "key": key_json(&key) }), || line)
}

async fn destroy_key(global: &Global, args: DestroyKey, out: &mut Output) -> anyhow::Result<()> {
    confirm(args.yes, &format!("destroying the keys of table {:?} and so all its values", args.name))?;
    let admin = connect(global, args.wait).await?.admin();
    let destroyed = admin.change_table_key(&args.name, v1::KeyAction::Destroy).await?;
    if !destroyed.targets_left.is_empty() {
        let hint = format!(
            "the keys of table {:?} are destroyed in the cluster, but they may still be beside the backups \
             at {}: these targets do not answer or show no backups; give the command again when they do",
            args.name,
            destroyed.targets_left.join(", ")
        );
        return Err(Failure::refused(hint).into());
    }
    let line = format!("destroyed the keys of table {:?}", args.name);
    out.one(&json!({ "name": args.name, "key": null }), || line)
}

async fn drop_table(global: &Global, args: DropTable, out: &mut Output) -> anyhow::Result<()> {
    confirm(args.yes, &format!("dropping table {:?} with all its rows", args.name))?;
    connect(global, args.wait).await?.admin().drop_table(&args.name).await?;
    out.one(&dropped_json(&args.name), || format!("dropped table {:?}", args.name))
}

/// A table that is gone, as an object.
pub fn dropped_json(name: &str) -> Json {
    json!({ "name": name, "state": "dropped" })
}

/// A table with all that is known of it, as an object.
pub fn described_json(described: &v1::DescribeTableResponse) -> Json {
    let mut object = table_json(&described.table.clone().unwrap_or_default());
    object["failures_tolerated"] = json!(described.failures_tolerated);
    object["key"] = json!(described.key.as_ref().map(key_json));
    if described.key.is_none() && object["encrypted"] == true {
        object["key_destroyed"] = json!(true);
    }
    object
}

/// The key that seals what is written to an encrypted table.
fn key_json(key: &v1::TableKey) -> Json {
    json!({
        "number": key.number,
        "master_key": key.master_key,
        "created": time_text(key.created_ms),
    })
}

/// A table as an object.
pub fn table_json(summary: &v1::TableSummary) -> Json {
    let table = summary.table.clone().unwrap_or_default();
    let spec = table.spec.unwrap_or_default();
    let state = match summary.state() {
        _ if table.restoring_job_id > 0 => "restoring",
        v1::TableState::Serving => "serving",
        v1::TableState::Partial => "partial",
        v1::TableState::Dropping => "dropping",
        v1::TableState::Unspecified => "unknown",
    };
    let kind = match spec.kind() {
        v1::TableKind::Durable | v1::TableKind::Unspecified => "durable",
        v1::TableKind::Memory => "memory",
    };
    let policy = match spec.policy() {
        v1::Policy::Strict | v1::Policy::Unspecified => "strict",
        v1::Policy::Degraded => "degraded",
    };
    let lanes = (spec.shape() == v1::TableShape::Log).then_some(spec.lanes);
    let ack =
        convert::ack(spec.ack.as_ref()).ok().flatten().map_or("leader".to_owned(), |ack| ack.to_string());
    json!({
        "name": table.name,
        "id": table.id,
        "state": state,
        "restoring_job": (table.restoring_job_id > 0).then_some(table.restoring_job_id),
        "kind": kind,
        "replicas": spec.replicas,
        "min_in_sync": spec.min_in_sync,
        "policy": policy,
        "ack": ack,
        "retention_ms": spec.retention_ms,
        "split_bytes": spec.split_bytes,
        "split_load": spec.split_load,
        "auto_merge": auto_merge_name(spec.auto_merge()),
        "publish_changes": spec.publish_changes,
        "encrypted": spec.encrypted,
        "max_memory": spec.memory_bytes_max,
        "eviction": eviction_name(&spec),
        "shape": shape(&spec).name(),
        "lanes": lanes,
        "keep_ms": spec.keep_ms,
        "keep_lane_bytes": spec.keep_lane_bytes,
        "spread": spec.zones_apart.then_some("zone"),
        "leader_zone": (!table.leader_zone.is_empty()).then_some(&table.leader_zone),
        "rejoin_ms": (spec.shape() == v1::TableShape::Crdt).then_some(spec.rejoin_ms),
        "tablets": summary.tablets,
        "tablets_serving": summary.tablets_serving,
        "rows_estimate": (!summary.size_hidden).then_some(summary.rows_estimate),
        "bytes": (!summary.size_hidden).then_some(summary.bytes),
    })
}
