//! The settings of a table. Its definitions hold them.

use crate::limits::PAGE_BYTES;
use ebla_kernel::definition::{DIALECT, Definition, Definitions, HASHED, TABLE};
use ebla_kernel::shape::row_groups::RowGroups;
use std::fmt;

pub(crate) const REDIS: &str = "redis";

/// The settings of a Redis table.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// It follows the rules of Redis Cluster, and each slot is a row group.
    pub has_slots: bool,
    /// The keyspace events that it publishes.
    pub events: Events,
    pub(crate) page_bytes: usize,
}

impl Settings {
    /// The default retention. Every command replaces a row, and nothing reads the past.
    pub const RETENTION_MS: u64 = 10_000;

    /// The definitions of a new table.
    #[must_use]
    pub fn definitions(has_slots: bool) -> [Definition; 3] {
        let groups = RowGroups { count: has_slots.into(), separator: &[0] };
        [Definition::new(TABLE, DIALECT, REDIS), Definition::new(TABLE, HASHED, ""), groups.definition()]
    }

    /// None if the table has another shape.
    #[must_use]
    pub fn of(definitions: &Definitions) -> Option<Self> {
        let has_slots = definitions.groups().filter(|_| definitions.dialect() == Some(REDIS))?.count > 0;
        let events =
            definitions.get(REDIS, Events::PARAMETER).and_then(|events| Events::parse(&events.bytes));
        Some(Self { has_slots, events: events.unwrap_or_default(), page_bytes: PAGE_BYTES })
    }
}

/// The value of `notify-keyspace-events`: a set of letters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Events(u128);

/// The classes for which `A` stands.
const ALL: &str = "g$lshzxetd";

impl Events {
    /// Its name in `CONFIG`.
    pub const PARAMETER: &str = "notify-keyspace-events";

    /// None for an unknown letter.
    #[must_use]
    pub fn parse(letters: &[u8]) -> Option<Self> {
        letters.iter().try_fold(Self(0), |Self(set), letter| match letter {
            b'A' => Some(Self(set | Self::parse(ALL.as_bytes())?.0)),
            b'n' | b'K' | b'E' | b'm' => Some(Self(set | 1 << letter)),
            _ => ALL.as_bytes().contains(letter).then(|| Self(set | 1 << letter)),
        })
    }

    /// Whether it has this ASCII letter.
    #[must_use]
    pub fn has(self, letter: u8) -> bool {
        self.0 & 1 << letter != 0
    }

    /// The definition that replaces the present one.
    #[must_use]
    pub fn definition(self, present: &Definitions) -> Definition {
        let version = present.get(REDIS, Self::PARAMETER).map_or(0, |present| present.version);
        let letters: Vec<u8> = (0..128).filter(|letter| self.has(*letter)).collect();
        Definition { version, ..Definition::new(REDIS, Self::PARAMETER, letters) }
    }
}

impl fmt::Display for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let among =
            |letters: &str| letters.chars().filter(|letter| self.has(*letter as u8)).collect::<String>();
        let classes = if among(ALL) == ALL { "A".to_owned() } else { among(ALL) + &among("n") };
        write!(f, "{classes}{}", among("KEm"))
    }
}
