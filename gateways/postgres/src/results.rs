//! The columns, rows and command tags of results.

use crate::binary::{put_column, size_of_type};
use crate::wire::{Body, Wire, malformed, put_text, refusal};
use bytes::BufMut as _;
use ebla_client::Error;
use ebla_pgtypes::objects::names::truncated;
use ebla_pgtypes::types::column_oid;
use ebla_schema::Column;
use ebla_sql::{Answer, Cursor, Row, Session};
use std::sync::Arc;

/// Text or binary: none for text, one for all values, or one for each.
#[derive(Default)]
pub(crate) struct Formats(Vec<u16>);

impl Formats {
    pub(crate) fn all(is_binary: bool) -> Self {
        Self(vec![is_binary.into()])
    }

    pub(crate) fn read(body: &mut Body<'_>, values: usize) -> Result<Self, Error> {
        let codes = body.list(Body::u16)?;
        if codes.iter().any(|code| *code > 1) {
            return Err(refusal("22023", "a format code is invalid: give 0 for text or 1 for binary"));
        }
        Some(codes).filter(|codes| codes.len() <= 1 || codes.len() == values).map(Self).ok_or_else(malformed)
    }

    pub(crate) fn is_binary(&self, place: usize) -> bool {
        self.0.get(place).or(self.0.first()) == Some(&1)
    }
}

pub(crate) fn describe_rows(wire: &mut Wire, columns: Option<&[Column]>, formats: &Formats) {
    let Some(columns) = columns else { return wire.send(b'n', |_| {}) };
    wire.send(b'T', |out| {
        out.put_u16(columns.len() as u16);
        for (place, column) in columns.iter().enumerate() {
            put_text(out, truncated(&column.name));
            out.put_u32(column.origin.relation);
            out.put_u16(column.origin.number);
            out.put_u32(column_oid(column));
            out.put_i16(size_of_type(&column.kind));
            out.put_i32(column.modifier.unwrap_or(-1));
            out.put_u16(formats.is_binary(place).into());
        }
    });
}

/// Sends a row of an answer.
pub(crate) fn send_row(
    wire: &mut Wire,
    session: &Session,
    answer: &mut Answer,
    row: &Row,
    formats: &Formats,
) -> Result<(), Error> {
    let columns = Arc::clone(&answer.columns);
    let context = session.context_of(answer);
    Answer::printing(row, || {
        wire.try_send(b'D', |out| {
            out.put_u16(row.len() as u16);
            for (place, (value, column)) in row.iter().zip(&*columns).enumerate() {
                put_column(out, value, column, formats.is_binary(place), context)?;
            }
            Ok(())
        })
    })
}

/// Sends all rows, or suspends after `rows_max` unless that is 0.
pub(crate) async fn send_rows(
    wire: &mut Wire,
    session: &Session,
    cursor: &mut Cursor,
    formats: &Formats,
    rows_max: u32,
) -> Result<(), Error> {
    let mut sent = 0;
    while let Some(row) = wire.attend(cursor.next_row()).await? {
        send_row(wire, session, &mut cursor.answer, &row, formats)?;
        sent += 1;
        if sent == u64::from(rows_max) {
            wire.send(b's', |_| {});
            return Ok(());
        }
        if wire.is_full() {
            wire.flush().await?;
        }
    }
    send_warnings(wire, session, &mut cursor.answer);
    let tag = match (cursor.answer.command, cursor.answer.changed) {
        ("SELECT", _) => format!("SELECT {sent}"),
        ("CREATE TABLE AS", Some(rows)) => format!("SELECT {rows}"),
        ("INSERT", Some(rows)) => format!("INSERT 0 {rows}"),
        (command, Some(rows)) => format!("{command} {rows}"),
        (command, None) => command.to_owned(),
    };
    complete(wire, &tag);
    Ok(())
}

pub(crate) fn send_warnings(wire: &mut Wire, session: &Session, answer: &mut Answer) {
    let notes = answer.summary().notes.into_iter().map(|note| refusal("01000", note));
    for warning in notes.chain(answer.warning.take()) {
        if session.setting("client_min_messages").as_deref() != Some("error") {
            wire.report("WARNING", &warning);
        }
    }
}

pub(crate) fn complete(wire: &mut Wire, tag: &str) {
    wire.send(b'C', |out| put_text(out, tag));
}
