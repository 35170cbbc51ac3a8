//! A message of a room, and its forms on the wire.

use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_proto::v1;

/// A message of a room. Copies share their bytes.
#[derive(Clone, Debug, Default)]
pub struct Message {
    /// The room.
    pub room: Bytes,
    /// What was said.
    pub body: Bytes,
    /// Its number in the room; 0 before the leader has it.
    pub seq: u64,
    /// The name of its publisher, in UTF-8.
    pub from: Bytes,
    /// The room for replies, if it is a request.
    pub reply_to: Bytes,
    /// Whether it is a change of the row that the room names.
    pub is_row_change: bool,
    /// The encrypted table with whose keys it is sealed. No subscriber gets one that is.
    pub sealed_in: Option<TableId>,
}

impl Message {
    /// Bytes that it takes in a queue, with what goes around them.
    #[must_use]
    pub fn size(&self) -> usize {
        self.room.len() + self.body.len() + self.from.len() + self.reply_to.len() + super::PARCEL_BYTES
    }

    /// As its subscribers get it.
    #[must_use]
    pub fn into_heard(self) -> v1::RoomMessage {
        let Self { room, body, seq, from, reply_to, .. } = self;
        let from = String::from_utf8_lossy(&from).into_owned();
        v1::RoomMessage { room, message: body, seq, from, reply_to, presence: None }
    }

    /// As the leader of its room gets it. The caller adds its place.
    pub(super) fn to_publish(&self) -> v1::RoomPublish {
        let Self { room, body, from, reply_to, is_row_change, sealed_in, .. } = self.clone();
        let sealed_table_id = sealed_in.map_or(0, |table| table.0);
        v1::RoomPublish {
            room,
            message: body,
            row_change: is_row_change,
            sealed_table_id,
            from,
            reply_to,
            ..Default::default()
        }
    }

    /// As the servers of its subscribers get it. The caller adds for whom it is.
    pub(super) fn to_deliver(&self) -> v1::RoomDeliver {
        let v1::RoomPublish { room, message, row_change, sealed_table_id, from, reply_to, .. } =
            self.to_publish();
        v1::RoomDeliver {
            room,
            message,
            seq: self.seq,
            row_change,
            sealed_table_id,
            from,
            reply_to,
            ..Default::default()
        }
    }
}

impl From<v1::RoomPublish> for Message {
    fn from(wire: v1::RoomPublish) -> Self {
        let v1::RoomPublish { room, message, row_change, sealed_table_id, from, reply_to, .. } = wire;
        let sealed_in = (sealed_table_id > 0).then_some(TableId(sealed_table_id));
        Self { room, body: message, seq: 0, from, reply_to, is_row_change: row_change, sealed_in }
    }
}

impl From<v1::RoomDeliver> for Message {
    fn from(wire: v1::RoomDeliver) -> Self {
        let v1::RoomDeliver { room, message, seq, row_change, sealed_table_id, from, reply_to, .. } = wire;
        let published = v1::RoomPublish {
            room,
            message,
            row_change,
            sealed_table_id,
            from,
            reply_to,
            ..Default::default()
        };
        Self { seq, ..published.into() }
    }
}
