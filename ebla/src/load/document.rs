//! JSON that is not one object per line: an array of objects, or objects one after the other, with line
//! breaks anywhere. It is cut into its elements, which are read as lines are, so that a
//! file of any size takes the memory of one element and a wrong one does not hide the others.
//!
//! An element that lacks a closing bracket would swallow the rest of the text. So one that is no valid JSON ends
//! at the first line that looks like the start of another element, and the text from there is read again, once.

use super::json::Fields;
use super::line::LINE_BYTES_MAX;
use super::row::{BYTE_ORDER_MARK, Line, Parsed};
use serde::de::IgnoredAny;
use std::io::{self, BufRead, Cursor};

/// A rejected element of this length is reported with its extent: rows may be lost in it.
const LONG_ELEMENT_BYTES: usize = 256;

/// The elements of a JSON text as rows.
pub struct Elements<R> {
    reader: R,
    /// The rest of a broken element. It is read before `reader`.
    again: Cursor<Vec<u8>>,
    fields: Fields,
    cutter: Cutter,
    element: Vec<u8>,
    /// The first line within the element that looks like the start of another one, and its offset.
    restart: Option<(Position, usize)>,
    position: Position,
    is_at_end: bool,
}

/// A place in the text.
#[derive(Clone, Copy)]
struct Position {
    /// Counted from 1.
    line: u64,
    /// Blanks at the start of the line, and whether anything else came after them.
    indent: u64,
    has_text: bool,
}

impl Position {
    fn advance(&mut self, byte: u8) {
        match byte {
            b'\n' => *self = Self { line: self.line + 1, indent: 0, has_text: false },
            b' ' | b'\t' if !self.has_text => self.indent += 1,
            _ => self.has_text = true,
        }
    }

    /// Whether this is the start of a line that is not nested in an element which begins at `begin`. That one
    /// may stand behind the bracket of its array.
    fn is_beside(self, begin: Self) -> bool {
        !self.has_text && self.indent <= begin.indent + u64::from(begin.has_text)
    }
}

impl<R: BufRead> Elements<R> {
    pub fn new(reader: R, fields: Fields) -> Self {
        Self {
            reader,
            again: Cursor::default(),
            fields,
            cutter: Cutter::default(),
            element: Vec::new(),
            restart: None,
            position: Position { line: 1, indent: 0, has_text: false },
            is_at_end: false,
        }
    }

    /// Reads up to the end of the next element, of which at most [`LINE_BYTES_MAX`] are kept; gives the
    /// line where it begins, or none at the end of the text.
    fn read(&mut self) -> io::Result<Option<u64>> {
        self.element.clear();
        let (mut begin, mut is_ended) = (None::<Position>, false);
        while !is_ended {
            let is_again = !self.again.fill_buf()?.is_empty();
            let text =
                if is_again || self.is_at_end { self.again.fill_buf()? } else { self.reader.fill_buf()? };
            self.is_at_end |= text.is_empty();
            is_ended = text.is_empty();
            let mut used = 0;
            while !is_ended && let Some(&byte) = text.get(used) {
                let is_full = self.element.len() > LINE_BYTES_MAX;
                let is_beside = byte == b'{' && begin.is_some_and(|begin| self.position.is_beside(begin));
                let must_end = (is_beside && (is_again || is_full)) || (is_full && self.restart.is_some());
                if must_end || self.cutter.is_next_element(byte) {
                    self.cutter.leave_element();
                    is_ended = true;
                    break;
                }
                if is_beside {
                    self.restart.get_or_insert((self.position, self.element.len()));
                }
                let place = self.cutter.step(byte);
                is_ended = place == Place::Last || (place == Place::Between && begin.is_some());
                if place != Place::Between {
                    begin.get_or_insert(self.position);
                    self.element.extend((!is_full).then_some(byte));
                } else if is_ended {
                    break;
                }
                self.position.advance(byte);
                used += 1;
            }
            if is_again { self.again.consume(used) } else { self.reader.consume(used) }
        }
        // No restart is noted in text that is read again, so that text is used up here.
        if let Some((position, offset)) = self.restart.take().filter(|_| !is_json(&self.element)) {
            self.again = Cursor::new(self.element.split_off(offset));
            self.position = position;
            self.cutter.leave_element();
        }
        Ok(begin.map(|begin| begin.line))
    }

    /// The row of the element that begins in `line`.
    fn parse(&self, line: u64) -> Result<Option<Parsed>, String> {
        let bytes = self.element.len();
        if bytes > LINE_BYTES_MAX {
            return Err(format!(
                "longer than {LINE_BYTES_MAX} bytes: if the rows are nested inside, extract them first"
            ));
        }
        self.fields.parse(&self.element).map_err(|why| {
            if bytes < LONG_ELEMENT_BYTES || is_json(&self.element) {
                return why;
            }
            let last =
                line + self.element.trim_ascii_end().iter().filter(|byte| **byte == b'\n').count() as u64;
            format!("{why}; no row is loaded from its {bytes} bytes, which end in line {last}")
        })
    }
}

fn is_json(text: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(text).is_ok()
}

impl<R: BufRead> Iterator for Elements<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let number = match self.read() {
                Ok(Some(number)) => number,
                Ok(None) => break,
                Err(error) => return Some(Err(error)),
            };
            if let Some(parsed) = self.parse(number).transpose() {
                return Some(Ok(Line { number, parsed }));
            }
        }
        if std::mem::take(&mut self.cutter.is_in_array) {
            let parsed = Err("the array does not end: check whether the file is cut off".to_owned());
            return Some(Ok(Line { number: self.position.line, parsed }));
        }
        None
    }
}

