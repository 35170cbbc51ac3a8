//! The second phase of a search: visits every matching row once, and keeps the counts and the best hits.
//!
//! Within a segment, values and keys go by their ordinals. Only those of the best hits are looked up.

use super::snapshot::{Segment, Snapshot, Visible, ordinal, value_at};
use crate::limits::FACET_VALUES_MAX;
use crate::query::{Exactness, Facet, Plan, Request, SCORE_STEPS, add_counts};
use borsh::{BorshDeserialize, BorshSerialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::io;
use std::ops::Range;
use tantivy::DocId;
use tantivy::columnar::BytesColumn;
use tantivy::query::{EnableScoring, Query as _, Weight};

/// The rank of a row that lacks the field to sort by. It comes last in both directions.
const UNRANKED: [u8; 1] = [0xff];

/// Orders hits across segments and parts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Place {
    rank: Vec<u8>,
    pub key: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Hit {
    pub place: Place,
    steps: u32,
    /// The version of the row that was indexed.
    pub ts: u64,
}

impl Hit {
    pub(crate) fn score(&self) -> f32 {
        self.steps as f32 / SCORE_STEPS
    }
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Wanted {
    pub after: Option<Place>,
    pub hits: usize,
    pub now_ms: u64,
}

#[derive(PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Found {
    pub total: u64,
    /// In order.
    pub hits: Vec<Hit>,
    /// For each facet, its counts and whether some were left out.
    pub facets: Vec<(BTreeMap<Vec<u8>, u64>, bool)>,
}

impl Found {
    pub(crate) fn add(&mut self, more: Self, hits_max: usize) {
        self.total += more.total;
        self.hits.extend(more.hits);
        self.hits.sort();
        self.hits.truncate(hits_max);
        self.facets.resize_with(self.facets.len().max(more.facets.len()), Default::default);
        for ((counts, is_cut), more) in self.facets.iter_mut().zip(more.facets) {
            add_counts(counts, more.0);
            *is_cut |= more.1;
            if counts.len() > FACET_VALUES_MAX {
                (*counts, *is_cut) =
                    (most_frequent(std::mem::take(counts).into_iter().collect()).into_iter().collect(), true);
            }
        }
    }
}

fn most_frequent<T: Ord>(mut counts: Vec<(T, u64)>) -> Vec<(T, u64)> {
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.truncate(FACET_VALUES_MAX);
    counts.sort();
    counts
}

pub(crate) fn collect(
    snapshot: &Snapshot,
    request: &Request,
    plan: &Plan,
    wanted: &Wanted,
) -> tantivy::Result<Found> {
    let weight =
        plan.query().weight(EnableScoring::enabled_from_statistics_provider(plan, &snapshot.searcher))?;
    let exactness = Exactness::new(request, plan, &snapshot.searcher)?;
    let mut found = Found { facets: vec![Default::default(); request.facets.len()], ..Found::default() };
    for segment in &snapshot.segments {
        if let Some(visible) = segment.within(&request.keys)? {
            let worst = found.hits.last().filter(|_| found.hits.len() == wanted.hits).map(|hit| &hit.place);
            found.add(in_segment(&visible, (&*weight, &exactness), request, wanted, worst)?, wanted.hits);
        }
    }
    Ok(found)
}

/// Hits behind `worst` are not needed.
fn in_segment(
    visible: &Visible<'_>,
    (weight, exactness): (&dyn Weight, &Exactness<Vec<Box<dyn Weight>>>),
    request: &Request,
    wanted: &Wanted,
    worst: Option<&Place>,
) -> tantivy::Result<Found> {
    let segment = visible.segment;
    let order = Order {
        segment,
        by: request.sort.map(|(filter, is_descending)| (&segment.filters[filter], is_descending)),
    };
    let first = wanted.after.as_ref().map_or(Ok((0, 0)), |place| order.first_after(place))?;
    let (mut rank_max, mut tests) =
        (worst.map_or(Ok(u64::MAX), |place| order.rank_of(place).map(|(rank, _)| rank))?, Vec::new());
    for test in &request.filter.tests {
        let column = &segment.filters[test.filter];
        let ranges =
            test.ranges.iter().map(|range| Ok(ordinal(column, &range.start)?..ordinal(column, &range.end)?));
        tests.push((column, ranges.collect::<io::Result<Vec<Range<u64>>>>()?));
    }
    let mut counters =
        request.facets.iter().map(|facet| Counter::new(segment, facet)).collect::<io::Result<Vec<_>>>()?;
    let (mut best, mut total, now_ms) =
        (BinaryHeap::new(), 0, if ebla_schema::is_seeded("ExpiredCounted") { 0 } else { wanted.now_ms });
    let mut exactness = exactness.in_segment(&segment.reader)?;
    weight.for_each(&segment.reader, &mut |doc, score| {
        let finds = |test: usize| {
            tests[test]
                .0
                .term_ords(doc)
                .map(|value| tests[test].1.iter().any(|range| range.contains(&value)))
                .max()
        };
        if !visible.has(doc) || segment.has_expired(doc, now_ms) || !request.filter.passes(finds) {
            return;
        }
        total += 1;
        counters.iter_mut().for_each(|counter| counter.count(doc));
        let Some(steps) = exactness.steps(doc, score, |steps| order.rank(doc, steps) <= rank_max) else {
            return;
        };
        let Some(rank) = Some(order.rank(doc, steps)).filter(|rank| *rank >= first.0) else { return };
        let hit = ((rank, segment.keys.ords().first(doc).unwrap_or(0)), steps, doc);
        if hit.0 >= first && best.len() < wanted.hits {
            best.push(hit);
        } else if let Some(mut last) = best.peek_mut().filter(|last| hit.0 >= first && hit < **last) {
            (rank_max, *last) = (last.0.0, hit);
        }
    })?;
    let hit = |((rank, _), steps, doc)| {
        Ok(Hit { place: order.place(rank, doc)?, steps, ts: segment.versions.first(doc).unwrap_or(0) })
    };
    let (hits, facets) = (best.into_iter().map(hit), counters.into_iter().map(Counter::finish));
    Ok(Found { total, hits: hits.collect::<io::Result<_>>()?, facets: facets.collect::<io::Result<_>>()? })
}

/// Translates between a [`Place`], and a rank and the ordinal of a key in one segment.
struct Order<'a> {
    segment: &'a Segment,
    /// A column, and whether the order is descending; none for the score.
    by: Option<(&'a BytesColumn, bool)>,
}

impl Order<'_> {
    /// An array goes by the element that comes first.
    fn rank(&self, doc: DocId, steps: u32) -> u64 {
        let Some((column, _)) = self.by else { return (!steps).into() };
        column.term_ords(doc).map(|value| self.turn(value)).min().unwrap_or(u64::MAX)
    }

    /// The rank of an ordinal, and the other way round.
    fn turn(&self, value: u64) -> u64 {
        if let Some((column, true)) = self.by { column.num_terms() as u64 - 1 - value } else { value }
    }

    fn turn_bytes(&self, value: &[u8]) -> Vec<u8> {
        value.iter().map(|byte| if matches!(self.by, Some((_, true))) { !byte } else { *byte }).collect()
    }

    fn place(&self, rank: u64, doc: DocId) -> io::Result<Place> {
        let rank = match self.by {
            None => rank.to_be_bytes().to_vec(),
            Some(_) if rank == u64::MAX => UNRANKED.to_vec(),
            Some((column, _)) => self.turn_bytes(&value_at(column, self.turn(rank))?),
        };
        Ok(Place { rank, key: self.segment.key(doc)? })
    }

    /// The least rank that is not before a place, and whether it is that of the place.
    fn rank_of(&self, place: &Place) -> io::Result<(u64, bool)> {
        let Some((column, is_descending)) = self.by.filter(|_| place.rank != UNRANKED) else {
            return Ok((place.rank[..].try_into().map_or(u64::MAX, u64::from_be_bytes), true));
        };
        let value = self.turn_bytes(&place.rank);
        let (below, upto) = (ordinal(column, &value)?, ordinal(column, &[value, vec![0]].concat())?);
        Ok((if is_descending { column.num_terms() as u64 - upto } else { below }, below < upto))
    }

    fn first_after(&self, place: &Place) -> io::Result<(u64, u64)> {
        let (rank, is_same) = self.rank_of(place)?;
        Ok((rank, if is_same { ordinal(&self.segment.keys, &[&place.key[..], &[0]].concat())? } else { 0 }))
    }
}

