//! Matches a plan against one row, without the index: for highlights, and for a row that has changed since (t1).

use super::plan::{Plan, Spelling};
use super::request::Request;
use crate::analyzer::{Stems, words};
use crate::model::Record;
use ebla_client::v1;
use std::ops::Range;
use tantivy::query::Occur;

/// The default is the gap between two elements of an array.
#[derive(Default)]
struct Word {
    form: String,
    stem: String,
    accented: Option<String>,
    /// In code points.
    span: Range<u32>,
}

pub(crate) struct Matcher<'a> {
    request: &'a Request,
    plan: &'a Plan,
    stems: Vec<Stems>,
}

impl<'a> Matcher<'a> {
    pub(crate) fn new(request: &'a Request, plan: &'a Plan) -> Self {
        Self {
            request,
            plan,
            stems: request.model.texts.iter().map(|text| Stems::new(text.language)).collect(),
        }
    }

    pub(crate) fn matches(&mut self, record: &Record<'_>) -> bool {
        let texts: Vec<_> = (0..self.stems.len()).map(|text| self.words(record, text)).collect();
        let found = |wanted: Occur| {
            let clauses = self.plan.clauses.iter().filter(move |(occur, _)| *occur == wanted);
            clauses.map(|(_, choices)| {
                choices
                    .iter()
                    .flatten()
                    .any(|spelling| places(spelling, &texts[spelling.slot.text]).next().is_some())
            })
        };
        let filter = &self.request.filter;
        let finds = |test: usize| {
            let test = &filter.tests[test];
            record
                .filter(test.filter)
                .iter()
                .map(|value| test.ranges.iter().any(|range| range.contains(value)))
                .max()
        };
        found(Occur::Must).all(|is| is)
            && found(Occur::Should).max() != Some(false)
            && !found(Occur::MustNot).any(|is| is)
            && filter.passes(finds)
    }

    pub(crate) fn highlight(&mut self, record: &Record<'_>, text: usize) -> v1::SearchHighlight {
        let words = self.words(record, text);
        let wanted = self
            .plan
            .clauses
            .iter()
            .filter(|(occur, _)| *occur != Occur::MustNot)
            .flat_map(|(_, choices)| choices.iter().flatten());
        let mut spans: Vec<_> = wanted
            .filter(|spelling| spelling.slot.text == text)
            .flat_map(|spelling| places(spelling, &words))
            .collect();
        spans.sort_by_key(|span| span.start);
        spans.dedup_by(|next, kept| {
            (next.start <= kept.end).then(|| kept.end = kept.end.max(next.end)).is_some()
        });
        let field = self.request.model.texts[text].leaf.name.clone();
        v1::SearchHighlight { field, text: record.texts(text).collect::<Vec<_>>().join("\n"), spans }
    }

    fn words(&mut self, record: &Record<'_>, text: usize) -> Vec<Word> {
        let (mut all, mut chars) = (Vec::new(), 0);
        for string in record.texts(text) {
            let mut counted = 0;
            let mut chars_upto = |byte: usize| {
                chars += string[std::mem::replace(&mut counted, byte)..byte].chars().count() as u32;
                chars
            };
            words(&string, |word, bytes| {
                all.push(Word {
                    form: word.to_owned(),
                    stem: self.stems[text].of(word).to_owned(),
                    accented: self.stems[text].accented(word, &string[bytes.clone()]),
                    span: chars_upto(bytes.start)..chars_upto(bytes.end),
                });
            });
            chars = chars_upto(string.len()) + 1;
            all.push(Word::default());
        }
        all
    }
}

fn places(spelling: &Spelling, words: &[Word]) -> impl Iterator<Item = v1::SearchSpan> {
    let is = |(place, (word, wanted)): (usize, (&Word, &String))| {
        let is_prefix = spelling.is_prefix && place + 1 == spelling.words.len();
        let own = if spelling.slot.has_forms { &word.form } else { &word.stem };
        [own]
            .into_iter()
            .chain(&word.accented)
            .any(|own| own == wanted || is_prefix && own.starts_with(wanted))
    };
    let runs = words
        .windows(spelling.words.len())
        .filter(move |run| run.iter().zip(&spelling.words).enumerate().all(is));
    runs.map(|run| v1::SearchSpan { start: run[0].span.start, end: run[run.len() - 1].span.end })
}
