//! Publishes the messages of edits that have committed, and counts subscribers for edits.

use super::limits::{PACED_MESSAGES_BYTES, PACED_MESSAGES_TIMEOUT, SUBSCRIBER_COUNT_TIMEOUT};
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::edit::Message;
use ebla_kernel::ids::TableId;
use ebla_proto::error::ApiError;
use ebla_proto::v1::PublishResponse;
use futures::future::BoxFuture;
use std::sync::{Arc, OnceLock, Weak, mpsc};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// Takes the number of subscribers that a message has reached.
pub type Count = oneshot::Sender<Result<PublishResponse, ApiError>>;

/// What edits need of rooms.
pub trait Publish: Send + Sync + 'static {
    /// Publishes a message without waiting.
    fn send(self: Arc<Self>, room: Bytes, message: Bytes, count: Option<Count>);

    /// Tells the subscribers of a room that a message may be missing.
    fn lose(&self, room: &[u8]);

    /// The number of a room's subscribers; none if a server does not answer.
    fn subscriber_total(self: Arc<Self>, room: Bytes) -> BoxFuture<'static, Option<u64>>;
}

/// An extension of the [`Node`]: the way to its rooms.
#[derive(Default)]
pub struct Outlet(OnceLock<Weak<dyn Publish>>);

impl Outlet {
    /// Connects it, at the start.
    pub fn set(&self, rooms: &Arc<impl Publish>) {
        let rooms = Arc::downgrade(rooms);
        self.0.get_or_init(|| rooms);
    }
}

type Delivery = oneshot::Receiver<Result<PublishResponse, ApiError>>;

/// The messages that a call waits for. Those that are counted have the place of their count.
#[derive(Default)]
pub(super) struct Deliveries(Vec<(Option<usize>, Delivery)>);

/// The room that the edits of a table know as `name`.
pub(super) fn room_of(table: &str, name: &[u8]) -> Vec<u8> {
    [table.as_bytes(), b"/", name].concat()
}

/// Blocks the thread until all servers of the room have answered.
pub(super) fn count_subscribers(node: &Node, table: TableId, name: &[u8]) -> Option<u64> {
    let room = room_of(&node.routes.now().table_of(table)?.table.name, name);
    let counting = node.extensions.get::<Outlet>().0.get()?.upgrade()?.subscriber_total(room.into());
    let (sender, receiver) = mpsc::sync_channel(1);
    node.spawn(async move {
        let count = counting.await;
        sender.send(count).ok();
    });
    receiver.recv_timeout(SUBSCRIBER_COUNT_TIMEOUT).ok()?
}

pub(super) fn publish(node: &Node, table: &str, messages: Vec<(usize, Message)>) -> Deliveries {
    let mut deliveries = Deliveries::default();
    let rooms = messages.first().and_then(|_| node.extensions.get::<Outlet>().0.get()?.upgrade());
    let Some(rooms) = rooms else { return deliveries };
    let bytes: usize = messages.iter().map(|(_, message)| message.room.len() + message.body.len()).sum();
    for (edit, Message { room, body, count_offset }) in messages {
        let place = count_offset.map(|offset| edit + offset);
        let (to, count) = (place.is_some() || bytes >= PACED_MESSAGES_BYTES).then(oneshot::channel).unzip();
        deliveries.0.extend(count.map(|count| (place, count)));
        Arc::clone(&rooms).send(room_of(table, &room).into(), body, to);
    }
    deliveries
}

/// Gives up the messages of edits that may have committed.
pub(super) fn lose(node: &Node, table: &str, messages: &[(usize, Message)]) {
    let Some(rooms) = node.extensions.get::<Outlet>().0.get().and_then(Weak::upgrade) else { return };
    for (_, message) in messages {
        rooms.lose(&room_of(table, &message.room));
    }
}

impl Deliveries {
    /// For `EditResponse.delivered`. A message that was lost has reached nobody.
    pub(super) async fn counts(self) -> Vec<u64> {
        let last = self.0.iter().filter_map(|(place, _)| *place).max();
        let (mut counts, mut deadline) = (vec![0; last.map_or(0, |place| place + 1)], None);
        for (place, count) in self.0 {
            let Some(place) = place else {
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + PACED_MESSAGES_TIMEOUT);
                Box::pin(timeout_at(deadline, count)).await.ok();
                continue;
            };
            counts[place] += count.await.ok().and_then(Result::ok).map_or(0, |published| published.delivered);
        }
        counts
    }
}
