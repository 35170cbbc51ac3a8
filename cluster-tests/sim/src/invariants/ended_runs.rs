//! Metadata may name a copy in memory for a run of a server that has ended already. There is never any data
//! of such a copy, and the judges of acknowledgements expect none once the server's next run is known.

use super::acked_durable::AckedDurable;
use super::quota_has_acks::QuotaHasAcks;
use super::{Invariant, Observation};
use crate::oracle::Oracle;
use ebla_kernel::entry::{LogEnd, Payload};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{DiskGeneration, Epoch, Incarnation, ReplicaId, ServerId, TabletId};
use ebla_kernel::meta::{ClusterId, Command, NewTablet, RegisterServer, State, TableKind, TableSpec, apply};
use ebla_kernel::op::{AckLevel, Committed};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use std::rc::Rc;

const TABLET: TabletId = TabletId(1);

fn register(server: u64, run: u64) -> Command {
    Command::RegisterServer(RegisterServer {
        cluster_id: None,
        server_id: None,
        disk_generation: DiskGeneration(server + 1),
        boot_id: 100 * (server + 1) + run,
        starts: run,
        address: format!("server-{server}"),
        zone: String::new(),
        time_ms: 0,
    })
}

/// A tablet in memory in epoch 1, in sync on servers 0 and 1. It was created for the first run of server 1,
/// of which this run is the last that is known.
fn metadata(run: u64) -> State {
    let spec = TableSpec { kind: TableKind::Memory, replicas: 2, min_in_sync: 2, ..TableSpec::default() };
    let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1), ServerId(2)] }];
    let commands = [
        Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() },
        register(0, 1),
        register(1, 1),
        Command::CreateTable { name: "memory".into(), spec, tablets, time_ms: 0 },
        Command::Recover { tablets: vec![(TABLET, Epoch(0))] },
        register(1, run),
    ];
    let mut state = State::default();
    for (index, command) in (1..).zip(commands) {
        apply(&mut state, index, command);
    }
    state
}

/// What a judge says when an entry is acknowledged at D copies that was durable on these servers.
fn acked(mut judge: impl Invariant, run: u64, servers: &[usize]) -> Result<(), String> {
    let payload = Payload::EpochStart { replica: ReplicaId(1), incarnation: Incarnation(1) };
    let entry = Rc::new(LogEnd::default().follow(Epoch(1), Hlc(1), payload));
    let mut oracle = Oracle::default();
    servers.iter().for_each(|server| oracle.durable(TABLET, *server, &entry));
    judge.observe(&oracle, &Observation::Metadata(&metadata(run)))?;
    let committed =
        Committed { pos: entry.pos, ts: entry.ts, level: AckLevel::Copies(2), results: Vec::new() };
    let (tablet, server, epoch, committed) = (TABLET, 0, Epoch(1), &committed);
    judge.observe(&oracle, &Observation::Acked { tablet, server, epoch, committed })
}

#[test]
fn no_quota_needs_a_copy_whose_run_has_ended() {
    assert!(acked(QuotaHasAcks::default(), 2, &[0]).is_ok());
    assert!(acked(QuotaHasAcks::default(), 1, &[0]).is_err());
}

/// Server 2 had a copy that was in sync, and is lost.
#[test]
fn an_acknowledgement_counts_copies_that_had_the_write_before_they_were_lost() {
    assert!(acked(AckedDurable::default(), 2, &[0, 2]).is_ok());
    assert!(acked(AckedDurable::default(), 2, &[0]).is_err());
    assert!(acked(AckedDurable::default(), 1, &[0, 2]).is_err());
}
