//! `BackupService`: exports and imports on a tablet server, ordered by the leading master.
//!
//! ```text
//!   master                     server                                target
//!     ── Probe ──────────────▶ read what the master put ◀────────────
//!                              put its own ─────────────────────────▶ probe
//!
//!     ── FoldJournals ───────▶ wait until leaders have what copies took locally
//!
//!     ── Export(range, T) ───▶ the copy here has everything up to T?
//!                              pin · floor · walk ──────────────────▶ data/PART-NNNN.sst
//!     ◀── so far ... ───────── still the same copy? · floor ────────▶ parts/PART.json
//!     ◀── done: rows, bytes ──
//!
//!     ── Import(copy) ───────▶ chain ◀───────────────────────────────
//!                              files, merged by key ◀──────────────── data/...
//!     ◀── so far ... ───────── clear · ingest · tombstones · flush
//!     ◀── done: rows, versions
//! ```
//!
//! Nothing here is remembered over a restart. The leading master decides, and plans again after every
//! refusal. When it drops a stream, the work behind the stream ends. Only the files at the target and the
//! rows in the store count.
//!
//! | File | What it holds |
//! |---|---|
//! | `permits.rs` | how many transfers run for each target |
//! | `export.rs` | exports a range of a copy as files |
//! | `walk.rs`, `uploads.rs` | its way through the store; its files on their way to the target |
//! | `import.rs` | imports files into a copy |
//! | `imports.rs`, `chains.rs` | the copies that restores fill here; the manifests that they share |
//! | `selection.rs`, `merge.rs`, `taking.rs` | which files of a chain count; their versions in one order; into the store |
//! | `round.rs` | the part of this server in a round of a continuous backup |
//! | `round_versions.rs`, `round_files.rs` | its way through log or store; its files on their way to the target |
//! | `replay.rs`, `delivery.rs` | fetches and stages files of rounds; brings their versions to the leaders |
//! | `limits.rs` | the bounds of these |
//! | `rows.rs` | rows of a backup, for commands that do not restore it |
//! | `probe.rs` | whether this server sees the target |
//! | `work.rs` | their answers, errors and targets |
//! | `pace.rs` | the rate that all of these share |

mod chains;
mod delivery;
mod export;
mod import;
mod imports;
pub mod limits;
mod merge;
mod pace;
mod permits;
mod probe;
mod replay;
mod round;
mod round_files;
mod round_versions;
mod rows;
mod selection;
mod taking;
#[cfg(test)]
mod tests;
mod uploads;
mod walk;
mod work;

pub use imports::Imports;
pub use rows::{BackupRow, BackupTable};

use crate::request::Node;
use crate::storage::accepted_loss;
use crate::storage::oplog::Oplog;
use crate::storage::replica_records::ReplicaRecords;
use delivery::Delivery;
use ebla_backup::limits::{BACKUP_CORE_PARTS, RESTORE_CORE_PARTS};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{TableId, TabletId};
use ebla_proto::clock::said_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::backup_service_server::BackupService;
use export::Export;
use import::Import;
use pace::Budget;
use replay::Replay;
use round::{KeptRoster, RoundExport};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The service.
pub struct Backups {
    node: Arc<Node>,
    /// Where files stand on their way.
    dir: PathBuf,
    exports: permits::Permits,
    imports: permits::Permits,
    next: AtomicU64,
    /// Everything that is sent and fetched here shares it.
    budget: Budget,
    replicas: Arc<ReplicaRecords>,
    oplog: Arc<Oplog>,
    roster: KeptRoster,
    delivery: Arc<Delivery>,
}

/// The directory of the files that a standby has staged. They outlast a restart.
const STAGED: &str = "staged";

#[ebla_service::service]
impl BackupService for Backups {
    type ExportStream = ReceiverStream<Result<v1::ExportResponse, Status>>;
    type ImportStream = ReceiverStream<Result<v1::ImportResponse, Status>>;

