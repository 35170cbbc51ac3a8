//! `VerifyService`: compares the copies of a tablet for people. `DigestService`: digests of a copy here, for
//! the server or the master that compares. The work is in `scrub/`.

use super::rights::table_name;
use crate::copies::scrub::{Compared, Comparison, Scrub, limits};
use crate::storage::store::digest::{LookSpec, Sight};
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, ServerId, TableId, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_kernel::scrub::Finding;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::convert::non_empty;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::digest_service_server::DigestService;
use ebla_proto::v1::verify_service_server::VerifyService;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// `VerifyService`.
pub struct Verify {
    /// The scrubs of the server behind it.
    pub scrub: Arc<Scrub>,
    permits: Arc<Semaphore>,
}

/// `DigestService`.
pub struct Digest {
    /// The scrubs of the server behind it.
    pub scrub: Arc<Scrub>,
}

type Answers = mpsc::Sender<Result<v1::VerifyTabletResponse, Status>>;

impl Verify {
    /// The service of a server.
    #[must_use]
    pub fn new(scrub: Arc<Scrub>) -> Self {
        Self { scrub, permits: Arc::new(Semaphore::new(limits::VERIFIES_MAX)) }
    }
}

#[ebla_service::service]
impl VerifyService for Verify {
    type VerifyTabletStream = ReceiverStream<Result<v1::VerifyTabletResponse, Status>>;

    async fn verify_tablet(
        &self,
        request: Request<v1::VerifyTabletRequest>,
    ) -> Result<Response<Self::VerifyTabletStream>, Status> {
        let caller = Caller::of(&request)?;
        let request = request.into_inner();
        let (node, id) = (&self.scrub.node, request.tablet_id);
        let tablet = node.directory.load().tablet(TabletId(id)).map(Arc::clone);
        let tablet = tablet.ok_or_else(|| {
            let hint = format!("this server no longer has tablet {id}: fetch the route again");
            ApiError::new(Reason::NotLeader, hint).with("tablet", id)
        })?;
        let routes = node.routes.now();
        let table = Object::Table(table_name(&routes, tablet.table), Keys::Range(&tablet.range));
        caller.check(Action::Operate, table)?;
        let own = node.peers.identity().map_or(0, |own| own.run.server.0);
        if request.replace_on_server_id == own && own != 0 {
            let hint = format!(
                "server {own} leads tablet {id}: let another one lead first, with `ebla tablet transfer-leader`"
            );
            return Err(ApiError::new(Reason::BadRequest, hint).into());
        }
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let hint = "this server already compares its maximum of tablets: try again when one is done";
            ApiError::new(Reason::Overloaded, hint)
        })?;
        let comparison = Comparison::begin(&self.scrub, tablet)?;
        let chosen = request.replace_on_server_id;
        if chosen != 0 && !comparison.found().any(|copy| copy.server.0 == chosen) {
            let hint = format!(
                "tablet {id} has no copy on server {chosen}: `ebla tablet describe {id}` shows its copies"
            );
            return Err(ApiError::new(Reason::BadRequest, hint).into());
        }
        let (answers, out) = mpsc::channel(1);
        self.scrub.node.spawn(async move {
            let ended = run(comparison, &request, &answers).await;
            // The client may have gone.
            let _ = answers.send(ended.map_err(Status::from)).await;
            drop(permit);
        });
        Ok(Response::new(ReceiverStream::new(out)))
    }
}

/// Compares a whole tablet, and says how far it is.
async fn run(
    mut comparison: Comparison,
    request: &v1::VerifyTabletRequest,
    answers: &Answers,
) -> Result<v1::VerifyTabletResponse, ApiError> {
    let mut said = Instant::now();
    while comparison.step().await?.is_some() {
        if answers.is_closed() {
            break;
        }
        if said.elapsed() >= limits::SAY_EVERY {
            said = Instant::now();
            // A slow listener is told the next time.
            let _ = answers.try_send(Ok(progress(&comparison)));
        }
    }
    let chosen = Some(ServerId(request.replace_on_server_id)).filter(|server| server.0 != 0);
    let is_left = answers.is_closed() || request.only_look;
    let replaced = if is_left { BTreeSet::new() } else { comparison.replace(chosen).await };
    let copies = comparison.found().map(|copy| copy_to_wire(copy, replaced.contains(&copy.replica)));
    Ok(v1::VerifyTabletResponse { copies: copies.collect(), done: true, ..progress(&comparison) })
}

fn progress(comparison: &Comparison) -> v1::VerifyTabletResponse {
    let (rows, bytes) = comparison.progress();
    v1::VerifyTabletResponse { rows, bytes, ..v1::VerifyTabletResponse::default() }
}

