//! A fourth server joins under load, its disk fills, and it gets space again.

use super::limits::{
    MOVE_COOLDOWN, NEWCOMER_FREE_BYTES, NEWCOMER_FULL_DISK, NEWCOMER_PATIENCE, SECRET, SERVER_FLAGS,
};
use crate::cluster::{Cluster, Node, free_addresses};
use crate::observe::servers_in;
use crate::small_disk::SmallDisk;
use anyhow::{Result, ensure};
use rustix::fs::statvfs;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const NAME: &str = "server-4";

pub struct Newcomer {
    disk: SmallDisk,
    /// The size of the other servers' disk. Copies are placed in proportion to it.
    disk_size: String,
    /// Its place among the servers of the cluster.
    at: usize,
    stage: Stage,
    since: Instant,
}

/// What the cluster must do next.
#[derive(Debug)]
enum Stage {
    GiveItsShare,
    /// This file fills the disk.
    TakeAllCopiesAway(PathBuf),
    GiveItsShareAgain,
    Nothing,
}

impl Newcomer {
    /// Starts the server. None if a small disk cannot be mounted.
    pub fn join(cluster: &mut Cluster) -> Result<Option<Self>> {
        let shared = statvfs(cluster.place.path())?;
        let disk_size = (shared.f_blocks * shared.f_frsize).to_string();
        let Some(disk) = SmallDisk::mount(cluster.place.path().join(NAME), &disk_size)? else {
            return Ok(None);
        };
        let (address, masters) = (&free_addresses(1)[0], cluster.master_endpoints());
        let mut server = Node::server_with(cluster.place.path(), NAME, address, &masters, &SERVER_FLAGS);
        server.require_tokens(SECRET)?;
        server.start()?;
        let at = cluster.servers.len();
        cluster.servers.push(server);
        Ok(Some(Self { disk, disk_size, at, stage: Stage::GiveItsShare, since: Instant::now() }))
    }

    /// Begins the next stage if the cluster has done its part. Fails if that takes too long.
    pub fn advance(&mut self, cluster: &Cluster) -> Result<()> {
        if self.is_done() {
            return Ok(());
        }
        let waited = self.since.elapsed();
        let cooldown =
            if matches!(self.stage, Stage::GiveItsShareAgain) { MOVE_COOLDOWN } else { Duration::ZERO };
        ensure!(
            waited < cooldown + NEWCOMER_PATIENCE,
            "the cluster has not done {:?} for the new server",
            self.stage
        );
        let (Ok(id), mut tablets) = (cluster.id_of(self.at), cluster.tablets()) else { return Ok(()) };
        // A full disk moves no copy that is in memory.
        tablets.retain(|tablet| tablet["table"] != "cache");
        let copies = tablets.iter().filter(|tablet| servers_in(tablet, "in_sync").contains(&id)).count();
        // It should get three quarters, less what the balancer tolerates.
        let has_its_share = copies > tablets.len() / 2;
        let next = match &self.stage {
            Stage::GiveItsShare if has_its_share => {
                self.disk.resize(NEWCOMER_FULL_DISK)?;
                Stage::TakeAllCopiesAway(self.disk.fill_except(NEWCOMER_FREE_BYTES)?)
            }
            Stage::TakeAllCopiesAway(ballast) if copies == 0 && !tablets.is_empty() => {
                fs::remove_file(ballast)?;
                self.disk.resize(&self.disk_size)?;
                Stage::GiveItsShareAgain
            }
            Stage::GiveItsShareAgain if has_its_share => Stage::Nothing,
            _ => return Ok(()),
        };
        println!("the new server: {:?} took {waited:.0?}", self.stage);
        (self.stage, self.since) = (next, Instant::now());
        Ok(())
    }

    /// Tells if the run has ended before the last stage.
    pub fn report(&self) {
        if !self.is_done() {
            println!("NOT JUDGED: the new server needs a longer run for {:?}", self.stage);
        }
    }

    fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Nothing)
    }
}
