//! Replays files of rounds: fetches them, and hands their versions to `delivery.rs`.
//!
//! A standby first *stages* the files of a batch on several servers. So it can finish the batch without the target (y12).

use super::delivery::{Delivery, Versions};
use super::limits::{FETCHES_MAX, REPLAY_BYTES, VERSION_BYTES};
use super::round_versions::cut;
use super::work::{Answers, Stop, open_repository};
use crate::request::Node;
use async_trait::async_trait;
use ebla_backup::timeline::{Block, RoundReader, since_of};
use ebla_backup::{BackupError, Moved, Pace, Scratch};
use ebla_kernel::backup::round::Stamped;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::RoundFile;
use ebla_kernel::op::{Change, WITH_LEASE};
use ebla_kernel::range::KeyRange;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{ReplayRequest, ReplayResponse, ReplayedFile};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// A request of the leading master.
pub(super) struct Replay {
    pub delivery: Arc<Delivery>,
    pub request: ReplayRequest,
    pub dir: PathBuf,
    pub staged: PathBuf,
}

/// Shows that bytes arrive. It may count them twice.
struct Counting(Moved);

#[async_trait]
impl Pace for Counting {
    async fn wait(&self, bytes: usize) {
        self.0.add(bytes as u64);
    }

    /// A bucket calls `wait` only after a whole part.
    fn moved(&self) -> Moved {
        self.0.clone()
    }
}

/// A file on this server's disk.
struct Local {
    path: PathBuf,
    file: RoundFile,
    /// By their ids in the file: where versions go, and above which timestamp.
    tables: BTreeMap<TableId, (TableId, Hlc)>,
}

fn disk_error(error: io::Error) -> Stop {
    ApiError::new(
        Reason::Internal,
        format!("cannot stage a file of a round: {error}; check the disk of this server"),
    )
    .into()
}

impl Replay {
    /// Runs to the end, or until its caller is gone.
    pub(super) async fn run(self, answers: Answers<ReplayResponse>) {
        let moved = Moved::default();
        let so_far = || ReplayResponse { bytes: moved.get(), done: false };
        let replayed = tokio::select! {
            replayed = super::work::telling(&answers, so_far, self.replay(&moved)) => replayed,
            () = answers.closed() => Err(Stop::GivenUp),
        };
        super::work::answer(&answers, replayed.map(|()| ReplayResponse { done: true, ..so_far() })).await;
    }

    async fn replay(&self, moved: &Moved) -> Result<(), Stop> {
        let (dir, pace) = (super::work::scratch(self.dir.clone())?, Counting(moved.clone()));
        let fetches: Vec<_> = self.request.files.iter().map(|file| self.fetch(file, &dir, &pace)).collect();
        let files: Vec<Local> = stream::iter(fetches).buffered(FETCHES_MAX).try_collect().await?;
        if self.request.only_stages {
            let staged = self.staged.clone();
            let stage = spawn_blocking(move || stage(&files, &staged)).await;
            return stage.map_err(|error| Stop::panicked(&error))?.map_err(disk_error);
        }
        let (ts, (send, mut read)) = (Hlc(self.request.ts), mpsc::channel(1));
        let reading = spawn_blocking(move || read_all(&files, ts, &send));
        while let Some((mut versions, bytes)) = read.recv().await {
            versions.iter_mut().for_each(|(table, versions)| self.adapt(*table, versions));
            self.delivery.deliver(versions, (Hlc(self.request.complete_ts), ts)).await?;
            moved.add(bytes as u64);
        }
        reading.await.map_err(|error| Stop::panicked(&error))?
    }

    /// Leaves out what lies outside of the restored prefix, and ends the rows of leases.
    fn adapt(&self, table: TableId, versions: &mut Vec<Stamped>) {
        if !self.request.prefix.is_empty() {
            let restored = KeyRange::prefix(self.request.prefix.clone());
            *versions =
                versions.iter().filter_map(|(ts, change)| Some((*ts, cut(change, &restored)?))).collect();
        }
        if super::work::ends_leases(&self.delivery.node, table) {
            for (_, change) in versions {
                if let Change::Put { expires_ms: Some(ms @ WITH_LEASE), .. } = change {
                    *ms = 0;
                }
            }
        }
    }

    async fn fetch(&self, wanted: &ReplayedFile, dir: &Scratch, pace: &Counting) -> Result<Local, Stop> {
        let file = RoundFile::from(wanted.file.clone().unwrap_or_default());
        since_of(&file.name).ok_or_else(|| {
            ApiError::new(Reason::Corrupt, format!("a round names the invalid file {:?}", file.name))
        })?;
        let mut path = self.staged.join(&file.name);
        if !path.exists() {
            self.delivery.node.disk.check(true)?;
            path = dir.0.join(&file.name);
            open_repository(&self.request.target)
                .await?
                .get_round_file(&wanted.timeline, &file, &path, pace)
                .await?;
        }
        let tables = wanted
            .tables
            .iter()
            .map(|it| (TableId(it.source_table_id), (TableId(it.table_id), Hlc(it.after_ts))));
        Ok(Local { path, file, tables: tables.collect() })
    }
}

fn stage(files: &[Local], staged: &Path) -> io::Result<()> {
    fs::create_dir_all(staged)?;
    for Local { path, file, .. } in files {
        File::open(path)?.sync_all()?;
        ebla_durable::take_place(path, &staged.join(&file.name))?;
    }
    staged.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

/// Sends the versions up to `ts` in portions, each with its size.
fn read_all(files: &[Local], ts: Hlc, send: &mpsc::Sender<(Versions, usize)>) -> Result<(), Stop> {
    let (mut portion, mut bytes) = (Versions::new(), 0);
    for Local { path, file, tables } in files {
        // The next attempt fetches it again.
        let discard = |_: &BackupError| drop(fs::remove_file(path));
        let mut reader = RoundReader::open(path, file).inspect_err(discard)?;
        while let Some(Block { table, mut versions }) = reader.next_block().inspect_err(discard)? {
            let Some((table, after)) = tables.get(&table) else { continue };
            versions.retain(|(own, _)| after < own && *own <= ts);
            bytes += versions.iter().map(|(_, change)| VERSION_BYTES + change.bytes()).sum::<usize>();
            portion.entry(*table).or_default().extend(versions);
            if bytes >= REPLAY_BYTES {
                send.blocking_send((std::mem::take(&mut portion), std::mem::take(&mut bytes)))
                    .map_err(|_| Stop::GivenUp)?;
            }
        }
    }
    send.blocking_send((portion, bytes)).map_err(|_| Stop::GivenUp)
}

/// Removes the staged files that are published, and all of them once the cluster is no standby. Never returns.
pub(super) async fn clear_staged(node: Arc<Node>, staged: PathBuf) {
    let mut published = node.published().watch();
    published.mark_changed();
    while published.changed().await.is_ok() {
        let Some(heard) = *published.borrow_and_update() else { continue };
        let (staged, applied) = (staged.clone(), Hlc(heard.last.applied_ts));
        let is_needed =
            move |name: &str| applied > Hlc::MIN && since_of(name).is_some_and(|since| since >= applied);
        let clear = move || {
            let files = fs::read_dir(staged).into_iter().flatten().flatten();
            // What stays goes after the next publication.
            files
                .filter(|file| !file.file_name().to_str().is_some_and(is_needed))
                .for_each(|file| _ = fs::remove_file(file.path()));
        };
        let _ = spawn_blocking(clear).await;
    }
}
