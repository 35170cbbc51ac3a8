//! Rooms: keys whose rows say, as bits, which servers have subscribers.
//!
//! ```text
//!  subscriber ── server ──(Set bit)──▶ leader of the room's row ◀──(publish)── server ── publisher
//!      ▲           │                        │ reads the row
//!      └───────────┴◀───── deliver ─────────┘ once per server with a current bit
//! ```
//!
//! | File | What it decides |
//! |---|---|
//! | `row.rs` | which servers have subscribers, and how a row changes |
//! | `subscriptions.rs` | which bits a server asks for, and when it asks again |
//! | `selector.rs` | which rooms a subscription selects |
//! | `interests.rs` | which servers get a message for their prefixes and groups |
//! | `replica.rs` | how interests and members are copied to other servers |
//! | `order.rs` | when a message may go to a leader without overtaking another one |
//! | `sources.rs` | when subscribers may have missed a message |
//!
//! - A bit carries a stamp: the run of its server and that server's subscription sequence. Only a
//!   stamp of the present run counts, so a restart clears all bits at once ([`row`]).
//! - A server sets its bit with its first subscriber and clears it a while after the last
//!   ([`subscriptions`]); no other server clears a bit of a present run.
//! - Messages are not stored: a message without a subscriber is gone.

pub mod interests;
pub mod order;
pub mod replica;
pub mod row;
pub mod selector;
pub mod sources;
pub mod subscriptions;

use crate::ids::{Incarnation, Ordinal, ServerId};
use crate::limits::{
    ROOM_GROUP_BYTES_MAX, ROOM_MESSAGE_BYTES_MAX, ROOM_NAME_BYTES_MAX, ROOM_STATE_BYTES_MAX,
};
use crate::mutated;
use crate::range::KeyRange;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use selector::Selector;
use std::collections::BTreeMap;
use std::fmt;

/// The table of room rows.
pub const ROOMS_TABLE: &str = "ebla.rooms";

/// Counts how often a server has begun to want the bit of any room; rises within a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct SubSeq(pub u64);

/// Whose bit it is, exactly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct Stamp {
    /// The run of the server.
    pub incarnation: Incarnation,
    /// When in that run the bit was wanted.
    pub sub_seq: SubSeq,
}

/// The present run of every server that is known.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServerRuns {
    /// By the servers' bits.
    pub runs: BTreeMap<Ordinal, Incarnation>,
}

impl ServerRuns {
    /// Whether a run is over for sure. Ordinals are given in rising order and never twice: one
    /// that is missing below a known one was forgotten, one above all is news that has not come.
    #[must_use]
    pub fn is_over(&self, ordinal: Ordinal, incarnation: Incarnation) -> bool {
        match self.runs.get(&ordinal) {
            Some(present) => incarnation < *present,
            None => self.runs.last_key_value().is_some_and(|(last, _)| ordinal < *last),
        }
    }

    /// Whether this is the present run, as far as is known.
    #[must_use]
    pub fn is_present(&self, ordinal: Ordinal, incarnation: Incarnation) -> bool {
        self.runs.get(&ordinal) == Some(&incarnation)
    }

    /// Whether a leader may confirm the bits of a run. It sends messages only to present runs, so the
    /// subscribers of a new or restarted server must wait until the leader's map has that run.
    #[must_use]
    pub fn may_confirm(&self, ordinal: Ordinal, incarnation: Incarnation) -> bool {
        self.is_present(ordinal, incarnation) || mutated!(UnknownRunConfirmed)
    }
}

/// A name or a message that no room takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BadRoom {
    /// A name of no bytes.
    EmptyName,
    /// A name above the limit.
    NameTooLong(usize),
    /// A message above the limit.
    MessageTooLong(usize),
    /// A prefix that does not end with `/`.
    PrefixWithoutSlash,
    /// The name of a group is empty or above the limit.
    GroupName(usize),
    /// A state above the limit.
    StateTooLong(usize),
    /// A state or presence for a prefix or a group.
    NoMember,
}

impl fmt::Display for BadRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EmptyName => f.write_str("the room has no name: give one of at least one byte"),
            Self::NameTooLong(bytes) => write!(
                f,
                "a room name of {bytes} bytes is above the limit of {ROOM_NAME_BYTES_MAX}: shorten or hash it"
            ),
            Self::MessageTooLong(bytes) => write!(
                f,
                "a message of {bytes} bytes is above the limit of {ROOM_MESSAGE_BYTES_MAX}: \
                 put it into a row and send the row's key"
            ),
            Self::PrefixWithoutSlash => f.write_str("a prefix of rooms ends with `/`: give one such as `chat/acme/`"),
            Self::GroupName(bytes) => {
                write!(f, "the name of the group has {bytes} bytes: give one of 1 to {ROOM_GROUP_BYTES_MAX} bytes")
            }
            Self::StateTooLong(bytes) => write!(
                f,
                "a state of {bytes} bytes is above the limit of {ROOM_STATE_BYTES_MAX}: put the rest into a row"
            ),
            Self::NoMember => f.write_str(
                "only a subscription to one room, without a group, has a state or presence: subscribe to the room itself",
            ),
        }
    }
}

impl std::error::Error for BadRoom {}

