//! Writes the rows of `COPY TO`.

use super::{ESCAPES, SIGNATURE, marked};
use crate::binary::put_column;
use crate::wire::Wire;
use bytes::BufMut as _;
use ebla_client::Error;
use ebla_pgtypes::Context;
use ebla_schema::Column;
use ebla_sql::{CopyFormat, CopyHeader, CopyOptions, Row};
use std::sync::Arc;

pub(crate) struct Writer<'a> {
    pub(super) options: &'a CopyOptions,
    columns: Arc<[Column]>,
    /// For each column.
    force_quote: Vec<bool>,
    has_begun: bool,
    /// The current value, behind its length.
    value: Vec<u8>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(options: &'a CopyOptions, columns: Arc<[Column]>) -> Result<Self, Error> {
        let force_quote = match &options.force_quote {
            Some(names) => marked(names, &columns)?,
            None => vec![true; columns.len()],
        };
        Ok(Self { options, columns, force_quote, has_begun: false, value: Vec::new() })
    }

    pub(super) fn header(&self, wire: &mut Wire) {
        if self.options.header == CopyHeader::Absent {
            return;
        }
        wire.send(b'd', |out| {
            for (place, column) in self.columns.iter().enumerate() {
                out.extend((place > 0).then_some(self.options.delimiter));
                self.put_text(out, column.name.as_bytes(), false);
            }
            out.push(b'\n');
        });
    }

    pub(super) fn row(&mut self, out: &mut Vec<u8>, row: &Row, context: &Context) -> Result<(), Error> {
        if self.options.format == CopyFormat::Binary {
            self.put_count(out, row.len() as u16);
            let mut values = row.iter().zip(&*self.columns);
            return values.try_for_each(|(value, column)| put_column(out, value, column, true, context));
        }
        for (place, (value, column)) in row.iter().zip(&*self.columns).enumerate() {
            out.extend((place > 0).then_some(self.options.delimiter));
            if value.is_null() {
                out.extend(self.options.null.as_bytes());
            } else {
                self.value.clear();
                put_column(&mut self.value, value, column, false, context)?;
                self.put_text(out, &self.value[size_of::<u32>()..], self.force_quote[place]);
            }
        }
        out.push(b'\n');
        Ok(())
    }

    pub(super) fn trailer(&mut self, wire: &mut Wire) {
        if self.options.format == CopyFormat::Binary {
            wire.send(b'd', |out| self.put_count(out, u16::MAX));
        }
    }

    /// Drivers expect the header in the message of the first row. It has no flags and no extension.
    fn put_count(&mut self, out: &mut Vec<u8>, count: u16) {
        if !std::mem::replace(&mut self.has_begun, true) {
            out.extend(SIGNATURE);
            out.put_u64(0);
        }
        out.put_u16(count);
    }

    fn put_text(&self, out: &mut Vec<u8>, text: &[u8], is_forced: bool) {
        let CopyOptions { format, delimiter, quote, escape, ref null, .. } = *self.options;
        if format == CopyFormat::Text {
            return text.iter().for_each(|&byte| match byte {
                ..b' ' if let Some((_, letter)) = ESCAPES.iter().find(|it| it.0 == byte) => {
                    out.extend([b'\\', *letter])
                }
                _ if byte == b'\\' || byte == delimiter => out.extend([b'\\', byte]),
                _ => out.push(byte),
            });
        }
        let is_ambiguous = text == null.as_bytes() || self.columns.len() == 1 && text == br"\.";
        if !is_forced
            && !is_ambiguous
            && !text.iter().any(|byte| [delimiter, quote, b'\n', b'\r'].contains(byte))
        {
            return out.extend(text);
        }
        out.push(quote);
        for &byte in text {
            out.extend((byte == quote || byte == escape).then_some(escape));
            out.push(byte);
        }
        out.push(quote);
    }
}
