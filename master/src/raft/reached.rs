//! How far the log had come: the file `REACHED`.
//!
//! A log that lost its end looks like one that never had it. So a master notes elsewhere what it has
//! synced, and its next start compares. The note names only what never goes back: the term, the vote in
//! it and the committed entries. It has every vote, and may be some seconds behind with the entries: of those
//! the other masters know more (`transport.rs`). A missing or unreadable note says nothing.

use crate::error::Error;
use crate::identity::write_durably;
use raft::eraftpb::HardState;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

const NAME: &str = "REACHED";

/// What a log had synced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Reached {
    term: u64,
    /// The master that got the vote in this term, or 0.
    vote: u64,
    /// The last entry that was known to be committed.
    commit: u64,
}

impl Reached {
    /// How far a log reaches whose last synced entry is `last`.
    pub fn new(hard_state: &HardState, last: u64) -> Self {
        Self { term: hard_state.term, vote: hard_state.vote, commit: hard_state.commit.min(last) }
    }

    /// The note in `dir`; the default if there is none.
    pub fn read(dir: &Path) -> Result<Self, Error> {
        let path = dir.join(NAME);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(Error::io(format!("reading {}", path.display()))(error)),
        };
        let parsed = parse(&String::from_utf8_lossy(&text));
        if parsed.is_none() {
            tracing::warn!(path = %path.display(), "cannot read the last known position of the metadata log");
        }
        Ok(parsed.unwrap_or_default())
    }

    /// Writes the note durably.
    pub fn store(self, dir: &Path) -> Result<(), Error> {
        write_durably(dir, NAME, self.print().as_bytes())
    }

    /// Whether both are of one term and one vote.
    pub fn has_same_vote(self, other: Self) -> bool {
        (self.term, self.vote) == (other.term, other.vote)
    }

    /// The part that a log with this hard state and this last entry has lost.
    pub fn lost(self, hard_state: &HardState, last: u64) -> Option<String> {
        if last < self.commit {
            return Some(format!("it ends at entry {last}, and had entry {}", self.commit));
        }
        let has_vote = hard_state.term > self.term || self.vote == 0 || hard_state.vote == self.vote;
        (hard_state.term < self.term || !has_vote).then(|| format!("its vote of term {} is gone", self.term))
    }

    fn print(self) -> String {
        let text = format!("format 1\nterm {}\nvote {}\ncommit {}\n", self.term, self.vote, self.commit);
        let crc = crc32fast::hash(text.as_bytes());
        text + &format!("check {crc:08x}\n")
    }
}

fn parse(text: &str) -> Option<Reached> {
    let number = |name: &str| {
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value?.parse().ok()
    };
    let reached = Reached { term: number("term")?, vote: number("vote")?, commit: number("commit")? };
    (reached.print() == text).then_some(reached)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_survives_its_file_and_a_damaged_one_says_nothing() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Reached::read(dir.path()).unwrap(), Reached::default());
        let reached = Reached { term: 7, vote: 2, commit: 812 };
        reached.store(dir.path()).unwrap();
        assert_eq!(Reached::read(dir.path()).unwrap(), reached);
        fs::write(dir.path().join(NAME), reached.print().replace("812", "813")).unwrap();
        assert_eq!(Reached::read(dir.path()).unwrap(), Reached::default());
    }

    #[test]
    fn entries_terms_and_votes_do_not_go_back() {
        let reached = Reached { term: 7, vote: 2, commit: 5 };
        let lost = |term, vote, last| reached.lost(&HardState { term, vote, commit: 0 }, last).is_some();
        assert!(!lost(7, 2, 5) && !lost(8, 0, 5) && !lost(7, 2, 9));
        assert!(lost(7, 2, 4) && lost(6, 2, 5) && lost(7, 0, 5));
    }
}
