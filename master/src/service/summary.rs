//! Records with what the leading master knows of their health, for people.

use super::Shared;
use super::dead_servers::{undelivered, way_out};
use super::leaving_servers::names;
use super::tablet_faults::{TabletFaults, awaited};
use super::warning::{Warning, WarningId};
use crate::backup::{drill, timeline};
use crate::liveness::Unfolded;
use ebla_kernel::allocator::Rule;
use ebla_kernel::ids::{ServerId, TabletId};
use ebla_kernel::meta::{JobKind, Origin, Server, State, Table, TableRole, Tablet};
use ebla_proto::access::{Caller, Keys, Object};
use ebla_proto::backup::lacking_writes;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::time_text;
use ebla_proto::meta::{server_to_wire, table_to_wire, tablet_to_wire};
use ebla_proto::v1::{self, ServerState, TableState, TabletState};
use std::collections::BTreeMap;

/// A table as the caller may know it.
pub(super) fn table(shared: &Shared, state: &State, table: &Table, caller: &Caller) -> v1::TableSummary {
    let size_hidden = !caller.may_count(Object::Table(&table.name, Keys::All));
    let is_seen = |tablet: &&Tablet| !size_hidden || caller.seen_of(&table.name, &tablet.range).is_some();
    let tablets = state.tablets_of(table.id).filter(is_seen).count();
    let serving = shared.liveness.count_serving(state, state.tablets_of(table.id).filter(is_seen));
    let (mut rows_estimate, mut bytes) = (0, 0);
    for tablet in state.tablets_of(table.id).filter(|_| !size_hidden) {
        let size = shared.liveness.size(tablet.id);
        rows_estimate += size.rows;
        bytes += size.bytes;
    }
    let health = if serving == tablets { TableState::Serving } else { TableState::Partial };
    let mut wire = table_to_wire(table);
    caller.hide_tenants(&mut wire);
    v1::TableSummary {
        table: Some(wire),
        state: health as i32,
        tablets: tablets as u64,
        tablets_serving: serving as u64,
        rows_estimate,
        bytes,
        size_hidden,
    }
}

pub(super) fn tablet(shared: &Shared, state: &State, tablet: &Tablet) -> v1::TabletSummary {
    let size = shared.liveness.size(tablet.id);
    let mut wire = tablet_to_wire(state, tablet);
    if awaited(shared, state, tablet).is_none() {
        (wire.awaited_server_id, wire.awaited_epoch) = (0, 0);
    }
    v1::TabletSummary {
        tablet: Some(wire),
        table: state.name_of_table(tablet.table).to_owned(),
        rows_estimate: size.rows,
        bytes: size.bytes,
        state: tablet_state(shared, state, tablet) as i32,
        job_id: state.job_of(tablet.id).map_or(0, |job| job.id.0),
        automatic_boundary: tablet.drawn_by == Origin::Automatic,
        diverged_server_ids: shared.liveness.diverged(tablet).iter().map(|server| server.0).collect(),
        unfolded: unfolded(shared, state, tablet),
    }
}

/// What copies have that is not folded, and which copies may have more because their servers are silent.
fn unfolded(shared: &Shared, state: &State, tablet: &Tablet) -> Vec<v1::UnfoldedWrites> {
    let silent_since_ms = |server: ServerId| {
        let health = shared.liveness.health(server);
        let speaks = matches!(health.state, ServerState::Up | ServerState::Draining);
        let silent_ms = whole_ms(health.silent);
        if speaks { 0 } else { shared.liveness.now_ms().saturating_sub(silent_ms) }
    };
    let said = shared.liveness.unfolded(state, tablet.id).into_iter();
    let mut copies: Vec<v1::UnfoldedWrites> = said
        .map(|(server, Unfolded { writes, since_ms })| v1::UnfoldedWrites {
            server_id: server.0,
            writes,
            since_ms,
            silent_since_ms: silent_since_ms(server),
        })
        .collect();
    if state.table(tablet.table).is_none_or(|table| !table.spec.shape.is_crdt()) {
        return copies;
    }
    for replica in tablet.replicas.iter().filter(|replica| !replica.lost) {
        let (server_id, silent_since_ms) = (replica.server.0, silent_since_ms(replica.server));
        if silent_since_ms > 0 && copies.iter().all(|copy| copy.server_id != server_id) {
            copies.push(v1::UnfoldedWrites { server_id, writes: 0, since_ms: 0, silent_since_ms });
        }
    }
    copies
}

