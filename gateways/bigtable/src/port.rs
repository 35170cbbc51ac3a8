//! The port: HTTP/2 connections, and the two services behind them.

use crate::admin::Admin;
use crate::caller::Cluster;
use crate::data::Data;
use crate::limits::{
    BODY_TIMEOUT, KEEPALIVE_INTERVAL, REQUEST_BYTES_MAX, REQUESTS_BYTES_MAX, SHORT_BYTES, STREAMS_MAX,
    WINDOW_BYTES,
};
use crate::wire::admin::bigtable_table_admin_server::BigtableTableAdminServer;
use crate::wire::data::bigtable_server::BigtableServer;
use bytes::Bytes;
use ebla_gateway::{Budget, ConnectionLimit, Incoming, Port, Reservation};
use ebla_tls::Transport;
use futures::future::{Either, ready};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming as Body};
use hyper::server::conn::http2::Builder;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::service::Routes;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Serves the API on `listener` until the port is stopped. With `needs_tls`, only programs of this machine may connect
/// without it.
#[must_use]
pub fn start(
    listener: TcpListener,
    limit: ConnectionLimit,
    cluster: Cluster,
    transport: Transport,
    needs_tls: bool,
) -> Port {
    let cluster = Arc::new(cluster);
    let data =
        BigtableServer::new(Data::new(Arc::clone(&cluster))).max_decoding_message_size(REQUEST_BYTES_MAX);
    let routes = Routes::new(data).add_service(BigtableTableAdminServer::new(Admin(cluster))).prepare();
    let budget = Budget::new(REQUESTS_BYTES_MAX);
    Port::start(listener, "bigtable", limit, move |incoming| {
        attend(incoming, transport.clone(), (routes.clone(), budget.clone()), needs_tls)
    })
}

async fn attend(
    incoming: Incoming,
    transport: Transport,
    (routes, budget): (Routes, Budget),
    needs_tls: bool,
) -> Result<(), BoxError> {
    let (is_local, mut stop) = (incoming.address.ip().to_canonical().is_loopback(), incoming.stop_signal());
    let connection = incoming.handshake_for(&transport, Some(b"h2")).await?;
    let lacks_tls = needs_tls && connection.is_plain() && !is_local;
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(move |request: hyper::Request<Body>| {
        let refusal = match lacks_tls {
            true => Some(Status::unauthenticated("this port needs TLS: connect through `ebla bigtable`")),
            false => unserved(request.uri().path()),
        };
        match refusal {
            Some(status) => Either::Left(ready(Ok(status.into_http()))),
            None => {
                // The memory stays reserved until the call has its answer, and while it keeps its extensions.
                let reservation = Arc::new(Mutex::new(None));
                let mut request = request.map(|body| within(budget.clone(), Arc::clone(&reservation), body));
                request.extensions_mut().insert(Arc::clone(&reservation));
                Either::Right(routes.call(request).inspect(move |_| drop(reservation)).boxed())
            }
        }
    });
    let mut http = Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new()).keep_alive_interval(KEEPALIVE_INTERVAL).max_concurrent_streams(STREAMS_MAX);
    http.initial_stream_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
    let mut serving = pin!(http.serve_connection(TokioIo::new(connection), service));
    tokio::select! {
        served = &mut serving => return Ok(served?),
        () = stop.requested() => serving.as_mut().graceful_shutdown(),
    }
    Ok(serving.await?)
}

/// A request's body that fails when it does not fit the budget, or takes too long.
fn within(budget: Budget, reservation: Arc<Mutex<Reservation>>, body: Body) -> tonic::body::Body {
    let (mut bytes, deadline) = (0, Instant::now() + BODY_TIMEOUT);
    let in_time = stream::try_unfold(body.into_data_stream(), move |mut parts| async move {
        let late = |_| Status::deadline_exceeded("the request did not arrive in time: send less at once");
        let part = timeout_at(deadline, parts.try_next()).await.map_err(late)?;
        Ok(part.map_err(|error| Status::from_error(error.into()))?.map(|part| (part, parts)))
    });
    let frames = in_time.map(move |part: Result<Bytes, Status>| {
        let part = part?;
        bytes += part.len();
        if bytes > SHORT_BYTES {
            let reservation = &mut reservation.lock().unwrap_or_else(PoisonError::into_inner);
            budget.reserve(reservation, bytes).map_err(|error| Status::unavailable(error.to_string()))?;
        }
        Ok::<_, Status>(Frame::data(part))
    });
    tonic::body::Body::new(StreamBody::new(frames))
}

/// The refusal of a call for which Ebla has something else. All other unknown calls are `UNIMPLEMENTED`, too.
fn unserved(path: &str) -> Option<Status> {
    let hint = if ["Backup", "Snapshot", "RestoreTable"].iter().any(|word| path.contains(word)) {
        "Ebla does not serve Bigtable's backups: use `ebla backup`"
    } else if path.contains("ChangeStream") {
        "Ebla does not serve Bigtable's change streams: use `ebla watch`"
    } else if path.contains("InstanceAdmin") {
        "Ebla has no instance admin API: instances need no creation, so create tables in any instance"
    } else {
        return None;
    };
    Some(Status::unimplemented(hint))
}
