//! How the rows of a log table are named.
//!
//! ```text
//! message     := topic · 00 · lane (2 BE) · 01 · offset              → length (2 BE) · routing key · value
//! group       := topic · 00 · lane (2 BE) · 02 · group               → offset · tries (1)
//! dead letter := topic · 00 · lane (2 BE) · 03 · group · 00 · offset → reason
//! result      := topic · 00 · lane (2 BE) · 04 · length (2 BE) · routing key · key → value
//! retries     := topic · 00 · lane (2 BE) · 04 · ff ff · group       → offset · (offset · tries (1))*
//! trimmed     := topic · 00 · lane (2 BE) · 05                       → deleted · counted · due · limit (8 BE) · piece*
//! settings    := topic · 00 · lane (2 BE) · 06 · group               → number of tries (1)
//! offset      := timestamp of the log entry (8 BE) · place in its batch (2 BE)
//! ```
//!
//! A topic has no zero byte, so its keys are together and in the order of lanes. Offsets rise with positions
//! in the log of the tablet. So a lane is read in the order of its appends, and a time is a place in it.

use super::Shape;
use crate::hlc::Hlc;
use crate::key::successor;
use crate::limits::{LOG_GROUP_BYTES_MAX, LOG_ROUTING_KEY_BYTES_MAX, LOG_TOPIC_BYTES_MAX};
use crate::mutated;
use crate::op::Action;
use crate::range::KeyRange;
use bytes::{BufMut as _, Bytes, BytesMut};
use std::fmt;

/// Bytes of an offset.
pub const OFFSET_BYTES: usize = 10;

/// Bytes between a topic and what follows its lane.
const LANE_BYTES: usize = 4;

const TOPIC_END: u8 = 0;

/// The kind of a row of a lane.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Part {
    /// A message.
    Messages = 1,
    /// The place of a consumer group.
    Groups = 2,
    /// A message that a group gave up.
    DeadLetters = 3,
    /// A row that consumers wrote with an acknowledgement.
    Results = 4,
    /// Up to where messages were deleted because the lane was too large, and what the others take.
    Trimmed = 5,
    /// The settings of a consumer group.
    Settings = 6,
}

/// The place of a message in its lane.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Offset {
    /// Timestamp of the log entry that appended it.
    pub ts: Hlc,
    /// Its place in the batch of that entry.
    pub place: u16,
}

impl Offset {
    /// Before every message.
    pub const FIRST: Self = Self { ts: Hlc::MIN, place: 0 };

    /// The last place of its timestamp: every message up to there is at or below.
    #[must_use]
    pub fn end_of(ts: Hlc) -> Self {
        Self { ts, place: u16::MAX }
    }

    /// The offset right before this one; the first one stays.
    #[must_use]
    pub fn prev(self) -> Self {
        match self.place.checked_sub(1) {
            Some(place) => Self { place, ..self },
            None if self.ts == Hlc::MIN => self,
            None => Self::end_of(self.ts.prev()),
        }
    }

    /// Its bytes: they sort as offsets do.
    #[must_use]
    pub fn to_bytes(self) -> [u8; OFFSET_BYTES] {
        let mut bytes = [0; OFFSET_BYTES];
        bytes[..8].copy_from_slice(&self.ts.0.to_be_bytes());
        bytes[8..].copy_from_slice(&self.place.to_be_bytes());
        bytes
    }

    /// Reads the bytes back.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (ts, place) = bytes.split_first_chunk::<8>()?;
        let place: [u8; 2] = place.try_into().ok()?;
        Some(Self { ts: Hlc(u64::from_be_bytes(*ts)), place: u16::from_be_bytes(place) })
    }

    /// Reads the 20 hexadecimal digits that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_hex = text.len() == 2 * OFFSET_BYTES && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        let (ts, place) = is_hex.then(|| text.split_at(16))?;
        Some(Self { ts: Hlc(u64::from_str_radix(ts, 16).ok()?), place: u16::from_str_radix(place, 16).ok()? })
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:04x}", self.ts.0, self.place)
    }
}

