//! Named watches and snapshots. Each is a definition of its table, and keeps garbage collection from passing a timestamp.

use crate::definition::{Definition, Definitions, Hold, SNAPSHOT, WATCH};
use crate::hlc::Hlc;
use crate::range::KeyRange;
use borsh::{BorshDeserialize, BorshSerialize};

/// How long old versions are held at most. Any reader can ask for that, and they take space on every copy.
pub const HOLD_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// The holds of one table. Each change of one goes to all servers with the others.
pub const TABLE_HOLDS_MAX: usize = 1_000;

/// Those of one access token in a table, so that it leaves room for others.
pub const TOKEN_HOLDS_MAX: usize = 100;

/// A named watch or a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct ReaderHold {
    /// The keys that its reader reads. It holds the versions of the whole table.
    pub range: KeyRange,
    /// The timestamp of a snapshot, or the position of a watch.
    pub hold: Hold,
    /// Whether a watch has yet to get the rows as of its position.
    pub rows_due: bool,
    /// The id of the access token that has created it; 0 for none.
    pub owner: u64,
}

impl ReaderHold {
    /// The one in a definition.
    #[must_use]
    pub fn of(definition: &Definition) -> Option<Self> {
        borsh::from_slice(&definition.bytes).ok()
    }

    /// Those of one kind, with their definitions.
    pub fn all<'a>(
        definitions: &'a Definitions,
        kind: &'a str,
    ) -> impl Iterator<Item = (&'a Definition, Self)> {
        definitions.of_kind(kind).filter_map(|it| Some((it, Self::of(it)?)))
    }

    /// A watch as other clusters get it. They cannot continue at its position, so saving that is no change for them.
    #[must_use]
    pub fn without_position(definition: &Definition) -> Option<Definition> {
        let watch = (definition.kind == WATCH).then(|| Self::of(definition))??;
        let hold = Hold { at: Hlc::MIN.next(), until_ms: 0 };
        Some(Self { hold, rows_due: false, owner: 0, ..watch }.definition(WATCH, &definition.name))
    }

    /// Its definition.
    #[must_use]
    pub fn definition(&self, kind: &str, name: &str) -> Definition {
        Definition::new(kind, name, borsh::to_vec(self).expect("writing to a vector does not fail"))
    }
}

/// The holds of a table's readers, oldest first.
#[derive(Clone, Default, Debug)]
pub struct ReaderHolds(Vec<Hold>);

impl ReaderHolds {
    /// Those of a table.
    #[must_use]
    pub fn of(definitions: &Definitions) -> Self {
        let all = [WATCH, SNAPSHOT].into_iter().flat_map(|kind| ReaderHold::all(definitions, kind));
        let mut holds: Vec<Hold> = all.map(|(_, it)| it.hold).collect();
        holds.sort_by_key(|hold| hold.at);
        Self(holds)
    }

    /// The oldest timestamp that is still held; [`Hlc::MAX`] if none is.
    #[must_use]
    pub fn oldest(&self, now: Hlc) -> Hlc {
        self.0.iter().find(|hold| now.ms() < hold.until_ms).map_or(Hlc::MAX, |hold| hold.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_hold_counts_until_it_ends() {
        let hold = |kind, name, at, until_ms| {
            ReaderHold {
                range: KeyRange::all(),
                hold: Hold { at: Hlc(at), until_ms },
                rows_due: false,
                owner: 0,
            }
            .definition(kind, name)
        };
        let all = [
            hold(WATCH, "new", 0, 0),
            hold(WATCH, "a", 9, 30),
            hold(SNAPSHOT, "b", 7, 20),
            hold("other", "c", 1, 99),
        ];
        let holds = ReaderHolds::of(&all.into_iter().collect());
        assert_eq!([19, 20, 30].map(|ms| holds.oldest(Hlc::new(ms, 0))), [Hlc(7), Hlc(9), Hlc::MAX]);
    }
}
