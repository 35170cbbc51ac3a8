//! SQL: finds a worker, and sends it a statement.

use crate::client::{Client, Internal};
use crate::connections::{Lane, open_stream};
use crate::error::Error;
use crate::limits::{ANNOUNCE_TIMEOUT, USER_CHECK_PATIENCE};
use crate::retries::Kind;
use crate::routes::{no_tables, route_client};
use ebla_kernel::hlc::Hlc;
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::previous_release::{QUERY_TYPED, TypedSqlRequest};
use ebla_proto::v1;
use ebla_proto::v1::worker_service_client::WorkerServiceClient;
use futures::future::join_all;
use futures::stream;
use rand::seq::SliceRandom as _;
use std::time::Duration;
use tonic::Streaming;

/// A statement with its parameters and options.
#[derive(Clone, PartialEq, Debug)]
#[must_use]
pub struct Query(v1::SqlRequest);

impl Query {
    /// One statement.
    pub fn new(sql: impl Into<String>) -> Self {
        Self(v1::SqlRequest { sql: sql.into(), ..Default::default() })
    }

    /// Gives the next parameter. The statement determines its type.
    pub fn param(mut self, value: impl ToString) -> Self {
        self.0.params.push(v1::QueryValue { text: Some(value.to_string()) });
        self
    }

    /// Gives NULL as the next parameter.
    pub fn null_param(mut self) -> Self {
        self.0.params.push(v1::QueryValue { text: None });
        self
    }

    /// Reads as of a timestamp.
    pub fn at(self, at: Hlc) -> Self {
        Self(v1::SqlRequest { at_ts: at.0, ..self.0 })
    }

    /// Returns one page of at most 10,000 rows.
    pub fn page_size(self, page_size: u32) -> Self {
        Self(v1::SqlRequest { page_size, ..self.0 })
    }

    /// Continues with the `next` of the page before.
    pub fn page(self, token: impl Into<String>) -> Self {
        Self(v1::SqlRequest { page: token.into(), ..self.0 })
    }

    /// Permits a write that is not atomic.
    pub fn partial(self) -> Self {
        Self(v1::SqlRequest { partial: true, ..self.0 })
    }

    /// Makes materialized views and `search()` wait for every write that was acknowledged before.
    pub fn fresh(self) -> Self {
        Self(v1::SqlRequest { fresh: true, ..self.0 })
    }

    /// Reads at the checkpoint of the tables' indexes, which is about a second old.
    pub fn bounded(self) -> Self {
        Self(v1::SqlRequest { bounded: true, ..self.0 })
    }

    /// Ends the statement after this time, instead of a minute.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(v1::SqlRequest { timeout_ms: whole_ms(timeout), ..self.0 })
    }
}

impl From<&str> for Query {
    fn from(sql: &str) -> Self {
        Self::new(sql)
    }
}

impl From<v1::SqlRequest> for Query {
    fn from(request: v1::SqlRequest) -> Self {
        Self(request)
    }
}

/// The result of a statement. Dropping it cancels the statement.
#[derive(Debug)]
pub struct QueryRows {
    responses: Streaming<v1::SqlResponse>,
    columns: Vec<v1::QueryColumn>,
    rows: std::vec::IntoIter<v1::QueryRow>,
    summary: Option<v1::QuerySummary>,
}

impl QueryRows {
    /// The names and types of the columns.
    #[must_use]
    pub fn columns(&self) -> &[v1::QueryColumn] {
        &self.columns
    }

    /// The next row, with each value as text, or none for NULL.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn next_row(&mut self) -> Result<Option<Vec<Option<String>>>, Error> {
        while self.rows.len() == 0 && self.summary.is_none() {
            self.receive().await?;
        }
        Ok(self.rows.next().map(|row| row.values.into_iter().map(|value| value.text).collect()))
    }

    /// The timestamp, the token of the next page and the statistics. They are known after the last row.
    #[must_use]
    pub fn summary(&self) -> Option<&v1::QuerySummary> {
        self.summary.as_ref()
    }

    async fn receive(&mut self) -> Result<(), Error> {
        let cut_short =
            || Error::new(Reason::Unavailable, "the worker stopped: run the statement again").indefinite();
        let response = self.responses.message().await.map_err(failure)?.ok_or_else(cut_short)?;
        self.columns.extend(response.columns);
        (self.rows, self.summary) = (response.rows.into_iter(), response.summary);
        Ok(())
    }
}

/// Only the worker knows that a statement had no effect.
fn failure(status: tonic::Status) -> Error {
    let error = Error::from(status);
    if error.fact("definite") == Some("true") { error.definite() } else { error.indefinite() }
}

impl Client {
    /// Runs a statement on a worker, preferably in the client's zone. A statement that may have begun is not repeated.
    ///
    /// # Errors
    /// `BAD_QUERY`, `SQL_UNSUPPORTED`, `QUERY_FAILED`, `NO_WORKER`, and what reads and writes report.
    pub async fn query(&self, query: impl Into<Query>) -> Result<QueryRows, Error> {
        let Query(request) = query.into();
        let call = |line: Line, worker: &v1::Worker| {
            let (request, is_previous_release) = (request.clone(), worker.version.starts_with("0.5."));
            async move {
                if !is_previous_release {
                    return open_stream(line, "/ebla.v1.QueryService/Query", stream::iter([request])).await;
                }
                if !request.request_id.is_empty() {
                    let hint = "a worker runs an older release, which would ignore the request id: upgrade the workers";
                    return Err(ApiError::new(Reason::NotFinalized, hint).with("definite", "true").into());
                }
                open_stream(line, QUERY_TYPED, stream::iter([TypedSqlRequest::of(request)])).await
            }
        };
        let (columns, rows, summary) = Default::default();
        let mut rows =
            QueryRows { responses: Internal(self).once_at_worker(call).await?, columns, rows, summary };
        rows.receive().await?;
        Ok(rows)
    }

