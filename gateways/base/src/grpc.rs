//! A port for gRPC services: HTTP/2 connections whose requests share a budget.

use crate::budget::{Budget, Reservation};
use crate::connection::Incoming;
use crate::limits::{
    BODY_TIMEOUT, KEEPALIVE_INTERVAL, REQUESTS_BYTES_MAX, SHORT_BYTES, STREAMS_MAX, WINDOW_BYTES,
};
use crate::port::Port;
use bytes::Bytes;
use ebla_proto::previous_release::forward;
use ebla_tls::limits::EARLY_RESETS_MAX;
use ebla_tls::{ConnectionLimit, Transport};
use futures::future::{Either, ready};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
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
use tonic::metadata::MetadataMap;
use tonic::service::Routes;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The refusal of a path, if the gateway has a better one than `UNIMPLEMENTED`.
type Unserved = fn(&str) -> Option<Status>;

/// A port that is not served yet.
pub struct GrpcPort {
    listener: TcpListener,
    limit: ConnectionLimit,
    transport: Transport,
    needs_tls: bool,
}

impl GrpcPort {
    /// With `needs_tls`, only programs of this machine may connect without it.
    #[must_use]
    pub fn new(listener: TcpListener, limit: ConnectionLimit, transport: Transport, needs_tls: bool) -> Self {
        Self { listener, limit, transport, needs_tls }
    }

    /// Serves `routes` until the port is stopped.
    #[must_use]
    pub fn serve(self, protocol: &'static str, routes: Routes, unserved: Unserved) -> Port {
        let services = (routes.prepare(), Budget::new(REQUESTS_BYTES_MAX), unserved);
        Port::start(self.listener, protocol, self.limit, move |incoming| {
            attend(incoming, self.transport.clone(), services.clone(), self.needs_tls)
        })
    }
}

/// The access token of a call.
#[must_use]
pub fn bearer_token(headers: &MetadataMap) -> Option<String> {
    let (scheme, token) = headers.get("authorization")?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim().to_owned())
}

async fn attend(
    incoming: Incoming,
    transport: Transport,
    (routes, budget, unserved): (Routes, Budget, Unserved),
    needs_tls: bool,
) -> Result<(), BoxError> {
    let (is_local, mut stop) = (incoming.address.ip().to_canonical().is_loopback(), incoming.stop_signal());
    let connection = incoming.handshake_for(&transport, Some(b"h2")).await?;
    let lacks_tls = needs_tls && connection.is_plain() && !is_local;
    let routes = TowerToHyperService::new(routes);
    let service = service_fn(move |request: hyper::Request<Body>| {
        let refusal = match lacks_tls {
            true => Some(Status::unauthenticated(
                "this port needs TLS: connect with TLS, or through a gateway on your machine",
            )),
            false => unserved(request.uri().path()),
        };
        match refusal {
            Some(status) => Either::Left(ready(Ok(status.into_http()))),
            None => {
                // The memory stays reserved until the call has its answer, and while it keeps its extensions.
                let reservation = Arc::new(Mutex::new(None));
                let request = request.map(|body| within(budget.clone(), Arc::clone(&reservation), body));
                let (mut request, as_called) = forward(request);
                request.extensions_mut().insert(Arc::clone(&reservation));
                Either::Right(
                    routes.call(request).map_ok(as_called).inspect(move |_| drop(reservation)).boxed(),
                )
            }
        }
    });
    let mut http = Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new()).keep_alive_interval(KEEPALIVE_INTERVAL).max_concurrent_streams(STREAMS_MAX);
    http.initial_stream_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
    http.max_pending_accept_reset_streams(EARLY_RESETS_MAX);
    let mut serving = pin!(http.serve_connection(TokioIo::new(connection), service));
    tokio::select! {
        served = &mut serving => return Ok(served?),
        () = stop.requested() => serving.as_mut().graceful_shutdown(),
    }
    Ok(serving.await?)
}

/// A request's body that fails when one of its messages does not fit the budget, or takes too long. A stream may pause
/// between two messages.
fn within(budget: Budget, reservation: Arc<Mutex<Reservation>>, body: Body) -> tonic::body::Body {
    let state = (body.into_data_stream(), Framing::default(), None::<Instant>);
    let parts = stream::try_unfold(state, move |(mut parts, mut framing, deadline)| async move {
        let late = |_| Status::deadline_exceeded("the request did not arrive in time: send less at once");
        let part = match deadline {
            Some(deadline) => timeout_at(deadline, parts.try_next()).await.map_err(late)?,
            None => parts.try_next().await,
        };
        let Some(part) = part.map_err(|error| Status::from_error(error.into()))? else { return Ok(None) };
        let (before, bytes) = (framing.received, framing.received + part.len());
        framing.pass(&part);
        let is_same_message = before > 0 && framing.received == bytes;
        let deadline = deadline
            .filter(|_| is_same_message)
            .or((framing.received > 0).then(|| Instant::now() + BODY_TIMEOUT));
        Ok(Some(((part, bytes), (parts, framing, deadline))))
    });
    let frames = parts.map(move |part: Result<(Bytes, usize), Status>| {
        let (part, bytes) = part?;
        if bytes > SHORT_BYTES {
            let reservation = &mut reservation.lock().unwrap_or_else(PoisonError::into_inner);
            budget.reserve(reservation, bytes).map_err(|error| Status::unavailable(error.to_string()))?;
        }
        Ok::<_, Status>(Frame::data(part))
    });
    tonic::body::Body::new(StreamBody::new(frames))
}

/// Where a body is within its messages. Each begins with a flag and its length in four bytes.
#[derive(Default)]
struct Framing {
    head: [u8; 5],
    /// The bytes of the present message that have arrived, with its head; 0 between two messages.
    received: usize,
}

impl Framing {
    fn pass(&mut self, mut part: &[u8]) {
        while let Some(&first) = part.first() {
            if let Some(byte) = self.head.get_mut(self.received) {
                *byte = first;
            }
            let [_, length @ ..] = self.head;
            let whole = self.head.len() + u32::from_be_bytes(length) as usize;
            let taken =
                if self.received < self.head.len() { 1 } else { part.len().min(whole - self.received) };
            part = &part[taken..];
            self.received += taken;
            if self.received == whole {
                self.received = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Framing;

    #[test]
    fn the_ends_of_messages_are_found_in_parts_of_any_size() {
        let body = [&[0, 0, 0, 0, 0][..], &[0, 0, 0, 1, 2], &[7; 258], &[0, 0, 0, 0, 0], &[0, 0, 0, 0, 9, 1]]
            .concat();
        for size in 1..=body.len() {
            let mut framing = Framing::default();
            body.chunks(size).for_each(|part| framing.pass(part));
            assert_eq!(framing.received, 6, "parts of {size}");
        }
    }
}
