//! Turns the data of `COPY FROM` into rows. A message may end anywhere in a row.

use super::fields::Fields;
use super::lines::Lines;
use super::{SIGNATURE, bad_format};
use crate::binary::{Room, text_of};
use crate::limits::{COPY_CHUNK_BYTES, COPY_CHUNK_ROWS, COPY_LINE_BYTES_MAX};
use crate::wire::{Body, refusal};
use bytes::{Buf as _, BytesMut};
use ebla_client::Error;
use ebla_pgtypes::types::column_oid;
use ebla_schema::Column;
use ebla_sql::{CopyFormat, CopyHeader, CopyLine, CopyOptions};

pub(super) type Values = Vec<Option<String>>;

pub(super) struct Reader<'a> {
    options: &'a CopyOptions,
    columns: Vec<Column>,
    lines: Lines<'a>,
    fields: Fields<'a>,
    /// It begins with the next row.
    input: BytesMut,
    awaits_header: bool,
    /// Whether no more input comes.
    is_finished: bool,
    /// The rows of the next chunk, and their memory.
    rows: Vec<CopyLine>,
    bytes: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(options: &'a CopyOptions, columns: Vec<Column>) -> Result<Self, Error> {
        Ok(Self {
            options,
            lines: Lines::new(options),
            fields: Fields::new(options, &columns)?,
            columns,
            input: BytesMut::new(),
            awaits_header: options.header != CopyHeader::Absent || options.format == CopyFormat::Binary,
            is_finished: false,
            rows: Vec::new(),
            bytes: 0,
        })
    }

    pub(super) fn push(&mut self, data: &[u8]) {
        self.input.extend_from_slice(data);
    }

    pub(super) fn finish(&mut self) {
        self.is_finished = true;
    }

    /// Ends the next chunk with an error.
    pub(super) fn fail(&mut self, error: Error) {
        self.rows.push(CopyLine { number: self.lines.number, values: Err(error) });
        self.bytes = COPY_CHUNK_BYTES;
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.input.len() + self.bytes
    }

    /// None if it needs more input. Empty at the end.
    pub(super) fn chunk(&mut self) -> Option<Vec<CopyLine>> {
        while self.rows.len() < COPY_CHUNK_ROWS && self.bytes < COPY_CHUNK_BYTES {
            match if self.options.format == CopyFormat::Binary { self.tuple() } else { self.line() } {
                Ok(Some(values)) => {
                    self.bytes +=
                        size_of_val(&*values) + values.iter().flatten().map(String::len).sum::<usize>();
                    self.rows.push(CopyLine { number: self.lines.number, values: Ok(values) });
                    self.lines.number += 1;
                }
                Ok(None) if self.input.len() > COPY_LINE_BYTES_MAX => self.fail(refusal(
                    "54000",
                    format!("a row has at most {COPY_LINE_BYTES_MAX} bytes: check the format and the quotes"),
                )),
                Ok(None) if !self.is_finished => return None,
                Ok(None) if self.input.is_empty() && !self.awaits_header => break,
                Ok(None) => self.fail(bad_format("the binary data is incomplete: send all of it")),
                Err(error) => self.fail(error),
            }
        }
        self.bytes = 0;
        Some(std::mem::take(&mut self.rows))
    }

    fn line(&mut self) -> Result<Option<Values>, Error> {
        let line = self.lines.next(&mut self.input, self.is_finished)?;
        if !self.awaits_header || line.is_none() && !self.is_finished {
            return line.map(|line| self.fields.values(&line)).transpose();
        }
        if self.options.header == CopyHeader::Match {
            let names = self.fields.split(&line.unwrap_or_default())?;
            if !names.iter().map(Option::as_ref).eq(self.columns.iter().map(|column| Some(&column.name))) {
                return Err(bad_format("the header differs from the columns: list them in its order"));
            }
        }
        self.lines.number += 1;
        self.awaits_header = false;
        self.line()
    }

    /// Tells whether the header of the binary format has passed.
    fn skip_header(&mut self) -> Result<bool, Error> {
        let mut body = Body(&self.input);
        if self.awaits_header
            && let (Ok(signature), Ok(flags), Ok(extension)) = (body.take(), body.u32(), body.u32())
        {
            // The upper flags change the format.
            if signature != *SIGNATURE || flags >> 16 != 0 {
                return Err(bad_format("the data lacks the header of the binary format: check FORMAT"));
            }
            if let Some(rest) = body.0.len().checked_sub(extension as usize) {
                self.input.advance(self.input.len() - rest);
                self.awaits_header = false;
            }
        }
        Ok(!self.awaits_header)
    }

    fn tuple(&mut self) -> Result<Option<Values>, Error> {
        let (true, mut body) = (self.skip_header()?, Body(&self.input)) else { return Ok(None) };
        match body.u16() {
            Ok(count) if usize::from(count) == self.columns.len() => {}
            Ok(u16::MAX) if !body.0.is_empty() => {
                return Err(bad_format("data follows the trailer: remove it"));
            }
            Ok(u16::MAX) | Err(_) => {
                self.input.truncate(if self.is_finished { 0 } else { usize::MAX });
                return Ok(None);
            }
            Ok(_) => {
                return Err(bad_format("a row has the wrong number of values: give one for each column"));
            }
        }
        let Ok(raw) = self.columns.iter().map(|_| body.value()).collect::<Result<Vec<_>, _>>() else {
            return Ok(None);
        };
        let mut room = Room::default();
        let texts = raw.into_iter().zip(&self.columns).map(|(value, column)| {
            let text = value.map(|bytes| room.admit(text_of(bytes, column_oid(column))?));
            text.transpose().map_err(|error| error.context(format!("column {}", column.name)))
        });
        let (values, rest) = (texts.collect::<Result<_, _>>()?, body.0.len());
        self.input.advance(self.input.len() - rest);
        Ok(Some(values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_schema::Type;
    use ebla_sql::Command;
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::{Config, RngSeed};

    fn read(options: &str, data: &[u8], step: usize) -> Vec<(u64, Option<Values>)> {
        let statements = ebla_sql::parse(&format!("COPY t FROM STDIN {options}")).unwrap();
        let Command::CopyFrom { options, .. } = statements[0].command() else { panic!("it is no COPY") };
        let mut reader = Reader::new(options, vec![Column::new("a", Type::Text)]).unwrap();
        let early = data.chunks(step).find_map(|message| {
            reader.push(message);
            reader.chunk()
        });
        reader.finish();
        early
            .or_else(|| reader.chunk())
            .unwrap()
            .into_iter()
            .map(|line| (line.number, line.values.ok()))
            .collect()
    }

    proptest! {
        #![proptest_config(Config { cases: 2_000, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn lines_do_not_depend_on_where_messages_end(
            options in select(&["", "HEADER", "CSV", "CSV HEADER", r"CSV ESCAPE '\'"][..]),
            data in prop::collection::vec(select(&b"aax1N\\\\..\"\",\t\r\n\n\xff"[..]), 0..16),
        ) {
            prop_assert_eq!(read(options, &data, 1), read(options, &data, 100));
        }

        #[test]
        fn nor_do_tuples(parts in prop::collection::vec(select(vec![[0, 0], [0, 1], [0, 2], [255, 255], *b"ab"]), 0..12)) {
            let data = [&SIGNATURE[..], &[0; 8], &[0, 1], parts.as_flattened()].concat();
            prop_assert_eq!(read("BINARY", &data, 1), read("BINARY", &data, 100));
        }
    }
}
