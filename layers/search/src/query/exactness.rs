//! Ranks a hit higher the more exactly it has what was typed.
//!
//! If a row needs all words, the criteria are strict: no typos, then no synonyms, then word order and signs, and only
//! then BM25. If any word is enough, each criterion adds a part of its word's score.

use super::plan::{Origin, Plan, Spelling, term};
use super::request::Request;
use super::syntax::continuation;
use super::union::Probe;
use crate::model::Slot;
use crate::words::Revision;
use std::sync::Arc;
use tantivy::query::{EnableScoring, Occur, Query, TermQuery, Weight};
use tantivy::schema::IndexRecordOption;
use tantivy::{DocId, Searcher, SegmentReader};

/// Scores are rounded to so many steps per unit. Their last bits depend on the order in which a segment adds them.
pub(crate) const SCORE_STEPS: f32 = 1_000.0;

/// That part, of the highest possible score.
const SOFT_SHARE: f32 = 0.1;

/// Alternatives of which a row must match one, and the highest score of their word.
type Criterion = (Vec<Arc<dyn Query>>, f32);

/// The criteria as weights, or as their probes in a segment.
pub(crate) struct Exactness<T> {
    /// With the steps that each adds. The greatest come first.
    bonuses: Vec<(T, u64)>,
    total: u64,
    /// Makes the highest score fit into 32 bits.
    shift: u32,
}

impl Exactness<Vec<Box<dyn Weight>>> {
    pub(crate) fn new(request: &Request, plan: &Plan, searcher: &Searcher) -> tantivy::Result<Self> {
        let (mut bonuses, mut total) = (Vec::new(), 0);
        if request.model.revision == Revision::First {
            return Ok(Self { bonuses, total, shift: 0 });
        }
        let wanted = plan.clauses.iter().filter(|(occur, _)| *occur != Occur::MustNot);
        let bm25: f32 = wanted.map(|(_, choices)| plan.highest_score(choices)).sum();
        let bm25 = (bm25.ceil() * SCORE_STEPS) as u64;
        for tier in [
            order_and_signs(request, plan),
            better_than(Origin::Synonym, plan),
            better_than(Origin::Typo, plan),
        ] {
            let above_all = bm25 + total;
            for (queries, score) in tier.into_iter().filter(|(queries, _)| !queries.is_empty()) {
                let steps = if request.wire.match_any {
                    (SOFT_SHARE * score * SCORE_STEPS) as u64
                } else {
                    above_all
                };
                let weights =
                    queries.iter().map(|query| query.weight(EnableScoring::disabled_from_searcher(searcher)));
                bonuses.push((weights.collect::<Result<_, _>>()?, steps));
                total += steps;
            }
        }
        bonuses.reverse();
        Ok(Self { bonuses, total, shift: u32::BITS.saturating_sub((bm25 + total).leading_zeros()) })
    }

    pub(crate) fn in_segment(&self, reader: &SegmentReader) -> tantivy::Result<Exactness<Probe>> {
        let bonuses = self.bonuses.iter().map(|(weights, steps)| Ok((Probe::new(weights, reader)?, *steps)));
        Ok(Exactness {
            bonuses: bonuses.collect::<tantivy::Result<_>>()?,
            total: self.total,
            shift: self.shift,
        })
    }
}

impl Exactness<Probe> {
    /// The steps of a row's whole score; none as soon as they are too few to be `needed`. Rows must come in order.
    pub(crate) fn steps(&mut self, doc: DocId, bm25: f32, is_needed: impl Fn(u32) -> bool) -> Option<u32> {
        let mut most = (bm25 * SCORE_STEPS + 0.5) as u64 + self.total;
        let needed = |most: u64| {
            Some(u32::try_from(most >> self.shift).unwrap_or(u32::MAX)).filter(|steps| is_needed(*steps))
        };
        for (probe, steps) in &mut self.bonuses {
            needed(most)?;
            if !probe.matches(doc) {
                most -= *steps;
            }
        }
        needed(most)
    }
}

/// For each word that some rows have only with this origin, its better spellings.
fn better_than(origin: Origin, plan: &Plan) -> Vec<Criterion> {
    let criterion = |(_, choices): &(Occur, Vec<Vec<Spelling>>)| {
        let found = choices.iter().flatten().filter(|spelling| plan.rows_with(spelling) > 0);
        let better = found.clone().filter(|spelling| spelling.origin < origin).map(Spelling::query);
        found
            .clone()
            .any(|spelling| spelling.origin == origin)
            .then(|| (better.collect(), plan.highest_score(choices)))
    };
    plan.clauses.iter().filter(|(occur, _)| *occur != Occur::MustNot).filter_map(criterion).collect()
}

/// Each word with its signs, and each two adjacent words as a phrase.
fn order_and_signs(request: &Request, plan: &Plan) -> Vec<Criterion> {
    let (mut criteria, mut last) = (Vec::new(), (Vec::<&Spelling>::new(), 0.0));
    for (clause, (_, choices)) in
        request.clauses.iter().zip(&plan.clauses).filter(|(clause, _)| !clause.is_excluded)
    {
        let score = plan.highest_score(choices);
        for (atom, signed) in clause.atoms.iter().flat_map(|atom| std::iter::repeat(atom).zip(&atom.signed)) {
            let query = |text| {
                Arc::new(TermQuery::new(term(Slot::forms(text), signed), IndexRecordOption::Basic)) as _
            };
            criteria.push((atom.texts.clone().map(query).collect(), score));
        }
        let likeliest: Vec<_> = choices.iter().filter_map(|spellings| plan.likeliest(spellings)).collect();
        let pairs = last.0.iter().flat_map(|first| {
            likeliest.iter().filter(|second| second.slot == first.slot).map(|second| {
                let words = [&first.words, continuation(&first.words, &second.words)].concat();
                Spelling { words, ..**second }.query()
            })
        });
        criteria.push((pairs.collect(), score.min(last.1)));
        last = (likeliest, score);
    }
    criteria
}
