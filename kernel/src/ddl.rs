//! A *DDL commit* changes definitions and rows at once (rules n8 to n11 of `docs/internals/protocol.md`).
//!
//! The masters are a participant of an ordinary commit. Their prepare is a [`Mark`] on each edited table. The decision is
//! a row that this commit sets, so anyone who can read the row can resolve the marks.
//!
//! ```text
//! worker                masters                 leaders of marked tables        decision row
//!   open ─────────────────────────────────────────────────────────────────────▶ open
//!   prepare ──────────▶ check the edits, mark
//!   confirm ──────────────────────────────────▶ end earlier writes, close
//!   decide ───────────────────────────────────▶ take only this commit ────────▶ committed, if still open
//!   resolve ──────────▶ ask ──────────────────────────────────────────────────▶ deleted, if still open
//!                       apply or discard ─────▶ open again
//!   forget ───────────────────────────────────────────────────────────────────▶ deleted
//! ```
//!
//! A commit with nothing to write or validate has no row. Its request to resolve is the decision. The masters resolve the
//! marks of a silent worker themselves. Their side is in `meta/marks.rs`.

use crate::definition::{Definition, Definitions, MARK, STALE_ENTRIES, TABLE};
use crate::hlc::Hlc;
use crate::ids::DdlId;
use crate::mutated;
use crate::op::{Action, Cause, Condition, Op};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

const KEY_PREFIX: &str = "decision.";

/// The value of a decided row, before the version of its marks. That of an open one is a secret of another length.
const COMMITTED: &[u8] = b"committed";

/// The right to decide a DDL commit. Only its worker knows it.
pub type Secret = [u8; 16];

/// Names a DDL commit, and says what decides it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct DdlCommit {
    /// Random.
    pub id: DdlId,
    /// The version of its open decision row; none if it has no row.
    pub opened: Option<Hlc>,
}

/// What has become of a DDL commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Outcome {
    /// Its edits apply, above this timestamp.
    Committed(Hlc),
    /// They are discarded.
    Aborted,
}

impl DdlId {
    /// The key of its decision row.
    #[must_use]
    pub fn key(self) -> Bytes {
        format!("{KEY_PREFIX}{:016x}", self.0).into()
    }

    /// Inserts the open row.
    #[must_use]
    pub fn open(self, secret: Secret) -> Op {
        self.set(Condition::Absent, Bytes::copy_from_slice(&secret))
    }

    /// Decides the marks of this `version` for the commit that contains it. It fails once the masters have asked.
    #[must_use]
    pub fn decide(self, secret: Secret, version: u64) -> Op {
        let value = [COMMITTED, &version.to_be_bytes()].concat();
        self.set(Condition::ValueIs(Bytes::copy_from_slice(&secret)), value.into())
    }

    /// The commit and the version that `op` [decides](Self::decide), if any. It then needs no right but its secret.
    #[must_use]
    pub fn decided_by(op: &Op) -> Option<(Self, u64)> {
        let Op { condition: Some(Condition::ValueIs(secret)), action: Action::Set { key, value, .. } } = op
        else {
            return None;
        };
        let digits = std::str::from_utf8(key).ok()?.strip_prefix(KEY_PREFIX)?;
        let (id, version) =
            (Self(u64::from_str_radix(digits, 16).ok()?), u64::from_be_bytes(*value.last_chunk()?));
        (*op == id.decide(secret[..].try_into().ok()?, version)).then_some((id, version))
    }

    /// Deletes the row if it is still open. If it fails, the row's version is the timestamp of the commit.
    #[must_use]
    pub fn abort(self, opened: Hlc) -> Op {
        Op { condition: Some(Condition::TsIs(opened)), ..self.forget() }
    }

    /// Deletes the row, once no mark [needs](Mark::needs_row) it.
    #[must_use]
    pub fn forget(self) -> Op {
        Op { condition: None, action: Action::Delete { key: self.key(), cause: Cause::Deleted } }
    }

    fn set(self, condition: Condition, value: Bytes) -> Op {
        Op { condition: Some(condition), action: Action::Set { key: self.key(), value, ttl_ms: None } }
    }
}

impl DdlCommit {
    /// The version of the open row that the masters must try to [abort](DdlId::abort) before they resolve its marks (n11).
    /// Without one, they resolve as requested.
    #[must_use]
    pub fn row_to_ask(self, requested: Outcome) -> Option<Hlc> {
        self.opened.filter(|_| !(requested == Outcome::Aborted && mutated!(MarkExpires)))
    }
}

/// The commit lies above this timestamp: above its marks, and above all that their leaders have served (n10).
#[must_use]
pub fn commit_floor(marked_ms: u64, confirmed: impl IntoIterator<Item = Hlc>) -> Hlc {
    let floor = confirmed.into_iter().fold(Hlc::new(marked_ms, 0), Hlc::max);
    if mutated!(CommitBelowMark) { Hlc::MIN } else { floor }
}

