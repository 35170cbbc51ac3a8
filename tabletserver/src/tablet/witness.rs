//! How far the files of each server were durable, as others know.
//!
//! A failing disk may drop the last writes of a log although it had confirmed them. The next start cannot
//! tell such a log from one that never had them, except by the notes in `IDENTITY`, which are some seconds
//! behind (`marks.rs`). Others know more. Each message of a server to another one or to the masters says how
//! far its log and registry are durable. So a server that counts an acknowledgement also knows which bytes it
//! depends on. It names them in its first message to the next run of the other server:
//!
//! ```text
//!   run 5 of s3 ── an acknowledgement; the log is durable up to 2:48213 ──▶ s1
//!   run 6 of s3 finds 2:47900 ◀── a greeting; run 5 had 2:48213 ── s1
//! ```
//!
//! Then the copies of s3 lack rows that others count on: its process ends, and marks the directory as
//! damaged. At its next start the server replaces its files if other copies have all rows (`damage/`).

use crate::storage::error::Error;
use crate::storage::identity::{DataDir, Verdict};
use crate::storage::oplog::Oplog;
use crate::storage::registry::Registry;
use crate::tablet::peers::Identity;
use ebla_kernel::ids::{DiskGeneration, Incarnation, ServerId};
use ebla_logfiles::{Extent, Reach};
use ebla_proto::v1;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::Notify;

/// The state that a start finds.
#[derive(Clone, Copy, Debug)]
pub struct Found {
    /// The log.
    pub log: Extent,
    /// How many changes the registry had.
    pub registry_changes: u64,
    /// Whether people accept that this is less than before.
    pub is_enough: bool,
}

/// Knowledge about the files of this server and of others.
pub struct Witness {
    dir: Arc<Mutex<DataDir>>,
    /// That of `dir`. It stays while the process runs, and is here so that [`Self::check`] waits for no write
    /// of `IDENTITY`: the thread of promises calls it.
    generation: DiskGeneration,
    oplog: Arc<Oplog>,
    registry: Arc<Registry>,
    found: Found,
    /// What each other server said last of itself.
    others: Mutex<BTreeMap<ServerId, v1::FilesReached>>,
    /// What is gone here.
    lost: Mutex<Option<String>>,
    told: Notify,
}

impl Witness {
    /// Knows the files that a server has just opened.
    #[must_use]
    pub fn new(dir: Arc<Mutex<DataDir>>, oplog: Arc<Oplog>, registry: Arc<Registry>, found: Found) -> Self {
        let generation = dir.lock().expect("no holder of this lock panics").identity().disk_generation;
        let (others, lost, told) = (Mutex::default(), Mutex::default(), Notify::new());
        Self { dir, generation, oplog, registry, found, others, lost, told }
    }

    /// How far the files of this server are durable now.
    #[must_use]
    pub fn say(&self, own: &Identity) -> v1::FilesReached {
        let log = self.oplog.synced().max(self.found.log.end);
        v1::FilesReached {
            incarnation: own.run.incarnation.0,
            disk_generation: own.generation.0,
            log_file: log.file,
            log_bytes: log.bytes,
            registry_changes: self.registry.changes(),
        }
    }

    /// Another server says how far its files are durable.
    pub fn hear(&self, server: ServerId, said: Option<v1::FilesReached>) {
        let Some(said) = said else { return };
        let mut others = self.others();
        let known = others.entry(server).or_insert(said);
        if age(&said) > age(known) {
            *known = said;
        }
    }

    /// The first message to another server, which may have begun again.
    #[must_use]
    pub fn greeting(&self, own: &Identity, to: ServerId) -> v1::Greeting {
        let receiver_files = self.others().get(&to).copied();
        v1::Greeting { receiver_files, ..own.greeting(to) }
    }

    /// Others say how far the files here were durable in an earlier run.
    ///
    /// # Errors
    /// `Damaged` when a part of that is gone: the server ends, and its directory is not used as it is.
    pub fn check(&self, own: Incarnation, said: Option<v1::FilesReached>) -> Result<(), Error> {
        let Some(what) = said.and_then(|said| lost(self.found, (own, self.generation), &said)) else {
            return Ok(());
        };
        self.dir.lock().expect("no holder of this lock panics").judge(Verdict::Incomplete)?;
        self.lost.lock().expect("no holder of this lock panics").get_or_insert_with(|| what.clone());
        self.told.notify_one();
        Err(Error::Damaged { what })
    }

