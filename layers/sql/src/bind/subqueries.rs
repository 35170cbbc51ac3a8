//! Subqueries in expressions. All become DataFusion's scalar subquery, `EXISTS`, or `IN` with one key.

use super::containers::row_syntax;
use super::grouping::Grouping;
use super::scope::Scope;
use super::{Binder, Item, Rows, nodes};
use crate::error::{Cause, Result, bad_query, refuse_if};
use crate::expr::aggregates::{self, AggregateCall, Order};
use crate::expr::trees;
use crate::expr::typed::Typed;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, LogicalPlanBuilder, Operator, Subquery};
use datafusion::sql::sqlparser::ast::{self, Query};
use ebla_schema::{Datum, Type};
use std::mem::{Discriminant, discriminant};

/// Two different values and a NULL decide `= ALL` and `<> ANY`.
const DECISIVE_VALUES: usize = 3;

/// Drops the `OR (x AND NULL)` from the conjuncts of a filter, to which unknown and false are the same.
pub(super) fn as_filter(condition: Expr) -> Expr {
    let is_never_true = |expr: &Expr| matches!(expr, Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) if matches!(**left, Expr::Exists(_)) && **right == nodes::unknown());
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            as_filter(*left).and(as_filter(*right))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) if is_never_true(&right) => *left,
        other => other,
    }
}

