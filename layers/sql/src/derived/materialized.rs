//! A materialized view. Its feed keeps the output of the query's aggregate. A reader runs the rest of the query on that,
//! so averages, `HAVING` and other expressions of totals are those of the plain query.
//!
//! The query is planned on the columns that it had at its creation, so later columns cannot change its meaning. Each
//! generation records the [`Stamp`] of its plan. A planner that arrives at another one neither reads nor continues it.

use super::REVISION;
use super::evaluator::Evaluator;
use crate::arrays::{Row, kind_of};
use crate::binder::Planned;
use crate::error::{Result, overflow, refuse_if, unsupported};
use crate::fragment::layout::HIDDEN;
use crate::read::Source;
use crate::run::Run;
use crate::table::{Content, Table};
use crate::view::View;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable as _, LogicalPlan, LogicalPlanBuilder, ident, lit, when,
};
use ebla_client::v1;
use ebla_feed::{Feed, Group, Grouped, Kind, Layout};
use ebla_schema::{Column, Datum, Decimal, Type};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The settings of its feed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Materialized {
    pub(crate) sql: String,
    pub(crate) columns: Vec<Column>,
    /// The columns of the table that it reads, in their order at its creation. Release 0.3.0 stored neither field.
    pub(super) sources: Option<Vec<String>>,
    pub(super) stamp: Option<Stamp>,
}

/// Identifies the meaning and the layout of stored groups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub(super) revision: u32,
    /// A hash of the filter, and of the kind, the input and the type of each total.
    plan: String,
}

impl Stamp {
    /// Whether a generation with these settings has such groups. Those of release 0.3.0 have revision 1.
    pub(crate) fn fits(&self, settings: &str) -> bool {
        super::settings(settings)
            .is_ok_and(|view: Materialized| view.stamp.map_or(self.revision == 1, |stored| stored == *self))
    }
}

/// A column of the aggregate, and what a [`Group`] keeps for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Total {
    /// One of its values.
    Key,
    /// One sum.
    Count,
    /// Three sums: the count of values, their upper halves and their lower halves. So none overflows.
    Sum,
    /// One minimum.
    Min,
    /// One minimum, of inverted bytes.
    Max,
}

/// The query, taken apart.
pub(super) struct Parts {
    pub plan: LogicalPlan,
    columns: Vec<Column>,
    aggregate: Aggregate,
    filter: Option<Expr>,
    totals: Vec<Total>,
    /// What each total takes of a row.
    inputs: Vec<Expr>,
}

impl Materialized {
    /// The materialized views of these tables, as the catalog shows them.
    pub(crate) fn all(tables: &[v1::TableSummary]) -> impl Iterator<Item = View> + use<> {
        let feeds = Feed::listed(tables).into_iter().filter(|feed| feed.spec.sink == Kind::View);
        feeds.filter_map(|feed| {
            Some(View { name: feed.name(), ..super::settings::<Self>(&feed.spec.settings).ok()?.as_view() })
        })
    }

    pub(super) fn as_view(&self) -> View {
        View { sql: self.sql.clone(), columns: self.columns.clone(), ..View::default() }
    }

    /// Fixes its meaning. Gives the columns that the schema must keep.
    pub(super) fn bind(&mut self, run: &Run, table: &Arc<Table>) -> Result<Vec<String>> {
        let parts = self.parts_on(run, table)?;
        parts.evaluator(run, table)?;
        let exprs = parts.filter.iter().chain(&parts.aggregate.group_expr).chain(&parts.aggregate.aggr_expr);
        let used: Vec<_> = exprs.flat_map(Expr::column_refs).map(|column| column.name.clone()).collect();
        self.sources = Some(in_order(table, &used));
        self.stamp = Some(self.parts(run, table, &used)?.stamp());
        Ok(in_order(table, &used))
    }

    /// `fields` are those of its feed.
    pub(super) fn parts(&self, run: &Run, table: &Arc<Table>, fields: &[String]) -> Result<Parts> {
        let sources = self.sources.clone().unwrap_or_else(|| in_order(table, fields));
        let names = sources.iter().map(String::as_str).chain(HIDDEN);
        let columns = names
            .filter_map(|name| table.columns.iter().find(|column| column.name == name))
            .cloned()
            .collect();
        match self.parts_on(run, &Arc::new(Table { columns, ..Table::clone(table) })) {
            // The query may name a column that no total reads.
            Err(_) if self.sources.is_none() => self.parts_on(run, table),
            parts => parts,
        }
    }

