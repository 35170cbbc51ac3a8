//! A server's part of a round: the versions in (S, T] of the tablets that it leads, in one file (y2, y3).
//!
//! It appends nothing to any log. It neither reads nor waits for a tablet without an entry above S.

use super::limits::{ROUND_PATIENCE, SAFE_LOOK_EVERY};
use super::round_files::RoundFiles;
use super::round_versions::{Wanted, Window};
use super::work::{Answers, Stop, open_repository};
use crate::copies::resume::map::outdate_stored;
use crate::request::Node;
use crate::storage::oplog::Oplog;
use crate::storage::replica_records::ReplicaRecords;
use crate::tablet::routes::Routes;
use crate::tablet::tablets::{Directory, TabletHandle};
use ebla_backup::Moved;
use ebla_kernel::backup::round::{DemotedLeader, LeaderView};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, TableId, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::non_empty;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{ExportRoundRequest, ExportRoundResponse, RoundOrder};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// The orders that the master repeats by their name.
#[derive(Default)]
pub(super) struct KeptRoster(Mutex<(String, Arc<[RoundOrder]>)>);

impl KeptRoster {
    /// Takes the orders out of a request, or gives those that it names.
    pub(super) fn orders(&self, request: &mut ExportRoundRequest) -> Result<Arc<[RoundOrder]>, ApiError> {
        let orders: Arc<[_]> = std::mem::take(&mut request.orders).into();
        if request.roster.is_empty() {
            return Ok(orders);
        }
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !orders.is_empty() {
            *kept = (request.roster.clone(), orders);
        }
        let unknown = || ApiError::new(Reason::StaleRoute, "this server has other orders: send them again");
        (kept.0 == request.roster).then(|| Arc::clone(&kept.1)).ok_or_else(unknown)
    }
}

/// A request of the leading master.
pub(super) struct RoundExport {
    pub node: Arc<Node>,
    pub oplog: Arc<Oplog>,
    pub replicas: Arc<ReplicaRecords>,
    pub request: ExportRoundRequest,
    pub orders: Arc<[RoundOrder]>,
    pub dir: PathBuf,
}

/// Records that the files do not cover an order.
fn fail(answer: &mut ExportRoundResponse, place: usize, error: ApiError) {
    answer.failed.push(place as u32);
    if answer.error.is_empty() {
        answer.error = error.message;
    }
}

impl RoundExport {
    /// Runs to the end, or until its caller is gone.
    pub(super) async fn run(self, answers: Answers<ExportRoundResponse>) {
        let moved = Moved::default();
        let so_far = || ExportRoundResponse { bytes: moved.get(), ..Default::default() };
        let exported = super::work::telling(&answers, so_far, self.export(moved.clone(), &answers)).await;
        super::work::answer(&answers, exported).await;
    }

