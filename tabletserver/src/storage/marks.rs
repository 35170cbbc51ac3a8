//! How far log, registry and store must reach at the next start.
//!
//! A log without its last file, or a registry without its last commits, looks like one of a server that
//! never wrote them: acknowledged rows would be gone without a word. So `IDENTITY` says how far both were
//! durable, and a start that finds less refuses (`docs/internals/decisions/damage.md`).
//!
//! Only what is synced is noted, and both places only rise. So a crash at any moment leaves more than was
//! noted, never less. It is noted
//! - before the first entries of a tablet, of a file or of a process are acknowledged ([`crate::storage::oplog`]),
//! - every few seconds while something is written, and at a clean stop (`upkeep/flusher.rs`).
//!
//! The first file of the log is noted, too. It is forgotten before a purge and noted again after it. The ends of
//! the store's manifests are noted at a start and after each flush (`store/manifests.rs`).

use crate::storage::identity::{DataDir, IdentityError, Reached};
use crate::storage::registry::Registry;
use crate::storage::store::StoreError;
use ebla_logfiles::Reach;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// Notes how far log and registry are durable.
pub struct Marks {
    dir: Arc<Mutex<DataDir>>,
    registry: Arc<Registry>,
}

impl Marks {
    /// Notes it in the identity of `dir`.
    #[must_use]
    pub fn new(dir: Arc<Mutex<DataDir>>, registry: Arc<Registry>) -> Self {
        Self { dir, registry }
    }

    /// Notes that the log is synced up to `log`, and the registry as far as it is; durable on return.
    /// Writes nothing if nothing is new.
    ///
    /// # Errors
    /// `Io`.
    pub fn note(&self, log: Reach) -> Result<(), IdentityError> {
        let reached = Reached { log, registry: self.registry.changes(), ..Reached::default() };
        self.dir.lock().expect("no holder of this lock panics").reach(reached)
    }

    /// Notes how far the store in `data` is durable; durable on return. Writes nothing if nothing is new.
    ///
    /// # Errors
    /// `Engine` when the disk fails or is full.
    pub fn note_store(&self, data: &Path) -> Result<(), StoreError> {
        let dir = || self.dir.lock().expect("no holder of this lock panics");
        let known = dir().identity().reached.store;
        let reached = Reached { store: known.advanced(data)?, ..Reached::default() };
        dir()
            .reach(reached)
            .map_err(|error| StoreError::Engine { tried: "record a flush", source: error.into() })
    }

    /// Notes with which file the log begins; durable on return. Without that, a log whose oldest file went
    /// missing looks like one from which that file was purged.
    ///
    /// # Errors
    /// `Io`.
    pub fn note_first_file(&self, number: u64) -> Result<(), IdentityError> {
        self.dir.lock().expect("no holder of this lock panics").begin_log_with(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::recovery::{Opened, open};
    use crate::host::config::Config;
    use crate::shared_by_tests::settings;
    use crate::storage::error::Error;
    use crate::storage::oplog::{Append, Fsync, Logged, OplogError, Tail};
    use crate::storage::registry::{RegistryError, ReplicaRecord};
    use crate::storage::registry_copy::COPY;
    use ebla_kernel::entry::{LogEnd, Payload};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Incarnation, ReplicaId, Seq, TableId, TabletId};
    use std::fs;
    use std::path::{Path, PathBuf};

    const T: TabletId = TabletId(5);

    /// What happens to a file that held these bytes.
    type Loss = fn(&Path, &[u8]);

    /// Appends the start of an epoch, which is entry `epoch` of the log, after `end`.
    fn append(opened: &Opened, end: LogEnd, epoch: u64) -> LogEnd {
        let payload = Payload::EpochStart { replica: ReplicaId(9), incarnation: Incarnation(epoch) };
        let entry = Arc::new(Logged::from(end.follow(Epoch(epoch), Hlc(epoch), payload)));
        let append = Append::new(T, Tail::Continue, vec![&entry]);
        opened.oplog.append_group(&[append], Fsync::Now).unwrap();
        entry.entry.end()
    }

    /// Of log and registry. Each start writes new manifests.
    fn reached(opened: &Opened) -> Reached {
        let Reached { log, registry, store: _ } = opened.dir.lock().unwrap().identity().reached;
        Reached { log, registry, ..Reached::default() }
    }

    /// A server with a new tablet whose log has two entries.
    fn begin(dir: &Path) -> Opened {
        let opened = open(&settings(dir)).unwrap();
        opened.replicas.put(vec![ReplicaRecord::blank(T, TableId(2), ReplicaId(9))]).unwrap();
        let end = append(&opened, LogEnd::default(), 1);
        append(&opened, end, 2);
        opened
    }

    fn is_whole(dir: &Path) -> bool {
        match open(&settings(dir)) {
            Ok(opened) => {
                assert_eq!(opened.recovered.len(), 1);
                assert_eq!(opened.oplog.bounds(T), Some((Seq(1), Seq(2))));
                true
            }
            Err(
                Error::Oplog(OplogError::Damaged { .. }) | Error::Registry(RegistryError::Damaged { .. }),
            ) => false,
            Err(error) => panic!("{error:?}"),
        }
    }

    /// The last file in `dir` whose name ends so.
    fn last_file(dir: &Path, extension: &str) -> PathBuf {
        let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
        files.filter(|path| path.extension().is_some_and(|it| it == extension)).max().unwrap()
    }

    #[test]
    fn a_start_without_what_was_durable_is_refused_until_it_is_back() {
        let losses: [Loss; 4] = [
            |path, _| fs::write(path, b"").unwrap(),
            |path, bytes| fs::write(path, vec![0; bytes.len()]).unwrap(),
            |path, _| fs::remove_file(path).unwrap(),
            |path, bytes| fs::write(path, &bytes[..bytes.len() / 3]).unwrap(),
        ];
        for (store, extension) in [("oplog", "raftlog"), ("registry", "log")] {
            for (number, lose) in losses.iter().enumerate() {
                let dir = tempfile::tempdir().unwrap();
                drop(begin(dir.path()));
                // A registry is refused when its copy is gone, too.
                fs::remove_dir_all(dir.path().join(COPY)).unwrap();
                let path = last_file(&dir.path().join(store), extension);
                let bytes = fs::read(&path).unwrap();
                lose(&path, &bytes);
                for _ in 0..2 {
                    assert!(!is_whole(dir.path()), "loss {number} in {store} was not noticed");
                }
                fs::write(&path, &bytes).unwrap();
                assert!(is_whole(dir.path()), "loss {number} in {store}");
            }
        }
    }

    #[test]
    fn people_may_accept_that_the_end_of_a_log_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        drop(begin(dir.path()));
        fs::write(last_file(&dir.path().join("oplog"), "raftlog"), b"").unwrap();
        assert!(!is_whole(dir.path()));
        let accepting = Config { accepts_loss: true, ..settings(dir.path()) };
        assert_eq!(open(&accepting).unwrap().recovered.len(), 1);
        assert_eq!(open(&settings(dir.path())).unwrap().recovered.len(), 1, "they say it once");
    }