fn copy_to_wire(copy: &Compared, replaced: bool) -> v1::VerifiedCopy {
    let state = match copy.state {
        Finding::Equal => v1::CopyState::Equal,
        Finding::NotCompared => v1::CopyState::NotCompared,
        Finding::Undecided => v1::CopyState::Undecided,
        Finding::Outvoted => v1::CopyState::Outvoted,
        Finding::Unreadable => v1::CopyState::Unreadable,
    };
    v1::VerifiedCopy {
        replica_id: copy.replica.0,
        server_id: copy.server.0,
        state: state.into(),
        ranges: copy.ranges.iter().map(range_to_wire).collect(),
        detail: copy.detail.clone(),
        replaced,
    }
}

fn range_to_wire(range: &KeyRange) -> v1::DamagedRange {
    v1::DamagedRange { start: range.start().clone(), end: range.end().cloned().unwrap_or_default() }
}

/// The range of a request, and the copy that has it.
fn covered(
    tablet: Option<Arc<TabletHandle>>,
    start: Bytes,
    end: Bytes,
) -> Result<(KeyRange, Arc<TabletHandle>), ApiError> {
    let range = KeyRange::new(start, non_empty(end)).ok();
    let known = range.zip(tablet).filter(|(range, tablet)| tablet.range.covers(range));
    known.ok_or_else(|| {
        ApiError::new(Reason::StaleRoute, "its server no longer has this copy with these keys")
    })
}

#[ebla_service::service]
impl DigestService for Digest {
    async fn digest_range(
        &self,
        request: Request<v1::DigestRangeRequest>,
    ) -> Result<Response<v1::DigestRangeResponse>, Status> {
        let request = request.into_inner();
        let node = &self.scrub.node;
        node.peers.check_greeting(&request.greeting.unwrap_or_default())?;
        let tablet = node.directory.load().tablet(TabletId(request.tablet_id)).map(Arc::clone);
        let tablet = tablet.filter(|tablet| tablet.replica == ReplicaId(request.replica_id));
        let (range, tablet) = covered(tablet, request.start, request.end)?;
        let response = match self.scrub.look(&tablet, &range, Hlc(request.at_ts), u64::MAX).await? {
            Sight::Rows(seen) => v1::DigestRangeResponse {
                rows: seen.digest.rows,
                hash: seen.digest.hash.to_be_bytes().to_vec().into(),
                damage: self.scrub.log_check.damage().unwrap_or_default(),
                ..v1::DigestRangeResponse::default()
            },
            Sight::Damaged { keys, what } => v1::DigestRangeResponse {
                damaged: Some(range_to_wire(&keys)),
                damage: what,
                ..v1::DigestRangeResponse::default()
            },
        };
        Ok(Response::new(response))
    }

    async fn digest_piece(
        &self,
        request: Request<v1::DigestPieceRequest>,
    ) -> Result<Response<v1::DigestPieceResponse>, Status> {
        let (request, node) = (request.into_inner(), &self.scrub.node);
        let is_own = node.peers.identity().is_some_and(|own| own.cluster_id == request.cluster_id);
        let tablet = node.directory.load().tablet(TabletId(request.tablet_id)).map(Arc::clone);
        let (range, tablet) = covered(tablet.filter(|_| is_own), request.start, request.end)?;
        let bytes_max = if request.may_end_early { limits::PIECE_BYTES } else { u64::MAX };
        let (hashed_as, at) = (TableId(request.as_table_id), Hlc(request.at_ts));
        let spec = LookSpec { table: tablet.table, hashed_as, range, at, bytes_max };
        match self.scrub.look_back(&tablet, spec).await? {
            Sight::Rows(seen) => Ok(Response::new(v1::DigestPieceResponse {
                rows: seen.digest.rows,
                hash: seen.digest.hash.to_be_bytes().to_vec().into(),
                next: seen.next.unwrap_or_default(),
            })),
            Sight::Damaged { what, .. } => Err(ApiError::new(Reason::Corrupt, what).into()),
        }
    }

    async fn compare_soon(
        &self,
        request: Request<v1::CompareSoonRequest>,
    ) -> Result<Response<v1::CompareSoonResponse>, Status> {
        let request = request.into_inner();
        self.scrub.node.peers.check_greeting(&request.greeting.unwrap_or_default())?;
        self.scrub.asked.put(TabletId(request.tablet_id), Duration::ZERO);
        Ok(Response::new(v1::CompareSoonResponse {}))
    }
}
