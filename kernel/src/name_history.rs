//! The names that a table has had (n16).
//!
//! Definitions refer to other tables by name, and a rename updates them. It cannot reach a table that is dropped or in a
//! backup. When such a table returns, this history tells which table each of its names has meant.

use crate::definition::{Definition, Definitions, NAMES, TABLE};
use crate::limits::NAMES_KEPT_MAX;
use borsh::{BorshDeserialize, BorshSerialize};

/// Each name with the time at which the table took it, in milliseconds since 1970. The oldest comes first.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct NameHistory(Vec<(u64, String)>);

impl NameHistory {
    /// That of the table with this name and these definitions. Without a stored one, it has always had that name.
    #[must_use]
    pub fn of(name: &str, definitions: &Definitions) -> Self {
        let stored = definitions.get(TABLE, NAMES).and_then(|it| borsh::from_slice(&it.bytes).ok());
        stored.unwrap_or_else(|| Self(vec![(0, name.to_owned())]))
    }

    /// The name that the table had just before a time.
    #[must_use]
    pub fn name_before(&self, time_ms: u64) -> Option<&str> {
        self.0.iter().rfind(|(since_ms, _)| *since_ms < time_ms).map(|(_, name)| name.as_str())
    }

    /// That of a table which has had no name from a time on.
    #[must_use]
    pub fn interrupted(mut self, time_ms: u64) -> Self {
        self.0.push((time_ms, String::new()));
        self
    }

    /// The definition of a table with this history that has `name` from now on. None if it needs none.
    #[must_use]
    pub fn continued(mut self, name: &str, time_ms: u64) -> Option<Definition> {
        if self.0.last().is_none_or(|(_, last)| last != name) {
            self.0.push((time_ms, name.to_owned()));
            self.0.drain(..self.0.len().saturating_sub(NAMES_KEPT_MAX));
        }
        let bytes = borsh::to_vec(&self).expect("writing to a vector does not fail");
        (!matches!(self.0[..], [(0, _)])).then(|| Definition::new(TABLE, NAMES, bytes))
    }
}
