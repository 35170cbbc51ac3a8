//! Moves of copies, and what servers are wanted for, as operators ask for them.

use super::Shared;
use super::answers::unexpected;
use super::job::start;
use super::summary;
use ebla_kernel::ids::{ServerId, TabletId};
use ebla_kernel::meta::{Command, Reply, Wish};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::meta::duty;
use ebla_proto::v1::{MoveTabletRequest, MoveTabletResponse, SetServerDutyRequest, SetServerDutyResponse};

/// The job of a move.
pub(super) fn wish(shared: &Shared, request: MoveTabletRequest) -> Result<Wish, ApiError> {
    let (from, to) = (ServerId(request.from_server_id), ServerId(request.to_server_id));
    let is_known = shared.raft.view().state().server(to).is_some();
    if is_known && !shared.liveness.health(to).connected {
        let hint = format!("server {} is not connected: see `ebla server list`", to.0);
        return Err(ApiError::new(Reason::Unavailable, hint));
    }
    Ok(Wish::Move { tablet: TabletId(request.tablet_id), from, to })
}

/// Begins to move a copy.
pub(super) async fn move_tablet(
    shared: &Shared,
    request: MoveTabletRequest,
) -> Result<MoveTabletResponse, ApiError> {
    shared.confirm_leading().await?;
    Ok(MoveTabletResponse { job_id: start(shared, wish(shared, request)?).await?.id.0 })
}

/// Says what a server is wanted for.
pub(super) async fn set_duty(
    shared: &Shared,
    request: SetServerDutyRequest,
) -> Result<SetServerDutyResponse, ApiError> {
    shared.confirm_leading().await?;
    let (server, duty) = (ServerId(request.server_id), duty(request.duty)?);
    let is_connected = |other| shared.liveness.health(other).connected;
    shared.raft.view().state().check_duty(server, duty, is_connected)?;
    match shared.propose(Command::SetDuty { server, duty }).await? {
        Reply::Server(server) => {
            let state = shared.raft.view().state();
            Ok(SetServerDutyResponse { server: Some(summary::server(shared, &state, &server)) })
        }
        other => Err(unexpected(&other)),
    }
}
