//! The records of a CSV text (RFC 4180), with their line numbers. `csv-core` splits them into cells. It accepts any
//! text, so this file finds the faults.
//!
//! A quote that is not closed costs only its own line: the lines that were read in search of its end are read
//! again. A second search among those lines would fail at the same place, so it is not made. Each byte is
//! therefore parsed at most twice, and memory is bounded by the longest row.

use super::dialect::{Backslash, Dialect};
use super::line::LINE_BYTES_MAX;
use super::row::BYTE_ORDER_MARK;
use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use std::fmt;
use std::io::{self, BufRead};
use std::ops::Range;

/// Why a record is no row. It then consists of one line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    OpenQuote,
    TextAfterQuote,
    TooLong,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OpenQuote => f.write_str(
                "a quote is not closed, so the next line is read as a new row: close it, and write a quote \
                 inside quoted text twice",
            ),
            Self::TextAfterQuote => {
                f.write_str("text follows a closing quote: write a quote inside quoted text twice")
            }
            Self::TooLong => write!(f, "longer than {LINE_BYTES_MAX} bytes"),
        }
    }
}

/// The records of a CSV text, one at a time.
pub struct Records<R> {
    reader: R,
    parser: Reader,
    separator: u8,
    /// Whether blanks in front of a cell are dropped.
    is_spaced: bool,
    /// Whether an empty line is a record of one empty cell.
    keeps_empty_lines: bool,
    /// Whether quotes are text.
    keeps_quotes: bool,
    /// Whether a backslash takes the meaning from the next byte. Both stay in the cell.
    has_escapes: bool,
    /// Whole lines of the text. Those behind the record are read again.
    buffer: Vec<u8>,
    record: Range<usize>,
    /// The cells of the record, one behind the other, and where each ends.
    text: Vec<u8>,
    ends: Vec<usize>,
    /// The indexes of the cells that begin with a quote.
    quoted: Vec<usize>,
    /// The bytes of the last cell that the parser has dropped, less one for each quote that it has kept.
    dropped: isize,
    fault: Option<Fault>,
    /// The first line of the record, and the line behind it.
    lines: Range<u64>,
    /// A quote that is open at the end of a line above this one is known not to be closed.
    searched_to: u64,
}

impl<R: BufRead> Records<R> {
    /// The records of a text whose first line has this number.
    pub fn new(reader: R, separator: u8, line: u64) -> Self {
        Self {
            reader,
            parser: ReaderBuilder::new().delimiter(separator).build(),
            separator,
            is_spaced: false,
            keeps_empty_lines: false,
            keeps_quotes: false,
            has_escapes: false,
            buffer: Vec::new(),
            record: 0..0,
            text: Vec::new(),
            ends: Vec::new(),
            quoted: Vec::new(),
            dropped: 0,
            fault: None,
            lines: line..line,
            searched_to: 0,
        }
    }

    /// The same without the blanks that follow separators.
    pub fn spaced(self) -> Self {
        Self { is_spaced: true, ..self }
    }

    /// The same with its empty lines, which are otherwise skipped.
    pub fn with_empty_lines(self) -> Self {
        Self { keeps_empty_lines: true, ..self }
    }

    /// The same with the quotes and backslashes of a dialect.
    pub fn in_dialect(self, dialect: &Dialect) -> Self {
        Self {
            parser: ReaderBuilder::new().delimiter(self.separator).quoting(!dialect.keeps_quotes).build(),
            keeps_quotes: dialect.keeps_quotes,
            has_escapes: dialect.backslash == Backslash::Escape,
            ..self
        }
    }

    /// Reads the next record, and returns the line where it begins.
    pub fn read(&mut self) -> io::Result<Option<u64>> {
        if !self.begin()? {
            return Ok(None);
        }
        let mut is_open = self.split(self.record.start);
        if self.record.len() > LINE_BYTES_MAX {
            self.fault = Some(Fault::TooLong);
        } else if is_open && self.fault.is_none() {
            let (bytes, cells) = (self.text.len(), self.ends.len());
            let may_close = self.lines.start >= self.searched_to;
            while may_close && is_open && self.fault.is_none() {
                let line = self.line_at(self.record.end)?;
                (self.record.end, self.lines.end) = (line.end, self.lines.end + 1);
                if line.is_empty() || self.record.len() > LINE_BYTES_MAX {
                    break;
                }
                is_open = self.split(line.start);
            }
            if is_open || self.fault.is_some() {
                self.text.truncate(bytes);
                self.ends.truncate(cells);
                self.keep_first_line();
                self.fault = Some(Fault::OpenQuote);
            }
        }
        self.ends.push(self.text.len());
        Ok(Some(self.lines.start))
    }

    /// Ends the record with its first line. Its other lines are read again.
    pub fn keep_first_line(&mut self) {
        self.searched_to = self.searched_to.max(self.lines.end - 1);
        let first = line_ends(self.raw()).next().unwrap_or(self.record.len());
        self.record.end = self.record.start + first;
        self.lines.end = self.lines.start + 1;
    }

