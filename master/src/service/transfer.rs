//! Transfer of a tablet's leadership: the order goes to the leader, the answer when the other
//! copy serves.

use super::Shared;
use super::answers::no_tablet;
use super::summary;
use crate::controller::{Event, Events};
use crate::limits::{CREATE_POLL, TRANSFER_LEADER_TIMEOUT, TRANSFER_ORDER_AGAIN};
use ebla_kernel::allocator::Space;
use ebla_kernel::ids::{ServerId, TabletId};
use ebla_kernel::meta::{Command, JobEnd, Origin, Reply, TransferJob, TransferRefusal};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{TabletSummary, TransferLeaderRequest, TransferLeaderResponse};
use std::time::Instant;
use tokio::sync::oneshot;

/// Hands leadership over and waits until it is taken up.
pub(super) async fn transfer_leader(
    shared: &Shared,
    events: &Events,
    request: TransferLeaderRequest,
) -> Result<TransferLeaderResponse, ApiError> {
    let (tablet, server) = (TabletId(request.tablet_id), ServerId(request.server_id));
    check_server(shared, tablet, server).await?;
    let transfer = TransferJob { tablet, from_server: leader(shared, tablet)?, to_server: server };
    order(shared, events, tablet, server).await??;
    end_automatic_job(shared, tablet).await;
    let (start, started_ms) = (Instant::now(), shared.now_ms());
    let mut ordered = Instant::now();
    loop {
        if let Some(tablet) = served(shared, tablet, server)? {
            let job_id = record(shared, transfer, started_ms).await;
            return Ok(TransferLeaderResponse { tablet: Some(tablet), job_id });
        }
        if !shared.role().leading {
            let hint = format!(
                "the master is no longer the leader: `ebla tablet describe {}` shows whether the handover \
                 succeeded",
                tablet.0
            );
            return Err(ApiError::new(Reason::Unavailable, hint).indefinite());
        }
        if start.elapsed() > TRANSFER_LEADER_TIMEOUT {
            return Err(not_yet(tablet, server));
        }
        if ordered.elapsed() > TRANSFER_ORDER_AGAIN {
            // The order, or its carrier, may have been lost. What refuses it now passes, or
            // the limit does.
            let _ = order(shared, events, tablet, server).await?;
            ordered = Instant::now();
        }
        tokio::time::sleep(CREATE_POLL).await;
    }
}

/// Refuses what [`transfer_leader`] would refuse now.
pub(super) async fn check(
    shared: &Shared,
    events: &Events,
    request: TransferLeaderRequest,
) -> Result<(), ApiError> {
    let (tablet, server) = (TabletId(request.tablet_id), ServerId(request.server_id));
    check_server(shared, tablet, server).await?;
    leader(shared, tablet)?;
    let (answer, answered) = oneshot::channel();
    events.send(Event::CheckTransfer { tablet, server, answer }).await.map_err(|_| shared.not_leader())?;
    Ok(answered.await.map_err(|_| shared.not_leader())??)
}

/// Refuses a server that could not keep the leadership.
async fn check_server(shared: &Shared, tablet: TabletId, server: ServerId) -> Result<(), ApiError> {
    shared.confirm_leading().await?;
    let can_read = shared.keys.check_leader(&shared.raft.view().state(), tablet, server);
    can_read.map_err(|why| ApiError::new(Reason::NotTransferable, why))?;
    if shared.liveness.slowness.is_slow(server) {
        let hint = format!("server {} is slow and would hand over at once: see `ebla status`", server.0);
        return Err(ApiError::new(Reason::NotTransferable, hint));
    }
    if shared.liveness.health(server).disk.space() == Space::Full {
        let hint = format!(
            "the disk of server {} is almost full, so it would hand over at once: see `ebla status`",
            server.0
        );
        return Err(ApiError::new(Reason::NotTransferable, hint));
    }
    Ok(())
}

/// The server that leads now.
fn leader(shared: &Shared, id: TabletId) -> Result<Option<ServerId>, ApiError> {
    let state = shared.raft.view().state();
    let tablet = state.tablet(id).ok_or_else(|| no_tablet(&state, id))?;
    Ok(tablet.leader.map(|leader| leader.server))
}

/// Cancels an automatic job of the tablet, because the operator's wish goes first. A job past its commit
/// point continues, and another leader does not disturb it.
async fn end_automatic_job(shared: &Shared, tablet: TabletId) {
    let job = shared.raft.view().state().job_of(tablet).map(|job| (job.id, job.origin));
    if let Some((job, Origin::Automatic)) = job {
        let (end, time_ms) = (JobEnd::Cancelled, shared.now_ms());
        // It may have ended meanwhile.
        let _ = shared.raft.propose(Command::EndJob { job, attempt: None, end, time_ms }).await;
    }
}

/// Records that leadership was handed over, and returns the number of that job; 0 if the masters could not
/// record it.
async fn record(shared: &Shared, transfer: TransferJob, started_ms: u64) -> u64 {
    let command = Command::RecordTransfer { transfer, started_ms, ended_ms: shared.now_ms() };
    match shared.raft.propose(command).await {
        Ok(Reply::Job(job)) => job.id.0,
        Ok(_) | Err(_) => 0,
    }
}

async fn order(
    shared: &Shared,
    events: &Events,
    tablet: TabletId,
    server: ServerId,
) -> Result<Result<(), TransferRefusal>, ApiError> {
    let (answer, answered) = oneshot::channel();
    let event = Event::Transfer { tablet, server, answer };
    events.send(event).await.map_err(|_| shared.not_leader())?;
    answered.await.map_err(|_| shared.not_leader())
}

/// The tablet, once `server` reports that its copy serves.
fn served(shared: &Shared, id: TabletId, server: ServerId) -> Result<Option<TabletSummary>, ApiError> {
    let state = shared.raft.view().state();
    let tablet = state.tablet(id).ok_or_else(|| no_tablet(&state, id))?;
    let leads = tablet.leader.is_some_and(|leader| leader.server == server);
    let serves = leads && shared.liveness.count_reported(std::iter::once(tablet)) == 1;
    Ok(serves.then(|| summary::tablet(shared, &state, tablet)))
}

fn not_yet(tablet: TabletId, server: ServerId) -> ApiError {
    let hint = format!(
        "server {} did not take over the leadership of tablet {} within {TRANSFER_LEADER_TIMEOUT:?}: see `ebla tablet describe {}` and try again",
        server.0, tablet.0, tablet.0
    );
    ApiError::new(Reason::TimedOut, hint)
}
