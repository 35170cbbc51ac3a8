//! Whole queries: set operations, `VALUES` and `LIMIT`.

use super::extension_clauses::match_names;
use super::scope::Scope;
use super::{Binder, Item, Rows, filled, nodes};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::expr::arrays::field;
use crate::expr::trees;
use crate::expr::typed::Typed;
use crate::parse::is_default;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use datafusion::functions_aggregate::expr_fn::{max, min};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Union, Values, ident, lit};
use datafusion::sql::sqlparser::ast::SetQuantifier::{AllByName, ByName, DistinctByName};
use datafusion::sql::sqlparser::ast::{
    self, LimitClause, OrderBy, OrderByKind, Query, SetExpr, SetOperator, SetQuantifier,
};
use ebla_pgtypes::Coercion;
use ebla_schema::{Column, Datum, Type};
use std::sync::Arc;

impl Binder<'_> {
    pub(super) fn query(&mut self, query: &Query) -> Result<Rows> {
        self.once(|binder| binder.query_into(query, None))
    }

    /// `into` are the columns of the `INSERT` whose source it is.
    pub(super) fn query_into(&mut self, query: &Query, into: Option<&[Column]>) -> Result<Rows> {
        if let Some(query) = with_inner_offset(query) {
            return self.query_into(&query, into);
        }
        self.within(query, |binder| {
            let order = match &query.order_by {
                None => &[][..],
                Some(OrderBy { kind: OrderByKind::Expressions(keys), interpolate: None }) => keys,
                Some(_) => return Err(unsupported("this form of ORDER BY")),
            };
            let rows = match &*query.body {
                SetExpr::Select(select) if !query.locks.is_empty() => {
                    binder.locking_query(query, select, order)?
                }
                SetExpr::Select(select) => binder.select_with_fallback(select, order)?,
                SetExpr::Values(values) if order.is_empty() => binder.values(values, into)?,
                SetExpr::Query(inner) if order.is_empty() => binder.query_into(inner, into)?,
                // Parentheses do not make a subquery: the clauses of both levels belong together.
                SetExpr::Query(inner) if inner.order_by.is_none() => {
                    binder.query(&Query { order_by: query.order_by.clone(), ..(**inner).clone() })?
                }
                SetExpr::Query(_) if !binder.is_stored => {
                    return Err(bad_query("42601", "a query has two ORDER BY clauses: use a subquery"));
                }
                body => {
                    let rows = binder.body(body)?;
                    binder.order_result(rows, order, matches!(body, SetExpr::Values(_)))?
                }
            };
            let mut rows = if query.locks.is_empty() { binder.limit(rows, query)? } else { rows };
            if let Some(columns) = into {
                for (column, item) in filled(columns, rows.items.len())?.iter().zip(&mut rows.items) {
                    item.value = binder.assign(item.value.clone(), column)?;
                }
            }
            Ok(rows)
        })
    }

    /// Binds a part of a query, with the common table expressions of that query in scope.
    pub(super) fn within(
        &mut self,
        query: &Query,
        bind: impl FnOnce(&mut Self) -> Result<Rows>,
    ) -> Result<Rows> {
        let Query {
            with,
            body,
            order_by: _,
            limit_clause: _,
            fetch: _,
            locks,
            for_clause,
            settings,
            format_clause,
            pipe_operators,
        } = query;
        refuse_if(
            (!locks.is_empty() && body.as_select().is_none()) || for_clause.is_some(),
            "a FOR clause here",
        )?;
        refuse_if(
            settings.is_some() || format_clause.is_some() || !pipe_operators.is_empty(),
            "this form of query",
        )?;
        let outer = self.common_tables.len();
        with.iter().try_for_each(|with| self.declare(with))?;
        let rows = bind(self)?;
        self.common_tables.truncate(outer);
        Ok(rows)
    }

    pub(super) fn body(&mut self, body: &SetExpr) -> Result<Rows> {
        match body {
            SetExpr::Select(select) => self.select(select, &[], &[]),
            SetExpr::Query(query) if !query.locks.is_empty() => Err(unsupported("a FOR clause here")),
            SetExpr::Query(query) => self.query(query),
            SetExpr::Values(values) => self.values(values, None),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let mut sides = [self.body(left)?, self.body(right)?];
                if let (SetOperator::Union, ByName | AllByName | DistinctByName) = (op, set_quantifier) {
                    match_names(&mut sides)?;
                    return self.set_operation(sides, *op, *set_quantifier == AllByName);
                }
                self.set_operation(sides, *op, keeps_duplicates(*set_quantifier)?)
            }
            SetExpr::Table(_) => Err(unsupported("TABLE as a query")),
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
                Err(unsupported("a write within a query"))
            }
        }
    }

    /// Gives the columns of both sides their common types.
    pub(super) fn match_columns(&self, [left, right]: &mut [Rows; 2], construct: &str) -> Result<()> {
        if left.items.len() != right.items.len() {
            return Err(bad_query(
                "42601",
                format!("the sides of {construct} differ in width: give both the same columns"),
            ));
        }
        for (left, right) in left.items.iter_mut().zip(&mut right.items) {
            let unified = self.unify(vec![left.value.clone(), right.value.clone()], construct)?;
            [left, right].into_iter().zip(unified).for_each(|(item, value)| item.value = value);
        }
        Ok(())
    }

    /// `INTERSECT` and `EXCEPT` group the rows of both sides. With `ALL`, equal rows are numbered first.
    pub(super) fn set_operation(
        &mut self,
        mut sides: [Rows; 2],
        operator: SetOperator,
        is_all: bool,
    ) -> Result<Rows> {
        self.match_columns(&mut sides, &operator.to_string())?;
        if operator == SetOperator::Union {
            let rows = self.append(sides)?;
            return if is_all { Ok(rows) } else { self.distinct(rows, None) };
        }
        let [left, right] = sides;
        let width = left.items.len();
        let sides = [self.tagged(left, 0, is_all)?, self.tagged(right, 1, is_all)?];
        let mut rows = self.append(sides)?;
        let condition = rows.items.pop().map(|side| side.value.expr).map(|side| match operator {
            SetOperator::Intersect => min(side.clone()).lt(max(side)),
            _ => max(side).eq(lit(0)),
        });
        let mut rows = self.distinct(rows, condition)?;
        rows.items.truncate(width);
        Ok(rows)
    }

    fn tagged(&mut self, rows: Rows, side: i32, is_numbered: bool) -> Result<Rows> {
        let mut rows = self.project(rows)?;
        if is_numbered {
            let partition = rows.values();
            let (plan, number) = self.ranked(rows.plan, "row_number", partition, Vec::new())?;
            rows.plan = plan;
            rows.items.push(Item { name: "number".to_owned(), value: number });
        }
        rows.items.push(Item { name: "side".to_owned(), value: nodes::integer(side) });
        Ok(rows)
    }

    /// `UNION ALL` of sides that have the same types.
    fn append(&mut self, sides: [Rows; 2]) -> Result<Rows> {
        let items = self.new_columns(&sides[0].items);
        let inputs =
            sides.into_iter().map(|side| renamed(side, &items).map(Arc::new)).collect::<Result<_>>()?;
        Ok(Rows::new(LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?), items))
    }

    /// Columns with the names and types of some items.
    pub(super) fn new_columns(&mut self, items: &[Item]) -> Vec<Item> {
        items.iter().map(|item| Item::of(&item.column(), ident(self.fresh(&item.name)))).collect()
    }

    /// In an `INSERT`, each cell is converted for its column alone.
    fn values(&mut self, values: &ast::Values, into: Option<&[Column]>) -> Result<Rows> {
        let width = values.rows.first().map_or(0, |row| row.content.len());
        if width == 0 || values.rows.iter().any(|row| row.content.len() != width) {
            return Err(bad_query(
                "42601",
                "the rows of VALUES differ in length: give each the same columns",
            ));
        }
        let (into, mut columns) =
            (into.map(|into| filled(into, width)).transpose()?, vec![Vec::new(); width]);
        self.nested(Scope::default(), |binder| {
            for (place, cell) in values.rows.iter().flat_map(|row| row.content.iter().enumerate()) {
                refuse_if(binder.starred(cell)?.is_some(), "* in VALUES")?;
                let column = into.map(|into| &into[place]);
                let value = match column {
                    Some(column) if is_default(cell) => binder.default_cell(column)?,
                    _ => binder.expr(cell)?,
                };
                columns[place].push(match column {
                    Some(column) => binder.assign(value, column)?,
                    None => value,
                });
            }
            Ok(())
        })?;
        let columns: Vec<_> =
            columns.into_iter().map(|cells| self.unify(cells, "VALUES")).collect::<Result<_>>()?;
        let first = (1..)
            .zip(&columns)
            .map(|(number, cells)| Item { name: format!("column{number}"), value: cells[0].clone() });
        match (first.collect(), values.rows.len()) {
            (items, 1) => Ok(Rows::new(trees::one_row(), items)),
            (items, height) => self.table_of(items, columns, height),
        }
    }

    /// The keyword `DEFAULT`. It is NULL if the column has none, or gets its value later.
    pub(super) fn default_cell(&mut self, column: &Column) -> Result<Typed> {
        let default = self.defaults.get(&column.name).cloned();
        default.map_or_else(|| Ok(nodes::null()), |expr| self.stored_default(&expr, column))
    }

    fn table_of(&mut self, mut items: Vec<Item>, columns: Vec<Vec<Typed>>, height: usize) -> Result<Rows> {
        let (mut fields, mut values) = (Vec::new(), vec![Vec::new(); height]);
        for (item, cells) in items.iter_mut().zip(columns) {
            let name = self.fresh(&item.name);
            values.iter_mut().zip(cells).for_each(|(row, cell)| row.push(cell.expr));
            item.value.expr = ident(&name);
            fields.push(field(&Column::new(name, item.value.kind.clone())));
        }
        let schema = Arc::new(DFSchema::try_from(Schema::new(fields))?);
        Ok(Rows::new(LogicalPlan::Values(Values { schema, values }), items))
    }

    pub(super) fn limit(&mut self, mut rows: Rows, query: &Query) -> Result<Rows> {
        let (limit, offset) = match &query.limit_clause {
            None => (None, None),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(_) => return Err(unsupported("this form of LIMIT")),
        };
        let skip = self.row_count(offset, &rows)?;
        let mut count = match &query.fetch {
            None => self.row_count(limit, &rows)?,
            Some(fetch) if limit.is_some() || fetch.percent || (fetch.with_ties && rows.order.is_empty()) => {
                return Err(bad_query(
                    "42601",
                    "FETCH takes no LIMIT or PERCENT, and its ties need ORDER BY: correct the clause",
                ));
            }
            Some(ast::Fetch { quantity: None, .. }) => Some(lit(1_i64)),
            Some(fetch) => self.row_count(fetch.quantity.as_ref(), &rows)?,
        };
        if query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties) {
            if count.as_ref().and_then(Expr::as_literal).is_some_and(|count| count.is_null()) {
                return Err(bad_query("2201W", "FETCH with ties has no count: give a number"));
            }
            let number = |expr: &Option<Expr>| match self
                .evaluate(Typed::new(expr.clone().unwrap_or(lit(0_i64)), Type::Bigint), "FETCH with ties")
            {
                Ok(Datum::Integer(number)) => Ok(number),
                other => other.map(|_| 0),
            };
            if let (skipped, wanted @ 1..) = (number(&skip)?, number(&count)?) {
                let (plan, rank) = self.ranked(rows.plan, "rank", Vec::new(), rows.order.clone())?;
                let is_wanted = rank.expr.lt_eq(lit(skipped.saturating_add(wanted)));
                (rows.plan, count) = (self.sort(trees::filter(plan, Some(is_wanted))?, &rows.order)?, None);
            }
        }
        // The rows that `OFFSET` skips have their effects too.
        let calls = rows.items.iter_mut().filter(|it| skip.is_some() && trees::has_effect(&it.value.expr));
        let calls = calls.map(|item| self.define(&item.name, &mut item.value.expr)).collect();
        rows.plan = nodes::extend(rows.plan, calls)?;
        if skip.is_some() || count.is_some() {
            rows.plan = LogicalPlanBuilder::from(rows.plan).limit_by_expr(skip, count)?.build()?;
        }
        Ok(rows)
    }

    /// The argument of `LIMIT` or `OFFSET`.
    fn row_count(&mut self, count: Option<&ast::Expr>, rows: &Rows) -> Result<Option<Expr>> {
        let Some(count) = count else { return Ok(None) };
        let count = self.nested(rows.scope.clone(), |binder| binder.expr(count))?;
        if count.expr.any_column_refs() {
            return Err(bad_query("42P10", "LIMIT and OFFSET cannot read a column: give a constant"));
        }
        Ok(Some(self.typer.cast(count, &Type::Bigint, Coercion::Assignment)?.expr))
    }
}

