//! Subqueries, and the filters that they can narrow.
//!
//! One that is not correlated runs first, and becomes a constant or a list. `IN` and `EXISTS` are looked up for all rows
//! together. Any other has an *instance* for each distinct value of its outer columns.
//! Its errors may be those of a branch that no row takes, so the planner decides about them.

use super::demand::{Demand, is_plain};
use super::joins::among;
use super::pipeline::{Executor, bounds};
use super::rows::{Rows, grouped};
use super::{gives_up, require};
use crate::error::{Failure, Result};
use crate::expr::trees::{self, any_node, contains, equality, has_subquery, replace, subquery_of};
use crate::governor::{give_way, lock};
use crate::limits::{FAST_GROWTH, FAST_INSTANCES_AT_ONCE, FAST_TRIED_ROWS};
use crate::traversal::{Tree as _, apply_with_subqueries, map_expressions, transform_up_with_subqueries};
use datafusion::arrow::array::{ArrayRef, BooleanArray, new_empty_array};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{Expr, ExprSchemable as _, Filter, LogicalPlan, Operator, Subquery, lit};
use futures::FutureExt as _;
use futures::future::try_join_all;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A condition that holds where `key` equals `value` in some row of a plan that is not correlated.
pub(super) struct Membership {
    pub(super) key: Expr,
    pub(super) plan: Arc<LogicalPlan>,
    pub(super) value: Expr,
}

pub(super) fn is_outer(expr: &Expr) -> bool {
    matches!(expr, Expr::OuterReferenceColumn(..))
}

/// Whether a part of an expression in a plan or its subqueries passes a test.
fn has_part(plan: &LogicalPlan, test: impl Fn(&Expr) -> bool) -> bool {
    use TreeNodeRecursion::{Continue, Stop};
    let visit = |node: &LogicalPlan| {
        Ok(if trees::has_expr(node, |expr| contains(expr, &test)) { Stop } else { Continue })
    };
    matches!(apply_with_subqueries(plan, visit), Ok(Stop))
}

impl Membership {
    fn of(condition: &Expr) -> Option<Self> {
        match condition {
            Expr::InSubquery(InSubquery { expr, subquery, negated: false })
                if subquery.outer_ref_columns.is_empty() =>
            {
                let value = trees::columns(subquery.subquery.schema()).pop()?;
                Some(Self { key: (**expr).clone(), plan: Arc::clone(&subquery.subquery), value })
            }
            Expr::Exists(Exists { subquery, negated: false }) => Self::of_exists(&subquery.subquery),
            _ => None,
        }
        .filter(|it| is_plain(&it.key))
    }

    fn of_exists(plan: &LogicalPlan) -> Option<Self> {
        match plan {
            LogicalPlan::Projection(node) => Self::of_exists(&node.input),
            LogicalPlan::Limit(node) if matches!(bounds(node), Ok((0, _))) => Self::of_exists(&node.input),
            LogicalPlan::Filter(node) => Self::of_filter(node),
            _ => None,
        }
    }

    /// Its only outer references are in one equality.
    pub(super) fn of_filter(filter: &Filter) -> Option<Self> {
        let (correlated, own): (Vec<_>, Vec<_>) =
            split_conjunction(&filter.predicate).into_iter().partition(|it| contains(it, is_outer));
        let [only] = correlated[..] else { return None };
        let (key, value) = equality(
            only,
            |key| !key.any_column_refs() && is_plain(key),
            |value| !contains(value, is_outer) && !has_subquery(value),
        )?;
        let plan = trees::filter(LogicalPlan::clone(&filter.input), own.into_iter().cloned()).ok()?;
        let is_correlated = has_part(&plan, |part| is_outer(part) || part.is_volatile_node());
        let local = |part: &Expr| {
            if let Expr::OuterReferenceColumn(_, it) = part { Some(it.clone().into()) } else { None }
        };
        let key = replace(key.clone(), local).ok().filter(|_| !is_correlated)?.data;
        Some(Self { key, plan: Arc::new(plan), value: value.clone() })
    }

    /// The same as a list, for the rows of its plan that matter.
    fn as_list(&self, rows: &Rows) -> Result<Expr> {
        let nothing = ScalarValue::try_from(self.value.get_type(&*rows.schema)?)?;
        Ok(among(self.key.clone(), rows.tuples([&self.value])?.concat(), nothing))
    }
}