    fn parts_on(&self, run: &Run, table: &Arc<Table>) -> Result<Parts> {
        let Planned { plan, columns, .. } = run.plan_on(table, *self.as_view().query()?)?;
        let (mut lowest, mut leaves) = (None, 0);
        plan.apply_with_subqueries(|node| {
            leaves += usize::from(node.inputs().is_empty());
            if let LogicalPlan::Aggregate(aggregate) = node {
                lowest = Some(aggregate.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let other = || unsupported("a materialized view that does not group the rows of one table");
        let aggregate = lowest.filter(|_| leaves == 1).ok_or_else(other)?;
        let (filter, below) = match &*aggregate.input {
            LogicalPlan::Filter(filter) => (Some(filter.predicate.clone()), &*filter.input),
            below => (None, below),
        };
        let LogicalPlan::TableScan(scan) =
            (if let LogicalPlan::SubqueryAlias(alias) = below { &alias.input } else { below })
        else {
            return Err(other());
        };
        refuse_if(
            Source::undecided(scan).is_none(),
            "a materialized view of search(), of another function or of a catalog",
        )?;
        refuse_if(
            aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))),
            "ROLLUP or CUBE in a materialized view",
        )?;
        let keys = aggregate.group_expr.iter().map(|key| Ok((Total::Key, key.clone())));
        let (totals, inputs) = keys.chain(aggregate.aggr_expr.iter().map(total_of)).collect::<Result<_>>()?;
        Ok(Parts { plan, columns, aggregate, filter, totals, inputs })
    }

    /// The plan with which `run` reads the view, and its columns.
    pub(crate) fn plan(run: &Run, feed: Feed) -> Result<(LogicalPlan, Vec<Column>)> {
        let view: Self = super::settings(&feed.spec.settings)?;
        let parts = view.parts(run, &Arc::new(Table::of(Arc::clone(&feed.table))?), &feed.spec.fields)?;
        let (stamp, Parts { plan, columns: mut results, aggregate, totals, .. }) = (parts.stamp(), parts);
        let columns = aggregate
            .schema
            .fields()
            .iter()
            .enumerate()
            .map(|(place, field)| Column::new(format!("c{place}"), kind_of(field.data_type())));
        let table =
            Table::computed(feed.name(), columns.collect(), Content::Groups(Box::new(feed), totals, stamp));
        let scan = LogicalPlanBuilder::scan(
            "groups",
            provider_as_source(Arc::new(Source::new(Arc::new(table), Arc::clone(&run.reading), false))),
            None,
        )?;
        let mut outputs = Vec::new();
        for (stored, (qualifier, field)) in scan.schema().fields().iter().zip(aggregate.schema.iter()) {
            outputs.push(
                ident(stored.name())
                    .cast_to(field.data_type(), scan.schema().as_ref())?
                    .alias_qualified(qualifier.cloned(), field.name()),
            );
        }
        let mut stored = Some(scan.project(outputs)?.build()?);
        let replace = |node: LogicalPlan| {
            stored
                .take_if(|_| matches!(node, LogicalPlan::Aggregate(_)))
                .unwrap_or(node)
                .recompute_schema()
                .map(Transformed::yes)
        };
        let plan = plan.transform_up(replace)?.data;
        let names: Vec<_> = plan
            .schema()
            .columns()
            .into_iter()
            .zip(&view.columns)
            .map(|(output, column)| Expr::Column(output).alias(&column.name))
            .collect();
        results.iter_mut().zip(view.columns).for_each(|(result, stored)| result.name = stored.name);
        Ok((LogicalPlanBuilder::from(plan).project(names)?.build()?, results))
    }
}

/// Those of the `names` that the table declares, in its order.
fn in_order(table: &Table, names: &[String]) -> Vec<String> {
    table.visible().map(|column| &column.name).filter(|name| names.contains(name)).cloned().collect()
}

impl Parts {
    /// It does not depend on the name of the table, which a restore can change.
    pub(super) fn stamp(&self) -> Stamp {
        let text = |expr: &Expr| unnormalize_col(expr.clone().unalias_nested().data).to_string();
        let totals = self.totals.iter().zip(&self.inputs).zip(self.aggregate.schema.fields());
        let totals = totals.map(|((total, input), field)| {
            format!("{total:?} {} {}\n", text(input), kind_of(field.data_type()))
        });
        let plan: String = totals.chain(self.filter.iter().map(text)).collect();
        Stamp { revision: REVISION, plan: format!("{:016x}", xxh3_64(plan.as_bytes())) }
    }

