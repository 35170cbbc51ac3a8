//! `RoomService`: subscribers and publishers, at any server.

use super::requests::{Received, stream_of};
use super::rights::{check_joins, may_hear};
use crate::features::rooms::{
    FRAME, Joined, Message, PARCEL_BYTES, Parcel, Publication, Publisher, Rooms, Subscriber,
};
use crate::host::mailbox::{Frames, Held, Mailbox};
use crate::limits;
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::room::check_name;
use ebla_proto::access::{Action, Caller, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_service_server::RoomService;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub struct Room {
    /// What it is about.
    pub rooms: Arc<Rooms>,
}

type Requests = BoxStream<'static, Result<v1::SubscribeRequest, Status>>;
type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Room {
    /// Serves a subscriber until its responses are dropped.
    pub(super) fn join(
        &self,
        caller: Caller,
        requests: Requests,
    ) -> Result<Answers<v1::SubscribeResponse>, Status> {
        if self.rooms.node.stopping.load(Ordering::Relaxed) {
            return Err(ApiError::new(Reason::Draining, "this server is stopping: use another one").into());
        }
        let rooms = Arc::clone(&self.rooms);
        let subscriber = rooms.registry().subscriber();
        let mailbox = Arc::clone(&subscriber.mailbox);
        self.rooms.node.spawn(serve(Arc::clone(&rooms), caller.clone(), subscriber, requests));
        let frames =
            Frames::new(mailbox, FRAME, move |parcels| subscribe_frame(&rooms.node, &caller, parcels));
        Ok(Box::pin(frames))
    }
}

#[ebla_service::service]
impl RoomService for Room {
    type SubscribeStream = Answers<v1::SubscribeResponse>;
    type PublishStreamStream = Answers<v1::PublishStreamResponse>;

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        self.join(Caller::of(&request)?, request.into_inner().boxed()).map(Response::new)
    }

    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        Caller::of(&request)?.check(Action::Room, Object::Room(&request.get_ref().room))?;
        Ok(Response::new(self.rooms.publish_once(request.into_inner()).await?))
    }

    async fn publish_stream(
        &self,
        request: Request<Streaming<v1::PublishStreamRequest>>,
    ) -> Result<Response<Self::PublishStreamStream>, Status> {
        let calls = stream_of(&request)?;
        let (caller, mailbox) = (Caller::of(&request)?, Mailbox::new(limits::ROOM_CALLS_BYTES_MAX));
        let frames =
            Frames::new(Arc::clone(&mailbox), FRAME, |answers| v1::PublishStreamResponse { answers });
        let (rooms, mailbox) = (Arc::clone(&self.rooms), Held::new(mailbox));
        self.rooms.node.spawn(take_messages(rooms, caller, mailbox, calls));
        Ok(Response::new(Box::pin(frames)))
    }

    async fn who(&self, request: Request<v1::WhoRequest>) -> Result<Response<v1::WhoResponse>, Status> {
        Caller::of(&request)?.check(Action::Room, Object::Room(&request.get_ref().room))?;
        Ok(Response::new(self.rooms.who(request.into_inner().room).await?))
    }
}

fn subscribe_frame(node: &Node, caller: &Caller, parcels: Vec<Parcel>) -> v1::SubscribeResponse {
    let mut frame = v1::SubscribeResponse::default();
    let routes = caller.is_limited().then(|| node.routes.now());
    let is_hidden =
        |message: &Message| routes.as_ref().is_some_and(|routes| !may_hear(caller, routes, message));
    let heard = |message: Message| {
        if is_hidden(&message) {
            return None;
        }
        Some(v1::RoomMessage { room: message.room, message: message.message, seq: message.seq })
    };
    for parcel in parcels {
        match parcel {
            Parcel::Answer(answer) => frame.answers.push(answer),
            Parcel::Missed(room) => frame.missed.push(room),
            Parcel::Message(message) => frame.messages.extend(heard(message)),
            Parcel::Overflow(held) => frame.messages.extend(heard(held.0)),
        }
    }
    frame
}

