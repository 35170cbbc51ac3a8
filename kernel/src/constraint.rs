//! Unique constraints and foreign keys, as operations and checks of a commit.
//!
//! Each row has *entries*: hidden rows of its own table, whose keys hold the constrained values. A layer says what a row
//! [claims](Claim). This file decides what a commit must write and check, so that these invariants hold after it:
//!
//! - u1: the entries are exactly those that the rows claim.
//! - u2: no two rows claim the same unique entry.
//! - u3: the parent of each reference exists.

use crate::key::{ENTRY_MARK, is_entry};
use crate::op::{Action, Cause, Condition, Op};
use crate::range::KeyRange;
use crate::transaction::Test;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// The keys of the entries of a constraint.
#[must_use]
pub fn entries_of(id: u64) -> KeyRange {
    KeyRange::prefix([ENTRY_MARK, &id.to_be_bytes()].concat().into())
}

/// Whether a range has no keys but those of entries.
#[must_use]
pub fn has_only_entries(range: &KeyRange) -> bool {
    is_entry(range.start()) && range.end().is_some_and(|end| is_entry(end))
}

/// The constraint of an entry.
#[must_use]
pub fn id_of(key: &[u8]) -> Option<u64> {
    key.strip_prefix(ENTRY_MARK)?.first_chunk().copied().map(u64::from_be_bytes)
}

/// What a constraint needs for one row.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Claim {
    /// The row has this entry, and no other row does.
    Unique(Bytes),
    /// The row has a reference.
    Refers {
        /// Its entry, which includes the row's key.
        entry: Bytes,
        /// The table and the key of a row or a unique entry that must exist. None if that is not checked.
        parent: Option<(String, Bytes)>,
    },
    /// Rows of a table may refer to this one.
    Referred {
        /// That table.
        child: String,
        /// What their entries begin with.
        prefix: Bytes,
    },
}

impl Claim {
    /// The key of its entry. The value of that is the key of the row.
    #[must_use]
    pub fn entry(&self) -> Option<&Bytes> {
        match self {
            Self::Unique(entry) | Self::Refers { entry, .. } => Some(entry),
            Self::Referred { .. } => None,
        }
    }

    /// The id of its constraint.
    #[must_use]
    pub fn id(&self) -> u64 {
        id_of(self.key()).unwrap_or_default()
    }

    /// Its entry or its prefix.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        let (Self::Unique(key) | Self::Refers { entry: key, .. } | Self::Referred { prefix: key, .. }) = self;
        key
    }
}

/// The claims of a row before and after a commit.
#[derive(Clone, Debug, Default)]
pub struct Rewrite {
    /// Empty for a new row.
    pub before: Vec<Claim>,
    /// None for a deleted row.
    pub after: Option<Vec<Claim>>,
}

impl Rewrite {
    /// The claims that end.
    pub fn ended(&self) -> impl Iterator<Item = &Claim> {
        self.before.iter().filter(|claim| self.after.as_ref().is_none_or(|after| !after.contains(claim)))
    }

    /// The claims that begin.
    pub fn begun(&self) -> impl Iterator<Item = &Claim> {
        self.after.iter().flatten().filter(|claim| !self.before.contains(claim))
    }
}

/// What a commit does to the rows of one table.
#[derive(Clone, Debug, Default)]
pub struct Writes {
    /// Set if it first deletes all rows and entries. Each claim covers all references of one foreign key to the table.
    pub truncation: Option<Vec<Claim>>,
    /// By key.
    pub rows: BTreeMap<Bytes, Rewrite>,
}

/// A claim, and the table of its row.
pub type Source<'a> = (&'a str, &'a Claim);

/// What a commit needs beside its own operations. A failed condition or check violates the constraint of its source.
#[derive(Debug, Default)]
pub struct Derived<'a> {
    /// Each in the table of its source.
    pub ops: Vec<(Op, Source<'a>)>,
    /// Each with its table.
    pub checks: Vec<(&'a str, KeyRange, Test, Source<'a>)>,
}

/// The entries that a commit writes, by table. True for those that it sets.
type Written<'a> = BTreeMap<&'a str, BTreeMap<&'a Bytes, bool>>;

