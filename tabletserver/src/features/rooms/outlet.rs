//! Takes the messages that edits publish.

use super::losses::note_loss;
use super::{Publication, Publisher, Rooms};
use crate::features::edits::{Count, Publish};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Instant;

impl Publish for Rooms {
    fn send(self: Arc<Self>, room: Bytes, message: Bytes, count: Option<Count>) {
        let publisher = count.map_or(Publisher::Nobody, Publisher::Once);
        let deadline = Instant::now() + self.timeout(0);
        self.publish(Publication {
            room,
            message,
            is_row_change: false,
            sealed_in: None,
            publisher,
            deadline,
        });
    }

    fn subscriber_total(self: Arc<Self>, room: Bytes) -> BoxFuture<'static, Option<u64>> {
        Box::pin(
            async move { self.who(room).await.ok().filter(|who| !who.partial).map(|who| who.subscribers) },
        )
    }

    fn lose(&self, room: &[u8]) {
        note_loss(&self.node, room, None);
    }
}
