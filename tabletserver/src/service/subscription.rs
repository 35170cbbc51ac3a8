//! `SubscriptionService`: the rooms and watches of a gateway's users, on one stream.
//!
//! One task reads the stream, and never waits for a subscription. Each subscription has a small task that waits for its
//! own credit and its own token's limits. So a slow user delays no other.

use super::limits::{SUBSCRIPTION_REQUEST_BYTES_MAX, SUBSCRIPTION_RESPONSES_WAITING};
use super::room::Room;
use super::watch::Watch;
use crate::host::backlog::evictable;
use crate::host::mailbox::{FrameLimits, Frames, Mailbox};
use bytes::Bytes;
use ebla_kernel::room::ROOMS_TABLE;
use ebla_proto::access::{Caller, InnerCalls};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::previous_release::forward_subscription;
use ebla_proto::subscription::{ROOMS, SUBSCRIPTIONS_MAX, WATCH, WINDOW_BYTES, cost};
use ebla_proto::v1::subscription_service_server::SubscriptionService;
use ebla_proto::v1::{
    self, MultiplexRequest, MultiplexResponse, multiplex_request, multiplex_response::Step,
};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use prost::Message;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::AbortHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

type Responses<T> = BoxStream<'static, Result<T, Status>>;

/// The service.
#[derive(Clone)]
pub struct Subscriptions {
    /// Serves subscriptions to rooms.
    pub room: Arc<Room>,
    /// Serves watches.
    pub watch: Arc<Watch>,
    /// Becomes true when the server ends.
    pub ended: watch::Receiver<bool>,
}

#[ebla_service::service]
impl SubscriptionService for Subscriptions {
    type MultiplexStream = ReceiverStream<Result<MultiplexResponse, Status>>;

    async fn multiplex(
        &self,
        request: Request<Streaming<MultiplexRequest>>,
    ) -> Result<Response<Self::MultiplexStream>, Status> {
        let (node, (out, responses)) = (&self.watch.node, mpsc::channel(SUBSCRIPTION_RESPONSES_WAITING));
        let gate = InnerCalls::new(&node.access.gate, request.extensions());
        let (stream, mut ended) =
            (Arc::new(Stream { services: self.clone(), gate, out }), self.ended.clone());
        node.spawn(async move {
            let serving = async {
                if let Err(status) = stream.serve(request.into_inner()).await {
                    // A client that is gone needs no reason.
                    let _ = stream.out.send(Err(status)).await;
                }
            };
            tokio::select! {
                () = serving => {}
                _ = ended.wait_for(|ended| *ended) => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(responses)))
    }
}

/// The stream of one gateway.
struct Stream {
    services: Subscriptions,
    gate: InnerCalls,
    out: mpsc::Sender<Result<MultiplexResponse, Status>>,
}

impl Stream {
    async fn serve(self: &Arc<Self>, mut requests: Streaming<MultiplexRequest>) -> Result<(), Status> {
        use multiplex_request::Step::{Close, Credit, Open, Request};
        let mut open: HashMap<u64, Running> = HashMap::new();
        while let Some(MultiplexRequest { id, step }) = requests.message().await? {
            match (step, open.get(&id)) {
                (Some(Open(call)), None) if open.len() < SUBSCRIPTIONS_MAX => {
                    drop(open.insert(id, self.open(id, call)))
                }
                (Some(Request(request)), Some(Running(known, _))) => known.take_request(&request)?,
                (Some(Credit(bytes)), Some(Running(known, _))) => known.take_credit(bytes),
                (Some(Close(_)), Some(_)) => drop(open.remove(&id)),
                _ => return Err(malformed("an id is unknown, in use, or one too many")),
            }
        }
        Ok(())
    }

