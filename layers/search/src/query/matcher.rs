//! Matches a plan against one row, without the index: for highlights, and for a row that has changed since (t1).

use super::plan::{Plan, Spelling};
use super::request::Request;
use crate::analyzer::Stems;
use crate::model::Record;
use ebla_client::v1;
use std::ops::Range;
use tantivy::query::Occur;

/// The default is a gap: between two elements of an array, or in place of words that the plan lacks.
#[derive(Default)]
struct Word {
    form: String,
    stem: String,
    accented: Option<String>,
    /// Its compound up to here.
    joined: Option<Box<Self>>,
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
        let (mut all, mut chars) = (Vec::<Word>::new(), 0);
        let spellings = self.plan.clauses.iter().flat_map(|(_, choices)| choices.iter().flatten());
        let spellings: Vec<_> = spellings.filter(|spelling| spelling.slot.text == text).collect();
        let is_wanted = |word: &Word| {
            spellings.iter().any(|it| (0..it.words.len()).any(|place| word.matching(it, place).is_some()))
        };
        for string in record.texts(text) {
            let mut counted = 0;
            let mut chars_upto = |byte: usize| {
                chars += string[std::mem::replace(&mut counted, byte)..byte].chars().count() as u32;
                chars
            };
            let (revision, stems) = (self.request.model.revision, &mut self.stems[text]);
            revision.words(&string, |word| {
                let span = chars_upto(word.bytes.start)..chars_upto(word.bytes.end);
                let accented = stems.accented(revision, word.text, &string[word.bytes.clone()]);
                let mut new = |form: &str, span| Word {
                    form: form.to_owned(),
                    stem: stems.of(form).to_owned(),
                    span,
                    ..Word::default()
                };
                let joined = word.joined.map(|(form, start)| {
                    Box::new(new(
                        form,
                        span.end - string[start..word.bytes.end].chars().count() as u32..span.end,
                    ))
                });
                let word = Word { accented, joined, ..new(word.text, span) };
                if is_wanted(&word) {
                    all.push(word);
                } else if all.last().is_some_and(|last| !last.form.is_empty()) {
                    all.push(Word::default());
                }
            });
            chars = chars_upto(string.len()) + 1;
            all.push(Word::default());
        }
        all
    }
}

impl Word {
    /// Itself or its compound, if that is a word of the spelling.
    fn matching(&self, spelling: &Spelling, place: usize) -> Option<&Self> {
        let (wanted, is_prefix) =
            (&spelling.words[place], spelling.is_prefix && place + 1 == spelling.words.len());
        let own = if spelling.slot.has_forms { &self.form } else { &self.stem };
        let matches = [own]
            .into_iter()
            .chain(&self.accented)
            .any(|own| own == wanted || is_prefix && own.starts_with(wanted));
        if matches { Some(self) } else { self.joined.as_ref()?.matching(spelling, place) }
    }
}

fn places(spelling: &Spelling, words: &[Word]) -> impl Iterator<Item = v1::SearchSpan> {
    words.windows(spelling.words.len()).filter_map(|run| {
        let mut found = run.iter().enumerate().map(|(place, word)| word.matching(spelling, place));
        let start = found.next()??.span.start;
        found.all(|word| word.is_some()).then(|| v1::SearchSpan { start, end: run[run.len() - 1].span.end })
    })
}
