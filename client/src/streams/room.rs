//! Rooms (pub/sub): the calls that publish, ask and count. `subscriber.rs` has the other end.
//!
//! A message that may have been published is not published again.

use crate::client::{Client, Internal};
use crate::connections::{Backoff, Deadline, Lane};
use crate::error::{Error, was_not_sent};
use crate::limits::{MESSAGE_BYTES_MAX, ROOM_ANSWER_MARGIN};
use crate::routes::Lookup;
use bytes::Bytes;
use ebla_kernel::room::{ROOMS_TABLE, ReplyRoom, check_message, check_name};
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::room_service_client::RoomServiceClient;

/// What was said in a room.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RoomMessage {
    /// The room.
    pub room: Bytes,
    /// What was said.
    pub message: Bytes,
    /// Its number in the room. It rises by one, except when the room gets another leader.
    pub seq: u64,
    /// The name of the publisher's token, or the `sub` of its JWT. The server sets it. Empty without a token.
    pub from: String,
    /// Set for a request: publish the reply to this room.
    pub reply_to: Option<Bytes>,
}

impl From<v1::RoomMessage> for RoomMessage {
    fn from(wire: v1::RoomMessage) -> Self {
        let v1::RoomMessage { room, message, seq, from, reply_to, .. } = wire;
        Self { room, message, seq, from, reply_to: Some(reply_to).filter(|room| !room.is_empty()) }
    }
}

/// A subscriber of one room, without a group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RoomMember {
    /// The room.
    pub room: Bytes,
    /// Names its stream, uniquely in the cluster. A subscriber that connects again has another one.
    pub id: String,
    /// As in [`RoomMessage`].
    pub from: String,
    /// What it says of itself.
    pub state: Bytes,
}

impl RoomMember {
    pub(super) fn of(room: Bytes, v1::RoomMember { id, from, state }: v1::RoomMember) -> Self {
        Self { room, id, from, state }
    }
}

/// One page of the members of a room.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct MemberPage {
    /// The counts of the whole room.
    pub who: Who,
    /// Up to 1,000 members.
    pub members: Vec<RoomMember>,
    /// Where the next page begins, if more may follow.
    pub next: Option<String>,
}

/// The result of a published message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Published {
    /// Subscribers that it was handed to.
    pub delivered: u64,
    /// Its number in the room; 0 when the room was empty.
    pub seq: u64,
}

/// The subscribers of a room.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Who {
    /// How many.
    pub subscribers: u64,
    /// Servers at which they are.
    pub server_ids: Vec<u64>,
    /// A server did not answer in time; it may have more.
    pub partial: bool,
}

type Rooms = RoomServiceClient<Line>;

impl Client {
    /// Sends a message to all subscribers of a room; an empty room is no error.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a name or a message above the limits, `UNAVAILABLE`, `TIMED_OUT`; not
    /// definite when the message may have been published.
    pub async fn publish(
        &self,
        room: impl Into<Bytes>,
        message: impl Into<Bytes>,
    ) -> Result<Published, Error> {
        let v1::PublishResponse { delivered, seq, .. } =
            self.send_to_room(room.into(), message.into(), false).await?;
        Ok(Published { delivered, seq })
    }

    /// Sends a message that asks for a reply, and returns the first one. It waits as long as the client's timeout.
    ///
    /// # Errors
    /// As [`Self::publish`]. `NO_SUBSCRIBERS` at once if nobody listens, and `TIMED_OUT` if nobody replies.
    pub async fn request(
        &self,
        room: impl Into<Bytes>,
        message: impl Into<Bytes>,
    ) -> Result<RoomMessage, Error> {
        let (room, message) = (room.into(), message.into());
        self.check_room_features().await?;
        reply_of(self.send_to_room(room, message, true).await?.reply)
    }

    async fn send_to_room(
        &self,
        room: Bytes,
        message: Bytes,
        request: bool,
    ) -> Result<v1::PublishResponse, Error> {
        check_message(&room, &message).map_err(bad_room)?;
        // The server's answer must come first, because it knows whether the message was delivered.
        let timeout_ms = whole_ms(self.timeout - ROOM_ANSWER_MARGIN.min(self.timeout / 10));
        let request = v1::PublishRequest { room: room.clone(), message, timeout_ms, request };
        let call = |mut rooms: Rooms| {
            let request = request.clone();
            async move { rooms.publish(request).await }
        };
        self.at_some_server(&room, Nature::Message, call).await
    }

    /// Counts the subscribers of a room and of its groups.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a name above the limit, `UNAVAILABLE`, `TIMED_OUT`.
    pub async fn who(&self, room: impl Into<Bytes>) -> Result<Who, Error> {
        Ok(self.ask_who(v1::WhoRequest { room: room.into(), ..Default::default() }).await?.who)
    }

    /// All members of a room.
    ///
    /// # Errors
    /// As [`Self::who`]. `UNAVAILABLE` also if a server with members does not answer, and is not down yet.
    pub async fn members(&self, room: impl Into<Bytes>) -> Result<Vec<RoomMember>, Error> {
        let (room, deadline, mut backoff) = (room.into(), Deadline::after(self.timeout), Backoff::new());
        let (mut members, mut after) = (Vec::new(), None);
        loop {
            let page = self.member_page(room.clone(), after.as_deref()).await?;
            if page.who.partial {
                let error =
                    Error::new(Reason::Unavailable, "a server with members does not answer: try again");
                if backoff.pause(deadline, &error).await {
                    continue;
                }
                return Err(error);
            }
            members.extend(page.members);
            after = page.next;
            if after.is_none() {
                return Ok(members);
            }
        }
    }

