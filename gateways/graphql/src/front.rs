//! What an HTTP port does with a request.

use crate::bookmark::{Batch, Bookmark, Start};
use crate::catalog::bug;
use crate::events::{self, Events, Item, patiently};
use crate::limits::{EVENTS_BYTES, EVENTS_MAX, EXPIRY_LEAD_MS, MESSAGE_BYTES_MAX, TIMEOUT};
use crate::wire::event::Kind;
use crate::wire::execute_response::Outcome;
use crate::wire::graphql_service_client::GraphqlServiceClient;
use crate::wire::{Event, ExecuteRequest, Renewal};
use crate::{Result, bad_request};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason};
use ebla_proto::clock::wall_ms;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;

/// The parameters of a request, as GraphQL over HTTP defines them.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    query: String,
    operation_name: Option<String>,
    variables: Option<BTreeMap<String, Box<RawValue>>>,
    #[serde(rename = "extensions")]
    _extensions: Option<BTreeMap<String, IgnoredAny>>,
}

/// How a request has come.
#[derive(Clone, Copy, Debug)]
pub enum Via<'a> {
    /// It may not write.
    Get,
    /// With its idempotency key.
    Post(Option<&'a [u8]>),
    /// Unless it writes, it waits through a failover. Clients do not repeat a subscription that has failed.
    Socket(&'a Bookmark),
}

/// The answer to a request. All texts are JSON.
pub enum Reply {
    /// The data of a query or a mutation.
    Data(String),
    /// The list of errors of a request that has not begun.
    Invalid(String),
    /// It is a mutation, and came by `GET`.
    Mutation,
    /// The data of its events. The subscription begins at the first poll.
    Subscription(BoxStream<'static, Result<Batch>>),
}

impl Request {
    /// Reads a JSON object.
    ///
    /// # Errors
    /// `BAD_REQUEST` for anything else.
    pub fn parse(json: &[u8]) -> Result<Self> {
        let hint = r#"send one JSON object, such as {"query":"{ __typename }"}"#;
        if json.trim_ascii_start().starts_with(b"[") {
            return Err(bad_request(format!("batches are not supported: {hint}")));
        }
        serde_json::from_slice(json)
            .map_err(|error| bad_request(format!("the request is malformed ({error}): {hint}")))
    }

    /// Its bookmark as the operation `id` of a socket with this token.
    #[must_use]
    pub fn bookmark(&self, token: &str, id: &str) -> Bookmark {
        let text = serde_json::to_string(&(&self.query, &self.operation_name, &self.variables));
        Bookmark::new(token, id, &text.unwrap_or_default())
    }

    /// Runs it at a worker.
    ///
    /// # Errors
    /// Those of its statements, or `NO_WORKER`. After a definite error, nothing is written.
    pub async fn send(self, client: &Client, via: Via<'_>) -> Result<Reply> {
        let bookmark = if let Via::Socket(bookmark) = via { Some(bookmark) } else { None };
        let mut request = ExecuteRequest {
            query: self.query,
            operation_name: self.operation_name.filter(|name| !name.is_empty()),
            variables: serde_json::to_string(&self.variables.unwrap_or_default()).map_err(bug)?,
            renewal: bookmark.and_then(|it| it.renewal(wall_ms())),
            ..Default::default()
        };
        // Every mutation has this keyword. All other requests can be repeated at another worker.
        request.may_write = !matches!(via, Via::Get) && request.query.contains("mutation");
        if let Via::Post(Some(key)) = via {
            request.idempotency_key = Some(key.to_vec().into());
        }
        let outcome = match bookmark.is_some() && !request.may_write {
            true => patiently(|| call(client, &request)).boxed().await?,
            false => call(client, &request).await?,
        };
        let (renewal, mut timer) = (request.renewal.take(), JoinSet::new());
        request.may_write = false;
        let events = match outcome {
            Outcome::Results(results) => return Ok(Reply::Data(results.data.concat())),
            Outcome::Errors(errors) => return Ok(Reply::Invalid(errors)),
            Outcome::MustWrite(_) => return Ok(Reply::Mutation),
            Outcome::Changes(changes) => {
                let start = bookmark.map_or(Start::Fresh, |it| it.start(&changes.ranges, changes.expired_ms));
                events::of_table(client.clone(), changes, start)
            }
            Outcome::Room(name) if !bookmark.is_some_and(Bookmark::has_begun) => {
                events::of_room(client.clone(), name, None)
            }
            Outcome::Room(name) | Outcome::RenewedRoom(name) => {
                events::of_room(client.clone(), name, Some(events::gap()))
            }
        };
        if let Some(expires_ms) = bookmark.and_then(|it| it.expires_ms) {
            let renewal = renewal.map(|it| Renewal { is_due: true, ..it });
            timer.spawn(record_expiry(
                client.clone(),
                ExecuteRequest { renewal, ..request.clone() },
                expires_ms,
            ));
        }
        let batches = stream::try_unfold(
            Subscription { client: client.clone(), request, events, waiting: Vec::new(), _timer: timer },
            Subscription::next,
        );
        Ok(Reply::Subscription(batches.boxed()))
    }
}

async fn call(client: &Client, request: &ExecuteRequest) -> Result<Outcome> {
    let call = |line| async {
        GraphqlServiceClient::new(line)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .execute(request.clone())
            .await
    };
    let response = match request.may_write {
        true => client.internal().once_at_worker(|line, _| call(line)).await?.into_inner(),
        false => client.with_timeout(TIMEOUT).internal().at_worker(Some("sql"), call).await?,
    };
    response.outcome.ok_or_else(|| bug("the worker has sent no outcome"))
}

/// If the write is refused, only this port knows the subscription.
async fn record_expiry(client: Client, request: ExecuteRequest, expires_ms: u64) {
    tokio::time::sleep(Duration::from_millis(expires_ms.saturating_sub(wall_ms() + EXPIRY_LEAD_MS))).await;
    _ = patiently(|| call(&client, &request)).boxed().await;
}

struct Subscription {
    client: Client,
    request: ExecuteRequest,
    events: Events,
    /// Events that are not delivered yet.
    waiting: Vec<Item>,
    _timer: JoinSet<()>,
}

impl Subscription {
    /// The results of the next batch of events.
    async fn next(mut self) -> Result<Option<(Batch, Self)>> {
        if self.waiting.is_empty() {
            let Some(first) = self.events.try_next().await? else { return Ok(None) };
            self.waiting.push(first);
        }
        while self.waiting.len() < EVENTS_MAX
            && self.waiting.iter().flat_map(|it| &it.0).map(Event::encoded_len).sum::<usize>() < EVENTS_BYTES
            && let Some(event) = self.events.next().now_or_never()
        {
            match event {
                Some(Ok(event)) => self.waiting.push(event),
                // The end follows the batch.
                end => {
                    self.events = stream::iter(end).boxed();
                    break;
                }
            }
        }
        let mut count = self.waiting.len();
        let results = loop {
            let mut events: Vec<_> = self.waiting[..count].iter().filter_map(|it| it.0.clone()).collect();
            events.dedup_by(|a, b| a == b && matches!(a.kind, Some(Kind::ResetTs(_))));
            if events.is_empty() {
                break Vec::new();
            }
            let request = ExecuteRequest { events, ..self.request.clone() };
            let client = &self.client;
            match patiently(|| call(client, &request)).boxed().await {
                Ok(Outcome::Results(results)) => break results.data,
                Ok(_) => {
                    return Err(Error::new(
                        Reason::SchemaConflict,
                        "the schema has changed: subscribe again",
                    ));
                }
                Err(error) if error.reason() == Reason::LimitReached && count > 1 => count /= 2,
                Err(error) => return Err(error),
            }
        };
        let steps = self.waiting.drain(..count).filter_map(|it| it.1).collect();
        Ok(Some((Batch { results, steps }, self)))
    }
}
