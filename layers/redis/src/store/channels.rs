//! Messages, patterns and keyspace events. Channels and patterns are rooms.
//!
//! Ports enter the patterns of their subscribers in one row (`patterns.rs`). The leader matches each message against them.
//! The leader of another tablet finds no such row, and leaves that to the port.

use super::context::{Context, Result};
use super::keys::{self, PATTERNS};
use crate::protocol::{Refusal, Reply, err, matches, packed};
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::Message;
use ebla_kernel::limits::{ROOM_MESSAGE_BYTES_MAX, ROOM_NAME_BYTES_MAX, TABLE_NAME_BYTES_MAX};

/// What a connection subscribes to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Topic {
    /// With `SUBSCRIBE`.
    Channel,
    /// With `PSUBSCRIBE`.
    Pattern,
    /// With `SSUBSCRIBE`. It is the channel of the same name.
    Shard,
}

impl Topic {
    /// Its room after `TABLE/`. That of a pattern begins as all of its channels do, so the same rights cover it.
    ///
    /// # Errors
    /// If the name is too long.
    pub fn room(self, name: &[u8]) -> std::result::Result<Bytes, Refusal> {
        let literal = name.split(|byte| b"*?[\\\0".contains(byte)).next().unwrap_or_default();
        let room = if self == Self::Pattern { [literal, b"\0", name].concat() } else { name.to_vec() };
        let most = ROOM_NAME_BYTES_MAX - TABLE_NAME_BYTES_MAX - 1;
        let too_long = || err(format!("a channel or pattern may take {most} bytes: shorten it"));
        (room.len() <= most).then(|| room.into()).ok_or_else(too_long)
    }

    /// What its subscribers get for a message of its room.
    #[must_use]
    pub fn message(self, name: &[u8], mut body: &[u8]) -> Option<Reply> {
        Some(Reply::Push(match self {
            Self::Channel => vec!["message".into(), name.into(), body.into()],
            Self::Shard => vec!["smessage".into(), name.into(), body.into()],
            Self::Pattern => {
                let channel = packed::take(&mut body).filter(|channel| matches(name, channel))?;
                vec!["pmessage".into(), name.into(), channel.into(), body.into()]
            }
        }))
    }
}

/// The patterns of a row that have not expired, each with its end.
pub(super) fn live(row: &[u8], now_ms: u64) -> impl Iterator<Item = (&[u8], u64)> {
    let all =
        packed::unpack(row).filter_map(packed::read_record::<1>).take_while(|([until_ms], _)| *until_ms > 0);
    all.filter_map(move |([until_ms], pattern)| (until_ms > now_ms).then_some((pattern, until_ms)))
}

impl Context<'_, '_> {
    /// Publishes the message of a client. With [`Topic::Pattern`] it goes only to patterns.
    pub(crate) fn publish(&mut self, topic: Topic, channel: &[u8], body: &[u8]) -> Result<()> {
        self.require(Action::Publish, Keys::One(&Topic::Channel.room(channel)?))?;
        let most = ROOM_MESSAGE_BYTES_MAX - ROOM_NAME_BYTES_MAX;
        if body.len() > most {
            return Err(err(format!("a message may have {most} bytes: store it, and publish its key")).into());
        }
        if self.is_nested() && topic == Topic::Channel {
            self.published.extend(packed::pack([channel, body]));
        }
        self.send(topic, channel, body, if self.is_nested() { self.count_offset } else { Some(0) })
    }

    /// Publishes a keyspace event about the key of a head, if the table has its class.
    pub(crate) fn notify(&mut self, key: &[u8], class: u8, event: &str) -> Result<()> {
        if !self.table.events.has(class) {
            return Ok(());
        }
        let ((db, name), event) = (keys::place(key), event.as_bytes());
        for (letter, kind, subject, body) in
            [(b'K', "keyspace", name, event), (b'E', "keyevent", event, name)]
        {
            if self.table.events.has(letter) {
                self.send(
                    Topic::Channel,
                    &[format!("__{kind}@{db}__:").as_bytes(), subject].concat(),
                    body,
                    None,
                )?;
            }
        }
        Ok(())
    }

    fn send(&mut self, topic: Topic, channel: &[u8], body: &[u8], count_offset: Option<usize>) -> Result<()> {
        self.has_effect = true;
        if topic != Topic::Pattern
            && let Ok(room) = topic.room(channel)
        {
            self.rows.publish(Message { room, body: Bytes::copy_from_slice(body), count_offset })?;
        }
        if topic == Topic::Shard {
            return Ok(());
        }
        for (pattern, _) in live(&self.get(&PATTERNS)?.unwrap_or_default(), self.now_ms) {
            if self.fits(pattern, channel)? {
                let body = [&packed::pack([channel])[..], body].concat().into();
                self.rows.publish(Message { room: Topic::Pattern.room(pattern)?, body, count_offset })?;
            }
        }
        Ok(())
    }

    /// Matches a pattern, and counts the work of its worst case.
    pub(crate) fn fits(&mut self, pattern: &[u8], name: &[u8]) -> Result<bool> {
        self.spend(pattern.len() * name.len() / self.table.page_bytes)?;
        Ok(matches(pattern, name))
    }
}