    /// The first page of the members of a room, or the one `after` the `next` of another.
    ///
    /// # Errors
    /// As [`Self::who`].
    pub async fn member_page(
        &self,
        room: impl Into<Bytes>,
        after: Option<&str>,
    ) -> Result<MemberPage, Error> {
        let (room, after) = (room.into(), after.unwrap_or_default().to_owned());
        self.check_room_features().await?;
        self.ask_who(v1::WhoRequest { room, list: true, after, as_publisher: false }).await
    }

    async fn ask_who(&self, request: v1::WhoRequest) -> Result<MemberPage, Error> {
        check_name(&request.room).map_err(bad_room)?;
        let call = |mut rooms: Rooms| {
            let request = request.clone();
            async move { rooms.who(request).await }
        };
        let v1::WhoResponse { subscribers, server_ids, partial, members, next } =
            self.at_some_server(&request.room, Nature::Question, call).await?;
        let members =
            members.into_iter().map(|member| RoomMember::of(request.room.clone(), member)).collect();
        Ok(MemberPage {
            who: Who { subscribers, server_ids, partial },
            members,
            next: Some(next).filter(|it| !it.is_empty()),
        })
    }

    /// Refuses what a server of release 0.5.0 would ignore without a word.
    pub(super) async fn check_room_features(&self) -> Result<(), Error> {
        if self.router().may_meet_previous_release() {
            self.room_servers(Deadline::after(self.timeout)).await?;
        }
        Internal(self).require_version_6("prefixes, groups, presence and requests").await
    }

    /// Tablet servers to ask. Those that the client was given come first, and those that are down last.
    pub(crate) async fn room_servers(&self, deadline: Deadline) -> Result<Vec<String>, Error> {
        let mut backoff = Backoff::new();
        loop {
            let found = self.router().find_route(ROOMS_TABLE, Lookup::At(&Bytes::new()), deadline).await;
            match found {
                Ok(_) => return Ok(self.router().servers()),
                // A cluster that has just been started has not made it yet.
                Err(error) if error.reason() == Reason::TableNotFound || error.is_worth_a_retry() => {
                    if !backoff.pause(deadline, &error).await {
                        let hint = "the cluster has not created its table of rooms: see `ebla status`";
                        return Err(Error::new(Reason::Unavailable, hint).context(error));
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(crate) fn rooms_at(&self, address: &str) -> Result<Rooms, Error> {
        let client = RoomServiceClient::new(self.channels().get(address, Lane::Rooms)?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// The server that takes the messages of a room without a further hop, if the client knows it.
    pub(super) fn room_leader(&self, room: &Bytes) -> Option<String> {
        match ReplyRoom::parse(room) {
            Some(reply) => self.router().cluster().address_of(reply.server.0),
            None => self.routes().leader(ROOMS_TABLE, room),
        }
    }

    /// Makes a call at the leader of a room, or else at the first server that can be reached. A failover replaces a leader
    /// that hangs. A call that may have been carried out is not made again.
    async fn at_some_server<T, F, C>(&self, room: &Bytes, nature: Nature, call: C) -> Result<T, Error>
    where
        C: Fn(Rooms) -> F,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let deadline = Deadline::after(self.timeout);
        let mut backoff = Backoff::new();
        loop {
            let mut last = None;
            let (mut servers, leader) = (self.room_servers(deadline).await?, self.room_leader(room));
            servers.sort_by_key(|address| Some(address) != leader.as_ref());
            for address in servers {
                let asked = tokio::time::timeout_at(deadline.at, call(self.rooms_at(&address)?)).await;
                let status = match asked {
                    Ok(Ok(answer)) => return Ok(answer.into_inner()),
                    Ok(Err(status)) => status,
                    Err(_) => return Err(Error::timed_out("the request", self.timeout, None).indefinite()),
                };
                let error = Error::from_status(&status);
                let not_sent = error.is_definite() || was_not_sent(&status) || nature == Nature::Question;
                // A limit of the access token is one of each server.
                let may_pass =
                    matches!(error.reason(), Reason::Unavailable | Reason::Draining | Reason::RateLimited);
                if !not_sent || !may_pass {
                    return Err(error);
                }
                last = Some(error);
            }
            let last = last.unwrap_or_else(|| Error::new(Reason::Unavailable, "no tablet server is known"));
            if !backoff.pause(deadline, &last).await {
                return Err(Error::timed_out("the request", self.timeout, Some(&last)));
            }
        }
    }
}

impl Internal<&Client> {
    /// Checks that the token may publish to a room.
    ///
    /// # Errors
    /// As [`Client::who`].
    pub async fn check_publish(self, room: String) -> Result<(), Error> {
        self.0
            .ask_who(v1::WhoRequest { room: room.into(), as_publisher: true, ..Default::default() })
            .await
            .map(drop)
    }
}

/// What a call does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Nature {
    /// It changes nothing and may be made twice.
    Question,
    /// It must not be carried out twice.
    Message,
}

pub(crate) fn bad_room(bad: ebla_kernel::room::BadRoom) -> Error {
    Error::new(Reason::BadRequest, bad.to_string())
}

/// The reply in the answer to a request.
pub(super) fn reply_of(reply: Option<Box<v1::RoomMessage>>) -> Result<RoomMessage, Error> {
    let hint = "the server has published the request, but answered without a reply: report this as a bug";
    reply.map(|reply| RoomMessage::from(*reply)).ok_or_else(|| Error::new(Reason::Internal, hint))
}