/// The names that begin with `TABLE/`.
#[must_use]
pub fn rooms_of(table: &str) -> KeyRange {
    KeyRange::prefix(format!("{table}/").into())
}

/// The rooms that carry the changes of these rows of a table.
#[must_use]
pub fn rooms_of_rows(table: &str, rows: &KeyRange) -> KeyRange {
    let room = |key: &Bytes| Bytes::from([table.as_bytes(), b"/", key].concat());
    let end = rows.end().map(room).or_else(|| rooms_of(table).end().cloned());
    KeyRange::new(room(rows.start()), end).expect("a common prefix keeps the order of keys")
}

/// Checks the name of a room.
///
/// # Errors
/// `EmptyName` or `NameTooLong`.
pub fn check_name(name: &[u8]) -> Result<(), BadRoom> {
    match name.len() {
        0 => Err(BadRoom::EmptyName),
        bytes if bytes > ROOM_NAME_BYTES_MAX => Err(BadRoom::NameTooLong(bytes)),
        _ => Ok(()),
    }
}

/// Checks a message to a room.
///
/// # Errors
/// What is wrong with name or message.
pub fn check_message(room: &[u8], message: &[u8]) -> Result<(), BadRoom> {
    check_name(room)?;
    match message.len() {
        bytes if bytes > ROOM_MESSAGE_BYTES_MAX => Err(BadRoom::MessageTooLong(bytes)),
        _ => Ok(()),
    }
}

/// Checks a subscription, with its state and whether it watches the room's members.
///
/// # Errors
/// What is wrong with it.
pub fn check_subscription(selector: &Selector, state: &[u8], has_presence: bool) -> Result<(), BadRoom> {
    match state.len() {
        bytes if bytes > ROOM_STATE_BYTES_MAX => Err(BadRoom::StateTooLong(bytes)),
        bytes if (bytes > 0 || has_presence) && !selector.is_plain() => Err(BadRoom::NoMember),
        _ => selector.check(),
    }
}

/// The name to which the replies to a request are published. It has no row: it names the server where the caller waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplyRoom {
    /// That server.
    pub server: ServerId,
    /// A random number. Only the receivers of the request know it.
    pub secret: u128,
}

impl ReplyRoom {
    /// How all such names begin.
    pub const PREFIX: &str = "ebla.reply/";

    /// None for the name of any other room.
    #[must_use]
    pub fn parse(room: &[u8]) -> Option<Self> {
        let (server, secret) =
            str::from_utf8(room.strip_prefix(Self::PREFIX.as_bytes())?).ok()?.split_once('/')?;
        Some(Self { server: ServerId(server.parse().ok()?), secret: u128::from_str_radix(secret, 16).ok()? })
    }

    /// Its name.
    #[must_use]
    pub fn name(self) -> Bytes {
        format!("{}{}/{:032x}", Self::PREFIX, self.server.0, self.secret).into()
    }
}

/// The table and the key that a room is named after, as `TABLE/KEY`.
#[must_use]
pub fn row_of(room: &[u8]) -> Option<(&str, &[u8])> {
    let slash = room.iter().position(|byte| *byte == b'/')?;
    Some((str::from_utf8(&room[..slash]).ok()?, &room[slash + 1..]))
}

/// Whether a client's message would pass for a change of a row: its room belongs to a table that `publishes_changes`.
#[must_use]
pub fn is_forgery(room: &[u8], publishes_changes: impl FnOnce(&str) -> bool) -> bool {
    row_of(room).is_some_and(|(table, _)| publishes_changes(table)) && !mutated!(ChangeForged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_messages_have_limits() {
        assert_eq!(check_name(b""), Err(BadRoom::EmptyName));
        assert_eq!(check_name(&[b'x'; 1024]), Ok(()));
        assert_eq!(check_name(&[b'x'; 1025]), Err(BadRoom::NameTooLong(1025)));
        assert_eq!(check_message(b"r", &vec![0; 1024 * 1024]), Ok(()));
        assert_eq!(check_message(b"r", &vec![0; 1024 * 1024 + 1]), Err(BadRoom::MessageTooLong(1_048_577)));
    }

    #[test]
    fn a_reply_room_is_read_from_its_name() {
        let room = ReplyRoom { server: ServerId(7), secret: 0xabc };
        assert_eq!(ReplyRoom::parse(&room.name()), Some(room));
        for name in [&b"ebla.reply/7"[..], b"ebla.reply/x/1", b"ebla.reply/7/\xff", b"reply/7/1"] {
            assert_eq!(ReplyRoom::parse(name), None);
        }
    }

    #[test]
    fn only_what_is_known_to_be_over_is_over() {
        let runs = BTreeMap::from([(Ordinal(1), Incarnation(3)), (Ordinal(4), Incarnation(1))]);
        let runs = ServerRuns { runs };
        assert!(runs.is_over(Ordinal(1), Incarnation(2)) && !runs.is_over(Ordinal(1), Incarnation(3)));
        assert!(!runs.is_over(Ordinal(1), Incarnation(4)), "a newer run than is known");
        assert!(runs.is_over(Ordinal(2), Incarnation(9)), "a forgotten server");
        assert!(!runs.is_over(Ordinal(5), Incarnation(1)), "a server that is new");
        assert!(runs.is_present(Ordinal(4), Incarnation(1)) && !runs.is_present(Ordinal(5), Incarnation(1)));
    }
}
