//! Pages of scans as the bytes that travel: servers write rows straight into them, and clients read rows out
//! of them.
//!
//! The bytes are a `ScanResponse`. By way of messages a server would copy each key and value twice, and go
//! over all rows three times. So the answer to a scan in a frame is these bytes, in Rust only: see `build.rs`.
//!
//! ```text
//!   row · row · ... · resume, count, ts, tablet_done, tablet_id, epoch
//!   row: tag · length · key, value, ts, counter, expires_ms
//! ```
//!
//! As everywhere on the wire, a field that is empty or 0 is left out. A long page leaves from the space in which
//! it was written: [`pieces`] puts the rest of its frame around it.

use crate::fields::{Fields, bytes_field, number_field};
use crate::v1;
use crate::v1::pipe_answer::Answer;
use bytes::Bytes;
use prost::encoding::encoded_len_varint;
use prost::{DecodeError, Message as _};
use std::ops::Range;

/// Most space that is taken for rows before they come.
const SPACE_MAX: usize = 256 * 1024;

/// Space for what stands behind the rows; a long token needs more.
const END_BYTES: usize = 128;

/// Most rows for which a reader takes space before they come.
const ROWS_EXPECTED_MAX: usize = 1_000;

/// A shorter page is copied into its frame: the system takes one piece sooner than several.
const LONG_BYTES: usize = 16 * 1024;

// Fields of `PipeResponse` and `PipeAnswer`.
const ANSWERS: u8 = bytes_field(1);
const ID: u8 = number_field(1);
const SCAN: u8 = bytes_field(5);
const EDIT: u8 = bytes_field(6);
const READ: u8 = bytes_field(7);

// Fields of `EditResponse` and `EditResult`.
const RESULTS: u8 = bytes_field(1);
const ANSWER: u8 = bytes_field(1);

// Fields of `ScanResponse`.
const ROWS: u8 = bytes_field(1);

// Fields of `Row`.
const KEY: u8 = bytes_field(1);
const VALUE: u8 = bytes_field(2);
const TS: u8 = number_field(3);
const COUNTER: u8 = number_field(4);
const EXPIRES_MS: u8 = number_field(5);

/// Whether replication lagged when a page named this position.
#[must_use]
pub fn is_unreplicated(position: &v1::SessionToken) -> bool {
    position.ts == u64::MAX
}

/// A row to write. Its fields are those of [`v1::Row`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PlainRow<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
    /// When it was written.
    pub ts: u64,
    /// Whether it is a counter.
    pub counter: bool,
    /// When it expires; 0: never.
    pub expires_ms: u64,
}

impl<'a> From<&'a v1::Row> for PlainRow<'a> {
    fn from(row: &'a v1::Row) -> Self {
        Self {
            key: &row.key,
            value: &row.value,
            ts: row.ts,
            counter: row.counter,
            expires_ms: row.expires_ms,
        }
    }
}

/// The rows of a page, written as they come.
#[derive(Debug)]
pub struct RowWriter {
    bytes: Vec<u8>,
    /// Where the last row begins.
    last: usize,
    first_key: Range<usize>,
    rows_max: usize,
}

impl RowWriter {
    /// No rows yet, and no more than `rows_max` to come.
    #[must_use]
    pub fn new(rows_max: usize) -> Self {
        Self { bytes: Vec::new(), last: 0, first_key: 0..0, rows_max }
    }

    /// Writes the next row.
    pub fn put(&mut self, row: &PlainRow<'_>) {
        let numbers = [(TS, row.ts), (COUNTER, row.counter.into()), (EXPIRES_MS, row.expires_ms)];
        let length =
            bytes_len(row.key) + bytes_len(row.value) + numbers.map(number_len).iter().sum::<usize>();
        self.make_room(1 + encoded_len_varint(length as u64) + length);
        self.last = self.bytes.len();
        put_head(&mut self.bytes, ROWS, length);
        put_bytes(&mut self.bytes, KEY, row.key);
        if self.last == 0 {
            self.first_key = self.bytes.len() - row.key.len()..self.bytes.len();
        }
        put_bytes(&mut self.bytes, VALUE, row.value);
        for number in numbers {
            put_number(&mut self.bytes, number);
        }
    }

    /// Takes the last row back. Another one must come before the next row is taken back.
    pub fn take_back(&mut self) {
        self.bytes.truncate(self.last);
    }

    /// The key of the first row.
    #[must_use]
    pub fn first_key(&self) -> Option<&[u8]> {
        self.bytes.get(self.first_key.clone()).filter(|key| !key.is_empty())
    }

    /// The whole page. `end` has what stands behind the rows, and none itself.
    #[must_use]
    pub fn finish(mut self, end: &v1::ScanResponse) -> Bytes {
        self.bytes.extend_from_slice(&end.encode_to_vec());
        // The space may have been taken for many more rows.
        self.bytes.shrink_to_fit();
        self.bytes.into()
    }

