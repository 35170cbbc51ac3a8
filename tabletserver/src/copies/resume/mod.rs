//! A start while no master answers. The server continues from what its last run has recorded
//! (`docs/internals/decisions/without-masters.md`):
//! - every copy shows its rows as of a position that was safe;
//! - the sole copy of a tablet continues its epoch (`kernel/src/tablet/resume.rs`).
//!
//! An old record is safe, with three exceptions, which reach the disk before the server acts: that a copy is no
//! longer the sole one, the keys of encrypted tables, and the marks and leases that a sole copy confirms. Everything
//! else is written in the background.
//!
//! | File | What it holds |
//! |---|---|
//! | `record.rs` | the file `RESUME`: safe positions, sole copies, time and keys |
//! | `map.rs` | the file `MAP`: tables and routes |
//! | `limits.rs` | how long masters are awaited, how often the files are written |

mod limits;
pub mod map;
mod record;

pub use limits::MASTERS_AWAITED;

use crate::host::config::Config;
use crate::request::Node;
use crate::storage::clock::wall_ms;
use crate::storage::error::Error;
use crate::storage::identity::DataDir;
use crate::tablet::copy_record::CopyRecord;
use crate::tablet::pipeline::Control;
use crate::tablet::tablets::{Directory, LastScan, TabletHandle};
use ebla_kernel::ids::{Epoch, Pos, ReplicaId, ServerId, TabletId};
use ebla_kernel::meta::{ClusterVersion, TableKind};
use ebla_kernel::pace::Word;
use ebla_proto::v1;
use prost::Message as _;
use record::{Record, Time};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Keeps what a start without masters needs, and carries out such a start.
pub struct Resumption {
    node: Arc<Node>,
    dir: Arc<Mutex<DataDir>>,
    data_dir: PathBuf,
    address: String,
    /// Held while the files are written.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    record: Record,
    /// Whether the file may differ from `record`.
    is_dirty: bool,
    /// The masters have refused this directory: nothing is written any more.
    is_refused: bool,
    map_rests_until: Option<Instant>,
    /// The copies with which all of `record` was compared. While they stay, only those that move are looked at.
    compared: Weak<Directory>,
    last_scan: LastScan,
}

/// What the last run has left.
pub struct LastRun {
    server: ServerId,
    record: Record,
    map: v1::RouteMap,
}

impl Resumption {
    /// Reads the record of the last run. `address` is what this run tells the masters.
    #[must_use]
    pub fn open(config: &Config, address: String, node: Arc<Node>, dir: Arc<Mutex<DataDir>>) -> Self {
        let this = Self { node, dir, data_dir: config.data_dir.clone(), address, state: Mutex::default() };
        // A log that may have lost its end must not continue its epoch, in this run or a later one.
        let read = match config.accepts_loss {
            true => Record::remove(&this.data_dir).map(|()| None),
            false => Record::read(&this.data_dir),
        };
        let read =
            read.inspect_err(|error| warn!(%error, "cannot use the file RESUME: this start needs a master"));
        if let Some(mut record) =
            read.ok().flatten().filter(|record| Some(record.run) == this.registered_run())
        {
            if record.address != this.address {
                record.forget_sole();
            }
            this.state().record = record;
        }
        this
    }

    /// What the last run has left; none if it is too little to serve anything.
    #[must_use]
    pub fn last_run(&self) -> Option<LastRun> {
        let record = self.state().record.clone();
        let server = self.dir().identity().registered.as_ref()?.server_id;
        if record.copies.is_empty() {
            return None;
        }
        if record.version < Some(ClusterVersion::OLDEST) {
            warn!(
                "this directory is from before cluster version 5: the server waits for a master to migrate the cluster"
            );
            return None;
        }
        if record.time_at(wall_ms()) == Time::Unknown {
            warn!("this machine's clock was set back: the server waits for a master to tell the time");
            return None;
        }
        Some(LastRun { server, record, map: map::read(&self.data_dir)? })
    }

    /// Serves what is safe without a master. The copies must be open.
    pub async fn resume(&self, LastRun { server, mut record, mut map }: LastRun) {
        let node = &self.node;
        let directory = node.directory.load_full();
        record.copies.retain(|id, copy| directory.tablet(*id).is_some_and(|it| it.replica == copy.replica));
        let has_sole = record.copies.values().any(|copy| copy.sole.is_some());
        match record.time_at(wall_ms()) {
            Time::Trusted(now_ms) if has_sole => {
                node.clock.begin(Some(Word { now_ms, wall_ms: now_ms })).await
            }
            Time::Trusted(now_ms) | Time::AtMost(now_ms) => {
                if has_sole {
                    warn!(
                        "this machine's clock says that the server was down for over an hour: writes wait for a master"
                    );
                }
                record.forget_sole();
                node.clock.estimate(now_ms);
            }
            Time::Unknown => return,
        }
        node.cluster_version.fetch_max(record.version.map_or(0, |version| version.0), Ordering::Relaxed);
        node.keys.take(v1::KeyList::decode(&record.keys[..]).unwrap_or_default());
        let sole = record.copies.values().filter(|copy| copy.sole.is_some()).count();
        // The map may be from the middle of an election.
        let is_sole = |id: u64| record.copies.get(&TabletId(id)).is_some_and(|copy| copy.sole.is_some());
        map.tablets.iter_mut().filter(|it| is_sole(it.id)).for_each(|it| it.leader_server_id = server.0);
        info!(
            copies = record.copies.len(),
            sole, "no master answers: copies serve the past, and sole copies everything"
        );
        node.sequencers.send_each(record.copies.into_iter().collect(), Control::Resume);
        node.resumed_as.store(server.0, Ordering::Release);
        map::install(&node.routes, map);
    }

