//! The rooms in which this server may have lost a message. Servers with subscribers ask for them; see `gaps.rs`.

use super::limits::{LOSSES_RECENT_MS, LOST_ROOMS_MAX};
use super::{Rooms, lock};
use bytes::Bytes;
use ebla_kernel::ids::{Ordinal, ServerRun};
use ebla_proto::v1::RoomLosses;
use std::collections::HashMap;
use std::sync::Mutex;

/// A log of the losses for all servers, and one for each bit whose run the map did not have yet.
#[derive(Default)]
pub(super) struct Losses(Mutex<HashMap<Option<Ordinal>, Log>>);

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
            self.forgotten_ms = std::mem::take(&mut self.rooms).into_values().max().max(self.forgotten_ms);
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

impl Rooms {
    /// A message has not reached the leader of its room, or may not have.
    pub(super) fn note_loss(&self, room: &[u8]) {
        lock(&self.losses.0).entry(None).or_default().note(room, self.node.clock.tick().0);
    }

    /// Messages are lost whose rooms are not known.
    pub(super) fn note_unnamed_loss(&self) {
        lock(&self.losses.0).entry(None).or_default().forgotten_ms = Some(self.node.clock.tick().0);
    }

    /// A message was not sent to a run that the map lacks. A former leader with a newer map has confirmed its bit.
    pub(super) fn note_unknown_run(&self, room: &[u8], bit: Ordinal) {
        lock(&self.losses.0).entry(Some(bit)).or_default().note(room, self.node.clock.tick().0);
    }

    /// Answers the query of a server. The clock is read under the lock, so the next query covers every later loss.
    pub(super) fn list_losses(&self, run: ServerRun, since_ms: u64) -> RoomLosses {
        let ordinal = self.node.routes.look().server(run.server.0).map(|known| Ordinal(known.ordinal));
        let (dropped, logs) = (self.links.dropped(run), lock(&self.losses.0));
        let now_ms = self.node.clock.tick().0;
        let since_ms = if since_ms == 0 { now_ms.saturating_sub(LOSSES_RECENT_MS) } else { since_ms };
        let mut listed = RoomLosses { now_ms, dropped, ..RoomLosses::default() };
        // A server that the map still lacks may have any bit.
        let own = logs.iter().filter(|(bit, _)| bit.is_none() || ordinal.is_none() || **bit == ordinal);
        own.for_each(|(_, log)| log.add_to(&mut listed, since_ms));
        listed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