fn tablet_state(shared: &Shared, state: &State, tablet: &Tablet) -> TabletState {
    let serves = shared.liveness.count_serving(state, std::iter::once(tablet)) == 1;
    match (serves, state.job_of(tablet.id).map(|job| &job.kind)) {
        (false, _) => TabletState::Recovering,
        (true, Some(JobKind::Split(_))) => TabletState::Splitting,
        (true, Some(JobKind::Merge(_))) => TabletState::Merging,
        (
            true,
            Some(
                JobKind::Move(_)
                | JobKind::Backup(_)
                | JobKind::Restore(_)
                | JobKind::Transfer(_)
                | JobKind::Reconfigure(_),
            )
            | None,
        ) => TabletState::Serving,
    }
}

/// Every server that led a tablet and is awaited, also of tablets that were split or merged since.
pub(super) fn awaited_servers(shared: &Shared, state: &State) -> Vec<v1::AwaitedServer> {
    let name = |table| state.name_of_table(table).to_owned();
    let mut rows: BTreeMap<(TabletId, ServerId), v1::AwaitedServer> = BTreeMap::new();
    for tablet in state.tablets() {
        let Some((server, epoch)) = awaited(shared, state, tablet) else { continue };
        let replica_id = tablet.replica_on(server).map_or(0, |replica| replica.id.0);
        let (tablet_id, table, server_id, epoch) = (tablet.id.0, name(tablet.table), server.0, epoch.0);
        let row = v1::AwaitedServer { tablet_id, table, server_id, replica_id, epoch };
        rows.insert((tablet.id, server), row);
    }
    for (server, tablet, owed) in state.owed() {
        let (table, replica_id, epoch) = (name(owed.table), owed.replica.0, owed.epoch.0);
        let row = v1::AwaitedServer { tablet_id: tablet.0, table, server_id: server.0, replica_id, epoch };
        rows.insert((tablet, server), row);
    }
    rows.into_values().collect()
}

pub(super) fn servers(shared: &Shared, state: &State) -> Vec<v1::ServerSummary> {
    let refused = shared.liveness.all_refused();
    let summary = |one: &Server| {
        let alarm = refused.iter().find(|refused| refused.server == one.id.0).map(ToString::to_string);
        let alarm = alarm.or_else(|| super::disk_warnings::hung(shared, one));
        let summary = server(shared, state, one);
        v1::ServerSummary { alarm: alarm.unwrap_or(summary.alarm), ..summary }
    };
    state.servers().map(summary).collect()
}

pub(super) fn server(shared: &Shared, state: &State, server: &Server) -> v1::ServerSummary {
    let health = shared.liveness.health(server.id);
    let leads = |tablet: &&Tablet| {
        tablet.leader.is_some_and(|leader| leader.server == server.id && state.is_current(&leader))
    };
    let (tablets, of_system): (Vec<&Tablet>, Vec<&Tablet>) =
        state.tablets_on(server.id).partition(|tablet| is_users(state, tablet));
    v1::ServerSummary {
        server: Some(server_to_wire(server, health.state)),
        tablets: tablets.len() as u64,
        leaders: tablets.into_iter().filter(leads).count() as u64,
        system_tablets: of_system.len() as u64,
        system_leaders: of_system.into_iter().filter(leads).count() as u64,
        silent_ms: whole_ms(health.silent),
        disk_bytes: health.disk.bytes,
        disk_bytes_free: health.disk.bytes_free,
        usage_hidden: false,
        alarm: super::leaving_servers::held(shared, state, server).unwrap_or_default(),
        undelivered_tables: undelivered(state, server.id).len() as u64,
        dead: state.is_dead(server.id),
    }
}

/// Whether a tablet belongs to a table of users, not of the system.
fn is_users(state: &State, tablet: &Tablet) -> bool {
    state.table(tablet.table).is_some_and(|table| table.role() == TableRole::User)
}

