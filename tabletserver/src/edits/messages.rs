//! Publishes the messages of edits that have committed.

use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::edit::Message;
use ebla_proto::error::ApiError;
use ebla_proto::v1::PublishResponse;
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::oneshot;

/// Takes the number of subscribers that a message has reached.
pub type Count = oneshot::Sender<Result<PublishResponse, ApiError>>;

/// What edits need of rooms.
pub trait Publish: Send + Sync + 'static {
    /// Publishes a message without waiting.
    fn send(self: Arc<Self>, room: Bytes, message: Bytes, count: Option<Count>);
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

/// Messages whose subscribers are being counted, each with the place of its edit in the call.
#[derive(Default)]
pub(super) struct Deliveries(Vec<(usize, oneshot::Receiver<Result<PublishResponse, ApiError>>)>);

/// The room that the edits of a table know as `name`.
pub(super) fn room_of(table: &str, name: &[u8]) -> Vec<u8> {
    [table.as_bytes(), b"/", name].concat()
}

pub(super) fn publish(node: &Node, table: &str, messages: Vec<(usize, Message)>) -> Deliveries {
    let mut deliveries = Deliveries::default();
    let rooms = messages.first().and_then(|_| node.extensions.get::<Outlet>().0.get()?.upgrade());
    let Some(rooms) = rooms else { return deliveries };
    for (edit, Message { room, body, is_counted }) in messages {
        let (to, count) = is_counted.then(oneshot::channel).unzip();
        deliveries.0.extend(count.map(|count| (edit, count)));
        Arc::clone(&rooms).send(room_of(table, &room).into(), body, to);
    }
    deliveries
}

impl Deliveries {
    /// For `EditResponse.delivered`. A message that was lost has reached nobody.
    pub(super) async fn counts(self) -> Vec<u64> {
        let mut counts = vec![0; self.0.last().map_or(0, |(edit, _)| edit + 1)];
        for (edit, count) in self.0 {
            counts[edit] += count.await.ok().and_then(Result::ok).map_or(0, |published| published.delivered);
        }
        counts
    }
}
