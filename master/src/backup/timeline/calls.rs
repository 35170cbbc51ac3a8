//! Calls to tablet servers that repeat every second, on connections that stay.

use super::super::servers::{client, cluster_id, connected};
use super::limits::{ANNOUNCE_TIMEOUT, SERVER_SILENCE};
use crate::limits::CONTROL_MESSAGE_BYTES_MAX;
use crate::service::Shared;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::State;
use ebla_proto::access::Line;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::backup_service_client::BackupServiceClient;
use ebla_proto::v1::{AnnounceRequest, Publication};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};

pub(super) type Client = BackupServiceClient<Line>;

/// The connections whose last call has not failed.
#[derive(Default)]
pub(super) struct Clients(Mutex<BTreeMap<ServerId, Client>>);

fn clients(shared: &Shared) -> MutexGuard<'_, BTreeMap<ServerId, Client>> {
    shared.backups.timelines.clients.0.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes a call. Its error names the server.
async fn call<T, F>(shared: &Shared, server: ServerId, work: impl FnOnce(Client) -> F) -> Result<T, ApiError>
where
    F: Future<Output = Result<T, Status>>,
{
    // A call that is given up does not put it back either.
    let known = clients(shared).remove(&server);
    let client = match known {
        Some(client) => client,
        None => client(shared, server).await.map_err(|why| ApiError::new(Reason::Unavailable, why))?,
    };
    let answer = work(client.clone().max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX)).await.map_err(
        |status| {
            let error = ApiError::from_status(&status);
            ApiError::new(error.reason, format!("server {}: {}", server.0, error.message))
        },
    )?;
    clients(shared).insert(server, client);
    Ok(answer)
}

/// Follows a stream until `is_last` accepts a message, or fails.
pub(super) async fn stream<T, F>(
    shared: &Shared,
    server: ServerId,
    begin: impl FnOnce(Client) -> F,
    mut is_last: impl FnMut(&T) -> Result<bool, ApiError>,
) -> Result<T, ApiError>
where
    F: Future<Output = Result<Response<Streaming<T>>, Status>>,
{
    let silent = || Status::from(ApiError::new(Reason::Unavailable, "it does not answer: see `ebla status`"));
    let follow = |client| async move {
        let mut stream = timeout(SERVER_SILENCE, begin(client)).await.map_err(|_| silent())??.into_inner();
        loop {
            let said =
                timeout(SERVER_SILENCE, stream.message()).await.map_err(|_| silent())??.ok_or_else(silent)?;
            if is_last(&said)? {
                return Ok(said);
            }
        }
    };
    call(shared, server, follow).await
}

/// What servers need to know of a standby.
pub(crate) fn publication(state: &State) -> Publication {
    let (applied_ts, map_version) =
        state.archive().standby.as_ref().map_or((0, 0), |it| (it.applied.0, it.defined));
    Publication { applied_ts, map_version, index: state.applied() }
}

/// Lets the connected servers learn the present metadata. Gives one that has not confirmed it.
pub(super) async fn announce(shared: &Shared) -> Option<ServerId> {
    let cluster_id = cluster_id(shared);
    let request = {
        let state = shared.raft.view().state();
        AnnounceRequest { cluster_id, map_version: state.version(), publication: Some(publication(&state)) }
    };
    let tell = |server| {
        let request = request.clone();
        let told = call(shared, server, |mut client| async move { client.announce(request).await });
        async move { (!matches!(timeout(ANNOUNCE_TIMEOUT, told).await, Ok(Ok(_)))).then_some(server) }
    };
    join_all(connected(shared).into_iter().map(tell)).await.into_iter().flatten().next()
}
