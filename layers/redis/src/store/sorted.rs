//! Sorted sets. The keys of their tree are score · member. Once the tree has pages, each member also has a row with its score.

use super::Item;
use super::context::{Cx, Result};
use super::head::Head;
use super::page::{Entry, entries};
use super::tree::Removal;
use crate::bug::Bug;
use std::ops::Range;

const SIGN: u64 = 1 << 63;

/// A score as a number in the same order. -0 becomes 0.
pub(crate) fn ordinal(score: f64) -> u64 {
    if score < 0.0 { !score.to_bits() } else { score.to_bits() | SIGN }
}

/// The score at the start of a key or value.
pub(crate) fn score_in(bytes: &[u8]) -> f64 {
    let ordinal = bytes.first_chunk().map_or(SIGN, |ordinal| u64::from_be_bytes(*ordinal));
    f64::from_bits(if ordinal >= SIGN { ordinal ^ SIGN } else { !ordinal })
}

pub(crate) fn key(score: f64, member: &[u8]) -> Vec<u8> {
    [&ordinal(score).to_be_bytes(), member].concat()
}

/// The encoded score and the member.
fn parts(key: &[u8]) -> (&[u8], &[u8]) {
    key.split_at(key.len().min(size_of::<u64>()))
}

impl Head {
    pub(crate) fn score(&self, cx: Cx, member: &[u8]) -> Result<Option<f64>> {
        if self.is_packed() {
            cx.spend(1)?;
            return Ok(entries(&self.body)
                .find(|entry| parts(entry.key).1 == member)
                .map(|entry| score_in(entry.key)));
        }
        let Some(score) = self.member(cx, member)? else { return Ok(None) };
        Ok((!self.is_stale(cx, member, &score)?).then(|| score_in(&score)))
    }

    /// Whether a large removal has left the row of a member behind (r1).
    pub(super) fn is_stale(&self, cx: Cx, member: &[u8], score: &[u8]) -> Result<bool> {
        let may_be = self.garbage.is_some() && !Bug::StaleMemberTrusted.is_seeded();
        Ok(may_be && self.seek(cx, &[score, member].concat())?.1.is_none())
    }

    /// The members with these ranks, and their encoded scores.
    pub(crate) fn ranked(&self, cx: Cx, ranks: Range<u64>) -> Result<Vec<Item>> {
        let items = self.items(cx, ranks)?.into_iter();
        Ok(items.map(|(key, _)| (key.slice_ref(parts(&key).1), key.slice_ref(parts(&key).0))).collect())
    }

    /// Changes the score of a member from `former`. None stands for a missing member.
    pub(crate) fn set_score(
        &mut self,
        cx: Cx,
        member: &[u8],
        former: Option<f64>,
        score: Option<f64>,
    ) -> Result<()> {
        let was_packed = self.is_packed();
        if !was_packed {
            self.set_row(cx, member, score.map(|score| key(score, b"")).as_deref())?;
        }
        for (score, value) in [(former, None), (score, Some(&b""[..]))] {
            score.map(|score| self.assign(cx, &key(score, member), value)).transpose()?;
        }
        self.follow_form(cx, was_packed)
    }

    /// Removes the members with these ranks, and gives them.
    pub(crate) fn take_ranked(&mut self, cx: Cx, ranks: Range<u64>) -> Result<Vec<Item>> {
        let taken = self.ranked(cx, ranks.clone())?;
        self.remove_ranked(cx, ranks).map(|_| taken)
    }

    /// The same, but it gives only their number.
    pub(crate) fn remove_ranked(&mut self, cx: Cx, ranks: Range<u64>) -> Result<u64> {
        let (count, was_packed) = (ranks.end - ranks.start, self.is_packed());
        if count > 0 {
            self.replace(cx, ranks, &[], if was_packed { Removal::Elements } else { Removal::WithRows })?;
        }
        self.follow_form(cx, was_packed).map(|()| count)
    }

    /// Deletes the rows for these elements of the tree.
    pub(super) fn delete_rows<'a>(
        &mut self,
        cx: Cx,
        elements: impl Iterator<Item = Entry<'a>>,
    ) -> Result<()> {
        for element in elements {
            cx.spend(1 + element.key.len() / cx.table.page_bytes)?;
            self.set_row(cx, parts(element.key).1, None)?;
        }
        Ok(())
    }

    /// Deletes the rows for a detached leaf, except those of members that were added again.
    pub(super) fn delete_stale_rows(&mut self, cx: Cx, leaf: &[u8]) -> Result<()> {
        for (_, member) in entries(leaf).map(|element| parts(element.key)) {
            if self.score(cx, member)?.is_none() || Bug::SweepDeletesLiveMember.is_seeded() {
                self.set_row(cx, member, None)?;
            }
        }
        Ok(())
    }

    /// Fills an empty set with members in order.
    pub(crate) fn fill_ranked(&mut self, cx: Cx, members: &[Item]) -> Result<()> {
        let keys: Vec<_> = members.iter().map(|(member, score)| [&score[..], member].concat()).collect();
        self.splice(cx, 0..0, keys.iter().map(|key| (&key[..], &b""[..])))?;
        self.follow_form(cx, true)
    }

    /// Writes or deletes the rows of all members if the tree has got its first page, or lost its last.
    fn follow_form(&mut self, cx: Cx, was_packed: bool) -> Result<()> {
        if was_packed == self.is_packed() {
            return Ok(());
        }
        self.members(cx)?
            .iter()
            .try_for_each(|(member, score)| self.set_row(cx, member, was_packed.then_some(score)))
    }
}
