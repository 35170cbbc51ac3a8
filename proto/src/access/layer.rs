//! The gate before all services of a server, as a layer of its gRPC server.
//!
//! - It finds the call in the table: a call that is not there does not start.
//! - It finds out who calls and gives services the [`Caller`].
//! - A service that answers without having asked for a right is a bug: its answer does not leave.
//! - It counts calls, bytes and connections for the token, and lets a connection out of the lobby.
//! - It ends a stream when the token is no longer accepted.
//! - It writes down how administrative calls ended.
//!
//! On a server that asks for nothing all but administrative calls pass at once.

use super::caller::Caller;
use super::calls::{Call, Needs};
use super::gate::{Gate, Mode, Shown};
use super::lobby::CallPlace;
use super::metered::Metered;
use super::stranger::Stranger;
use super::usage::Kind;
use crate::error::{ApiError, Reason};
use http_body::Frame;
use std::pin::Pin;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::codegen::{BoxFuture, Bytes};
use tonic::{Code, Status};
use tower::{Layer, Service};

/// Puts the gate before the services of a server.
#[derive(Clone)]
pub struct GateLayer {
    pub(super) gate: Gate,
}

impl<S> Layer<S> for GateLayer {
    type Service = Gated<S>;

    fn layer(&self, services: S) -> Gated<S> {
        Gated { services, gate: self.gate.clone() }
    }
}

/// Services behind a gate.
#[derive(Clone)]
pub struct Gated<S> {
    services: S,
    gate: Gate,
}

impl<S> Service<Request<Body>> for Gated<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Response<Body>, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.services.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let call = Call::find(request.uri().path());
        let peer = self.gate.peer(request.extensions());
        if self.gate.mode() == Mode::Off && call.is_some_and(|call| !call.is_act) {
            peer.visitor.let_in();
            request.extensions_mut().insert(Caller::FREE);
            return Box::pin(self.services.call(request));
        }
        // The one that is ready takes the call; its clone is asked whether it is, too.
        let next = self.services.clone();
        let mut services = std::mem::replace(&mut self.services, next);
        let gate = self.gate.clone();
        Box::pin(async move {
            let Some(call) = call else {
                return Ok(Status::unimplemented("this server has no such call").into_http());
            };
            let shown = Shown { token: bearer(request.headers()), peer };
            let (caller, place) = match let_in(&gate, call, shown).await {
                Ok(known) => known,
                Err(error) => return Ok(Status::from(error).into_http()),
            };
            if call.has_tokens {
                return services.call(request).await;
            }
            request.extensions_mut().insert(caller.clone());
            let request = metered_request(call, &caller, request);
            let act = Act { caller: call.is_act.then(|| caller.clone()), result: "unknown" };
            let answer = services.call(request);
            let response = if call.listens && caller.may_end() {
                tokio::select! {
                    response = answer => response?,
                    error = caller.clone().ended() => return Ok(Status::from(error).into_http()),
                }
            } else {
                answer.await?
            };
            let response = checked(call, &caller, response);
            act.end(&response);
            let response = metered_answer(call, &caller, response);
            Ok(match place {
                Some(place) if call.streams => ending(response, place.hold()),
                Some(_) | None if call.streams && caller.may_end() => ending(response, caller.ended()),
                Some(_) | None => response,
            })
        })
    }
}

/// Lets a call in that its token allows, and its connection out of the lobby. A call that needs no token
/// stays there, and keeps its place.
pub(super) async fn let_in(
    gate: &Gate,
    call: &'static Call,
    shown: Shown,
) -> Result<(Caller, Option<CallPlace>), ApiError> {
    let visitor = shown.peer.visitor.clone();
    let place = visitor.begin_call()?;
    let caller = gate.admit(call, shown).await?;
    if call.needs == Needs::Nothing && gate.mode() == Mode::Required {
        return Ok((caller, place));
    }
    caller.count_connection(&visitor, Kind::Grpc)?;
    visitor.let_in();
    match call.needs {
        // Each message counts on its own.
        Needs::EachNamed(_) => {}
        Needs::Nothing | Needs::Token | Needs::Cluster(_) | Needs::Named(_) => caller.count_call()?,
    }
    Ok((caller, None))
}