/// Up to where a reader may look in a copy that is closed up to `closed` and applied up to `applied`. A write
/// at the level `leader` can be applied before an earlier one that waits for copies. A reader that had passed
/// it would never see the earlier one.
#[must_use]
pub fn readable(closed: Hlc, applied: Hlc) -> Offset {
    Offset::end_of(if mutated!(LogReadsAboveClosed) { applied } else { closed })
}

/// Up to where messages may have expired for a read at `at`, in a table that keeps them for `keep_ms`.
#[must_use]
pub fn expired(at: Hlc, keep_ms: Option<u64>) -> Offset {
    let oldest = keep_ms.and_then(|keep_ms| at.ms().checked_sub(keep_ms));
    oldest.map_or(Offset::FIRST, |ms| Offset::end_of(Hlc::new(ms, u16::MAX)))
}

/// Whether a read ends before the message at `next`. It may give `left` more messages, and the one before had
/// the offset `last`. Lanes of several tablets can have messages with the same offset. A reader continues
/// behind an offset, so a read gives all of them or none, whatever its limit is.
#[must_use]
pub fn ends_before(next: Offset, left: Option<u64>, last: Option<Offset>) -> bool {
    left == Some(0) && last != Some(next)
}

/// A name that no topic, group or message can have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BadName {
    /// A topic above the limit.
    TopicTooLong(usize),
    /// A topic with a zero byte.
    TopicHasZero,
    /// A routing key above the limit.
    RoutingKeyTooLong(usize),
    /// A group without a name, with a zero byte in it, or above the limit.
    Group,
}

impl fmt::Display for BadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TopicTooLong(bytes) => {
                write!(f, "a topic of {bytes} bytes is above the limit of {LOG_TOPIC_BYTES_MAX}: shorten it")
            }
            Self::TopicHasZero => f.write_str("a topic may not have a zero byte: choose another name"),
            Self::RoutingKeyTooLong(bytes) => write!(
                f,
                "a routing key of {bytes} bytes is above the limit of {LOG_ROUTING_KEY_BYTES_MAX}: shorten \
                 or hash it"
            ),
            Self::Group => write!(
                f,
                "the name of a consumer group has 1 to {LOG_GROUP_BYTES_MAX} bytes and no zero byte: choose \
                 another name"
            ),
        }
    }
}

impl std::error::Error for BadName {}

/// Checks the name of a topic.
///
/// # Errors
/// The rule that it breaks.
pub fn check_topic(topic: &[u8]) -> Result<(), BadName> {
    if topic.len() > LOG_TOPIC_BYTES_MAX {
        return Err(BadName::TopicTooLong(topic.len()));
    }
    if topic.contains(&TOPIC_END) { Err(BadName::TopicHasZero) } else { Ok(()) }
}

/// Checks the name of a consumer group.
///
/// # Errors
/// `Group`.
pub fn check_group(group: &[u8]) -> Result<(), BadName> {
    let is_good = (1..=LOG_GROUP_BYTES_MAX).contains(&group.len()) && !group.contains(&0);
    if is_good { Ok(()) } else { Err(BadName::Group) }
}

/// The lane of messages with a routing key: the same one for ever.
#[must_use]
pub fn lane_of(routing_key: &[u8], lanes: u16) -> u16 {
    if routing_key.is_empty() || lanes < 2 {
        return 0;
    }
    let lane = xxhash_rust::xxh3::xxh3_64(routing_key) % u64::from(lanes - 1);
    1 + u16::try_from(lane).expect("it is below a number of lanes")
}

/// The prefix of all rows of one kind in a lane.
#[must_use]
pub fn prefix(topic: &[u8], lane: u16, part: Part) -> Bytes {
    key(topic, lane, part, &[])
}

/// The key of a row in a lane.
#[must_use]
pub fn key(topic: &[u8], lane: u16, part: Part, name: &[u8]) -> Bytes {
    let mut key = BytesMut::with_capacity(topic.len() + LANE_BYTES + name.len());
    key.put_slice(topic);
    key.put_u8(TOPIC_END);
    key.put_u16(lane);
    key.put_u8(part as u8);
    key.put_slice(name);
    key.freeze()
}

