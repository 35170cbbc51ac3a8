//! Takes the messages that edits publish.

use super::{Message, Publication, Publisher, Rooms};
use crate::features::edits::{Count, Publish};
use bytes::Bytes;
use ebla_proto::v1::WhoRequest;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Instant;

impl Publish for Rooms {
    fn send(self: Arc<Self>, room: Bytes, body: Bytes, count: Option<Count>) {
        let (outbox, publisher) =
            (self.shared_outbox(&room), count.map_or(Publisher::Nobody, Publisher::Once));
        let (message, deadline) =
            (Message { room, body, ..Message::default() }, Instant::now() + Self::timeout(0));
        outbox.publish(&self, Publication { message, publisher, deadline, is_owed: true });
    }

    fn subscriber_total(self: Arc<Self>, room: Bytes) -> BoxFuture<'static, Option<u64>> {
        let request = WhoRequest { room, ..WhoRequest::default() };
        Box::pin(
            async move { self.who(request).await.ok().filter(|who| !who.partial).map(|who| who.subscribers) },
        )
    }

    fn lose(&self, room: &[u8]) {
        self.note_loss(room);
    }
}