    /// Makes room for a row of so many bytes. The first row also makes room for those that may follow, as
    /// long as they are like it.
    fn make_room(&mut self, bytes: usize) {
        if self.bytes.is_empty() {
            let all = bytes.saturating_mul(self.rows_max).min(SPACE_MAX);
            // Rows differ a little in their length.
            self.bytes.reserve(bytes.max(all + all / 16) + END_BYTES);
        }
        self.bytes.reserve(bytes);
    }
}

fn bytes_len(content: &[u8]) -> usize {
    if content.is_empty() { 0 } else { 1 + encoded_len_varint(content.len() as u64) + content.len() }
}

fn number_len((_, number): (u8, u64)) -> usize {
    if number == 0 { 0 } else { 1 + encoded_len_varint(number) }
}

/// Appends a varint with fewer instructions than the function of prost.
fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn put_bytes(out: &mut Vec<u8>, tag: u8, content: &[u8]) {
    if !content.is_empty() {
        put_head(out, tag, content.len());
        out.extend_from_slice(content);
    }
}

fn put_number(out: &mut Vec<u8>, (tag, number): (u8, u64)) {
    if number != 0 {
        out.push(tag);
        put_varint(out, number);
    }
}

/// The bytes of a frame in pieces, so that its long pages and results are not copied; none if it has neither.
#[must_use]
pub fn pieces(frame: &v1::PipeResponse) -> Option<Vec<Bytes>> {
    if !frame.answers.iter().any(|answer| long_part(answer).is_some()) {
        return None;
    }
    let (mut pieces, mut short) = (Vec::new(), Vec::new());
    for answer in &frame.answers {
        put_head(&mut short, ANSWERS, answer.encoded_len());
        let Some(long) = long_part(answer) else {
            answer.encode(&mut short).expect("a vector has space for everything");
            continue;
        };
        put_number(&mut short, (ID, answer.id));
        let mut behind = Vec::new();
        if let Some(Answer::Edit(edit)) = &answer.answer {
            put_head(&mut short, EDIT, edit.encoded_len());
            put_head(&mut short, RESULTS, bytes_len(long));
            put_head(&mut short, ANSWER, long.len());
            behind = v1::EditResponse { results: Vec::new(), ..edit.clone() }.encode_to_vec();
        } else {
            let is_read = matches!(answer.answer, Some(Answer::Read(_)));
            put_head(&mut short, if is_read { READ } else { SCAN }, long.len());
        }
        pieces.extend([std::mem::replace(&mut short, behind).into(), long.clone()]);
    }
    pieces.push(short.into());
    Some(pieces)
}

fn put_head(out: &mut Vec<u8>, tag: u8, length: usize) {
    out.push(tag);
    put_varint(out, length as u64);
}

/// The page of a scan, or the result of a single edit.
fn long_part(answer: &v1::PipeAnswer) -> Option<&Bytes> {
    let part = match answer.answer.as_ref()? {
        Answer::Scan(part) | Answer::Read(part) => part,
        Answer::Edit(edit) => match &edit.results[..] {
            [v1::EditResult { answer, error: None }] => answer,
            _ => return None,
        },
        Answer::Get(_) | Answer::Write(_) | Answer::Error(_) | Answer::Transaction(_) => return None,
    };
    (part.len() >= LONG_BYTES).then_some(part)
}

/// Reads a page. Its keys and values are parts of `page`, and hold all of it.
///
/// # Errors
/// When it is malformed.
pub fn read(page: Bytes) -> Result<v1::ScanResponse, DecodeError> {
    read_in_place(&page).map_or_else(|| v1::ScanResponse::decode(page), Ok)
}

/// Reads a page as [`RowWriter`] writes it. It gives up at anything else, such as a field of a newer release.
fn read_in_place(page: &Bytes) -> Option<v1::ScanResponse> {
    let (mut fields, mut rows) = (Fields::of(page), Vec::new());
    while fields.has_bytes(1) {
        let row = fields.bytes(1)?;
        if rows.is_empty() {
            let rows_like_it = page.len() / (row.len() + 2);
            rows.reserve(rows_like_it.min(ROWS_EXPECTED_MAX));
        }
        rows.push(read_row(page, Fields::of(row))?);
    }
    let read = v1::ScanResponse {
        rows,
        resume: page.slice_ref(fields.bytes(2)?),
        count: fields.number(3)?,
        ts: fields.number(4)?,
        tablet_done: fields.number(5)? != 0,
        tablet_id: fields.number(6)?,
        epoch: fields.number(7)?,
        schema_version: fields.number(8)?,
        position: if fields.has_bytes(9) {
            Some(v1::SessionToken::decode(fields.bytes(9)?).ok()?)
        } else {
            None
        },
    };
    fields.is_done().then_some(read)
}

