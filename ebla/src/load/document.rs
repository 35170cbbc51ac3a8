//! JSON that is not one object per line: arrays of objects, or objects one after the other, with line breaks
//! anywhere. `serde_json` finds the end of each element, so a file of any size takes the memory of one element.
//!
//! An element that is no row is rejected alone. A syntax error ends the file, because nothing tells where the next
//! element begins: an object that follows may be nested in the broken one.

use super::input::invalid;
use super::json::{Fields, syntax_error};
use super::line::LINE_BYTES_MAX;
use super::row::{BYTE_ORDER_MARK, Line, is_blank};
use serde::de::IgnoredAny;
use std::io::{self, BufRead};

/// The elements of a JSON text as rows. After an error, it repeats that error.
pub struct Elements<R> {
    reader: R,
    fields: Fields,
    /// The text that has been read, and how much of it has been used.
    buffer: Vec<u8>,
    used: usize,
    /// The line in which the unused text begins.
    line: u64,
    is_in_array: bool,
    is_at_end: bool,
}

impl<R: BufRead> Elements<R> {
    pub fn new(reader: R, fields: Fields) -> Self {
        Self { reader, fields, buffer: Vec::new(), used: 0, line: 1, is_in_array: false, is_at_end: false }
    }

    fn read(&mut self) -> io::Result<Option<Line>> {
        loop {
            let (rest, number) = (&self.buffer[self.used..], self.line);
            match rest.first() {
                None if self.is_at_end => {
                    let parsed = Err("the array does not end: check whether the file is cut off".to_owned());
                    return Ok(std::mem::take(&mut self.is_in_array).then_some(Line { number, parsed }));
                }
                None => self.fill()?,
                Some(bracket @ (b'[' | b']')) if *bracket == b']' || !self.is_in_array => {
                    self.is_in_array = *bracket == b'[';
                    self.skip(1);
                }
                // A byte order mark stands between files that were joined.
                Some(byte) if *byte == b',' || is_blank(&[*byte]) || BYTE_ORDER_MARK.contains(byte) => {
                    self.skip(1)
                }
                Some(_) => match self.element_bytes(rest)? {
                    None => self.fill()?,
                    Some(bytes) => {
                        let parsed = self.fields.parse(&rest[..bytes]).transpose();
                        self.skip(bytes);
                        if let Some(parsed) = parsed {
                            return Ok(Some(Line { number, parsed }));
                        }
                    }
                },
            }
        }
    }

    /// The length of the element with which `text` begins, or none if more of it must be read.
    fn element_bytes(&self, text: &[u8]) -> io::Result<Option<usize>> {
        let text = &text[..text.len().min(LINE_BYTES_MAX + 1)];
        let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
        let error = values.next().and_then(Result::err);
        let ran_out = error.as_ref().map_or(values.byte_offset() == text.len(), serde_json::Error::is_eof);
        // Half a number, such as `1e`, is a syntax error.
        let may_be_cut = ran_out || matches!(text.last(), Some(b'+' | b'-' | b'.' | b'e' | b'E'));
        match error {
            _ if may_be_cut && text.len() <= LINE_BYTES_MAX && !self.is_at_end => Ok(None),
            _ if ran_out && text.len() > LINE_BYTES_MAX => Err(invalid(format!(
                "line {}: an element is longer than {LINE_BYTES_MAX} bytes: if the rows are nested inside, \
                 extract them first",
                self.line
            ))),
            None => Ok(Some(values.byte_offset())),
            Some(error) => Err(invalid(format!(
                "line {}: {}, in the element that begins in line {}: correct it, or check whether the file is \
                 cut off; if each line is one object, --format jsonl loads the valid ones",
                self.line + error.line() as u64 - 1,
                syntax_error(&error),
                self.line
            ))),
        }
    }

    fn skip(&mut self, bytes: usize) {
        self.line += memchr::memchr_iter(b'\n', &self.buffer[self.used..][..bytes]).count() as u64;
        self.used += bytes;
    }

    /// Reads until the unused text has doubled, so that the tries at a long element take linear time.
    fn fill(&mut self) -> io::Result<()> {
        self.buffer.drain(..std::mem::take(&mut self.used));
        let wanted = LINE_BYTES_MAX.min(2 * self.buffer.len());
        while self.buffer.len() <= wanted && !self.is_at_end {
            let text = self.reader.fill_buf()?;
            let bytes = text.len();
            self.buffer.extend_from_slice(text);
            self.reader.consume(bytes);
            self.is_at_end = bytes == 0;
        }
        Ok(())
    }
}

