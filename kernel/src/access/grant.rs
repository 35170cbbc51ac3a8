//! A right as people write it: `ACTIONS PLACE`, such as `read,write orders` or `read customers/eu/`.
//!
//! ```text
//! place of a table := tables | tables "/" beginning of their keys
//! tables           := table | database ":" | database ":" schema ":"
//! place of a room  := name of a room, which includes all rooms below `name/` | name that has a "/": all
//!                     rooms that begin so
//! ```
//!
//! The changes of key K of table T are published in the room `T/K`, so that one place names both. A grant
//! without a place holds everywhere.

use super::template::{EXACT_END, Template};
use crate::key::successor;
use crate::limits::{KEY_BYTES_MAX, TABLE_NAME_BYTES_MAX};
use crate::meta::{BadTable, check_table_name, is_built_in_namespace, is_system_name};
use crate::range::KeyRange;
use crate::text::{escape, unescape};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::str::FromStr;

/// A kind of work that a caller may do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub enum Action {
    /// Read rows, watch them, and see what was lost of them.
    Read,
    /// Write and delete rows, and hear how that ended.
    Write,
    /// Both [`Self::Subscribe`] and [`Self::Publish`].
    Room,
    /// Change tables, tablets and servers, and see how they are.
    Operate,
    /// Everything, also with tokens and between servers.
    Admin,
    /// Subscribe to rooms, see who is in them, and reply to their requests. It is stored from cluster version 6 on.
    Subscribe,
    /// Publish to rooms. It is stored from cluster version 6 on.
    Publish,
}

impl Action {
    /// Every action; `action as usize` is its place.
    pub const ALL: [Self; 7] =
        [Self::Read, Self::Write, Self::Room, Self::Operate, Self::Admin, Self::Subscribe, Self::Publish];

    /// The word for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Room => "room",
            Self::Operate => "operate",
            Self::Admin => "admin",
            Self::Subscribe => "subscribe",
            Self::Publish => "publish",
        }
    }

    /// Whether it is about rooms.
    #[must_use]
    pub fn is_about_rooms(self) -> bool {
        matches!(self, Self::Room | Self::Subscribe | Self::Publish)
    }

    /// Whether a right to this action allows the other one.
    #[must_use]
    pub fn includes(self, other: Self) -> bool {
        self == other || self == Self::Admin || self == Self::Room && other.is_about_rooms()
    }

    fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.name() == name)
    }
}

/// Some actions at one place.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Grant {
    actions: BTreeSet<Action>,
    /// Empty: everywhere.
    place: Bytes,
    /// Whether the place is one key. Only the grants of a user have that, and they are not stored.
    #[borsh(skip)]
    is_exact: bool,
}

/// A text that is no grant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BadGrant {
    /// A word that is no action.
    Action(String),
    /// A backslash that begins no `\xNN`.
    Escape,
    /// What stands before the first `/` is no name of a table.
    Table(BadTable),
    /// The place is longer than a table's name and a key.
    TooLong,
}

impl fmt::Display for BadGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Action(word) => write!(
                f,
                "{word:?} is not an action: give read, write, room, subscribe, publish, operate or admin, \
                 separated by commas without spaces, then the scope, such as 'read,write orders'"
            ),
            Self::Escape => f.write_str(
                "a backslash in a right begins \\xNN, the hexadecimal digits of a byte: write \\x5c for it",
            ),
            Self::Table(bad) => write!(
                f,
                "the scope of a right is TABLE or TABLE/KEY-PREFIX, such as 'read customers/eu/': {bad}"
            ),
            Self::TooLong => write!(
                f,
                "the scope of a right is longer than a table name ({TABLE_NAME_BYTES_MAX} bytes) and a key \
                 ({KEY_BYTES_MAX} bytes): shorten it"
            ),
        }
    }
}

impl std::error::Error for BadGrant {}

impl Grant {
    /// Every action, everywhere.
    #[must_use]
    pub fn everything() -> Self {
        Self { actions: [Action::Admin].into(), place: Bytes::new(), is_exact: false }
    }

    /// Whether it holds everywhere.
    #[must_use]
    pub fn is_everywhere(&self) -> bool {
        self.place.is_empty()
    }

