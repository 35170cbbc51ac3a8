//! The source of an `INSERT`.

use super::{Kind, Statement, Write};
use crate::bind::{Binder, Rows, miscounted};
use crate::error::Result;
use crate::expr::trees;
use crate::parse::is_default;
use crate::parse::writes::Insert;
use datafusion::sql::sqlparser::ast::{Expr, Query, SetExpr, Values};

fn values_of(source: &Query) -> Option<&Values> {
    match &*source.body {
        SetExpr::Query(inner) => values_of(inner),
        SetExpr::Values(values) => Some(values),
        _ => None,
    }
}

/// One column of its `VALUES`. Empty for any other source.
pub(super) fn cells(insert: &Insert, place: usize) -> impl Iterator<Item = &Expr> {
    let rows = insert.source.as_deref().and_then(values_of).into_iter().flat_map(|values| &values.rows);
    rows.filter_map(move |row| row.content.get(place))
}

impl Binder<'_> {
    pub(super) fn insert(&mut self, statement: &mut Statement<'_>, insert: &Insert) -> Result<Write> {
        let (target, height) = (statement.target, cells(insert, 0).count());
        let mut columns = target.inserted(&insert.columns)?;
        self.inline_defaults(&statement.defaults)?;
        let mut rows = match &insert.source {
            Some(query) => self.query_into(query, Some(&columns))?,
            None => Rows::new(trees::one_row(), Vec::new()),
        };
        if rows.items.len() < insert.columns.len() {
            return Err(miscounted(&columns, rows.items.len()));
        }
        columns.truncate(rows.items.len());
        for (place, column) in columns.iter().enumerate() {
            let is_given = height == 0 || !cells(insert, place).all(is_default);
            if is_given && (!insert.overrides || target.0.rules.is_generated(&column.name)) {
                target.check_not_generated(&column.name)?;
            }
        }
        // Only now is the width of a query known.
        statement.defaults.retain(|it| height > 0 || !columns.contains(it.column));
        if height == 1 {
            for default in &statement.defaults {
                if default.is_inline && !columns.contains(default.column) {
                    rows.items.push(self.default_value(default)?);
                    columns.push(default.column.clone());
                }
            }
            self.sort_values(&target.0, &mut columns, &mut rows.items);
        }
        let (source, assigned) = (self.finish(rows)?, self.with_defaults(columns, &statement.defaults)?);
        Ok(Write::new(target.clone(), Kind::Insert(None), source, assigned))
    }
}
