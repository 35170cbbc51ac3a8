//! What an update must scan after the changes of its watch, and where an interrupted update resumes (o13, o14).

use super::Blob;
use crate::bug::Bug;

/// A cursor that names no table. The server answers it with a resync.
pub(crate) const CURSOR_MOVED: &str = "";

/// A cursor of another history. The server answers it with a resync, and reports `went_back`.
pub(crate) const CURSOR_WENT_BACK: &str = "lost.0";

/// How far a server can trust the changes since a cursor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Continuity {
    Whole,
    /// The servers have restarted since, perhaps from a disk snapshot. A watch does not always notice that.
    Unverified,
    Gap,
}

/// The keys that an update has not reached. Below `from`, the replica has the rows at its cursor.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rest {
    pub from: Blob,
    pub mode: Mode,
}

/// How a server sends the rest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Mode {
    /// It sends every row, because the replica has none.
    #[default]
    Load,
    /// It compares digests.
    Compare,
    /// The same, in an update that compares all keys and reports `resynced`.
    Resync,
}

impl Rest {
    /// What follows the changes since a cursor. `left` is the rest of the update that gave this cursor.
    #[must_use]
    pub fn after_changes(left: Option<Self>, continuity: Continuity) -> Option<Self> {
        match continuity {
            Continuity::Whole => left,
            Continuity::Unverified if Bug::RestartTrusted.is_seeded() => left,
            Continuity::Gap if left.is_some() && Bug::ResumeOverGap.is_seeded() => left,
            Continuity::Unverified => Some(Self::within_changes(left.as_ref(), &Blob::default())),
            Continuity::Gap => Some(Self { from: Blob::default(), mode: Mode::Resync }),
        }
    }

    /// What is left when the changes below the key `next` are sent. `after` follows all changes.
    #[must_use]
    pub fn within_changes(after: Option<&Self>, next: &Blob) -> Self {
        let from = after.map_or(next, |after| next.min(&after.from)).clone();
        Self { from, mode: after.map_or(Mode::Compare, |after| after.mode.max(Mode::Compare)) }
    }

    /// Whether the scan sends this row in any case. The changes then leave it out.
    #[must_use]
    pub fn loads(&self, key: &[u8]) -> bool {
        self.mode == Mode::Load && (key >= &self.from.0[..] || Bug::ResumeSkipsChanges.is_seeded())
    }

    /// Its part of a cursor.
    #[must_use]
    pub fn encode(&self) -> String {
        hex::encode([&[self.mode as u8][..], &self.from.0].concat())
    }

    #[must_use]
    pub fn decode(text: &str) -> Option<Self> {
        let bytes = hex::decode(text).ok()?;
        let (mode, from) = bytes.split_first()?;
        let mode = *[Mode::Load, Mode::Compare, Mode::Resync].get(usize::from(*mode))?;
        Some(Self { from: Blob(from.to_vec()), mode })
    }
}
