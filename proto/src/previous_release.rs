//! The calls of release 0.5.0 that have another form now. A rolling upgrade needs them, and the next release deletes
//! this file.
//!
//! - Every server passes its requests through [`forward`], which rewrites such a call into its present form before the
//!   gate sees it. So no service, right or limit knows the former calls.
//! - A server of 0.5.0 would ignore the new fields of the present calls. So while one may run, the client makes the
//!   former calls for pipes, watches, consumers and queries, with the paths and messages of this file.

use crate::codec::Whole;
use crate::subscription::WATCH;
use crate::v1::{self, consume_request};
use futures::future::MapOk;
use futures::{TryFutureExt as _, TryStreamExt as _};
use prost::Message;
use std::convert::identity;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{Codec as _, EncodeBody, Streaming};
use tonic::codegen::http::{Request, Response, Uri};
use tower::Service;

/// The pipe of 0.5.0 that carries every kind of call. Its frames are the present ones.
pub const SPAN_PIPE: &str = "/ebla.v1.SpanService/Pipe";
/// The call of [`WatchCommitsRequest`].
pub const WATCH_COMMITS: &str = "/ebla.v1.WatchService/WatchCommits";
/// The call of [`WatchEditsRequest`].
pub const WATCH_EDITS: &str = "/ebla.v1.EditService/WatchEdits";
/// The call of [`ConsumeBatchesRequest`].
pub const CONSUME_BATCHES: &str = "/ebla.v1.LogService/ConsumeBatches";
/// The call of [`TypedSqlRequest`].
pub const QUERY_TYPED: &str = "/ebla.v1.TypedQueryService/QueryTyped";

/// The longest message that any of these calls takes. Its service applies its own limit afterwards.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Gives a response the form that the caller expects.
pub type Respond = fn(Response<Body>) -> Response<Body>;

/// Rewrites a call of 0.5.0, and leaves any other as it is. No message is read before the service asks for it.
pub fn forward(request: Request<Body>) -> (Request<Body>, Respond) {
    let (request, path) = match request.uri().path() {
        SPAN_PIPE | "/ebla.v1.TransactionService/Pipe" | "/ebla.v1.EditService/Edit" => {
            (request, "/ebla.v1.KvService/Pipe")
        }
        WATCH_COMMITS => (convert(request, WatchCommitsRequest::present), WATCH),
        WATCH_EDITS => (convert(request, WatchEditsRequest::present), WATCH),
        QUERY_TYPED => (convert(request, TypedSqlRequest::present), "/ebla.v1.QueryService/Query"),
        CONSUME_BATCHES => {
            let request = convert(request, ConsumeBatchesRequest::present);
            let respond: Respond =
                |response| convert_response(response, |consume| ConsumeBatchesResponse { consume });
            return (with_path(request, "/ebla.v1.LogService/Consume"), respond);
        }
        "/ebla.v1.AccessService/CreateJwtToken" => {
            let request = convert(request, CreateJwtTokenRequest::present);
            let respond: Respond = |response| convert_response(response, CreateJwtTokenResponse::of);
            return (with_path(request, "/ebla.v1.AccessService/CreateToken"), respond);
        }
        "/ebla.v1.AdminService/CreateTableInZone" | "/ebla.v1.DefinitionService/CreateDefinedTable" => {
            (convert(request, CreateDefinedTableRequest::present), "/ebla.v1.AdminService/CreateTable")
        }
        "/ebla.v1.StandbyService/SetContinuousSchedule" => (
            convert(request, SetContinuousScheduleRequest::present),
            "/ebla.v1.AdminService/SetBackupSchedule",
        ),
        "/ebla.v1.StandbyService/RestoreMoment" => {
            (convert(request, RestoreMomentRequest::present), "/ebla.v1.AdminService/RestoreBackup")
        }
        "/ebla.v1.AdminService/RestoreBackup" => return (convert(request, split_tables), identity),
        "/ebla.v1.AdminService/DropTable" => return (with_table_id(request), identity),
        _ => return (request, identity),
    };
    (with_path(request, path), identity)
}

/// The same for a call on a stream of subscriptions.
///
/// # Errors
/// When its request is malformed.
pub fn forward_subscription(call: v1::OpenSubscription) -> Result<v1::OpenSubscription, prost::DecodeError> {
    if call.path != WATCH_COMMITS {
        return Ok(call);
    }
    let request = WatchCommitsRequest::decode(&call.request[..])?.present().encode_to_vec().into();
    Ok(v1::OpenSubscription { path: WATCH.to_owned(), request, ..call })
}

