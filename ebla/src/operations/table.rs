//! Tables: list, describe, rename, drop, undrop and purge them.

use super::flags::Wait;
use super::wire::{nonempty, nonzero};
use super::{Context, Route};
use clap::Args;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason, v1};
use ebla_files::{is_bucket, keep_uploads};
use ebla_kernel::meta::{Superseded, lies_in, retired_of};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::{self, time_text};
use ebla_proto::definition::{definitions, oid, shape_name};
use ebla_schema::Schema;
use ebla_sql::Undropped;
use ebla_wide::Families;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeSet;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/tables", "listTables", list)
            .about("tables", "List tables, as `ebla table list`"),
        Route::call("GET /v1/tables/{table}", "describeTable", describe)
            .about("tables", "Describe a table, as `ebla table describe`"),
        Route::call("POST /v1/tables/{table}:rename", "renameTable", rename)
            .about("operations", "Give a table another name, as `ebla table rename`"),
        Route::change("DELETE /v1/tables/{table}", "dropTable", drop)
            .about("operations", "Drop a table, which can return within its retention, as `ebla table drop`"),
        Route::call("POST /v1/tables/{table}:undrop", "undropTable", undrop)
            .about("operations", "Bring a dropped table back, as `ebla table undrop`"),
        Route::call("POST /v1/tables/{table}:purge", "purgeTable", purge)
            .about("operations", "Delete the rows that drops and rewrites have kept, as `ebla table purge`"),
    ]
}

