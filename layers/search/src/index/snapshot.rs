//! One state of an index. Snapshots share the segments that have not changed, with what was computed of them.

use super::trie::Trie;
use crate::model::{EXPIRES, KEY, Model, Slot, TS, WHY};
use ebla_feed::Skipped;
use ebla_feed::limits::EXAMPLES_MAX;
use ebla_kernel::range::KeyRange;
use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use tantivy::columnar::{BytesColumn, Column, TermOrdHit};
use tantivy::schema::{IndexRecordOption, Value as _};
use tantivy::store::StoreReader;
use tantivy::{
    DocId, DocSet as _, IndexReader, Searcher, SegmentMeta, SegmentReader, TERMINATED, TantivyDocument, Term,
};

pub(crate) struct Snapshot {
    /// Random, so that it tells nothing of other rows.
    pub id: u64,
    pub searcher: Searcher,
    pub(super) segments: Vec<Arc<Segment>>,
}

pub(super) struct Segment {
    pub reader: SegmentReader,
    pub keys: BytesColumn,
    pub versions: Column<u64>,
    pub expiries: Option<Column<u64>>,
    pub filters: Vec<BytesColumn>,
    /// The words of its live rows, by slot.
    pub lengths: OnceLock<Vec<(Slot, u64)>>,
    /// Deletions do not change it.
    pub trie: Arc<Trie>,
    skipped: Skipped,
    store: StoreReader,
}

impl Snapshot {
    pub(super) fn new(reader: &IndexReader, model: &Model, last: Option<&Self>) -> tantivy::Result<Self> {
        let searcher = reader.searcher();
        let segment = |reader: &SegmentReader| match last
            .iter()
            .flat_map(|last| &last.segments)
            .find(|known| known.reader.segment_id() == reader.segment_id())
        {
            Some(known) if known.reader.delete_opstamp() == reader.delete_opstamp() => Ok(Arc::clone(known)),
            Some(known) => {
                Ok(Arc::new(Segment { trie: Arc::clone(&known.trie), ..Segment::open(reader, model)? }))
            }
            None => Segment::open(reader, model).map(Arc::new),
        };
        let segments = searcher.segment_readers().iter().map(segment).collect::<Result<_, _>>()?;
        Ok(Self { id: rand::random(), searcher, segments })
    }

    pub(super) fn has(&self, segments: &[SegmentMeta]) -> bool {
        let own = self.searcher.generation().segments();
        own.len() == segments.len()
            && segments.iter().all(|segment| own.get(&segment.id()) == Some(&segment.delete_opstamp()))
    }

    pub(super) fn may_have_expired(&self, now_ms: u64) -> bool {
        self.segments
            .iter()
            .flat_map(|segment| &segment.expiries)
            .any(|expiries| expiries.min_value() <= now_ms)
    }

    pub(crate) fn skipped(&self) -> Skipped {
        let mut all = Skipped::default();
        all.count = self.segments.iter().map(|segment| segment.skipped.count).sum();
        all.examples = self
            .segments
            .iter()
            .flat_map(|segment| segment.skipped.examples.clone())
            .take(EXAMPLES_MAX)
            .collect();
        all
    }

    /// Its rows that have not expired.
    pub(super) fn rows(&self, now_ms: u64) -> u64 {
        self.segments
            .iter()
            .map(|segment| {
                segment.reader.doc_ids_alive().filter(|doc| !segment.has_expired(*doc, now_ms)).count() as u64
            })
            .sum()
    }

    /// The versions that it has of a row. There should be one.
    pub(super) fn versions(&self, key: &[u8]) -> tantivy::Result<Vec<u64>> {
        let mut versions = Vec::new();
        for Segment { reader, versions: column, .. } in self.segments.iter().map(Arc::as_ref) {
            let Some(mut docs) = reader
                .inverted_index(KEY.0)?
                .read_postings(&Term::from_field_bytes(KEY.0, key), IndexRecordOption::Basic)?
            else {
                continue;
            };
            while docs.doc() != TERMINATED {
                versions.extend(column.first(docs.doc()).filter(|_| !reader.is_deleted(docs.doc())));
                docs.advance();
            }
        }
        Ok(versions)
    }
}