/// The key of a message.
#[must_use]
pub fn message_key(topic: &[u8], lane: u16, offset: Offset) -> Bytes {
    key(topic, lane, Part::Messages, &offset.to_bytes())
}

/// The key of the message that a group gave up.
#[must_use]
pub fn dead_letter_key(topic: &[u8], lane: u16, group: &[u8], offset: Offset) -> Bytes {
    let name = [group, &[0], &offset.to_bytes()].concat();
    key(topic, lane, Part::DeadLetters, &name)
}

/// The rows of all messages of a lane that a group gave up.
#[must_use]
pub fn dead_letters(topic: &[u8], lane: u16, group: &[u8]) -> KeyRange {
    KeyRange::prefix(key(topic, lane, Part::DeadLetters, &[group, &[0]].concat()))
}

/// The key of a row that consumers write beside the messages with a routing key. Others of the lane have rows
/// of their own.
///
/// # Errors
/// `RoutingKeyTooLong`.
pub fn result_key(topic: &[u8], lane: u16, routing_key: Bytes, name: Bytes) -> Result<Bytes, BadName> {
    let name = Message { routing_key, value: name }.encode()?;
    Ok(key(topic, lane, Part::Results, &name))
}

/// The key of the row with the failed messages of a group. It lies among the results, where every release
/// passes over it: no routing key has this length.
#[must_use]
pub fn retries_key(topic: &[u8], lane: u16, group: &[u8]) -> Bytes {
    key(topic, lane, Part::Results, &[&u16::MAX.to_be_bytes(), group].concat())
}

/// Every row of a topic.
#[must_use]
pub fn topic_range(topic: &[u8]) -> KeyRange {
    KeyRange::prefix([topic, &[TOPIC_END]].concat().into())
}

/// The messages of a lane above `after`, up to and with `upto`; none if there can be none.
#[must_use]
pub fn messages(topic: &[u8], lane: u16, after: Offset, upto: Offset) -> Option<KeyRange> {
    let from = successor(&message_key(topic, lane, after));
    let to = successor(&message_key(topic, lane, upto));
    KeyRange::new(from, Some(to)).ok()
}

/// The key by which appends to a lane, and questions for their outcome, find their tablet. It is above the
/// key of every message. By a lower key, a question could go to a tablet that split off before the append.
#[must_use]
pub fn route(topic: &[u8], lane: u16) -> Bytes {
    key(topic, lane, Part::Messages, &[0xFF; OFFSET_BYTES])
}

/// The key of the message that an append by this [`route`] makes.
#[must_use]
pub fn appended_key(route: &[u8], offset: Offset) -> Bytes {
    let prefix = route.len().saturating_sub(OFFSET_BYTES);
    [&route[..prefix], &offset.to_bytes()].concat().into()
}

/// A key of a log table taken apart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogKey {
    /// The topic.
    pub topic: Bytes,
    /// The lane.
    pub lane: u16,
    /// What the row is.
    pub part: Part,
    /// What follows.
    pub name: Bytes,
}

/// Splits a key into topic, lane, part and name.
fn split_key(key: &[u8]) -> Option<(&[u8], u16, u8, &[u8])> {
    let (topic, rest) = key.split_at(key.iter().position(|byte| *byte == TOPIC_END)?);
    let (&[_, high, low, part], name) = rest.split_first_chunk::<LANE_BYTES>()?;
    Some((topic, u16::from_be_bytes([high, low]), part, name))
}

/// Splits the row of a message into routing key and value.
fn split_row(row: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = row.split_first_chunk()?;
    rest.split_at_checked(u16::from_be_bytes(*length).into())
}

impl LogKey {
    /// Takes a key apart; none for one that no log has.
    #[must_use]
    pub fn of(key: &Bytes) -> Option<Self> {
        let (topic, lane, part, name) = split_key(key)?;
        let part = match part {
            1 => Part::Messages,
            2 => Part::Groups,
            3 => Part::DeadLetters,
            4 => Part::Results,
            5 => Part::Trimmed,
            6 => Part::Settings,
            _ => return None,
        };
        Some(Self { topic: key.slice_ref(topic), lane, part, name: key.slice_ref(name) })
    }

