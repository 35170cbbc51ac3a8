//! Imports: the versions of a copy's range, out of the files of a chain of backups.
//!
//! Each server fills its own copy, without the log. That is sound because clients cannot write the table
//! until it is activated, so its log has no rows. Before the import, the log here must have an entry that
//! closes the backup's timestamp. A copy that is later built from this one's rows is then built up to
//! that entry or a later one. The same bytes are imported on every copy, and again after a crash, until
//! the ledger of the restore lists the copy.

use super::chains::chain;
use super::imports::{AtWork, Begun, Imported, Imports};
use super::merge::{Merge, fetch};
use super::pace::Transfers;
use super::selection::{Selection, Source, select};
use super::taking::Taking;
use super::work::{Answers, Stop, open_repository};
use crate::limits;
use crate::request::Node;
use crate::storage::replica_records::ReplicaRecords;
use crate::storage::store::Incoming;
use crate::storage::store::live::LiveRows;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_backup::{Pace as _, Repository, background};
use ebla_failpoints::failpoint;
use ebla_kernel::definition::MirrorState;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, TableId, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::runtime::Handle;

/// An import that may begin.
pub(super) struct Import {
    node: Arc<Node>,
    replicas: Arc<ReplicaRecords>,
    handle: Arc<TabletHandle>,
    request: v1::ImportRequest,
    begun: Begun,
    pace: Transfers,
}

impl Import {
    /// Checks a request.
    ///
    /// # Errors
    /// `STALE_ROUTE` when the copy is not here (yet), `JOB_ENDED` when its table is not being
    /// restored, `OVERLOADED` while it is being filled already.
    pub(super) fn check(
        node: Arc<Node>,
        replicas: Arc<ReplicaRecords>,
        request: v1::ImportRequest,
        pace: Transfers,
    ) -> Result<Self, ApiError> {
        let (table, replica) = (TableId(request.table_id), ReplicaId(request.replica_id));
        let handle = node.directory.load().tablet(TabletId(request.tablet_id)).map(Arc::clone);
        let is_meant = |handle: &Arc<TabletHandle>| handle.table == table && handle.replica == replica;
        let handle = handle.filter(is_meant).ok_or_else(|| {
            let hint = format!(
                "copy {} of tablet {} is not on this server, or not built yet: try again",
                replica.0, request.tablet_id
            );
            ApiError::new(Reason::StaleRoute, hint).with("tablet", request.tablet_id)
        })?;
        check_restored(&node, table)?;
        node.disk.check(true)?;
        let imports = node.extensions.get::<Imports>();
        let begun = imports.begin(table, replica, |table| super::work::restoring(&node, table) != 0);
        if matches!(begun, Begun::Busy) {
            return Err(ApiError::new(Reason::Overloaded, "the copy is being filled already: try again"));
        }
        Ok(Self { node, replicas, handle, request, begun, pace })
    }

    /// Runs to the end, or until its caller is gone.
    pub(super) async fn run(self, dir: PathBuf, answers: Answers<v1::ImportResponse>) {
        let Self { node, replicas, handle, request, begun, pace } = self;
        let tablet = handle.id;
        let imported = match begun {
            Begun::Done(imported) => Ok(imported),
            Begun::Busy => Err(Stop::GivenUp),
            Begun::Now(at_work) => {
                let taken = AtomicU64::new(0);
                let answers = answers.clone();
                Filling { node, replicas, handle, request, answers, pace, taken }.run(dir, at_work).await
            }
        };
        let done = imported.map(|Imported { bytes, rows, versions }| v1::ImportResponse {
            bytes,
            done: true,
            rows,
            versions,
        });
        super::work::end(&answers, done, "import", tablet).await;
    }
}

/// An import under way.
struct Filling {
    node: Arc<Node>,
    replicas: Arc<ReplicaRecords>,
    handle: Arc<TabletHandle>,
    request: v1::ImportRequest,
    answers: Answers<v1::ImportResponse>,
    pace: Transfers,
    /// Bytes of versions.
    taken: AtomicU64,
}

impl Filling {
    async fn run(self, dir: PathBuf, at_work: AtWork) -> Result<Imported, Stop> {
        let filling = Arc::new(self);
        let so_far = || {
            // Either half of the work shows, while files come and while they are taken in.
            let bytes = filling.taken.load(Ordering::Relaxed).midpoint(filling.pace.moved().get());
            v1::ImportResponse { bytes, ..v1::ImportResponse::default() }
        };
        super::work::telling(&filling.answers, so_far, Self::make(&filling, dir, at_work)).await
    }

    async fn make(filling: &Arc<Self>, dir: PathBuf, at_work: AtWork) -> Result<Imported, Stop> {
        let (repository, selection) = tokio::select! {
            prepared = filling.prepare() => prepared?,
            () = filling.answers.closed() => return Err(Stop::GivenUp),
        };
        let filling = Arc::clone(filling);
        let fill = move || {
            let imported = filling.fill(&repository, selection, dir)?;
            at_work.done(imported);
            Ok(imported)
        };
        tokio::task::spawn_blocking(fill).await.unwrap_or_else(|error| Err(Stop::panicked(&error)))
    }