/// Takes the requests of a subscriber until it is gone.
async fn serve(rooms: Arc<Rooms>, caller: Caller, subscriber: Arc<Subscriber>, mut requests: Requests) {
    let (mut joined, mut gap_watches) = (Joined::default(), Vec::new());
    loop {
        let request = tokio::select! {
            request = requests.next() => request.transpose().map(|request| request.map(Box::new)),
            () = subscriber.mailbox.ended() => break,
        };
        match request {
            Ok(Some(request)) => {
                tokio::select! {
                    biased;
                    _ = Box::pin(caller.take_turn()) => {}
                    () = subscriber.mailbox.ended() => break,
                }
                if admit(&rooms, &caller, &subscriber, &request) {
                    rooms.watch_gaps(&subscriber, &request, &mut gap_watches);
                    rooms.registry().request(rooms.node.clock.tick(), &subscriber, &mut joined, &request);
                }
            }
            // It asks for nothing more and continues listening.
            Ok(None) => {
                subscriber.mailbox.ended().await;
                break;
            }
            Err(_) => break,
        }
    }
    subscriber.mailbox.end(None);
    rooms.registry().gone(rooms.node.clock.tick(), &subscriber, joined);
}

/// Whether the subscriber may make a request. If not, it gets the reason.
fn admit(rooms: &Rooms, caller: &Caller, subscriber: &Subscriber, request: &v1::SubscribeRequest) -> bool {
    let checked = check_names(request).and_then(|()| check_joins(caller, &rooms.node, &request.join));
    if let Err(error) = checked {
        let answer = v1::SubscribeAnswer { id: request.id, error: Some(error.into()) };
        subscriber.mailbox.put_or_end(Parcel::Answer(answer), PARCEL_BYTES);
        return false;
    }
    true
}

fn check_names(request: &v1::SubscribeRequest) -> Result<(), ApiError> {
    let names = request.join.len() + request.leave.len();
    if names > limits::ROOMS_PER_REQUEST_MAX {
        let hint = format!(
            "a request of {names} rooms is above the limit of {}: send several",
            limits::ROOMS_PER_REQUEST_MAX
        );
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    let check = |name: &Bytes| check_name(name);
    let checked = request.join.iter().chain(&request.leave).try_for_each(check);
    checked.map_err(|bad| ApiError::new(Reason::BadRequest, bad.to_string()))
}

/// Takes the messages of a publisher until it sends no more. The stream ends when all are answered.
async fn take_messages(
    rooms: Arc<Rooms>,
    caller: Caller,
    mailbox: Arc<Held<v1::PublishAnswer>>,
    mut calls: BoxStream<'static, Result<Received<v1::PublishStreamRequest>, Status>>,
) {
    let timeout = rooms.timeout(0);
    loop {
        let frame = tokio::select! {
            frame = calls.next() => frame,
            () = mailbox.ended() => return,
        };
        let Some(Ok((frame, reservation))) = frame else { break };
        let mut deadline = Instant::now() + timeout;
        for v1::PublishCall { id, room, message } in frame.calls {
            // Without limits the first one is ready at once.
            let has_waited = tokio::select! {
                biased;
                has_waited = caller.take_turn() => has_waited,
                () = mailbox.ended() => return,
            };
            if has_waited {
                deadline = Instant::now() + timeout;
            }
            let publisher =
                Publisher::Stream { id, to: Arc::clone(&mailbox), _reservation: reservation.clone() };
            let may_publish = caller.check(Action::Room, Object::Room(&room));
            let (is_row_change, sealed_in) = (false, None);
            let publication = Publication { room, message, is_row_change, sealed_in, publisher, deadline };
            match may_publish {
                Ok(()) => rooms.publish(publication),
                Err(error) => publication.answer(Err(error)),
            }
        }
    }
}