/// The subqueries of an expression. Those in the operand of another come before it.
fn subqueries(expr: &Expr) -> Vec<Expr> {
    let mut all = Vec::new();
    _ = expr.apply(|part| {
        all.extend(subquery_of(part).map(|_| part.clone()));
        Ok(TreeNodeRecursion::Continue)
    });
    all.reverse();
    all
}

/// Replaces parts of an expression by constants, and evaluates the calls that then have only those.
fn with_constants(
    expr: Expr,
    value_of: impl Fn(&Expr) -> Option<ScalarValue>,
) -> datafusion::common::Result<Transformed<Expr>> {
    let folded = |part: &Expr| {
        let is_constant = match part {
            Expr::Cast(cast) => cast.expr.as_literal().is_some(),
            Expr::ScalarFunction(call) => {
                !part.is_volatile_node() && call.args.iter().all(|it| it.as_literal().is_some())
            }
            _ => false,
        };
        is_constant.then(|| Rows::unit().ok()?.tuples([part]).ok()?.pop()?.pop())?
    };
    replace(expr, |part| value_of(part).or_else(|| folded(part)).map(lit))
}

/// How many rows of a subquery decide its result; none for all.
fn rows_needed(test: &Expr) -> Option<usize> {
    match test {
        Expr::Exists(_) => Some(1),
        Expr::ScalarSubquery(_) => Some(2),
        _ => None,
    }
}

/// The result of a subquery with these rows. Only `IN` has a `key`.
fn result(test: &Expr, rows: &Rows, key: Option<&ScalarValue>) -> Result<ScalarValue> {
    let values = || -> Result<ArrayRef> {
        rows.columns_of(&subquery_of(test).ok_or_else(gives_up)?.subquery)?.pop().ok_or_else(gives_up)
    };
    match (test, key) {
        (Expr::Exists(it), _) => Ok(((rows.len() > 0) != it.negated).into()),
        (Expr::ScalarSubquery(_), _) if rows.len() == 0 => Ok(values()?.data_type().try_into()?),
        (Expr::ScalarSubquery(_), _) if rows.len() == 1 => Ok(ScalarValue::try_from_array(&values()?, 0)?),
        (Expr::InSubquery(it), Some(key)) => {
            let (values, mut is_member) = (values()?, Some(false));
            require(*values.data_type() == key.data_type())?;
            for row in 0..values.len() {
                match ScalarValue::try_from_array(&values, row)? {
                    value if value.is_null() || key.is_null() => is_member = None,
                    value if value == *key => return Ok((!it.negated).into()),
                    _ => {}
                }
            }
            Ok(ScalarValue::Boolean(is_member.map(|is_member| is_member != it.negated)))
        }
        _ => Err(gives_up()),
    }
}