    fn open(self: &Arc<Self>, id: u64, call: v1::OpenSubscription) -> Running {
        let subscription = Arc::new(Subscription {
            stream: Arc::clone(self),
            id,
            requests: Mailbox::new(SUBSCRIPTION_REQUEST_BYTES_MAX),
            unconsumed: AtomicU64::new(0),
            credited: Notify::new(),
        });
        if call.path != ROOMS {
            subscription.requests.end(None);
        }
        let (own, call) = (Arc::clone(&subscription), Box::new(call));
        // Its steps are boxed, so that an idle task is small.
        let task = tokio::spawn(async move {
            let end = evictable(pin!(async { Box::pin(own.begin(*call)).await?.await })).await;
            let end = end.map_err(|_| evicted()).flatten();
            // This frees the requests that wait, and refuses further ones.
            own.requests.end(Some(Status::cancelled("")));
            let failed = |status| Step::Failed(ApiError::from_status(&status).into());
            Box::pin(own.send(|| end.map_or_else(failed, |()| Step::Ended(true)))).await;
        });
        Running(subscription, task.abort_handle())
    }
}

/// Dropping it ends the subscription.
struct Running(Arc<Subscription>, AbortHandle);

impl Drop for Running {
    fn drop(&mut self) {
        self.1.abort();
    }
}

struct Subscription {
    stream: Arc<Stream>,
    id: u64,
    /// Those that join and leave rooms.
    requests: Arc<Mailbox<Vec<u8>>>,
    /// Bytes of responses without credit.
    unconsumed: AtomicU64,
    credited: Notify,
}

impl Subscription {
    fn take_request(&self, request: &[u8]) -> Result<(), Status> {
        if request.len() > SUBSCRIPTION_REQUEST_BYTES_MAX {
            return Err(malformed("a request is too long"));
        }
        self.requests.put_or_end(request.to_vec(), cost(request) as usize);
        Ok(())
    }

    fn take_credit(&self, bytes: u64) {
        // Nothing else lowers it.
        self.unconsumed.fetch_sub(bytes.min(self.unconsumed.load(Relaxed)), Relaxed);
        self.credited.notify_one();
    }

    /// Makes the call, and gives what sends its responses.
    async fn begin(&self, call: v1::OpenSubscription) -> Result<BoxFuture<'_, Result<(), Status>>, Status> {
        let Subscriptions { room, watch, .. } = &self.stream.services;
        let call = forward_subscription(call).map_err(|error| malformed(&error.to_string()))?;
        let caller = self.stream.gate.admit(&call.path, &call.authorization).await?;
        let forwarding = match &call.path[..] {
            ROOMS => {
                caller.check_knows(ROOMS_TABLE)?;
                self.forward(room.join(caller.clone(), self.room_requests(caller.clone()))?, caller)
            }
            WATCH => self.forward(watch.begin(&caller, &decode(&caller, &call.request)?).await?, caller),
            _ => return Err(malformed("the call is no subscription")),
        };
        self.send(|| Step::Opened(true)).await;
        Ok(forwarding)
    }

    fn room_requests(&self, caller: Caller) -> Responses<v1::SubscribeRequest> {
        let decoded = move |one: Vec<Vec<u8>>| decode(&caller, &one[0]);
        Frames::new(Arc::clone(&self.requests), FrameLimits { items: 1, bytes: 0 }, decoded)
            .map(Result::flatten)
            .boxed()
    }

    fn forward<T: Message + 'static>(
        &self,
        mut responses: Responses<T>,
        caller: Caller,
    ) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let forwarding = async {
                loop {
                    let Some(response) = responses.next().await.transpose()?.map(Box::new) else {
                        return Ok(());
                    };
                    Box::pin(self.send_response(&caller, *response)).await;
                }
            };
            tokio::select! {
                biased;
                refusal = caller.clone().line_ended() => Err(refusal.into()),
                end = forwarding => end,
            }
        })
    }

    /// Returns when the next response may follow.
    async fn send_response(&self, caller: &Caller, response: impl Message) {
        caller.wait_for_bytes().await;
        let encode = move || {
            let encoded = Bytes::from(response.encode_to_vec());
            caller.count_bytes(encoded.len());
            self.unconsumed.fetch_add(cost(&encoded), Relaxed);
            Step::Response(encoded)
        };
        self.send(encode).await;
        while self.unconsumed.load(Relaxed) >= WINDOW_BYTES {
            self.credited.notified().await;
        }
    }

    /// The step is made when the stream has space. Until then, all subscribers of a room share its message.
    async fn send(&self, step: impl FnOnce() -> Step) {
        if let Ok(space) = self.stream.out.reserve().await {
            space.send(Ok(MultiplexResponse { id: self.id, step: Some(step()) }));
        }
    }
}

/// It copies keys and names, which would otherwise keep the buffer of the stream.
fn decode<T: Message + Default>(caller: &Caller, request: &[u8]) -> Result<T, Status> {
    caller.count_bytes(request.len());
    T::decode(request).map_err(|error| malformed(&error.to_string()))
}

fn evicted() -> Status {
    let hint =
        "the watch paused while too many answers were unsent: continue with the token of its last event";
    ApiError::new(Reason::Overloaded, hint).into()
}

fn malformed(why: &str) -> Status {
    let hint = format!("a subscription is malformed ({why}): use a gateway of this server's release");
    ApiError::new(Reason::BadRequest, hint).into()
}