    /// The kinds of work that it allows at its place.
    pub fn actions(&self) -> impl Iterator<Item = Action> {
        Action::ALL.into_iter().filter(|action| self.actions.iter().any(|given| given.includes(*action)))
    }

    /// Whether it names an action that release 0.5.0 cannot read.
    #[must_use]
    pub fn needs_sixth_version(&self) -> bool {
        self.actions.contains(&Action::Subscribe) || self.actions.contains(&Action::Publish)
    }

    /// Bytes that it takes, about.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.actions.len() + self.place.len()
    }

    /// Its table and the keys there; none when it holds everywhere, or is about rooms that are named like
    /// no table.
    #[must_use]
    pub fn table(&self) -> Option<(&str, KeyRange)> {
        let slash = self.place.iter().position(|byte| *byte == b'/');
        let name = std::str::from_utf8(&self.place[..slash.unwrap_or(self.place.len())]).ok()?;
        let keys = slash.map_or_else(KeyRange::all, |at| self.range_from(at + 1));
        (!name.is_empty()).then_some((name, keys))
    }

    /// Names of its rooms.
    #[must_use]
    pub fn rooms(&self) -> Vec<KeyRange> {
        if self.place.contains(&b'/') {
            return vec![self.range_from(0)];
        }
        let below = [&self.place[..], b"/"].concat();
        let itself = KeyRange::new(self.place.clone(), Some(successor(&self.place)));
        itself.into_iter().chain([KeyRange::prefix(below.into())]).collect()
    }

    /// The grants of a user whose claims have these `values`; none if there are more than `most`.
    #[must_use]
    pub fn of_user(&self, values: impl Fn(&str) -> Vec<String>, most: usize) -> Option<Vec<Self>> {
        let template = Template::parse(&self.place)?;
        let is_exact = template.exact().is_some();
        let grant = |place: Vec<u8>| Self { actions: self.actions.clone(), place: place.into(), is_exact };
        Some(template.fill(values, most)?.into_iter().map(grant).collect())
    }

    /// The stored form of a right for JWTs. It differs if a placeholder ends the place.
    #[must_use]
    pub fn stored_form(right: &str) -> String {
        let stored = right.trim_end().strip_suffix('}').map(|start| format!("{start}{EXACT_END}"));
        stored.filter(|text| Self::names_one_key(text)).unwrap_or_else(|| right.to_owned())
    }

    /// The inverse of [`Self::stored_form`].
    #[must_use]
    pub fn written_form(right: &str) -> String {
        let start = right.strip_suffix(EXACT_END).filter(|_| Self::names_one_key(right));
        start.map_or_else(|| right.to_owned(), |start| format!("{start}}}"))
    }

    fn is_about_rooms_alone(&self) -> bool {
        self.actions.iter().all(|action| action.is_about_rooms())
    }

    fn names_one_key(stored: &str) -> bool {
        Template::parse(stored.as_bytes()).is_some_and(|template| template.exact().is_some())
    }

    /// The claims of its placeholders; none if one of them would not keep users apart.
    #[must_use]
    pub fn claims(&self) -> Option<Vec<&str>> {
        Some(Template::parse(&self.place)?.claims().collect())
    }

    /// What the place covers, without its first bytes.
    fn range_from(&self, at: usize) -> KeyRange {
        if self.is_exact {
            KeyRange::only(&self.place[at..])
        } else {
            KeyRange::prefix(self.place.slice(at..))
        }
    }

    fn check(self) -> Result<Self, BadGrant> {
        if self.place.len() > TABLE_NAME_BYTES_MAX + 1 + KEY_BYTES_MAX {
            return Err(BadGrant::TooLong);
        }
        if self.place.is_empty() || self.is_about_rooms_alone() {
            return Ok(self);
        }
        let name = self.table().map_or("", |(name, _)| name);
        if !is_system_name(name) && !is_built_in_namespace(name) {
            check_table_name(name).map_err(BadGrant::Table)?;
        }
        Ok(self)
    }
}

impl FromStr for Grant {
    type Err = BadGrant;

