//! `RoomService`: subscribers and publishers, at any server.

use super::requests::{Received, stream_of};
use super::rights::{check_publish, check_subscriptions, may_hear};
use crate::features::rooms::{
    FRAME, MESSAGE_OVERHEAD_BYTES, Message, Outbox, PARCEL_BYTES, PUBLISHER_WINDOW_BYTES, Parcel,
    Publication, Publisher, Rooms, Session, StreamFrame, Subscription,
};
use crate::host::mailbox::{Frames, Held, Mailbox};
use crate::limits;
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::room::check_subscription;
use ebla_kernel::room::selector::Selector;
use ebla_proto::access::{Action, Caller, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::room::selector_of;
use ebla_proto::v1;
use ebla_proto::v1::room_service_server::RoomService;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio::sync::Semaphore;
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
        let session = Session::new(Arc::clone(&rooms), &caller);
        let mailbox = session.mailbox();
        self.rooms.node.spawn(serve(Arc::clone(&rooms.node), caller.clone(), session, requests));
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
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        check_publish(&caller, &request.room)?;
        let (outbox, timeout) = (self.rooms.shared_outbox(&request.room), Rooms::timeout(request.timeout_ms));
        let message = Message {
            room: request.room,
            body: request.message,
            from: sender(&caller),
            ..Message::default()
        };
        Ok(Response::new(if request.request {
            self.rooms.request(&caller, outbox, message, timeout, None)?.await?
        } else {
            self.rooms.publish(outbox, message, timeout).await?
        }))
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
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        let action = if request.as_publisher && !request.list { Action::Publish } else { Action::Subscribe };
        caller.check(action, Object::Room(&request.room))?;
        Ok(Response::new(self.rooms.who(request).await?))
    }
}

fn sender(caller: &Caller) -> Bytes {
    Bytes::copy_from_slice(caller.sender().as_bytes())
}

fn subscribe_frame(node: &Node, caller: &Caller, parcels: Vec<Parcel>) -> v1::SubscribeResponse {
    let mut frame =
        v1::SubscribeResponse { messages: Vec::with_capacity(parcels.len()), ..Default::default() };
    let routes = caller.is_limited().then(|| node.routes.now());
    let heard = |message: Arc<Message>| {
        let is_heard = routes.as_ref().is_none_or(|routes| may_hear(caller, routes, &message));
        is_heard.then(|| Arc::unwrap_or_clone(message).into_heard())
    };
    for parcel in parcels {
        match parcel {
            Parcel::Answer(answer) => frame.answers.push(*answer),
            Parcel::Missed(selector) if selector.is_prefix => frame.missed_prefixes.push(selector.name),
            Parcel::Missed(selector) => frame.missed.push(selector.name),
            Parcel::Presence(event) => frame.messages.push(Arc::unwrap_or_clone(event)),
            Parcel::Message(message) => frame.messages.extend(heard(message)),
            Parcel::Overflow(held) => frame.messages.extend(heard(held.0)),
        }
    }
    frame
}

/// Takes the requests of a subscriber until it is gone.
async fn serve(node: Arc<Node>, caller: Caller, mut session: Session, mut requests: Requests) {
    let mailbox = session.mailbox();
    loop {
        let request = tokio::select! {
            request = requests.next() => request.transpose().map(|request| request.map(Box::new)),
            () = mailbox.ended() => return,
        };
        let request = match request {
            Ok(Some(request)) => request,
            // It asks for nothing more and continues listening.
            Ok(None) => return mailbox.ended().await,
            Err(_) => return,
        };
        tokio::select! {
            biased;
            _ = Box::pin(caller.take_turn()) => {}
            () = mailbox.ended() => return,
        }
        let id = request.id;
        match admit(&node, &caller, *request) {
            Ok((leave, join)) => session.request(id, leave, join),
            Err(error) => {
                let answer = v1::SubscribeAnswer { id, error: Some(error.into()) };
                mailbox.put_or_end(Parcel::Answer(Box::new(answer)), PARCEL_BYTES);
            }
        }
    }
}