    #[test]
    fn people_may_accept_that_a_log_is_broken_before_rows_in_data_files() {
        let dir = tempfile::tempdir().unwrap();
        let opened = open(&settings(dir.path())).unwrap();
        let record = ReplicaRecord::blank(T, TableId(2), ReplicaId(9));
        opened.replicas.put(vec![record.clone()]).unwrap();
        let first = append(&opened, LogEnd::default(), 1);
        let flushed = append(&opened, first, 2);
        opened.replicas.put(vec![ReplicaRecord { flushed, ..record }]).unwrap();
        drop(opened);
        let path = last_file(&dir.path().join("oplog"), "raftlog");
        let mut bytes = fs::read(&path).unwrap();
        // Within the first batch, behind the header of the file.
        bytes[100] ^= 1;
        fs::write(&path, &bytes).unwrap();
        assert!(!is_whole(dir.path()));

        let accepting = Config { accepts_loss: true, ..settings(dir.path()) };
        let opened = open(&accepting).unwrap();
        assert_eq!((opened.recovered[0].end, opened.oplog.bounds(T)), (flushed, None));
        let end = append(&opened, flushed, 3);
        drop(opened);
        assert_eq!(open(&settings(dir.path())).unwrap().recovered[0].end, end);
        assert!(dir.path().join("damaged").join(path.file_name().unwrap()).exists());
    }

    #[test]
    fn a_crash_before_it_is_noted_does_no_harm() {
        let dir = tempfile::tempdir().unwrap();
        let opened = begin(dir.path());
        let first = reached(&opened);
        assert!(first.log.bytes > 0 && first.registry > 0, "noted with the first entry: {first:?}");
        drop(opened);
        assert!(is_whole(dir.path()), "the second entry was not noted");
        let opened = open(&settings(dir.path())).unwrap();
        assert_eq!(reached(&opened), first, "nothing was written");
        append(&opened, opened.recovered[0].end, 3);
        assert!(reached(&opened).log > first.log, "the first entry of a process");
    }

    #[test]
    fn a_directory_of_an_older_version_opens_and_is_noted_from_then_on() {
        let dir = tempfile::tempdir().unwrap();
        drop(begin(dir.path()));
        let older = "format = 2\ndisk_generation = 5\nstarts = 7\n";
        fs::write(dir.path().join("IDENTITY"), older).unwrap();
        assert!(is_whole(dir.path()));
        let opened = open(&settings(dir.path())).unwrap();
        assert_eq!(reached(&opened), Reached::default());
        opened.oplog.mark().unwrap();
        assert!(reached(&opened).registry > 0);
        append(&opened, opened.recovered[0].end, 3);
        assert!(reached(&opened).log > Reach::default());
    }
}
