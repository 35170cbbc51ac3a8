//! The rows that `UPDATE`, `DELETE` and `DO UPDATE` change, with their new values.

use super::defaults::{self, Assigned};
use super::{Arbiters, Kind, OnConflict, Statement, Write};
use crate::bind::containers::row_syntax;
use crate::bind::scope::{Allows, Lockable, Scope};
use crate::bind::source::Slot;
use crate::bind::{Binder, Item, Planned, Rows, nodes};
use crate::catalog::layout::{KEY_BYTES, STORED};
use crate::error::{Result, bad_query, unsupported};
use crate::expr::trees;
use crate::expr::typed::Typed;
use crate::parse::{bare, is_default};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, Assignment, AssignmentTarget, JoinConstraint};
use ebla_schema::{Column, Schema};
use std::sync::Arc;

const EXCLUDED: &str = "excluded";

impl Binder<'_> {
    /// With joined tables, it also gives a source that computes `RETURNING`.
    pub(super) fn update_or_delete(&mut self, statement: &Statement<'_>) -> Result<(Write, Option<Planned>)> {
        let (parsed, joins) = (statement.parsed, statement.parsed.from.len() > 1);
        self.mentioned.insert(KEY_BYTES.to_owned());
        // A common table does not hide the target.
        let common_tables = std::mem::take(&mut self.common_tables);
        let target = self.joined(&parsed.from[0], &Scope::default())?;
        self.common_tables = common_tables;
        let Lockable::Rows(_, scan) = target.scope.ranges[0].lockable.clone() else {
            return Err(unsupported("a write to a view"));
        };
        let kind =
            if statement.set.is_empty() { Kind::Delete { scan } } else { Kind::Update { scan, joins } };
        let input = self.cross_join(target, &parsed.from[1..])?;
        self.nested(input.scope, |binder| {
            let (mut columns, mut joined) = (statement.set.clone(), None);
            let rows = binder.changed_rows(statement, (input.plan, None), &mut columns)?;
            if let (true, Some(list)) = (joins, &parsed.returning) {
                let mut items = rows.items.clone();
                let assigned = items.iter_mut().skip(STORED.len()).zip(&columns);
                let values = assigned.map(|(item, column)| binder.replace(column, &mut item.value)).collect();
                items.extend(binder.targets(list)?.items);
                joined = Some(binder.finish(Rows::new(nodes::extend(rows.plan.clone(), values)?, items))?);
            }
            let source = binder.finish(rows)?;
            Ok((Write::new(statement.target.clone(), kind, source, Assigned::of(columns)), joined))
        })
    }

    pub(super) fn on_conflict(
        &mut self,
        statement: &Statement<'_>,
        arbiters: Arbiters,
    ) -> Result<OnConflict> {
        let (mut columns, mut proposed) = (statement.set.clone(), Arc::clone(&statement.target.0));
        if columns.is_empty() {
            return Ok(OnConflict { arbiters, update: None, assigned: Assigned::of(columns) });
        }
        // With a unique constraint, an excluded row comes under the key of the existing one. Its value has all columns.
        if !arbiters.uniques.is_empty()
            && let Some(schema) = &mut Arc::make_mut(&mut proposed).schema
        {
            *schema = Arc::new(Schema::json(schema.fields().clone()));
        }
        self.mentioned.insert(KEY_BYTES.to_owned());
        let update = self.later_step(|binder| {
            let existing =
                binder.scan_as(Arc::clone(&statement.target.0), Slot::Existing, &statement.alias)?;
            let excluded = binder.scan_as(proposed, Slot::Excluded, EXCLUDED)?;
            let input = binder.join(existing, excluded, JoinType::Inner, &JoinConstraint::None)?;
            binder.nested(input.scope, |binder| {
                let mut key = |table: &str| binder.reference(&[table.to_owned(), KEY_BYTES.to_owned()]);
                let (own, other) = (key(&statement.alias)?, key(EXCLUDED)?);
                let is_pair = binder.operator(own, "=", other)?.expr;
                binder.changed_rows(statement, (input.plan, Some(is_pair)), &mut columns)
            })
        })?;
        Ok(OnConflict { arbiters, update: Some(update), assigned: Assigned::of(columns) })
    }

    /// The [`STORED`] columns and the new values of the rows that meet `WHERE`, and `also`. `columns` get the order of
    /// those values. `WHERE` is bound first, so it decides the types of parameters.
    fn changed_rows(
        &mut self,
        Statement { parsed, target, alias, .. }: &Statement<'_>,
        (plan, also): (LogicalPlan, Option<Expr>),
        columns: &mut Vec<Column>,
    ) -> Result<Rows> {
        let (assignments, condition) = parsed.changes();
        let plan = trees::filter(plan, self.clause(condition, Allows::Scalars)?.into_iter().chain(also))?;
        let (mut given, mut values, mut items) = (Vec::new(), Vec::new(), Vec::new());
        for assignment in assignments {
            given.extend(self.assigned_values(assignment)?);
        }
        self.inline_defaults(&defaults::of_set(&target.0, parsed))?;
        for (value, column) in given.into_iter().zip(&*columns) {
            let value = match value {
                Some(value) => target.check_not_generated(&column.name).map(|()| value)?,
                None => self.default_cell(column)?,
            };
            values.push(Item { name: column.name.clone(), value: self.assign(value, column)? });
        }
        self.sort_values(&target.0, columns, &mut values);
        let needs_value = !columns.is_empty() || parsed.returning.is_some() || target.0.rules.are_enforced();
        for name in STORED.map(str::to_owned) {
            let is_read = needs_value || name != "_value";
            let value =
                if is_read { self.written_column((&target.0.name, alias), &name)? } else { nodes::null() };
            items.push(Item { name, value });
        }
        items.extend(values);
        Ok(Rows::new(plan, items))
    }

    /// None stands for `DEFAULT`.
    fn unless_default(&mut self, expr: &ast::Expr) -> Result<Option<Typed>> {
        (!is_default(expr)).then(|| self.expr(expr)).transpose()
    }

    /// The value of `SET a = value`, or those of `SET (a, b) = row`.
    fn assigned_values(&mut self, Assignment { target, value }: &Assignment) -> Result<Vec<Option<Typed>>> {
        let AssignmentTarget::Tuple(names) = target else { return Ok(vec![self.unless_default(value)?]) };
        let mut values = Vec::new();
        match (bare(value), row_syntax(value)) {
            (ast::Expr::Subquery(query), _) => values.extend(self.row_subquery(query)?.into_iter().map(Some)),
            (_, Some(row)) => {
                for part in row {
                    match self.starred(&part)? {
                        Some(items) => values.extend(items.into_iter().map(|item| Some(item.value))),
                        None => values.push(self.unless_default(&part)?),
                    }
                }
            }
            (_, None) => return Err(unsupported("SET of several columns without a row or a subquery")),
        }
        if values.len() != names.len() {
            let hint = "the columns and the values of SET differ in number: give one value for each";
            return Err(bad_query("42601", hint));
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
