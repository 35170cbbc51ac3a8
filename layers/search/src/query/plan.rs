//! The weighted words that a query stands for. Every worker derives the same plan from the same statistics.
//!
//! The score of a row is the sum over the atoms and text fields, and for each of these that of its best spelling.

use super::request::Request;
use super::statistics::{Statistics, Variant};
use super::syntax::Atom;
use super::union::Union;
use crate::analyzer::Stems;
use crate::model::Slot;
use crate::words::Revision;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::Arc;
use tantivy::Term;
use tantivy::query::{
    AllQuery, Bm25StatisticsProvider, BooleanQuery, BoostQuery, ConstScoreQuery, InvertedIndexRangeQuery,
    Occur, PhraseQuery, Query, RegexPhraseQuery, TermQuery,
};
use tantivy::schema::{Field, IndexRecordOption};

/// The weight of a word for each edit, and of one that continues a prefix.
const EDITED: f32 = 0.5;
const CONTINUED: f32 = 0.8;

/// The score of the words of a prefix that are too rare to be among its variants.
const UNSCORED: f32 = 0.01;

/// The weight of a synonym. If any word is enough, also that of a typo in a word that some row has.
const REPLACED: f32 = 0.8;
const NEEDLESS_TYPO: f32 = 0.05;

/// The highest score of BM25, relative to the inverse document frequency.
const SATURATION: f32 = 2.2;

/// Why a spelling matches, from the most exact.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    Typed,
    Continued,
    Synonym,
    Typo,
}

/// Adjacent words of one slot.
pub(crate) struct Spelling {
    pub slot: Slot,
    pub words: Vec<String>,
    /// The last word stands for all that begin with it.
    pub is_prefix: bool,
    pub(super) origin: Origin,
    pub(super) weight: f32,
}

pub(crate) struct Plan {
    /// For each clause, the spellings of each of its atoms in each text field.
    pub clauses: Vec<(Occur, Vec<Vec<Spelling>>)>,
    rows: u64,
    lengths: HashMap<Field, u64>,
    frequencies: HashMap<Term, u64>,
}

impl Plan {
    pub(crate) fn new(request: &Request, statistics: &Statistics) -> Self {
        let variants = statistics
            .variants
            .iter()
            .flatten()
            .filter(|(variant, _)| !variant.slot.has_forms)
            .map(|(variant, rows)| (term(variant.slot, &variant.word), *rows));
        let mut plan = Self {
            clauses: Vec::new(),
            rows: statistics.rows.max(1),
            lengths: statistics.lengths.iter().map(|(slot, words)| (slot.field(), *words)).collect(),
            frequencies: variants
                .chain(statistics.typed.iter().map(|((slot, word), rows)| (term(*slot, word), *rows)))
                .collect(),
        };
        let (mut variants, wanted) = (
            statistics.variants.iter().enumerate(),
            if request.wire.match_any { Occur::Should } else { Occur::Must },
        );
        for clause in &request.clauses {
            let mut choices = Vec::new();
            for (atom, (number, variants)) in clause.atoms.iter().zip(&mut variants) {
                let has_more = statistics.truncated.contains(&number);
                let mut own: Vec<_> = atom
                    .texts
                    .clone()
                    .map(|text| plan.spellings(request, (atom, text), variants, has_more))
                    .collect();
                if atom.replaces > 0 {
                    for spelling in own.iter_mut().flatten() {
                        (spelling.origin, spelling.weight) =
                            (Origin::Synonym, spelling.weight * REPLACED / atom.replaces as f32);
                    }
                } else if request.wire.match_any && request.model.revision != Revision::First {
                    plan.weaken_typos(&mut own);
                }
                choices.extend(own);
            }
            plan.clauses.push((if clause.is_excluded { Occur::MustNot } else { wanted }, choices));
        }
        plan
    }

    fn spellings(
        &mut self,
        request: &Request,
        (atom, text): (&Atom, usize),
        variants: &BTreeMap<Variant, u64>,
        has_more: bool,
    ) -> Vec<Spelling> {
        let (field, slot) = (&request.model.texts[text], Slot::stems(text));
        let mut stems = Stems::new(field.language);
        let typed = atom.readings(request.model.revision, &mut stems);
        let mut all: Vec<_> = typed
            .iter()
            .map(|words| Spelling {
                slot,
                words: words.clone(),
                is_prefix: false,
                origin: Origin::Typed,
                weight: field.weight,
            })
            .collect();
        let (before, rarity) =
            (&typed[0][..atom.words.len() - 1], self.idf(&term(slot, stems.of(atom.last()))));
        // A form stands for its stem. The rows of the forms estimate those of a stem that was not counted.
        let mut by_stem = BTreeMap::new();
        for (variant, rows) in variants.iter().filter(|(variant, _)| variant.slot.text == text) {
            let stem = if variant.slot.has_forms { stems.of(&variant.word) } else { &variant.word };
            by_stem.entry(stem.to_owned()).or_insert((variant.edits, 0_u64)).1 += self.rows.min(*rows);
        }
        for (stem, (edits, rows)) in by_stem.into_iter().filter(|(stem, _)| typed[0].last() != Some(stem)) {
            self.frequencies.entry(term(slot, &stem)).or_insert(rows);
            // A variant never counts as rarer than the typed word.
            let weight = field.weight
                * CONTINUED.min(EDITED.powi(edits.into()))
                * (rarity / self.idf(&term(slot, &stem))).min(1.0);
            let origin = if edits == 0 { Origin::Continued } else { Origin::Typo };
            all.push(Spelling { slot, words: [before, &[stem]].concat(), is_prefix: false, origin, weight });
        }
        // Only stems have positions.
        let rest = request
            .model
            .slots(text)
            .filter(|slot| has_more && atom.is_prefix && (before.is_empty() || !slot.has_forms));
        all.extend(rest.map(|slot| Spelling {
            slot,
            words: [before, &[atom.last().to_owned()]].concat(),
            is_prefix: true,
            origin: Origin::Continued,
            weight: field.weight * UNSCORED,
        }));
        all
    }

