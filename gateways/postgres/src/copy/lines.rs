//! Finds the lines of the text and CSV formats. All must end as the first one does, and `\.` ends the data.

use super::bad_format;
use bytes::{Buf as _, BytesMut};
use ebla_client::Error;
use ebla_sql::{CopyFormat, CopyOptions};

const END_MARKER: &[u8] = br"\.";

/// The longest sequence that has a meaning: the marker and two bytes.
const LOOKAHEAD: usize = 4;

pub(super) struct Lines<'a> {
    options: &'a CopyOptions,
    /// That of the current line. It counts the breaks within quotes, and the caller counts the others.
    pub(super) number: u64,
    ending: Option<&'static [u8]>,
    /// The bytes of the current line that it has passed.
    scanned: usize,
    is_quoted: bool,
    has_met_marker: bool,
}

impl<'a> Lines<'a> {
    pub(super) fn new(options: &'a CopyOptions) -> Self {
        Self { options, number: 1, ending: None, scanned: 0, is_quoted: false, has_met_marker: false }
    }

    /// Takes a line from the input, without its ending. None if it needs more input, or at the end.
    pub(super) fn next(
        &mut self,
        input: &mut BytesMut,
        is_finished: bool,
    ) -> Result<Option<BytesMut>, Error> {
        if self.has_met_marker {
            input.clear();
        }
        let CopyOptions { format, quote, escape, .. } = *self.options;
        let (is_csv, needed) = (format == CopyFormat::Csv, if is_finished { 1 } else { LOOKAHEAD });
        while let Some(rest) = input.get(self.scanned..).filter(|rest| rest.len() >= needed) {
            match *rest {
                [b'\\', b'.', ..]
                    if (!is_csv || self.scanned == 0) && self.is_marker(&rest[END_MARKER.len()..])? =>
                {
                    self.has_met_marker = true;
                    input.truncate(self.scanned);
                    break;
                }
                [b'\\', _, ..] if !is_csv => self.scanned += 1,
                [byte, next, ..] if self.is_quoted && byte == escape && (next == quote || next == escape) => {
                    self.scanned += 1
                }
                [byte, ..] if is_csv && byte == quote => self.is_quoted ^= true,
                [byte, ..] if self.is_quoted => {
                    self.number += u64::from(byte == self.ending.map_or(b'\r', |it| it[0]))
                }
                [b'\r' | b'\n', ..] => {
                    let ending = self.ending_at(rest)?;
                    let line = input.split_to(std::mem::take(&mut self.scanned));
                    input.advance(ending.len());
                    return Ok(Some(line));
                }
                _ => {
                    let special = if is_csv { quote } else { b'\\' };
                    self.scanned +=
                        memchr::memchr3(special, b'\r', b'\n', &rest[1..]).unwrap_or(rest.len() - 1);
                }
            }
            self.scanned += 1;
        }
        Ok(((is_finished || self.has_met_marker) && !input.is_empty()).then(|| input.split()))
    }

    fn ending_at(&mut self, rest: &[u8]) -> Result<&'static [u8], Error> {
        let found =
            [&b"\r\n"[..], b"\r"].into_iter().find(|ending| rest.starts_with(ending)).unwrap_or(b"\n");
        Some(*self.ending.get_or_insert(found)).filter(|ending| rest.starts_with(ending)).ok_or_else(|| {
            bad_format("a line break differs from the first one: quote or escape it, or end all lines alike")
        })
    }

    /// Whether `\.` before this rest is the marker. In CSV, it is data unless a line break follows.
    fn is_marker(&mut self, rest: &[u8]) -> Result<bool, Error> {
        let ends_line = match self.ending {
            Some(b"\r\n") => matches!(rest, [b'\r', b'\r' | b'\n', ..]),
            _ => matches!(rest, [b'\r' | b'\n', ..]),
        };
        match self.options.format {
            _ if ends_line => self.ending_at(rest).map(|_| true),
            CopyFormat::Csv => Ok(false),
            _ => Err(bad_format(r"no line break follows the end marker \.: write a backslash as \\")),
        }
    }
}