pub(super) fn status(shared: &Shared, state: &State) -> v1::GetStatusResponse {
    let tablets = state.tablets().filter(|tablet| is_users(state, tablet)).count();
    let serving =
        shared.liveness.count_serving(state, state.tablets().filter(|tablet| is_users(state, tablet)));
    let warnings = warnings(shared, state, &TabletFaults::of(shared, state));
    v1::GetStatusResponse {
        cluster_id: state.cluster_id().map(|id| id.to_string()).unwrap_or_default(),
        masters: shared.masters(),
        tables: state.tables().filter(|table| table.role() == TableRole::User).count() as u64,
        tablets: tablets as u64,
        tablets_serving: serving as u64,
        version: state.version(),
        warning_ids: warnings.iter().map(|warning| warning.id.as_str().to_owned()).collect(),
        warnings: warnings.into_iter().map(|warning| warning.text).collect(),
        backup_schedules: super::backup::all(state, shared.now_ms()),
        drills: drill::statuses(state, shared.now_ms()),
        servers: servers(shared, state),
        cluster_version: state.cluster_version().0,
        members: super::upgrade::members(shared, state),
        standby: Some(timeline::status(shared, state)).filter(|status| !status.timeline.is_empty()),
    }
}

/// What an operator should look at.
pub(super) fn warnings(shared: &Shared, state: &State, faults: &TabletFaults) -> Vec<Warning> {
    let mut warnings = super::masters::warnings(shared, state);
    let refused = shared.liveness.all_refused();
    warnings.extend(refused.iter().map(|refused| WarningId::OldMetadata.says(refused.to_string())));
    let stranger = shared.liveness.stranger();
    warnings.extend(stranger.map(|stranger| WarningId::OtherCluster.says(stranger.to_string())));
    if state.servers().next().is_none() && refused.is_empty() {
        let text = "no tablet server has registered: start one with `ebla tabletserver`";
        warnings.push(WarningId::NoServers.says(text));
    }
    let is_refused = |server: &Server| refused.iter().any(|refused| refused.server == server.id.0);
    let servers = state.servers().filter(|server| !is_refused(server));
    warnings.extend(servers.filter_map(|server| server_warning(shared, state, server)));
    if faults.not_serving > 0 {
        warnings.push(WarningId::TabletsNotServing.says(format!(
            "{} tablets do not serve: no leader, or too few copies to elect one; bring back the servers \
             that `ebla server list` shows as down; if one is permanently lost, see `ebla server \
             declare-dead SERVER --dry-run`",
            faults.not_serving
        )));
    }
    warnings.extend(replica_warnings(shared, faults));
    warnings.extend(super::copy_warnings::warnings(shared, state));
    warnings.extend(super::constraint_warnings::warnings(state));
    warnings.extend(super::disk_warnings::warnings(shared, state));
    warnings.extend(super::slow_warnings::warnings(shared, state));
    warnings.extend(super::clock_warnings::warnings(shared, state));
    warnings.extend(super::protection_warnings::warnings(shared, state));
    warnings.extend(super::keys::warnings(shared, state));
    warnings.extend(super::upgrade::warning(shared, state));
    warnings.extend(timeline::warnings(shared, state));
    warnings.extend(crate::backup::retention::warnings(shared, state));
    warnings.extend(drill::warnings(state, shared.now_ms()));
    if state.balancer_paused() {
        let text = "the balancer is paused: resume it with `ebla balancer resume`";
        warnings.push(WarningId::BalancerPaused.says(text));
    }
    for schedule in state.schedules().filter(|schedule| schedule.past.failures > 0) {
        let (failures, error) = (schedule.past.failures, schedule.past.error.as_deref().unwrap_or("unknown"));
        let text = format!("{failures} scheduled backups to {} failed: {error}", schedule.url);
        warnings.push(WarningId::BackupsFail.says(text));
    }
    for schedule in state.schedules() {
        let last = state.jobs().find_map(|job| {
            let JobKind::Backup(backup) = &job.kind else { return None };
            schedule.past.last.as_ref().is_some_and(|(id, _)| *id == backup.wish.backup).then_some(backup)
        });
        if let Some(lack) = last.and_then(|backup| lacking_writes(&backup.missing)) {
            let text = format!("scheduled backups to {} lack {lack}", schedule.url);
            warnings.push(WarningId::BackupsFail.says(text));
        }
        for name in
            last.map(|backup| crate::backup::lacking_tables(shared, state, backup)).unwrap_or_default()
        {
            let text = format!(
                "scheduled backups to {} lack table {name}, which is unavailable: bring its servers back, or drop it",
                schedule.url
            );
            warnings.push(WarningId::BackupsFail.says(text));
        }
        for name in schedule.tables.iter().filter(|name| state.table_named(name).is_none()) {
            let text = format!(
                "scheduled backups to {} skip table {name}, which was dropped or renamed: name the present tables with `ebla backup schedule set`",
                schedule.url
            );
            warnings.push(WarningId::BackupTableMissing.says(text));
        }
    }
    for (id, lost) in &faults.lost {
        let table = state.name_of_table(*id);
        let text = format!("table {table}: {lost} tablets have lost every copy of their data");
        warnings.push(WarningId::TabletsLost.says(text));
    }
    warnings
}

