//! Applies commands. Every guard of the metadata is evaluated on this way, when a command is applied.
//!
//! Deterministic: the same commands in the same order give the same state on every master.
//! A command whose guard fails changes nothing and is answered with the record as it stands,
//! so that a proposer whose answer was lost reads its own outcome.

use super::access;
use super::alter::alter_table;
use super::archive_guards;
use super::backup;
use super::cluster_version::ClusterVersion;
use super::command::Command;
use super::dead_servers;
use super::define;
use super::drill;
use super::duty::{forget_server, set_duty};
use super::edit_tables::edit_tables;
use super::history::begin_reign;
use super::in_sync::alter;
use super::issuer::Issuer;
use super::job;
use super::keys;
use super::left_journals;
use super::marks;
use super::master_steps;
use super::memory_reset;
use super::merge;
use super::owed::note_appointment;
use super::reconfigure;
use super::registration::{Runs, register_server};
use super::rejection::Rejection;
use super::replicas::change_replica;
use super::reply::{Changes, Comparison, Reply};
use super::rounds;
use super::schedule;
use super::snapshot::state_hash;
use super::spec::TableSpec;
use super::standby;
use super::state::{ClusterId, Leader, Replica, State, Tablet};
use super::succession;
use super::tables::{change_keep, change_table, create_table, drop_table, set_leader_zone};
use super::tablet_changes::{Appointment, InSyncChange, NewBeginning, ReplicaChange};
use super::unclean::{self, UncleanRecovery};
use crate::ids::{Epoch, TabletId};
use crate::mutated;
use std::collections::BTreeMap;