/// The prepared edit of one table. It is stored as the definition [`MARK`].
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Mark {
    /// Whose.
    pub commit: DdlCommit,
    /// The version of the metadata that has set it. Exactly the marks of one commit share it.
    pub version: u64,
    /// When, in milliseconds since 1970.
    pub marked_ms: u64,
    /// The name of the table afterwards; none to drop it.
    pub name: Option<String>,
    /// Each with whether it is removed.
    pub definitions: Vec<(Definition, bool)>,
}

impl Mark {
    /// That of a table with these definitions.
    #[must_use]
    pub fn of(definitions: &Definitions) -> Option<Self> {
        borsh::from_slice(&definitions.get(TABLE, MARK)?.bytes).ok()
    }

    /// The mark as it is stored.
    #[must_use]
    pub fn definition(&self) -> Definition {
        let bytes = borsh::to_vec(self).expect("writing to a vector does not fail");
        Definition { version: self.version, ..Definition::new(TABLE, MARK, bytes) }
    }

    /// The changes that it makes to the `present` definitions. A loss since the prepare keeps the entries stale.
    pub fn changes<'a>(
        &'a self,
        present: &Definitions,
    ) -> impl Iterator<Item = &'a (Definition, bool)> + use<'a> {
        let has_new_loss = present.get(TABLE, STALE_ENTRIES).is_some_and(|it| it.version > self.version);
        self.definitions
            .iter()
            .filter(move |(it, _)| !(has_new_loss && it.kind == TABLE && it.name == STALE_ENTRIES))
    }

    /// The definitions of its table as the deciding commit sees them.
    #[must_use]
    pub fn preview(&self, present: &Definitions) -> Definitions {
        let mut after = present.clone();
        after.remove(TABLE, MARK);
        for (definition, removes) in self.changes(present) {
            match removes {
                true => after.remove(&definition.kind, &definition.name),
                false => after.set(Definition { version: self.version, ..definition.clone() }),
            }
        }
        after
    }

    /// Whether its decision row must stay. An absent row means that the commit has aborted (n11).
    #[must_use]
    pub fn needs_row(&self) -> bool {
        self.commit.opened.is_some() && !mutated!(DecisionForgottenEarly)
    }
}

/// Which reads, checks and writes the leaders of a table take (n9).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gate {
    /// All.
    Open,
    /// Only those of the commit that decides the marks of this version.
    Marked(u64),
    /// None.
    Retired,
}

impl Gate {
    /// That of a table with these definitions.
    #[must_use]
    pub fn of(definitions: &Definitions) -> Self {
        match Mark::of(definitions) {
            Some(mark) => Self::Marked(mark.version),
            None if definitions.retirement().is_some() => Self::Retired,
            None => Self::Open,
        }
    }

    /// Whether a call passes. `decides` is the version of the marks that its commit decides, if any.
    #[inline]
    #[must_use]
    pub fn admits(self, decides: Option<u64>) -> bool {
        match self {
            Self::Open => true,
            Self::Marked(version) => decides == Some(version) || mutated!(ReadPassesMark),
            Self::Retired => mutated!(ParentCheckedInRetired),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_decision_itself_needs_no_right() {
        let (id, secret) = (DdlId(7), [1; 16]);
        let known = Condition::ValueIs(Bytes::copy_from_slice(&secret));
        let decided = Bytes::from([COMMITTED, &5_u64.to_be_bytes()].concat());
        let elsewhere = Action::Set { key: "decision.7".into(), value: decided.clone(), ttl_ms: None };
        assert_eq!(DdlId::decided_by(&id.decide(secret, 5)), Some((id, 5)));
        for other in [
            id.open(secret),
            id.set(Condition::ValueIs(decided.clone()), decided),
            id.set(known.clone(), "another value".into()),
            Op { condition: Some(known.clone()), ..id.forget() },
            Op { condition: Some(known), action: elsewhere },
        ] {
            assert_eq!(DdlId::decided_by(&other), None, "{other:?}");
        }
    }

    #[test]
    fn a_loss_after_the_prepare_keeps_the_entries_stale() {
        let stale = |version| Definition { version, ..Definition::new(TABLE, STALE_ENTRIES, "") };
        let commit = DdlCommit { id: DdlId(1), opened: None };
        let mark = Mark { commit, version: 5, marked_ms: 0, name: None, definitions: vec![(stale(3), true)] };
        let stays = |version| mark.preview(&[stale(version)].into_iter().collect()).has_stale_entries();
        assert_eq!([3, 6].map(stays), [false, true]);
    }
}