#[derive(Args, Debug)]
pub struct ListTables {
    /// Include the system tables
    #[arg(long)]
    pub system: bool,
    /// List the dropped tables that can return instead
    #[arg(long)]
    pub dropped: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla table list`.
pub async fn list(context: &Context, args: &ListTables) -> anyhow::Result<Vec<Table>> {
    let request = v1::ListTablesRequest { system: args.system || args.dropped, ..Default::default() };
    let tables = context.admin().list_tables(request).await?;
    let mut tables: Vec<_> = tables.iter().map(Table::from).collect();
    if args.dropped {
        tables.retain(|table| table.state == "dropped");
        for table in &mut tables {
            table.name = retired_of(&table.name).unwrap_or_default().to_owned();
        }
        tables.sort_by(|a, b| (&a.name, &b.retired).cmp(&(&b.name, &a.retired)));
    }
    Ok(tables)
}

#[derive(Args, Debug)]
pub struct TableName {
    /// Name of the table
    pub name: String,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla table describe`.
pub async fn describe(context: &Context, args: &TableName) -> anyhow::Result<DescribedTable> {
    Ok(context.admin().describe_table(&args.name).await?.into())
}

#[derive(Args, Debug)]
pub struct RenameTable {
    /// Name of the table
    pub name: String,
    /// Its new name
    pub to: String,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla table rename`.
pub async fn rename(context: &Context, args: &RenameTable) -> anyhow::Result<DescribedTable> {
    ebla_sql::rename_table(&context.client, &args.name, &args.to).await?;
    Ok(context.admin().describe_table(&args.to).await?.into())
}

#[derive(Args, Debug)]
pub struct DropTable {
    /// Name of the table
    pub name: String,
    /// Keep its rows for its retention, so that `ebla table undrop` can bring it back; the default
    #[arg(long, conflicts_with = "purge")]
    pub keep: bool,
    /// Delete its rows at once; this cannot be undone
    #[arg(long)]
    pub purge: bool,
    /// Drop it although other tables or views need it; they fail until a table has its name again
    #[arg(long)]
    pub force: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla table drop`.
pub async fn drop(context: &Context, args: &DropTable) -> anyhow::Result<DroppedTable> {
    let purge = args.purge && !args.keep;
    let request = v1::DropTableRequest { name: args.name.clone(), purge, force: args.force, table_id: 0 };
    context.admin().drop_table(request).await?;
    Ok(DroppedTable { name: args.name.clone(), state: if purge { "purged" } else { "dropped" } })
}

#[derive(Args, Debug)]
pub struct UndropTable {
    /// Name that the table, database or schema had; the one that was dropped last returns
    pub name: String,
    /// Bring it back under this name
    #[arg(long = "as", value_name = "NEWNAME")]
    pub new_name: Option<String>,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla table undrop`.
pub async fn undrop(context: &Context, args: &UndropTable) -> anyhow::Result<UndroppedTable> {
    let new = args.new_name.as_ref().unwrap_or(&args.name);
    let Undropped { mut tables, warnings } =
        ebla_sql::undrop_table(&context.client, &args.name, args.new_name.as_deref()).await?;
    for table in &tables {
        ebla_files::reopen(&context.client, table).await?;
    }
    tables.retain(|table| table != new);
    Ok(UndroppedTable { table: context.admin().describe_table(new).await?.into(), others: tables, warnings })
}

/// A table that has returned.
#[derive(Serialize, JsonSchema)]
pub struct UndroppedTable {
    #[serde(flatten)]
    pub table: DescribedTable,
    /// What has returned with it: the tables of a database or a schema, and the sequences and types that they need.
    pub others: Vec<String>,
    /// What did not return with it.
    pub warnings: Vec<String>,
}

#[derive(Args, Debug)]
pub struct PurgeTable {
    /// Name that the rows had when they were dropped or rewritten, or that of their database or schema
    pub name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla table purge`.
pub async fn purge(context: &Context, args: &PurgeTable) -> anyhow::Result<DroppedTable> {
    let (admin, name) = (context.admin(), args.name.clone());
    let all: Vec<_> = admin
        .list_tables(v1::ListTablesRequest::with_system())
        .await?
        .into_iter()
        .filter_map(|it| it.table)
        .collect();
    // A table may have had other names when it was rewritten.
    let named = all.iter().filter(|table| lies_in(retired_of(&table.name).unwrap_or(&table.name), &name));
    let oids: BTreeSet<_> = named.map(oid).collect();
    let retired: Vec<_> =
        all.iter().filter(|it| retired_of(&it.name).is_some() && oids.contains(&oid(it))).collect();
    if retired.is_empty() {
        let hint = format!(
            "no dropped or rewritten rows of table {name:?} are kept: see `ebla table list --system`"
        );
        return Err(Error::new(Reason::TableNotFound, hint).into());
    }
    for table in retired {
        match admin.drop_table(v1::DropTableRequest::only(table)).await {
            Err(error) if error.reason() != Reason::TableNotFound => return Err(error.into()),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(DroppedTable { name, state: "purged" })
}

/// A table that was dropped or purged.
#[derive(Serialize, JsonSchema)]
pub struct DroppedTable {
    name: String,
    /// `dropped` or `purged`.
    state: &'static str,
}

/// A table, with its settings and size.
#[derive(Serialize, JsonSchema)]
pub struct Table {
    pub name: String,
    /// The id of its storage, which a rewrite changes.
    pub id: u32,
    /// The id of its first storage.
    oid: u32,
    /// `serving`, `partial`, `restoring` or `dropping`. Retired storage is `dropped` or `replaced`.
    state: &'static str,
    /// When it was dropped or replaced; only for retired storage, like `kept_until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    retired: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_until: Option<String>,
    /// `database` or `schema` if it lay in an earlier one of that name; only for retired storage.
    #[serde(skip_serializing_if = "Option::is_none")]
    superseded: Option<&'static str>,
    restoring_job: Option<u64>,
    /// `durable` or `memory`.
    kind: &'static str,
    pub replicas: u32,
    min_in_sync: u32,
    /// `strict` or `degraded`.
    pub policy: &'static str,
    /// The default acknowledgement level of writes.
    pub ack: String,
    retention_ms: u64,
    pub split_bytes: u64,
    pub split_load: Option<u64>,
    /// `own`, `all` or `off`.
    pub auto_merge: &'static str,
    pub publish_changes: bool,
    encrypted: bool,
    pub max_memory: Option<u64>,
    /// `none`, `lru` or `lfu`; null for a durable table.
    pub eviction: Option<&'static str>,
    /// `rows`, `wide`, `log`, `series`, `crdt` or `files`.
    pub shape: String,
    /// Keys that agree up to this many slashes stay in one tablet; null without row groups.
    together: Option<u8>,
    /// Whether the times of cells may lie between milliseconds; null unless the table is wide.
    micros: Option<bool>,
    /// Whether dropping the table is refused.
    protected: bool,
    /// The time to live of rows that are written without one.
    pub ttl_ms: Option<u64>,
    lanes: Option<u32>,
    pub keep_ms: Option<u64>,
    pub keep_lane_bytes: Option<u64>,
    /// How long an idle upload is kept; null unless the table is a bucket.
    keep_uploads_ms: Option<u64>,
    /// `zone` if each copy is in a different zone.
    spread: Option<&'static str>,
    pub leader_zone: Option<String>,
    rejoin_ms: Option<u64>,
    tablets: u64,
    tablets_serving: u64,
    /// Null if the token may not see the table's size, like `bytes`.
    rows_estimate: Option<u64>,
    bytes: Option<u64>,
}

impl From<&v1::TableSummary> for Table {
    fn from(summary: &v1::TableSummary) -> Self {
        let table = summary.table.clone().unwrap_or_default();
        let spec = table.spec.unwrap_or_default();
        let (oid, retirement) = (oid(&table), definitions(&table).retirement());
        let state = match summary.state() {
            _ if retirement.is_some_and(|it| it.is_replaced) => "replaced",
            _ if retirement.is_some() => "dropped",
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
        let micros = Families::of(&table).ok().map(|families| families.has_micros());
        let keep_uploads_ms = is_bucket(&table).then(|| whole_ms(keep_uploads(&table)));
        let (shape, definitions) = (shape_name(&table), definitions(&table));
        Self {
            superseded: Superseded::of(&table.name).map(Superseded::name),
            name: table.name,
            id: table.id,
            oid,
            state,
            retired: retirement.map(|it| time_text(it.time_ms)),
            kept_until: retirement.map(|it| time_text(it.until_ms)),
            restoring_job: nonzero(table.restoring_job_id),
            kind,
            replicas: spec.replicas,
            min_in_sync: spec.min_in_sync,
            policy,
            ack: ack_name(spec.ack.as_ref()),
            retention_ms: spec.retention_ms,
            split_bytes: spec.split_bytes,
            split_load: spec.split_load,
            auto_merge: auto_merge_name(spec.auto_merge()),
            publish_changes: spec.publish_changes,
            encrypted: spec.encrypted,
            max_memory: spec.memory_bytes_max,
            eviction: eviction_name(&spec),
            shape,
            together: definitions
                .groups()
                .filter(|_| definitions.dialect().is_none())
                .map(|groups| groups.count),
            micros,
            protected: definitions.is_protected(),
            ttl_ms: definitions.ttl_ms(),
            lanes: (spec.shape() == v1::TableShape::Log).then_some(spec.lanes),
            keep_ms: spec.keep_ms,
            keep_lane_bytes: spec.keep_lane_bytes,
            keep_uploads_ms,
            spread: spec.zones_apart.then_some("zone"),
            leader_zone: nonempty(&table.leader_zone),
            rejoin_ms: (spec.shape() == v1::TableShape::Crdt).then_some(spec.rejoin_ms),
            tablets: summary.tablets,
            tablets_serving: summary.tablets_serving,
            rows_estimate: (!summary.size_hidden).then_some(summary.rows_estimate),
            bytes: (!summary.size_hidden).then_some(summary.bytes),
        }
    }
}

/// A table, with its fault tolerance and its encryption key.
#[derive(Serialize, JsonSchema)]
pub struct DescribedTable {
    #[serde(flatten)]
    pub table: Table,
    /// How many servers can fail while the table still fails over.
    pub failures_tolerated: u32,
    key: Option<TableKey>,
    /// Present if the keys of an encrypted table were destroyed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    key_destroyed: bool,
    /// Columns whose values key-value readers still get, until `VACUUM FULL`. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dropped_columns: Vec<String>,
}

impl From<v1::DescribeTableResponse> for DescribedTable {
    fn from(described: v1::DescribeTableResponse) -> Self {
        let summary = described.table.unwrap_or_default();
        let schema = summary.table.as_ref().and_then(|table| Schema::of(table).ok()?);
        let dropped_columns = schema.iter().flat_map(|it| it.fields().removed()).map(str::to_owned).collect();
        let table = Table::from(&summary);
        let key_destroyed = table.encrypted && described.key.is_none();
        let key = described.key.map(TableKey::from);
        Self { table, failures_tolerated: described.failures_tolerated, key, key_destroyed, dropped_columns }
    }
}

/// The key that encrypts new writes to a table.
#[derive(Serialize, JsonSchema)]
pub struct TableKey {
    pub number: u32,
    /// Id of the master key that wraps it.
    master_key: String,
    created: String,
}

impl From<v1::TableKey> for TableKey {
    fn from(key: v1::TableKey) -> Self {
        Self { number: key.number, master_key: key.master_key, created: time_text(key.created_ms) }
    }
}

/// Refuses a command for rows if its table is a bucket.
pub async fn refuse_bucket(client: &Client, table: &str) -> Result<(), Error> {
    super::redis::refuse(client, table).await?;
    if !is_bucket(&*client.internal().cached_table(table).await?) {
        return Ok(());
    }
    let hint =
        format!("table {table:?} is a bucket: use the commands for files, such as `ebla file list {table}`");
    Err(Error::new(Reason::WrongShape, hint))
}

/// The name of a table's default acknowledgement level.
pub fn ack_name(ack: Option<&v1::AckLevel>) -> String {
    convert::ack(ack).ok().flatten().map_or("leader".to_owned(), |ack| ack.to_string())
}

fn auto_merge_name(auto_merge: v1::AutoMerge) -> &'static str {
    match auto_merge {
        v1::AutoMerge::Own | v1::AutoMerge::Unspecified => "own",
        v1::AutoMerge::All => "all",
        v1::AutoMerge::Off => "off",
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