    type ExportRoundStream = ReceiverStream<Result<v1::ExportRoundResponse, Status>>;
    type ReplayStream = ReceiverStream<Result<v1::ReplayResponse, Status>>;

    async fn export_round(
        &self,
        request: Request<v1::ExportRoundRequest>,
    ) -> Result<Response<Self::ExportRoundStream>, Status> {
        let mut request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        let orders = self.roster.orders(&mut request)?;
        let (replicas, dir) = (Arc::clone(&self.replicas), self.scratch("export"));
        let (node, oplog) = (Arc::clone(&self.node), Arc::clone(&self.oplog));
        let (answers, out) = mpsc::channel(crate::limits::BACKUP_ANSWERS_WAITING);
        self.node.spawn(RoundExport { node, oplog, replicas, request, orders, dir }.run(answers));
        Ok(Response::new(ReceiverStream::new(out)))
    }

    async fn replay(
        &self,
        request: Request<v1::ReplayRequest>,
    ) -> Result<Response<Self::ReplayStream>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        let delivery = Arc::clone(&self.delivery);
        let (dir, staged) = (self.scratch("import"), self.dir.join(STAGED));
        let (answers, out) = mpsc::channel(crate::limits::BACKUP_ANSWERS_WAITING);
        self.node.spawn(Replay { delivery, request, dir, staged }.run(answers));
        Ok(Response::new(ReceiverStream::new(out)))
    }

    async fn apply_versions(
        &self,
        request: Request<v1::ApplyVersionsRequest>,
    ) -> Result<Response<v1::ApplyVersionsResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        let decode =
            |part: v1::TabletVersions| (TabletId(part.tablet_id), borsh::from_slice(&part.versions).ok());
        let parts: Vec<_> = request.parts.into_iter().map(decode).collect();
        let errors = self.delivery.apply_all(parts.into_iter(), Hlc(request.ts)).await;
        Ok(Response::new(v1::ApplyVersionsResponse { errors }))
    }

    async fn announce(
        &self,
        request: Request<v1::AnnounceRequest>,
    ) -> Result<Response<v1::AnnounceResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        self.node.hear_publication(request.publication);
        // The master ends the call if this takes too long.
        while self.node.routes.look().version < request.map_version {
            sleep(limits::SAFE_LOOK_EVERY).await;
        }
        self.node.routes.checked.drain().await;
        Ok(Response::new(v1::AnnounceResponse {}))
    }

    async fn probe(&self, request: Request<v1::ProbeRequest>) -> Result<Response<v1::ProbeResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        let own = self.node.peers.identity().map_or(0, |own| own.run.server.0);
        probe::probe(&request, own).await?;
        let clock = Some(said_to_wire(self.node.clock.say()));
        Ok(Response::new(v1::ProbeResponse { clock }))
    }

    async fn fold_journals(
        &self,
        request: Request<v1::FoldJournalsRequest>,
    ) -> Result<Response<v1::FoldJournalsResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        let tables = request.table_ids.into_iter().map(TableId).collect();
        let longest = Duration::from_millis(request.longest_ms);
        let left = self.node.journals.until_folded(&self.node, &tables, longest).await;
        let left_table_ids = left.into_iter().map(|table| table.0).collect();
        Ok(Response::new(v1::FoldJournalsResponse { left_table_ids }))
    }

    async fn release_tables(
        &self,
        request: Request<v1::ReleaseTablesRequest>,
    ) -> Result<Response<v1::ReleaseTablesResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        for table in request.table_ids {
            self.node.pins.exported.raise(TableId(table), Hlc(request.ts));
        }
        Ok(Response::new(v1::ReleaseTablesResponse {}))
    }

    async fn export(
        &self,
        request: Request<v1::ExportRequest>,
    ) -> Result<Response<Self::ExportStream>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        let loss = self.dir.with_file_name(accepted_loss::FILE);
        if request.since_ts != 0 && accepted_loss::follows(&loss, Hlc(request.since_ts)) {
            let hint = "a server was started with --accept-loss after the parent backup: take a full backup";
            return Err(ApiError::new(Reason::TimestampOutOfRange, hint).into());
        }
        let permits = self.exports.take(&request.target)?;
        let pace = self.budget.transfers(request.rate_bytes, BACKUP_CORE_PARTS);
        let export = Export::check(Arc::clone(&self.node), request, pace)?;
        let (answers, out) = mpsc::channel(crate::limits::BACKUP_ANSWERS_WAITING);
        let dir = self.scratch("export");
        self.node.spawn(async move {
            export.run(dir, answers).await;
            drop(permits);
        });
        Ok(Response::new(ReceiverStream::new(out)))
    }

    async fn import(
        &self,
        request: Request<v1::ImportRequest>,
    ) -> Result<Response<Self::ImportStream>, Status> {
        let request = request.into_inner();
        self.check_caller(&request.cluster_id).await?;
        let permits = self.imports.take(&request.target)?;
        let pace = self.budget.transfers(request.rate_bytes, RESTORE_CORE_PARTS);
        let import = Import::check(Arc::clone(&self.node), Arc::clone(&self.replicas), request, pace)?;
        let (answers, out) = mpsc::channel(crate::limits::BACKUP_ANSWERS_WAITING);
        let dir = self.scratch("import");
        self.node.spawn(async move {
            import.run(dir, answers).await;
            drop(permits);
        });
        Ok(Response::new(ReceiverStream::new(out)))
    }
}

