//! Request and reply. A request is a message with a room for its replies, which names this server. So it needs no row.

use super::message::Message;
use super::outbox::{Outbox, StreamFrame};
use super::quota::Usage;
use super::{Rooms, lock};
use ebla_kernel::room::ReplyRoom;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// The callers that wait for a reply, by the secrets of their rooms.
#[derive(Default)]
pub(super) struct Requests(Mutex<HashMap<u128, oneshot::Sender<Message>>>);

impl Requests {
    /// Hands a reply to its caller. False if it is not the first one, or the caller has given up.
    pub(super) fn reply(&self, room: ReplyRoom, message: &Message) -> bool {
        lock(&self.0).remove(&room.secret).is_some_and(|caller| caller.send(message.clone()).is_ok())
    }
}

/// Takes a request out of [`Requests`] when its caller stops waiting.
struct Open {
    rooms: Arc<Rooms>,
    secret: u128,
}

impl Drop for Open {
    fn drop(&mut self) {
        lock(&self.rooms.requests.0).remove(&self.secret);
    }
}

impl Rooms {
    /// Publishes a request at once. The future waits for the first reply, and holds `frame` only until the request is delivered.
    ///
    /// # Errors
    /// `LIMIT_REACHED` and `NOT_FINALIZED`. The future fails as a publish does, or with `NO_SUBSCRIBERS` or `TIMED_OUT`.
    pub fn request(
        &self,
        caller: &Caller,
        outbox: &Arc<Outbox>,
        message: Message,
        timeout: Duration,
        frame: Option<Arc<StreamFrame>>,
    ) -> Result<impl Future<Output = Result<v1::PublishResponse, ApiError>> + use<>, ApiError> {
        let server = self.finalized_run()?.server;
        let mut share = self.quotas.share(caller);
        share.resize(Usage { requests: 1, ..Usage::default() })?;
        let (room, (to, replied)) = (ReplyRoom { server, secret: rand::random() }, oneshot::channel());
        lock(&self.requests.0).insert(room.secret, to);
        let open = Open { rooms: self.this(), secret: room.secret };
        let published = self.publish(outbox, Message { reply_to: room.name(), ..message }, timeout);
        let expiry = tokio::time::Instant::now() + timeout;
        let failure = async move {
            let published = published.await;
            drop(frame);
            match published {
                Err(error) => return error,
                Ok(v1::PublishResponse { delivered: 0, .. }) => {
                    return ApiError::new(
                        Reason::NoSubscribers,
                        "the room has no subscribers: start the service that answers there",
                    );
                }
                Ok(_) => tokio::time::sleep_until(expiry).await,
            }
            ApiError::new(
                Reason::TimedOut,
                "the request was delivered, and no reply came in time: it may still be carried out",
            )
        };
        Ok(async move {
            let _held = (open, share);
            tokio::select! {
                biased;
                Ok(reply) = replied => Ok(v1::PublishResponse { reply: Some(Box::new(reply.into_heard())), ..Default::default() }),
                error = failure => Err(error),
            }
        })
    }
}