/// The commit must also validate that each row still is what its claims `before` were made from.
///
/// # Errors
/// A claim that the commit's own writes contradict.
pub fn derive(tables: &BTreeMap<String, Writes>) -> Result<Derived<'_>, Source<'_>> {
    let (mut derived, mut written) = (Derived::default(), Written::new());
    for (table, writes) in tables {
        written.insert(table, derived.write_entries(table, writes)?);
    }
    let is_truncated = |table: &str| tables.get(table).is_some_and(|writes| writes.truncation.is_some());
    let mut parents = BTreeSet::new();
    for (table, writes) in tables {
        let begun: BTreeSet<_> = writes.rows.values().flat_map(Rewrite::begun).collect();
        for claim in &begun {
            let Claim::Refers { parent: Some((parent, key)), .. } = claim else { continue };
            let row = tables.get(parent).and_then(|writes| Some(writes.rows.get(key)?.after.is_some()));
            let entry = written.get(&**parent).and_then(|entries| entries.get(key)).copied();
            match row.or(entry).or(is_truncated(parent).then_some(false)) {
                Some(false) => return Err((table, claim)),
                None if parents.insert((parent, key)) => {
                    derived.checks.push((parent, KeyRange::only(key), Test::Exists, (table, claim)));
                }
                Some(true) | None => {}
            }
        }
        let ended = writes.rows.values().flat_map(Rewrite::ended).filter(|claim| !begun.contains(claim));
        for claim in ended.chain(writes.truncation.iter().flatten()) {
            if let Claim::Referred { child, prefix } = claim
                && !is_truncated(child)
            {
                let spans = unwritten(prefix, written.get(&**child));
                derived
                    .checks
                    .extend(spans.into_iter().map(|span| (&**child, span, Test::Empty, (&**table, claim))));
            }
        }
    }
    Ok(derived)
}

impl<'a> Derived<'a> {
    /// The tables whose entries decide whether the commit keeps its constraints.
    pub fn relies_on(&self) -> impl Iterator<Item = &'a str> {
        let unique = self.ops.iter().filter(|(op, _)| op.condition.is_some()).map(|(_, (table, _))| *table);
        let checked = self.checks.iter().filter(|(_, span, ..)| id_of(span.start()).is_some());
        unique.chain(checked.map(|(table, ..)| *table))
    }

    fn write_entries(
        &mut self,
        table: &'a str,
        writes: &'a Writes,
    ) -> Result<BTreeMap<&'a Bytes, bool>, Source<'a>> {
        let with_entry = |claim: &'a Claim| Some((claim.entry()?, claim));
        let mut ended: BTreeMap<_, _> =
            writes.rows.values().flat_map(Rewrite::ended).filter_map(with_entry).collect();
        let mut written = BTreeMap::new();
        for (key, row) in &writes.rows {
            for (entry, claim) in row.begun().filter_map(with_entry) {
                if written.insert(entry, true).is_some() {
                    return Err((table, claim));
                }
                let is_free = ended.remove(entry).is_some() || writes.truncation.is_some();
                let condition = (matches!(claim, Claim::Unique(_)) && !is_free).then_some(Condition::Absent);
                let action = Action::Set { key: entry.clone(), value: key.clone(), ttl_ms: None };
                self.ops.push((Op { condition, action }, (table, claim)));
            }
        }
        for (entry, claim) in ended {
            written.insert(entry, false);
            let action = Action::Delete { key: entry.clone(), cause: Cause::Deleted };
            self.ops.push((Op { condition: None, action }, (table, claim)));
        }
        Ok(written)
    }
}

/// The keys with a prefix, without those that a commit writes. Checks see the state before its writes.
fn unwritten(prefix: &Bytes, written: Option<&BTreeMap<&Bytes, bool>>) -> Vec<KeyRange> {
    let keys = written.into_iter().flat_map(|entries| entries.range::<&Bytes, _>(prefix..));
    let mut spans = vec![KeyRange::prefix(prefix.clone())];
    for (key, _) in keys.take_while(|(key, _)| key.starts_with(prefix)) {
        let last = spans.pop();
        spans.extend(last.into_iter().flat_map(|last| last.without(&KeyRange::only(key))));
    }
    spans
}

#[cfg(test)]
mod tests;
