//! Opens, writes and commits the index of a part. Everything here blocks.
//!
//! The progress of the feed lies inside each commit. An index that does not open, or has a wrong checksum or another
//! format, is deleted, and the feed builds it again.

use super::sealed::SealedDirectory;
use super::snapshot::Snapshot;
use crate::analyzer::{Spaces, Stems, TOKENIZER};
use crate::limits::IDLE_COMMIT_EVERY;
use crate::model::{EXPIRES, KEY, Model, Slot, TS, WHY};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ebla_client::{Hlc, v1};
use ebla_feed::Progress;
use ebla_kernel::range::KeyRange;
use ebla_keys::Key;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tantivy::directory::MmapDirectory;
use tantivy::indexer::{IndexWriterOptions, LogMergePolicy, UserOperation};
use tantivy::query::RangeQuery;
use tantivy::{
    Directory, Index, IndexReader, IndexSettings, IndexWriter, ReloadPolicy, TantivyDocument, TantivyError,
    Term,
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Covers the fields and the payload of a commit. The settings name the revision of the words.
const FORMAT: u8 = 1;

/// A segment is rewritten when this share of its rows is deleted.
const DELETED_SHARE_MAX: f32 = 0.3;

/// Segments of one size that are merged, and the rows below which all count as one size. Each costs every search a look
/// into its dictionaries.
const MERGED_SEGMENTS: usize = 4;
const SMALL_SEGMENT_ROWS: u32 = 1_000;

/// The document store has only keys, and each hit reads one block of it.
const KEY_BLOCK_BYTES: usize = 512;

pub(crate) struct Files {
    model: Arc<Model>,
    writer: IndexWriter,
    reader: IndexReader,
    stems: Vec<Stems>,
    is_encrypted: bool,
    /// During a build: no greater key is in the index, so such rows need no delete.
    built_to: Option<Bytes>,
    /// Seeds the checksum of a commit. If `ebla.feeds` is lost, a part of the same name gets other keys.
    keys_hash: u64,
    /// None while the last commit lacks something.
    committed: Option<Instant>,
    /// That of the commit at which it was opened.
    pub opened_at: Progress,
    /// The last commit.
    pub snapshot: Arc<Snapshot>,
}

impl Files {
    pub(crate) fn open(
        (path, keys): (&Path, &KeyRange),
        model: &Arc<Model>,
        key: Option<&Key>,
        memory_bytes: usize,
    ) -> tantivy::Result<Self> {
        let open = || Self::open_sound((path, keys), Arc::clone(model), key, memory_bytes);
        // Tantivy panics on some damage.
        match catch_unwind(AssertUnwindSafe(open)).unwrap_or_else(|_| Err(damaged("it cannot be read"))) {
            Err(error) if !matches!(error, TantivyError::LockFailure(..)) => {
                tracing::warn!(path = %path.display(), %error, "a search index is damaged, and is built again");
                std::fs::remove_dir_all(path)?;
                open()
            }
            opened => opened,
        }
    }

    fn open_sound(
        (path, keys): (&Path, &KeyRange),
        model: Arc<Model>,
        key: Option<&Key>,
        memory_bytes: usize,
    ) -> tantivy::Result<Self> {
        std::fs::create_dir_all(path)?;
        let (plain, name) =
            (MmapDirectory::open(path)?, path.file_name().unwrap_or_default().display().to_string());
        let directory: Box<dyn Directory> = match key.filter(|_| !ebla_schema::is_seeded("CommitUnsealed")) {
            Some(key) => Box::new(SealedDirectory::new(plain, name, key.clone())?),
            None => Box::new(plain),
        };
        let settings = IndexSettings {
            docstore_compress_dedicated_thread: false,
            docstore_blocksize: KEY_BLOCK_BYTES,
            ..IndexSettings::default()
        };
        let index =
            Index::builder().schema(model.tantivy_schema()).settings(settings).open_or_create(directory)?;
        index.tokenizers().register(TOKENIZER, Spaces::default());
        let writer = index.writer_with_options(
            IndexWriterOptions::builder().memory_budget_per_thread(memory_bytes).num_merge_threads(2).build(),
        )?;
        let mut policy = LogMergePolicy::default();
        policy.set_del_docs_ratio_before_merge(DELETED_SHARE_MAX);
        policy.set_min_num_segments(MERGED_SEGMENTS);
        policy.set_min_layer_size(SMALL_SEGMENT_ROWS);
        writer.set_merge_policy(Box::new(policy));
        // A killed process leaves files whose names the next commit would use.
        writer.garbage_collect_files().wait()?;
        check_sums(&index)?;
        let (meta, keys_hash) = (index.load_metas()?, xxh3_64(&crate::encode(keys)));
        let progress =
            meta.payload.as_deref().map_or(meta.segments.is_empty().then(Progress::default), |payload| {
                read_payload(payload, keys_hash)
            });
        let opened_at = progress.ok_or_else(|| damaged("it has another format or range of keys"))?;
        let reader = index.reader_builder().reload_policy(ReloadPolicy::Manual).try_into()?;
        Ok(Self {
            snapshot: Arc::new(Snapshot::new(&reader, &model, None)?),
            stems: model.texts.iter().map(|text| Stems::new(text.language)).collect(),
            built_to: (opened_at.checkpoint == Hlc::MIN).then(Bytes::new),
            is_encrypted: key.is_some(),
            committed: None,
            keys_hash,
            opened_at,
            model,
            writer,
            reader,
        })
    }

    /// Replaces the documents of these rows. Repeating that changes nothing.
    pub(crate) fn apply(&mut self, changes: &[v1::ChangedRow]) -> tantivy::Result<()> {
        let (model, mut slots) = (Arc::clone(&self.model), [String::new(), String::new()]);
        // Tantivy queues 10,000 groups, so these are small.
        for some in changes.chunks(16) {
            let mut operations = Vec::with_capacity(2 * some.len());
            for v1::ChangedRow { key, new, .. } in some {
                match &mut self.built_to {
                    Some(last) if *last < *key => last.clone_from(key),
                    _ => operations.push(UserOperation::Delete(Term::from_field_bytes(KEY.0, key))),
                }
                operations.extend(
                    new.as_ref().map(|row| UserOperation::Add(self.document(&model, row, &mut slots))),
                );
            }
            self.writer.run(operations)?;
            self.committed = None;
        }
        Ok(())
    }

    fn document(
        &mut self,
        model: &Model,
        row: &v1::Row,
        [stems, forms]: &mut [String; 2],
    ) -> TantivyDocument {
        let (record, mut document) = (model.read(row), TantivyDocument::default());
        document.add_bytes(KEY.0, &row.key);
        document.add_u64(TS.0, row.ts);
        if row.expires_ms > 0 {
            document.add_u64(EXPIRES.0, row.expires_ms);
        }
        if let Some(why) = &record.misfit {
            // The reason goes into `ebla.feeds`, and may quote a value.
            let why = if self.is_encrypted {
                "it cannot be converted"
            } else {
                &why[..why.floor_char_boundary(200)]
            };
            document.add_bytes(WHY.0, why.as_bytes());
        }
        for (text, stemmer) in self.stems.iter_mut().enumerate() {
            for string in record.texts(text) {
                model.revision.words(&string, |word| {
                    for (mark, form) in
                        [("", word.text)].into_iter().chain(word.joined.map(|(joined, _)| ("=", joined)))
                    {
                        let stem = stemmer.of(form);
                        stems.extend([mark, stem, " "]);
                        if stem != form {
                            forms.extend([form, " "]);
                        }
                    }
                    forms.extend(model.revision.signed(&string, &word).iter().flat_map(|term| [term, " "]));
                    let accented = stemmer.accented(model.revision, word.text, &string[word.bytes]);
                    stems.extend(accented.iter().flat_map(|stem| ["=", stem, " "]));
                });
                stems.push(' ');
            }
            for (slot, words) in [(Slot::stems(text), &mut *stems), (Slot::forms(text), forms)]
                .into_iter()
                .filter(|(_, words)| !words.is_empty())
            {
                document.add_text(slot.field(), words.drain(..));
            }
        }
        for filter in 0..model.filters.len() {
            record
                .filter(filter)
                .iter()
                .for_each(|value| document.add_bytes(model.filter_field(filter), value));
        }
        document
    }

    /// Makes all changes durable and visible. Without any, it stores the progress only now and then.
    pub(crate) fn commit(&mut self, progress: &Progress) -> tantivy::Result<()> {
        if self.committed.is_none_or(|at| at.elapsed() >= IDLE_COMMIT_EVERY) {
            let now_ms = progress.checkpoint.ms();
            if self.snapshot.may_have_expired(now_ms) {
                let [from, to] = [1, now_ms].map(|ms| Bound::Included(Term::from_field_u64(EXPIRES.0, ms)));
                self.writer.delete_query(Box::new(RangeQuery::new(from, to)))?;
            }
            let (mut commit, progress) = (self.writer.prepare_commit()?, crate::encode(progress));
            commit.set_payload(&BASE64_STANDARD.encode(crate::encode(&(
                FORMAT,
                xxh3_64_with_seed(&progress, self.keys_hash),
                progress,
            ))));
            commit.commit()?;
            (self.committed, self.built_to) = (Some(Instant::now()), None);
        }
        // Merges also change the segments.
        if !self.snapshot.has(&self.writer.index().searchable_segment_metas()?) {
            self.reader.reload()?;
            self.snapshot = Arc::new(Snapshot::new(&self.reader, &self.model, Some(&self.snapshot))?);
        }
        Ok(())
    }
}

fn read_payload(payload: &str, keys_hash: u64) -> Option<Progress> {
    let (format, sum, progress): (u8, u64, Vec<u8>) =
        borsh::from_slice(&BASE64_STANDARD.decode(payload).ok()?).ok()?;
    borsh::from_slice(&progress)
        .ok()
        .filter(|_| format == FORMAT && sum == xxh3_64_with_seed(&progress, keys_hash))
}

pub(super) fn check_sums(index: &Index) -> tantivy::Result<()> {
    index
        .validate_checksum()?
        .iter()
        .next()
        .map_or(Ok(()), |file| Err(damaged(&format!("{} has a wrong checksum", file.display()))))
}

pub(super) fn damaged(why: &str) -> TantivyError {
    std::io::Error::other(why).into()
}
