//! Cells of wide tables, as commands and HTTP name, select and show them.

use crate::exit::Failure;
use crate::output::{CellObject, Marks, Notation};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, Shape};
use ebla_files::is_bucket;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::non_empty;
use ebla_wide::{Cell, Filter, Mutation, Piece, ReadRows, RowScan, WideClient as _, WideTable};
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use schemars::JsonSchema;
use serde::Serialize;

/// Cells in one line, and their bytes at which it ends. `ebla load` writes a line atomically.
const LINE_CELLS_MAX: usize = 1_000;
const LINE_BYTES: usize = 512 << 10;

/// The table, if it is wide. Otherwise options for cells are refused. So is a bucket.
pub async fn wide_table(client: &Client, name: &str, names_cells: bool) -> anyhow::Result<Option<WideTable>> {
    match client.shape(name).await? {
        Shape::Dialect if is_bucket(&*client.internal().cached_table(name).await?) => {
            let hint = format!(
                "table {name:?} is a bucket and has no rows: use `ebla file`, or /v1/tables/{name}/files in HTTP"
            );
            Err(Error::new(Reason::WrongShape, hint).into())
        }
        Shape::Dialect => Ok(super::redis::refuse(client, name).await.map(|()| Some(client.wide(name)))?),
        _ if names_cells => {
            Err(Failure::usage(format!("table {name:?} is not wide: leave columns and versions out")).into())
        }
        _ => Ok(None),
    }
}

/// Refuses options that are for other shapes.
pub fn refuse(options: &str, are_given: bool) -> anyhow::Result<()> {
    if are_given {
        Err(Failure::usage(format!("a wide table does not support {options}: leave that out")).into())
    } else {
        Ok(())
    }
}

/// `FAMILY:QUALIFIER`, or all columns of `FAMILY`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Columns {
    pub family: String,
    pub qualifier: Option<Bytes>,
}

impl Columns {
    pub fn parse(name: &[u8]) -> Self {
        let mut parts = name.splitn(2, |byte| *byte == b':');
        let family = String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
        Self { family, qualifier: parts.next().map(Bytes::copy_from_slice) }
    }

    /// Family and qualifier, where one column is needed.
    pub fn one(columns: Option<Self>) -> anyhow::Result<(String, Bytes)> {
        let one = columns.and_then(|columns| Some((columns.family, columns.qualifier?)));
        Ok(one.ok_or_else(|| {
            Failure::usage(
                "a wide row has many values: name one with --column FAMILY:QUALIFIER, or ?column= in HTTP",
            )
        })?)
    }
}

/// Deletes these columns, or with none the row.
pub fn deletes(columns: Vec<Columns>) -> Vec<Mutation> {
    let row = columns.is_empty().then_some(Mutation::DeleteRow);
    let delete = |Columns { family, qualifier }| match qualifier {
        Some(qualifier) => Mutation::delete(family, qualifier),
        None => Mutation::DeleteFamily(family),
    };
    columns.into_iter().map(delete).chain(row).collect()
}

/// The newest `versions` of these columns, or with none of all. With `keys_only`, one empty cell stands for them.
pub fn filter(mut columns: Vec<Columns>, versions: Option<u32>, keys_only: bool) -> Filter {
    // An interleave would give a cell once for each name that covers it. A whole family sorts first.
    columns.sort();
    columns.dedup_by(|later, earlier| {
        later == earlier || later.family == earlier.family && earlier.qualifier.is_none()
    });
    let named = |Columns { family, qualifier }| match qualifier {
        Some(qualifier) => Filter::column(family, qualifier),
        None => Filter::family(family),
    };
    let named = (!columns.is_empty()).then(|| Filter::Interleave(columns.into_iter().map(named).collect()));
    let first = keys_only.then(|| Filter::Chain(vec![Filter::CellsPerRow(1), Filter::StripValue]));
    Filter::Chain([named, versions.map(Filter::CellsPerColumn), first].into_iter().flatten().collect())
}

/// The rows within all three bounds. An empty one is no bound.
pub fn rows(from: Bytes, to: Bytes, prefix: Bytes) -> ReadRows {
    let range =
        KeyRange::new(from, non_empty(to)).ok().and_then(|range| range.intersect(&KeyRange::prefix(prefix)));
    range.map_or_else(ReadRows::default, |range| {
        ReadRows::default().range(range.start().clone(), range.end().cloned())
    })
}

/// Begins a scan, at a timestamp if one is given.
pub fn scan(table: &WideTable, read: ReadRows, at: Option<Hlc>) -> Result<RowScan, Error> {
    table.scan(at.into_iter().fold(read, ReadRows::at))
}

/// A row, or a part of a long one.
pub struct Line {
    pub key: Bytes,
    pub cells: Vec<Cell>,
    /// When it was read.
    pub ts: Hlc,
}

/// The rows of a scan as lines of bounded length.
pub fn lines(scan: RowScan) -> BoxStream<'static, Result<Line, Error>> {
    let next = |mut scan: RowScan| async {
        let (key, mut cells) = match scan.next_piece().await? {
            None => return Ok(None),
            Some(Piece::Cells(row, _)) => (row.key, row.cells.into_iter().peekable()),
            Some(Piece::Reset) => {
                let hint =
                    "the scan outlasted the table's retention within a row: raise it with `ebla table set`";
                return Err(Error::new(Reason::TimestampOutOfRange, hint));
            }
            Some(_) => (Bytes::new(), Vec::new().into_iter().peekable()),
        };
        let ts = scan.timestamp().unwrap_or(Hlc::MIN);
        let lines = std::iter::from_fn(move || {
            let (mut line, mut bytes) = (vec![cells.next()?], 0);
            while let Some(cell) =
                cells.next_if(|cell| line.len() < LINE_CELLS_MAX && bytes + cell_bytes(cell) <= LINE_BYTES)
            {
                bytes += cell_bytes(&cell);
                line.push(cell);
            }
            Some(Ok(Line { key: key.clone(), cells: line, ts }))
        });
        Ok(Some((stream::iter(lines), scan)))
    };
    stream::try_unfold(scan, next).try_flatten().boxed()
}

pub fn cell_bytes(cell: &Cell) -> usize {
    cell.qualifier.len() + cell.value.len()
}

/// A row of a wide table.
#[derive(Serialize, JsonSchema)]
pub struct WideRow {
    key: String,
    cells: Vec<CellObject>,
    #[serde(flatten)]
    marks: Marks,
}

impl WideRow {
    pub fn new(notation: Notation, key: &[u8], cells: &[Cell]) -> Self {
        let ([key], marks) = notation.texts([("key", key)]);
        Self { key, cells: cells.iter().map(|cell| notation.wide_cell(cell)).collect(), marks }
    }
}

pub fn no_row(notation: Notation, table: &WideTable, key: &[u8], names_columns: bool) -> anyhow::Error {
    let what = if names_columns { "such cell in the row" } else { "key" };
    Failure::key_not_found(format!("there is no {what} {:?} in table {:?}", notation.text(key), table.name()))
        .into()
}
