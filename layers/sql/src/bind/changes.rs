//! The query of an `UPDATE` or `DELETE`.
//!
//! Its select list has the stored row, then the assignments, and then any items of `RETURNING`. `SET (a, b) = row` is
//! one item with two aliases.

use super::containers::row_syntax;
use super::scope::{Allows, Lockable};
use super::{Binder, Item, Rows, nodes};
use crate::catalog::layout::STORED;
use crate::error::{Result, bad_query, unsupported};
use crate::expr::trees;
use crate::expr::typed::Typed;
use crate::parse::{bare, is_default};
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, Select, SelectItem};
use ebla_schema::Column;

impl Binder<'_> {
    /// `WHERE` is bound first, so it decides the types of parameters.
    pub(super) fn change(&mut self, select: &Select, columns: &[Column]) -> Result<Rows> {
        let input = self.from(&select.from)?;
        if let Some(Lockable::Rows(_, scan)) = input.scope.ranges.first().map(|range| &range.lockable) {
            self.target = Some(scan.clone());
        }
        self.nested(input.scope, |binder| {
            let condition = binder.clause(select.selection.as_ref(), Allows::Scalars)?;
            let mut plan = trees::filter(input.plan, condition)?;
            let (mut list, mut values) = (select.projection.iter(), Vec::new());
            while values.len() < STORED.len() + columns.len()
                && let Some(item) = list.next()
            {
                values.extend(binder.values_of(item)?);
            }
            for (value, column) in values.iter_mut().skip(STORED.len()).zip(columns) {
                *value = binder.assign(value.clone(), column)?;
            }
            if list.len() > 0 {
                let assigned = values.iter_mut().skip(STORED.len()).zip(columns);
                plan = nodes::extend(
                    plan,
                    assigned.map(|(value, column)| binder.replace(column, value)).collect(),
                )?;
            }
            values.extend(binder.targets(list.as_slice())?.items.into_iter().map(|item| item.value));
            Ok(Rows::new(
                plan,
                values.into_iter().map(|value| Item { name: "value".to_owned(), value }).collect(),
            ))
        })
    }

    fn values_of(&mut self, item: &SelectItem) -> Result<Vec<Typed>> {
        match item {
            SelectItem::UnnamedExpr(expr) => Ok(vec![self.value_or_default(expr)?]),
            SelectItem::ExprWithAliases { expr, aliases } => self.assigned_row(expr, aliases.len()),
            _ => Err(unsupported("this form of SET")),
        }
    }

    /// The statement has replaced `DEFAULT` for the columns that have one.
    fn value_or_default(&mut self, expr: &ast::Expr) -> Result<Typed> {
        if is_default(expr) { Ok(nodes::null()) } else { self.expr(expr) }
    }

    /// The values of `SET (a, b) = row`.
    fn assigned_row(&mut self, row: &ast::Expr, width: usize) -> Result<Vec<Typed>> {
        let mut values = Vec::new();
        match (bare(row), row_syntax(row)) {
            (ast::Expr::Subquery(query), _) => values = self.row_subquery(query)?,
            (_, Some(row)) => {
                for part in row {
                    match self.starred(&part)? {
                        Some(items) => values.extend(items.into_iter().map(|item| item.value)),
                        None => values.push(self.value_or_default(&part)?),
                    }
                }
            }
            (_, None) => return Err(unsupported("SET of several columns without a row or a subquery")),
        }
        if values.len() != width {
            return Err(bad_query(
                "42601",
                "the columns and the values of SET differ in number: give one value for each",
            ));
        }
        Ok(values)
    }

    /// Makes the name of an assigned column refer to its new value. Returns the definition of that value.
    fn replace(&mut self, column: &Column, value: &mut Typed) -> Expr {
        let definition = self.define(&column.name, &mut value.expr);
        // The target is the first table of `FROM`.
        let scope = &mut self.level().scope;
        if let Some(target) = scope.ranges.first_mut() {
            let unqualified = scope.items.iter_mut().take(target.items.len());
            for item in unqualified.chain(&mut target.items).filter(|item| item.name == column.name) {
                item.value.expr = value.expr.clone();
            }
        }
        definition
    }
}
