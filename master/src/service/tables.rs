//! Creates and changes tables for operators.

use super::answers::{no_table, unexpected};
use super::leases::unleased;
use super::{Shared, keys};
use crate::backup::alter_table;
use crate::limits::{
    ADMIN_TIMEOUT, CREATE_POLL, CREATE_TABLETS_PER_SECOND_MIN, CREATE_TIMEOUT_MAX, MEMORY_TABLE_BYTES_DEFAULT,
};
use crate::names::{Name, reserve};
use crate::placement::{fill_up, place, too_few_zones};
use ebla_kernel::definition::{Definition, Definitions, GRACE, GROWS, SET_BY_MASTERS, TABLE};
use ebla_kernel::ids::{ServerId, TableId, TabletId};
use ebla_kernel::limits::{MEMORY_LIMIT_BYTES_MIN, REPLICAS_DEFAULT};
use ebla_kernel::meta::{
    Alteration, Command, NewTablet, Rejection, Reply, Table, TableChange, TableKind, TableRole, TableSpec,
    WrappedKey, check_first_definitions, check_table_name, cut_ranges, is_feed_table, is_kept_by_clients,
    is_system_name,
};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::cut::{CutRule, cuts};
use ebla_kernel::shape::{KeepChange, Shape};
use ebla_proto::definition::{from_wire, refuse_namespace};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::meta::{table_change, table_spec, table_to_wire};
use ebla_proto::shape::keep_change;
use ebla_proto::v1::{ChangeTableRequest, ChangeTableResponse, CreateTableRequest, CreateTableResponse};
use std::time::{Duration, Instant};

/// How long the creation of a table may take. The wait for its tablets ends earlier, with a message of its
/// own.
pub(super) fn create_limit(tablets: usize) -> Duration {
    create_timeout(tablets) + ADMIN_TIMEOUT
}

/// Creates a table; ready when all of its tablets serve.
pub(super) async fn create(
    shared: &Shared,
    request: CreateTableRequest,
) -> Result<CreateTableResponse, ApiError> {
    let (zone, mut definitions) =
        (&request.leader_zone, request.definitions.iter().map(from_wire).collect::<Definitions>());
    if !is_kept_by_clients(&request.name) || definitions.is_empty() {
        check_table_name(&request.name)?;
    }
    // Settings that no number of servers would allow are refused at once.
    let shape = table_spec(request.spec.as_ref(), usize::from(REPLICAS_DEFAULT))?.shape;
    let mut ranges = cut_ranges(&request.split_keys)?;
    check_first_definitions(shape, &definitions)?;
    definitions.iter().try_for_each(refuse_own_definition)?;
    let rule = CutRule::of(shape, &definitions);
    if !rule.is_free() {
        ranges = cut_ranges(&cuts(rule, &KeyRange::all(), &request.split_keys))?;
    }
    shared.confirm_leading().await?;
    shared.settle().await;
    let mut spec = table_spec(request.spec.as_ref(), shared.members().len())?;
    if request.spec.is_none_or(|spec| spec.replicas == 0) && may_grow(&request.name, &spec) {
        definitions.set(Definition::new(TABLE, GROWS, ""));
    }
    // A table of the system has the limit of the table that it serves.
    if spec.kind == TableKind::Memory && !is_system_name(&request.name) {
        spec.memory_bytes_max.get_or_insert_with(|| default_memory_limit(shared));
    }
    if shared.raft.view().state().table_named(&request.name).is_some() {
        return Err(table_exists(&request.name));
    }
    let is_encrypted = request.spec.is_some_and(|spec| spec.encrypted);
    let key = if is_encrypted { Some(keys::new_key(shared, None).await?) } else { None };
    let placed = place_copies(shared, &request.name, &spec, ranges.len(), zone)?;
    let tablets = ranges.into_iter().zip(placed);
    let tablets = tablets.map(|(range, servers)| NewTablet { range, servers }).collect();
    let (mut table, tablets) = propose(shared, request.name, spec, tablets, key, definitions).await?;
    if !zone.is_empty() {
        // The first election takes longer than this.
        table = propose_change(shared, &table, Alteration::LeaderZone(zone.to_owned()))
            .await
            .map_err(ApiError::indefinite)?;
    }
    wait_until_served(shared, &table, &tablets).await?;
    Ok(CreateTableResponse { table: Some(table_to_wire(&table)) })
}

