//! Events that change which servers run, lead or hold a tablet, and what time they have.

use super::{expect_no_answer, is_refused, set_copies};
use crate::matrix::Cell;
use crate::model::{OWNERS, Write};
use crate::rig::{Rig, shift_clock, stop};
use crate::shell::{ebla, eventually};
use crate::subject::Subject;
use crate::table::Table;
use crate::world::World;
use anyhow::{Result, ensure};
use ebla_client::Hlc;
use ebla_proto::clock::wall_ms;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

const HOUR_MS: i64 = 3_600_000;

/// How far a read pushes the clock of its server ahead. The limit is 500 ms.
const LEAD_MS: u64 = 400;

/// The worker and the leader of all tablets are killed while clients write. No acknowledged write is lost, and
/// every outcome is true.
pub fn failover(world: &mut World) -> Result<()> {
    let (victim, delay_ms) = (world.rng.index(Rig::SERVERS), world.rng.between((100, 500)));
    let id = world.rig.server_id(victim)?;
    world.each("change a definition", Subject::redefine)?;
    world.rig.let_lead(victim)?;
    world.each_during("write while the leader dies", Subject::advance, |rig| {
        thread::sleep(Duration::from_millis(delay_ms));
        rig.server(victim).process().kill()?;
        rig.worker.kill_and_restart()?;
        eventually(|| {
            let has_failed_over = |leader: Option<u64>| leader.is_some_and(|leader| leader != id);
            let tablets = rig.cluster.tablets();
            ensure!(!tablets.is_empty(), "the master does not answer");
            ensure!(tablets.iter().all(|tablet| has_failed_over(tablet["leader"].as_u64())), "{tablets:?}");
            Ok(())
        })?;
        rig.server(victim).start().map(drop)
    })?;
    world.rig.let_lead(victim)?;
    world.each("read from the server that was killed", Subject::check)
}

/// Wall clocks are hours apart. Writes keep their order, and a scan over several leaders sees all of them.
pub fn clocks(world: &mut World) -> Result<()> {
    shift_clock(world.rig.server(0), HOUR_MS)?;
    shift_clock(world.rig.server(1), -HOUR_MS)?;
    shift_clock(&world.rig.worker, 2 * HOUR_MS)?;
    let (ahead, behind) = (world.rig.server_id(0)?, world.rig.server_id(1)?);
    for leaders in [[ahead, behind], [behind, ahead]] {
        world.each("write under leaders with wrong clocks", |subject| {
            subject.table.split()?;
            subject.table.set_leaders(&leaders)?;
            subject.advance()
        })?;
    }
    scan_with_a_leader_ahead(world, ahead)?;
    world.second_event()?;
    shift_clock(world.rig.server(0), 0)?;
    shift_clock(world.rig.server(1), 0)?;
    shift_clock(&world.rig.worker, 0)
}

/// Servers ignore a wrong wall clock, but a read of the near future puts one of them ahead of the others.
fn scan_with_a_leader_ahead(world: &mut World, leader_of_bob: u64) -> Result<()> {
    let (pacer, turn) = (world.rig.table("pacer"), Mutex::new(()));
    ebla!(pacer, "table create {pacer} --replicas 3")?;
    pacer.set_leaders(&[leader_of_bob])?;
    world.each("scan while a leader is ahead", |subject| {
        let _alone = turn.lock();
        eventually(|| ebla!(pacer, "range {pacer} --at {}", Hlc::new(wall_ms() + LEAD_MS, 0).0))?;
        subject.put("bob/latest")?;
        subject.check()
    })?;
    thread::sleep(Duration::from_millis(LEAD_MS));
    ebla!(pacer, "table drop {pacer} --purge --yes").map(drop)
}

/// Tablets split, move to a new server and merge, all while clients write.
pub fn reshard(world: &mut World) -> Result<()> {
    world.each("split", |subject| while_writing(subject, Table::split))?;
    world.each("change a definition", Subject::redefine)?;
    world.second_event()?;
    let (old, new) =
        (world.rig.server_id(2)?, world.rig.add_server(&format!("server-{}", world.rng.draw()))?);
    world.each("move", |subject| {
        while_writing(subject, |table| {
            table.move_first_tablet(old, new)?;
            table.set_leaders(&[new])
        })
    })?;
    // This moves the other tablets, and those of hidden tables.
    eventually(|| ebla!(world.rig, "server decommission {old}"))?;
    stop(&mut world.rig.cluster.servers.remove(2))?;
    eventually(|| ebla!(world.rig, "server forget {old}"))?;
    world.each("merge", |subject| while_writing(subject, Table::merge))
}

/// All servers restart while the master is down. The only copy of a tablet serves reads and writes.
pub fn no_masters(world: &mut World) -> Result<()> {
    set_copies(world, 1)?;
    let servers = [world.rig.server_id(0)?, world.rig.server_id(1)?];
    world.each("spread what needs peers", |subject| {
        if subject.cell == Cell::NoPeers { subject.table.spread(servers) } else { Ok(()) }
    })?;
    world.rig.settle()?;
    world.each("change a definition", Subject::redefine)?;
    world.rig.master().process().kill()?;
    for server in &mut world.rig.cluster.servers {
        stop(server)?;
        server.start()?;
    }
    world.each("write without a master", |subject| {
        if subject.cell == Cell::NoPeers {
            let write = Write::put("ann/latest", &mut subject.rng);
            subject.check()?;
            ensure!(is_refused(subject, |subject| subject.try_write(&write))?, "it commits, unlike its cell");
            return subject.check();
        }
        if subject.cell == Cell::Empties {
            subject.model.entries.clear();
        } else {
            OWNERS.iter().try_for_each(|owner| subject.put(&format!("{owner}/latest")))?;
        }
        if subject.cell == Cell::Holds { subject.check() } else { expect_no_answer(subject) }
    })?;
    world.rig.master().start()?;
    world.rig.settle()?;
    set_copies(world, Rig::SERVERS)?;
    world.each("read after the master's return", Subject::check)
}

fn while_writing(subject: &mut Subject, change: impl Fn(&Table) -> Result<()> + Sync) -> Result<()> {
    let table = subject.table.clone();
    thread::scope(|scope| {
        let changing = scope.spawn(|| change(&table));
        subject.advance().and(changing.join().expect("a change does not panic"))
    })?;
    subject.check()
}
