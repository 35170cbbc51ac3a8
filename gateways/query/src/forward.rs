//! Passes the public calls of masters and tablet servers on, with the caller's token. Their messages stay encoded.
//!
//! The Rust client finds the server. So a generated stub needs one address, and no code for leaders.

use crate::replay::Replay;
use crate::{REQUEST_BYTES_MAX, Services};
use bytes::{Buf as _, BufMut as _, Bytes};
use ebla_client::internal::{AsInternal as _, Destination};
use ebla_client::{Error, Reason};
use ebla_proto::access::{Call, Line};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::metadata::MetadataMap;
use tonic::server::StreamingService;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// The header with the id of the tablet server that a call is for.
const SERVER_HEADER: &str = "ebla-server";

type Messages = BoxStream<'static, Result<Bytes, Status>>;
type Responses = BoxStream<'static, Result<Result<Bytes, Status>, Status>>;

/// Lets `routes` forward the calls that they do not serve.
pub(crate) fn add_to(routes: Routes, services: &Arc<Services>) -> Routes {
    routes.into_axum_router().fallback_service(Forwarder(Arc::clone(services))).into()
}

/// Who serves a public call, unless it is about one server. Calls between Ebla's own programs are not forwarded.
fn destination(call: &Call, headers: &MetadataMap) -> Result<Destination, Status> {
    let name = call.name();
    let usual = match name.split_once("Service.").unwrap_or_default() {
        ("Access" | "Admin" | "Hold" | "Quota" | "Standby" | "Upgrade" | "Worker", _) => {
            Some(Destination::Master)
        }
        ("Audit" | "Debug" | "Heat" | "Lost" | "Split" | "Verify", _)
        | ("Reader", "Pin")
        | ("Transaction", "ListTransactions") => None,
        ("File" | "Log" | "Reader" | "Room" | "Route" | "Series" | "Transaction", _) => {
            Some(Destination::AnyServer)
        }
        _ => return Err(unserved()),
    };
    let named = headers
        .get(SERVER_HEADER)
        .map(|id| id.to_str().ok().and_then(|id| id.parse().ok()).map(Destination::Server));
    named.unwrap_or(usual).ok_or_else(|| {
        let hint = format!("{name} asks one tablet server: give its id, as in `ebla server list`, in the header {SERVER_HEADER}");
        Error::new(Reason::BadRequest, hint).into()
    })
}

fn unserved() -> Status {
    Status::unimplemented(
        "a worker serves only the calls in proto/ebla/v1: check the name of the service and of the method",
    )
}

#[derive(Clone)]
struct Forwarder(Arc<Services>);

impl<B> Service<http::Request<B>> for Forwarder
where
    B: tonic::codegen::Body<Data = Bytes, Error: Into<tonic::codegen::StdError> + Send> + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let services = Arc::clone(&self.0);
        Box::pin(async move {
            let Some(call) = Call::find(request.uri().path()) else { return Ok(unserved().into_http()) };
            // On the wire, a call with one request or one response is a stream of that length.
            let mut grpc = tonic::server::Grpc::new(Encoded).max_decoding_message_size(REQUEST_BYTES_MAX);
            Ok(grpc.streaming(Forwarded { services, call }, request).await)
        })
    }
}

struct Forwarded {
    services: Arc<Services>,
    call: &'static Call,
}

impl StreamingService<Bytes> for Forwarded {
    type Response = Result<Bytes, Status>;
    type ResponseStream = Responses;
    type Future = BoxFuture<Response<Responses>, Status>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let (services, call, (headers, _, requests)) =
            (Arc::clone(&self.services), self.call, request.into_parts());
        Box::pin(async move {
            let (to, client) = (destination(call, &headers)?, services.caller(&headers).await?);
            let replay = Replay::new(requests);
            let responses = tokio::select! {
                taken = client.internal().forward(call, to, |line| send(line, call, &replay)) => taken?,
                failure = replay.failure() => return Err(failure),
            };
            replay.forget();
            let failure = replay.failure().map(Err).into_stream();
            let responses = responses.map(|it| it.map(Some)).chain(stream::iter([Ok(None)]));
            let responses = stream::select(responses, failure)
                .take_while(|it| std::future::ready(!matches!(it, Ok(None))));
            Ok(Response::new(
                responses.filter_map(|it| std::future::ready(it.transpose())).map_ok(Ok).boxed(),
            ))
        })
    }
}

async fn send(line: Line, call: &'static Call, replay: &Replay) -> Result<Response<Messages>, Status> {
    let late = || {
        Error::new(Reason::Unavailable, "the server has refused the call after a part of it: try again")
            .indefinite()
    };
    let requests = replay.again().ok_or_else(late)?;
    let mut grpc = tonic::client::Grpc::new(line).max_decoding_message_size(usize::MAX);
    grpc.ready()
        .await
        .map_err(|error| Status::unavailable(format!("the connection is not ready: {error}")))?;
    let mut responses = grpc
        .streaming(Request::new(requests), PathAndQuery::from_static(call.path), Encoded)
        .await?
        .into_inner();
    // An upload sends its headers at once, and names another leader in place of its first response.
    let first = if call.path.ends_with("FileService/Put") { responses.message().await? } else { None };
    Ok(Response::new(stream::iter(first.map(Ok)).chain(responses).boxed()))
}

/// The codec that leaves messages as they are. An error in place of a message ends its stream.
struct Encoded;

impl Codec for Encoded {
    type Encode = Result<Bytes, Status>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Result<Bytes, Status>;
    type Error = Status;

    fn encode(&mut self, message: Self::Item, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message?);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