    /// If some row has the typed word, a typo scores less in any field than that word does in its weakest.
    fn weaken_typos(&self, choices: &mut [Vec<Spelling>]) {
        let typed =
            choices.iter().flatten().filter(|it| it.origin == Origin::Typed && self.rows_with(it) > 0);
        let Some(least) = typed.map(|it| self.score(it)).reduce(f32::min) else { return };
        for typo in choices.iter_mut().flatten().filter(|it| it.origin == Origin::Typo) {
            typo.weight *= (NEEDLESS_TYPO * least / self.score(typo)).min(1.0);
        }
    }

    /// An estimate, which is 0 only if no row has it.
    pub(super) fn rows_with(&self, spelling: &Spelling) -> u64 {
        let rows = spelling.words.iter().map(|word| self.frequency(&term(spelling.slot, word))).min();
        rows.unwrap_or(0).max(spelling.is_prefix.into())
    }

    /// The spelling that most rows of the best hits will have.
    pub(super) fn likeliest<'a>(&self, spellings: &'a [Spelling]) -> Option<&'a Spelling> {
        let found = spellings
            .iter()
            .filter(|it| !it.is_prefix && it.origin != Origin::Synonym && self.rows_with(it) > 0);
        found.min_by_key(|it| (it.origin, Reverse(self.rows_with(it))))
    }

    /// No row scores more for a clause.
    pub(super) fn highest_score(&self, choices: &[Vec<Spelling>]) -> f32 {
        let best = |spellings: &Vec<Spelling>| {
            spellings.iter().filter(|it| self.rows_with(it) > 0).map(|it| self.score(it)).fold(0.0, f32::max)
        };
        choices.iter().map(best).sum()
    }

    fn score(&self, spelling: &Spelling) -> f32 {
        let rarity = spelling.words.iter().map(|word| self.idf(&term(spelling.slot, word)));
        spelling.weight * if spelling.is_prefix { 1.0 } else { SATURATION * rarity.sum::<f32>() }
    }

    fn frequency(&self, term: &Term) -> u64 {
        self.frequencies.get(term).map_or(1, |rows| self.rows.min(*rows))
    }

    fn idf(&self, term: &Term) -> f32 {
        let rows = self.frequency(term);
        (((self.rows - rows) as f32 + 0.5) / (rows as f32 + 0.5)).ln_1p()
    }

    pub(crate) fn query(&self) -> BooleanQuery {
        let clause = |(occur, choices): &(Occur, Vec<Vec<Spelling>>)| {
            let groups = choices.iter().map(|spellings| spellings.iter().map(Spelling::query).collect());
            (*occur, Box::new(Union(groups.collect())) as Box<dyn Query>)
        };
        let mut clauses: Vec<_> = self.clauses.iter().map(clause).collect();
        if clauses.iter().all(|(occur, _)| *occur == Occur::MustNot) {
            clauses.push((Occur::Must, Box::new(ConstScoreQuery::new(Box::new(AllQuery), 0.0))));
        }
        BooleanQuery::new(clauses)
    }
}

impl Spelling {
    pub(super) fn query(&self) -> Arc<dyn Query> {
        let query: Box<dyn Query> = match &self.words[..] {
            [prefix] if self.is_prefix => {
                let [from, to] = [prefix, &format!("{prefix}{}", char::MAX)]
                    .map(|bound| Bound::Included(term(self.slot, bound)));
                Box::new(InvertedIndexRangeQuery::new(from, to))
            }
            // No word has a character that is special in a pattern.
            [before @ .., prefix] if self.is_prefix => {
                let mut phrase =
                    RegexPhraseQuery::new(self.slot.field(), [before, &[format!("{prefix}.*")]].concat());
                phrase.set_max_expansions(u32::MAX);
                Box::new(ConstScoreQuery::new(Box::new(phrase), 1.0))
            }
            [word] => Box::new(TermQuery::new(term(self.slot, word), IndexRecordOption::WithFreqs)),
            words => Box::new(PhraseQuery::new(words.iter().map(|word| term(self.slot, word)).collect())),
        };
        Arc::new(BoostQuery::new(query, self.weight))
    }
}

pub(super) fn term(slot: Slot, word: &str) -> Term {
    Term::from_field_text(slot.field(), word)
}

impl Bm25StatisticsProvider for Plan {
    fn total_num_tokens(&self, field: Field) -> tantivy::Result<u64> {
        Ok(self.lengths.get(&field).map_or(1, |words| (*words).max(1)))
    }

    fn total_num_docs(&self) -> tantivy::Result<u64> {
        Ok(self.rows)
    }

    fn doc_freq(&self, term: &Term) -> tantivy::Result<u64> {
        Ok(self.frequency(term))
    }
}