    /// The workers of the cluster.
    ///
    /// # Errors
    /// `UNAVAILABLE` if no master answers.
    pub async fn workers(&self) -> Result<Vec<v1::Worker>, Error> {
        let call =
            |line| async { WorkerServiceClient::new(line).list_workers(v1::ListWorkersRequest {}).await };
        Ok(self.at_master(Kind::Question, &mut false, call).await?.workers)
    }

    /// Checks that the cluster accepts the client's token, and learns where the masters are.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, or `UNAVAILABLE` if no server answers.
    pub async fn authenticate(&self) -> Result<(), Error> {
        let Some(users) = self.router().users() else {
            return self.authenticate_at(self.router().sources()).await.map(drop);
        };
        let (quick, server) = (
            self.with_timeout(USER_CHECK_PATIENCE),
            self.router().sources().into_iter().next().unwrap_or_default(),
        );
        match quick.addresses_at(&server).await {
            Ok(map) if map.old_ms == 0 => {
                self.router().remember_source(&server);
                return Ok(());
            }
            // Either that server is cut off and may have old keys, or the masters are down.
            Ok(_) if users.missed_masters.holds() => {}
            Ok(_) => {
                if !quick.authenticate_at(self.router().masters_first()).await? {
                    users.missed_masters.note();
                }
            }
            Err(_) => _ = self.authenticate_at(self.router().masters_first()).await?,
        }
        *self.router().last_source() = None;
        Ok(())
    }

    /// Learns the addresses of the cluster from a map without tables.
    async fn addresses_at(&self, source: &str) -> Result<v1::RouteMap, Error> {
        let response = self.within(route_client(self.channels(), source)?.get_routes(no_tables())).await?;
        let map = response.into_inner().routes.unwrap_or_default();
        self.router().cluster().put_addresses(&map);
        Ok(map)
    }

    /// Tells whether a source has answered that may be up to date.
    async fn authenticate_at(&self, sources: Vec<String>) -> Result<bool, Error> {
        let mut last = Error::new(Reason::Unavailable, "no server is known: give an endpoint");
        let (mut is_accepted, mut is_throttled) = (false, false);
        for address in sources {
            match self.addresses_at(&address).await {
                Ok(map) => {
                    self.router().remember_source(&address);
                    return Ok(map.old_ms == 0 || is_throttled);
                }
                Err(error) if error.reason() == Reason::Unauthenticated => return Err(error),
                Err(error) => {
                    // A server that started without masters has checked the token, but has no map to send.
                    is_accepted |= error.fact("no_map").is_some();
                    is_throttled |= error.reason() == Reason::RateLimited;
                    last = error;
                }
            }
        }
        if is_accepted { Ok(is_throttled) } else { Err(last) }
    }
}

impl Internal<&Client> {
    /// Makes a call at a worker that runs SQL. A call that may have begun is not repeated.
    ///
    /// # Errors
    /// `NO_WORKER`, and what the worker reports.
    pub async fn once_at_worker<T, F>(self, call: impl Fn(Line, &v1::Worker) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, tonic::Status>>,
    {
        let mut workers = self.workers().await?;
        workers.retain(|worker| worker.does.iter().any(|does| does == "sql"));
        workers.shuffle(&mut rand::rng());
        workers.sort_by_key(|worker| Some(&worker.zone) != self.router().zone.as_ref());
        let mut refusal = Error::new(Reason::NoWorker, "no worker runs SQL: start one with `ebla worker`");
        for worker in workers {
            // A new connection tells a dead worker from one that died during the statement.
            let line = match self.channels().connect(&worker.address).await {
                Ok(line) => line,
                Err(error) => {
                    let hint = format!(
                        "the worker at {} does not answer ({error}): see `ebla worker list`",
                        worker.address
                    );
                    refusal = Error::new(Reason::NoWorker, hint);
                    continue;
                }
            };
            match call(line, &worker).await.map_err(failure) {
                Err(error) if error.reason() == Reason::Overloaded && error.is_definite() => refusal = error,
                response => return response,
            }
        }
        Err(refusal)
    }

    /// Announces a worker to all masters, and tells the clients that share its endpoints where they are.
    ///
    /// # Errors
    /// If none of them accepts it.
    pub async fn announce_worker(self, request: &v1::AnnounceWorkerRequest) -> Result<(), Error> {
        let client = &self.with_timeout(ANNOUNCE_TIMEOUT);
        client.authenticate().await?;
        self.router().endpoints.set_masters(self.routes().masters());
        let servers = self.routes().servers();
        let masters =
            self.router().master_candidates().into_iter().filter(|address| !servers.contains(address));
        let announce = |address: String| async move {
            let mut service = WorkerServiceClient::new(client.channels().get(&address, Lane::Calls)?);
            client.within(service.announce_worker(request.clone())).await.map(drop)
        };
        let answers = join_all(masters.map(announce)).await;
        answers.into_iter().rev().reduce(Result::or).unwrap_or(Ok(()))
    }
}