    pub(super) fn sink(self, run: &Run, table: &Table, layout: Arc<Layout>) -> Result<Grouped> {
        let (evaluator, totals) = (self.evaluator(run, table)?, self.totals);
        Ok(Grouped::new(
            layout,
            evaluator.derive(move |_, values, kinds| Ok(contribution(&totals, &values, kinds))),
        ))
    }

    fn evaluator(&self, run: &Run, table: &Table) -> Result<Evaluator> {
        let evaluator = Evaluator::new(run, table, self.filter.clone(), self.inputs.clone())?;
        for (total, kind) in self.totals.iter().zip(&evaluator.kinds) {
            refuse_if(
                *total == Total::Sum && *kind == Type::Double,
                "a materialized sum or avg of doubles, which would drift without a cast to decimal,",
            )?;
            refuse_if(
                !kind.is_ordered(),
                &format!("a group or total of type {} in a materialized view", kind.name()),
            )?;
        }
        Ok(evaluator)
    }
}

fn total_of(call: &Expr) -> Result<(Total, Expr)> {
    let other = || {
        unsupported("a materialized aggregate other than count, sum, avg, min and max, or one with DISTINCT,")
    };
    let Expr::AggregateFunction(call) = call.clone().unalias_nested().data else { return Err(other()) };
    let (total, input) = match (call.func.name(), &call.params.args[..], call.params.distinct) {
        ("count", [value], false) => (Total::Count, when(value.clone().is_not_null(), lit(true)).end()?),
        ("sum", [value], false) => (Total::Sum, value.clone()),
        ("min" | "bool_and", [value], _) => (Total::Min, value.clone()),
        ("max" | "bool_or", [value], _) => (Total::Max, value.clone()),
        _ => return Err(other()),
    };
    Ok((total, call.params.filter.into_iter().try_fold(input, |input, filter| when(*filter, input).end())?))
}

fn turned(total: Total, bytes: Vec<u8>) -> Vec<u8> {
    if total == Total::Max { bytes.into_iter().map(|byte| !byte).collect() } else { bytes }
}

fn contribution(totals: &[Total], values: &Row, kinds: &[Type]) -> Group {
    let (mut group, halves) =
        (Group::default(), |number: i128| [1, number >> 64, number & i128::from(u64::MAX)]);
    for ((total, value), kind) in totals.iter().zip(values).zip(kinds) {
        match (total, value) {
            (Total::Key, _) => group.values.push(value.ordered(kind)),
            (Total::Count, _) => group.sums.push((!value.is_null()).into()),
            (Total::Sum, Datum::Integer(number)) => group.sums.extend(halves((*number).into())),
            (Total::Sum, Datum::Decimal(number)) => group.sums.extend(halves(number.0)),
            (Total::Sum, _) => group.sums.extend([0; 3]),
            (Total::Min | Total::Max, _) => {
                group.minimums.push((!value.is_null()).then(|| turned(*total, value.ordered(kind))))
            }
        }
    }
    group
}

/// The output of the aggregate for a group. The default group gives that for no rows.
pub(crate) fn row_of(group: Group, totals: &[Total], columns: &[Column]) -> Result<Row> {
    let (mut values, mut sums, mut minimums) =
        (group.values.into_iter(), group.sums.into_iter(), group.minimums.into_iter());
    let mut sum = || sums.next().unwrap_or(0);
    let number = |number: i128, kind: &Type| match kind {
        Type::Decimal(digits, scale) => Decimal(number, *scale).exactly(*digits, *scale).map(Datum::Decimal),
        _ => number.try_into().ok().map(Datum::Integer),
    };
    let value = |(total, Column { kind, .. }): (&Total, &Column)| match total {
        Total::Key => Some(Datum::from_ordered(&values.next().unwrap_or_default(), kind)),
        Total::Count => number(sum(), kind),
        Total::Sum => match [sum(), sum(), sum()] {
            [0, ..] => Some(Datum::Null),
            [_, upper, lower] => number(upper.checked_mul(1 << 64)?.checked_add(lower)?, kind),
        },
        Total::Min | Total::Max => {
            Some(Datum::from_ordered(&turned(*total, minimums.next().flatten().unwrap_or_default()), kind))
        }
    };
    totals.iter().zip(columns).map(value).collect::<Option<_>>().ok_or_else(overflow)
}
