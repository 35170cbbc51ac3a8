//! The rows of an `INSERT`.

use super::arbiters::Arbiters;
use super::statement::Assignments;
use super::{batches, defaults};
use crate::bind::{Planned, Purpose, miscounted};
use crate::catalog::rules::expressions;
use crate::catalog::table::Table;
use crate::error::Result;
use crate::expr::arrays::Row;
use crate::parse::is_default;
use crate::run::Run;
use datafusion::sql::sqlparser::ast::{Query, SetExpr, Values};
use ebla_pgtypes::Volatility;
use ebla_schema::Column;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use std::borrow::Cow;

pub(super) struct Insert {
    pub(super) columns: Vec<Column>,
    /// Otherwise the source may have fewer columns.
    pub(super) names_columns: bool,
    pub(super) source: Box<Query>,
    pub(super) on_conflict: OnConflict,
    pub(super) arbiters: Arbiters,
    /// The columns for which every row says `DEFAULT`.
    pub(super) defaulted: Vec<String>,
    /// Those of them that the source computes.
    pub(super) inlined: Vec<String>,
    /// `OVERRIDING SYSTEM VALUE`.
    pub(super) overrides: bool,
}

pub(super) enum OnConflict {
    Fail,
    Skip,
    Update(Assignments),
}

pub(super) fn values_of(source: &mut Query) -> Option<&mut Values> {
    match &mut *source.body {
        SetExpr::Query(inner) => values_of(inner),
        SetExpr::Values(values) => Some(values),
        _ => None,
    }
}

impl Insert {
    /// Replaces `DEFAULT` by its expression, in the columns for which other rows have values.
    pub(super) fn expand_defaults(&mut self, table: &Table) -> Result<()> {
        let Some(values) = values_of(&mut self.source) else { return Ok(()) };
        for (place, Column { name, .. }) in self.columns.iter().enumerate() {
            let (Some(default), count) = (table.rules.default_of(name), values.rows.len()) else {
                continue;
            };
            let cells: Vec<_> = values
                .rows
                .iter_mut()
                .filter_map(|row| row.content.get_mut(place))
                .filter(|cell| is_default(cell))
                .collect();
            if cells.len() == count {
                self.defaulted.push(name.clone());
            } else if !cells.is_empty() {
                let expr = expressions::parse_default(default)?;
                cells.into_iter().for_each(|cell| cell.clone_from(&expr));
            }
        }
        Ok(())
    }

    /// Adds the defaults to rows with values for the `given` columns. Gives the columns that they have then.
    pub(super) async fn add_defaults<'a>(
        &self,
        run: &mut Run,
        table: &Table,
        given: &'a [Column],
        rows: &mut [Row],
    ) -> Result<Cow<'a, [Column]>> {
        let (mut columns, mut missing) = (Cow::Borrowed(given), Vec::new());
        for column in &table.columns {
            let Some(default) = table.rules.defaults.get(&column.name) else { continue };
            let place = given.iter().position(|it| it.name == column.name).unwrap_or(columns.len());
            if place == columns.len() {
                columns.to_mut().push(column.clone());
            } else if !self.defaulted.contains(&column.name) || self.inlined.contains(&column.name) {
                continue;
            }
            missing.push((place, column, default.as_str()));
        }
        if !missing.is_empty() {
            Box::pin(defaults::fill(run, table, &missing, rows)).await?;
        }
        Ok(columns)
    }

    /// The rows, and the columns that they fill.
    pub(super) async fn rows(
        &self,
        run: &mut Run,
    ) -> Result<(BoxStream<'static, Result<Vec<Row>>>, &[Column])> {
        let described = self.describe(run).await?;
        let columns = &self.columns[..described.columns.len()];
        // Constants need no timestamp and no operators.
        if let Some(rows) = described.constant_rows() {
            return Ok((stream::iter([Ok(rows)]).boxed(), columns));
        }
        // Otherwise the fast path would bind it once more, only to learn that it needs the time.
        if described.volatility != Volatility::Immutable {
            Box::pin(run.choose_time()).await?;
        }
        let planned = run.plan(&self.source, Purpose::Insert(columns)).await?;
        match planned.folded_rows() {
            Some(rows) => Ok((stream::iter([Ok(rows)]).boxed(), columns)),
            None => Ok((batches(run, planned.plan).await?, columns)),
        }
    }

    pub(super) async fn describe(&self, run: &mut Run) -> Result<Planned> {
        let planned = run.describe(&self.source, Purpose::Insert(&self.columns)).await?;
        if self.names_columns && planned.columns.len() < self.columns.len() {
            return Err(miscounted(&self.columns, planned.columns.len()));
        }
        Ok(planned)
    }
}