/// Tablets whose copies are not as their tables promise.
fn replica_warnings(shared: &Shared, faults: &TabletFaults) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if faults.lacking > 0 {
        warnings.push(WarningId::CopiesMissing.says(format!(
            "{} tablets lack a copy: `ebla tablet list` shows which are not in sync",
            faults.lacking
        )));
    }
    for (rule, domain) in [(Rule::Zones, "zone"), (Rule::Hosts, "host")] {
        warnings.extend(faults.misplaced.get(&rule).map(|(tablets, first)| {
            WarningId::CopiesMisplaced.says(format!(
                "{tablets} tablets have two copies in one {domain}, and could be spread better: the cluster moves them \
                 when a server of another {domain} is up and has disk space; see `ebla balancer why {}`",
                first.0
            ))
        }));
    }
    let diverged = shared.liveness.diverged_count();
    if diverged > 0 {
        warnings.push(WarningId::CopiesDiverged.says(format!(
            "{diverged} copies have a different history than their leaders and stopped: `ebla tablet describe` shows where, `ebla lost list` shows the writes that only they have"
        )));
    }
    if faults.degraded > 0 {
        warnings.push(WarningId::LeadersDegraded.says(format!(
            "{} tablets have a leader that was elected without a quorum: earlier writes acknowledged at \
             copies=N may be lost, see `ebla lost list`",
            faults.degraded
        )));
    }
    if faults.unclean > 0 {
        // This warning stays for good.
        warnings.push(WarningId::CopiesLeftOut.says(format!(
            "{} tablets continued without copies that were gone, the last at {}: writes that only those copies had are lost; `ebla tablet describe` shows the servers",
            faults.unclean,
            time_text(faults.unclean_last_ms)
        )));
    }
    warnings.extend(faults.awaited.iter().map(|(server, tablets)| {
        WarningId::WritesAwaited.says(format!(
            "server {} led {} tablets and is offline: start it again to find lost writes; {}",
            server.0,
            tablets.len(),
            way_out(*server)
        ))
    }));
    warnings
}

fn server_warning(shared: &Shared, state: &State, server: &Server) -> Option<Warning> {
    let health = shared.liveness.health(server.id);
    if health.disk_hangs {
        // To start it again would not help: `disk_warnings.rs` says what does.
        return None;
    }
    let (id, what) = match health.state {
        _ if state.is_dead(server.id) => {
            let what =
                "was declared dead: it is listed until its tablets have leaders and have removed its copies";
            (WarningId::ServerDown, what.to_owned())
        }
        ServerState::Up | ServerState::Unspecified => return None,
        ServerState::Suspect => (WarningId::ServerSilent, "does not answer".to_owned()),
        ServerState::Down => down_warning(shared, state, server.id),
        ServerState::Draining => (WarningId::ServerStopping, "is stopping".to_owned()),
    };
    Some(id.says(format!("tablet server {} at {} {what}", server.id.0, server.address)))
}

/// What to do about a server that is down. `forget` is advised only if it loses nothing.
fn down_warning(shared: &Shared, state: &State, server: ServerId) -> (WarningId, String) {
    let start = format!("start it again with its data directory; {}", way_out(server));
    if state.tablet_count_on(server) > 0 {
        return (WarningId::ServerDown, format!("is down: {start}"));
    }
    let mut tables = undelivered(state, server);
    tables.extend(state.owed_by(server, None).iter().map(|(_, owed)| owed.table));
    tables.retain(|table| TableRole::of(state.name_of_table(*table)) == TableRole::User);
    let holds = if !tables.is_empty() {
        format!("may hold the only copy of acknowledged writes to {}", names(state, &tables))
    } else if shared.liveness.health(server).lost_writes > 0 {
        "has writes in its loss ledger".to_owned()
    } else {
        let what = format!(
            "is down and holds no copies: start it again, or remove it with `ebla server forget {}`",
            server.0
        );
        return (WarningId::ServerDownEmpty, what);
    };
    (WarningId::ServerDown, format!("is down and {holds}: {start}"))
}