async fn propose(
    shared: &Shared,
    name: String,
    spec: TableSpec,
    tablets: Vec<NewTablet>,
    key: Option<WrappedKey>,
    definitions: Definitions,
) -> Result<(Table, Vec<TabletId>), ApiError> {
    let _reserved = reserve(shared, &Name::all(&name, &definitions), |_, _| false).await?;
    let time_ms = shared.now_ms();
    let command = if definitions.is_empty() {
        Command::create_table((name, time_ms), spec, tablets, key)
    } else {
        Command::CreateDefinedTable {
            name,
            shape: spec.shape,
            spec: Box::new(spec),
            tablets,
            time_ms,
            key,
            definitions,
        }
    };
    match shared.propose(command).await? {
        Reply::Created(table, tablets) => Ok((table, tablets)),
        other => Err(unexpected(&other)),
    }
}

/// Whether a table with the default number of copies can get more later. That would undo a lower D, which its user has
/// named. Workers give the tables of feeds their copies.
fn may_grow(name: &str, spec: &TableSpec) -> bool {
    let has_default = spec.min_in_sync >= TableSpec::default_min_in_sync(spec.replicas);
    spec.replicas < REPLICAS_DEFAULT && has_default && !is_feed_table(name)
}

/// The `--memory` of the smallest server. That is a quarter of its machine by default, so one table leaves room.
fn default_memory_limit(shared: &Shared) -> u64 {
    let budgets = shared.members().into_iter().filter_map(|member| shared.versions.memory_of(member.id));
    budgets.min().unwrap_or(MEMORY_TABLE_BYTES_DEFAULT).max(MEMORY_LIMIT_BYTES_MIN)
}

/// Servers for each of `tablets` tablets, one of them in `zone`, if one is named.
fn place_copies(
    shared: &Shared,
    table: &str,
    spec: &TableSpec,
    tablets: usize,
    zone: &str,
) -> Result<Vec<Vec<ServerId>>, ApiError> {
    let mut candidates = shared.candidates();
    if !zone.is_empty() && !candidates.iter().any(|candidate| candidate.member.zone == zone) {
        return Err(no_server_in(zone));
    }
    fill_up(&mut candidates, &shared.members(), spec);
    let placed = place((table, spec), tablets, zone, &candidates).ok_or_else(|| {
        let (up, needed) = (candidates.len(), spec.replicas);
        let hint = format!(
            "nothing was created: {up} tablet servers are up and {needed} are needed, one for each copy; start more with `ebla tabletserver` or give --replicas {}, see `ebla server list`",
            up.max(1)
        );
        // The first servers may be starting. Whether more will ever start is unknown.
        let reason = if up == 0 { Reason::Unavailable } else { Reason::TooFewServers };
        ApiError::new(reason, hint)
    })?;
    let Some(zones) = too_few_zones(spec, &candidates) else { return Ok(placed) };
    let hint = format!(
        "nothing was created: servers are up in {zones} zones, and each of the {} copies needs another one: \
         give servers their --zone, or leave --spread out",
        spec.replicas
    );
    Err(ApiError::new(Reason::TooFewServers, hint))
}

/// Waits until the leader of every tablet says that it serves.
async fn wait_until_served(shared: &Shared, table: &Table, tablets: &[TabletId]) -> Result<(), ApiError> {
    let limit = create_timeout(tablets.len());
    let start = Instant::now();
    loop {
        let serving = {
            let state = shared.raft.view().state();
            let tablets = tablets.iter().filter_map(|id| state.tablet(*id));
            shared.liveness.count_reported(tablets)
        };
        if serving == tablets.len() {
            return Ok(());
        }
        still_waiting(shared, table.id)?;
        if start.elapsed() > limit {
            let hint = format!(
                "table {} is created, but only {serving} of its {} tablets serve: follow `ebla table describe {}`",
                table.name,
                tablets.len(),
                table.name
            );
            return Err(ApiError::new(Reason::TimedOut, hint));
        }
        // Most tables serve within a few milliseconds, and a migration creates many.
        tokio::time::sleep(CREATE_POLL.min(start.elapsed() / 4)).await;
    }
}

fn still_waiting(shared: &Shared, table: TableId) -> Result<(), ApiError> {
    if !shared.role().leading {
        let hint = "the table is created, but the leading master changed before all tablets served: follow `ebla table list`";
        return Err(ApiError::new(Reason::Unavailable, hint).indefinite());
    }
    if shared.raft.view().state().table(table).is_none() {
        return Err(ApiError::new(
            Reason::TableNotFound,
            "the table was dropped before all of its tablets served",
        ));
    }
    Ok(())
}