    /// Takes appointments before the cores do: each with the epoch that its copy leads as the sole one, if it does.
    ///
    /// # Errors
    /// When the file may still name a sole copy that is none: the server must end.
    pub async fn appoint(
        self: &Arc<Self>,
        leaders: Vec<(TabletId, ReplicaId, Option<Epoch>)>,
    ) -> Result<(), Error> {
        self.change(move |state| {
            let mut is_urgent = false;
            state.compared = Weak::new();
            for (tablet, replica, sole) in leaders {
                let copy = state.record.copies.entry(tablet).or_insert(CopyRecord::blank(replica));
                if copy.replica != replica {
                    *copy = CopyRecord::blank(replica);
                }
                is_urgent |= copy.sole.is_some() && sole.is_none();
                state.is_dirty |= std::mem::replace(&mut copy.sole, sole) != sole;
            }
            is_urgent
        })
        .await
    }

    /// Takes the keys of encrypted tables before the server uses them.
    ///
    /// # Errors
    /// When the file may still have keys that were destroyed: the server must end.
    pub async fn keep_keys(self: &Arc<Self>, list: &v1::KeyList) -> Result<(), Error> {
        let keys = v1::KeyList { version: 0, ..list.clone() }.encode_to_vec();
        self.change(move |state| std::mem::replace(&mut state.record.keys, keys) != state.record.keys).await
    }

    /// Changes the record. If `change` returns true, the old file is replaced or gone on return.
    async fn change(
        self: &Arc<Self>,
        change: impl FnOnce(&mut State) -> bool + Send + 'static,
    ) -> Result<(), Error> {
        let changed = self.blocking(move |this| {
            let mut state = this.state();
            if !change(&mut state) {
                return Ok(());
            }
            state.is_dirty = true;
            this.store_record(&mut state).or_else(|_| Record::remove(&this.data_dir))
        });
        changed.await.map_err(|error| Error::Fatal { what: format!("update of the file RESUME ({error})") })
    }

    /// The masters have refused this directory, so its next start must not serve without them.
    pub fn refuse(&self) {
        self.state().is_refused = true;
        if let Err(error) = Record::remove(&self.data_dir) {
            warn!(%error, "cannot remove the file RESUME: remove it before this directory is started again");
        }
    }

    /// Keeps the files up to date for as long as the server runs.
    pub async fn keep(self: Arc<Self>) {
        let mut has_failed = false;
        loop {
            let copies = self.node.directory.load().count();
            tokio::time::sleep(limits::STORED_EVERY + times(limits::PAUSE_PER_COPY, copies)).await;
            let stored = self.blocking(Self::store).await;
            if let (Err(error), false) = (&stored, has_failed) {
                warn!(%error, "cannot write the files RESUME and MAP: a start without masters may serve less");
            }
            has_failed = stored.is_err();
        }
    }

    /// Writes the files a last time, when nothing changes any more.
    pub fn finish(&self) {
        self.state().map_rests_until = None;
        if let Err(error) = self.store() {
            info!(%error, "cannot write the files RESUME and MAP: a start without masters may serve less");
        }
    }

    /// Writes what has changed.
    fn store(&self) -> io::Result<()> {
        let mut state = self.state();
        if self.node.clock.say().runs {
            self.note_safe(&mut state);
            self.store_record(&mut state)?;
        }
        if state.map_rests_until.is_some_and(|until| Instant::now() < until) {
            return Ok(());
        }
        // Appointments do not wait for a long map.
        drop(state);
        let tablets = map::store(&self.node)?;
        self.state().map_rests_until = Some(Instant::now() + times(limits::PAUSE_PER_TABLET, tablets));
        Ok(())
    }

