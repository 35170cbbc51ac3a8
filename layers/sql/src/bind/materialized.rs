//! Binds the query of a materialized view, for its feed and for its readers.
//!
//! The query is planned on the columns that it had at its creation, so later columns cannot change its meaning. Each
//! generation records the [`Stamp`] of its plan. A planner that arrives at another one neither reads nor continues it.
//! Feeds and readers plan it with the settings of its creation, such as the time zone.

use super::portable::is_portable;
use super::source::Source;
use super::{Planned, Purpose, bind_stored};
use crate::catalog::derived::materialized::{Materialized, PORTABLE, REVISION, Stamp};
use crate::catalog::derived::totals::Total;
use crate::catalog::layout::HIDDEN;
use crate::catalog::table::{Content, Table, feed_settings};
use crate::error::{Result, refuse_if, unsupported};
use crate::expr::arrays::kind_of;
use crate::expr::typed::{Typed, Typer};
use crate::traversal::{Tree as _, apply_with_subqueries};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, LogicalPlan, LogicalPlanBuilder, ident};
use ebla_feed::Feed;
use ebla_pgtypes::{Coercion, Context};
use ebla_schema::Column;
use std::collections::BTreeSet;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The query, taken apart.
pub(crate) struct Parts {
    plan: LogicalPlan,
    columns: Vec<Column>,
    aggregate: Aggregate,
    pub(crate) filter: Option<Expr>,
    pub(crate) totals: Vec<Total>,
    /// What each total takes of a row.
    pub(crate) inputs: Vec<Expr>,
    pub(crate) checks_text: bool,
    revision: u32,
}

impl Materialized {
    /// Fixes its meaning, if `check` finds that a feed can compute it. Gives the columns that the schema must keep.
    pub(crate) fn bind(
        &mut self,
        table: &Arc<Table>,
        creator: &Arc<Context>,
        check: impl FnOnce(&Parts) -> Result<()>,
    ) -> Result<Vec<String>> {
        // The plans differ if the query calls functions such as `current_setting`.
        let in_session = self.parts_on(table, creator)?;
        let with_time = self.parts_on(table, &self.context(creator)?)?;
        refuse_if(in_session.plan != with_time.plan, "a materialized view that depends on the session")?;
        let parts = self.parts_on(table, &self.context(&Context::default())?)?;
        check(&parts)?;
        // A cast of a text such as `today` is folded only where the time is known.
        refuse_if(with_time.stamp() != parts.stamp(), "the current time in a materialized view")?;
        let exprs = parts.filter.iter().chain(&parts.aggregate.group_expr).chain(&parts.aggregate.aggr_expr);
        let used: Vec<_> = exprs.flat_map(Expr::column_refs).map(|column| column.name.clone()).collect();
        self.sources = Some(in_order(table, &used));
        self.stamp = Some(self.parts(table, &used, creator)?.stamp());
        Ok(in_order(table, &used))
    }

    /// The context of its query. The time stays, for the part that a reader runs.
    fn context(&self, reader: &Context) -> Result<Arc<Context>> {
        Ok(Arc::new(Context { style: self.style.load()?, session: None, ..reader.clone() }))
    }

    /// `fields` are those of its feed.
    pub(crate) fn parts(&self, table: &Arc<Table>, fields: &[String], reader: &Context) -> Result<Parts> {
        let sources = self.sources.clone().unwrap_or_else(|| in_order(table, fields));
        let names = sources.iter().map(String::as_str).chain(HIDDEN);
        let columns = names.filter_map(|name| table.column(name)).cloned().collect();
        let context = self.context(reader)?;
        match self.parts_on(&Arc::new(Table { columns, ..Table::clone(table) }), &context) {
            // The query may name a column that no total reads.
            Err(_) if self.sources.is_none() => self.parts_on(table, &context),
            parts => parts,
        }
    }