    /// The offset, if it is the key of a message.
    #[must_use]
    pub fn offset(&self) -> Option<Offset> {
        (self.part == Part::Messages).then(|| Offset::from_bytes(&self.name)).flatten()
    }
}

/// A message that borrows from its row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StoredMessage<'a> {
    /// Its topic.
    pub topic: &'a [u8],
    /// Its lane.
    pub lane: u16,
    /// Its place in the lane.
    pub offset: Offset,
    /// Its routing key; empty for none.
    pub routing_key: &'a [u8],
    /// The message itself.
    pub value: &'a [u8],
}

impl<'a> StoredMessage<'a> {
    /// Reads a row of a log; none if it is not a message.
    #[must_use]
    pub fn of(key: &'a [u8], row: &'a [u8]) -> Option<Self> {
        let (topic, lane, part, name) = split_key(key)?;
        let offset = Offset::from_bytes(name).filter(|_| part == Part::Messages as u8)?;
        let (routing_key, value) = split_row(row)?;
        Some(Self { topic, lane, offset, routing_key, value })
    }
}

/// A message, as clients append and read it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Message {
    /// Messages with the same one share a lane; empty for none.
    pub routing_key: Bytes,
    /// The message itself.
    pub value: Bytes,
}

impl Message {
    /// The value of its row.
    ///
    /// # Errors
    /// `RoutingKeyTooLong`.
    pub fn encode(&self) -> Result<Bytes, BadName> {
        let routing_key = &self.routing_key;
        let too_long = BadName::RoutingKeyTooLong(routing_key.len());
        let length = u16::try_from(routing_key.len()).map_err(|_| too_long)?;
        if routing_key.len() > LOG_ROUTING_KEY_BYTES_MAX {
            return Err(too_long);
        }
        let mut value = BytesMut::with_capacity(2 + routing_key.len() + self.value.len());
        value.put_u16(length);
        value.put_slice(routing_key);
        value.put_slice(&self.value);
        Ok(value.freeze())
    }

    /// Reads the value of a row back; none if no append can have written it.
    #[must_use]
    pub fn decode(row: &Bytes) -> Option<Self> {
        let (routing_key, value) = split_row(row)?;
        Some(Self { routing_key: row.slice_ref(routing_key), value: row.slice_ref(value) })
    }