impl<R: BufRead> Iterator for Elements<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufReader, Read as _};

    fn elements<R: BufRead>(text: R) -> Elements<R> {
        Elements::new(text, Fields { key: "k".to_owned(), value: Some("v".to_owned()), ..Fields::default() })
    }

    /// Lines and values, or why there is none.
    fn rows(text: &str) -> Vec<(u64, Result<String, String>)> {
        let elements = elements(BufReader::with_capacity(3, text.as_bytes()));
        let value = |line: Line| {
            let value = line.parsed.map(|(row, _)| match row.value {
                ebla_client::Value::Bytes(value) => String::from_utf8_lossy(&value).into_owned(),
                ebla_client::Value::Counter(count) => count.to_string(),
            });
            (line.number, value)
        };
        elements.map(|line| value(line.unwrap())).collect()
    }

    #[test]
    fn elements_are_found_however_they_are_laid_out() {
        let three = |lines: [u64; 3]| -> Vec<(u64, Result<String, String>)> {
            lines.into_iter().zip(["1.0", "]},{\\", "{\"a\":[1,{}]}"].map(|v| Ok(v.to_owned()))).collect()
        };
        let elements = [r#"{"k":1,"v":1.0}"#, r#"{"k":2,"v":"]},{\\"}"#, r#"{"k":3,"v":{"a":[1,{}]}}"#];
        assert_eq!(rows(&format!("[{}]", elements.join(","))), three([1, 1, 1]));
        assert_eq!(rows(&elements.join("\n")), three([1, 2, 3]));
        assert_eq!(rows(&elements.join("")), three([1, 1, 1]));
        let indented = format!("[\n  {}\n]\n", elements.join(",\n  ")).replace(":", " :\n");
        assert_eq!(rows(&indented), three([2, 5, 8]));
        assert_eq!((rows("[]"), rows(" \n"), rows("")), (vec![], vec![], vec![]));
        let joined = format!("[{}]\n\u{feff}[{}]\n\u{feff}{}", elements[0], elements[1], elements[2]);
        assert_eq!(rows(&joined), three([1, 2, 3]));
    }

    #[test]
    fn what_is_no_object_does_not_hide_others() {
        let said = rows("[1234567, {\"k\":1},\n\"a,b\", null,\n[1,2],{\"k\":2,\"v\":2},]\u{1a}");
        let lines: Vec<_> = said.iter().map(|(line, value)| (*line, value.is_ok())).collect();
        assert_eq!(lines, [(1, false), (1, false), (2, false), (2, false), (3, false), (3, true)]);
        let other_bytes = elements(&b"{\"k\":\"\xe4\",\"v\":1}{\"k\":2,\"v\":2}"[..]);
        assert!(other_bytes.map(|line| line.unwrap().parsed.is_ok()).eq([false, true]));
    }

    #[test]
    fn a_read_may_end_anywhere_in_an_element() {
        let text = br#"[{"k":-1.5e+3,"v":[1E-2,true,null,"\ud83d\ude00"]}]"#;
        for at in 0..text.len() {
            let lines = elements(text[..at].chain(&text[at..]));
            assert!(lines.map(|line| line.unwrap().parsed.is_ok()).eq([true]), "{at}");
        }
    }

    #[test]
    fn a_syntax_error_ends_the_file_and_names_its_line() {
        for (broken, line) in [
            ("{\"k\":2,\n\"v\":NaN}", 3),
            ("{\"k\":2,\"v\":\"1}", 2),
            ("// a comment", 2),
            // The nested object does not become a row.
            ("{\"k\":2 \"v\":[\n{\"k\":9,\"v\":9}]}", 2),
            ("{\"k\":2", 2),
        ] {
            let text = format!("[{{\"k\":1,\"v\":1}},\n{broken}");
            let mut lines = elements(text.as_bytes());
            assert!(lines.next().unwrap().unwrap().parsed.is_ok());
            let why = lines.next().unwrap().unwrap_err().to_string();
            assert!(why.starts_with(&format!("line {line}:")) && why.contains("--format jsonl"), "{why}");
        }
        assert!(rows("[{\"k\":1,\"v\":1}\n")[1].1.as_ref().is_err_and(|why| why.contains("cut off")));
    }

    #[test]
    fn an_element_without_an_end_takes_bounded_memory() {
        let mut lines = elements(BufReader::new(b"{\"v\":\"".chain(io::repeat(b'x'))));
        assert!(lines.next().unwrap().unwrap_err().to_string().contains("longer than"));
        assert!(lines.buffer.len() < LINE_BYTES_MAX + 100_000);
    }
}
