//! Tantivy alone, set up like a part of Ebla's index: a key, stems with positions, no values, one indexing thread.

use super::texts::Text;
use crate::dev::scratch;
use anyhow::Result;
use std::path::Path;
use std::time::{Duration, Instant};
use tantivy::indexer::UserOperation;
use tantivy::schema::{FAST, INDEXED, IndexRecordOption, Schema, TextFieldIndexing, TextOptions};
use tantivy::{Index, doc};

/// The most that Ebla gives a part.
const WRITER_BYTES: usize = 128 << 20;

/// Documents that are handed to the indexing thread at once.
const BATCH: usize = 500;

/// The time until the texts are committed.
pub fn build(dir: &Path, texts: &[Text]) -> Result<Duration> {
    let stems = TextFieldIndexing::default()
        .set_tokenizer("en_stem")
        .set_index_option(IndexRecordOption::WithFreqsAndPositions);
    let (mut schema, options) = (Schema::builder(), TextOptions::default().set_indexing_options(stems));
    let key = schema.add_bytes_field("key", INDEXED | FAST);
    let [title, body] = ["title", "body"].map(|name| schema.add_text_field(name, options.clone()));
    let add = |text: &Text| {
        let id = format!("{:08}", text.id);
        UserOperation::Add(doc!(key => id.as_bytes(), title => &*text.title, body => &*text.body))
    };
    let (place, began) = (scratch(dir)?, Instant::now());
    let mut writer =
        Index::create_in_dir(&place, schema.build())?.writer_with_num_threads(1, WRITER_BYTES)?;
    for batch in texts.chunks(BATCH) {
        writer.run(batch.iter().map(add))?;
    }
    writer.commit()?;
    Ok(began.elapsed())
}