    /// Notes how far each copy is safe. One that has heard of no Q in this run keeps what the last run knew.
    fn note_safe(&self, state: &mut State) {
        let directory = self.node.directory.load();
        if !self.node.has_replicas.load(Ordering::Acquire) && self.node.resumed_server().is_none() {
            return; // the copies are not open yet
        }
        let copies = &mut state.record.copies;
        let count = copies.len();
        let is_same =
            std::mem::replace(&mut state.compared, Arc::downgrade(&directory)).ptr_eq(&state.compared);
        if !state.last_scan.is_outdated(&directory) && is_same {
            return;
        }
        if !is_same {
            copies.retain(|id, known| directory.tablet(*id).is_some_and(|it| it.replica == known.replica));
        }
        state.is_dirty |= copies.len() != count;
        for copy in directory.tablets().filter(|copy| copy.progress.take_positions() || !is_same) {
            if copy.kind != TableKind::Durable || copy.diverged_behind().is_some() {
                state.is_dirty |= copies.remove(&copy.id).is_some();
                continue;
            }
            let Some(closed) = copy.definite_end() else { continue };
            let Some(safe) = safe_point(copy) else { continue };
            let known = copies.entry(copy.id).or_insert(CopyRecord::blank(copy.replica));
            state.is_dirty |= (known.safe, known.closed) != (safe, closed);
            (known.safe, known.closed) = (safe, closed);
        }
    }

    fn store_record(&self, state: &mut State) -> io::Result<()> {
        let Some(run) = self.registered_run().filter(|_| !state.is_refused) else { return Ok(()) };
        let (record, wall_ms) = (&mut state.record, wall_ms());
        let is_old = record.run != run || record.wall_ms.abs_diff(wall_ms) >= limits::TIME_STORED_EVERY_MS;
        let version = ClusterVersion(self.node.cluster_version.load(Ordering::Relaxed));
        // Until a master has answered, the record keeps the version of the last run.
        let version = Some(version).filter(|version| version.0 > 0).or(record.version);
        state.is_dirty |= std::mem::replace(&mut record.version, version) != version;
        if !state.is_dirty && !is_old {
            return Ok(());
        }
        state.is_dirty = true;
        (record.run, record.time_ms, record.wall_ms) = (run, self.node.clock.now_ms(), wall_ms);
        record.address.clone_from(&self.address);
        record.write(&self.data_dir)?;
        state.is_dirty = false;
        Ok(())
    }

    /// Runs `work` on a thread that may wait for the disk.
    async fn blocking(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let this = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&this)).await.map_err(io::Error::other)?
    }

    fn registered_run(&self) -> Option<u64> {
        self.dir().identity().runs.registered.last().copied()
    }

    fn dir(&self) -> MutexGuard<'_, DataDir> {
        self.dir.lock().expect("no holder of this lock panics")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }
}

/// The last position that is safe and applied. It never lies between a write and its revert (m31).
fn safe_point(copy: &TabletHandle) -> Option<Pos> {
    let seq = copy.safe_seq().min(copy.applied_seq());
    let epochs = copy.epochs.load();
    epochs.iter().rfind(|(_, first)| *first <= seq).map(|(epoch, _)| Pos::new(*epoch, seq))
}

fn times(pause: Duration, count: usize) -> Duration {
    pause.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::{open_server, settings};
    use crate::storage::identity::Registered;

    const T: TabletId = TabletId(5);

    #[tokio::test]
    async fn only_the_next_run_finds_a_sole_copy_and_only_while_it_is_one() {
        let dir = tempfile::tempdir().unwrap();
        let (opened, node) = open_server(dir.path());
        let node = Arc::new(node);
        node.clock.hear(None);
        let register = |run: u64| {
            let known = Registered { cluster_id: "c".to_owned(), server_id: ServerId(1) };
            opened.dir.lock().unwrap().register(known, run, run).unwrap();
        };
        let open = |config: &Config, address: &str| {
            Arc::new(Resumption::open(config, address.to_owned(), Arc::clone(&node), Arc::clone(&opened.dir)))
        };
        let config = settings(dir.path());
        let found =
            |config: &Config, address: &str| open(config, address).state().record.copies.get(&T)?.sole;
        register(1);
        let running = open(&config, "here");
        let lead_alone = async |epoch: u64| {
            running.appoint(vec![(T, ReplicaId(9), Some(Epoch(epoch)))]).await.unwrap();
            running.finish();
            assert_eq!(found(&config, "here"), Some(Epoch(epoch)));
        };
        lead_alone(1).await;
        assert_eq!(found(&config, "elsewhere"), None, "another address");
        running.appoint(vec![(T, ReplicaId(9), None)]).await.unwrap();
        assert_eq!(found(&config, "here"), None, "another copy is added");
        lead_alone(2).await;
        register(2);
        assert_eq!(found(&config, "here"), None, "another run came between");
        lead_alone(3).await;
        assert_eq!(found(&Config { accepts_loss: true, ..settings(dir.path()) }, "here"), None);
        assert_eq!(found(&config, "here"), None, "a loss was accepted");
        lead_alone(4).await;
        running.refuse();
        running.finish();
        assert_eq!(found(&config, "here"), None, "the masters have refused the directory");
    }
}
