//! The gRPC port of a worker, and its `QueryService`. Each call runs with the token of its caller.
//!
//! | File | What it holds |
//! |---|---|
//! | `feeds.rs` | the services of feeds and search |
//! | `sessions.rs` | what other workers ask about its sessions and statements |
//! | `rows.rs`, `scan.rs`, `watch.rs` | rows and watches over whole tables, for clients without routing |
//! | `leases.rs`, `locks.rs`, `tenants.rs` | the calls that the Rust client carries out: leases; locks; usage, reverts and snapshots |
//! | `forward.rs`, `replay.rs` | passes all other public calls on to masters and tablet servers; repeats their requests |

mod feeds;
mod forward;
mod leases;
mod locks;
mod replay;
mod rows;
mod scan;
mod sessions;
mod tenants;
mod watch;

use ebla_client::{Client, Error, Reason, v1};
use ebla_feed::Feeds;
use ebla_gateway::{Accounts, GrpcPort, Port, bearer_token};
use ebla_proto::error::ApiError;
use ebla_proto::v1::feed_service_server::FeedServiceServer;
use ebla_proto::v1::kv_service_server::KvServiceServer;
use ebla_proto::v1::lease_service_server::LeaseServiceServer;
use ebla_proto::v1::lock_service_server::LockServiceServer;
use ebla_proto::v1::query_service_server::{QueryService, QueryServiceServer};
use ebla_proto::v1::revert_service_server::RevertServiceServer;
use ebla_proto::v1::search_service_server::SearchServiceServer;
use ebla_proto::v1::session_service_server::SessionServiceServer;
use ebla_proto::v1::snapshot_service_server::SnapshotServiceServer;
use ebla_proto::v1::usage_service_server::UsageServiceServer;
use ebla_proto::v1::watch_service_server::WatchServiceServer;
use ebla_search::SearchService;
use ebla_sql::{Answer, Engine, Session, json_forms};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

/// A request has room for the longest statement, and for parameters that fill a batch.
const REQUEST_BYTES_MAX: usize = 32 << 20;

/// Bytes after which a response ends. gRPC clients take 4 MiB by default.
const RESPONSE_BYTES: usize = 256 << 10;

/// What a worker serves.
pub struct Services {
    /// None if it runs no statements.
    pub engine: Option<Arc<Engine>>,
    /// Its feeds.
    pub feeds: Arc<Feeds>,
    /// Its search indexes.
    pub search: Arc<SearchService>,
    /// The clients of its callers.
    pub accounts: Arc<Accounts>,
}

impl Services {
    /// Serves until the port is stopped.
    pub fn start(self, port: GrpcPort) -> Port {
        let services = Arc::new(self);
        let queries =
            QueryServiceServer::from_arc(Arc::clone(&services)).max_decoding_message_size(REQUEST_BYTES_MAX);
        let search =
            SearchServiceServer::from_arc(Arc::clone(&services)).max_decoding_message_size(REQUEST_BYTES_MAX);
        let rows =
            KvServiceServer::from_arc(Arc::clone(&services)).max_decoding_message_size(REQUEST_BYTES_MAX);
        let mut routes = Routes::new(queries)
            .add_service(search)
            .add_service(rows)
            .add_service(SessionServiceServer::from_arc(Arc::clone(&services)))
            .add_service(WatchServiceServer::from_arc(Arc::clone(&services)))
            .add_service(LeaseServiceServer::from_arc(Arc::clone(&services)))
            .add_service(LockServiceServer::from_arc(Arc::clone(&services)))
            .add_service(UsageServiceServer::from_arc(Arc::clone(&services)))
            .add_service(RevertServiceServer::from_arc(Arc::clone(&services)))
            .add_service(SnapshotServiceServer::from_arc(Arc::clone(&services)))
            .add_service(FeedServiceServer::from_arc(Arc::clone(&services)));
        if let Self { engine: Some(engine), feeds, accounts, .. } = &*services {
            routes = ebla_graphql::add_service(
                routes,
                Arc::clone(engine),
                Arc::clone(feeds),
                Arc::clone(accounts),
            );
        }
        port.serve("query", ebla_inspect::with_reflection(forward::add_to(routes, &services)), |_| None)
    }

    fn engine(&self) -> Result<Arc<Engine>, Status> {
        let idle = || status(Error::new(Reason::NoWorker, "this worker runs no SQL: see `ebla worker list`"));
        self.engine.clone().ok_or_else(idle)
    }

    async fn caller(&self, headers: &MetadataMap) -> Result<Client, Status> {
        self.accounts.of(bearer_token(headers)).get().await.map_err(status)
    }
}

#[ebla_service::service]
impl QueryService for Services {
    type QueryStream = BoxStream<'static, Result<v1::SqlResponse, Status>>;

    async fn query(&self, request: Request<v1::SqlRequest>) -> Result<Response<Self::QueryStream>, Status> {
        let (engine, client) = (self.engine()?, self.caller(request.metadata()).await?);
        // A statement that reads no table would meet no other check.
        client.authenticate().await.map_err(status)?;
        let token_end =
            self.accounts.of(bearer_token(request.metadata())).token_end().await.map_err(status)?;
        let session = Session::new(engine, client);
        session.register(&bearer_token(request.metadata()).unwrap_or_default());
        let answer =
            session.query(request.into_inner(), Box::pin(token_end.clone())).await.map_err(status)?;
        let columns = answer
            .columns
            .iter()
            .map(|column| v1::QueryColumn {
                name: column.name.clone(),
                r#type: json_forms::type_name(column),
            })
            .collect();
        // A change has committed by now, and its caller must learn that.
        let only_reads = answer.changed.is_none() && !answer.columns.is_empty();
        let responses = stream::try_unfold(Some((answer, columns)), move |unsent: Unsent| {
            let (token_end, may_end) = (token_end.clone(), only_reads && unsent.is_some());
            async move {
                tokio::select! {
                    biased;
                    refusal = token_end, if may_end => Err(refusal),
                    response = next_response(unsent) => response,
                }
            }
        });
        Ok(Response::new(responses.map_err(status).boxed()))
    }
}

/// The answer, and its columns until they are sent. None after the summary.
type Unsent = Option<(Answer, Vec<v1::QueryColumn>)>;

async fn next_response(unsent: Unsent) -> Result<Option<(v1::SqlResponse, Unsent)>, Error> {
    let Some((mut answer, columns)) = unsent else { return Ok(None) };
    let (mut response, mut bytes) = (v1::SqlResponse { columns, ..Default::default() }, 0);
    while bytes < RESPONSE_BYTES {
        let Some(row) = answer.next_row().await? else {
            return Ok(Some((v1::SqlResponse { summary: Some(answer.summary()), ..response }, None)));
        };
        let texts = row.iter().zip(&*answer.columns).map(|(value, column)| {
            (!value.is_null()).then(|| json_forms::text(value, column, &answer.context))
        });
        let row = v1::QueryRow {
            values: Answer::printing(&row, || texts.map(|text| v1::QueryValue { text }).collect()),
        };
        bytes += size_of_val(&row) + row.encoded_len();
        response.rows.push(row);
    }
    Ok(Some((response, Some((answer, Vec::new())))))
}

fn status(error: Error) -> Status {
    ApiError::from(error).into()
}