/// Services behind [`forward`].
#[derive(Clone)]
pub struct Forwarding<S>(pub S);

impl<S: Service<Request<Body>, Response = Response<Body>>> Service<Request<Body>> for Forwarding<S> {
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = MapOk<S::Future, Respond>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (request, respond) = forward(request);
        self.0.call(request).map_ok(respond)
    }
}

fn with_path(mut request: Request<Body>, path: &'static str) -> Request<Body> {
    *request.uri_mut() = Uri::from_static(path);
    request
}

fn convert<Former, Present>(
    request: Request<Body>,
    present: impl Fn(Former) -> Present + Send + 'static,
) -> Request<Body>
where
    Former: Message + Default + 'static,
    Present: Message + 'static,
{
    let mut codec = Whole::<Present, Former>::default();
    request.map(|body| {
        let messages = Streaming::new_request(codec.decoder(), body, None, Some(MESSAGE_BYTES_MAX));
        Body::new(EncodeBody::new_client(codec.encoder(), messages.map_ok(present), None, None))
    })
}

fn convert_response<Present, Former>(
    response: Response<Body>,
    former: fn(Present) -> Former,
) -> Response<Body>
where
    Present: Message + Default + 'static,
    Former: Message + 'static,
{
    // A refusal has no body.
    if Status::from_header_map(response.headers()).is_some() {
        return response;
    }
    let (mut codec, status) = (Whole::<Former, Present>::default(), response.status());
    response.map(|body| {
        let messages = Streaming::new_response(codec.decoder(), body, status, None, Some(MESSAGE_BYTES_MAX));
        Body::new(EncodeBody::new_server(
            codec.encoder(),
            messages.map_ok(former),
            None,
            Default::default(),
            None,
        ))
    })
}

/// 0.5.0 sends the tables of a restore in one string, separated by commas.
fn split_tables(request: v1::RestoreBackupRequest) -> v1::RestoreBackupRequest {
    let tables = request.tables.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
    v1::RestoreBackupRequest { tables, ..request }
}

/// 0.5.0 sends the id of a table to drop in a header. No table has an id that is not a number.
fn with_table_id(request: Request<Body>) -> Request<Body> {
    let Some(header) = request.headers().get("ebla-table-id") else { return request };
    let table_id = header.to_str().ok().and_then(|id| id.parse().ok()).unwrap_or(u32::MAX);
    convert(request, move |drop: v1::DropTableRequest| v1::DropTableRequest { table_id, ..drop })
}

/// A [`v1::WatchRequest`] with `commits`.
#[derive(Clone, Message)]
pub struct WatchCommitsRequest {
    #[prost(message, required, tag = "1")]
    watch: v1::WatchRequest,
    #[prost(bool, tag = "2")]
    quiet: bool,
}

impl WatchCommitsRequest {
    /// The former form of a request.
    #[must_use]
    pub fn of(watch: v1::WatchRequest) -> Self {
        Self { quiet: watch.quiet, watch }
    }

    fn present(self) -> v1::WatchRequest {
        v1::WatchRequest { commits: true, quiet: self.quiet, ..self.watch }
    }
}

/// A [`v1::WatchRequest`] with a `dialect`.
#[derive(Clone, Message)]
pub struct WatchEditsRequest {
    #[prost(string, tag = "1")]
    dialect: String,
    #[prost(message, required, tag = "2")]
    watch: v1::WatchRequest,
}

impl WatchEditsRequest {
    /// The former form of a request.
    #[must_use]
    pub fn of(watch: v1::WatchRequest) -> Self {
        Self { dialect: watch.dialect.clone(), watch }
    }

    fn present(self) -> v1::WatchRequest {
        v1::WatchRequest { dialect: self.dialect, ..self.watch }
    }
}

/// A [`v1::SqlRequest`] with `types`.
#[derive(Clone, Message)]
pub struct TypedSqlRequest {
    #[prost(message, required, tag = "1")]
    request: v1::SqlRequest,
    #[prost(string, repeated, tag = "2")]
    types: Vec<String>,
}

impl TypedSqlRequest {
    /// The former form of a request.
    #[must_use]
    pub fn of(request: v1::SqlRequest) -> Self {
        Self { types: request.types.clone(), request }
    }

    fn present(self) -> v1::SqlRequest {
        v1::SqlRequest { types: self.types, ..self.request }
    }
}