    /// Finds what is to go in, and waits until the copy here may take it.
    async fn prepare(&self) -> Result<(Repository, Selection), Stop> {
        let repository = open_repository(&self.request.target).await?;
        let chain = chain(&self.node, self.handle.table, &repository, &self.request.backup_id).await?;
        let wanted = self.handle.range.intersect(&KeyRange::prefix(self.request.prefix.clone()));
        let wanted = wanted.ok_or_else(|| {
            ApiError::new(Reason::BadRequest, "the tablet has no key of the restored prefix: restore again")
        })?;
        let selection = select(&chain, self.request.source_table_id, &wanted)?;
        self.node.clock.observe(selection.ts).map_err(|_| {
            let hint = format!(
                "the backup is from the future: its timestamp is {}, the clock of this server shows {}: set \
                 the clock, or wait",
                selection.ts.0,
                self.node.clock.now().0
            );
            ApiError::new(Reason::TimestampOutOfRange, hint)
        })?;
        self.node.wait_closed(&self.handle, selection.ts, limits::BACKUP_CLOSE_PATIENCE).await?;
        Ok((repository, selection))
    }

    /// Puts everything in; runs on a thread of its own.
    fn fill(&self, repository: &Repository, selection: Selection, dir: PathBuf) -> Result<Imported, Stop> {
        let dir = super::work::scratch(dir)?;
        let fetched = super::work::scratch(dir.0.join("fetched"))?;
        let packed = super::work::scratch(dir.0.join("packed"))?;
        let store = Arc::clone(&self.node.reader.store);
        let incoming = store.take_in(self.handle.table, &self.handle.range, &packed.0)?;
        let Selection { ts, sources, tombstones } = selection;
        let covering = tombstones.iter().cloned().collect();
        let table = (self.handle.table, super::work::ends_leases(&self.node, self.handle.table));
        let mut taking = Taking::new(incoming, table, LiveRows::new(covering, Hlc::MIN, ts));
        let runtime = Handle::current();
        let mut number = 0;
        let fetch_next = |source: &Source| {
            number += 1;
            let place = fetched.0.join(format!("{number:06}"));
            runtime.block_on(async {
                tokio::select! {
                    file = fetch(repository, source, place, &self.pace) => file,
                    () = self.answers.closed() => Err(Stop::GivenUp),
                }
            })
        };
        background::work(|| {
            let mut merge = Merge::new(sources, Box::new(fetch_next));
            taking.take_all(&mut merge, &mut self.look())
        })?;
        let (incoming, imported, row_bytes) = taking.end();
        self.install(incoming, &tombstones, (imported.rows, row_bytes))?;
        metrics::counter!("ebla_backup_imported_bytes_total").increment(imported.bytes);
        Ok(imported)
    }

    /// What is looked at again and again while versions go by.
    fn look(&self) -> impl FnMut(u64) -> Result<(), Stop> {
        let mut worker = self.pace.worker();
        let mut looked = Instant::now();
        move |bytes| {
            worker.rest();
            self.taken.store(bytes, Ordering::Relaxed);
            if looked.elapsed() >= limits::BACKUP_SAY_EVERY {
                looked = Instant::now();
                self.node.check_replica(&self.handle)?;
                // Imports leave the space that writes need. A later try repeats an import that is given up
                // here.
                self.node.disk.check(true)?;
            }
            if self.answers.is_closed() { Err(Stop::GivenUp) } else { Ok(()) }
        }
    }

    /// Puts the versions in place of what the range holds. A removal of the copy waits for it.
    fn install(
        &self,
        incoming: Box<dyn Incoming + '_>,
        tombstones: &[RangeTombstone],
        (rows, bytes): (u64, u64),
    ) -> Result<(), Stop> {
        failpoint!("import.install");
        let _installing = self.node.extensions.get::<Imports>().install(self.handle.id);
        self.node.check_replica(&self.handle)?;
        check_restored(&self.node, self.handle.table)?;
        if self.answers.is_closed() {
            return Err(Stop::GivenUp);
        }
        incoming.install(tombstones)?;
        self.handle.overlay.tombstones.store(Arc::new(tombstones.iter().cloned().collect()));
        // Versions that are older than the table's retention may be garbage already.
        self.handle.size.may_have_garbage();
        self.handle.size.expiries.forget();
        self.handle.size.set(rows, bytes);
        failpoint!("import.size");
        // A start shows the counts of the registry until the rows are counted again.
        let sized = self.replicas.sized((self.handle.id, self.handle.replica), rows, bytes);
        sized.map_err(|error| Stop::Failed(ApiError::new(Reason::Internal, error.to_string())))?;
        failpoint!("import.done");
        Ok(())
    }
}

/// Rows are only put under a table that no client reads or writes.
fn check_restored(node: &Node, table: TableId) -> Result<(), ApiError> {
    let is_importing =
        |info: &Arc<TableInfo>| info.mirror.is_none_or(|it| it.state == MirrorState::Importing);
    if super::work::restoring(node, table) != 0 && node.routes.now().table_of(table).is_some_and(is_importing)
    {
        return Ok(());
    }
    let hint = format!("this server does not know of a restore of table {} yet: try again", table.0);
    Err(ApiError::new(Reason::JobEnded, hint))
}
