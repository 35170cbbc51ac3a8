//! A text line by line, each of bounded length and with its number.

use super::row::{Line, Parsed};
use ebla_kernel::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use std::io::{self, BufRead, Read as _};

/// Longest line that is taken: a JSON escape needs up to six bytes for one, and the object
/// has a little more than its key and value.
pub const LINE_BYTES_MAX: usize = 6 * (VALUE_BYTES_MAX + KEY_BYTES_MAX) + 64 * 1024;

/// What a line says, from its number and its text; none when it is blank.
pub type ParseLine = Box<dyn Fn(u64, &[u8]) -> Result<Option<Parsed>, String> + Send>;

/// The lines of a text that are not blank. Whatever a line is, reading continues behind it.
pub struct TextLines<R> {
    reader: R,
    parse: ParseLine,
    line: Vec<u8>,
    number: u64,
}

impl<R: BufRead> TextLines<R> {
    pub fn new(reader: R, parse: ParseLine) -> Self {
        Self { reader, parse, line: Vec::new(), number: 0 }
    }
}

impl<R: BufRead> Iterator for TextLines<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let read = match read_line(&mut self.reader, &mut self.line, LINE_BYTES_MAX) {
                Ok(read) => read,
                Err(error) => return Some(Err(error)),
            };
            self.number += 1;
            let parsed = match read {
                LineRead::End => return None,
                LineRead::TooLong => Err(format!("longer than {LINE_BYTES_MAX} bytes")),
                LineRead::Line => (self.parse)(self.number, &self.line),
            };
            if let Some(parsed) = parsed.transpose() {
                return Some(Ok(Line { number: self.number, parsed }));
            }
        }
    }
}

/// What was read of a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LineRead {
    Line,
    TooLong,
    End,
}

/// Reads up to the next newline, of which at most `bytes_max` are kept in `line`.
fn read_line(reader: &mut impl BufRead, line: &mut Vec<u8>, bytes_max: usize) -> io::Result<LineRead> {
    line.clear();
    let limit = bytes_max as u64 + 1;
    let bytes = reader.by_ref().take(limit).read_until(b'\n', line)? as u64;
    if bytes == 0 {
        return Ok(LineRead::End);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
        return Ok(LineRead::Line);
    }
    if bytes < limit {
        return Ok(LineRead::Line);
    }
    reader.skip_until(b'\n')?;
    Ok(LineRead::TooLong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    #[test]
    fn a_line_too_long_is_skipped_as_a_whole() {
        let mut reader = BufReader::with_capacity(3, &b"abcdefghij\nok\nend"[..]);
        let mut line = Vec::new();
        let mut next = |line: &mut Vec<u8>| read_line(&mut reader, line, 4).unwrap();
        assert_eq!(next(&mut line), LineRead::TooLong);
        assert_eq!((next(&mut line), &line[..]), (LineRead::Line, &b"ok"[..]));
        assert_eq!((next(&mut line), &line[..]), (LineRead::Line, &b"end"[..]));
        assert_eq!(next(&mut line), LineRead::End);
    }
}
