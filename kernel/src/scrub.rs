//! Which copies of a tablet are right, when they see different rows.
//!
//! A scrub asks every copy for a [`Digest`] of the same keys at the same timestamp. Good copies give the same
//! one (`docs/internals/decisions/scrubs.md`). When they differ, the majority of
//! all copies of the tablet decides:
//!
//! ```text
//!   r1 r2 r3   say      verdict
//!   A  A  B             r3 is outvoted
//!   A  B  (offline)     none is outvoted: r3 may have either
//!   A  B                none is outvoted: an operator decides
//!   A  (damaged)        r2 is unreadable, and r1 stands
//! ```
//!
//! A copy that cannot read its own files is damaged and has no vote.
//!
//! The cluster rebuilds copies from the rows of the leader ([`remedy`]). So a leader that is outvoted
//! replaces no copy: another one leads first.

use crate::ids::ReplicaId;
use crate::mutated;
use std::collections::{BTreeMap, BTreeSet};

/// A digest of a range at one timestamp.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Digest {
    /// Rows.
    pub rows: u64,
    /// Of their keys, timestamps and values.
    pub hash: u128,
}

/// The answer of one copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Said {
    /// It has read the range.
    Saw(Digest),
    /// It cannot read a part of the range.
    Unreadable,
    /// It did not answer, or is not far enough.
    Nothing,
}

/// Which copies are not as they should be.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// The majority has other rows.
    pub outvoted: BTreeSet<ReplicaId>,
    /// They differ from each other, and no majority says which of them are right.
    pub undecided: BTreeSet<ReplicaId>,
    /// They cannot read all of the range.
    pub unreadable: BTreeSet<ReplicaId>,
}

impl Verdict {
    /// Whether nothing is wrong, as far as the copies have answered.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.outvoted.is_empty() && self.undecided.is_empty() && self.unreadable.is_empty()
    }

    /// The findings that a second look at the same range confirms. A copy that was replaced between two
    /// answers, or a bug in what is compared, must not cost a good copy.
    #[must_use]
    pub fn confirmed_by(&self, again: &Self) -> Self {
        let differed = |verdict: &Self| &verdict.outvoted | &verdict.undecided;
        let outvoted = &self.outvoted & &again.outvoted;
        let undecided = &(&differed(self) & &differed(again)) - &outvoted;
        Self { outvoted, undecided, unreadable: &self.unreadable | &again.unreadable }
    }
}

/// Judges the copies of a tablet, all of them, by what they say of one range at one timestamp.
#[must_use]
pub fn judge(said: &BTreeMap<ReplicaId, Said>) -> Verdict {
    let mut verdict = Verdict::default();
    let mut seen: BTreeMap<Digest, BTreeSet<ReplicaId>> = BTreeMap::new();
    let mut votes = 0;
    for (replica, said) in said {
        match said {
            Said::Saw(digest) => {
                votes += 1;
                seen.entry(*digest).or_default().insert(*replica);
            }
            // It may agree with any of them.
            Said::Nothing => votes += 1,
            Said::Unreadable => {
                verdict.unreadable.insert(*replica);
            }
        }
    }
    if seen.len() < 2 {
        return verdict;
    }
    let majority = seen.iter().find(|(_, replicas)| 2 * replicas.len() > votes).map(|(digest, _)| *digest);
    for (digest, replicas) in seen {
        match majority {
            Some(right) if right == digest => {}
            Some(_) => verdict.outvoted.extend(replicas),
            None => verdict.undecided.extend(replicas),
        }
    }
    verdict
}

/// How a copy is after its tablet was compared, the worst last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Finding {
    /// It has the rows that the majority has.
    Equal,
    /// It did not answer for all of its rows.
    NotCompared,
    /// It differs from others, and no majority says which of them are right.
    Undecided,
    /// The majority has other rows.
    Outvoted,
    /// A part of its files cannot be read.
    Unreadable,
}

/// The leader's next step after a comparison.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Remedy {
    /// The leader's own copy is wrong: it lets this one lead, which compares the copies again. None while no
    /// other copy may be trusted.
    HandOver(Option<ReplicaId>),
    /// The leader lets copies go, and the cluster rebuilds them from its rows.
    Replace {
        /// Those that go.
        wrong: BTreeSet<ReplicaId>,
        /// Those for which a person has to decide.
        doubtful: BTreeSet<ReplicaId>,
    },
}

