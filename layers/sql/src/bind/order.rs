//! `ORDER BY`, `DISTINCT` and `DISTINCT ON`.

use super::grouping::Grouping;
use super::literals::signed_number;
use super::scope::{Scope, ambiguous};
use super::select::Targets;
use super::{Binder, Item, Rows, nodes};
use crate::error::{Result, bad_query, refuse_if};
use crate::expr::aggregates::Order;
use crate::expr::trees;
use crate::expr::typed::{Bound, Typed};
use crate::parse::{bare, folded, unqualified};
use datafusion::logical_expr::{Expr, LogicalPlan, Sort, ident, lit};
use datafusion::sql::sqlparser::ast::{self, Distinct, OrderByExpr, OrderBySort, Select, Value};
use ebla_schema::Type;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An item of `ORDER BY`, by its place among the targets.
pub(super) struct SortKey {
    place: usize,
    is_descending: bool,
    nulls_first: bool,
}

/// Which rows count as duplicates.
pub(super) enum Uniqueness {
    Rows,
    /// Those that agree in these targets.
    On(Vec<usize>),
}

/// Whether a key is descending, and whether its NULLs come first.
pub(super) fn direction(OrderByExpr { expr: _, options, with_fill }: &OrderByExpr) -> Result<(bool, bool)> {
    refuse_if(with_fill.is_some(), "WITH FILL")?;
    let is_descending = match &options.sort {
        None | Some(OrderBySort::Asc) => false,
        Some(OrderBySort::Desc) => true,
        Some(OrderBySort::Using(operator)) => {
            let symbol = unqualified(operator);
            refuse_if(symbol != "<" && symbol != ">", "USING with an operator other than < and >")?;
            symbol == ">"
        }
    };
    Ok((is_descending, options.nulls_first.unwrap_or(is_descending)))
}

/// Whether it is a constant that cannot be the number of a column.
fn is_other_constant(expr: &ast::Expr) -> bool {
    match signed_number(expr) {
        Some(digits) => digits.parse::<i32>().is_err(),
        None => matches!(bare(expr), ast::Expr::Value(it) if !matches!(it.value, Value::Placeholder(_))),
    }
}

impl Targets<'_> {
    /// The target that an expression means by its name, its number or the same syntax.
    pub(super) fn find(&self, expr: &ast::Expr, binder: &Binder<'_>) -> Result<Option<usize>> {
        if is_other_constant(expr) {
            // Release 0.3.0 took any constant as a value, as in `ORDER BY NULL`.
            let hint = "a constant here must be the number of a column: give an integer";
            return if binder.falls_back { Ok(None) } else { Err(bad_query("42601", hint)) };
        }
        let clauses = binder.clauses;
        if let Some(Ok(number)) = signed_number(expr).map(|digits| digits.parse::<i32>()) {
            return match usize::try_from(number) {
                Ok(number @ 1..) if number <= self.width => Ok(Some(number - 1)),
                _ => Err(bad_query("42P10", format!("the select list has no column {number}: count from 1"))),
            };
        }
        match bare(expr) {
            ast::Expr::Identifier(name) => {
                let name = folded(name);
                let mut places = (0..self.width).filter(|place| self.items[*place].name == name);
                match places.next() {
                    Some(first) if places.any(|other| self.items[other].value != self.items[first].value) => {
                        Err(ambiguous(&name))
                    }
                    first => Ok(first),
                }
            }
            expr => Ok(self.sources.iter().find(|it| clauses.are_equal(bare(it.0), expr)).map(|it| it.1)),
        }
    }

    fn add(&mut self, value: Typed) -> usize {
        self.items.iter().position(|item| item.value == value).unwrap_or_else(|| {
            self.items.push(Item { name: "key".to_owned(), value });
            self.items.len() - 1
        })
    }
}

