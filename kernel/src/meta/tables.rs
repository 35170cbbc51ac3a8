//! Tables come, change and go, each with its tablets and their copies.

use super::job::{self, Origin};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::role::TableRole;
use super::spec::{
    SYSTEM_TABLES, TableChange, TableKind, TableSpec, check_table_name, is_hidden_mirror, is_kept_by_clients,
};
use super::state::{Replica, State, Table, Tablet};
use super::tablet_changes::NewTablet;
use crate::definition::{Definitions, Retirement};
use crate::hlc::Hlc;
use crate::ids::{Attempt, ConfigVersion, Epoch, JobId, ReplicaId, ServerId, TableId, TabletId};
use crate::limits::{SERVER_TEXT_BYTES_MAX, TABLES_MAX, TABLETS_MAX};
use crate::range::KeyRange;
use crate::shape::KeepChange;
use std::collections::BTreeSet;

/// Creates a table with its tablets.
pub(super) fn create_table(
    state: &mut State,
    (name, time_ms): (String, u64),
    spec: TableSpec,
    tablets: Vec<NewTablet>,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    new_tables_fit(state, std::iter::once((&*name, &spec, &tablets[..])))?;
    let (table, ids) = insert_new(state, name, spec, tablets, Opens::At(time_ms), changes);
    Ok(Reply::Created(table, ids))
}

/// Whether all of these tables may come into being.
pub(super) fn new_tables_fit<'a>(
    state: &State,
    tables: impl Iterator<Item = (&'a str, &'a TableSpec, &'a [NewTablet])>,
) -> Result<(), Rejection> {
    let (mut count, mut tablet_count) = (state.tables.len(), state.tablets.len());
    let is_scratch =
        |name| super::spec::is_scratch_name(name) && state.jobs_running().any(|job| job.drill().is_some());
    let (reserved, tables) = (state.reserved_names(), tables.collect::<Vec<_>>());
    for &(name, spec, tablets) in &tables {
        let named = if SYSTEM_TABLES.contains(&name)
            || is_kept_by_clients(name)
            || is_hidden_mirror(name)
            || is_scratch(name)
        {
            Ok(())
        } else {
            check_table_name(name)
        };
        named.and_then(|()| spec.check()).map_err(Rejection::BadTable)?;
        state.check_namespace_of(name, |parent| tables.iter().any(|it| it.0 == parent).then_some(true))?;
        if let Some(table) = state.table_named(name).or(reserved.get(name).copied()) {
            return Err(Rejection::TableExists(Box::new(table.clone())));
        }
        (count, tablet_count) = (count + 1, tablet_count + tablets.len());
        if count > TABLES_MAX {
            return Err(Rejection::LimitReached("tables"));
        }
        if tablet_count > TABLETS_MAX {
            return Err(Rejection::LimitReached("tablets"));
        }
        check_placement(state, spec, tablets)?;
    }
    Ok(())
}

/// From when on a new table may be used.
pub(super) enum Opens {
    /// From this wall time on, milliseconds since 1970.
    At(u64),
    /// Once this job has brought its rows back.
    After(JobId),
}

/// Writes the records of a table that fits.
pub(super) fn insert_new(
    state: &mut State,
    name: String,
    spec: TableSpec,
    tablets: Vec<NewTablet>,
    opens: Opens,
    changes: &mut Changes,
) -> (Table, Vec<TabletId>) {
    let (restoring, created_ms) = match opens {
        Opens::At(time_ms) => (None, time_ms),
        Opens::After(job) => (Some(job), 0),
    };
    let (id, leader_zone, first_retention_ms) = (state.next.table, String::new(), None);
    let (encrypted, definitions) = (false, Definitions::default());
    let table = Table {
        id,
        name,
        spec,
        restoring,
        created_ms,
        encrypted,
        leader_zone,
        first_retention_ms,
        definitions,
    };
    state.next.table = table.id.next();
    changes.tables.insert(table.id);
    state.insert_table(table);
    // A restored table has a history of its own.
    if restoring.is_none() {
        state.date_name(id, None, created_ms);
    }
    if super::qualified::is_namespace(&state.tables[&id].name) {
        state.supersede_retired(&[], changes);
    }
    let table = state.tables[&id].clone();
    let create = |tablet| create_tablet(state, table.id, table.spec.kind, tablet);
    let ids: Vec<TabletId> = tablets.into_iter().map(create).collect();
    changes.tablets.extend(&ids);
    (table, ids)
}

/// Changes what a table promises.
pub(super) fn change_table(
    state: &mut State,
    id: TableId,
    change: &TableChange,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let table = state.tables.get_mut(&id).ok_or(Rejection::NoTable(id))?;
    super::define::check_eviction(change.eviction.unwrap_or_default(), &table.definitions)?;
    table.spec = table.spec.changed(change).map_err(Rejection::BadTable)?;
    changes.tables.insert(id);
    Ok(Reply::Changed(table.clone()))
}

