//! What BM25 needs to know of the searched rows. The sums over all parts make their scores comparable.

use super::request::Request;
use crate::limits::VARIANTS_MAX;
use crate::model::Slot;
use borsh::{BorshDeserialize, BorshSerialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A word of the index that the last word of an atom may stand for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Variant {
    pub edits: u8,
    pub word: String,
    pub slot: Slot,
}

/// Deleted rows do not count, so scores do not depend on when segments merge.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Statistics {
    pub rows: u64,
    /// The words of all rows.
    pub lengths: BTreeMap<Slot, u64>,
    /// The rows that have the stem of a typed word.
    pub typed: BTreeMap<(Slot, String), u64>,
    /// For each atom, its variants and their rows.
    pub variants: Vec<BTreeMap<Variant, u64>>,
    /// The atoms that have more variants.
    pub truncated: BTreeSet<usize>,
}

pub(crate) fn add_counts<K: Ord>(sums: &mut BTreeMap<K, u64>, more: impl IntoIterator<Item = (K, u64)>) {
    more.into_iter().for_each(|(key, count)| *sums.entry(key).or_default() += count);
}

impl Statistics {
    /// Whether the statistics that a caller has sent are within the bounds of their request.
    pub(crate) fn fits(&self, request: &Request) -> bool {
        let (texts, variants) = (request.model.texts.len(), self.variants.iter().flat_map(BTreeMap::keys));
        let mut slots = self
            .lengths
            .keys()
            .chain(self.typed.keys().map(|(slot, _)| slot))
            .chain(variants.map(|variant| &variant.slot));
        slots.all(|slot| slot.text < texts)
            && self.variants.iter().all(|variants| variants.len() <= 2 * texts * VARIANTS_MAX)
    }

    pub(crate) fn add(&mut self, more: Self) {
        self.rows += more.rows;
        add_counts(&mut self.lengths, more.lengths);
        add_counts(&mut self.typed, more.typed);
        self.variants.resize_with(more.variants.len(), BTreeMap::new);
        self.variants.iter_mut().zip(more.variants).for_each(|(sums, more)| add_counts(sums, more));
        self.truncated.extend(more.truncated);
    }

    /// Keeps so many words of each atom: those with fewer edits first, and then the more frequent.
    pub(crate) fn truncate(&mut self, words_max: usize) {
        for (atom, variants) in
            self.variants.iter_mut().enumerate().filter(|(_, variants)| variants.len() > words_max)
        {
            let mut words = BTreeMap::new();
            add_counts(
                &mut words,
                variants.iter().map(|(variant, rows)| ((variant.edits, &variant.word), *rows)),
            );
            let mut words: Vec<_> = words.into_iter().collect();
            words.sort_by_key(|((edits, _), rows)| (*edits, Reverse(*rows)));
            self.truncated.extend((words.len() > words_max).then_some(atom));
            let kept: BTreeSet<_> =
                words.into_iter().take(words_max).map(|((_, word), _)| word.clone()).collect();
            variants.retain(|variant, _| kept.contains(&variant.word));
        }
    }
}