impl Segment {
    fn open(reader: &SegmentReader, model: &Model) -> tantivy::Result<Self> {
        let columns = reader.fast_fields();
        let bytes = |name: &str| {
            columns.bytes(name).map(|column| column.unwrap_or_else(|| BytesColumn::empty(reader.max_doc())))
        };
        let (keys, reasons, mut skipped) = (bytes(KEY.1)?, bytes(WHY.1)?, Skipped::default());
        let docs = reader.doc_ids_alive().take_while(|_| reasons.num_terms() > 0);
        for (why, key) in docs.filter_map(|doc| Some((reasons.ords().first(doc)?, keys.ords().first(doc)?))) {
            skipped.count += 1;
            if skipped.examples.len() < EXAMPLES_MAX {
                skipped.examples.push((
                    value_at(&keys, key)?.into(),
                    String::from_utf8_lossy(&value_at(&reasons, why)?).into_owned(),
                ));
            }
        }
        Ok(Self {
            reader: reader.clone(),
            versions: columns.u64(TS.1)?,
            expiries: columns
                .column_opt(EXPIRES.1)?
                .filter(|column: &Column<u64>| column.values.num_vals() > 0),
            filters: (0..model.filters.len())
                .map(|filter| bytes(&Model::filter_name(filter)))
                .collect::<Result<_, _>>()?,
            lengths: OnceLock::new(),
            store: reader.get_store_reader(0)?,
            trie: Arc::default(),
            keys,
            skipped,
        })
    }

    /// The column of keys would have to decode a whole block of its dictionary.
    pub(super) fn key(&self, doc: DocId) -> io::Result<Vec<u8>> {
        let stored: TantivyDocument = self.store.get(doc).map_err(io::Error::other)?;
        Ok(stored.get_first(KEY.0).and_then(|key| key.as_bytes()).unwrap_or_default().to_vec())
    }

    pub(super) fn has_expired(&self, doc: DocId, now_ms: u64) -> bool {
        self.expiries
            .as_ref()
            .and_then(|expiries| expiries.first(doc))
            .is_some_and(|expires_ms| expires_ms <= now_ms)
    }

    /// Its live rows within `keys`; none if it has no such key.
    pub(super) fn within(&self, keys: &KeyRange) -> io::Result<Option<Visible<'_>>> {
        let all = self.keys.num_terms() as u64;
        let ordinals =
            ordinal(&self.keys, keys.start())?..keys.end().map_or(Ok(all), |end| ordinal(&self.keys, end))?;
        Ok((!ordinals.is_empty()).then(|| Visible {
            segment: self,
            ordinals: Some(ordinals).filter(|ordinals| *ordinals != (0..all)),
        }))
    }
}

/// The rows of a segment that a search may know of (t4).
pub(super) struct Visible<'a> {
    pub segment: &'a Segment,
    /// Those of its keys; none for all.
    pub ordinals: Option<Range<u64>>,
}

impl Visible<'_> {
    pub(super) fn has(&self, doc: DocId) -> bool {
        let Segment { reader, keys, .. } = self.segment;
        !reader.is_deleted(doc)
            && self
                .ordinals
                .as_ref()
                .is_none_or(|wanted| keys.ords().first(doc).is_some_and(|key| wanted.contains(&key)))
    }
}

/// The number of a column's values that lie below `bound`.
pub(super) fn ordinal(column: &BytesColumn, bound: &[u8]) -> io::Result<u64> {
    if bound.is_empty() || column.num_terms() == 0 {
        return Ok(0);
    }
    let (TermOrdHit::Exact(ordinal) | TermOrdHit::Next(ordinal)) =
        column.dictionary().term_ord_or_next(bound)?;
    Ok(ordinal.min(column.num_terms() as u64))
}

pub(super) fn value_at(column: &BytesColumn, ordinal: u64) -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    column.ord_to_bytes(ordinal, &mut value).map(|_| value)
}
