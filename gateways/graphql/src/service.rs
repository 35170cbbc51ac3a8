//! The way of a request at a worker.

use crate::Result;
use crate::catalog::{Api, Catalog, blocking};
use crate::document::{Invalid, Operation};
use crate::expiries;
use crate::limits::{ATTEMPTS_MAX, MESSAGE_BYTES_MAX, RUNNING_MAX, TIMEOUT};
use crate::run::Run;
use crate::wire::execute_response::Outcome;
use crate::wire::graphql_service_server::{GraphqlService, GraphqlServiceServer};
use crate::wire::{Event, ExecuteRequest, ExecuteResponse, Results};
use apollo_compiler::executable::OperationType;
use ebla_client::{Client, Error, Hlc, Reason};
use ebla_feed::Feeds;
use ebla_gateway::{Accounts, bearer_token};
use ebla_proto::access::claimed_holder;
use ebla_proto::error::ApiError;
use ebla_sql::{Engine, Outline, Receipt, SQLSTATE, Session, sqlstate};
use futures::future::try_join_all;
use prost::Message as _;
use ring::digest::{SHA256, digest};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

struct Service {
    engine: Arc<Engine>,
    feeds: Arc<Feeds>,
    accounts: Arc<Accounts>,
    catalog: Catalog,
    running: Arc<Semaphore>,
}