    fn parts_on(&self, table: &Arc<Table>, context: &Arc<Context>) -> Result<Parts> {
        let query = self.as_view().query()?;
        let purpose = match self.sources {
            None => Purpose::Inherited,
            Some(_) if self.is_lenient => Purpose::Lenient,
            Some(_) => Purpose::Stored,
        };
        let Planned { plan, columns, .. } = bind_stored(table, &query, purpose, context)?;
        let (mut lowest, mut leaves) = (None, 0);
        apply_with_subqueries(&plan, |node| {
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
        let LogicalPlan::TableScan(scan) = below else { return Err(other()) };
        refuse_if(
            Source::undecided(scan).is_none(),
            "a materialized view of search(), of another function or of a catalog",
        )?;
        refuse_if(
            aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))),
            "ROLLUP or CUBE in a materialized view",
        )?;
        let keys = aggregate.group_expr.iter().map(|key| Ok((Total::Key, key.clone())));
        let calls = aggregate.aggr_expr.iter().zip(&aggregate.schema.fields()[keys.len()..]);
        let (totals, inputs): (Vec<_>, Vec<_>) = keys
            .chain(calls.map(|(call, field)| Total::of(call, field.data_type())))
            .collect::<Result<_>>()?;
        let revision =
            if is_portable(&query, &totals, &inputs, filter.as_ref()) { PORTABLE } else { REVISION };
        Ok(Parts {
            plan,
            columns,
            aggregate,
            filter,
            totals,
            inputs,
            checks_text: self.checks_text,
            revision,
        })
    }

    /// The plan that reads the view, and its columns.
    pub(crate) fn plan(feed: Feed, reader: &Context) -> Result<(LogicalPlan, Vec<Column>)> {
        let view: Self = feed_settings(&feed.spec.settings)?;
        let parts = view.parts(&Arc::new(Table::of(Arc::clone(&feed.table))?), &feed.spec.fields, reader)?;
        let (stamp, Parts { plan, columns: results, aggregate, totals, .. }) = (parts.stamp(), parts);
        let kinds = totals
            .iter()
            .zip(aggregate.schema.fields())
            .map(|(total, field)| total.stored_type(field.data_type()));
        let columns = kinds.enumerate().map(|(place, kind)| Column::new(format!("c{place}"), kind)).collect();
        let table = Table::computed(feed.name(), columns, Content::Groups(Box::new(feed), totals, stamp));
        let schema = Source::schema_of(&table, false);
        let source = Source { slot: None, table: Arc::new(table), schema, takes_filters: false };
        let scan = LogicalPlanBuilder::scan("groups", Arc::new(source), None)?;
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
        // An earlier release may have given a column another type.
        let (typer, mut outputs) = (Typer::new(view.context(reader)?, Vec::new()), Vec::new());
        for ((output, result), column) in plan.schema().columns().into_iter().zip(results).zip(&view.columns)
        {
            let value =
                typer.cast(Typed::new(output.into(), result.kind), &column.kind, Coercion::Explicit)?;
            outputs.push(value.expr.alias(&column.name));
        }
        Ok((LogicalPlanBuilder::from(plan).project(outputs)?.build()?, view.columns))
    }
}

/// Those of the `names` that the table declares, in its order.
fn in_order(table: &Table, names: &[String]) -> Vec<String> {
    table.visible().map(|column| &column.name).filter(|name| names.contains(name)).cloned().collect()
}

/// The name of a column, or that of a field below it, such as `address.city`.
fn path_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Column(column) => Some(column.name.clone()),
        Expr::ScalarFunction(call) if call.name() == "get_field" => {
            let [value, Expr::Literal(name, _)] = &call.args[..] else { return None };
            Some(format!("{}.{name}", path_of(value)?))
        }
        _ => None,
    }
}

impl Parts {
    /// The columns and fields that it reads.
    pub(crate) fn paths(&self) -> Vec<String> {
        let mut paths = BTreeSet::new();
        for expr in self.filter.iter().chain(&self.aggregate.group_expr).chain(&self.aggregate.aggr_expr) {
            _ = expr.apply(|expr| {
                let Some(path) = path_of(expr) else { return Ok(TreeNodeRecursion::Continue) };
                paths.insert(path);
                Ok(TreeNodeRecursion::Jump)
            });
        }
        paths.into_iter().collect()
    }

    /// It does not depend on the name of the table, which a restore can change.
    pub(crate) fn stamp(&self) -> Stamp {
        let text = |expr: &Expr| unnormalize_col(expr.clone().unalias_nested().data).to_string();
        let totals = self.totals.iter().zip(&self.inputs).zip(self.aggregate.schema.fields());
        let totals = totals.map(|((total, input), field)| {
            format!("{total:?} {} {}\n", text(input), kind_of(field.data_type()))
        });
        let plan: String = totals.chain(self.filter.iter().map(text)).collect();
        Stamp { revision: self.revision, plan: format!("{:016x}", xxh3_64(plan.as_bytes())) }
    }
}
