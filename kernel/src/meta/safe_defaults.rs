//! Brings tables to the defaults with which an acknowledged write survives the loss of one server.
//!
//! - A table that was created on too few servers has the definition [`GROWS`], and gets its copies when they arrive.
//! - The step to cluster version 6 raises the tables of earlier releases, whose defaults were weaker.

use super::guarantees::GuaranteeChange;
use super::job::{JobKind, JobState};
use super::reconfigure::tell_leaders;
use super::reply::Changes;
use super::role::TableRole;
use super::spec::{Policy, SYSTEM_TABLES, TableKind, TableSpec, is_feed_table};
use super::state::{Duty, Server, State, Table};
use crate::definition::{Definition, GROWS, MirrorState, TABLE};
use crate::limits::REPLICAS_DEFAULT;
use crate::op::AckLevel;

impl State {
    /// The servers that stay in the cluster, including those that are offline or drained.
    pub fn staying_servers(&self) -> impl Iterator<Item = &Server> {
        self.servers().filter(|server| server.duty != Duty::Leaves && !self.is_dead(server.id))
    }

    /// The reconfiguration that gives a table the copies that it lacks, as far as servers are up. None if it has
    /// them, if something else is changing it, or if an operator has cancelled its last reconfiguration.
    #[must_use]
    pub fn growth(&self, table: &Table, servers_up: usize) -> Option<GuaranteeChange> {
        let change =
            self.owed_copies(table, servers_up).or_else(|| self.default_copies(table, servers_up))?;
        let is_free = matches!(table.role(), TableRole::User | TableRole::System)
            && table.restoring.is_none()
            && table.mirror_state().is_none_or(|state| state == MirrorState::Following)
            && !table.is_being_altered();
        let own = self.jobs().filter(|job| job.kind.reconfiguration().is_some_and(|it| it.table == table.id));
        let last = own.max_by_key(|job| job.id);
        let is_held = last.is_some_and(|job| matches!(job.state, JobState::Running | JobState::Cancelled));
        (is_free && !is_held).then_some(change)
    }

    /// The default R and D for so many servers, if the table grows and has less.
    fn default_copies(&self, table: &Table, servers_up: usize) -> Option<GuaranteeChange> {
        let replicas = TableSpec::default_replicas(servers_up);
        let min_in_sync = TableSpec::default_min_in_sync(replicas);
        let is_below = (table.spec.replicas, table.spec.min_in_sync) < (replicas, min_in_sync);
        let grows = table.definitions.get(TABLE, GROWS).is_some() && self.chosen_replicas(table).is_none();
        (is_below && grows).then_some(GuaranteeChange {
            replicas: Some(replicas),
            min_in_sync: Some(min_in_sync),
            ..GuaranteeChange::default()
        })
    }
}

/// Gives every table but that of rooms the level `copies=D` in place of `leader`, and those in memory the policy
/// `strict`. Earlier releases did not record which settings a user had chosen.
pub(super) fn raise_tables(state: &mut State, changes: &mut Changes) {
    let servers = state.staying_servers().count();
    let tables = state.tables().filter(|table| !SYSTEM_TABLES.contains(&table.name.as_str()));
    let tables: Vec<_> = tables.map(|table| (table.id, grows(table, servers))).collect();
    for (id, grows) in tables {
        let Some(table) = state.tables.get_mut(&id) else { continue };
        let before = table.spec.clone();
        raise(&mut table.spec, grows);
        let has_new_policy = before.policy != table.spec.policy;
        if before != table.spec {
            changes.tables.insert(id);
        }
        if has_new_policy {
            tell_leaders(state, id, changes);
        }
        if grows {
            state.store_definition(id, (Definition::new(TABLE, GROWS, ""), false), changes);
        }
    }
    // The commit point of a reconfiguration under way would put the old level back.
    for job in state.jobs.values_mut().filter(|job| job.is_running()) {
        if let JobKind::Reconfigure(work) = &mut job.kind
            && work.to.ack == AckLevel::Leader
        {
            work.to.ack = AckLevel::Copies(work.to.min_in_sync);
            changes.jobs.insert(job.id);
        }
    }
}

fn raise(spec: &mut TableSpec, grows: bool) {
    if spec.ack == AckLevel::Leader {
        spec.ack = AckLevel::Copies(spec.min_in_sync);
    }
    // With a lower D, a strict election needs every copy, and one in memory never returns after a restart.
    let gets_default = grows || spec.min_in_sync >= TableSpec::default_min_in_sync(spec.replicas);
    if spec.kind == TableKind::Memory && gets_default {
        spec.policy = Policy::Strict;
    }
}