impl Binder<'_> {
    /// The place of a key among the targets. It is added if it is not there.
    fn target<'q>(&mut self, expr: &'q ast::Expr, targets: &mut Targets<'q>) -> Result<usize> {
        let place = match targets.find(expr, self)? {
            Some(place) => place,
            None => targets.add(self.expr(expr)?),
        };
        targets.sources.push((expr, place));
        targets.items[place].value = self.typer.known(targets.items[place].value.clone())?;
        Ok(place)
    }

    pub(super) fn sort_keys<'q>(&mut self, keys: &'q [OrderByExpr], targets: &mut Targets<'q>) -> Result<()> {
        for key in keys {
            let (place, (is_descending, nulls_first)) = (self.target(&key.expr, targets)?, direction(key)?);
            if targets.keys.iter().all(|earlier| earlier.place != place) {
                targets.keys.push(SortKey { place, is_descending, nulls_first });
            }
        }
        Ok(())
    }

    pub(super) fn uniqueness<'q>(&mut self, select: &'q Select, targets: &mut Targets<'q>) -> Result<()> {
        match &select.distinct {
            None | Some(Distinct::All) => {}
            Some(Distinct::Distinct) if targets.items.len() > targets.width => {
                let hint = "SELECT DISTINCT sorts only by its result: add the key to the select list";
                return Err(bad_query("42P10", hint));
            }
            Some(Distinct::Distinct) => targets.unique = Some(Uniqueness::Rows),
            Some(Distinct::On(exprs)) => {
                let mut places: Vec<_> =
                    exprs.iter().map(|expr| self.target(expr, targets)).collect::<Result<_>>()?;
                places.sort_unstable();
                places.dedup();
                if targets.keys.iter().take(places.len()).any(|key| !places.contains(&key.place)) {
                    return Err(bad_query(
                        "42P10",
                        "DISTINCT ON does not match ORDER BY: sort by its expressions first",
                    ));
                }
                targets.unique = Some(Uniqueness::On(places));
            }
        }
        Ok(())
    }

    /// Sorts the result of a set operation or of `VALUES`.
    pub(super) fn order_result(
        &mut self,
        rows: Rows,
        order: &[OrderByExpr],
        takes_expressions: bool,
    ) -> Result<Rows> {
        if order.is_empty() {
            return Ok(rows);
        }
        let Rows { plan, items, .. } = self.project(rows)?;
        let mut targets = Targets { width: items.len(), items: items.clone(), ..Targets::default() };
        self.nested(Scope { items, ..Scope::default() }, |binder| binder.sort_keys(order, &mut targets))?;
        let is_valid = takes_expressions || self.is_stored || targets.items.len() == targets.width;
        refuse_if(!is_valid, "an expression in the ORDER BY of a set operation")?;
        self.arrange(plan, targets)
    }

    /// Computes the targets, removes duplicates and sorts.
    fn arrange(&mut self, plan: LogicalPlan, targets: Targets<'_>) -> Result<Rows> {
        let mut rows = Rows::new(plan, targets.items);
        if targets.keys.is_empty() && targets.unique.is_none() {
            return Ok(rows);
        }
        if let Some(Uniqueness::Rows) = targets.unique {
            rows = self.distinct(rows, None)?;
        }
        // An untyped literal waits for its use.
        let typed: Vec<_> = rows.items.iter_mut().filter(|item| item.value.kind != Type::Unknown).collect();
        let computed = self.project(Rows::new(rows.plan, typed.iter().map(|it| (**it).clone()).collect()))?;
        typed.into_iter().zip(computed.items).for_each(|(item, column)| *item = column);
        self.sorted(computed.plan, Targets { items: rows.items, ..targets })
    }

    /// As in PostgreSQL, set-returning calls and effects run after the sort unless a key needs them.
    pub(super) fn expand_and_arrange(
        &mut self,
        plan: LogicalPlan,
        sets: Vec<(String, Bound)>,
        mut targets: Targets<'_>,
    ) -> Result<Rows> {
        let mut places: BTreeSet<_> = targets.keys.iter().map(|key| key.place).collect();
        match &targets.unique {
            None => {}
            Some(Uniqueness::Rows) => places.extend(0..targets.width),
            Some(Uniqueness::On(compared)) => places.extend(compared),
        }
        let results: Vec<_> = sets.iter().map(|(name, _)| ident(name)).collect();
        let needs_results =
            |place: &usize| trees::contains(&targets.items[*place].value.expr, |node| results.contains(node));
        let postpones = !sets.is_empty()
            || (0_usize..)
                .zip(&targets.items)
                .any(|(place, it)| !places.contains(&place) && trees::has_effect(&it.value.expr));
        if !postpones || targets.keys.is_empty() || places.iter().any(needs_results) {
            let plan = self.expand_sets(plan, sets)?;
            return self.arrange(plan, targets);
        }
        let computed = places
            .into_iter()
            .map(|place| self.define("key", &mut targets.items[place].value.expr))
            .collect();
        let rows = self.sorted(nodes::extend(plan, computed)?, targets)?;
        Ok(Rows { plan: self.expand_sets(rows.plan, sets)?, ..rows })
    }

    /// Applies `DISTINCT ON` and `ORDER BY`, whose keys are computed, and keeps the result columns.
    fn sorted(&mut self, mut plan: LogicalPlan, targets: Targets<'_>) -> Result<Rows> {
        let (mut items, mut order) = (targets.items, Vec::new());
        let value = |place: usize| items[place].value.clone();
        for SortKey { place, is_descending, nulls_first } in targets.keys {
            order.push(Order { value: value(place), is_descending, nulls_first });
        }
        if let Some(Uniqueness::On(places)) = targets.unique {
            plan = self.first_of_each(plan, places.into_iter().map(value).collect(), order.clone())?;
        }
        items.truncate(targets.width);
        Ok(Rows { plan: self.sort(plan, &order)?, items, order, scope: Scope::default() })
    }

    pub(super) fn first_of_each(
        &mut self,
        plan: LogicalPlan,
        partition: Vec<Typed>,
        order: Vec<Order>,
    ) -> Result<LogicalPlan> {
        let (plan, number) = self.ranked(plan, "row_number", partition, order)?;
        Ok(trees::filter(plan, Some(number.expr.eq(lit(1_i64))))?)
    }

    /// Keeps one of each group of equal rows, if the group meets a condition on aggregates.
    pub(super) fn distinct(&mut self, rows: Rows, mut having: Option<Expr>) -> Result<Rows> {
        let mut rows = if having.is_none() { self.project(rows)? } else { rows };
        let grouping =
            Grouping::by(if rows.items.is_empty() { vec![nodes::integer(0)] } else { rows.values() });
        let exprs = rows.items.iter_mut().map(|item| &mut item.value.expr).chain(&mut having).collect();
        let plan = self.aggregate(rows.plan, grouping, &Scope::default(), exprs)?;
        Ok(Rows::new(trees::filter(plan, having)?, rows.items))
    }

    pub(super) fn sort(&self, plan: LogicalPlan, order: &[Order]) -> Result<LogicalPlan> {
        if order.is_empty() {
            return Ok(plan);
        }
        let keys = order.iter().map(|key| key.sort(self.typer));
        Ok(LogicalPlan::Sort(Sort { expr: keys.collect::<Result<_>>()?, input: Arc::new(plan), fetch: None }))
    }
}
