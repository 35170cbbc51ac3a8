//! A rolling upgrade from the previous release, in the steps of `docs/upgrade.md`.
//!
//! The previous release creates all tables, and its clients stay until the end. The operator uses the new one.

use crate::gateways::Gateways;
use crate::rig::{Rig, previous_release, stop};
use crate::shell::{ebla, eventually, items};
use crate::subject::Subject;
use crate::world::World;
use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::migrations::Migrations;
use ebla_kernel::meta::ClusterVersion;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Between two migrations. Each leaves retired storage.
const MIGRATION_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    Master,
    Server,
    Worker,
}

/// The processes in the order of an upgrade. Each role runs both releases at some time.
const ORDER: [(Role, usize); 8] = [
    (Role::Master, 0),
    (Role::Master, 1),
    (Role::Master, 2),
    (Role::Server, 0),
    (Role::Server, 1),
    (Role::Server, 2),
    (Role::Worker, 0),
    (Role::Worker, 1),
];

struct Release {
    program: PathBuf,
    version: String,
}

impl Release {
    fn of(program: &Path) -> Result<Self> {
        let output = String::from_utf8(Command::new(program).arg("--version").output()?.stdout)?;
        let version = output.split_whitespace().nth(1).context("the program prints no version")?;
        Ok(Self { program: program.to_owned(), version: version.to_owned() })
    }
}

/// The cluster is upgraded, rolled back, upgraded again and finalized, all while clients write and migrate. Every read
/// equals the model.
pub fn upgrade(world: &mut World) -> Result<()> {
    let (old, new) = (Release::of(&previous_release()?)?, Release::of(binary::ebla())?);
    ensure!(old.version != new.version, "both programs are {}: start from an earlier release", new.version);
    let status = ebla!(world.rig, "upgrade status")?;
    ensure!(status["cluster_version"] == ClusterVersion::OLDEST.0, "{}: {status}", ClusterVersion::TOO_OLD);
    let gateways = Gateways::new(&world.rig)?;
    let (mut migrations, is_over) = (Migrations::create(gateways.postgres_url())?, AtomicBool::new(false));
    let (upgraded, migrated) = thread::scope(|scope| {
        let migrating = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                migrations.migrate()?;
                thread::sleep(MIGRATION_PAUSE);
            }
            anyhow::Ok(())
        });
        let upgraded = catch_unwind(AssertUnwindSafe(|| steps(world, &gateways, (&old, &new))));
        is_over.store(true, Ordering::Relaxed);
        (upgraded, migrating.join())
    });
    for outcome in [upgraded, migrated] {
        outcome.unwrap_or_else(|panic| resume_unwind(panic))?;
    }
    println!("{} migrations were acknowledged", migrations.acknowledged);
    ensure!(migrations.acknowledged > 0 && migrations.migrate()?, "migrations fail");
    Ok(())
}

fn steps(world: &mut World, gateways: &Gateways, (old, new): (&Release, &Release)) -> Result<()> {
    let mut bigtable = gateways.start_bigtable(&world.rig, &old.program)?;
    world.each("change a definition", Subject::redefine)?;
    world.each("write with the previous release", Subject::advance)?;
    world.each("read through the gateways", |subject| gateways.check(subject))?;

    world.rig.shell.cli = world.rig.cluster.cli();
    roll(world, gateways, new, ORDER.into_iter())?;
    world.each("change a definition before the rollback", Subject::redefine)?;
    roll(world, gateways, old, ORDER.into_iter().rev())?;
    roll(world, gateways, new, ORDER.into_iter())?;
    bigtable.stop()?;
    bigtable = gateways.start_bigtable(&world.rig, &new.program)?;
    under_load(world, gateways, "finalize", |rig| finalize(rig))?;

    let shell = world.rig.shell.clone();
    world.each("upgrade the clients", |subject| {
        subject.table.shell = shell.clone();
        subject.check()?;
        subject.redefine()
    })?;
    // Each process must open files that have the formats of both cluster versions.
    roll(world, gateways, new, ORDER.into_iter())?;
    bigtable.stop()
}

fn roll(
    world: &mut World,
    gateways: &Gateways,
    release: &Release,
    order: impl Iterator<Item = (Role, usize)>,
) -> Result<()> {
    for (role, at) in order {
        let title = format!("restart {role:?} {at} with {}", release.version);
        under_load(world, gateways, &title, |rig| restart(rig, role, at, release))?;
    }
    world.each("verify copies and feeds", Subject::verify)
}

/// Clients write and compare throughout a change, and for one whole round after it.
fn under_load(
    world: &mut World,
    gateways: &Gateways,
    title: &str,
    change: impl FnOnce(&mut Rig) -> Result<()>,
) -> Result<()> {
    // The change owns this value, so the load also ends if the change panics.
    let running = Arc::new(());
    let observer = Arc::downgrade(&running);
    let load = |subject: &mut Subject| -> Result<()> {
        while observer.strong_count() > 0 {
            subject.advance()?;
        }
        subject.advance()?;
        gateways.check(subject)
    };
    world.each_during(title, load, |rig| {
        let _running = running;
        change(rig).with_context(|| title.to_owned())
    })
}

fn restart(rig: &mut Rig, role: Role, at: usize, release: &Release) -> Result<()> {
    let shell = rig.shell.clone();
    let node = match role {
        Role::Master => &mut rig.cluster.masters[at],
        Role::Server => rig.server(at),
        Role::Worker => rig.workers().nth(at).context("the rig lacks a worker")?,
    };
    let address = node.address.clone();
    if role != Role::Worker {
        shell.run(&format!("server restart-check {address} --wait"))?;
    }
    stop(node)?;
    node.program = Some(release.program.clone());
    node.start()?;
    eventually(|| {
        if role == Role::Worker {
            let workers = shell.run("worker list")?;
            let worker = items(&workers).find(|worker| worker["address"] == address);
            ensure!(worker.is_some_and(|worker| worker["version"] == release.version), "{workers}");
        } else {
            let status = shell.run("upgrade status")?;
            ensure!(items(&status["members"]).all(|member| member["connected"] == true), "{status}");
        }
        Ok(())
    })?;
    // After the first server, the other release leads all tablets. Now this one leads, and the other follows.
    if (role, at) == (Role::Server, 1) { rig.let_lead(at) } else { rig.settle() }
}

fn finalize(rig: &Rig) -> Result<()> {
    ebla!(rig, "upgrade finalize")?;
    let status = ebla!(rig, "upgrade status")?;
    ensure!(status["cluster_version"] == ClusterVersion::NEWEST.0, "{status}");
    Ok(())
}
