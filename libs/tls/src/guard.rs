//! Refuses requests on connections that may not carry them.
//!
//! Where TLS is required, a plain connection carries no request, a client whose certificate does not count
//! makes none, and only the nodes of the cluster make the calls between servers. The answer says why.
//! Above the connection limit for clients, only servers and health checks pass.
//! Who may read and write which rows is decided behind it, by the gate of `ebla_proto::access`.

use crate::connection::Peer;
use crate::judge::Standing;
use crate::transport::{Live, Transport};
use ebla_proto::access::Call;
use ebla_proto::error::{ApiError, Reason};
use futures::future::{Either, Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::MetadataValue;
use tower::{Layer, Service};

/// The fact that a [`Guard`] gives every refusal for the sake of TLS: to try again does not help before an operator has
/// changed certificates or flags.
pub const REFUSED: &str = "connection_refused";

const ANNOUNCE_WORKER: &str = "/ebla.v1.WorkerService/AnnounceWorker";
const HEALTH_SERVICE: &str = "/grpc.health.v1.Health/";
const FROM_SERVER: &str = "ebla-from-server";

/// The request of a server for a call that clients make too. It passes above the connection limit for clients, and
/// gains no right.
pub fn from_server<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(FROM_SERVER, MetadataValue::from_static("1"));
    request
}

/// A layer around all services of a server.
#[derive(Clone, Default)]
pub struct Guard {
    /// None: TLS is not required.
    live: Option<Arc<Live>>,
}

impl Transport {
    /// The layer that belongs around the services which [`Self::welcome`] brings connections to.
    #[must_use]
    pub fn guard(&self) -> Guard {
        Guard { live: self.live.clone().filter(|_| self.requires_tls()) }
    }

    /// Why a connection may not carry the calls of a client; none if it may. For connections whose calls do not
    /// pass the guard.
    #[must_use]
    pub fn refusal(&self, peer: &Peer) -> Option<ApiError> {
        if self.requires_tls() { refusal(Some(peer), "") } else { None }
    }
}

impl<S> Layer<S> for Guard {
    type Service = Guarded<S>;

    fn layer(&self, services: S) -> Guarded<S> {
        Guarded { services, guard: self.clone() }
    }
}

/// Services behind a [`Guard`].
#[derive(Clone)]
pub struct Guarded<S> {
    services: S,
    guard: Guard,
}

impl<S, B> Service<Request<B>> for Guarded<S>
where
    S: Service<Request<B>, Response = Response<Body>>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.services.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let peer = request.extensions().get::<Peer>();
        if peer.is_some_and(|peer| !admit(peer, &request)) {
            metrics::counter!("ebla_access_refused_total", "reason" => "OVERLOADED").increment(1);
            let hint = "this server has too many connections: close some, or raise its limit of open files";
            let refusal = ApiError::new(Reason::Overloaded, hint);
            return Either::Right(ready(Ok(Status::from(refusal).into_http())));
        }
        let Some(live) = &self.guard.live else { return Either::Left(self.services.call(request)) };
        let Some(refusal) = refusal(peer, request.uri().path()) else {
            return Either::Left(self.services.call(request));
        };
        let address = peer.and_then(|peer| peer.address).map(|address| address.ip().to_string());
        let address = address.unwrap_or_default();
        // Several processes may share an address, each with a fault of its own.
        if live.said.is_due(&format!("{address} {refusal}")) {
            tracing::warn!(%address, call = request.uri().path(), why = %refusal, "refused a request");
        }
        Either::Right(ready(Ok(Status::from(refusal).into_http())))
    }
}

/// Whether the connection limit lets a request pass. A call that only the cluster's processes make admits its
/// connection.
fn admit<B>(peer: &Peer, request: &Request<B>) -> bool {
    let Some(slot) = peer.pending_slot.as_ref().filter(|slot| !slot.is_admitted()) else { return true };
    let path = request.uri().path();
    if peer.is_node()
        || request.headers().contains_key(FROM_SERVER)
        || path == ANNOUNCE_WORKER
        || Call::find(path).is_some_and(|call| call.is_between_servers)
    {
        slot.admit_server();
        return true;
    }
    path.starts_with(HEALTH_SERVICE) || slot.admit_client()
}

/// Why a request may not pass.
fn refusal(peer: Option<&Peer>, path: &str) -> Option<ApiError> {
    if peer.is_some_and(Peer::is_node) {
        return None;
    }
    let is_between_servers = Call::find(path).is_some_and(|call| call.is_between_servers);
    let why: &str = match peer.map(|peer| &peer.standing) {
        Some(Standing::Plain) | None => {
            "this server accepts only encrypted connections: give the CA of the cluster with --tls-ca \
             (EBLA_TLS_CA), or with `tls` in a program"
        }
        Some(Standing::Refused(why)) => why,
        Some(Standing::Anonymous | Standing::Known(_)) if is_between_servers => {
            "only masters and tablet servers may call this: start them with a certificate that \
             `ebla cert node` made"
        }
        Some(Standing::Anonymous | Standing::Known(_)) => return None,
    };
    // A server tries again until its certificate is right. A client would try without success.
    let reason = if is_between_servers { Reason::Unavailable } else { Reason::BadRequest };
    Some(ApiError::new(reason, why).with(REFUSED, true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::{Identity, Role};
    use ebla_proto::access::Visitor;

    fn told(standing: Standing, path: &str) -> Option<Reason> {
        let peer = Peer { address: None, standing, visitor: Visitor::default(), pending_slot: None };
        refusal(Some(&peer), path).map(|refusal| refusal.reason)
    }

    fn known(role: Role) -> Standing {
        Standing::Known(Arc::new(Identity { name: "n".into(), role }))
    }

    #[test]
    fn calls_between_servers_are_for_nodes() {
        let (rows, raft) = ("/ebla.v1.KvService/Get", "/ebla.v1.MetaRaftService/Send");
        for (standing, of_rows, of_raft) in [
            (Standing::Plain, Some(Reason::BadRequest), Some(Reason::Unavailable)),
            (Standing::Refused("why".into()), Some(Reason::BadRequest), Some(Reason::Unavailable)),
            (Standing::Anonymous, None, Some(Reason::Unavailable)),
            (known(Role::Client), None, Some(Reason::Unavailable)),
            (known(Role::Node), None, None),
        ] {
            assert_eq!(told(standing.clone(), ""), of_rows, "a connection that names no call");
            assert_eq!((told(standing.clone(), rows), told(standing, raft)), (of_rows, of_raft));
        }
        let unknown = refusal(None, rows).expect("a request of unknown origin does not pass");
        let heard = ApiError::from_status(&Status::from(unknown));
        assert!(heard.metadata.contains_key(REFUSED), "the caller can tell: {heard:?}");
    }
}