/// A [`v1::ConsumeRequest`]. At most one of its fields is set.
#[derive(Clone, Message)]
pub struct ConsumeBatchesRequest {
    #[prost(message, optional, tag = "1")]
    consume: Option<v1::ConsumeRequest>,
    #[prost(message, optional, tag = "2")]
    reject: Option<v1::RejectMessage>,
    #[prost(message, optional, tag = "3")]
    failed: Option<v1::ConsumerFailed>,
}

impl ConsumeBatchesRequest {
    /// The former form of a request.
    #[must_use]
    pub fn of(consume: v1::ConsumeRequest) -> Self {
        use consume_request::Request::{Ack, Failed, Join, Reject, StillHere};
        match consume.request {
            Some(Reject(reject)) => Self { reject: Some(reject), ..Self::default() },
            Some(Failed(failed)) => Self { failed: Some(failed), ..Self::default() },
            Some(Join(_) | Ack(_) | StillHere(_)) | None => {
                Self { consume: Some(consume), ..Self::default() }
            }
        }
    }

    fn present(self) -> v1::ConsumeRequest {
        use consume_request::Request::{Failed, Reject};
        let request = self.reject.map(Reject).or(self.failed.map(Failed));
        self.consume.unwrap_or(v1::ConsumeRequest { request })
    }
}

/// The response to a [`ConsumeBatchesRequest`].
#[derive(Clone, Message)]
pub struct ConsumeBatchesResponse {
    /// Its present form.
    #[prost(message, required, tag = "1")]
    pub consume: v1::ConsumeResponse,
}

#[derive(Clone, Message)]
struct CreateJwtTokenRequest {
    #[prost(message, required, tag = "1")]
    token: v1::CreateTokenRequest,
    #[prost(string, tag = "2")]
    issuer: String,
    #[prost(string, tag = "3")]
    audience: String,
    #[prost(string, tag = "4")]
    keys: String,
}

impl CreateJwtTokenRequest {
    fn present(self) -> v1::CreateTokenRequest {
        let Self { token, issuer, audience, keys } = self;
        v1::CreateTokenRequest { provider: Some(v1::IdentityProvider { issuer, audience, keys }), ..token }
    }
}

#[derive(Clone, Message)]
struct CreateJwtTokenResponse {
    #[prost(message, optional, tag = "1")]
    token: Option<v1::AccessToken>,
    #[prost(uint64, repeated, tag = "2")]
    unconfirmed_server_ids: Vec<u64>,
}

impl CreateJwtTokenResponse {
    fn of(v1::CreateTokenResponse { token, unconfirmed_server_ids, .. }: v1::CreateTokenResponse) -> Self {
        Self { token, unconfirmed_server_ids }
    }
}

/// The request of `CreateTableInZone` has the first two fields.
#[derive(Clone, Message)]
struct CreateDefinedTableRequest {
    #[prost(message, required, tag = "1")]
    table: v1::CreateTableRequest,
    #[prost(string, tag = "2")]
    leader_zone: String,
    #[prost(message, repeated, tag = "3")]
    definitions: Vec<v1::Definition>,
}

impl CreateDefinedTableRequest {
    fn present(self) -> v1::CreateTableRequest {
        v1::CreateTableRequest { leader_zone: self.leader_zone, definitions: self.definitions, ..self.table }
    }
}

#[derive(Clone, Message)]
struct SetContinuousScheduleRequest {
    #[prost(message, required, tag = "1")]
    request: v1::SetBackupScheduleRequest,
}

impl SetContinuousScheduleRequest {
    fn present(self) -> v1::SetBackupScheduleRequest {
        v1::SetBackupScheduleRequest { continuous: Some(true), ..self.request }
    }
}

#[derive(Clone, Message)]
struct RestoreMomentRequest {
    #[prost(message, required, tag = "1")]
    request: v1::RestoreBackupRequest,
    #[prost(string, tag = "2")]
    timeline: String,
    #[prost(uint64, tag = "3")]
    at_ts: u64,
    #[prost(uint64, tag = "4")]
    ago_ms: u64,
}

impl RestoreMomentRequest {
    fn present(self) -> v1::RestoreBackupRequest {
        let Self { request, timeline, at_ts, ago_ms } = self;
        split_tables(v1::RestoreBackupRequest {
            moment: Some(v1::Moment { timeline, at_ts, ago_ms }),
            ..request
        })
    }
}
