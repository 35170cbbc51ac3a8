//! Splits a line of the text or the CSV format into its values.

use super::reader::Values;
use super::{ESCAPES, bad_format, marked};
use crate::wire::utf8;
use ebla_client::Error;
use ebla_schema::Column;
use ebla_sql::{CopyFormat, CopyOptions};

pub(super) struct Fields<'a> {
    options: &'a CopyOptions,
    /// For each column.
    force_null: Vec<bool>,
    force_not_null: Vec<bool>,
    /// The current value.
    value: Vec<u8>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(options: &'a CopyOptions, columns: &[Column]) -> Result<Self, Error> {
        let (force_null, force_not_null) =
            (marked(&options.force_null, columns)?, marked(&options.force_not_null, columns)?);
        Ok(Self { options, force_null, force_not_null, value: Vec::new() })
    }

    /// As [`Self::split`], with the options of the columns.
    pub(super) fn values(&mut self, line: &[u8]) -> Result<Values, Error> {
        let (mut values, null) = (self.split(line)?, &self.options.null);
        for (place, value) in values.iter_mut().enumerate() {
            match value {
                None if self.force_not_null[place] => *value = Some(null.clone()),
                Some(text) if self.force_null[place] && text == null => *value = None,
                _ => {}
            }
        }
        Ok(values)
    }

    /// At most one for each column. A value is NULL if it is spelled exactly so, before quotes and escapes.
    pub(super) fn split(&mut self, line: &[u8]) -> Result<Values, Error> {
        let (text, width) = (utf8(line)?, self.force_null.len());
        let (mut rest, mut values, mut has_more) = (line, Vec::with_capacity(width), false);
        loop {
            let start = line.len() - rest.len();
            self.value.clear();
            let spelled = if self.options.format == CopyFormat::Csv {
                self.unquote(&mut rest)?
            } else {
                self.unescape(&mut rest)
            };
            let is_null = spelled == self.options.null.as_bytes();
            // Each quote or escape shortens a value. Without one, it is a part of the line, which is checked.
            let plain =
                text.get(start..start + spelled.len()).filter(|plain| plain.len() == self.value.len());
            let value = if is_null { None } else { Some(plain.map_or_else(|| utf8(&self.value), Ok)?) };
            if values.len() < width {
                values.push(value.map(str::to_owned))
            } else {
                has_more = true
            }
            if rest.split_off_first().is_none() {
                break;
            }
        }
        if !has_more {
            return Ok(values);
        }
        Err(bad_format("the line has more values than columns: check the delimiter and the list of columns"))
    }

    /// Copies the bytes before the delimiter or the `special` byte at once. Gives `rest` as it was.
    fn take_plain<'l>(&mut self, rest: &mut &'l [u8], special: u8) -> &'l [u8] {
        let count = memchr::memchr2(special, self.options.delimiter, rest).unwrap_or(rest.len());
        self.value.extend_from_slice(&rest[..count]);
        std::mem::replace(rest, &rest[count..])
    }

    /// Reads up to the delimiter, and gives what it has read.
    fn unescape<'l>(&mut self, rest: &mut &'l [u8]) -> &'l [u8] {
        let whole = self.take_plain(rest, b'\\');
        loop {
            let (byte, length) = match **rest {
                [b'\\', b'0'..=b'7', ..] => number(rest, 1, 8),
                [b'\\', b'x', digit, ..] if digit.is_ascii_hexdigit() => number(rest, 2, 16),
                [b'\\', letter, ..] => {
                    (ESCAPES.iter().find(|it| it.1 == letter).map_or(letter, |it| it.0), 2)
                }
                // A backslash at the end of the data means nothing.
                [b'\\'] => return &whole[..whole.len() - std::mem::take(rest).len()],
                [byte, ..] if byte != self.options.delimiter => (byte, 1),
                _ => return &whole[..whole.len() - rest.len()],
            };
            self.value.push(byte);
            *rest = &rest[length..];
        }
    }

    /// The same in CSV, where quotes may begin and end anywhere in a value.
    fn unquote<'l>(&mut self, rest: &mut &'l [u8]) -> Result<&'l [u8], Error> {
        let CopyOptions { delimiter, quote, escape, .. } = *self.options;
        let (whole, mut is_quoted) = (self.take_plain(rest, quote), false);
        loop {
            match **rest {
                [] if is_quoted => {
                    return Err(bad_format("a quote is not closed: close it, or check QUOTE and ESCAPE"));
                }
                [byte, next, ..] if is_quoted && byte == escape && (next == quote || next == escape) => {
                    self.value.push(next);
                    *rest = &rest[1..];
                }
                [byte, ..] if byte == quote => is_quoted ^= true,
                [byte, ..] if is_quoted || byte != delimiter => self.value.push(byte),
                _ => return Ok(&whole[..whole.len() - rest.len()]),
            }
            *rest = &rest[1..];
        }
    }
}

/// The byte of an escape whose digits begin at `start`, and its length, which is at most 4.
fn number(escape: &[u8], start: usize, radix: u32) -> (u8, usize) {
    let digits = escape.iter().take(4).skip(start).map_while(|byte| char::from(*byte).to_digit(radix));
    digits.fold((0, start), |(value, length), digit| ((u32::from(value) * radix + digit) as u8, length + 1))
}