/// Changes what may be changed of a table.
pub(super) async fn change(
    shared: &Shared,
    request: ChangeTableRequest,
) -> Result<ChangeTableResponse, ApiError> {
    refuse_system_table(&request.name)?;
    refuse_namespace(&request.name)?;
    let (change, keep) = (table_change(&request)?, keep_change(&request));
    shared.confirm_leading().await?;
    let (known, _no_lease) = unleased(shared, &request.name).await?;
    // Several commands: none is proposed if another one would be refused.
    known.spec.changed(&change)?.keeping(keep)?;
    let mut changed = known;
    if let Some(zone) = &request.leader_zone {
        check_zone(shared, zone)?;
        changed = propose_change(shared, &changed, Alteration::LeaderZone(zone.clone())).await?;
    }
    if let Shape::Log { keep_bytes, .. } = changed.spec.shape
        && keep.keep_bytes.is_some_and(|new| new > 0 && keep_bytes.is_none_or(|old| new < old))
    {
        changed = propose_change(shared, &changed, grace(shared, &changed)).await?;
    }
    if keep != KeepChange::default() {
        changed = propose_change(shared, &changed, Alteration::Keep(keep)).await?;
    }
    let has_changed = keep != KeepChange::default() || request.leader_zone.is_some();
    if change != TableChange::default() || !has_changed {
        changed = propose_change(shared, &changed, Alteration::Settings(change)).await?;
    }
    Ok(ChangeTableResponse { table: Some(table_to_wire(&changed)) })
}

/// Begins a [`GRACE`] period, which lasts as long as a drop of the table could be undone.
pub(super) fn grace(shared: &Shared, table: &Table) -> Alteration {
    let until_ms = shared.now_ms().saturating_add(table.undo_ms()).max(table.definitions.grace_until_ms());
    let version = table.definitions.get(TABLE, GRACE).map_or(0, |present| present.version);
    let keep_bytes = if let Shape::Log { keep_bytes, .. } = table.spec.shape { keep_bytes } else { None };
    let former = table.definitions.lane_limit(keep_bytes, shared.now_ms());
    let content: Vec<u8> = [until_ms].into_iter().chain(former).flat_map(u64::to_be_bytes).collect();
    let definition = Definition { version, ..Definition::new(TABLE, GRACE, content) };
    Alteration::Define { definition, removes: false }
}

/// Checks that some tablet server lies in a zone; an empty one stands for all.
fn check_zone(shared: &Shared, zone: &str) -> Result<(), ApiError> {
    let is_known = shared.raft.view().state().servers().any(|server| server.zone == zone);
    if zone.is_empty() || is_known { Ok(()) } else { Err(no_server_in(zone)) }
}

pub(super) async fn propose_change(
    shared: &Shared,
    table: &Table,
    alteration: Alteration,
) -> Result<Table, ApiError> {
    let name = &table.name;
    match alter_table(shared, table.id, alteration).await.map_err(|why| shared.no_answer(why))? {
        Reply::Changed(table) => Ok(table),
        Reply::Rejected(Rejection::NoTable(_)) => Err(no_table(name)),
        Reply::Rejected(why) => Err(why.into()),
        other => Err(unexpected(&other)),
    }
}

pub(super) fn refuse_own_definition(Definition { kind, name, .. }: &Definition) -> Result<(), ApiError> {
    if kind != TABLE || !SET_BY_MASTERS.contains(&name.as_str()) {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::BadRequest,
        format!("only the masters set the definition {name:?}: leave it out"),
    ))
}

pub(super) fn refuse_system_table(name: &str) -> Result<(), ApiError> {
    if TableRole::of(name) != TableRole::System || is_kept_by_clients(name) {
        return Ok(());
    }
    let hint = format!("table {name} belongs to the system: name one of your tables");
    Err(ApiError::new(Reason::BadRequest, hint))
}

fn no_server_in(zone: &str) -> ApiError {
    let hint = format!(
        "nothing was changed: no tablet server that is up has the zone {zone:?}: `ebla server list` shows the \
         zones, and `ebla tabletserver --zone` sets them"
    );
    ApiError::new(Reason::TooFewServers, hint)
}

fn table_exists(name: &str) -> ApiError {
    let hint = format!("table {name} already exists: drop it first or choose another name");
    ApiError::new(Reason::TableExists, hint)
}

/// How long the tablets of a new table may take until they serve.
fn create_timeout(tablets: usize) -> Duration {
    let seconds = tablets as u64 / CREATE_TABLETS_PER_SECOND_MIN;
    (ADMIN_TIMEOUT + Duration::from_secs(seconds)).min(CREATE_TIMEOUT_MAX)
}