/// Counts the bytes of a request, if that matters: the limit of a token may come while a stream is open.
/// A call in a frame counts after it is admitted. Otherwise its own bytes could refuse it at every try.
fn metered_request(call: &Call, caller: &Caller, request: Request<Body>) -> Request<Body> {
    match caller
        .usage()
        .filter(|usage| !call.has_calls && (call.streams || call.listens || usage.limits_bytes()))
    {
        Some(usage) => request.map(|body| Body::new(Metered::counting(body, usage))),
        None => request,
    }
}

/// The same for an answer. The next piece of a stream waits while the token is above its limit, unless the
/// stream carries answers to calls, which are refused one by one.
fn metered_answer(call: &Call, caller: &Caller, response: Response<Body>) -> Response<Body> {
    let Some(usage) = caller.usage().filter(|usage| call.streams || usage.limits_bytes()) else {
        return response;
    };
    let waits = call.streams && !call.has_calls && caller.mode() == Mode::Required;
    let metered = if waits { Metered::pacing } else { Metered::counting };
    response.map(|body| Body::new(metered(body, usage)))
}

/// The text behind `Bearer` in the headers of a request.
pub(super) fn bearer(headers: &HeaderMap) -> Result<Option<String>, Stranger> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(Stranger::Several);
    }
    let text = value.to_str().map_err(|_| Stranger::OtherScheme)?;
    let (scheme, token) = text.split_once(' ').ok_or(Stranger::OtherScheme)?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(Stranger::OtherScheme);
    }
    let token = token.trim();
    if token.contains(char::is_whitespace) {
        return Err(Stranger::Blank);
    }
    Ok(Some(token.to_owned()))
}

/// Keeps an answer back whose service has not asked what its caller may do.
fn checked(call: &Call, caller: &Caller, response: Response<Body>) -> Response<Body> {
    let must_ask = matches!(call.needs, Needs::Named(_));
    if !must_ask || caller.was_asked() || result_of(&response) != "ok" {
        return response;
    }
    tracing::error!(call = call.path, "a service answered without checking its caller's rights");
    let hint = "the server did not check the rights for this call: report this as a bug";
    Status::from(ApiError::new(Reason::Internal, hint)).into_http()
}

/// How a call ended, as far as its headers tell: an error has no body.
fn result_of(response: &Response<Body>) -> &'static str {
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() != Code::Ok => ApiError::from_status(&status).reason.as_str(),
        Some(_) | None => "ok",
    }
}

/// Whether another server must take the call. This one has done nothing, and the other one writes it down.
fn belongs_elsewhere(response: &Response<Body>) -> bool {
    Status::from_header_map(response.headers()).is_some_and(|status| {
        status.code() == Code::Unimplemented || ApiError::from_status(&status).reason == Reason::NotLeader
    })
}

/// An administrative call under way. One whose caller goes before the answer is written down, too.
struct Act {
    caller: Option<Caller>,
    result: &'static str,
}

impl Act {
    fn end(mut self, response: &Response<Body>) {
        if self.caller.is_none() {
            return;
        }
        self.result = result_of(response);
        let refusals = [Reason::Unauthenticated, Reason::PermissionDenied].map(Reason::as_str);
        // The check of the right has written a refusal down.
        if refusals.contains(&self.result) || belongs_elsewhere(response) {
            self.caller = None;
        }
    }
}

impl Drop for Act {
    fn drop(&mut self) {
        if let Some(caller) = &self.caller {
            caller.note_act(self.result);
        }
    }
}

/// A stream that ends with an error, such as when the token of its caller is no longer accepted.
fn ending(response: Response<Body>, end: impl Future<Output = ApiError> + Send + 'static) -> Response<Body> {
    response.map(|body| Body::new(Ending { body, end: Box::pin(end), has_ended: false }))
}

struct Ending {
    body: Body,
    end: Pin<Box<dyn Future<Output = ApiError> + Send>>,
    has_ended: bool,
}

impl http_body::Body for Ending {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let Poll::Ready(error) = self.end.as_mut().poll(context) else {
            return Pin::new(&mut self.body).poll_frame(context);
        };
        self.has_ended = true;
        let mut trailers = HeaderMap::new();
        let added = Status::from(error).add_header(&mut trailers);
        Poll::Ready(Some(added.map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended || self.body.is_end_stream()
    }
}
