//! Loads a wide table from lines of JSON, as `ebla export` prints them. A line is one write.
//!
//! Unless the load may replace cells, the leader refuses a line that would. A cell with a time must not change the
//! cell of that time, and one without must not change the newest.

use super::existing::cannot_compare;
use super::{Account, Object, Shape, Source, json_lines};
use crate::cli::{Load, LoadFormat};
use crate::exit::Failure;
use crate::operations::cells::{Columns, refuse};
use anyhow::Context as _;
use bytes::Bytes;
use ebla_client::Reason;
use ebla_wide::limits::VALUE_BYTES_MAX;
use ebla_wide::{RowWrite, Time, WideTable};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _};
use tokio::sync::mpsc;

/// Longest line: the longest value with each byte as a JSON escape, and the rest of its row.
const LINE_BYTES_MAX: u64 = 7 * VALUE_BYTES_MAX as u64;

/// Lines that are written at once, and their bytes.
const BATCH_LINES: usize = 10_000;
const BATCH_BYTES: usize = 8 << 20;

/// The fields of a cell, and those that mark its encoding.
const CELL_FIELDS: [&str; 6] = ["column", "value", "time_us", "escaped", "hex", "encoded"];

/// The fields of a line.
const ROW_FIELDS: [&str; 6] = ["key", "cells", "ts", "escaped", "hex", "encoded"];

/// The next step after a file or a line of another form.
const FORM: &str = r#"give lines such as {"key":"ada","cells":[{"column":"info:city","value":"Uruk"}]}"#;

/// A line that is not empty.
struct Line {
    number: u64,
    bytes: usize,
    /// Or why the line is rejected.
    row: Result<Row, String>,
}

struct Row {
    key: Bytes,
    cells: Vec<Cell>,
}

struct Cell {
    family: String,
    qualifier: Bytes,
    time_us: Option<i64>,
    value: Bytes,
}

/// Refuses the formats and options that are for other tables.
pub fn check(args: &Load, shape: &Shape) -> anyhow::Result<()> {
    if matches!(shape.format(), LoadFormat::Csv | LoadFormat::Tsv) {
        return Err(Failure::usage(format!("a wide table loads only JSON Lines: {FORM}")).into());
    }
    let names_fields = args.key_field.is_some() || args.value_field.is_some();
    refuse(
        "--key-field, --value-field, --encoding or --ack",
        names_fields || args.encoding.is_some() || args.ack.ack.is_some(),
    )
}

/// Loads a file. Without a table it only checks the form of the lines.
pub async fn load(table: Option<&WideTable>, file: Source, account: &mut Account) -> anyhow::Result<()> {
    let (sender, mut batches) = mpsc::channel(1);
    let reading = tokio::task::spawn_blocking(move || read(file, &sender));
    while let Some(batch) = batches.recv().await {
        write(table, batch, account).await?;
        account.show();
    }
    reading.await?.context("cannot read the file")
}

/// Sends the lines of a file in batches, until the file ends or the receiver is gone.
fn read(file: Source, batches: &mpsc::Sender<Vec<Line>>) -> io::Result<()> {
    let mut input = BufReader::new(json_lines(file)?);
    let (mut batch, mut batch_bytes, mut text) = (Vec::new(), 0, Vec::new());
    for number in 1.. {
        text.clear();
        let bytes = input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut text)?;
        if number == 1 && text.trim_ascii_start().starts_with(b"[") {
            let hint =
                "it is a JSON array, and a wide table loads only JSON Lines: convert it with `jq -c '.[]'`";
            return Err(io::Error::new(ErrorKind::InvalidData, hint));
        }
        if bytes as u64 == LINE_BYTES_MAX {
            let hint = format!("line {number} has more than {LINE_BYTES_MAX} bytes: split it");
            return Err(io::Error::new(ErrorKind::InvalidData, hint));
        }
        batch.extend(row(text.trim_ascii()).transpose().map(|row| Line { number, bytes, row }));
        batch_bytes += bytes;
        if bytes == 0 || batch.len() >= BATCH_LINES || batch_bytes >= BATCH_BYTES {
            batch_bytes = 0;
            if batches.blocking_send(std::mem::take(&mut batch)).is_err() || bytes == 0 {
                break;
            }
        }
    }
    Ok(())
}

/// Writes a batch and counts its lines. The error is that of the first line that is neither written nor rejected.
async fn write(table: Option<&WideTable>, batch: Vec<Line>, account: &mut Account) -> anyhow::Result<()> {
    let (mut lines, mut writes) = (Vec::new(), Vec::new());
    for Line { number, bytes, row } in batch {
        match row {
            Ok(Row { key, cells }) => {
                let mut write = RowWrite::with_capacity(key, bytes);
                for Cell { family, qualifier, time_us, value } in cells {
                    write.set(&family, &qualifier, time_us.map_or(Time::Server, Time::Exact), &value);
                }
                lines.push((number, bytes));
                writes.push(if account.replaces { write } else { write.unless_replacing() });
            }
            Err(why) => account.reject(number, &why),
        }
    }
    let Some(table) = table else {
        lines.into_iter().for_each(|(_, bytes)| account.take(bytes));
        return Ok(());
    };
    let results = table.write_all(writes).await;
    // An unknown family has the same reason as a dropped table.
    if results
        .iter()
        .any(|result| result.as_ref().is_err_and(|error| error.reason() == Reason::TableNotFound))
    {
        table.families().await?;
    }
    let mut ended = Ok(());
    for ((number, bytes), result) in lines.into_iter().zip(results) {
        match result {
            Ok(()) => account.take(bytes),
            Err(error) if matches!(error.reason(), Reason::BadRequest | Reason::TableNotFound) => {
                account.reject(number, error.message());
            }
            Err(error) if ended.is_ok() => {
                let error = if account.replaces { error } else { cannot_compare(error) };
                ended = Err(error).context(format!("line {number} could not be written"))
            }
            Err(_) => {}
        }
    }
    ended
}

/// None for an empty line.
fn row(line: &[u8]) -> Result<Option<Row>, String> {
    if line.is_empty() {
        return Ok(None);
    }
    let row: Object<'_> =
        serde_json::from_slice(line).map_err(|error| format!("it is no JSON object ({error}): {FORM}"))?;
    let cells = row.get("cells").and_then(|cells| serde_json::from_str::<Vec<Object<'_>>>(cells).ok());
    let cells = cells.ok_or_else(|| format!("it has no list of objects \"cells\": {FORM}"))?;
    if let Some(name) = row.names().find(|name| !ROW_FIELDS.contains(name)) {
        return Err(format!("it has the unknown field {name:?}: {FORM}"));
    }
    Ok(Some(Row { key: row.bytes("key")?.into(), cells: cells.iter().map(cell).collect::<Result<_, _>>()? }))
}

fn cell(cell: &Object<'_>) -> Result<Cell, String> {
    if let Some(name) = cell.names().find(|name| !CELL_FIELDS.contains(name)) {
        return Err(format!("a cell has the unknown field {name:?}: give column, value and time_us"));
    }
    let Columns { family, qualifier } = Columns::parse(&cell.bytes("column")?);
    let qualifier = qualifier.ok_or("a column has no colon: give FAMILY:QUALIFIER")?;
    let time_us = match cell.get("time_us").map(|time| time.trim_matches('"')) {
        None | Some("null") => None,
        Some(time) => {
            Some(time.parse().map_err(|_| "a time_us is no whole number: give microseconds since 1970")?)
        }
    };
    Ok(Cell { family, qualifier, time_us, value: cell.bytes("value")?.into() })
}
