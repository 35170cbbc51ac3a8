//! The rows that match any spelling of a clause. Tantivy's unions score all rows in blocks of 4,096. This one scores
//! only the rows that the other clauses match too.

use std::sync::Arc;
use tantivy::query::{EnableScoring, Explanation, Query, Scorer, Weight};
use tantivy::{DocId, DocSet, Score, SeekDangerResult, SegmentReader, TERMINATED};

/// Groups of queries, or of their weights. The score is the sum of the best score of each group.
#[derive(Clone, Debug)]
pub(super) struct Union<T>(pub Vec<Vec<T>>);

impl Query for Union<Arc<dyn Query>> {
    fn weight(&self, scoring: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        let groups = self.0.iter().map(|group| group.iter().map(|query| query.weight(scoring)).collect());
        Ok(Box::new(Union(groups.collect::<tantivy::Result<_>>()?)))
    }
}

impl Weight for Union<Box<dyn Weight>> {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        let mut members = Vec::new();
        for (group, weights) in (0..).zip(&self.0) {
            for weight in weights {
                let scorer = weight.scorer(reader, boost)?;
                members.push(Member { doc: scorer.doc(), group, scorer });
            }
        }
        members.retain(|member| member.doc != TERMINATED);
        if members.len() == 1 {
            return Ok(members.remove(0).scorer);
        }
        members.sort_by_key(Member::order);
        Ok(Box::new(Members(members)))
    }

    fn explain(&self, _: &SegmentReader, _: DocId) -> tantivy::Result<Explanation> {
        Err(tantivy::TantivyError::InvalidArgument("scores are not explained".to_owned()))
    }
}

struct Member {
    doc: DocId,
    group: u32,
    scorer: Box<dyn Scorer>,
}

impl Member {
    fn order(&self) -> (DocId, u32) {
        (self.doc, self.group)
    }
}

/// Always sorted. Rare words wait at the end and cost nothing.
struct Members(Vec<Member>);

impl DocSet for Members {
    fn advance(&mut self) -> DocId {
        self.seek(TERMINATED.min(self.doc() + 1))
    }

    fn seek(&mut self, target: DocId) -> DocId {
        while let Some(first) = self.0.first_mut().filter(|first| first.doc < target) {
            first.doc =
                if first.doc + 1 == target { first.scorer.advance() } else { first.scorer.seek(target) };
            let (order, mut place) = (first.order(), 1);
            while self.0.get(place).is_some_and(|next| next.order() < order) {
                self.0.swap(place - 1, place);
                place += 1;
            }
        }
        self.doc()
    }

    fn doc(&self) -> DocId {
        self.0.first().map_or(TERMINATED, |first| first.doc)
    }

    fn size_hint(&self) -> u32 {
        self.0.iter().map(|member| member.scorer.size_hint()).fold(0, u32::saturating_add)
    }
}

impl Scorer for Members {
    fn score(&mut self) -> Score {
        let doc = self.doc();
        let matching = self.0.iter().take_while(|member| member.doc == doc).count();
        let groups = self.0[..matching].chunk_by_mut(|a, b| a.group == b.group);
        groups.map(|group| group.iter_mut().map(|member| member.scorer.score()).fold(0.0, Score::max)).sum()
    }
}

/// Tests single rows, in order. A phrase then reads the positions of only these rows, where a seek would find its next match.
pub(crate) struct Probe(Vec<Member>);

impl Probe {
    pub(super) fn new(weights: &[Box<dyn Weight>], reader: &SegmentReader) -> tantivy::Result<Self> {
        let member = |scorer: Box<dyn Scorer>| Member { doc: scorer.doc(), group: 0, scorer };
        weights
            .iter()
            .map(|weight| weight.scorer(reader, 1.0).map(member))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(super) fn matches(&mut self, doc: DocId) -> bool {
        self.0.iter_mut().filter(|member| member.doc <= doc).any(|member| {
            match member.scorer.seek_danger(doc) {
                SeekDangerResult::Found => true,
                SeekDangerResult::SeekLowerBound(next) => {
                    member.doc = next;
                    false
                }
            }
        })
    }
}