fn read_row(page: &Bytes, mut fields: Fields<'_>) -> Option<v1::Row> {
    let row = v1::Row {
        key: page.slice_ref(fields.bytes(1)?),
        value: page.slice_ref(fields.bytes(2)?),
        ts: fields.number(3)?,
        counter: fields.number(4)? != 0,
        expires_ms: fields.number(5)?,
        value_bytes: fields.number(6)?,
    };
    fields.is_done().then_some(row)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Random(u64);

    impl Random {
        fn below(&mut self, end: u64) -> u64 {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) % end
        }

        /// Numbers of all lengths, and 0.
        fn number(&mut self) -> u64 {
            let bits = self.below(65);
            if bits == 0 { 0 } else { (1 << (bits - 1)) | self.below(1 << (bits - 1).min(30)) }
        }

        fn bytes(&mut self, least: u64) -> Bytes {
            let most = [2, 200, 20_000][self.below(3) as usize];
            let length = least + self.below(most);
            vec![self.below(256) as u8; length as usize].into()
        }

        fn row(&mut self) -> v1::Row {
            v1::Row {
                key: self.bytes(1),
                value: self.bytes(0),
                ts: self.number(),
                counter: self.below(2) == 0,
                expires_ms: self.number(),
                value_bytes: 0,
            }
        }

        fn page(&mut self) -> v1::ScanResponse {
            v1::ScanResponse {
                rows: (0..self.below(12)).map(|_| self.row()).collect(),
                resume: self.bytes(0),
                count: self.number(),
                ts: self.number(),
                tablet_done: self.below(2) == 0,
                tablet_id: self.number(),
                epoch: self.number(),
                schema_version: self.number(),
                position: (self.below(2) == 0)
                    .then(|| v1::SessionToken { seq: self.number(), ..Default::default() }),
            }
        }
    }

    fn put(writer: &mut RowWriter, row: &v1::Row) {
        let v1::Row { key, value, ts, counter, expires_ms, value_bytes: _ } = row;
        writer.put(&PlainRow { key, value, ts: *ts, counter: *counter, expires_ms: *expires_ms });
    }

    /// The page by way of a writer that also took back some rows.
    fn written(page: &v1::ScanResponse, random: &mut Random) -> Bytes {
        let mut writer = RowWriter::new(page.rows.len());
        for row in &page.rows {
            if random.below(4) == 0 {
                put(&mut writer, &random.row());
                writer.take_back();
            }
            put(&mut writer, row);
        }
        assert_eq!(writer.first_key(), page.rows.first().map(|row| &row.key[..]));
        writer.finish(&v1::ScanResponse { rows: Vec::new(), ..page.clone() })
    }

    #[test]
    fn pages_are_written_and_read_as_prost_does_it() {
        for seed in 0..300 {
            let mut random = Random(seed);
            let page = random.page();
            let bytes = written(&page, &mut random);
            assert!(bytes == page.encode_to_vec(), "seed {seed}");
            assert!(read_in_place(&bytes).as_ref() == Some(&page), "seed {seed}");
            assert!(read(bytes).unwrap() == page, "seed {seed}");
        }
    }

    #[test]
    fn the_pieces_of_a_frame_are_its_bytes() {
        for seed in 0..100 {
            let mut random = Random(seed);
            let answer = |id| {
                let get = v1::GetResponse { value: random.bytes(0), ..v1::GetResponse::default() };
                let page = vec![7; random.below(2 * LONG_BYTES as u64) as usize];
                let answer = match random.below(5) as usize {
                    0 => Answer::Get(get),
                    3 => Answer::Scan(page.into()),
                    4 => Answer::Read(page.into()),
                    count => {
                        let results = vec![v1::EditResult { answer: page.into(), error: None }; count];
                        Answer::Edit(v1::EditResponse { results, ts: random.number(), ..Default::default() })
                    }
                };
                v1::PipeAnswer { id, answer: Some(answer) }
            };
            let frame = v1::PipeResponse { answers: (0..seed % 6).map(answer).collect() };
            let is_long = frame.answers.iter().any(|answer| long_part(answer).is_some());
            let pieces = pieces(&frame);
            assert_eq!(pieces.is_some(), is_long);
            assert!(pieces.is_none_or(|pieces| pieces.concat() == frame.encode_to_vec()), "seed {seed}");
        }
    }

    #[test]
    fn whatever_else_comes_is_read_as_prost_does_it() {
        // A field that no release has yet, in the page and in a row.
        let page = [&[ROWS, 5, KEY, 1, b'k', number_field(9), 1][..], &[number_field(15), 1]].concat();
        assert_eq!(read(page.into()).unwrap().rows[0].key, "k");
        for seed in 0..300 {
            let mut random = Random(seed);
            let mut bytes = random.page().encode_to_vec();
            bytes.truncate(random.below(bytes.len() as u64 + 1) as usize);
            for _ in 0..random.below(4) {
                let at = random.below(bytes.len().clamp(1, 40) as u64) as usize;
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = random.below(256) as u8;
                }
            }
            let bytes = Bytes::from(bytes);
            assert!(read(bytes.clone()).ok() == v1::ScanResponse::decode(bytes).ok(), "seed {seed}");
        }
    }
}