/// The subscriptions that a request ends and begins, if the caller may make it.
fn admit(
    node: &Node,
    caller: &Caller,
    request: v1::SubscribeRequest,
) -> Result<(Vec<Selector>, Vec<Subscription>), ApiError> {
    let v1::SubscribeRequest { join, leave, listeners, subscribe, unsubscribe, .. } = request;
    let (names, most) =
        (join.len() + leave.len() + subscribe.len() + unsubscribe.len(), limits::ROOMS_PER_REQUEST_MAX);
    if names > most {
        let hint = format!("a request of {names} rooms is above the limit of {most}: send several");
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    let leave: Vec<_> =
        leave.into_iter().map(Selector::room).chain(unsubscribe.iter().map(selector_of)).collect();
    let plain = join.into_iter().enumerate().map(|(at, room)| Subscription {
        selector: Selector::room(room),
        state: Bytes::new(),
        has_presence: false,
        listeners: listeners.get(at).copied(),
    });
    let other = subscribe.into_iter().map(|it| Subscription {
        selector: selector_of(&it),
        state: it.state,
        has_presence: it.presence,
        listeners: None,
    });
    let join: Vec<_> = plain.chain(other).collect();
    leave.iter().try_for_each(Selector::check)?;
    join.iter().try_for_each(|it| check_subscription(&it.selector, &it.state, it.has_presence))?;
    check_subscriptions(caller, node, &join)?;
    Ok((leave, join))
}

/// Takes the messages of a publisher until it sends no more. The stream ends when all are answered.
async fn take_messages(
    rooms: Arc<Rooms>,
    caller: Caller,
    answers: Arc<Held<v1::PublishAnswer>>,
    mut frames: BoxStream<'static, Result<Received<v1::PublishStreamRequest>, Status>>,
) {
    let window = Arc::new(Semaphore::new(PUBLISHER_WINDOW_BYTES as usize));
    let stream = PublisherStream { outbox: rooms.outbox(), from: sender(&caller), rooms, caller };
    let taking = async {
        while let Some(Ok((frame, reservation))) = frames.next().await {
            let bytes: usize =
                frame.calls.iter().map(|call| call.message.len() + MESSAGE_OVERHEAD_BYTES).sum();
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(PUBLISHER_WINDOW_BYTES);
            let permit =
                Arc::clone(&window).acquire_many_owned(bytes).await.expect("the window is never closed");
            let held =
                Arc::new(StreamFrame { answers: Arc::clone(&answers), _bytes: Some((reservation, permit)) });
            let mut now = Instant::now();
            for call in frame.calls {
                // Without limits it is ready at once.
                if stream.caller.take_turn().await {
                    now = Instant::now();
                }
                stream.take(call, &held, now);
            }
        }
    };
    tokio::select! {
        biased;
        () = answers.ended() => {}
        () = taking => {}
    }
}

/// One stream of a publisher.
struct PublisherStream {
    rooms: Arc<Rooms>,
    caller: Caller,
    from: Bytes,
    outbox: Arc<Outbox>,
}

impl PublisherStream {
    fn take(&self, call: v1::PublishCall, frame: &Arc<StreamFrame>, now: Instant) {
        let Self { rooms, caller, from, outbox } = self;
        let (publisher, timeout) =
            (Publisher::Stream(call.id, Arc::clone(frame)), Rooms::timeout(call.timeout_ms));
        if let Err(error) = check_publish(caller, &call.room) {
            return publisher.answer(Err(error));
        }
        let message =
            Message { room: call.room, body: call.message, from: from.clone(), ..Message::default() };
        if !call.request {
            return outbox
                .publish(rooms, Publication { message, publisher, deadline: now + timeout, is_owed: false });
        }
        // A request leaves the window when it is published. Its reply may come through this stream.
        let (answers, held) = (Arc::clone(&frame.answers), Arc::clone(frame));
        match rooms.request(caller, outbox, message, timeout, Some(held)) {
            Ok(replied) => {
                let asker = Publisher::Stream(call.id, Arc::new(StreamFrame { answers, _bytes: None }));
                rooms.node.spawn(async move { asker.answer(replied.await) });
            }
            Err(error) => publisher.answer(Err(error)),
        }
    }
}