    fn from_str(text: &str) -> Result<Self, BadGrant> {
        let text = text.trim();
        let (actions, place) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let action = |word: &str| Action::parse(word).ok_or_else(|| BadGrant::Action(word.to_owned()));
        let actions = actions.split(',').map(action).collect::<Result<_, _>>()?;
        let place = unescape(place.trim_start()).ok_or(BadGrant::Escape)?;
        Self { actions, place: place.into(), is_exact: false }.check()
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actions: Vec<&str> = self.actions.iter().map(|action| action.name()).collect();
        f.write_str(&actions.join(","))?;
        if self.place.is_empty() {
            return Ok(());
        }
        f.write_char(' ')?;
        for letter in escape(&self.place).chars() {
            if letter.is_whitespace() {
                // A blank at an end would not be read back.
                letter.encode_utf8(&mut [0; 4]).bytes().try_for_each(|byte| write!(f, "\\x{byte:02x}"))?;
            } else {
                f.write_char(letter)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn grant(text: &str) -> Grant {
        text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn places_are_tables_and_beginnings_of_keys() {
        let table = |text: &str| {
            let grant = grant(text);
            grant.table().map(|(name, keys)| (name.to_owned(), keys))
        };
        assert_eq!(table("read,write orders"), Some(("orders".to_owned(), KeyRange::all())));
        assert_eq!(table("read orders/"), Some(("orders".to_owned(), KeyRange::all())));
        let eu = KeyRange::prefix(Bytes::from_static(b"eu/"));
        assert_eq!(table("read customers/eu/"), Some(("customers".to_owned(), eu)));
        assert_eq!(table("operate"), None);
        assert!(grant("admin").is_everywhere() && grant("admin") == Grant::everything());
        assert_eq!(grant("admin").actions().count(), Action::ALL.len());
    }

    #[test]
    fn a_room_without_a_slash_has_those_below_it() {
        let holds =
            |text: &str, room: &str| grant(text).rooms().iter().any(|range| range.contains(room.as_bytes()));
        for (text, room, is_held) in [
            ("room orders", "orders", true),
            ("room orders", "orders/1", true),
            ("room orders", "orders-of-others", false),
            ("room orders/", "orders", false),
            ("room orders/1", "orders/17", true),
        ] {
            assert_eq!(holds(text, room), is_held, "{text} {room}");
        }
    }

    #[test]
    fn a_placeholder_at_the_end_names_one_key() {
        let stored = Grant::stored_form("read,room t/{sub}");
        assert_eq!(stored, "read,room t/{sub:exact}/");
        assert_eq!(Grant::written_form(&stored), "read,room t/{sub}");
        let own = grant(&stored).of_user(|_| vec!["ann".to_owned()], 1).unwrap();
        assert_eq!(own[0].table(), Some(("t", KeyRange::only(b"ann"))));
        assert_eq!(own[0].rooms(), [KeyRange::only(b"t/ann")]);
        for right in ["read t/{sub}/", "read t/{sub}/a}", "read t/{a}{b}", "room {sub}"] {
            assert_eq!(Grant::stored_form(right), right);
        }
    }

    #[test]
    fn mistakes_are_told_with_an_example() {
        for (text, hint) in [
            ("", "read, write, room"),
            ("read, write orders", "without spaces"),
            ("reads orders", "'read,write orders'"),
            ("read or*ders", "letters, digits"),
            ("read /eu", "'read customers/eu/'"),
            ("read a/\\n", "\\x5c"),
        ] {
            let error = text.parse::<Grant>().unwrap_err().to_string();
            assert!(error.contains(hint), "{text:?}: {error}");
        }
        let long = format!("room {}", "r".repeat(TABLE_NAME_BYTES_MAX + KEY_BYTES_MAX + 2));
        assert_eq!(long.parse::<Grant>(), Err(BadGrant::TooLong));
    }

    proptest! {
        #[test]
        fn what_is_printed_reads_back(
            actions in proptest::collection::btree_set(proptest::sample::select(Action::ALL.to_vec()), 1..4),
            prefix in proptest::option::of(proptest::collection::vec(any::<u8>(), 0..6)),
        ) {
            let place = prefix.map(|prefix| [&b"orders/"[..], &prefix].concat()).unwrap_or_default();
            let grant = Grant { actions, place: place.into(), is_exact: false };
            prop_assert_eq!(grant.to_string().parse::<Grant>(), Ok(grant));
        }
    }
}