    /// Makes the next line that is not skipped the record, without byte order marks in front. False at the end.
    fn begin(&mut self) -> io::Result<bool> {
        self.text.clear();
        self.ends.clear();
        self.quoted.clear();
        self.fault = None;
        // After a separator, the parser skips neither an empty line nor a byte order mark.
        self.parser.reset();
        self.parser.read_field(&[self.separator], &mut [0]);
        loop {
            // Moving the rest costs no more than reading what is dropped.
            if 2 * self.record.end >= self.buffer.len() {
                self.buffer.drain(..self.record.end);
                self.record = 0..0;
            }
            self.record = self.line_at(self.record.end)?;
            if self.record.is_empty() {
                return Ok(false);
            }
            self.lines = self.lines.end..self.lines.end + 1;
            // A line that was shortened must stay too long.
            while self.record.len() <= LINE_BYTES_MAX && self.raw().starts_with(BYTE_ORDER_MARK) {
                self.record.start += BYTE_ORDER_MARK.len();
            }
            if self.raw().first().is_some_and(|byte| self.keeps_empty_lines || !matches!(byte, b'\r' | b'\n'))
            {
                return Ok(true);
            }
        }
    }

    /// The line that begins at this place of the buffer, with its line end. It is empty at the end of the text.
    /// Of a line that is too long, only enough is kept to show that.
    fn line_at(&mut self, start: usize) -> io::Result<Range<usize>> {
        if start < self.buffer.len() {
            let end = line_ends(&self.buffer[start..]).next();
            return Ok(start..end.map_or(self.buffer.len(), |end| start + end));
        }
        loop {
            let text = self.reader.fill_buf()?;
            let bytes = memchr::memchr2(b'\r', b'\n', text).unwrap_or(text.len());
            let (room, end) = (start + LINE_BYTES_MAX + 1 - self.buffer.len(), text.get(bytes).copied());
            self.buffer.extend_from_slice(&text[..bytes.min(room)]);
            self.buffer.extend(end);
            self.reader.consume(bytes + usize::from(end.is_some()));
            if end == Some(b'\r') && self.reader.fill_buf()?.starts_with(b"\n") {
                self.buffer.push(b'\n');
                self.reader.consume(1);
            }
            if end.is_some() || bytes == 0 {
                return Ok(start..self.buffer.len());
            }
        }
    }

    /// Adds the record's last line, which begins at `start`, to the cells. Tells whether another must follow.
    fn split(&mut self, start: usize) -> bool {
        if !matches!(self.raw().last(), Some(b'\r' | b'\n')) {
            self.buffer.push(b'\n');
            self.record.end += 1;
        }
        let (mut rest, mut filled) = (&self.buffer[start..self.record.end], self.text.len());
        self.text.resize(filled + rest.len(), 0);
        let (mut begins_cell, mut is_open) = (start == self.record.start, true);
        // The parser knows no escapes outside of quotes, so it gets the line up to each backslash.
        while is_open && !rest.is_empty() {
            let escape = self.has_escapes.then(|| memchr::memchr(b'\\', rest)).flatten();
            let mut piece;
            (piece, rest) = rest.split_at(escape.map_or(rest.len(), |at| at + 1));
            while is_open && !piece.is_empty() {
                if begins_cell {
                    while self.is_spaced && piece[0] == b' ' {
                        piece = &piece[1..];
                    }
                    self.quoted.extend((piece[0] == b'"' && !self.keeps_quotes).then_some(self.ends.len()));
                    self.dropped = 0;
                }
                let (result, read, written) = self.parser.read_field(piece, &mut self.text[filled..]);
                begins_cell = result != ReadFieldResult::InputEmpty;
                is_open = result != ReadFieldResult::Field { record_end: true };
                if self.quoted.last() == Some(&self.ends.len()) {
                    let kept = memchr::memchr_iter(b'"', &self.text[filled..filled + written]).count();
                    self.dropped += (read - written).cast_signed() - kept.cast_signed();
                    // Beside half of each doubled quote, a proper cell loses its opening quote, and then its
                    // closing quote and its end.
                    let is_closed = self.dropped == 3 && piece[..read - 1].ends_with(b"\"");
                    let is_proper = if begins_cell { is_closed } else { self.dropped == 1 };
                    if !is_proper {
                        self.fault = Some(Fault::TextAfterQuote);
                    }
                }
                (piece, filled) = (&piece[read..], filled + written);
                self.ends.extend((begins_cell && is_open).then_some(filled));
            }
            if let Some(escaped) = rest.split_off_first() {
                self.text[filled] = *escaped;
                filled += 1;
            }
        }
        self.text.truncate(filled);
        is_open
    }

    /// The record as it stands in the file.
    pub fn raw(&self) -> &[u8] {
        &self.buffer[self.record.clone()]
    }

    /// The cells of the record.
    pub fn cells(&self) -> impl Iterator<Item = &[u8]> {
        let begins = std::iter::once(&0).chain(&self.ends);
        begins.zip(&self.ends).map(|(begin, end)| &self.text[*begin..*end])
    }

