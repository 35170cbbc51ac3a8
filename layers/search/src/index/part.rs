//! The sink of a part, and the snapshots that searches use.

use super::files::{Files, check_sums, damaged};
use super::snapshot::Snapshot;
use crate::limits::PAGE_KEPT;
use crate::model::Model;
use crate::{Result, lock};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Hlc, Reason, v1};
use ebla_feed::{Batch, Claim, Opening, Part, Progress, Sink, Skipped, note_difference};
use ebla_schema::Schema;
use futures::TryStreamExt as _;
use std::collections::HashMap;
use std::fs::File;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tantivy::TantivyError;

/// The file in an index that names its cluster and its table.
const OWNER: &str = "owner";

/// A snapshot, and the checkpoint up to which it has every change.
type State = (Arc<Snapshot>, Hlc);

pub(crate) struct PartIndex {
    /// The name of its table.
    pub table: String,
    pub model: Arc<Model>,
    files: Arc<Mutex<Files>>,
    opened_at: Progress,
    newest: Mutex<State>,
    /// The snapshots that searches have used, and when.
    used: Mutex<HashMap<u64, (State, Instant)>>,
    /// A read has failed. The next step then ends the claim, and opening checks the files.
    is_doubted: AtomicBool,
}

impl PartIndex {
    pub(crate) async fn open(path: PathBuf, opening: Opening, memory_bytes: usize) -> Result<Self> {
        let model = Arc::new(Model::new(&opening.part.settings, Schema::of(&opening.feed.table)?)?);
        // The routes may still be those of a cluster that had the same addresses.
        opening.client.internal().current_table(&opening.feed.table.name).await?;
        let (fields, owner) =
            (Arc::clone(&model), opening.client.internal().table_identity(&opening.feed.table));
        let (part, key) = (opening.part, opening.key);
        let open = move || {
            discard_foreign(&path, &owner, &part)?;
            let files = Files::open((&path, &part.range), &fields, key.as_ref(), memory_bytes)?;
            if !path.join(OWNER).exists() {
                let mut file = File::create(path.join(OWNER))?;
                file.write_all(owner.as_bytes()).and_then(|()| file.sync_all())?;
            }
            Ok(files)
        };
        let files = blocking(open).await?;
        Ok(Self {
            table: opening.feed.table.name.clone(),
            newest: Mutex::new((Arc::clone(&files.snapshot), files.opened_at.checkpoint)),
            opened_at: files.opened_at.clone(),
            files: Arc::new(Mutex::new(files)),
            used: Mutex::default(),
            is_doubted: AtomicBool::new(false),
            model,
        })
    }

    /// The newest snapshot, or one that was used within the last minute. None while it is being built.
    pub(crate) fn snapshot(&self, id: Option<u64>) -> Option<State> {
        let mut used = lock(&self.used);
        let state =
            id.map_or_else(|| Some(lock(&self.newest).clone()), |id| Some(used.get(&id)?.0.clone()))?;
        used.insert(state.0.id, (state.clone(), Instant::now()));
        Some(state)
            .filter(|(_, checkpoint)| *checkpoint > Hlc::MIN && !self.is_doubted.load(Ordering::Relaxed))
    }

    /// Runs a read of its files.
    pub(crate) fn read<T>(&self, read: impl FnOnce() -> tantivy::Result<T>) -> Result<T> {
        let done = catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| Err(damaged("it cannot be read")));
        done.inspect_err(|_| self.is_doubted.store(true, Ordering::Relaxed)).map_err(failed)
    }
}

/// Deletes an index of another cluster. A restore keeps the ids of feeds, so the folder has the same name.
fn discard_foreign(path: &Path, owner: &str, part: &Part) -> std::io::Result<()> {
    // Release 0.3.0 names no owner. Its index cannot be that of a part which was never built.
    let was_built = part.progress.checkpoint > Hlc::MIN;
    if !path.exists() || std::fs::read(path.join(OWNER)).map_or(was_built, |found| found == owner.as_bytes())
    {
        return Ok(());
    }
    tracing::info!(path = %path.display(), "a search index is not from this cluster, and is built again");
    std::fs::remove_dir_all(path)
}

fn failed(error: TantivyError) -> Error {
    Error::new(
        Reason::Corrupt,
        format!(
            "a search index has failed ({error}): check the worker's disk; a damaged index is built again"
        ),
    )
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> tantivy::Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|_| Err(damaged("its thread has ended")))
        .map_err(failed)
}

#[async_trait::async_trait]
impl Sink for PartIndex {
    fn own_progress(&self) -> Option<Progress> {
        Some(self.opened_at.clone())
    }

    async fn apply(&self, _: &Claim, batch: Batch) -> Result<()> {
        let files = Arc::clone(&self.files);
        blocking(move || lock(&files).apply(&batch.changes)).await
    }

    async fn commit(&self, _: &Claim, progress: &Progress) -> Result<Skipped> {
        if self.is_doubted.load(Ordering::Relaxed) {
            return Err(failed(damaged("a read has failed")));
        }
        let (files, stored) = (Arc::clone(&self.files), progress.clone());
        let commit = move || {
            let mut files = lock(&files);
            files.commit(&stored).map(|()| Arc::clone(&files.snapshot))
        };
        let snapshot = blocking(commit).await?;
        *lock(&self.newest) = (Arc::clone(&snapshot), progress.checkpoint);
        lock(&self.used).retain(|_, (_, used)| used.elapsed() < PAGE_KEPT);
        Ok(snapshot.skipped())
    }

    async fn verify(&self, claim: &Claim) -> Result<v1::VerifyResponse> {
        let ((snapshot, checkpoint), mut report, mut found) =
            (lock(&self.newest).clone(), v1::VerifyResponse::default(), 0);
        let index = snapshot.searcher.index().clone();
        // The list of segments keeps their files from being deleted.
        let sums = blocking(move || {
            index
                .searchable_segment_metas()
                .and_then(|_kept| check_sums(&index).or_else(|_| check_sums(&index)))
        });
        if let Err(error) = sums.await {
            self.is_doubted.store(true, Ordering::Relaxed);
            note_difference(&mut report, || error.message().to_owned());
            return Ok(report);
        }
        let mut pages = claim.rows_at(checkpoint);
        while let Some(rows) = pages.try_next().await? {
            for row in rows {
                let versions = self.read(|| snapshot.versions(&row.key))?;
                (report.checked, found) = (report.checked + 1, found + versions.len() as u64);
                if versions != [row.ts] {
                    note_difference(&mut report, || {
                        format!("the row {} is missing or has another version", row.key.escape_ascii())
                    });
                }
            }
        }
        if let surplus @ 1.. = snapshot.rows(checkpoint.ms()).saturating_sub(found) {
            note_difference(&mut report, || format!("{surplus} documents have no row"));
            report.differences += surplus - 1;
        }
        Ok(report)
    }
}
