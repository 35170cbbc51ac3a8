//! Takes the calls of other servers, and those of this server to itself.

use super::delivery::{Delivered, Target};
use super::fan_out::Waiter;
use super::link::OwnCalls;
use super::message::Message;
use super::{PARCEL_BYTES, Rooms};
use crate::host::mailbox::Mailbox;
use ebla_kernel::ids::ServerRun;
use ebla_kernel::room::order::{Place, Refusals};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use prost::Message as _;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Where the answer to a call goes.
pub enum Responder {
    /// To another server, with its number for the call.
    Remote(u64, Arc<Mailbox<v1::RoomReply>>),
    /// To a task of this server.
    Own(oneshot::Sender<Reply>),
}

impl Responder {
    /// An answer that finds no space ends the connection: its caller must not wait for ever.
    pub fn answer(self, reply: Reply) {
        match self {
            Self::Remote(id, replies) => {
                let reply = v1::RoomReply { id, reply: Some(reply) };
                let bytes = reply.encoded_len() + PARCEL_BYTES;
                replies.put_or_end(reply, bytes);
            }
            // The task may have given up.
            Self::Own(task) => drop(task.send(reply)),
        }
    }
}

/// The calls of one connection, which are taken in their order.
pub struct Peer {
    rooms: Arc<Rooms>,
    run: ServerRun,
    refusals: Refusals,
}

impl Peer {
    /// A server has connected, so it is not down.
    #[must_use]
    pub fn new(rooms: Arc<Rooms>, run: ServerRun) -> Self {
        rooms.links.heard_of(run.server);
        Self { rooms, run, refusals: Refusals::default() }
    }

    /// Takes a call without waiting.
    pub fn take(&mut self, call: Call, responder: Responder) {
        let (rooms, run) = (&self.rooms, self.run);
        let pushed = |is_pushed: bool| {
            if is_pushed { Reply::Pushed(v1::RoomPushed::default()) } else { Rooms::NOT_PUSHED }
        };
        let reply = match call {
            Call::Publish(publish) => return self.publish(publish, responder),
            Call::Deliver(deliver) => return self.deliver(deliver, responder),
            Call::Bits(bits) => {
                return self
                    .later(responder, |rooms| async move { Reply::Bits(rooms.change_bits(bits).await) });
            }
            Call::SendInterests(_) => {
                return self.later(responder, |rooms| async move { pushed(rooms.send_interests(run).await) });
            }
            Call::SendMembers(v1::RoomWho { room }) => {
                let push = rooms.send_members(&room, run);
                return self.later(responder, |_| async move { pushed(push.await.unwrap_or(false)) });
            }
            Call::Interests(push) => Reply::Pushed(rooms.take_interests(run, push)),
            Call::Members(push) => Reply::Pushed(rooms.take_members(run, push)),
            Call::Count(query) => rooms.count_here(&query),
            Call::Who(v1::RoomWho { room }) => match rooms.servers_of(&room) {
                Ok(server_ids) => Reply::Who(v1::RoomServers { server_ids }),
                Err(error) => Reply::Error(error.into()),
            },
            Call::Heard(query) => Reply::Bits(rooms.find_empty(&query.rooms)),
            Call::Losses(query) => Reply::Losses(rooms.list_losses(run, query.since_ms)),
        };
        responder.answer(reply);
    }

    fn later<F: Future<Output = Reply> + Send + 'static>(
        &self,
        responder: Responder,
        reply: impl FnOnce(Arc<Rooms>) -> F,
    ) {
        let reply = reply(Arc::clone(&self.rooms));
        self.rooms.node.spawn(async move { responder.answer(reply.await) });
    }

    /// After a refusal, the server that asked tries again, perhaps elsewhere.
    fn publish(&mut self, publish: v1::RoomPublish, responder: Responder) {
        let (publisher, place) =
            (publish.publisher, if publish.follows { Place::Behind } else { Place::First });
        let message = Message::from(publish);
        let led = if self.refusals.admit(publisher, &message.room, place) {
            self.rooms.lead(&message)
        } else {
            Err(ApiError::new(
                Reason::Unavailable,
                "an earlier message was not published, so this one was not either: try again",
            ))
        };
        let mut responder = Some(responder);
        let reply = match led {
            Ok(led) => led
                .result_or_tell(|| Waiter::Peer(responder.take().expect("it is taken once")))
                .map(Reply::Published),
            Err(error) => {
                self.refusals.note(publisher, &message.room);
                Some(Reply::Error(error.into()))
            }
        };
        if let Some((responder, reply)) = responder.zip(reply) {
            responder.answer(reply);
        }
    }

    fn deliver(&self, deliver: v1::RoomDeliver, responder: Responder) {
        let (rooms, own) = (&self.rooms, self.rooms.own_run());
        let (target, mut unsent) = (Target::of(&deliver, own.unwrap_or(self.run).server), Vec::new());
        let delivered = if own == Some(target.run) {
            rooms.report_drops(self.run, deliver.dropped);
            rooms.deliver(self.run, &Arc::new(deliver.into()), &target, &mut unsent)
        } else {
            Delivered::nothing(&target)
        };
        rooms.after_overflow(unsent, move || responder.answer(delivered.into_reply()));
    }
}

impl Rooms {
    /// Takes the calls of this server to itself, for ever.
    pub(super) async fn take_own_calls(self: Arc<Self>, mut calls: OwnCalls) {
        while let Some((run, call, task)) = calls.recv().await {
            Peer { rooms: Arc::clone(&self), run, refusals: Refusals::default() }
                .take(call, Responder::Own(task));
        }
    }
}