impl Binder<'_> {
    /// A query that must have one column.
    fn one_column(&mut self, query: &Query) -> Result<Rows> {
        let mut rows = self.query(query)?;
        let [item] = &mut rows.items[..] else {
            return Err(bad_query("42601", "the subquery must return one column: change its select list"));
        };
        item.value = self.typer.known(item.value.clone())?;
        Ok(rows)
    }

    fn selecting(&mut self, plan: LogicalPlan, mut expr: Expr) -> Result<Subquery> {
        nodes::subquery(nodes::project(plan, vec![self.define("value", &mut expr)])?)
    }

    fn scalar_of(&mut self, plan: LogicalPlan, value: Typed) -> Result<Typed> {
        Ok(Typed { expr: Expr::ScalarSubquery(self.selecting(plan, value.expr)?), ..value })
    }

    pub(super) fn scalar_subquery(&mut self, query: &Query) -> Result<Typed> {
        let shared = self.shared_tables.len();
        let mut rows = self.one_column(query)?;
        let Item { name, value } = rows.items.remove(0);
        self.level().subquery_name = name;
        let value = self.scalar_of(rows.plan, value)?;
        Ok(Typed { expr: self.as_before(query, value.expr, shared), ..value })
    }

    /// Each binding of a subquery has new names. A repeated one takes the first, so that it matches in `GROUP BY`.
    /// `shared` counts the shared tables before this binding.
    fn as_before(&mut self, query: &Query, expr: Expr, shared: usize) -> Expr {
        fn form(expr: &Expr) -> (Discriminant<Expr>, Option<&Vec<Expr>>) {
            (discriminant(expr), trees::subquery_of(expr).map(|subquery| &subquery.outer_ref_columns))
        }
        // The calls of a shared table are not in the plan of its subquery.
        if self.shared_tables[shared..].iter().any(|table| table.is_volatile) {
            return expr;
        }
        let (clauses, known) = (self.clauses, &mut self.level().subqueries);
        match known.iter().find(|(it, first)| form(first) == form(&expr) && clauses.are_equal(it, query)) {
            Some((_, first)) if !nodes::is_volatile(first) => return first.clone(),
            Some(_) => {}
            None => known.push((query.clone(), expr.clone())),
        }
        expr
    }

    /// The fields of the only row of a query.
    pub(super) fn row_subquery(&mut self, query: &Query) -> Result<Vec<Typed>> {
        let rows = self.query(query)?;
        let row = self.scalar_of(rows.plan, self.record(rows.items)?)?;
        Ok(self.all_fields(&row)?.into_iter().map(|item| item.value).collect())
    }

    pub(super) fn exists(&mut self, query: &Query, is_negated: bool) -> Result<Expr> {
        let shared = self.shared_tables.len();
        let test = Expr::Exists(Exists::new(nodes::subquery(self.query(query)?.plan)?, false));
        Ok(nodes::not_if(is_negated, self.as_before(query, test, shared)))
    }

    pub(super) fn array_subquery(&mut self, query: &Query) -> Result<Typed> {
        let rows = self.one_column(query)?;
        self.collected(rows)
    }

    /// The values of the only column, as an array.
    fn collected(&mut self, rows: Rows) -> Result<Typed> {
        let call = AggregateCall {
            name: "array_agg".to_owned(),
            arguments: rows.values(),
            order: rows.order,
            ..AggregateCall::default()
        };
        let mut array = aggregates::bind(self.typer, call)?;
        let plan =
            self.aggregate(rows.plan, Grouping::default(), &Scope::default(), vec![&mut array.expr])?;
        let empty = Typed::constant(Datum::List(Vec::new()), array.kind.clone())?;
        self.scalar_of(plan, self.coalesce(vec![array, empty])?)
    }

    pub(super) fn quantified_subquery(
        &mut self,
        left: &ast::Expr,
        symbol: &str,
        query: &Query,
        is_all: bool,
    ) -> Result<Expr> {
        if row_syntax(left).is_some() {
            let decides = self.has_row(left, symbol, query, &|test| nodes::not_if(is_all, test))?;
            let is_open = self.has_row(left, symbol, query, &Expr::is_null)?;
            refuse_if(
                nodes::is_volatile(&decides),
                "a volatile function in the comparison of a row with a subquery",
            )?;
            return Ok(nodes::not_if(is_all, decides.or(is_open.and(nodes::unknown()))));
        }
        let (rows, value) = (self.one_column(query)?, self.expr(left)?);
        let mut rows = self.project(rows)?;
        let column = rows.items[0].value.clone();
        if let ("=", false) | ("<>", true) = (symbol, is_all) {
            return self.membership(value, rows, is_all);
        }
        let column = self.typer.bind(symbol, vec![value.clone(), column], &[])?.arguments.remove(1);
        refuse_if(matches!(column.kind, Type::Array(_)), "this comparison with a subquery of arrays")?;
        rows.items[0].value = column.clone();
        match symbol {
            // The extreme value and a NULL decide.
            "<" | "<=" | ">" | ">=" => {
                let is_null = nodes::boolean(column.expr.clone().is_null());
                let order = Order {
                    value: column,
                    is_descending: symbol.starts_with('<') != is_all,
                    nulls_first: false,
                };
                rows.plan = self.first_of_each(rows.plan, vec![is_null], vec![order])?;
            }
            "=" | "<>" => {
                rows = self.distinct(rows, None)?;
                rows.plan = LogicalPlanBuilder::from(rows.plan).limit(0, Some(DECISIVE_VALUES))?.build()?;
            }
            _ => {}
        }
        let array = self.collected(rows)?;
        self.quantified_array(value, symbol, array, is_all)
    }

    /// `IN` with the only column of some projected rows.
    fn membership(&mut self, value: Typed, mut rows: Rows, is_negated: bool) -> Result<Expr> {
        let (key, column) = self.equality_keys(value, rows.items.remove(0).value)?;
        Ok(Expr::InSubquery(InSubquery::new(Box::new(key), self.selecting(rows.plan, column)?, is_negated)))
    }

    /// `name = ANY (ARRAY(query))`. Between scalars of one kind it is an `IN`, which can look its rows up.
    pub(super) fn any_of_array_subquery(&mut self, name: &ast::Expr, query: &Query) -> Result<Expr> {
        let (value, rows) = (self.expr(name)?, self.one_column(query)?);
        let kinds = [&value.kind, &rows.items[0].value.kind];
        let are_alike = kinds.iter().all(|it| matches!(it, Type::Smallint | Type::Integer | Type::Bigint))
            || kinds.iter().all(|it| matches!(it, Type::Text | Type::Varchar))
            || kinds == [&Type::Uuid; 2];
        if are_alike && nodes::stands_alone(&rows.plan)? && !trees::runs_effects(&rows.plan) {
            let rows = self.project(rows)?;
            return self.membership(value, rows, false);
        }
        let array = self.collected(rows)?;
        self.quantified_array(value, "=", array, false)
    }

    /// Whether the query has a row whose comparison with `row` has a certain outcome.
    fn has_row(
        &mut self,
        row: &ast::Expr,
        symbol: &str,
        query: &Query,
        outcome: &dyn Fn(Expr) -> Expr,
    ) -> Result<Expr> {
        let rows = self.query(query)?;
        let rows = self.project(rows)?;
        let fields = self.nested(Scope::default(), |binder| {
            binder.level().is_operand = true;
            binder.row_fields(row).or_else(|failure| {
                refuse_if(
                    failure.is(Cause::InvalidWindow),
                    "a window function in a row that is compared with a subquery",
                )
                .and(Err(failure))
            })
        })?;
        let test = self.compare_rows(fields.unwrap_or_default(), symbol, rows.values())?;
        Ok(Expr::Exists(Exists::new(nodes::subquery(trees::filter(rows.plan, Some(outcome(test)))?)?, false)))
    }
}
