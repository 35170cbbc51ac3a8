//! Publishes the messages of edits that have committed.

use crate::request::Node;
use crate::rooms::{Publication, Publisher, Rooms};
use ebla_kernel::edit::Message;
use ebla_proto::error::ApiError;
use ebla_proto::v1::PublishResponse;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;
use tokio::sync::oneshot;

/// An extension of the [`Node`]: the way to its rooms.
#[derive(Default)]
pub struct Outlet(OnceLock<Weak<Rooms>>);

impl Outlet {
    /// Connects it, at the start.
    pub fn set(&self, rooms: &Arc<Rooms>) {
        self.0.get_or_init(|| Arc::downgrade(rooms));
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
    let deadline = Instant::now() + rooms.timeout(0);
    for (edit, Message { room, body, is_counted }) in messages {
        let publisher = if is_counted {
            let (to, count) = oneshot::channel();
            deliveries.0.push((edit, count));
            Publisher::Once(to)
        } else {
            Publisher::Nobody
        };
        let room = room_of(table, &room).into();
        rooms.publish(Publication {
            room,
            message: body,
            is_row_change: false,
            sealed_in: None,
            publisher,
            deadline,
        });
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
