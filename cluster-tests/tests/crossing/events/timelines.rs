//! Events with a continuous backup. Each has a target of its own, and removes its schedule at the end.

use super::recovery::back_up;
use crate::kinds::Rows;
use crate::matrix::Cell;
use crate::model::{Model, Write};
use crate::rig::Rig;
use crate::shell::{Refusal, ebla, eventually, items, patiently, text};
use crate::subject::Subject;
use crate::table::Table;
use crate::world::World;
use anyhow::{Context as _, Result, ensure};
use ebla_client::Hlc;
use ebla_proto::clock::wall_ms;
use std::time::Duration;
use std::{mem, thread};

/// The most writes with which a client races a demotion. Fewer would often end before it.
const RACING_WRITES_MAX: usize = 20;

/// A restore to a moment between two backups returns the data and the definitions of that moment.
pub fn moment(world: &mut World) -> Result<()> {
    let target = start_timeline(world)?;
    change(world, "after the base backup")?;
    // A backup to another target gives a timestamp above all acknowledged writes, also those of `crdt` tables.
    let moment = back_up(world, "")?;
    change(world, "after the moment")?;
    world.rig.clear()?;
    ebla!(world.rig, "backup restore --from '{target}' --at {}", moment.ts)?;
    world.each("read the moment", |subject| {
        subject.rewind(copied(moment.models[&subject.table.name].clone(), subject.cell))
    })?;
    end_timeline(world, &target)
}

/// A standby equals its source, also after it has split its tablets. It refuses writes and definitions.
pub fn standby(world: &mut World) -> Result<()> {
    with_standby(world, |world, standby| {
        let client = standby.table("");
        catch_up(world, standby)?;
        world.each("read and split on the standby", |subject| {
            let mut mirror = mirror(subject, &client);
            check_mirror(&mut mirror)?;
            mirror.table.split()?;
            check_mirror(&mut mirror)
        })?;
        change(world, "while the standby follows")?;
        catch_up(world, standby)?;
        world.each("write to the standby, and read it", |subject| {
            let mut mirror = mirror(subject, &client);
            expect_refusals(mirror.clone())?;
            check_mirror(&mut mirror)?;
            mirror.verify_copies()
        })
    })
}

/// The source is demoted while clients write. Its successor has every acknowledged write, and takes new ones. A
/// second switchover brings those back.
pub fn switchover(world: &mut World) -> Result<()> {
    with_standby(world, |world, standby| {
        let (successor, delay_ms) = (cluster_id(standby)?, world.rng.between((300, 700)));
        world.each_during("write while the source is demoted", write_until_refused, |rig| {
            thread::sleep(Duration::from_millis(delay_ms));
            ebla!(rig, "standby demote --successor {successor} --yes").map(drop)
        })?;
        ebla!(standby, "standby promote")?;
        move_clients(world, &standby.table(""))?;
        world.each("write to the successor", Subject::advance)?;
        world.each("verify what reads do not show", |it| it.kind.verify(&it.table, &it.model))?;
        ebla!(standby, "standby demote --successor {} --yes", cluster_id(&world.rig)?)?;
        ebla!(world.rig, "standby promote")?;
        let home = world.rig.table("");
        move_clients(world, &home)
    })
}

/// Sets a continuous schedule, and waits for its first backup. No other one is due. Returns the target.
fn start_timeline(world: &mut World) -> Result<String> {
    let target = format!("file://{}", world.rig.path(&format!("timeline-{}", world.rng.draw())));
    ebla!(world.rig, "backup schedule set --to '{target}' --every 1h --continuous")?;
    eventually(|| {
        let schedules = ebla!(world.rig, "backup schedule list")?;
        ensure!(items(&schedules).any(|it| it["last_id"].is_string()), "there is no backup: {schedules}");
        Ok(())
    })?;
    Ok(target)
}

fn end_timeline(world: &World, target: &str) -> Result<()> {
    ebla!(world.rig, "backup schedule remove --to '{target}'").map(drop)
}

/// Makes changes that only rounds have.
fn change(world: &mut World, when: &str) -> Result<()> {
    world.each(&format!("change a definition and write {when}"), |subject| {
        subject.put("bob/latest")?;
        subject.redefine()?;
        subject.advance()
    })
}

/// What rounds carry of a table.
fn copied(mut model: Model, cell: Cell) -> Model {
    if cell == Cell::NotCopied {
        model.entries.clear();
    }
    model
}

