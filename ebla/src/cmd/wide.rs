//! What `get`, `range`, `export`, `set`, `add`, `delete` and `delete-range` do on a wide table.

use super::{key_bounds, output};
use crate::cli::{
    Ack, Add, Delete, DeleteRange, Export, ExportFormat, Get, Global, Keys, OneCell, Range, Set,
};
use crate::exit::Failure;
use crate::operations::cells::{self, Columns, Line, WideRow, deletes, filter, lines, no_row, refuse, scan};
use crate::operations::rows::{Added, Written, timestamp};
use crate::output::{Field, Format, Output, argument_bytes};
use anyhow::Context as _;
use bytes::Bytes;
use ebla_client::{Client, Error, Hlc};
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::non_empty;
use ebla_wide::{Cell, Mutation, ReadRows, RowScan, Time, WideTable};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;

pub use crate::operations::cells::wide_table as table;

pub async fn get(
    global: &Global,
    client: &Client,
    table: &WideTable,
    args: &Get,
) -> anyhow::Result<ExitCode> {
    refuse(
        "--bounded, --session or --merged",
        args.bounded.is_some() || args.session.is_some() || args.merged.is_some(),
    )?;
    let (mut out, columns) = (output(global), columns(global, &args.cells.column));
    let (key, is_raw) = (out.argument(&args.row.key), args.raw || args.out.is_some());
    if is_raw {
        Columns::one(columns.first().filter(|_| columns.len() == 1).cloned())?;
    }
    let read = ReadRows::default().key(key.clone()).filter(filter(
        columns,
        if is_raw { Some(1) } else { args.cells.versions },
        false,
    ));
    let mut lines = lines(scan(table, read, timestamp(client, table.name(), args.at).await?)?);
    let row =
        lines.try_next().await?.ok_or_else(|| no_row(*out, table, &key, !args.cells.column.is_empty()))?;
    let value = &row.cells[0].value;
    if args.prints_bytes() {
        out.bytes(value)?;
    } else if let Some(path) = &args.out {
        std::fs::write(path, value).with_context(|| format!("cannot write {}", path.display()))?;
        out.one_of_programs(
            &out.object(vec![("key", Field::Bytes(&key)), ("bytes", Field::Other(value.len().into()))]),
        )?;
    } else {
        print_row(row, lines, out).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints one row while it arrives. In JSON it is one object of any length.
async fn print_row(
    first: Line,
    rest: impl Stream<Item = Result<Line, Error>> + Unpin,
    mut out: Output,
) -> anyhow::Result<()> {
    const CELLS: &str = "\"cells\":[";
    let empty = serde_json::to_string(&WideRow::new(*out, &first.key, &[]))?;
    let (before, after) = empty.split_once(CELLS).context("a row is printed with its cells")?;
    let (mut between, separator, end) = match out.is_table() {
        true => (String::new(), "\n", "\n".to_owned()),
        false => (format!("{before}{CELLS}"), ",", format!("{after}\n")),
    };
    let mut lines = stream::iter([Ok(first)]).chain(rest);
    while let Some(Line { cells, .. }) = lines.try_next().await? {
        let text = |cell| match out.is_table() {
            true => Ok(cell_line(&out, cell)),
            false => serde_json::to_string(&out.wide_cell(cell)),
        };
        let texts: Vec<_> = cells.iter().map(text).collect::<Result<_, _>>()?;
        out.part(&(std::mem::replace(&mut between, separator.to_owned()) + &texts.join(separator)))?;
    }
    out.part(&end)
}

pub async fn range(
    global: &Global,
    client: &Client,
    table: &WideTable,
    args: &Range,
) -> anyhow::Result<ExitCode> {
    refuse("--merged or --after", args.merged.is_some() || args.after.is_some())?;
    let filter =
        filter(columns(global, &args.cells.column), args.cells.versions, args.keys_only || args.count);
    let read = rows(global, &args.keys).filter(filter).limit(args.limit.unwrap_or(u64::MAX));
    let read = if args.reverse { read.reversed() } else { read };
    let (mut out, mut scan) =
        (output(global), scan(table, read, timestamp(client, table.name(), args.at).await?)?);
    if args.count {
        while scan.next_piece().await?.is_some() {}
        let count = scan.stats().rows_returned;
        out.one(&json!({ "count": count }), || count.to_string())?;
    } else if args.keys_only {
        while let Some(row) = scan.next_row().await? {
            let line = out.text(&row.key);
            out.stream(&out.object(vec![("key", Field::Bytes(&row.key))]), || line)?;
        }
        out.end_stream()?;
    } else {
        print(scan, out).await?;
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn export(
    global: &Global,
    table: &WideTable,
    args: &Export,
    at: Option<Hlc>,
) -> anyhow::Result<ExitCode> {
    refuse("other formats than jsonl", args.format != ExportFormat::Jsonl)?;
    print(scan(table, rows(global, &args.keys), at)?, Output::new(Format::Jsonl, false)).await?;
    Ok(ExitCode::SUCCESS)
}

/// Prints rows as they arrive. A long row takes several objects.
async fn print(scan: RowScan, mut out: Output) -> anyhow::Result<()> {
    let mut lines = lines(scan);
    while let Some(Line { key, cells, .. }) = lines.try_next().await? {
        if out.is_table() {
            let lines: Vec<_> =
                cells.iter().map(|cell| format!("{}\t{}", out.text(&key), cell_line(&out, cell))).collect();
            out.stream(&(), || lines.join("\n"))?;
        } else {
            out.stream(&WideRow::new(*out, &key, &cells), String::new)?;
        }
    }
    out.end_stream()
}

pub async fn set(global: &Global, table: &WideTable, args: &Set, value: Bytes) -> anyhow::Result<ExitCode> {
    let has_condition = args.if_absent || args.unchanged.condition(global.hex).is_some();
    refuse("--ttl or conditions", has_condition || args.ttl.is_some())?;
    let (mut out, (family, qualifier)) = (writing(global, args.ack)?, one_column(global, &args.cell)?);
    let set =
        Mutation::Set { family, qualifier, time: args.cell.time_us.map_or(Time::Server, Time::Exact), value };
    let ts = table.mutate(out.argument(&args.row.key), vec![set]).await?;
    committed(&mut out, ts)
}

pub async fn add(global: &Global, table: &WideTable, args: &Add) -> anyhow::Result<ExitCode> {
    refuse("--ttl", args.ttl.is_some())?;
    let (mut out, (family, qualifier)) = (writing(global, args.ack)?, one_column(global, &args.cell)?);
    let key = out.argument(&args.row.key);
    if let Some(time) = args.cell.time_us.map(Time::Exact) {
        let add = Mutation::Aggregate { family, qualifier, time, input: args.delta };
        return committed(&mut out, table.mutate(key, vec![add]).await?);
    }
    let (sum, ts) = table.increment(key, family, qualifier, args.delta).await?;
    out.one(&Added::to_cell(Some(sum), ts), || sum.to_string())?;
    Ok(ExitCode::SUCCESS)
}

pub async fn delete(global: &Global, table: &WideTable, args: &Delete) -> anyhow::Result<ExitCode> {
    refuse("conditions", args.unchanged.condition(global.hex).is_some())?;
    let mut out = writing(global, args.ack)?;
    let ts = table.mutate(out.argument(&args.row.key), deletes(columns(global, &args.column))).await?;
    committed(&mut out, ts)
}

pub async fn delete_range(
    global: &Global,
    client: &Client,
    table: &WideTable,
    args: &DeleteRange,
) -> anyhow::Result<ExitCode> {
    let mut out = writing(global, args.ack)?;
    let (from, to) = (out.argument(&args.from), non_empty(out.argument(&args.to)));
    if KeyRange::asked(from.clone(), to.clone()).is_err() {
        return Err(Failure::usage("the range ends before its start: swap its keys").into());
    }
    table.delete_range(from, to).await?;
    committed(&mut out, client.now(&args.table).await?)
}

fn committed(out: &mut Output, ts: Hlc) -> anyhow::Result<ExitCode> {
    out.one(&Written::from(ts), || format!("committed at {}", ts.0))?;
    Ok(ExitCode::SUCCESS)
}

/// Writes share their commits, so all have the table's level.
fn writing(global: &Global, ack: Ack) -> anyhow::Result<Output> {
    refuse("--ack", ack.ack.is_some()).map(|()| output(global))
}

fn rows(global: &Global, keys: &Keys) -> ReadRows {
    let (from, to, prefix) = key_bounds(keys, global);
    cells::rows(from, to, prefix)
}

fn columns(global: &Global, names: &[OsString]) -> Vec<Columns> {
    let column = |name: &OsString| {
        let Columns { family, qualifier } = Columns::parse(name.as_bytes());
        Columns {
            family,
            qualifier: qualifier.map(|name| argument_bytes(OsStr::from_bytes(&name), global.hex)),
        }
    };
    names.iter().map(column).collect()
}

fn one_column(global: &Global, cell: &OneCell) -> anyhow::Result<(String, Bytes)> {
    Columns::one(columns(global, cell.column.as_slice()).pop())
}

/// A cell on one line: column, time and value, with tabs between them.
fn cell_line(out: &Output, cell: &Cell) -> String {
    format!(
        "{}:{}\t{}\t{}",
        cell.family,
        out.text(&cell.qualifier),
        cell.time_us,
        out.fit(out.cell_text(&cell.value))
    )
}