/// Applies the command at `index` of the log.
pub fn apply(state: &mut State, index: u64, mut command: Command) -> (Reply, Changes) {
    assert!(index > state.applied, "commands are applied once, in order");
    // A comparison is about the state before it.
    let comparison = if let Command::CompareState { applied, hash } = &command {
        compare(state, *applied, *hash)
    } else {
        Comparison::Overtaken
    };
    state.applied = index;
    let mut changes = Changes::default();
    if state.is_refused_as_standby(&command) {
        return (Reply::Rejected(Rejection::Standby), changes);
    }
    let dated_ms = archive_guards::date(state, &mut command);
    let reply = match command {
        Command::ChangeSource { step, time_ms } => rounds::step(state, *step, time_ms, &mut changes),
        Command::ChangeStandby { step, time_ms } => standby::step(state, *step, time_ms, &mut changes),
        Command::ChangeDrill { url, step, time_ms } => {
            drill::step(state, (&url, *step), time_ms, &mut changes)
        }
        Command::InitCluster { cluster_id, masters } => Ok(init(state, cluster_id, masters)),
        Command::RegisterServer(register) => register_server(state, register, &Runs::default(), &mut changes),
        Command::RegisterRun(register, runs) => register_server(state, register, &runs, &mut changes),
        Command::CreateTable { name, spec, tablets, time_ms } => {
            create_table(state, (name, time_ms), spec, tablets, &mut changes)
        }
        Command::ChangeTable { table, change } => change_table(state, table, &change, &mut changes),
        Command::DropTable { table, time_ms } => (state.table(table))
            .map_or(Ok(()), |table| state.check_holds_nothing(&table.name, |_| true))
            .and_then(|()| drop_table(state, table, time_ms, &mut changes))
            .inspect(|_| reconfigure::forget_dropped(state, &mut changes)),
        Command::Recover { tablets } => {
            let recover = |(id, epoch): (TabletId, Epoch)| recover(state, id, epoch, &mut changes);
            Ok(Reply::Elections(tablets.into_iter().map(recover).collect()))
        }
        Command::CompareState { .. } => Ok(Reply::Compared(comparison)),
        Command::AlterInSync { proposer, changes: asked } => {
            let alter = |change: InSyncChange| alter(state, proposer, &change, &mut changes);
            Ok(Reply::InSync(asked.into_iter().map(alter).collect()))
        }
        Command::ChangeReplicas { changes: asked, time_ms } => {
            let change = |change: ReplicaChange| change_replica(state, change, time_ms, &mut changes);
            Ok(Reply::Replicas(asked.into_iter().map(change).collect()))
        }
        Command::SetDuty { server, duty } => set_duty(state, server, duty, &mut changes),
        Command::ForgetServer { server } => forget_server(state, server, &mut changes),
        Command::DeclareDead { servers, time_ms } => {
            dead_servers::declare(state, &servers, time_ms, &mut changes)
        }
        Command::ReportJournals(report) => {
            left_journals::take_report(state, &report);
            Ok(Reply::Done)
        }
        Command::StartJob { wish, origin, time_ms } => job::start(state, wish, origin, time_ms, &mut changes),
        Command::EndJob { job, attempt, end, time_ms } => {
            job::end(state, job, attempt, end, time_ms, &mut changes)
                .inspect(|_| reconfigure::note_end(state, job, time_ms, &mut changes))
        }
        Command::ChangeMerge { job, attempt, step } => merge::step(state, job, attempt, step, &mut changes),
        Command::CommitSuccession { proposer, commits, time_ms } => {
            succession::commit(state, proposer, &commits, time_ms, &mut changes)
        }
        Command::Empty { tablets, time_ms } => {
            let empty = |anew: NewBeginning| memory_reset::empty(state, &anew, time_ms, &mut changes);
            Ok(Reply::Elections(tablets.into_iter().map(empty).collect()))
        }
        Command::PauseBalancer { paused } => {
            state.balancer_paused = paused;
            Ok(Reply::BalancerPaused(paused))
        }
        Command::ChangeBackup { job, attempt, step } => {
            backup::step_backup(state, job, attempt, step, &mut changes)
        }
        Command::ChangeRestore { job, attempt, step } => {
            backup::step_restore(state, job, attempt, step, &mut changes)
        }
        Command::SetSchedule { schedule } => schedule::set(state, *schedule, &mut changes),
        Command::FailSchedule { url, error, time_ms } => {
            schedule::fail(state, &url, error, time_ms, &mut changes)
        }
        Command::RemoveSchedule { url } => schedule::remove(state, &url, &mut changes),
        Command::RecordTransfer { transfer, started_ms, ended_ms } => {
            Ok(job::record_transfer(state, transfer, (started_ms, ended_ms), &mut changes))
        }
        Command::RecordRefusal { wish, error, started_ms, ended_ms } => {
            job::record_refusal(state, wish, error, (started_ms, ended_ms), &mut changes)
        }
        Command::BeginReign { reign } => {
            begin_reign(state, reign);
            Ok(Reply::Done)
        }
        Command::TakeWord { server, tablets } => {
            state.take_word(server, &tablets);
            Ok(Reply::Done)
        }
        Command::RecoverUnclean { tablets, time_ms } => {
            let recover = |asked: UncleanRecovery| unclean::recover(state, &asked, time_ms, &mut changes);
            Ok(Reply::Elections(tablets.into_iter().map(recover).collect()))
        }
        Command::CreateAccessToken { token } => access::create(state, *token, None, &mut changes),
        Command::CreateJwtToken { token, issuer } => {
            access::create(state, *token, Some(issuer), &mut changes)
        }
        Command::SetTokenKeys { name, keys } => access::set_keys(state, &name, (keys, None), &mut changes),
        Command::CreateJwksToken { token, issuer, url } => {
            access::create(state, *token, Some(Issuer { jwks_url: Some(url), ..issuer }), &mut changes)
        }
        Command::SetFetchedKeys { name, url, is_refresh: true, .. }
            if state.access.named(&name).and_then(|token| token.jwks_url()) != Some(&url) =>
        {
            Ok(Reply::Done)
        }
        Command::SetFetchedKeys { name, url, keys, .. } => {
            access::set_keys(state, &name, (keys, Some(url)), &mut changes)
        }
        Command::RevokeAccessToken { name } => access::revoke(state, &name, &mut changes),
        Command::RotateAccessToken { name, secret, former_until_ms } => {
            access::rotate(state, &name, secret, former_until_ms, &mut changes)
        }
        Command::LimitAccessToken { name, change } => access::limit(state, &name, change, &mut changes),
        Command::CreateEncryptedTable { name, spec, tablets, time_ms, key } => {
            keys::create_table(state, (name, time_ms), spec, tablets, key, &mut changes)
        }
        Command::ChangeKeys { table, change } => keys::change(state, table, change, &mut changes),
        Command::Finalize { version } => Ok(finalize(state, version, &mut changes)),
        Command::ChangeMasters { founders, step } => {
            master_steps::change(state, &founders, &step, &mut changes)
        }
        Command::CreateShapedTable { name, spec, shape, tablets, time_ms, key } => {
            let (named, spec) = ((name, time_ms), TableSpec { shape, ..spec });
            match key {
                None => create_table(state, named, spec, tablets, &mut changes),
                Some(key) => keys::create_table(state, named, spec, tablets, key, &mut changes),
            }
        }
        Command::CreateDefinedTable { name, spec, shape, tablets, time_ms, key, definitions } => {
            let (named, spec) = ((name.clone(), time_ms), TableSpec { shape, ..*spec });
            define::create_table(state, (&name, shape, spec.eviction), &definitions, |state| match key {
                None => create_table(state, named, spec, tablets, &mut changes),
                Some(key) => keys::create_table(state, named, spec, tablets, key, &mut changes),
            })
        }
        Command::Define { table, definition, removes } => {
            define::define(state, table, (definition, removes), &mut changes)
        }
        Command::AlterTable { table, alteration, time_ms } => {
            alter_table(state, table, (alteration, time_ms), &mut changes)
        }
        Command::EditTables { edits, time_ms } => {
            edit_tables(state, edits, time_ms, &mut changes).inspect(|_| {
                if state.is_of_version_5() {
                    reconfigure::forget_dropped(state, &mut changes);
                }
            })
        }
        Command::PrepareTables { commit, edits, time_ms } => {
            marks::prepare(state, (commit, edits), time_ms, &mut changes)
        }
        Command::ResolveTables { commit, outcome, time_ms } => {
            marks::resolve(state, (commit, outcome), time_ms, &mut changes)
                .inspect(|_| reconfigure::forget_dropped(state, &mut changes))
        }
        Command::ChangeKeep { table, change } => change_keep(state, table, change, &mut changes),
        Command::SetLeaderZone { table, zone } => set_leader_zone(state, table, zone, &mut changes),
        Command::StartReconfiguration { table, change, time_ms } => {
            reconfigure::start(state, table, change, time_ms, &mut changes)
        }
        Command::AdvanceReconfiguration { job, time_ms } => {
            reconfigure::advance(state, job, time_ms, &mut changes)
        }
        Command::Appoint { appointments } => {
            let appoint = |appointment: Appointment| appoint(state, &appointment, &mut changes);
            Ok(Reply::Elections(appointments.into_iter().map(appoint).collect()))
        }
    };
    if state.refuses_writes() {
        drill::cancel_all(state, &mut changes);
    }
    if !changes.is_empty() {
        left_journals::record_removed(state, &changes);
        dead_servers::remove_empty(state, &mut changes);
        state.record_images(&changes, state.date(dated_ms));
        state.changed = index;
    }
    (reply.unwrap_or_else(Reply::Rejected), changes)
}

