//! What the routes for rows do on a wide table.

use super::answers::Answer;
use super::api::Call;
use super::conditions::{Conditions, Judge};
use super::limits::{ROW_BYTES_MAX, ROW_CELLS_MAX};
use super::lines::{self, Listing};
use super::page_pins::PagePin;
use super::percent::encode;
use super::query::Query;
use super::trouble::Trouble;
use crate::operations::Returns;
use crate::operations::cells::{
    self, Columns, Line, WideRow, cell_bytes, filter, no_row, refuse, wide_table,
};
use crate::operations::rows::{Added, BYTES};
use crate::output::{Notation, RowObject};
use axum::Json;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use bytes::Bytes;
use ebla_client::{Client, Error, Hlc, Reason, Scan};
use ebla_wide::{Filter, Mutation, ReadRows, RowWrite, Time, WideTable};
use futures::stream::{BoxStream, TryStreamExt as _};
use tokio::sync::OwnedSemaphorePermit;

/// The fields of a query that are for wide tables.
#[derive(Default)]
pub struct Cells {
    column: Option<Bytes>,
    versions: Option<u32>,
    time_us: Option<i64>,
    expected: Option<Newest>,
}

/// The newest cell that a write expects in its column.
#[derive(Clone, Copy)]
enum Newest {
    Absent,
    At(i64),
}

impl Cells {
    pub fn to_read(query: &mut Query) -> Result<Self, Trouble> {
        let versions =
            query.take("versions", lines::limit)?.map(|versions| u32::try_from(versions).unwrap_or(u32::MAX));
        Ok(Self { versions, ..Self::to_delete(query) })
    }

    pub fn to_write(query: &mut Query) -> Result<Self, Trouble> {
        let time_us = query
            .take("time_us", |text| text.parse().map_err(|_| "give microseconds since 1970".to_owned()))?;
        Ok(Self { time_us, ..Self::to_delete(query) })
    }

    pub fn to_delete(query: &mut Query) -> Self {
        Self { column: query.take_bytes("column"), ..Self::default() }
    }

    /// The same with the condition `if_time_us`.
    pub fn conditional(self, query: &mut Query) -> Result<Self, Trouble> {
        let expected = query.take("if_time_us", |text| match text {
            "none" => Ok(Newest::Absent),
            _ => text.parse().map(Newest::At).map_err(|_| "give microseconds since 1970, or none".to_owned()),
        })?;
        Ok(Self { expected, ..self })
    }

    /// The table, if it is wide.
    pub async fn table(&self, client: &Client, name: &str) -> Result<Option<WideTable>, Trouble> {
        Ok(wide_table(
            client,
            name,
            self.column.is_some()
                || self.versions.is_some()
                || self.time_us.is_some()
                || self.expected.is_some(),
        )
        .await?)
    }

    /// The same for a write, which may have options that are only for other tables.
    pub async fn table_to_write(
        &self,
        call: &Call,
        name: &str,
        has_options: bool,
    ) -> Result<Option<WideTable>, Trouble> {
        let table = self.table(&call.client().await?, name).await?;
        let has_conditions = || !matches!(Conditions::of(&call.headers).judge(), Judge::Server(None));
        refuse("ack, ttl or conditional headers", table.is_some() && (has_options || has_conditions()))?;
        Ok(table)
    }

    fn columns(&self) -> Option<Columns> {
        self.column.as_deref().map(Columns::parse)
    }

    fn filter(&self, keys_only: bool) -> Filter {
        filter(self.columns().into_iter().collect(), self.versions, keys_only)
    }

    pub async fn get(&self, table: &WideTable, key: Bytes, at: Option<Hlc>) -> Answer {
        let is_raw =
            self.versions.is_none() && self.columns().is_some_and(|columns| columns.qualifier.is_some());
        let filter = Filter::Chain(
            [self.filter(false)].into_iter().chain(is_raw.then_some(Filter::CellsPerRow(1))).collect(),
        );
        let mut lines =
            cells::lines(cells::scan(table, ReadRows::default().key(key.clone()).filter(filter), at)?);
        let (mut cells, mut bytes) = (Vec::new(), 0);
        while let Some(line) = lines.try_next().await? {
            bytes += line.cells.iter().map(cell_bytes).sum::<usize>();
            cells.extend(line.cells);
            if cells.len() > ROW_CELLS_MAX || bytes > ROW_BYTES_MAX {
                let hint = format!(
                    "the row has more than {ROW_CELLS_MAX} cells or {ROW_BYTES_MAX} bytes: name a column, or scan it"
                );
                return Err(Trouble::bad_request(hint));
            }
        }
        match cells.first() {
            None => Err(no_row(Notation::default(), table, &key, self.column.is_some()).into()),
            Some(newest) if is_raw => Ok(([(CONTENT_TYPE, BYTES)], newest.value.clone()).into_response()),
            Some(_) => Ok(Json(WideRow::new(Notation::default(), &key, &cells)).into_response()),
        }
    }

