//! Serves the HTTP/2 connections of gRPC clients.
//!
//! tonic's own server gives each call a task, a router and five layers. Those cost more than a get. Here the calls of
//! `KvService` skip the router, and a get that waits for nothing is answered in the task of its connection.

use super::answer_body::{AnswerBody, ConnectionBacklog};
use super::limits::{CONNECTION_WINDOW_BYTES, REQUEST_FRAME_BYTES, RESET_PATIENCE, STREAM_WINDOW_BYTES};
use super::requests::ConnectionInflow;
use crate::host::backlog::{Backlog, evictable};
use crate::host::intake::Intake;
use crate::limits::KEEPALIVE_INTERVAL;
use ebla_proto::access::{Call, Needs};
use ebla_proto::clock::grpc_timeout;
use ebla_proto::previous_release::forward;
use ebla_tls::limits::EARLY_RESETS_MAX;
use ebla_tls::{Connection, Connections, OneTask};
use futures::future::{AbortHandle, Abortable};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use hyper::body::Incoming;
use hyper::header::HeaderName;
use hyper::rt::Executor;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;

const KV_SERVICE: &str = "/ebla.v1.KvService/";

static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Streams that have their own bounds, and cannot resume without a loss: a reset would drop messages, or count as a
/// failed delivery. A gateway's subscriptions are charged one by one.
const NEVER_EVICTED: [&str; 4] = [
    "/ebla.v1.LogService/Consume",
    "/ebla.v1.RoomService/",
    "/ebla.v1.SubscriptionService/",
    "/ebla.v1.WaitService/",
];

/// Generated services behind the gate. They are always ready.
pub(super) trait Grpc:
    Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send> + Clone + Send + 'static
{
}

impl<S> Grpc for S where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static
{
}

/// Takes connections until `ended`, and then waits for their calls.
pub(super) async fn serve(
    connections: Connections,
    services: (impl Grpc, impl Grpc),
    (backlog, intake): (Arc<Backlog>, Arc<Intake>),
    ended: impl Future,
) {
    let ending = watch::Sender::new(());
    let mut connections = pin!(connections.take_until(ended));
    while let Some(connection) = connections.next().await {
        // Why one was lost stands in the log already.
        let Ok(connection) = connection else { continue };
        let (close, closed) = AbortHandle::new_pair();
        let calls = Calls(Arc::new(CallsState { is_get: AtomicBool::new(false), close }));
        let backlog = ConnectionBacklog::new(Arc::clone(&backlog));
        let inflow = ConnectionInflow::new(Arc::clone(&intake));
        let running = run(connection, services.clone(), (calls, backlog, inflow), ending.subscribe());
        // A connection wakes itself for each answer. In `OneTask`, that wakes no other thread.
        OneTask::default().execute(Abortable::new(running, closed).map(drop).boxed());
    }
    ending.send_replace(());
    ending.closed().await;
}

async fn run(
    connection: Connection,
    services: (impl Grpc, impl Grpc),
    (calls, backlog, inflow): (Calls, ConnectionBacklog, ConnectionInflow),
    mut ending: watch::Receiver<()>,
) {
    let (peer, state, services) = (connection.peer().clone(), Arc::clone(&calls.0), Mutex::new(services));
    let dispatch = service_fn(move |request: Request<Incoming>| {
        let (kv, others) = &mut *services.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut request, as_called) = forward(request.map(Body::new));
        request.extensions_mut().insert(peer.clone());
        let method = request.uri().path().strip_prefix(KV_SERVICE);
        let (is_kv, is_get) = (method.is_some(), method == Some("Get"));
        state.is_get.store(is_get, Relaxed);
        if !is_get {
            request.extensions_mut().insert(inflow.clone());
        }
        let backlog = (is_kv || is_charged(request.uri().path())).then(|| backlog.clone());
        let limit = request.headers().get(&GRPC_TIMEOUT).and_then(|value| grpc_timeout(value.to_str().ok()?));
        let response =
            if is_kv { kv.call(request).left_future() } else { others.call(request).right_future() };
        respond(response.map_ok(as_called), limit, backlog)
    });
    let mut serving = Builder::new(calls)
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(None)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        .max_local_error_reset_streams(None)
        .max_frame_size(REQUEST_FRAME_BYTES)
        .auto_date_header(false)
        .serve_connection(TokioIo::new(connection), dispatch);
    let end = tokio::select! {
        biased;
        end = &mut serving => end,
        _ = ending.changed() => {
            std::pin::Pin::new(&mut serving).graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = end {
        tracing::debug!(%error, "a gRPC connection has broken");
    }
}

/// Whether the answers of a call are charged to the backlog. Those for other servers and for the cluster's operators
/// are not: they are few, and cannot resume.
fn is_charged(path: &str) -> bool {
    Call::find(path).is_some_and(|call| !matches!(call.needs, Needs::Cluster(_)))
        && !NEVER_EVICTED.iter().any(|exempt| path.starts_with(exempt))
}

/// As in tonic's server, `limit` bounds the time until the response begins, and the status is `CANCELLED`.
async fn respond(
    response: impl Future<Output = Result<Response<Body>, Infallible>>,
    limit: Option<Duration>,
    backlog: Option<ConnectionBacklog>,
) -> Result<Response<AnswerBody>, Infallible> {
    let expired = |_| Ok(Status::cancelled("Timeout expired").into_http());
    let response = match limit {
        None => response.await?,
        Some(limit) => timeout(limit, response).await.unwrap_or_else(expired)?,
    };
    Ok(response.map(|body| AnswerBody::new(body, backlog)))
}

/// Runs the calls of one connection.
#[derive(Clone)]
struct Calls(Arc<CallsState>);

struct CallsState {
    /// Describes the call that was dispatched last. hyper hands that over next.
    is_get: AtomicBool,
    /// Closes the connection.
    close: AbortHandle,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Calls {
    fn execute(&self, call: F) {
        let close = self.0.close.clone();
        let call = async move {
            // The call is dropped with this statement, which resets an unfinished stream.
            let end = evictable(pin!(call)).await;
            if let Err(account) = end
                && timeout(RESET_PATIENCE, poll_fn(|context| account.poll_empty(context))).await.is_err()
            {
                close.abort();
            }
        };
        if !self.0.is_get.load(Relaxed) {
            return drop(tokio::spawn(call));
        }
        let mut call = Box::pin(call);
        if (&mut call).now_or_never().is_none() {
            tokio::spawn(call);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_is_cancelled_at_its_grpc_timeout() {
        let response = respond(std::future::pending(), grpc_timeout("1m"), None).await.unwrap();
        assert_eq!(Status::from_header_map(response.headers()).unwrap().code(), tonic::Code::Cancelled);
        assert_eq!(["", "S", "1", "-1S", "1ä"].map(grpc_timeout), [None; 5]);
    }

    #[test]
    fn other_servers_operators_and_consumers_are_never_evicted() {
        assert!(is_charged("/ebla.v1.LogService/Read"));
        assert!(!is_charged("/ebla.v1.LogService/Consume"));
        assert!(!is_charged("/ebla.v1.BootstrapService/Bootstrap"));
        assert!(!is_charged("/ebla.v1.MetadataService/GetMetadata"));
    }
}