    async fn export(
        self,
        moved: Moved,
        answers: &Answers<ExportRoundResponse>,
    ) -> Result<ExportRoundResponse, Stop> {
        let mut answer =
            ExportRoundResponse { done: true, is_quiet: self.request.is_demoting, ..Default::default() };
        let ready = self.await_leaders(&mut answer).await?;
        if ready.is_empty() {
            return Ok(answer);
        }
        let (repository, runtime, answers) =
            (open_repository(&self.request.target).await?, Handle::current(), answers.clone());
        let write = move || {
            let Self { node, oplog, replicas, request, dir, .. } = self;
            let window = Window {
                node: &node,
                oplog: &oplog,
                replicas: &replicas,
                since: Hlc(request.since_ts),
                ts: Hlc(request.ts),
            };
            let mut files = RoundFiles::new(runtime, (&repository, &request), dir, moved, answers);
            for (place, wanted) in ready {
                let table = wanted.tablet.table;
                match window.export(&wanted, &mut |version| files.add(table, version)) {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => {
                        answer
                            .collected_table_ids
                            .extend((error.reason == Reason::TimestampOutOfRange).then_some(table.0));
                        fail(&mut answer, place, error);
                    }
                    Err(stop) => return Err(stop),
                }
            }
            Ok(ExportRoundResponse { files: files.finish()?, ..answer })
        };
        tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(Stop::panicked(&error)))
    }

    /// Waits until the versions up to T are final. Gives the orders that may have some, with their places.
    async fn await_leaders(
        &self,
        answer: &mut ExportRoundResponse,
    ) -> Result<Vec<(usize, Wanted)>, ApiError> {
        let (Self { node, request, .. }, since) = (self, Hlc(self.request.since_ts));
        node.observe(Hlc(request.ts))?;
        // This persists a bound above T.
        node.present()?;
        let routes = node.routes.now();
        if request.is_demoting {
            node.routes.checked.drain().await;
            // A sole copy that restarts without masters must still refuse writes.
            outdate_stored(Arc::clone(node)).await?;
        }
        let full: BTreeSet<TableId> = request.full_table_ids.iter().copied().map(TableId).collect();
        let (directory, mut busy) = (node.directory.load_full(), Vec::new());
        for (place, order) in self.orders.iter().enumerate() {
            match led(&directory, order) {
                Ok(tablet)
                    if !request.is_demoting && !full.contains(&tablet.table) && is_idle(tablet, since) => {}
                Ok(tablet) => busy.push((place, order, tablet, full.contains(&tablet.table))),
                Err(error) => fail(answer, place, error),
            }
        }
        let waits = busy.iter().map(|(_, order, tablet, is_full)| self.await_final(order, tablet, *is_full));
        let mut ready = Vec::new();
        for (wanted, (place, _, tablet, _)) in join_all(waits).await.into_iter().zip(&busy) {
            answer.is_quiet = answer.is_quiet
                && demoted(&routes, tablet).is_quiet(request.demoted_version, Hlc(request.ts));
            match wanted {
                Ok(wanted) => ready.push((*place, wanted)),
                Err(error) => fail(answer, *place, error),
            }
        }
        Ok(ready)
    }

    async fn await_final(
        &self,
        order: &RoundOrder,
        tablet: &Arc<TabletHandle>,
        is_full: bool,
    ) -> Result<Wanted, ApiError> {
        let (node, ts) = (&self.node, Hlc(self.request.ts));
        let range = KeyRange::new(order.start.clone(), non_empty(order.end.clone())).ok();
        let range = range.filter(|range| tablet.range.covers(range)).ok_or_else(|| not_led(order))?;
        let wait = async {
            if self.request.is_demoting {
                node.barrier(tablet).await?;
            }
            node.reach(tablet, &range, ts).await?;
            // In this order: a prepare that is gone has its rows in the store.
            let (oldest_prepare, applied) = (tablet.oldest_prepare(&range), tablet.applied_seq());
            while !(LeaderView { applied, safe: tablet.held_by_survivors(), oldest_prepare }).is_final(ts) {
                sleep(SAFE_LOOK_EVERY).await;
            }
            // Another leader may have cut what was applied here.
            if tablet.serving() == Some(Epoch(order.epoch)) { Ok(applied) } else { Err(not_led(order)) }
        };
        let applied = timeout(ROUND_PATIENCE, wait).await.unwrap_or_else(|_| {
            let what = if tablet.oldest_prepare(&range).is_some_and(|prepared| prepared < ts) {
                "a transaction: see `ebla transaction list`"
            } else {
                "its copies: see `ebla status`"
            };
            Err(ApiError::new(Reason::TimedOut, format!("tablet {} waits for {what}", order.tablet_id)))
        })?;
        Ok(Wanted { tablet: Arc::clone(tablet), range, applied, is_full })
    }
}

fn led<'a>(directory: &'a Directory, order: &RoundOrder) -> Result<&'a Arc<TabletHandle>, ApiError> {
    let tablet = directory.tablet(TabletId(order.tablet_id));
    tablet.filter(|tablet| tablet.serving() == Some(Epoch(order.epoch))).ok_or_else(|| not_led(order))
}

/// Ask after the clock has passed T.
fn is_idle(tablet: &TabletHandle, since: Hlc) -> bool {
    !tablet.has_in_flight() && tablet.applied_ts() <= since && tablet.oldest_prepare(&tablet.range).is_none()
}

/// The prepare comes first: one that is gone has its rows in the store.
fn demoted(routes: &Routes, tablet: &TabletHandle) -> DemotedLeader {
    let table = routes.table_of(tablet.table);
    DemotedLeader {
        map_version: routes.version,
        refuses_writes: table.is_some_and(|table| table.mirror.is_some() || !table.role.takes_user_writes()),
        has_prepare: tablet.oldest_prepare(&tablet.range).is_some(),
        newest: tablet.newest_put(),
    }
}

fn not_led(order: &RoundOrder) -> ApiError {
    ApiError::new(
        Reason::NotLeader,
        format!("tablet {} has no leader that serves: see `ebla status`", order.tablet_id),
    )
}
