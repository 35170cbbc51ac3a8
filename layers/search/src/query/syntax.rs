//! What people type into a search box. Every text has a meaning.

use crate::analyzer::Stems;
use crate::limits::{SYNONYM_WORDS_MAX, SYNONYMS_MAX, TYPOS_FROM};
use crate::model::Model;
use crate::words::{PAUSE, Revision, is_unspaced};
use ebla_client::v1;
use std::ops::Range;

/// Phones and word processors replace the straight one.
const QUOTES: [char; 4] = ['"', '“', '”', '„'];

/// A word or a phrase.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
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
    /// The terms of those of its words that have signs.
    pub signed: Vec<String>,
    /// For a synonym or a joined compound, the number of typed atoms that it stands for. It is in the clause of each.
    pub replaces: usize,
    is_literal: bool,
}

/// Atoms of which one must match.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Clause {
    pub atoms: Vec<Atom>,
    pub is_excluded: bool,
}

/// A word of a chunk.
struct Typed {
    word: String,
    bytes: Range<usize>,
    joined: Option<(String, usize)>,
    signed: Option<String>,
}

/// What stands between spaces, or between quotes.
struct Chunk<'a> {
    text: &'a str,
    words: Vec<Typed>,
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
    let chunks: Vec<_> = chunks.filter(|chunk| !chunk.words.is_empty()).collect();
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
            Some(clause) => clause.atoms.extend(atoms.concat()),
            None => clauses
                .extend(atoms.into_iter().map(|atoms| Clause { atoms, is_excluded: chunk.is_excluded })),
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
        let mut words = Vec::new();
        model.revision.words(text, |word| {
            let (joined, signed) =
                (word.joined.map(|(all, start)| (all.to_owned(), start)), model.revision.signed(text, &word));
            words.push(Typed { word: word.text.to_owned(), bytes: word.bytes, joined, signed });
        });
        Some(Self {
            text,
            words,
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

    /// The atoms of each clause. An operand of `OR` is one atom, and so is a number such as 3.14.
    fn atoms(&self, is_operand: bool, has_typos: bool) -> Vec<Vec<Atom>> {
        let (all, is_exact) = (&self.words, self.is_quoted || self.is_excluded);
        let is_single = |word: &str| word.starts_with(is_unspaced);
        let groups: Vec<_> = match is_exact || is_operand || !self.text.contains(char::is_alphabetic) {
            true => vec![&all[..]],
            false => all
                .chunk_by(|a, b| is_single(&a.word) && is_single(&b.word) && a.bytes.end == b.bytes.start)
                .filter(|run| run[0].word != PAUSE)
                .flat_map(|run| run.windows(run.len().min(2)))
                .collect(),
        };
        let atom = |(place, group): (usize, &&[Typed])| {
            let (is_last, word) = (place + 1 == groups.len(), &group[group.len() - 1].word);
            let may_err = has_typos
                && !is_exact
                && group.len() == 1
                && !(is_last && self.has_star)
                && !word.contains(char::is_numeric);
            Atom {
                texts: self.texts.clone(),
                words: group.iter().map(|typed| typed.word.clone()).collect(),
                written: group.iter().map(|typed| self.text[typed.bytes.clone()].to_owned()).collect(),
                signed: group.iter().filter_map(|typed| typed.signed.clone()).collect(),
                replaces: 0,
                is_literal: is_exact,
                is_prefix: is_last && (self.has_star || self.is_open) && !is_single(word),
                edits: TYPOS_FROM
                    .iter()
                    .filter(|letters| may_err && word.chars().count() >= **letters)
                    .count() as u8,
            }
        };
        let mut clauses: Vec<_> = groups.iter().enumerate().map(|group| vec![atom(group)]).collect();
        for (last, group) in groups.iter().enumerate() {
            if let Some((joined, start)) = &group[group.len() - 1].joined
                && let Ok(first) = groups.binary_search_by_key(start, |group| group[0].bytes.start)
            {
                let typed = &clauses[last][0];
                let whole = Atom {
                    is_prefix: typed.is_prefix,
                    ..typed.replacement(std::slice::from_ref(joined), last + 1 - first)
                };
                clauses[first..=last].iter_mut().for_each(|atoms| atoms.push(whole.clone()));
            }
        }
        clauses
    }
}

/// The words that an atom adds to the one before it. Pairs of characters overlap.
pub(super) fn continuation<'a>(before: &[String], words: &'a [String]) -> &'a [String] {
    match (before, words) {
        ([.., _, last], [first, _]) if last == first && first.starts_with(is_unspaced) => &words[1..],
        _ => words,
    }
}

/// Lets each word, and each run of words, also match by its synonyms.
pub(super) fn add_synonyms(clauses: &mut [Clause], model: &Model) {
    let Some(mut stems) = model.synonyms.stems().filter(|_| model.revision != Revision::First) else {
        return;
    };
    let is_plain = |atom: &&Atom| !atom.is_literal && atom.replaces == 0;
    let plain: Vec<Vec<_>> =
        clauses.iter().map(|clause| clause.atoms.iter().filter(is_plain).cloned().collect()).collect();
    for (first, atom) in
        plain.iter().enumerate().flat_map(|(place, atoms)| std::iter::repeat(place).zip(atoms))
    {
        let later = plain[first + 1..].iter().map_while(|atoms| atoms.first());
        let mut typed = Vec::new();
        for (count, next) in (1..=SYNONYM_WORDS_MAX).zip([atom].into_iter().chain(later)) {
            typed.extend(continuation(&typed, &next.words).iter().map(|word| stems.of(word).to_owned()));
            for clause in
                clauses[first..][..count].iter_mut().filter(|clause| clause.atoms.len() <= 2 * SYNONYMS_MAX)
            {
                clause
                    .atoms
                    .extend(model.synonyms.of(&typed).iter().map(|words| atom.replacement(words, count)));
            }
        }
    }
}

impl Atom {
    fn replacement(&self, words: &[String], replaces: usize) -> Self {
        Self {
            texts: self.texts.clone(),
            words: words.to_vec(),
            written: words.to_vec(),
            replaces,
            ..Self::default()
        }
    }

    /// The stems of its words, and then those with accents, if they differ.
    pub(crate) fn readings(&self, revision: Revision, stems: &mut Stems) -> Vec<Vec<String>> {
        let both = self.words.iter().zip(&self.written).map(|(word, written)| {
            let stem = stems.of(word).to_owned();
            (stem.clone(), stems.accented(revision, word, written).unwrap_or(stem))
        });
        let (plain, accented) = both.unzip();
        if plain == accented { vec![plain] } else { vec![plain, accented] }
    }

    pub(crate) fn last(&self) -> &str {
        self.words.last().map_or("", String::as_str)
    }
}