    /// The operation that appends it to a topic of a table of this shape.
    ///
    /// # Errors
    /// The rule that a name breaks.
    pub fn append(&self, topic: &[u8], shape: Shape) -> Result<Action, BadName> {
        check_topic(topic)?;
        let value = self.encode()?;
        let (lanes, ttl_ms) = match shape {
            Shape::Log { lanes, keep_ms, .. } => (lanes, keep_ms),
            Shape::Rows | Shape::Series { .. } | Shape::Crdt { .. } | Shape::Dialect => (1, None),
        };
        let lane = lane_of(&self.routing_key, lanes);
        Ok(Action::Append { route: route(topic, lane), value, ttl_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const OFFSET: Offset = Offset { ts: Hlc(0x01a2_310c_0100_0000), place: 0 };

    #[test]
    fn worked_bytes_of_the_documentation() {
        assert_eq!(lane_of(b"customer-7", 64), 15);
        let key = message_key(b"paid", 15, OFFSET);
        let expected = [&b"paid\0\0\x0f\x01"[..], &[0x01, 0xa2, 0x31, 0x0c, 0x01, 0, 0, 0, 0, 0]].concat();
        assert_eq!(key, expected);
        assert_eq!(OFFSET.to_string(), "01a2310c010000000000");
        assert_eq!(Offset::parse("01a2310c010000000000"), Some(OFFSET));
        for wrong in ["", "01a2310c01000000000", "01a2310c0100000000zz", "+1a2310c010000000000"] {
            assert_eq!(Offset::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn names_are_checked() {
        assert_eq!([check_topic(b""), check_topic(&[b'x'; LOG_TOPIC_BYTES_MAX])], [Ok(()), Ok(())]);
        assert_eq!(check_topic(b"a\0"), Err(BadName::TopicHasZero));
        let long = [b'x'; LOG_TOPIC_BYTES_MAX + 1];
        assert_eq!(check_topic(&long), Err(BadName::TopicTooLong(long.len())));
        for wrong in [&b""[..], b"a\0", &[b'x'; LOG_GROUP_BYTES_MAX + 1]] {
            assert_eq!(check_group(wrong), Err(BadName::Group));
        }
        let routing_key = Bytes::from(vec![b'x'; LOG_ROUTING_KEY_BYTES_MAX + 1]);
        let message = Message { routing_key, value: Bytes::new() };
        assert!(matches!(message.append(b"t", Shape::LOG), Err(BadName::RoutingKeyTooLong(_))));
    }

    #[test]
    fn each_routing_key_has_results_of_its_own() {
        let of = |routing_key: &'static [u8], name: &'static [u8]| {
            result_key(b"paid", 7, Bytes::from_static(routing_key), Bytes::from_static(name)).unwrap()
        };
        assert_eq!(of(b"ann", b"owes"), &b"paid\0\0\x07\x04\0\x03annowes"[..]);
        let keys = [of(b"ann", b"owes"), of(b"bob", b"owes"), of(b"annow", b"es"), of(b"", b"annowes")];
        assert_eq!(keys.iter().collect::<std::collections::BTreeSet<_>>().len(), keys.len());
    }

    #[test]
    fn a_read_ends_between_offsets() {
        let next = Offset { place: 1, ..OFFSET };
        assert!(!ends_before(next, None, Some(OFFSET)) && !ends_before(next, Some(1), Some(OFFSET)));
        assert!(ends_before(next, Some(0), Some(OFFSET)) && !ends_before(next, Some(0), Some(next)));
    }

    #[test]
    fn messages_without_a_routing_key_share_the_first_lane() {
        assert_eq!([lane_of(b"", 64), lane_of(b"k", 1)], [0, 0]);
        let lanes: std::collections::BTreeSet<u16> =
            (0..1_000).map(|n: u32| lane_of(&n.to_be_bytes(), 5)).collect();
        assert_eq!(lanes, [1, 2, 3, 4].into());
    }

    proptest! {
        #[test]
        fn keys_come_back_and_lie_in_their_topic(
            topic in proptest::collection::vec(1u8.., 0..5),
            (lane, ts, place) in any::<(u16, u64, u16)>(),
            group in proptest::collection::vec(1u8.., 1..5),
        ) {
            let offset = Offset { ts: Hlc(ts), place };
            let key = message_key(&topic, lane, offset);
            let known = LogKey::of(&key).unwrap();
            prop_assert_eq!((&known.topic[..], known.lane, known.offset()), (&topic[..], lane, Some(offset)));
            let letter = dead_letter_key(&topic, lane, &group, offset);
            prop_assert_eq!(LogKey::of(&letter).unwrap().part, Part::DeadLetters);
            prop_assert!(dead_letters(&topic, lane, &group).contains(&letter));
            let trimmed = prefix(&topic, lane, Part::Trimmed);
            prop_assert_eq!(LogKey::of(&trimmed).unwrap().part, Part::Trimmed);
            for key in [&key, &letter, &trimmed, &route(&topic, lane)] {
                prop_assert!(topic_range(&topic).contains(key));
            }
            prop_assert!(key <= route(&topic, lane));
            prop_assert_eq!(appended_key(&route(&topic, lane), offset), key);
        }

        #[test]
        fn garbage_is_no_key_and_no_message(bytes in proptest::collection::vec(any::<u8>(), 0..20)) {
            let bytes = Bytes::from(bytes);
            let _ = (LogKey::of(&bytes), Message::decode(&bytes), Offset::from_bytes(&bytes));
        }

        #[test]
        fn messages_come_back(
            routing_key in proptest::collection::vec(any::<u8>(), 0..9),
            value in proptest::collection::vec(any::<u8>(), 0..9),
        ) {
            let message = Message { routing_key: routing_key.into(), value: value.into() };
            prop_assert_eq!(Message::decode(&message.encode().unwrap()), Some(message));
        }
    }
}