    /// Whether a cell stands in quotes.
    pub fn is_quoted(&self, cell: usize) -> bool {
        self.quoted.binary_search(&cell).is_ok()
    }

    /// What is wrong with the record, if anything.
    pub fn fault(&self) -> Option<Fault> {
        self.fault
    }

    /// The line behind the record.
    pub fn next_line(&self) -> u64 {
        self.lines.end
    }

    /// Whether the record has three lines or more, most of which would be rows of `columns` cells. Two stray
    /// quotes make such a record of everything between them.
    pub fn looks_like_rows(&self, columns: usize) -> bool {
        let lines = self.lines.end - self.lines.start;
        let is_row =
            |line: &&[u8]| line.iter().filter(|byte| **byte == self.separator).count() + 1 == columns;
        let rows = || self.raw().split(|byte| matches!(byte, b'\r' | b'\n')).filter(is_row).count();
        lines > 2 && columns > 1 && 2 * rows() as u64 > lines
    }

    /// Whether the first and the last line of a cell would each be a row of `columns` cells without the quotes of that cell.
    pub fn merges_rows(&self, columns: usize) -> bool {
        let lines = self.lines.end - self.lines.start;
        let merges = |(at, cell): (usize, &[u8])| {
            let count = |line: &[u8]| line.split(|byte| *byte == self.separator).count();
            let mut lines = cell.split(|byte| matches!(byte, b'\r' | b'\n'));
            let (Some(first), Some(last)) = (lines.next(), lines.next_back()) else { return false };
            at + count(first) == columns && count(last) == at + 1
        };
        lines > 1 && columns > 1 && self.cells().enumerate().any(merges)
    }
}

/// Where lines end: behind LF, CR LF, or CR alone, as old Macs write it.
pub fn line_ends(text: &[u8]) -> impl Iterator<Item = usize> {
    let ends =
        move |at: &usize| text[*at] == b'\n' || (text[*at] == b'\r' && text.get(at + 1) != Some(&b'\n'));
    (0..text.len()).filter(ends).map(|at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::io::{BufReader, Read as _};

    type Record = (u64, Result<Vec<Vec<u8>>, Fault>);

    fn next(records: &mut Records<impl BufRead>) -> Option<Record> {
        let line = records.read().unwrap()?;
        Some((line, records.fault().map_or_else(|| Ok(records.cells().map(<[u8]>::to_vec).collect()), Err)))
    }

    proptest! {
        /// What the parser remembers of a failed search changes no record.
        #[test]
        fn each_record_is_what_a_new_parser_finds_there(text in "[\"\",a\n\r]{0,40}", capacity in 1..9_usize) {
            let mut records = Records::new(BufReader::with_capacity(capacity, text.as_bytes()), b',', 1);
            let starts: Vec<usize> = std::iter::once(0).chain(line_ends(text.as_bytes())).collect();
            loop {
                let line = records.next_line();
                let start = starts.get(line as usize - 1).copied().unwrap_or(text.len());
                let record = next(&mut records);
                prop_assert_eq!(&record, &next(&mut Records::new(&text.as_bytes()[start..], b',', line)));
                if record.is_none() {
                    break;
                }
            }
        }
    }

    #[test]
    fn an_escaped_byte_ends_no_cell_and_no_record() {
        let mut dialect = Dialect::default();
        dialect.backslash = Backslash::Escape;
        let text = b"a\\,\\\\,\"b\\\"\",c\\\nd\n\"e\"\\\nf";
        let mut records = Records::new(&text[..], b',', 1).in_dialect(&dialect);
        let cells = |cells: &[&str]| Ok(cells.iter().map(|cell| cell.as_bytes().to_vec()).collect());
        let all: Vec<_> = std::iter::from_fn(|| next(&mut records)).collect();
        let first = cells(&["a\\,\\\\", "b\\\"", "c\\\nd"]);
        assert_eq!(all, [(1, first), (3, Err(Fault::TextAfterQuote)), (4, cells(&["f"]))]);
    }

    /// Each line leaves a quote open, whether it begins a record or continues one. A search from each would
    /// take hours.
    #[test]
    fn many_open_quotes_take_linear_time() {
        let text = "a\",\"b\n".repeat(100_000);
        let mut records = Records::new(text.as_bytes(), b',', 1);
        let all = std::iter::from_fn(|| next(&mut records));
        assert!(all.eq((1..=100_000).map(|line| (line, Err(Fault::OpenQuote)))));
    }

    #[test]
    fn a_search_ends_at_the_longest_row() {
        let long = io::repeat(b'x').take(LINE_BYTES_MAX as u64 + 100_000);
        let text = b"a,\"open\nb,1\n".chain(long).chain(&b"\nc,2"[..]);
        let mut records = Records::new(BufReader::new(text), b',', 1);
        let mut faults = Vec::new();
        while let Some(line) = records.read().unwrap() {
            faults.push((line, records.fault()));
            assert!(records.buffer.len() < LINE_BYTES_MAX + 100);
        }
        assert_eq!(faults, [(1, Some(Fault::OpenQuote)), (2, None), (3, Some(Fault::TooLong)), (4, None)]);
    }
}