/// The next step of the leader with the copy `own` after it has `found` differences. `heirs` are the copies
/// that could lead in its stead. `chosen` is the one that a person calls wrong, of those that differ without
/// a majority.
#[must_use]
pub fn remedy(
    own: ReplicaId,
    found: &BTreeMap<ReplicaId, Finding>,
    heirs: &BTreeSet<ReplicaId>,
    chosen: Option<ReplicaId>,
) -> Remedy {
    let others = || heirs.iter().copied().filter(|heir| *heir != own);
    if found.get(&own) == Some(&Finding::Outvoted) {
        if mutated!(RepairedFromDamaged) {
            return Remedy::Replace { wrong: others().collect(), doubtful: BTreeSet::new() };
        }
        let known = others().filter_map(|heir| Some((*found.get(&heir)?, heir)));
        let best = known.filter(|(finding, _)| *finding <= Finding::NotCompared).min();
        return Remedy::HandOver(best.map(|(_, heir)| heir));
    }
    let (mut wrong, mut doubtful) = (BTreeSet::new(), BTreeSet::new());
    for (replica, finding) in found {
        let is_wrong = match finding {
            Finding::Equal | Finding::NotCompared => continue,
            Finding::Outvoted => true,
            Finding::Undecided => Some(*replica) == chosen && *replica != own,
            Finding::Unreadable => false,
        };
        let _ = if is_wrong { wrong.insert(*replica) } else { doubtful.insert(*replica) };
    }
    Remedy::Replace { wrong, doubtful }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Copies from r1 on: a letter is what one saw, `!` that it cannot read, `.` that it did not answer.
    fn judged(copies: &str) -> Verdict {
        let said = |letter: char| match letter {
            '!' => Said::Unreadable,
            '.' => Said::Nothing,
            letter => Said::Saw(Digest { rows: 1, hash: u128::from(u32::from(letter)) }),
        };
        judge(&(1..).map(ReplicaId).zip(copies.chars().map(said)).collect())
    }

    fn ids(ids: &[u64]) -> BTreeSet<ReplicaId> {
        ids.iter().copied().map(ReplicaId).collect()
    }

    #[test]
    fn the_majority_of_all_copies_decides_and_damage_has_no_vote() {
        let check = |copies: &str, outvoted: &[u64], undecided: &[u64], unreadable: &[u64]| {
            let wanted =
                Verdict { outvoted: ids(outvoted), undecided: ids(undecided), unreadable: ids(unreadable) };
            assert_eq!(judged(copies), wanted, "{copies}");
        };
        check("a", &[], &[], &[]);
        check("aaa", &[], &[], &[]);
        check("aa.", &[], &[], &[]);
        check("aab", &[3], &[], &[]);
        check("abc", &[], &[1, 2, 3], &[]);
        check("ab.", &[], &[1, 2], &[]);
        check("ab", &[], &[1, 2], &[]);
        check("a!", &[], &[], &[2]);
        check("a!b", &[], &[1, 3], &[2]);
        check("aab!", &[3], &[], &[4]);
        check("aab..", &[], &[1, 2, 3], &[]);
        check("!!", &[], &[], &[1, 2]);
        assert!(judged("aa.").is_clean() && !judged("a!").is_clean());
    }

    #[test]
    fn only_what_two_looks_find_counts() {
        let both = |first: &str, second: &str| judged(first).confirmed_by(&judged(second));
        assert_eq!(both("aab", "aab").outvoted, ids(&[3]));
        assert!(both("aab", "aaa").is_clean());
        assert!(both("aab", "baa").is_clean());
        assert_eq!(both("aab", "a.b").undecided, ids(&[3]));
        assert_eq!(both("aaa", "aa!").unreadable, ids(&[3]));
    }

    #[test]
    fn copies_are_built_out_of_good_ones_only() {
        use Finding::{Equal, NotCompared, Outvoted, Undecided, Unreadable};
        // Copy 1 leads, and all are in sync but the last one.
        let after = |findings: &[Finding], chosen: Option<u64>| {
            let found: BTreeMap<ReplicaId, Finding> =
                (1..).map(ReplicaId).zip(findings.iter().copied()).collect();
            let heirs = found.keys().copied().take(findings.len() - 1).collect();
            remedy(ReplicaId(1), &found, &heirs, chosen.map(ReplicaId))
        };
        let replace =
            |wrong: &[u64], doubtful: &[u64]| Remedy::Replace { wrong: ids(wrong), doubtful: ids(doubtful) };
        assert_eq!(after(&[Equal, Equal, Outvoted, NotCompared], None), replace(&[3], &[]));
        assert_eq!(after(&[Undecided, Undecided, Unreadable, Equal], None), replace(&[], &[1, 2, 3]));
        assert_eq!(after(&[Undecided, Undecided, Equal], Some(2)), replace(&[2], &[1]));
        assert_eq!(after(&[Undecided, Undecided, Equal], Some(1)), replace(&[], &[1, 2]));
        let heir = |findings: &[Finding]| match after(findings, None) {
            Remedy::HandOver(heir) => heir.map(|heir| heir.0),
            Remedy::Replace { wrong, .. } => panic!("{wrong:?} are built out of wrong rows"),
        };
        assert_eq!(heir(&[Outvoted, NotCompared, Equal, Equal]), Some(3));
        assert_eq!(heir(&[Outvoted, Unreadable, NotCompared, Equal]), Some(3));
        assert_eq!(heir(&[Outvoted, Outvoted, Unreadable, Equal]), None);
    }

    proptest! {
        /// No copy of a majority that agrees is ever outvoted, for any answers of the minority.
        #[test]
        fn copies_that_most_agree_with_stand(copies in "[abc!.]{1,7}") {
            let verdict = judged(&copies);
            let agree = copies.chars().filter(|letter| *letter == 'a').count();
            if 2 * agree > copies.len() {
                let right = copies.chars().zip(1..).filter(|(letter, _)| *letter == 'a');
                let right: BTreeSet<ReplicaId> = right.map(|(_, id)| ReplicaId(id)).collect();
                prop_assert!(verdict.outvoted.is_disjoint(&right) && verdict.undecided.is_empty());
            }
            prop_assert!(verdict.outvoted.is_disjoint(&verdict.undecided));
        }
    }
}
