//! The channels in which this server may have lost a message. Servers with subscribers ask for them; see `gaps.rs`.

use super::limits::{LOSSES_RECENT_MS, LOST_ROOMS_MAX};
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::ids::{Ordinal, ServerId};
use ebla_proto::v1::{RoomLossQuery, RoomLosses};
use std::collections::HashMap;
use std::sync::Mutex;

/// An extension of the node: a log for each table, and for each server that did not get a message.
#[derive(Default)]
struct Losses(Mutex<HashMap<(String, Recipient), Log>>);

/// Whose subscribers have missed a message.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Recipient {
    Any,
    Server(ServerId),
    /// A server whose run the map did not have yet. Only its bit was known.
    Bit(Ordinal),
}

impl Recipient {
    /// A server that the map still lacks may have any bit.
    fn includes(self, server: ServerId, ordinal: Option<Ordinal>) -> bool {
        match self {
            Self::Any => true,
            Self::Server(id) => id == server,
            Self::Bit(bit) => ordinal.is_none_or(|ordinal| ordinal == bit),
        }
    }
}

#[derive(Default)]
struct Log {
    /// When each room last lost a message.
    rooms: HashMap<Bytes, u64>,
    /// The time of the newest loss that no longer fits.
    forgotten_ms: Option<u64>,
}

impl Log {
    fn note(&mut self, room: &[u8], now_ms: u64) {
        if self.rooms.len() >= LOST_ROOMS_MAX {
            self.forgotten_ms = std::mem::take(&mut self.rooms).into_values().max();
        }
        self.rooms.insert(Bytes::copy_from_slice(room), now_ms);
    }

    fn add_to(&self, losses: &mut RoomLosses, since_ms: u64) {
        losses.all |= self.forgotten_ms >= Some(since_ms);
        losses
            .rooms
            .extend(self.rooms.iter().filter(|(_, ms)| **ms >= since_ms).map(|(room, _)| room.clone()));
    }
}

/// The table of which a room is a channel.
pub fn channel_table<'a>(node: &Node, room: &'a [u8]) -> Option<&'a str> {
    let name = std::str::from_utf8(&room[..room.iter().position(|byte| *byte == b'/')?]).ok()?;
    node.routes.look().is_hashed(name).then_some(name)
}

/// A message may not have reached the subscribers of one server, or of any.
pub fn note_loss(node: &Node, room: &[u8], server: Option<ServerId>) {
    note(node, room, server.map_or(Recipient::Any, Recipient::Server));
}

/// A message was not sent to a run that the map lacks. A former leader with a newer map has confirmed its bit.
pub fn note_unknown_run(node: &Node, room: &[u8], ordinal: Ordinal) {
    note(node, room, Recipient::Bit(ordinal));
}

fn note(node: &Node, room: &[u8], recipient: Recipient) {
    let Some(table) = channel_table(node, room) else { return };
    let losses = node.extensions.get::<Losses>();
    let mut logs = losses.0.lock().expect("no holder of this lock panics");
    logs.entry((table.to_owned(), recipient)).or_default().note(room, node.clock.tick().0);
}

/// Answers a query. The clock is read under the lock, so the next query covers every later loss.
pub fn list_losses(node: &Node, query: &RoomLossQuery) -> RoomLosses {
    let ordinal = node.routes.look().server(query.server_id).map(|known| Ordinal(known.ordinal));
    let losses = node.extensions.get::<Losses>();
    let logs = losses.0.lock().expect("no holder of this lock panics");
    let now_ms = node.clock.tick().0;
    let since_ms = if query.since_ms == 0 { now_ms.saturating_sub(LOSSES_RECENT_MS) } else { query.since_ms };
    let mut listed = RoomLosses { now_ms, ..RoomLosses::default() };
    for ((table, recipient), log) in &*logs {
        if *table == query.table && recipient.includes(ServerId(query.server_id), ordinal) {
            log.add_to(&mut listed, since_ms);
        }
    }
    listed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_server_learns_of_its_loss_before_and_after_the_map_has_it() {
        let learns = |ordinal| Recipient::Bit(Ordinal(4)).includes(ServerId(9), ordinal);
        assert_eq!([None, Some(Ordinal(4)), Some(Ordinal(3))].map(learns), [true, true, false]);
    }

    #[test]
    fn a_log_names_each_loss_or_says_that_it_has_forgotten_some() {
        let (mut log, last) = (Log::default(), LOST_ROOMS_MAX as u64);
        (0..=last).for_each(|ms| log.note(&ms.to_be_bytes(), ms));
        let since = |ms| {
            let mut losses = RoomLosses::default();
            log.add_to(&mut losses, ms);
            (losses.all, losses.rooms.len())
        };
        assert_eq!([last - 1, last, last + 1].map(since), [(true, 1), (false, 1), (false, 0)]);
    }
}
