//! Rows as the chunks of `ReadRows`. A chunk names only what differs from the one before it.
//!
//! A response ends between two rows, unless one row is too long for it. The protocol allows any place, but Go's client
//! fails if a response ends within a row.

use crate::limits::{RESPONSE_BYTES, WHOLE_ROW_BYTES_MAX};
use crate::wire::data::{BytesValue, CellChunk, StringValue};
use bytes::Bytes;
use ebla_wide::{Cell, Row};
use std::collections::VecDeque;
use std::sync::Arc;
use tonic::Status;

/// What a chunk takes beside its texts, or a little more.
const CHUNK_OVERHEAD_BYTES: usize = 48;

#[derive(Default)]
pub(crate) struct Chunks {
    /// Each with the row key that it repeats if it begins a response. Python's data client needs that.
    waiting: VecDeque<(CellChunk, Bytes)>,
    /// About their bytes.
    bytes: usize,
    /// How many of them end a row.
    row_ends: usize,
    /// Python's data client also needs the key within a split value, where all other clients refuse it.
    repeats_key_in_values: bool,
    /// Even a long row has to travel in one response.
    needs_whole_rows: bool,
    /// Rows that were sent. A response has at most one more, so the first rows arrive early.
    rows_sent: usize,
    /// The column of the last cell of an unfinished row. That cell waits, because it may have to commit the row.
    open: Option<(Arc<str>, Bytes)>,
}

impl Chunks {
    /// For a client that has sent these headers: `x-goog-api-client` and `user-agent`.
    pub(crate) fn for_client(client: &str, agent: &str) -> Self {
        Self {
            repeats_key_in_values: client.contains("gl-python/") && client.contains("-data"),
            needs_whole_rows: agent.contains("grpc-go/"),
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, Row { key, cells, .. }: Row, is_last: bool) {
        for Cell { family, qualifier, time_us, mut value, label, .. } in cells {
            let before = self.open.replace((Arc::clone(&family), qualifier.clone()));
            let is_new_family = before.as_ref().is_none_or(|before| before.0 != family);
            let is_new_column = is_new_family || before.as_ref().is_none_or(|before| before.1 != qualifier);
            let mut chunk = CellChunk {
                row_key: if before.is_none() { key.clone() } else { Bytes::new() },
                family_name: is_new_family.then(|| StringValue { value: family.to_string() }),
                qualifier: is_new_column.then_some(BytesValue { value: qualifier }),
                timestamp_micros: time_us,
                labels: label.iter().map(ToString::to_string).collect(),
                ..CellChunk::default()
            };
            let mut repeated = key.clone();
            let value_size = i32::try_from(value.len()).unwrap_or(i32::MAX);
            while value.len() > RESPONSE_BYTES {
                let part = CellChunk {
                    value: value.split_to(RESPONSE_BYTES),
                    value_size,
                    ..std::mem::take(&mut chunk)
                };
                let later = if self.repeats_key_in_values { key.clone() } else { Bytes::new() };
                self.push(part, std::mem::replace(&mut repeated, later));
            }
            self.push(CellChunk { value, ..chunk }, repeated);
        }
        if let Some((last, _)) = self.waiting.back_mut().filter(|_| is_last && self.open.take().is_some()) {
            last.commit_row = true;
            self.row_ends += 1;
        }
    }

    /// Voids the unfinished row.
    pub(crate) fn reset(&mut self) {
        if self.open.take().is_some() {
            self.push(CellChunk { reset_row: true, ..CellChunk::default() }, Bytes::new());
            self.row_ends += 1;
        }
    }

    /// About the bytes of those that wait.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn push(&mut self, chunk: CellChunk, row_key: Bytes) {
        self.bytes += chunk_bytes(&chunk);
        self.waiting.push_back((chunk, row_key));
    }

    /// The chunks of the next response; none if it has to wait for more.
    pub(crate) fn take(&mut self) -> Result<Vec<CellChunk>, Status> {
        let count = self.next_count()?;
        let chunks = self.waiting.drain(..count).enumerate().map(|(at, (chunk, row_key))| {
            self.bytes -= chunk_bytes(&chunk);
            self.row_ends -= usize::from(chunk.commit_row || chunk.reset_row);
            self.rows_sent += usize::from(chunk.commit_row);
            if at == 0 { CellChunk { row_key, ..chunk } } else { chunk }
        });
        Ok(chunks.collect())
    }

    fn next_count(&self) -> Result<usize, Status> {
        if self.needs_whole_rows && self.row_ends == 0 && self.bytes <= WHOLE_ROW_BYTES_MAX {
            return Ok(0);
        }
        // `whole` counts the chunks up to the last end of a row.
        let (mut bytes, mut rows, mut whole) = (0, 0, 0);
        for (at, (chunk, _)) in self.waiting.iter().enumerate() {
            // A reset must have no key, so it cannot begin a response.
            if (bytes >= RESPONSE_BYTES || rows > self.rows_sent) && !chunk.reset_row {
                if whole > 0 {
                    break;
                }
                if !self.needs_whole_rows {
                    return Ok(at);
                }
            }
            bytes += chunk_bytes(chunk);
            if bytes > WHOLE_ROW_BYTES_MAX {
                return Err(Status::failed_precondition(format!(
                    "a row has more than {WHOLE_ROW_BYTES_MAX} bytes, and Go's client needs it in one response: \
                     read it in parts with a filter on columns"
                )));
            }
            rows += usize::from(chunk.commit_row);
            if chunk.commit_row || chunk.reset_row {
                whole = at + 1;
            }
        }
        Ok(whole)
    }
}

fn chunk_bytes(chunk: &CellChunk) -> usize {
    let qualifier = chunk.qualifier.as_ref().map_or(0, |qualifier| qualifier.value.len());
    let family = chunk.family_name.as_ref().map_or(0, |family| family.value.len());
    CHUNK_OVERHEAD_BYTES + chunk.row_key.len() + family + qualifier + chunk.value.len()
}