/// Rewrites `(... LIMIT n) OFFSET m` to `(... LIMIT n OFFSET m)`. The offset applies first in both.
fn with_inner_offset(query: &Query) -> Option<Query> {
    let Some(LimitClause::LimitOffset { limit: None, offset: Some(offset), limit_by }) = &query.limit_clause
    else {
        return None;
    };
    if !matches!(*query.body, SetExpr::Query(_)) || query.fetch.is_some() || !limit_by.is_empty() {
        return None;
    }
    let mut moved = Query { limit_clause: None, ..query.clone() };
    add_offset(&mut moved, offset.clone()).then_some(moved)
}

/// Sets the offset of the outermost `LIMIT` or `FETCH`. Returns false if there is none, or if it had an offset.
fn add_offset(query: &mut Query, added: ast::Offset) -> bool {
    if query.limit_clause.is_none() && query.fetch.is_none() {
        let SetExpr::Query(inner) = &mut *query.body else { return false };
        return add_offset(inner, added);
    }
    let empty = LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
    match query.limit_clause.get_or_insert(empty) {
        LimitClause::LimitOffset { offset, .. } => offset.replace(added).is_none(),
        LimitClause::OffsetCommaLimit { .. } => false,
    }
}

/// Computes rows as the columns that [`Binder::new_columns`] has made.
pub(super) fn renamed(rows: Rows, columns: &[Item]) -> Result<LogicalPlan> {
    let names = columns.iter().map(|column| &column.value.expr).filter_map(Expr::try_as_col);
    nodes::project(
        rows.plan,
        rows.items.into_iter().zip(names).map(|(item, to)| item.value.expr.alias(&to.name)).collect(),
    )
}

pub(super) fn keeps_duplicates(quantifier: SetQuantifier) -> Result<bool> {
    match quantifier {
        SetQuantifier::All => Ok(true),
        SetQuantifier::Distinct | SetQuantifier::None => Ok(false),
        ByName | AllByName | DistinctByName => Err(unsupported("BY NAME outside of a plain UNION")),
    }
}