impl Backups {
    /// A service whose files stand in `dir` while they are on their way.
    #[must_use]
    pub fn new(node: Arc<Node>, (replicas, oplog): (Arc<ReplicaRecords>, Arc<Oplog>), dir: PathBuf) -> Self {
        Self {
            oplog,
            roster: KeptRoster::default(),
            delivery: Arc::new(Delivery::new(Arc::clone(&node))),
            node,
            dir,
            exports: permits::Permits::new(crate::limits::BACKUP_EXPORTS_MAX),
            imports: permits::Permits::new(crate::limits::BACKUP_IMPORTS_MAX),
            next: AtomicU64::new(0),
            budget: Budget::default(),
            replicas,
        }
    }

    /// Removes staged files that are no longer needed, for as long as the server runs.
    pub fn clear_staged(&self) -> impl Future<Output = ()> + use<> {
        replay::clear_staged(Arc::clone(&self.node), self.dir.join(STAGED))
    }

    /// Another cluster's master reached us by a wrong address; and one that stops begins nothing.
    async fn check_caller(&self, cluster_id: &str) -> Result<(), ApiError> {
        // The master may ask before its answer to the registration is taken in here.
        let registers = async {
            while self.node.peers.identity().is_none() {
                sleep(crate::limits::REGISTERED_LOOK_EVERY).await;
            }
        };
        let _ = timeout(crate::limits::REGISTERED_WITHIN, registers).await;
        let own = self.node.peers.identity().ok_or_else(|| {
            ApiError::new(Reason::Unavailable, "this server has not registered with a master yet: try again")
        })?;
        if own.cluster_id != cluster_id {
            let hint = format!("this server belongs to cluster {}: fetch the route again", own.cluster_id);
            return Err(ApiError::new(Reason::WrongCluster, hint));
        }
        match self.node.stopping.load(Ordering::Relaxed) {
            true => Err(ApiError::new(Reason::Draining, "this server is stopping: ask another one")),
            false => Ok(()),
        }
    }

    fn scratch(&self, what: &str) -> PathBuf {
        self.dir.join(format!("{what}-{}", self.next.fetch_add(1, Ordering::Relaxed)))
    }
}

/// Whether a name is that of a directory of files on their way.
pub fn is_on_its_way(name: &str) -> bool {
    let number = name.strip_prefix("export-").or_else(|| name.strip_prefix("import-"));
    number.is_some_and(|number| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()))
}