/// Adds the service that HTTP ports call to the routes of a worker.
#[must_use]
pub fn add_service(
    routes: Routes,
    engine: Arc<Engine>,
    feeds: Arc<Feeds>,
    accounts: Arc<Accounts>,
) -> Routes {
    let service = Service {
        engine,
        feeds,
        accounts,
        catalog: Catalog::default(),
        running: Semaphore::new(RUNNING_MAX).into(),
    };
    routes.add_service(GraphqlServiceServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

#[ebla_service::service]
impl GraphqlService for Service {
    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteResponse>, Status> {
        let (token, request) = (bearer_token(request.metadata()), request.into_inner());
        let late = Error::new(
            Reason::LimitReached,
            "the request took more than a minute: ask for less, or add an index",
        );
        let late = if request.may_write { late.indefinite() } else { late };
        let outcome = tokio::time::timeout(TIMEOUT, self.answer(token, request)).await.unwrap_or(Err(late));
        Ok(Response::new(ExecuteResponse { outcome: Some(outcome.map_err(without_place)?) }))
    }
}

/// The caller does not know the statement that an error points into.
fn without_place(error: Error) -> ApiError {
    let mut error = ApiError::from(error);
    for place in ["line ", "parameter $"] {
        if let Some((_, rest)) = error.message.strip_prefix(place).and_then(|text| text.split_once(": ")) {
            error.message = rest.to_owned();
        }
    }
    error
}

impl Service {
    async fn answer(&self, token: Option<String>, request: ExecuteRequest) -> Result<Outcome> {
        let client = self.accounts.of(token.clone()).get().await?;
        let api = self.catalog.api(self.feeds.client().await?, &client).await?;
        // The validation keeps the permit if the call is cancelled.
        let permit = Arc::clone(&self.running).acquire_owned().await;
        let (operation, api, request, _permit) =
            blocking(|| (Operation::new(&api, &request), api, request, permit)).await?;
        let operation = match operation {
            Ok(operation) => operation,
            Err(Invalid(errors)) => return Ok(Outcome::Errors(serde_json::json!(errors).to_string())),
        };
        let call = Call { service: self, client, token: token.unwrap_or_default(), api, operation };
        Box::pin(call.answer(request)).await.map_err(|error| call.redacted(error))
    }
}

/// A valid request.
struct Call<'a> {
    service: &'a Service,
    client: Client,
    token: String,
    api: Api,
    operation: Operation,
}

impl Call<'_> {
    async fn answer(&self, request: ExecuteRequest) -> Result<Outcome> {
        let data = match self.operation.kind {
            OperationType::Query => self.query().await?,
            OperationType::Mutation if request.may_write => vec![self.mutate(&request).await?],
            OperationType::Mutation => return Ok(Outcome::MustWrite(true)),
            OperationType::Subscription => {
                let mut outcome = self.subscription(request.events).await?;
                if let Some(renewal) = &request.renewal {
                    let own = self.service.feeds.client().await?;
                    let expired_ms = expiries::answer(own, &self.token, renewal).await?;
                    if let Outcome::Changes(changes) = &mut outcome {
                        changes.expired_ms = expired_ms;
                    } else if let Outcome::Room(name) = &outcome
                        && expired_ms > 0
                    {
                        return Ok(Outcome::RenewedRoom(name.clone()));
                    }
                }
                return Ok(outcome);
            }
        };
        Ok(Outcome::Results(Results { data }))
    }

    fn begin(&self) -> Run<'_> {
        let session = Session::new(Arc::clone(&self.service.engine), self.client.clone());
        session.register(&self.token);
        Run::new(&self.api, session)
    }

    fn outlines(&self) -> Vec<&Outline> {
        self.operation
            .types
            .iter()
            .filter_map(|name| self.api.model.of_type(name))
            .map(|it| &it.outline)
            .collect()
    }

    async fn begin_reading(&self) -> Result<(Run<'_>, Hlc)> {
        let (at, mut run) = (self.timestamp().await?, self.begin());
        run.session.set("ebla.at", &at.0.to_string()).map(|()| (run, at))
    }

    async fn query(&self) -> Result<Vec<String>> {
        let (mut run, at) = self.begin_reading().await?;
        run.query(&self.operation, at).await
    }

    /// Only relations read tables.
    async fn subscription(&self, events: Vec<Event>) -> Result<Outcome> {
        let root = &self.operation.root;
        let has_relations = root
            .fields
            .iter()
            .flat_map(|it| &it.fields)
            .flat_map(|node| &node.fields)
            .any(|it| !it.fields.is_empty());
        let mut run = if has_relations { self.begin_reading().await?.0 } else { self.begin() };
        run.subscription(root, events).await
    }

    /// It is above every acknowledged write of the query's tables, and above the last steps of its materialized views.
    async fn timestamp(&self) -> Result<Hlc> {
        let (outlines, feeds) = (self.outlines(), &self.service.feeds);
        let tables: BTreeSet<_> = outlines.iter().flat_map(|it| &it.tables).collect();
        let times: Vec<_> = tables.into_iter().map(|name| self.client.now(name)).collect();
        let mut times = try_join_all(times).await?;
        if outlines.iter().any(|it| !it.materialized.is_empty() && !it.is_mirrored) {
            times.push(feeds.current_parts().await?.1);
        }
        Ok(times.into_iter().max().unwrap_or_else(|| Hlc::new(ebla_proto::clock::wall_ms(), 0)))
    }

    async fn mutate(&self, request: &ExecuteRequest) -> Result<String> {
        let (mut attempts, mut last) = (0, None);
        loop {
            // An error may come from another attempt under the same key, which has inserted the same row.
            let mut receipt = self.receipt(request).await.map_err(Error::indefinite)?;
            if let Some(response) = receipt.as_mut().and_then(|it| it.response.take()) {
                return Ok(response);
            }
            if let Some(error) =
                last.filter(|error| attempts == ATTEMPTS_MAX || !matches!(sqlstate(error), "40001" | "40P01"))
            {
                return Err(error);
            }
            let mut run = self.begin();
            match run.transaction(&self.operation.root, receipt).await {
                Ok(response) => return Ok(response),
                Err(error) => last = Some(error),
            }
            run.session.fail().await;
            tokio::time::sleep(Duration::from_millis(u64::from(attempts).pow(2))).await;
            attempts += 1;
        }
    }

    /// Another caller or another request has another receipt, also under the same key.
    async fn receipt(&self, request: &ExecuteRequest) -> Result<Option<Receipt>> {
        if request.idempotency_key.is_none() {
            return Ok(None);
        }
        let name = digest(
            &SHA256,
            &[request.encode_length_delimited_to_vec(), claimed_holder(&self.token).into()].concat(),
        );
        let is_encrypted = self.outlines().iter().any(|it| it.is_encrypted);
        Receipt::find(self.service.feeds.client().await?, name.as_ref(), is_encrypted).await.map(Some)
    }

    /// A foreign key leads to rows and tables that the caller may not read, and SQL's errors can name them.
    fn redacted(&self, error: Error) -> Error {
        let hint = match sqlstate(&error) {
            _ if self.api.reads_everything => return error,
            "23503" => "the change violates a foreign key: check the rows that refer to each other",
            "42501" => {
                "the request needs a row that is outside of the token's rights: use other keys, or another token"
            }
            _ => return error,
        };
        Error::new(error.reason(), hint).with_fact(SQLSTATE, sqlstate(&error))
    }
}