/// Counts rows by the ordinals of their values, or by the numbers of their ranges.
struct Counter<'a> {
    column: &'a BytesColumn,
    bounds: Vec<u64>,
    counts: Vec<u32>,
}

impl<'a> Counter<'a> {
    fn new(segment: &'a Segment, facet: &Facet) -> io::Result<Self> {
        let column = &segment.filters[facet.filter];
        let bounds: Vec<_> =
            facet.bounds.iter().map(|(_, bound)| ordinal(column, bound)).collect::<Result<_, _>>()?;
        Ok(Self {
            column,
            counts: vec![0; if bounds.is_empty() { column.num_terms() } else { bounds.len() + 1 }],
            bounds,
        })
    }

    /// The values of a row are in order, so it counts once in a range.
    fn count(&mut self, doc: DocId) {
        let mut last = None;
        for value in self.column.term_ords(doc) {
            let place = if self.bounds.is_empty() {
                value as usize
            } else {
                self.bounds.partition_point(|bound| *bound <= value)
            };
            self.counts[place] += u32::from(last.replace(place) != Some(place));
        }
    }

    fn finish(self) -> io::Result<(BTreeMap<Vec<u8>, u64>, bool)> {
        let counts: Vec<(u64, u64)> = (0..)
            .zip(self.counts)
            .filter(|(_, count)| *count > 0)
            .map(|(place, count)| (place, count.into()))
            .collect();
        if !self.bounds.is_empty() || counts.is_empty() {
            return Ok((
                counts.into_iter().map(|(place, count)| (vec![place as u8], count)).collect(),
                false,
            ));
        }
        let (is_cut, mut values) = (counts.len() > FACET_VALUES_MAX, Vec::new());
        let (ordinals, counts): (Vec<_>, Vec<_>) =
            if is_cut { most_frequent(counts) } else { counts }.into_iter().unzip();
        self.column.dictionary().sorted_ords_to_term_cb(&ordinals, |value| values.push(value.to_vec()))?;
        Ok((values.into_iter().zip(counts).collect(), is_cut))
    }
}