/// Changes how long a table keeps what it holds.
pub(super) fn change_keep(
    state: &mut State,
    id: TableId,
    change: KeepChange,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let table = state.tables.get_mut(&id).ok_or(Rejection::NoTable(id))?;
    table.spec = table.spec.keeping(change).map_err(Rejection::BadTable)?;
    changes.tables.insert(id);
    Ok(Reply::Changed(table.clone()))
}

/// Says where the leaders of a table are wanted.
pub(super) fn set_leader_zone(
    state: &mut State,
    id: TableId,
    zone: String,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    if zone.len() > SERVER_TEXT_BYTES_MAX {
        return Err(Rejection::TextTooLong);
    }
    let table = state.tables.get_mut(&id).ok_or(Rejection::NoTable(id))?;
    table.leader_zone = zone;
    changes.tables.insert(id);
    Ok(Reply::Changed(table.clone()))
}

/// The ranges cover every key once, and each copy goes to another known server.
fn check_placement(state: &State, spec: &TableSpec, tablets: &[NewTablet]) -> Result<(), Rejection> {
    let whole = tablets.first().is_some_and(|first| first.range.start().is_empty())
        && tablets.last().is_some_and(|last| last.range.end().is_none())
        && tablets.windows(2).all(|pair| KeyRange::is_followed_by(&pair[0].range, &pair[1].range));
    let placed = tablets.iter().all(|tablet| {
        let distinct: BTreeSet<ServerId> = tablet.servers.iter().copied().collect();
        distinct.len() == usize::from(spec.replicas)
            && distinct.len() == tablet.servers.len()
            && distinct.iter().all(|id| state.servers.contains_key(id))
    });
    if whole && placed { Ok(()) } else { Err(Rejection::BadPlacement) }
}

fn create_tablet(state: &mut State, table: TableId, kind: TableKind, new: NewTablet) -> TabletId {
    let id = state.next.tablet;
    let lineage = state.next.lineage;
    state.next.tablet = id.next();
    state.next.lineage = lineage.next();
    let replicas: Vec<Replica> =
        new.servers.into_iter().map(|server| create_replica(state, kind, server)).collect();
    let tablet = Tablet {
        id,
        table,
        range: new.range,
        drawn_by: Origin::Operator,
        epoch: Epoch(0),
        leader: None,
        in_sync: replicas.iter().map(|replica| replica.id).collect(),
        replicas,
        config_version: ConfigVersion(0),
        lineage,
        joined_ts: Hlc::MIN,
        recovering: false,
        appointed_ts: Hlc::MIN,
        former: None,
        degraded: false,
        moving: None,
        parents: Vec::new(),
        aborted: Attempt(0),
        emptied: None,
    };
    state.insert_tablet(tablet);
    id
}

pub(super) fn create_replica(state: &mut State, kind: TableKind, server: ServerId) -> Replica {
    let id: ReplicaId = state.next.replica;
    state.next.replica = id.next();
    let generation = state.servers[&server].generation(kind);
    Replica { id, server, generation, lost: false }
}

/// Drops a table that is not being restored, protected or marked, or purges retired storage. The running backup keeps a
/// table until it ends.
pub(super) fn drop_table(
    state: &mut State,
    id: TableId,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let table = state.table(id).cloned().ok_or(Rejection::NoTable(id))?;
    if table.restoring.is_some() {
        return Err(Rejection::TableRestoring(Box::new(table)));
    }
    if table.definitions.is_protected() {
        return Err(Rejection::TableProtected(table.name));
    }
    if table.definitions.is_marked() {
        return Err(Rejection::StaleDefinition);
    }
    state.check_no_decisions_in(&table)?;
    if state.may_retire(&table) && state.is_in_backup(id) {
        state.retire_table(&table, Retirement { time_ms, until_ms: time_ms, is_replaced: false }, changes);
    } else {
        state.free_name(&table, time_ms);
        drop_tables(state, &[id], changes);
        let retirement = table.definitions.retirement().filter(|_| table.role() == TableRole::Retired);
        state.table_dropped_ms = state.table_dropped_ms.max(retirement.map_or(time_ms, |it| it.time_ms));
    }
    Ok(Reply::Dropped(table))
}

/// Takes tables out, with all that is about them.
pub(super) fn drop_tables(state: &mut State, ids: &[TableId], changes: &mut Changes) {
    for id in ids {
        let Some((_, tablets)) = state.remove_table(*id) else { continue };
        changes.removed_tables.insert(*id);
        job::end_all_of(state, &tablets, changes);
        for tablet in tablets {
            let servers = tablet.replicas.iter().map(|replica| replica.server).collect();
            changes.removed_tablets.insert(tablet.id, (*id, servers));
        }
    }
}
