//! The rooms and watches of a gateway's users share one stream to each server (`SubscriptionService`).
//!
//! One task reads that stream, and never waits for a user. Credits bound what an idle consumer leaves queued.

use super::channel::{Channels, Lane};
use crate::limits::{CONNECT_TIMEOUT, MESSAGE_BYTES_MAX};
use bytes::Bytes;
use ebla_proto::error::ApiError;
use ebla_proto::subscription::{SUBSCRIPTIONS_MAX, WINDOW_BYTES, cost};
use ebla_proto::v1::multiplex_request::Step::{Close, Credit, Open, Request};
use ebla_proto::v1::subscription_service_client::SubscriptionServiceClient;
use ebla_proto::v1::{
    self, MultiplexRequest, MultiplexResponse, multiplex_request, multiplex_response::Step,
};
use prost::Message;
use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status, Streaming};

/// The shared streams of a gateway, by address. The inner lock lets one user open a stream for all.
#[derive(Default, Debug)]
pub(crate) struct Subscriptions(Mutex<HashMap<String, Arc<tokio::sync::Mutex<Server>>>>);

#[derive(Default, Debug)]
struct Server {
    /// Each ends with its last subscription.
    streams: Vec<Weak<Stream>>,
    /// Why no stream has opened. It holds for all users who came before this time.
    failure: Option<(Status, Instant)>,
}

impl Subscriptions {
    /// Makes a call with the token of `channels`.
    pub(crate) async fn open(
        &self,
        channels: &Channels,
        address: &str,
        path: &str,
        request: &impl Message,
    ) -> Result<Subscription, Status> {
        let (authorization, request) = (channels.authorization(), request.encode_to_vec().into());
        let call = v1::OpenSubscription { path: path.to_owned(), authorization, request };
        let mut added = self.add(channels, address, &call).await?;
        poll_fn(|context| added.poll_next(context)).await?;
        Ok(added)
    }

    async fn add(
        &self,
        channels: &Channels,
        address: &str,
        call: &v1::OpenSubscription,
    ) -> Result<Subscription, Status> {
        let (server, came) =
            (Arc::clone(lock(&self.0).entry(address.to_owned()).or_default()), Instant::now());
        let Server { streams, failure } = &mut *server.lock().await;
        streams.retain(|stream| stream.strong_count() > 0);
        if let Some(added) = streams.iter().filter_map(Weak::upgrade).find_map(|stream| stream.add(call)) {
            return Ok(added);
        }
        if let Some((status, _)) = failure.as_ref().filter(|(_, until)| came < *until) {
            return Err(status.clone());
        }
        let opened = timeout(CONNECT_TIMEOUT, Stream::open(channels, address)).await;
        let stream =
            opened.unwrap_or_else(|_| Err(Status::unavailable("no answer"))).inspect_err(|status| {
                *failure = match status.code() {
                    // These are about this user's token.
                    Code::Unauthenticated | Code::PermissionDenied | Code::ResourceExhausted => None,
                    _ => Some((status.clone(), Instant::now())),
                };
            })?;
        streams.push(Arc::downgrade(&stream));
        stream.add(call).ok_or_else(lost)
    }
}

#[derive(Debug)]
struct Stream {
    /// The credits of the subscriptions bound it.
    requests: mpsc::UnboundedSender<MultiplexRequest>,
    state: Mutex<State>,
}

#[derive(Default, Debug)]
struct State {
    inboxes: HashMap<u64, Inbox>,
    last_id: u64,
    has_ended: bool,
}

#[derive(Default, Debug)]
struct Inbox {
    steps: VecDeque<Step>,
    waker: Option<Waker>,
}

impl Stream {
    async fn open(channels: &Channels, address: &str) -> Result<Arc<Self>, Status> {
        let line = channels
            .get(address, Lane::Subscriptions)
            .map_err(|error| Status::unavailable(error.message()))?;
        let mut client = SubscriptionServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let (requests, queued) = mpsc::unbounded_channel();
        let responses = client.multiplex(UnboundedReceiverStream::new(queued)).await?.into_inner();
        let stream = Arc::new(Self { requests, state: Mutex::default() });
        tokio::spawn(Reader(Arc::downgrade(&stream)).run(responses));
        Ok(stream)
    }