    /// Waits until something turns out to be gone: the server must end.
    pub async fn until_lost(&self) -> Error {
        loop {
            self.told.notified().await;
            if let Some(what) = self.lost.lock().expect("no holder of this lock panics").clone() {
                return Error::Damaged { what };
            }
        }
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<ServerId, v1::FilesReached>> {
        self.others.lock().expect("no holder of this lock panics")
    }
}

/// Orders what one server said of its files: the later message is the greater one.
fn age(said: &v1::FilesReached) -> (u64, u64, u64, u64) {
    (said.incarnation, said.log_file, said.log_bytes, said.registry_changes)
}

/// What an earlier run of the process `own` had and this one has not `found`.
fn lost(found: Found, own: (Incarnation, DiskGeneration), said: &v1::FilesReached) -> Option<String> {
    let (incarnation, generation) = own;
    if found.is_enough || said.disk_generation != generation.0 || said.incarnation >= incarnation.0 {
        return None;
    }
    let (log, end) = (Reach { file: said.log_file, bytes: said.log_bytes }, found.log.end);
    // The file of that place may have been purged.
    if log > end && log.file >= found.log.first_file {
        return Some(format!(
            "the log ends at byte {} of file {}, and others know that it had byte {} of file {}",
            end.bytes, end.file, log.bytes, log.file
        ));
    }
    let (has, had) = (found.registry_changes, said.registry_changes);
    (had > has).then(|| format!("the registry ends at change {has}, and others know that it had {had}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::recovery;
    use crate::shared_by_tests::settings;
    use ebla_kernel::ids::ServerRun;

    const OWN: (Incarnation, DiskGeneration) = (Incarnation(6), DiskGeneration(9));

    fn said(incarnation: u64, log: (u64, u64), registry_changes: u64) -> v1::FilesReached {
        let (log_file, log_bytes) = log;
        v1::FilesReached { incarnation, disk_generation: 9, log_file, log_bytes, registry_changes }
    }

    #[test]
    fn what_an_earlier_run_had_must_be_there() {
        let log = Extent { first_file: 3, end: Reach { file: 4, bytes: 500 } };
        let found = Found { log, registry_changes: 70, is_enough: false };
        let is_lost = |said: v1::FilesReached| lost(found, OWN, &said).is_some();
        assert!(!is_lost(said(5, (4, 500), 70)) && !is_lost(said(5, (4, 100), 3)));
        assert!(is_lost(said(5, (4, 501), 70)), "a batch is gone");
        assert!(is_lost(said(5, (5, 60), 70)), "a file is gone");
        assert!(is_lost(said(5, (4, 500), 71)), "a change of the registry is gone");
        assert!(!is_lost(said(5, (2, 900), 70)), "that file was purged");
        assert!(!is_lost(said(6, (4, 900), 90)), "this run has written that");
        let other_disk = v1::FilesReached { disk_generation: 8, ..said(5, (4, 900), 90) };
        assert!(!is_lost(other_disk), "the directory began anew since");
        let accepted = Found { is_enough: true, ..found };
        assert_eq!(lost(accepted, OWN, &said(5, (5, 60), 71)), None);
    }

    #[test]
    fn a_server_that_lost_what_others_know_of_is_damaged_from_then_on() {
        let place = tempfile::tempdir().unwrap();
        let config = settings(place.path());
        let opened = recovery::open(&config).unwrap();
        let generation = opened.dir.lock().unwrap().identity().disk_generation;
        let had = |registry_changes| {
            Some(v1::FilesReached { disk_generation: generation.0, ..said(5, (0, 0), registry_changes) })
        };
        assert!(opened.witness.check(Incarnation(6), None).is_ok());
        assert!(opened.witness.check(Incarnation(6), had(0)).is_ok());
        assert!(opened.witness.check(Incarnation(6), had(1_000)).is_err_and(|error| error.is_damage()));
        drop(opened);
        for _ in 0..2 {
            assert!(recovery::open(&config).is_err_and(|error| error.is_damage()));
        }
    }

    #[test]
    fn the_last_word_of_another_server_is_told_to_its_next_run() {
        let place = tempfile::tempdir().unwrap();
        let config = settings(place.path());
        let witness = recovery::open(&config).unwrap().witness;
        let run = ServerRun { server: ServerId(3), incarnation: Incarnation(5) };
        let own = Identity { cluster_id: "c".into(), run, generation: DiskGeneration(1) };
        let told = || witness.greeting(&own, ServerId(1)).receiver_files;
        assert_eq!(told(), None);
        let last = said(5, (4, 500), 70);
        for word in [said(5, (4, 400), 70), last, said(5, (4, 300), 60), said(4, (9, 900), 90)] {
            witness.hear(ServerId(1), Some(word));
        }
        assert_eq!(told(), Some(last));
        witness.hear(ServerId(1), Some(said(6, (1, 1), 1)));
        assert_eq!(told().map(|told| told.incarnation), Some(6));
    }
}
