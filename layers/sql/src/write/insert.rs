//! The rows of an `INSERT`, and what happens to those whose keys exist.

use super::assigned;
use super::changes::{Expected, changed, duplicate};
use super::statement::{Assignments, Kind, Write, without_default};
use super::target::{Edit, in_column};
use crate::arrays::Row;
use crate::error::{Result, bad_query, failed};
use crate::limits::GETS_AT_ONCE;
use crate::read::{Reading, wire_row};
use crate::run::Run;
use crate::syntax::{select, string_of, type_of};
use crate::text::{convert, input};
use bytes::Bytes;
use datafusion::sql::sqlparser::ast::{Expr, Query, SelectItem, SetExpr, UnaryOperator, Value};
use ebla_client::{Scan, v1};
use ebla_kernel::key::successor;
use ebla_schema::{Column, Datum, Decimal, Type};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::HashSet;

/// Computed cells of `VALUES` that one query evaluates. Planning grows faster than their number.
const CELLS_AT_ONCE: usize = 100;

pub(super) struct Insert {
    pub(super) columns: Vec<Column>,
    /// Otherwise the source may have fewer columns.
    pub(super) names_columns: bool,
    pub(super) source: Box<Query>,
    pub(super) on_conflict: OnConflict,
}

pub(super) enum OnConflict {
    Fail,
    Skip,
    Update(Assignments),
}

impl Insert {
    /// The rows, and the columns that they fill.
    pub(super) async fn rows(
        &self,
        run: &mut Run,
    ) -> Result<(BoxStream<'static, Result<Vec<Row>>>, &[Column])> {
        let (SetExpr::Values(values), Query { with: None, limit_clause: None, fetch: None, .. }) =
            (&*self.source.body, &*self.source)
        else {
            let columns = self.filled(run.describe(self.source.clone()).await?.schema().fields().len())?;
            return Ok((assigned(run, self.source.clone(), columns).await?, columns));
        };
        // Each cell is converted for its column alone, and literals need no plan.
        let (mut rows, mut computed) = (Vec::<Row>::new(), Vec::new());
        for cells in &values.rows {
            let mut row = Row::new();
            for (cell, column) in cells.content.iter().zip(self.filled(cells.content.len())?) {
                let value = literal(&without_default(cell.clone()), &column.kind)
                    .transpose()
                    .map_err(|failure| in_column(failure, column))?;
                computed.extend(value.is_none().then_some((rows.len(), row.len(), cell)));
                row.push(value.unwrap_or_default());
            }
            if rows.first().is_some_and(|first| first.len() != row.len()) {
                return Err(bad_query(
                    "42601",
                    "the rows of VALUES differ in length: give each the same columns",
                ));
            }
            rows.push(row);
        }
        for cells in computed.chunks(CELLS_AT_ONCE) {
            let (items, columns): (_, Vec<_>) = cells
                .iter()
                .map(|(_, place, cell)| {
                    (SelectItem::UnnamedExpr((*cell).clone()), self.columns[*place].clone())
                })
                .unzip();
            let values: Vec<Row> =
                assigned(run, select(items, Vec::new(), None), &columns).await?.try_concat().await?;
            let [values] = values.try_into().map_err(|_| {
                failed("21000", "a cell of VALUES has no single value: use INSERT with SELECT")
            })?;
            cells.iter().zip(values).for_each(|((row, place, _), value)| rows[*row][*place] = value);
        }
        Ok((stream::iter([Ok(rows)]).boxed(), &self.columns))
    }

    fn filled(&self, values: usize) -> Result<&[Column]> {
        let columns =
            self.columns.get(..values).filter(|_| !self.names_columns || values == self.columns.len());
        columns.ok_or_else(|| {
            bad_query(
                "42601",
                format!("INSERT has {values} values for {} columns: give one for each", self.columns.len()),
            )
        })
    }
}