/// Whether the table has few copies only because the cluster was small. With fewer copies than there are servers,
/// a user may have chosen that number. Workers give the tables of feeds the copies of their sources.
fn grows(table: &Table, servers: usize) -> bool {
    let is_default = usize::from(table.spec.replicas) >= servers || table.role() == TableRole::System;
    is_default && table.spec.replicas < REPLICAS_DEFAULT && !is_feed_table(&table.name)
}

#[cfg(test)]
mod tests {
    use super::super::{ClusterId, ClusterVersion, Command, JobEnd, NewTablet, RegisterServer, Reply, apply};
    use super::*;
    use crate::ids::ServerId;
    use crate::range::KeyRange;
    use crate::room::ROOMS_TABLE;
    use crate::shape::Shape;
    use std::collections::BTreeMap;

    fn run(state: &mut State, command: Command) -> Reply {
        apply(state, state.applied + 1, command).0
    }

    fn add_server(state: &mut State, number: u64) {
        run(state, Command::RegisterServer(RegisterServer::first(number, &format!("h:{number}"))));
    }

    /// A cluster of version 5 that has these tables, and is then finalized.
    fn upgraded(servers: u64, tables: &[(&str, TableSpec)]) -> State {
        let mut state = State::default();
        run(&mut state, Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() });
        run(&mut state, Command::Finalize { version: ClusterVersion::FIFTH });
        (1..=servers).for_each(|number| add_server(&mut state, number));
        for (name, spec) in tables {
            let servers = (1..=u64::from(spec.replicas)).map(ServerId).collect();
            let tablets = vec![NewTablet { range: KeyRange::all(), servers }];
            let create = Command::create_table(((*name).to_owned(), 1), spec.clone(), tablets, None);
            assert!(matches!(run(&mut state, create), Reply::Created(..)), "{name}");
        }
        run(&mut state, Command::Finalize { version: ClusterVersion::SIXTH });
        state
    }

    #[test]
    fn version_6_raises_what_earlier_releases_chose() {
        use AckLevel::{Copies, InSync, Leader, Local};
        use Policy::{Degraded, Strict};
        let three = TableSpec { replicas: 3, min_in_sync: 2, ..TableSpec::default() };
        let memory = TableSpec { kind: TableKind::Memory, policy: Degraded, ..three.clone() };
        let cases = [
            ("plain", three.clone(), (Copies(2), Strict)),
            ("single", TableSpec::default(), (Copies(1), Strict)),
            ("chosen", TableSpec { ack: InSync, policy: Degraded, ..three.clone() }, (InSync, Degraded)),
            ("carts", TableSpec { shape: Shape::CRDT, ack: Local, ..three }, (Local, Strict)),
            ("cache", memory.clone(), (Copies(2), Strict)),
            ("loose", TableSpec { min_in_sync: 1, ..memory }, (Copies(1), Degraded)),
            (ROOMS_TABLE, TableSpec::of_rooms(3), (Leader, Degraded)),
        ];
        let state = upgraded(3, &cases.clone().map(|(name, spec, _)| (name, spec)));
        for (name, _, wanted) in cases {
            let table = state.table_named(name).unwrap();
            assert_eq!(((table.spec.ack, table.spec.policy), table.spec.check()), (wanted, Ok(())), "{name}");
            assert_eq!(state.growth(table, 3), None, "{name}");
        }
    }

    #[test]
    fn a_table_of_two_servers_gets_both_copies_for_each_write() {
        let spec = TableSpec {
            kind: TableKind::Memory,
            replicas: 2,
            policy: Policy::Degraded,
            ..TableSpec::default()
        };
        let state = upgraded(2, &[("t", spec)]);
        let table = state.table_named("t").unwrap();
        assert_eq!(
            (table.spec.policy, state.growth(table, 2).unwrap().min_in_sync),
            (Policy::Strict, Some(2))
        );
    }

    #[test]
    fn the_table_of_a_small_cluster_grows_until_an_operator_cancels_that() {
        let mut state = upgraded(1, &[("t", TableSpec::default())]);
        let growth = |state: &State, up| state.growth(state.table_named("t").unwrap(), up);
        let wanted = [1, 2, 3, 9].map(|up| growth(&state, up).and_then(|it| it.replicas.zip(it.min_in_sync)));
        assert_eq!(wanted, [None, Some((2, 2)), Some((3, 2)), Some((3, 2))]);
        let (table, change) = (state.table_named("t").unwrap().id, growth(&state, 3).unwrap());
        let Reply::Job(job) = run(&mut state, Command::StartReconfiguration { table, change, time_ms: 2 })
        else {
            panic!("no job began")
        };
        assert_eq!(
            (job.kind.reconfiguration().unwrap().to.ack, growth(&state, 3)),
            (AckLevel::Copies(2), None)
        );
        run(&mut state, Command::EndJob { job: job.id, attempt: None, end: JobEnd::Cancelled, time_ms: 3 });
        assert_eq!((state.reconfigurations().count(), growth(&state, 3)), (0, None));
    }
}