    pub async fn scan(
        self,
        returns: Returns<RowObject>,
        table: &WideTable,
        scan: Scan,
        pin: PagePin,
        place: OwnedSemaphorePermit,
    ) -> Answer {
        let read = cells::rows(scan.from.clone(), scan.to.clone(), scan.prefix.clone())
            .filter(self.filter(scan.keys_only));
        let read = (if scan.reverse { read.reversed() } else { read }).limit(scan.limit.unwrap_or(u64::MAX));
        let source = cells::lines(cells::scan(table, read, scan.at)?);
        let rows = Rows { table: table.name().to_owned(), scan, pin, cells: self, last: None, rows: 0 };
        lines::answer(returns, rows, source, place).await
    }

    pub async fn set(
        &self,
        call: &Call,
        table: &WideTable,
        key: Bytes,
        value: Bytes,
    ) -> Result<Hlc, Trouble> {
        let ((family, qualifier), time) =
            (Columns::one(self.columns())?, self.time_us.map_or(Time::Server, Time::Exact));
        self.write(
            call,
            table,
            key,
            vec![Mutation::Set { family, qualifier, time, value: value.clone() }],
            &value,
        )
        .await
    }

    pub async fn delete(&self, call: &Call, table: &WideTable, key: Bytes) -> Result<Hlc, Trouble> {
        self.write(call, table, key, cells::deletes(self.columns().into_iter().collect()), b"").await
    }

    pub async fn add(
        &self,
        call: &Call,
        table: &WideTable,
        key: Bytes,
        input: i64,
    ) -> Result<Added, Trouble> {
        let (family, qualifier) = Columns::one(self.columns())?;
        let Some(time) = self.time_us.map(Time::Exact) else {
            refuse("Idempotency-Key with increments", call.idempotency_token(&[]).is_some())?;
            let (sum, ts) = table.increment(key, family, qualifier, input).await?;
            return Ok(Added::to_cell(Some(sum), ts));
        };
        let add = vec![Mutation::Aggregate { family, qualifier, time, input }];
        Ok(Added::to_cell(None, self.write(call, table, key, add, &input.to_be_bytes()).await?))
    }

    async fn write(
        &self,
        call: &Call,
        table: &WideTable,
        key: Bytes,
        mutations: Vec<Mutation>,
        body: &[u8],
    ) -> Result<Hlc, Trouble> {
        if let Some(expected) = self.expected {
            refuse("Idempotency-Key with if_time_us", call.idempotency_token(&[]).is_some())?;
            self.write_if(expected, table, key, mutations).await?;
            // The commit is not later than this.
            return Ok(call.client().await?.now(table.name()).await.map_err(Error::indefinite)?);
        }
        let time_us = self.time_us.unwrap_or(-1).to_be_bytes();
        let token = call.idempotency_token(&[self.column.as_deref().unwrap_or_default(), &time_us, body]);
        Ok(table.write(token.into_iter().fold(RowWrite::new(key, mutations), RowWrite::token)).await?)
    }

    async fn write_if(
        &self,
        expected: Newest,
        table: &WideTable,
        key: Bytes,
        mutations: Vec<Mutation>,
    ) -> Result<(), Trouble> {
        let (family, qualifier) = Columns::one(self.columns())?;
        let column = Filter::column(family, qualifier);
        let holds = match expected {
            Newest::Absent => !table.check_and_mutate(key, column, Vec::new(), mutations).await?,
            Newest::At(from_us) => {
                let time = Filter::Times { from_us, to_us: from_us.checked_add(1) };
                let newest = Filter::Chain(vec![column, Filter::CellsPerColumn(1), time]);
                table.check_and_mutate(key, newest, mutations, Vec::new()).await?
            }
        };
        let hint = "the newest cell of the column does not have this time: read it again";
        if holds { Ok(()) } else { Err(Error::new(Reason::ConditionFailed, hint).into()) }
    }
}

struct Rows {
    table: String,
    scan: Scan,
    pin: PagePin,
    cells: Cells,
    /// The key and the timestamp of the last line.
    last: Option<(Bytes, Hlc)>,
    rows: u64,
}

impl Listing for Rows {
    type Source = BoxStream<'static, Result<Line, Error>>;
    type Item = Line;
    type Object = RowObject;

    /// A row may take several lines, so the lines alone do not tell whether the limit was reached.
    fn limit(&self) -> Option<u64> {
        self.scan.limit.filter(|limit| self.rows >= *limit)
    }

    fn object(&mut self, Line { key, cells, ts }: Line) -> RowObject {
        let mut object = Notation::default().version(&key, None, ts);
        object.cells = (!self.scan.keys_only)
            .then(|| cells.iter().map(|cell| Notation::default().wide_cell(cell)).collect());
        self.rows += u64::from(self.last.as_ref().is_none_or(|(last, _)| *last != key));
        self.last = Some((key, ts));
        object
    }

    /// After an error the last row may be unfinished, and no address continues it.
    fn rest(&self, _: &Self::Source) -> Option<String> {
        let (last, ts) = self.last.as_ref().filter(|_| self.limit().is_some())?;
        self.pin.renew(*ts);
        let column = self.cells.column.as_ref().map(|column| format!("&column={}", encode(column)));
        let versions = self.cells.versions.map(|versions| format!("&versions={versions}"));
        Some(
            [Some(super::scan::rest(&self.table, &self.scan, last, Some(*ts))?), column, versions]
                .into_iter()
                .flatten()
                .collect(),
        )
    }
}