impl Executor<'_> {
    pub(super) async fn filter(&self, node: &Filter, demand: Demand) -> Result<Rows> {
        let (mut plain, mut nested) = (Vec::new(), Vec::new());
        for mut condition in split_conjunction(&node.predicate).into_iter().cloned() {
            if has_subquery(&condition) {
                condition = self.without_constant_subqueries(condition).boxed().await?;
            }
            if has_subquery(&condition) { &mut nested } else { &mut plain }.push(condition);
        }
        let (mut demand, mut open) = (demand.and(&plain), Vec::new());
        for condition in nested {
            match self.short_lists(&condition, (&node.input, &demand)).boxed().await? {
                Some(list) => demand = demand.and([&*plain.push_mut(list)]),
                None => open.push(condition),
            }
        }
        let found = self.rows(&node.input, demand).await?;
        give_way().await;
        let mut found = found.filter(&plain)?;
        for condition in open {
            found = self.filter_by_subquery(found, condition).boxed().await?;
        }
        Ok(found)
    }

    async fn without_constant_subqueries(&self, mut condition: Expr) -> Result<Expr> {
        for test in subqueries(&condition) {
            let subquery = subquery_of(&test).filter(|it| it.outer_ref_columns.is_empty());
            if let Some((subquery, count)) = subquery.zip(rows_needed(&test)) {
                let value = result(&test, &self.once(&subquery.subquery, Some(count)).await?, None)?;
                condition = with_constants(condition, |part| (*part == test).then(|| value.clone()))?.data;
            }
        }
        Ok(condition)
    }

    /// A condition without subqueries, if each arm of its `OR` that has one is a [short list](Self::short_list).
    async fn short_lists(&self, condition: &Expr, below: (&LogicalPlan, &Demand)) -> Result<Option<Expr>> {
        let mut arms = Vec::new();
        for arm in split_binary(condition, Operator::Or) {
            let arm = if has_subquery(arm) { self.short_list(arm, below).await? } else { Some(arm.clone()) };
            let Some(arm) = arm else { return Ok(None) };
            arms.push(arm);
        }
        Ok(Some(trees::connect(arms, false)))
    }

    /// A condition as a list of values, if that is short, and if it may be a better start than the `input` has.
    async fn short_list(
        &self,
        condition: &Expr,
        (input, demand): (&LogicalPlan, &Demand),
    ) -> Result<Option<Expr>> {
        let (own, all) = (self.rank(input, demand), Demand::default());
        let Some(test) = Membership::of(condition).filter(|it| trees::is_on(&it.key, input.schema())) else {
            return Ok(None);
        };
        if own.is_some_and(|rank| rank.is_unique) || self.rank(&test.plan, &all).is_none() {
            return Ok(None);
        }
        let most = if own.is_some() { FAST_TRIED_ROWS } else { self.path.rows_left() };
        self.few(&test.plan, &all, most).await?.map(|rows| test.as_list(&rows)).transpose()
    }

    async fn filter_by_subquery(&self, rows: Rows, condition: Expr) -> Result<Rows> {
        if rows.len() == 0 {
            return Ok(rows);
        }
        if let Some(test) = Membership::of(&condition) {
            let are_members = self.members(&test, &rows).await?;
            return rows.keep(are_members);
        }
        let conditions = [condition];
        let (conditions, extended) = self.with_subqueries(&conditions, rows.clone()).await?;
        rows.keep(extended.meet(&conditions)?)
    }

    /// Whether a test holds for each row. It reads a few rows for each key, and more only for the keys without a match.
    async fn members(&self, test: &Membership, rows: &Rows) -> Result<Vec<bool>> {
        let nothing = ScalarValue::try_from(test.key.get_type(&*rows.schema)?)?;
        let (keys, mut are_members) = (rows.tuples([&test.key])?.concat(), vec![false; rows.len()]);
        let is_filtered = any_node(&test.plan, |node| matches!(node, LogicalPlan::Filter(_)));
        // Many keys must not use up the limit before their first rows are tried.
        let has_room = 2 * FAST_GROWTH * keys.len() <= self.path.rows_left();
        let mut count = if is_filtered && has_room { FAST_GROWTH } else { 1 };
        loop {
            let open = keys.iter().zip(&are_members).filter(|it| !it.1).map(|it| it.0.clone());
            let lookup = among(test.value.clone(), open, nothing.clone());
            let demand = Demand { is_per_value: true, ..Demand::first(count) }.and([&lookup]);
            let found = self.rows(&test.plan, demand).await?.filter(&[lookup])?;
            let matches = rows.meet(&[test.as_list(&found)?])?;
            are_members.iter_mut().zip(matches).for_each(|(is_member, matches)| *is_member |= matches);
            if found.is_complete || !are_members.contains(&false) {
                return Ok(are_members);
            }
            require(count < self.path.rows_left())?;
            count *= FAST_GROWTH;
        }
    }

    /// Adds a column for each subquery of some expressions, and gives those in terms of the new columns.
    pub(super) async fn with_subqueries<'e>(
        &self,
        exprs: &'e [Expr],
        mut rows: Rows,
    ) -> Result<(Cow<'e, [Expr]>, Rows)> {
        let mut exprs = Cow::Borrowed(exprs);
        while let Some(test) = exprs.iter().flat_map(subqueries).next() {
            let column = Column::new_unqualified(format!("#subquery{}", self.added.fetch_add(1, Relaxed)));
            let results = self.results(&test, &rows).boxed().await?;
            let extended = Rows::named(rows.columns().chain([(column.clone(), results)]), rows.len())?;
            rows = Rows { is_complete: rows.is_complete, ..extended };
            for expr in exprs.to_mut() {
                *expr = replace(std::mem::take(expr), |part| (*part == test).then(|| column.clone().into()))?
                    .data;
            }
        }
        Ok((exprs, rows))
    }

    /// Those of a subquery for each row.
    async fn results(&self, test: &Expr, rows: &Rows) -> Result<ArrayRef> {
        if rows.len() == 0 {
            return Ok(new_empty_array(&test.get_type(&*rows.schema)?));
        }
        if let Expr::Exists(Exists { subquery, negated }) = test
            && let Some(test) = Membership::of_exists(&subquery.subquery)
        {
            let are_members = self.members(&test, rows).await?;
            return Ok(Arc::new(BooleanArray::from_iter(are_members.into_iter().map(|it| it != *negated))));
        }
        let key = if let Expr::InSubquery(it) = test { Some(&*it.expr) } else { None };
        let (keys, mut results) = (rows.tuples(key)?, vec![ScalarValue::Null; rows.len()]);
        for (found, places) in
            self.instances(subquery_of(test).ok_or_else(gives_up)?, rows, rows_needed(test)).await?
        {
            for place in places.into_iter().map(|place| place as usize) {
                give_way().await;
                results[place] = result(test, &found, keys[place].first())?;
            }
        }
        Ok(ScalarValue::iter_to_array(results)?)
    }

    /// The first rows of a subquery for each distinct value of its outer columns, and the places of the rows that have it.
    pub(super) async fn instances(
        &self,
        subquery: &Subquery,
        rows: &Rows,
        count: Option<usize>,
    ) -> Result<Vec<(Rows, Vec<u32>)>> {
        let local = |outer: &Expr| match outer {
            Expr::OuterReferenceColumn(_, column) if rows.schema.has_column(column) => {
                Some((outer.clone(), Expr::from(column.clone())))
            }
            _ => None,
        };
        let (outer, columns): (Vec<_>, Vec<_>) = subquery.outer_ref_columns.iter().filter_map(local).unzip();
        // Rows with equal values share an instance.
        require(outer.is_empty() || !has_part(&subquery.subquery, Expr::is_volatile_node))?;
        let groups = grouped(rows.tuples(&columns)?);
        if groups.len() > 1 {
            if let Some(all) =
                self.instances_together(&subquery.subquery, (rows, &groups), count).boxed().await?
            {
                return Ok(all);
            }
            // Reads that run side by side must not choose a timestamp each.
            self.run.choose_time().await?;
        }
        let instance = |(values, places): (Vec<ScalarValue>, Vec<u32>)| {
            let outer = &outer;
            async move {
                if outer.is_empty() {
                    return Ok((self.once(&subquery.subquery, count).await?, places));
                }
                give_way().await;
                let value_of =
                    |part: &Expr| outer.iter().position(|it| it == part).map(|place| values[place].clone());
                let fill = |node| map_expressions(node, |expr| with_constants(expr, value_of));
                let plan = transform_up_with_subqueries(LogicalPlan::clone(&subquery.subquery), fill)?.data;
                Ok::<_, Failure>((self.up_to(&plan, count).await?, places))
            }
        };
        let (mut groups, mut all) = (groups.into_iter(), Vec::new());
        while groups.len() > 0 {
            let some: Vec<_> = groups.by_ref().take(FAST_INSTANCES_AT_ONCE).map(instance).collect();
            all.extend(try_join_all(some).await?);
        }
        Ok(all)
    }

    async fn up_to(&self, plan: &LogicalPlan, count: Option<usize>) -> Result<Rows> {
        // Even an instance that finds nothing costs a call.
        self.path.count(1, 0)?;
        match count {
            Some(count) => self.first(plan, Demand::first(count)).await,
            None => self.rows(plan, Demand::default()).await,
        }
    }

    /// The same for a plan that is not correlated. It runs once, also if a limit asks again.
    async fn once(&self, plan: &Arc<LogicalPlan>, count: Option<usize>) -> Result<Rows> {
        let suffices = |rows: &Rows| rows.is_complete || count.is_some_and(|count| rows.len() >= count);
        let known = lock(&self.constants)
            .iter()
            .find(|(it, rows)| Arc::ptr_eq(it, plan) && suffices(rows))
            .map(|it| it.1.clone());
        if let Some(rows) = known {
            return Ok(rows);
        }
        let rows = self.up_to(plan, count).await?;
        lock(&self.constants).push((Arc::clone(plan), rows.clone()));
        Ok(rows)
    }
}
