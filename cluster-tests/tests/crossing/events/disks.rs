//! Events on the disk of one server.

use super::recovery::back_up;
use super::{expect_copies, is_refused};
use crate::model::Write;
use crate::rig::{Rig, stop};
use crate::shell::{ebla, eventually};
use crate::subject::Subject;
use crate::world::World;
use anyhow::{Result, ensure};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// The directories of a server's storage engines: for rows, and for large rows.
const ENGINES: [&str; 2] = ["data", "data/large"];

/// The disk of the leader fills up, and the server restarts on it. It gives up its leaderships, so reads, feeds and
/// backups continue. A refused write has no effect.
pub fn full_disk(world: &mut World) -> Result<()> {
    // Only root can mount the disk.
    let Some(disk) = &world.rig.small_disk else { return Ok(()) };
    let id = world.rig.server_id(0)?;
    world.rig.let_lead(0)?;
    let ballast = disk.fill()?;
    expect_copies(world, 2)?;
    world.each("read from the full disk", Subject::check)?;
    world.each("write to the full disk", |subject| {
        let write = Write::put("ann/latest", &mut subject.rng);
        is_refused(subject, |subject| subject.try_write(&write)).map(drop)
    })?;
    eventually(|| ebla!(world.rig, "server drain {id}"))?;
    world.rig.server(0).kill_and_restart()?;
    world.each("read beside the full disk", Subject::check)?;
    back_up(world, "")?;
    fs::remove_file(ballast)?;
    ebla!(world.rig, "server activate {id}")?;
    expect_copies(world, Rig::SERVERS)?;
    world.rig.let_lead(0)?;
    world.each("read from the disk that was full", Subject::check)
}

/// A bit flips in every data file of a server. No read returns a wrong answer, and the copies are rebuilt.
pub fn damage(world: &mut World) -> Result<()> {
    let victim = world.rng.index(Rig::SERVERS);
    let server = world.rig.server(victim);
    stop(server)?;
    for engine in ENGINES {
        let files = data_files(&server.data_dir.join(engine))?;
        ensure!(!files.is_empty(), "a clean stop has flushed nothing to {engine}");
        for file in files {
            let mut bytes = fs::read(&file)?;
            // Behind the header of a blob file, and in the first block of a table file.
            bytes[100] ^= 1;
            fs::write(file, bytes)?;
        }
    }
    server.start()?;
    world.each("read beside the damage", |subject| {
        is_refused(subject, |subject| subject.compare("")).map(drop)
    })?;
    world.each("scrub", Subject::verify)?;
    world.rig.let_lead(victim)?;
    world.each("read from the repaired server", Subject::check)
}

/// Each storage engine in turn forgets its last flush. The server notices that before it serves a row.
pub fn rollback(world: &mut World) -> Result<()> {
    for (victim, engine) in ENGINES.into_iter().enumerate() {
        world.each("write what the disk will forget", |subject| subject.put("ann/latest"))?;
        let server = world.rig.server(victim);
        let dir = server.data_dir.join(engine);
        let manifest = eventually(|| Ok(dir.join(fs::read_to_string(dir.join("CURRENT"))?.trim())))?;
        let before_flush = fs::metadata(&manifest)?.len();
        stop(server)?;
        File::options().write(true).open(manifest)?.set_len(before_flush)?;
        server.start()?;
        world.rig.let_lead(victim)?;
        world.each(&format!("read from the server whose {engine} went back"), Subject::check)?;
    }
    Ok(())
}

fn data_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir)?.flatten().map(|file| file.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|kind| kind == "sst" || kind == "blob")).collect())
}
