//! Sorted sets. The keys of their tree are score · member. Once the tree has pages, each member also has a row with its score.

use super::Item;
use super::context::{Cx, Result};
use super::head::Head;
use super::page::entries;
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
        Ok(self.member(cx, member)?.map(|score| score_in(&score)))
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
        let (taken, was_packed) = (self.ranked(cx, ranks.clone())?, self.is_packed());
        if !was_packed {
            taken.iter().try_for_each(|(member, _)| self.set_row(cx, member, None))?;
        }
        self.remove(cx, ranks)?;
        self.follow_form(cx, was_packed).map(|()| taken)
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
