//! What people type into a search box. Every text has a meaning.

use crate::analyzer::{Stems, is_unspaced, words};
use crate::limits::TYPOS_FROM;
use crate::model::Model;
use ebla_client::v1;
use std::ops::Range;

/// Phones and word processors replace the straight one.
const QUOTES: [char; 4] = ['"', '“', '”', '„'];

/// A word or a phrase.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Atom {
    /// The text fields in which it is searched.
    pub texts: Range<usize>,
    /// At least one.
    pub words: Vec<String>,
    /// The same words with their case and accents.
    written: Vec<String>,
    /// Whether the last word may go on.
    pub is_prefix: bool,
    /// The typos that it may have.
    pub edits: u8,
}

/// Atoms of which one must match.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Clause {
    pub atoms: Vec<Atom>,
    pub is_excluded: bool,
}

/// What stands between spaces, or between quotes.
struct Chunk<'a> {
    text: &'a str,
    texts: Range<usize>,
    is_quoted: bool,
    is_excluded: bool,
    /// It has no sign, field or quotes.
    is_bare: bool,
    has_star: bool,
    /// Its last word is still being typed.
    is_open: bool,
}

pub(crate) fn parse(request: &v1::SearchRequest, model: &Model) -> Vec<Clause> {
    let (mut rest, mut clauses) = (request.query.as_str(), Vec::<Clause>::new());
    let chunks = std::iter::from_fn(|| Chunk::take(&mut rest, model, request.as_you_type));
    let chunks: Vec<_> = chunks.filter(|chunk| !chunk.words().is_empty()).collect();
    let is_operand =
        |place: usize| chunks.get(place).is_some_and(|chunk| !chunk.is_excluded && !chunk.is_operator());
    let is_or = |place: usize| {
        chunks.get(place).is_some_and(|chunk| chunk.is_operator() && chunk.text == "OR")
            && is_operand(place.wrapping_sub(1))
            && is_operand(place + 1)
    };
    // Only symbols were typed, which no index has. A clause without atoms matches nothing.
    if chunks.is_empty()
        && request.query.contains(|c: char| !c.is_whitespace() && !QUOTES.contains(&c) && !"*-".contains(c))
    {
        clauses.push(Clause { atoms: Vec::new(), is_excluded: false });
    }
    let has_words = chunks.iter().any(|chunk| !chunk.is_operator() && !chunk.is_excluded);
    for (place, chunk) in chunks.iter().enumerate().filter(|(_, chunk)| !(has_words && chunk.is_operator())) {
        let joins = is_or(place.wrapping_sub(1));
        let atoms = chunk.atoms(joins || is_or(place + 1), !request.typos_off);
        match clauses.last_mut().filter(|_| joins) {
            Some(clause) => clause.atoms.extend(atoms),
            None => clauses.extend(
                atoms.into_iter().map(|atom| Clause { atoms: vec![atom], is_excluded: chunk.is_excluded }),
            ),
        }
    }
    clauses
}

impl<'a> Chunk<'a> {
    fn take(rest: &mut &'a str, model: &Model, as_you_type: bool) -> Option<Self> {
        let all = Some(rest.trim_start()).filter(|all| !all.is_empty())?;
        let unsigned = all.strip_prefix('-').filter(|rest| !rest.starts_with('-'));
        let (is_excluded, all) = (unsigned.is_some(), unsigned.unwrap_or(all));
        let field = all.split_once(':').filter(|(_, rest)| rest.starts_with(|c: char| !c.is_whitespace()));
        let field =
            field.and_then(|(name, rest)| model.text_named(name).ok().map(|text| (text..text + 1, rest)));
        let is_bare = !is_excluded && field.is_none() && !all.starts_with(QUOTES);
        let (texts, all) = field.unwrap_or((0..model.texts.len(), all));
        let quoted = all.strip_prefix(QUOTES);
        let (text, after) = match quoted {
            Some(inner) => inner.split_once(QUOTES).unwrap_or((inner, "")),
            None => all.split_at(all.find(char::is_whitespace).unwrap_or(all.len())),
        };
        *rest = after;
        let is_open = as_you_type
            && !is_excluded
            && after.is_empty()
            && !all.ends_with(|c: char| c.is_whitespace() || QUOTES.contains(&c));
        Some(Self {
            text,
            texts,
            is_quoted: quoted.is_some(),
            is_excluded,
            has_star: text.ends_with('*') || after.starts_with('*'),
            is_open,
            is_bare,
        })
    }

    fn is_operator(&self) -> bool {
        matches!(self.text, "AND" | "OR") && self.is_bare
    }

    fn words(&self) -> Vec<(String, Range<usize>)> {
        let mut all = Vec::new();
        words(self.text, |word, span| all.push((word.to_owned(), span)));
        all
    }

    /// An operand of `OR` is one atom, and so is a number such as 3.14.
    fn atoms(&self, is_operand: bool, has_typos: bool) -> Vec<Atom> {
        let (all, is_exact) = (self.words(), self.is_quoted || self.is_excluded);
        let is_single = |word: &str| word.starts_with(is_unspaced);
        let groups: Vec<_> = match is_exact || is_operand || !self.text.contains(char::is_alphabetic) {
            true => vec![&all[..]],
            false => all
                .chunk_by(|a, b| is_single(&a.0) && is_single(&b.0) && a.1.end == b.1.start)
                .flat_map(|run| run.windows(run.len().min(2)))
                .collect(),
        };
        let atom = |(place, group): (usize, &&[(String, Range<usize>)])| {
            let (is_last, word) = (place + 1 == groups.len(), &group[group.len() - 1].0);
            let may_err = has_typos
                && !is_exact
                && group.len() == 1
                && !(is_last && self.has_star)
                && !word.contains(char::is_numeric);
            Atom {
                texts: self.texts.clone(),
                words: group.iter().map(|(word, _)| word.clone()).collect(),
                written: group.iter().map(|(_, bytes)| self.text[bytes.clone()].to_owned()).collect(),
                is_prefix: is_last && (self.has_star || self.is_open) && !is_single(word),
                edits: TYPOS_FROM
                    .iter()
                    .filter(|letters| may_err && word.chars().count() >= **letters)
                    .count() as u8,
            }
        };
        groups.iter().enumerate().map(atom).collect()
    }
}

impl Atom {
    /// The stems of its words, and then those with accents, if they differ.
    pub(crate) fn readings(&self, stems: &mut Stems) -> Vec<Vec<String>> {
        let both = self.words.iter().zip(&self.written).map(|(word, written)| {
            let stem = stems.of(word).to_owned();
            (stem.clone(), stems.accented(word, written).unwrap_or(stem))
        });
        let (plain, accented) = both.unzip();
        if plain == accented { vec![plain] } else { vec![plain, accented] }
    }

    pub(crate) fn last(&self) -> &str {
        self.words.last().map_or("", String::as_str)
    }
}