    /// None if it has ended or is full.
    fn add(self: &Arc<Self>, call: &v1::OpenSubscription) -> Option<Subscription> {
        let mut state = lock(&self.state);
        if state.has_ended || state.inboxes.len() >= SUBSCRIPTIONS_MAX {
            return None;
        }
        state.last_id += 1;
        let added = Subscription { stream: Arc::clone(self), id: state.last_id, consumed: 0 };
        state.inboxes.insert(added.id, Inbox::default());
        added.send(Open(call.clone()));
        Some(added)
    }
}

/// When it is dropped, all subscriptions learn that their stream has ended.
struct Reader(Weak<Stream>);

impl Reader {
    async fn run(self, mut responses: Streaming<MultiplexResponse>) {
        while let Ok(Some(MultiplexResponse { id, step: Some(mut step) })) = responses.message().await
            && let Some(stream) = self.0.upgrade()
        {
            if let Step::Response(response) = &mut step {
                // The original would keep the buffer of the stream.
                *response = Bytes::copy_from_slice(response);
            }
            let waker = lock(&stream.state).inboxes.get_mut(&id).and_then(|inbox| {
                inbox.steps.push_back(step);
                inbox.waker.take()
            });
            waker.into_iter().for_each(Waker::wake);
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let Some(stream) = self.0.upgrade() else { return };
        let mut state = lock(&stream.state);
        state.has_ended = true;
        let wakers: Vec<_> = state.inboxes.values_mut().filter_map(|inbox| inbox.waker.take()).collect();
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// One call on a shared stream. Dropping it ends the call.
#[derive(Debug)]
pub(crate) struct Subscription {
    stream: Arc<Stream>,
    id: u64,
    /// Bytes for which the server has no credit yet.
    consumed: u64,
}

impl Subscription {
    /// As [`Streaming::message`].
    pub(crate) async fn message<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        let response = poll_fn(|context| self.poll_next(context)).await?;
        response.map(T::decode).transpose().map_err(|error| Status::internal(error.to_string()))
    }

    /// Sends a further request of the call. The caller bounds those that have no answer.
    pub(crate) fn request(&self, request: &impl Message) {
        self.send(Request(request.encode_to_vec().into()));
    }

    fn send(&self, step: multiplex_request::Step) {
        // The reader notices the end of the stream.
        let _ = self.stream.requests.send(MultiplexRequest { id: self.id, step: Some(step) });
    }

    /// The next response; none when the call begins, and when it ends.
    fn poll_next(&mut self, context: &Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        let State { inboxes, has_ended, .. } = &mut *lock(&self.stream.state);
        let inbox = inboxes.get_mut(&self.id).expect("a subscription has its inbox until it is dropped");
        Poll::Ready(match inbox.steps.pop_front() {
            Some(Step::Response(response)) => {
                self.consumed += cost(&response);
                if self.consumed >= WINDOW_BYTES / 2 {
                    self.send(Credit(self.consumed));
                    self.consumed = 0;
                }
                Ok(Some(response))
            }
            Some(Step::Opened(_) | Step::Ended(_)) => Ok(None),
            Some(Step::Failed(error)) => Err(ApiError::from(error).into()),
            None if *has_ended => Err(lost()),
            None => {
                *inbox = Inbox { steps: VecDeque::new(), waker: Some(context.waker().clone()) };
                return Poll::Pending;
            }
        })
    }
}

impl Drop for Subscription {
    /// The server hears of it before the next subscription takes its place.
    fn drop(&mut self) {
        self.send(Close(true));
        lock(&self.stream.state).inboxes.remove(&self.id);
    }
}

fn lost() -> Status {
    Status::unavailable("the connection was lost")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