fn compare(state: &State, applied: u64, hash: u64) -> Comparison {
    // The hash of an older version covers a layout that is no longer written. Its masters have compared it.
    if state.applied != applied || !state.is_of_version_5() {
        Comparison::Overtaken
    } else if state_hash(state) == hash {
        Comparison::Same
    } else {
        Comparison::Diverged
    }
}

fn init(state: &mut State, cluster_id: ClusterId, masters: BTreeMap<u64, u64>) -> Reply {
    let formed = state.cluster_id.get_or_insert_with(|| {
        state.masters = masters;
        cluster_id
    });
    Reply::Initialized(*formed)
}

/// From now on every member must know `version`. There is no way back.
fn finalize(state: &mut State, version: ClusterVersion, changes: &mut Changes) -> Reply {
    if !state.is_of_version_3() && version >= ClusterVersion::THIRD {
        left_journals::record_all(state);
    }
    if !state.is_of_version_4() && version >= ClusterVersion::FOURTH {
        state.record_past_elections();
    }
    if state.cluster_version < ClusterVersion::SIXTH && version >= ClusterVersion::SIXTH {
        super::safe_defaults::raise_tables(state, changes);
    }
    state.cluster_version = state.cluster_version.max(version);
    state.supersede_retired(&[], changes);
    Reply::Done
}

/// Record 1 of an election: the epoch is raised and has no leader yet.
fn recover(
    state: &mut State,
    id: TabletId,
    epoch: Epoch,
    changes: &mut Changes,
) -> Result<Tablet, Rejection> {
    let tablet = state.tablets.get_mut(&id).ok_or(Rejection::NoTablet(id))?;
    if tablet.epoch != epoch {
        return Err(Rejection::StaleEpoch(Box::new(tablet.clone())));
    }
    if tablet.recovering {
        return Err(Rejection::AlreadyRecovering(Box::new(tablet.clone())));
    }
    tablet.begin_epoch(epoch.next());
    changes.tablets.insert(id);
    Ok(tablet.clone())
}

/// Record 2 of an election: the epoch goes to one run of one copy, for ever. The in-sync set
/// stays as it is (m4).
fn appoint(state: &mut State, new: &Appointment, changes: &mut Changes) -> Result<Tablet, Rejection> {
    let tablet = state.tablet(new.tablet).ok_or(Rejection::NoTablet(new.tablet))?;
    if tablet.epoch != new.epoch {
        return Err(Rejection::StaleEpoch(Box::new(tablet.clone())));
    }
    if !tablet.recovering || tablet.leader.is_some() {
        return Err(Rejection::NotRecovering(Box::new(tablet.clone())));
    }
    let eligible = tablet.in_sync_replicas().find(|replica| replica.id == new.replica);
    let has_data = |replica: &&Replica| state.holds_data(replica) || mutated!(LostCopyAnswers);
    let Some(replica) = eligible.filter(has_data) else {
        return Err(Rejection::NotEligible(Box::new(tablet.clone())));
    };
    let leader = Leader { replica: replica.id, server: replica.server, incarnation: new.incarnation };
    if !state.is_current(&leader) {
        return Err(Rejection::StaleIncarnation(Box::new(tablet.clone())));
    }
    if new.degraded {
        state.record_degraded_election(tablet.table, new.ts);
        state.record_unclean_epoch(new.tablet, new.epoch, changes);
    }
    note_appointment(state, new);
    let tablet = state.tablets.get_mut(&new.tablet).ok_or(Rejection::NoTablet(new.tablet))?;
    tablet.leader = Some(leader);
    tablet.recovering = false;
    tablet.config_version = tablet.config_version.next();
    tablet.appointed_ts = new.ts;
    tablet.degraded = new.degraded;
    changes.tablets.insert(new.tablet);
    Ok(tablet.clone())
}
