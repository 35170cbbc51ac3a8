//! Serves the HTTP/2 connections of gRPC clients.
//!
//! tonic's own server gives each call a task, a router and five layers. Those cost more than a get. Here the calls of
//! `KvService` skip the router, and a get that waits for nothing is answered in the task of its connection.

use super::limits::{CONNECTION_WINDOW_BYTES, EARLY_RESETS_MAX};
use crate::limits::KEEPALIVE_INTERVAL;
use ebla_proto::message::WIRE_FRAME_BYTES;
use ebla_tls::{Connection, Connections, OneTask};
use futures::{FutureExt as _, StreamExt as _};
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::Service;

const KV_SERVICE: &str = "/ebla.v1.KvService/";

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
pub(super) async fn serve(connections: Connections, kv: impl Grpc, others: impl Grpc, ended: impl Future) {
    let ending = watch::Sender::new(());
    let mut connections = pin!(connections.take_until(ended));
    while let Some(connection) = connections.next().await {
        // Why one was lost stands in the log already.
        let Ok(connection) = connection else { continue };
        // A connection wakes itself for each answer. In `OneTask`, that wakes no other thread.
        OneTask::default().execute(run(connection, kv.clone(), others.clone(), ending.subscribe()).boxed());
    }
    ending.send_replace(());
    ending.closed().await;
}

async fn run(connection: Connection, kv: impl Grpc, others: impl Grpc, mut ending: watch::Receiver<()>) {
    let (peer, calls, services) = (connection.peer().clone(), Calls::default(), Mutex::new((kv, others)));
    let is_get = Arc::clone(&calls.is_get);
    let dispatch = service_fn(move |request: Request<Incoming>| {
        let (kv, others) = &mut *services.lock().unwrap_or_else(PoisonError::into_inner);
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(peer.clone());
        let method = request.uri().path().strip_prefix(KV_SERVICE);
        is_get.store(method == Some("Get"), Relaxed);
        if method.is_some() { kv.call(request).left_future() } else { others.call(request).right_future() }
    });
    let mut serving = Builder::new(calls)
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(None)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        .max_local_error_reset_streams(None)
        .max_frame_size(WIRE_FRAME_BYTES)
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

/// Runs the calls of one connection.
#[derive(Clone, Default)]
struct Calls {
    /// Describes the call that was dispatched last. hyper hands that over next.
    is_get: Arc<AtomicBool>,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Calls {
    fn execute(&self, call: F) {
        if !self.is_get.load(Relaxed) {
            return drop(tokio::spawn(call));
        }
        let mut call = Box::pin(call);
        if (&mut call).now_or_never().is_none() {
            tokio::spawn(call);
        }
    }
}