/// Where a byte stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    /// Between two elements, or before the first.
    Between,
    /// In an element.
    Inside,
    /// The last of an element that closes itself.
    Last,
}

/// Finds where elements begin and end.
#[derive(Default)]
struct Cutter {
    is_in_array: bool,
    is_in_element: bool,
    /// Brackets of the element that are open.
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
    /// The byte that opened the element, and the last one outside of strings that is no blank.
    opening: u8,
    last: u8,
}

impl Cutter {
    fn leave_element(&mut self) {
        *self = Self { is_in_array: self.is_in_array, ..Self::default() };
    }

    /// Whether an object begins where the element must have the name of a field: the element lacks its end.
    fn is_next_element(&self, byte: u8) -> bool {
        (byte, self.depth, self.opening, self.last) == (b'{', 1, b'{', b',')
    }

    fn step(&mut self, byte: u8) -> Place {
        if self.is_in_string && byte == b'\n' {
            // No string goes over a line: a quote is missing, and what follows is read again.
            self.leave_element();
            return Place::Between;
        }
        if self.is_in_string {
            self.is_in_string = byte != b'"' || self.is_escaped;
            self.is_escaped = byte == b'\\' && !self.is_escaped;
            return Place::Inside;
        }
        if self.depth == 0 {
            match byte {
                b'[' if !self.is_in_array && !self.is_in_element => {
                    self.is_in_array = true;
                    return Place::Between;
                }
                b']' | b',' | b'\n' => {
                    self.is_in_array &= byte != b']';
                    self.is_in_element = false;
                    return Place::Between;
                }
                _ if byte.is_ascii_whitespace() && !self.is_in_element => return Place::Between,
                // It stands between files that were joined; no element begins with one of its bytes.
                _ if BYTE_ORDER_MARK.contains(&byte) && !self.is_in_element => return Place::Between,
                _ => (self.is_in_element, self.opening) = (true, byte),
            }
        }
        if !byte.is_ascii_whitespace() {
            self.last = byte;
        }
        match byte {
            b'"' => self.is_in_string = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => {
                self.depth = self.depth.saturating_sub(1);
                self.is_in_element = self.depth > 0;
                return if self.depth == 0 { Place::Last } else { Place::Inside };
            }
            _ => {}
        }
        Place::Inside
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    /// Lines and values, or why there is none.
    fn rows(text: &str) -> Vec<(u64, Result<String, String>)> {
        let fields = Fields { key: "k".to_owned(), value: Some("v".to_owned()), ..Fields::default() };
        let elements = Elements::new(BufReader::with_capacity(3, text.as_bytes()), fields);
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
        let said = rows("[1, {\"k\":1,\"v\":tru},\n\"a,b\", null,\n[1,2],{\"k\":2,\"v\":2},]");
        let lines: Vec<_> = said.iter().map(|(line, value)| (*line, value.is_ok())).collect();
        assert_eq!(lines, [(1, false), (1, false), (2, false), (2, false), (3, false), (3, true)]);
        let said = rows("// \"made by\n{\"k\":1,\"v\":\"1}\n{\"k\":2,\"v\":2}");
        assert_eq!(said.iter().map(|(_, value)| value.is_ok()).collect::<Vec<_>>(), [false, false, true]);
    }

    #[test]
    fn an_element_without_its_end_does_not_hide_others() {
        let (good, nested) = (r#"{"k":2,"v":2}"#, "{\n \"k\":3,\n \"v\":[\n  {\"k\":9,\"v\":9}\n ]\n}");
        for broken in [r#"{"k":1,"v":1"#, r#"{"k":1,"v":{"a":[1"#, r#"{"k":1,"v":"#, r#"{"k":1,"v":"1}"#] {
            for (begin, between, end) in [("", "\n", ""), ("[", ",\n ", "]"), ("[\r\n", ",\r\n", "\r\n]\r\n")]
            {
                let text = format!("{begin}{}{end}", [broken, good, broken, nested, good].join(between));
                let values: Vec<_> = rows(&text).into_iter().map(|(_, value)| value.ok()).collect();
                let values: Vec<_> = values.iter().map(Option::as_deref).collect();
                assert_eq!(values, [None, Some("2"), None, Some(r#"[{"k":9,"v":9}]"#), Some("2")], "{text}");
            }
        }
        assert_eq!(rows(&format!("[{{\"k\":1,\"v\":1,{good}]"))[1..], [(1, Ok("2".to_owned()))]);
        // On one line, nothing tells where the next element begins.
        let lost = rows(&format!("[{{\"k\":1,\"v\":\"1}},{}]", [good; 50].join(",")));
        assert!(lost[0].1.as_ref().is_err_and(|why| why.contains("no row is loaded from its 7")), "{lost:?}");
        // An element that is valid stays whole, however it is indented.
        assert_eq!(rows(&nested.replace(' ', "")).len(), 1);
    }

    #[test]
    fn many_open_elements_take_linear_time() {
        let lines = rows(&"{\"v\":[\n".repeat(30_000)).into_iter().map(|(line, _)| line);
        assert!(lines.eq(1..=30_000));
    }

    #[test]
    fn a_file_that_was_cut_off_says_so() {
        let said = rows("[{\"k\":1,\"v\":1},\n{\"k\":2");
        assert_eq!((said.len(), said[0].1.is_ok()), (3, true));
        assert!(said[1].1.is_err() && said[2].1.as_ref().is_err_and(|why| why.contains("cut off")));
        assert!(rows("[{\"k\":1,\"v\":1}\n")[1].1.is_err());
    }
}
