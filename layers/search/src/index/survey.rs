//! The first phase of a search: counts the typed words, and finds the words that prefixes and typos stand for.
//! Tantivy's own fuzzy queries give neither scores nor the words that matched.

use super::snapshot::{Snapshot, Visible};
use super::typo::Pattern;
use crate::analyzer::Stems;
use crate::limits::PROPOSALS_MAX;
use crate::model::{Model, Slot};
use crate::query::{Atom, Request, Statistics, Variant, add_counts};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use tantivy::postings::TermInfo;
use tantivy::schema::IndexRecordOption;
use tantivy::{DocId, InvertedIndexReader};

pub(crate) fn survey(snapshot: &Snapshot, request: &Request) -> tantivy::Result<Statistics> {
    let (mut statistics, model) = (Statistics::default(), &request.model);
    let patterns: Vec<_> =
        request.atoms().map(|atom| Pattern::new(atom.last(), atom.edits, atom.is_prefix)).collect();
    if patterns.is_empty() {
        return Ok(statistics);
    }
    statistics.variants.resize_with(patterns.len(), BTreeMap::new);
    for (text, field) in model.texts.iter().enumerate() {
        let (mut stems, atoms) =
            (Stems::new(field.language), request.atoms().filter(|atom| atom.texts.contains(&text)));
        statistics.typed.extend(
            atoms
                .flat_map(|atom| atom.readings(model.revision, &mut stems))
                .flatten()
                .map(|stem| ((Slot::stems(text), stem), 0)),
        );
    }
    let keys = if ebla_schema::is_seeded("StatisticsOfAllKeys") { &KeyRange::all() } else { &request.keys };
    for segment in &snapshot.segments {
        let Some(visible) = segment.within(keys)? else { continue };
        add_lengths(&visible, model, &mut statistics)?;
        for ((slot, word), rows) in &mut statistics.typed {
            let index = segment.reader.inverted_index(slot.field())?;
            *rows += index.terms().get(word)?.map_or(Ok(0), |word| frequency(&visible, &index, &word))?;
        }
        for ((atom, pattern), variants) in request.atoms().zip(&patterns).zip(&mut statistics.variants) {
            if atom.is_prefix || atom.edits > 0 {
                add_variants(&visible, model, (atom, pattern.as_ref()), variants)?;
            }
        }
    }
    statistics.truncate(PROPOSALS_MAX);
    Ok(statistics)
}

fn add_lengths(visible: &Visible<'_>, model: &Model, statistics: &mut Statistics) -> tantivy::Result<()> {
    let (segment, mut docs) = (visible.segment, Vec::<DocId>::new());
    match (&visible.ordinals, segment.lengths.get()) {
        (None, Some(lengths)) => {
            statistics.rows += u64::from(segment.reader.num_docs());
            add_counts(&mut statistics.lengths, lengths.iter().copied());
            return Ok(());
        }
        (None, None) => docs.extend(0..segment.reader.max_doc()),
        (Some(keys), _) => segment.keys.ords().get_docids_for_value_range(
            keys.start..=keys.end - 1,
            0..segment.reader.max_doc(),
            &mut docs,
        ),
    }
    docs.retain(|doc| !segment.reader.is_deleted(*doc));
    let length = |slot: Slot| {
        segment
            .reader
            .get_fieldnorms_reader(slot.field())
            .map(|norms| (slot, docs.iter().map(|doc| u64::from(norms.fieldnorm(*doc))).sum()))
    };
    let lengths: Vec<_> = (0..model.texts.len()).map(Slot::stems).map(length).collect::<Result<_, _>>()?;
    statistics.rows += docs.len() as u64;
    add_counts(&mut statistics.lengths, lengths.iter().copied());
    if visible.ordinals.is_none() {
        segment.lengths.get_or_init(|| lengths);
    }
    Ok(())
}

fn add_variants(
    visible: &Visible<'_>,
    model: &Model,
    (atom, pattern): (&Atom, Option<&Pattern>),
    variants: &mut BTreeMap<Variant, u64>,
) -> tantivy::Result<()> {
    let segment = visible.segment;
    let in_trie = pattern.and_then(|pattern| segment.trie.search(&segment.reader, model, pattern));
    for slot in atom.texts.clone().flat_map(|text| model.slots(text)) {
        let index = segment.reader.inverted_index(slot.field())?;
        let mut add = |word: &str, edits, postings: &TermInfo| {
            let variant = Variant { edits, word: word.to_owned(), slot };
            frequency(visible, &index, postings)
                .map(|rows| add_counts(variants, (rows > 0).then_some((variant, rows))))
        };
        if let Some(words) = &in_trie {
            for (word, edits) in words {
                index.terms().get(word)?.map_or(Ok(()), |postings| add(word, *edits, &postings))?;
            }
        } else if let Some(pattern) = pattern {
            let mut words = index.terms().search(pattern).into_stream()?;
            while let Some((word, postings)) = words.next() {
                pattern
                    .edits_of(word)
                    .map_or(Ok(()), |edits| add(&String::from_utf8_lossy(word), edits, postings))?;
            }
        } else if atom.is_prefix {
            let mut words = index
                .terms()
                .range()
                .ge(atom.last())
                .lt([atom.last().as_bytes(), &[0xff]].concat())
                .into_stream()?;
            while let Some((word, postings)) = words.next() {
                add(&String::from_utf8_lossy(word), 0, postings)?;
            }
        }
    }
    Ok(())
}

/// The visible rows that have a word.
fn frequency(visible: &Visible<'_>, index: &InvertedIndexReader, word: &TermInfo) -> std::io::Result<u64> {
    if visible.ordinals.is_none() && !visible.segment.reader.has_deletes() {
        return Ok(word.doc_freq.into());
    }
    let (mut blocks, mut rows) =
        (index.read_block_postings_from_terminfo(word, IndexRecordOption::Basic)?, 0);
    while !blocks.docs().is_empty() {
        rows += blocks.docs().iter().filter(|doc| visible.has(**doc)).count() as u64;
        blocks.advance();
    }
    Ok(rows)
}