/// The value of a literal or a parameter in a column of type `to`.
fn literal(cell: &Expr, to: &Type) -> Option<Result<Datum<'static>>> {
    if let Some(text) = string_of(cell) {
        return Some(input(&text, to));
    }
    match cell {
        Expr::Value(value) if value.value == Value::Null => Some(Ok(Datum::Null)),
        Expr::Value(value) if let Value::Boolean(value) = value.value => {
            Some(convert(Datum::Boolean(value), &Type::Boolean, to))
        }
        Expr::Value(_) | Expr::UnaryOp { op: UnaryOperator::Minus, .. } => {
            match Decimal::parse(&cell.to_string()).filter(|_| to.is_number()) {
                Some(number) => {
                    Some(convert(Datum::Decimal(number), &Type::Decimal(number.digits(), number.1), to))
                }
                None => Datum::parse(&cell.to_string(), &Type::Double)
                    .filter(|_| *to == Type::Double)
                    .map(|number| Ok(number.into_owned())),
            }
        }
        Expr::TypedString(typed) => {
            let kind = type_of(&typed.data_type).ok()?.0;
            Some(convert(input(&typed.value.value.clone().into_string()?, &kind).ok()?, &kind, to))
        }
        Expr::Cast { expr, data_type, .. } => {
            // A cast to `varchar(n)` truncates.
            let kind = Some(type_of(data_type).ok()?.0)
                .filter(|kind| *kind != Type::Text || !data_type.to_string().contains('('))?;
            Some(convert(literal(expr, &kind)?.ok()?, &kind, to))
        }
        _ => None,
    }
}

impl Write {
    /// Drops repeated rows, and applies `ON CONFLICT`. A transaction learns of duplicates now, and not at its commit.
    pub(super) async fn resolve(
        &self,
        run: &mut Run,
        mut edits: Vec<Edit>,
        seen: &mut HashSet<Bytes>,
        is_in_transaction: bool,
    ) -> Result<Vec<Edit>> {
        let mut repeated = None;
        edits.retain(|edit| {
            let key = &edit.leaves.as_ref().unwrap_or(&edit.change).row.key;
            let is_new = seen.insert(key.clone());
            repeated = repeated.take().or_else(|| (!is_new).then(|| key.clone()));
            is_new
        });
        let Kind::Insert(Insert { on_conflict, .. }) = &self.kind else { return Ok(edits) };
        match (on_conflict, repeated) {
            (OnConflict::Fail, Some(key)) => return Err(duplicate(&key)),
            (OnConflict::Update(_), Some(_)) => {
                return Err(failed("21000", "ON CONFLICT cannot update a row twice: give each key once"));
            }
            (OnConflict::Fail, None) if !is_in_transaction => return Ok(edits),
            (OnConflict::Fail | OnConflict::Skip | OnConflict::Update(_), _) => {}
        }
        let reads: Vec<_> = edits
            .iter()
            .map(|edit| newest(&run.reading, &self.target.0.name, edit.change.row.key.clone()))
            .collect();
        let found: Vec<_> = stream::iter(reads).buffered(GETS_AT_ONCE).try_collect().await?;
        let (mut resolved, mut existing, mut excluded) = (Vec::new(), Vec::new(), Vec::new());
        for (mut edit, found) in edits.into_iter().zip(found) {
            match (found, on_conflict) {
                (None, _) => {
                    edit.change.expected = Expected::Absent;
                    resolved.push(edit);
                }
                (Some(row), OnConflict::Fail) => return Err(duplicate(&row.key)),
                (Some(row), _)
                    if is_in_transaction
                        && run.reading.settings.is_repeatable()
                        && (1..row.ts).contains(&run.reading.at().0) =>
                {
                    return Err(changed());
                }
                (Some(row), OnConflict::Skip) => drop(seen.remove(&row.key)),
                (Some(row), OnConflict::Update(_)) => {
                    existing.push(row);
                    excluded.push(edit.change.row);
                }
            }
        }
        if let (OnConflict::Update(set), false) = (on_conflict, existing.is_empty()) {
            let query = self.conflicting(run, existing, excluded);
            for row in assigned(run, query, &set.columns).await?.try_concat().await? {
                resolved.push(self.target.updated(&set.columns, row)?);
            }
        }
        Ok(resolved)
    }
}

/// The row as the transaction sees it now. Unlike a get, a scan tells when it expires.
pub(super) async fn newest(reading: &Reading, table: &str, key: Bytes) -> Result<Option<v1::Row>> {
    if let Some(change) = reading.uncommitted.get(table, &key) {
        return Ok((!change.deletes).then(|| change.row.clone()));
    }
    let row = reading.client.scan(table, Scan::range(key.clone(), successor(&key)))?.try_next().await?;
    Ok(row.map(|row| wire_row(row.key, row.value, row.ts, row.expires_ms)))
}