/// Runs the steps of an event while a second cluster follows. It begins with a backup and some rounds.
fn with_standby(world: &mut World, steps: impl FnOnce(&mut World, &Rig) -> Result<()>) -> Result<()> {
    let (mut standby, kinds) = (Rig::start(&[])?, world.snapshot().len());
    let target = start_timeline(world)?;
    world.each("write after the base backup", |subject| subject.put("ann/latest"))?;
    let outcome = ebla!(standby, "standby create --from '{target}'").and_then(|_| steps(world, &standby));
    if outcome.is_err() || world.snapshot().len() < kinds {
        let logs = standby.keep_logs(&format!("standby-{}", world.rng.draw()))?;
        println!("the logs of the second cluster are in {}", logs.display());
    }
    outcome?;
    end_timeline(world, &target)
}

/// Waits until the standby has all acknowledged writes. A later change makes an idle source store a round at once.
fn catch_up(world: &mut World, standby: &Rig) -> Result<()> {
    let (marker, now) = (format!("marker{}", world.rng.draw()), Hlc::new(wall_ms(), 0));
    ebla!(world.rig, "table create {marker}")?;
    eventually(|| {
        let status = ebla!(standby, "standby status")?;
        ensure!(Hlc(text(&status["applied_ts"]).parse()?) >= now, "the standby lags: {status}");
        Ok(())
    })?;
    ebla!(world.rig, "table drop {marker} --purge --yes").map(drop)
}

/// A subject as the standby must have it.
fn mirror(subject: &Subject, client: &Table) -> Subject {
    let table = relocated(&subject.table, client);
    Subject { table, model: copied(subject.model.clone(), subject.cell), ..subject.clone() }
}

/// The same table in the cluster of `client`, which has no name.
fn relocated(table: &Table, client: &Table) -> Table {
    let dir = format!("{}{table}", client.dir);
    Table { shell: client.shell.clone(), url: client.url.clone(), dir, ..table.clone() }
}

fn check_mirror(mirror: &mut Subject) -> Result<()> {
    if mirror.cell == Cell::NoSync {
        return Subject { kind: &Rows, ..mirror.clone() }.check();
    }
    if mirror.cell == Cell::Trails {
        return eventually(|| mirror.compare(""));
    }
    mirror.check_after_feed()
}

fn expect_refusals(mut mirror: Subject) -> Result<()> {
    let add = Write::add("bob/count", &mirror.model, &mut mirror.rng);
    let writes = [Write::put("ann/latest", &mut mirror.rng), add, Write::delete("bob/latest")];
    if mirror.cell == Cell::NoSync {
        let synced = patiently(|| mirror.compare(""));
        ensure!(Refusal::of(&synced).is_some_and(|it| it.reason == "STANDBY"), "a sync gives {synced:?}");
        mirror.kind = &Rows;
    }
    for write in writes {
        expect_standby(&patiently(|| mirror.try_write(&write))).with_context(|| format!("{write:?}"))?;
    }
    expect_standby(&mirror.redefine()).context("change a definition")
}

fn expect_standby(outcome: &Result<()>) -> Result<()> {
    let is_standby = Refusal::of(outcome).is_some_and(|it| it.reason == "STANDBY" && it.is_definite);
    ensure!(is_standby, "not a definite STANDBY: {outcome:?}");
    Ok(())
}

fn write_until_refused(subject: &mut Subject) -> Result<()> {
    if subject.cell == Cell::NoSync {
        return Ok(());
    }
    for number in 0..RACING_WRITES_MAX {
        let write = Write::put(&format!("bob/racing{number}"), &mut subject.rng);
        let outcome = subject.try_write(&write);
        if outcome.is_err() {
            let is_transient = Refusal::of(&outcome).is_some_and(|refusal| refusal.is_transient);
            return if is_transient { Ok(()) } else { expect_standby(&outcome) };
        }
    }
    Ok(())
}

/// Lets all subjects continue in a cluster that was promoted, and checks them there.
fn move_clients(world: &mut World, client: &Table) -> Result<()> {
    world.each("read after the promotion", |subject| {
        subject.table = relocated(&subject.table, client);
        subject.model = copied(mem::take(&mut subject.model), subject.cell);
        subject.check_after_feed()
    })
}

fn cluster_id(rig: &Rig) -> Result<String> {
    Ok(text(&ebla!(rig, "standby status")?["cluster_id"]))
}
