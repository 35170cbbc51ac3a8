//! The syntax of aggregate and window calls, and where they may stand. `expr/aggregates/` gives them their meaning.

use super::calls::has_aggregate_clauses;
use super::order::direction;
use super::scope::{Allows, Range};
use super::{Binder, nodes};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::expr::aggregates::{self, AggregateCall, Edge, Frame, Order, Window};
use crate::expr::trees;
use crate::expr::typed::Typed;
use crate::parse::{Exclusion, folded};
use crate::traversal::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_aggregate::grouping::grouping_udaf;
use datafusion::logical_expr::{self, Expr, LogicalPlan, ident};
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList,
    Ident, NamedWindowDefinition, NamedWindowExpr, NullTreatment, OrderByExpr, WindowFrameBound, WindowSpec,
    WindowType,
};
use ebla_schema::Type;
use std::sync::Arc;

/// The expressions that a call evaluates for each row.
fn inputs(call: &AggregateCall) -> impl Iterator<Item = &Expr> {
    let sorted = call.order.iter().chain(&call.within_group).map(|key| &key.value);
    call.arguments.iter().chain(sorted).map(|value| &value.expr).chain(&call.filter)
}

/// Whether two window calls can share one sort.
fn sort_alike(a: &Expr, b: &Expr) -> bool {
    let (Expr::WindowFunction(a), Expr::WindowFunction(b)) = (a, b) else { return false };
    (&a.params.partition_by, &a.params.order_by) == (&b.params.partition_by, &b.params.order_by)
}

/// The column that is defined as this expression.
fn column_of(expr: &Expr, definitions: &[Expr]) -> Option<Expr> {
    definitions.iter().find_map(|definition| match definition {
        Expr::Alias(alias) if *alias.expr == *expr => Some(ident(&alias.name)),
        _ => None,
    })
}

/// Adds the volatile keys of windows to a plan. As in PostgreSQL, equal parts of `exprs` get the same values.
pub(super) fn compute_keys<'a>(
    plan: LogicalPlan,
    keys: Vec<Expr>,
    exprs: impl Iterator<Item = &'a mut Expr>,
) -> Result<LogicalPlan> {
    let read = |part| Ok(column_of(&part, &keys).map_or(Transformed::no(part), Transformed::yes));
    for expr in exprs.filter(|expr| expr.is_volatile()) {
        *expr = std::mem::take(expr).transform_down(read)?.data;
    }
    nodes::extend(plan, keys)
}

impl Binder<'_> {
    pub(super) fn aggregate_call(
        &mut self,
        name: String,
        syntax: &Function,
        list: &FunctionArgumentList,
    ) -> Result<Typed> {
        // Within a sum, literals had the type `integer` in release 0.3.0 too.
        let was_inherited = self.is_inherited;
        self.is_inherited &= name != "sum";
        let call = self.restricted(Allows::Windows, |binder| binder.call_parts(name, syntax, list));
        self.is_inherited = was_inherited;
        let mut call = call?;
        let (is_window, allows) = (call.over.is_some(), self.level().allows);
        let is_nested =
            inputs(&call).any(|expr| nodes::has_window(expr) || (!is_window && nodes::has_aggregate(expr)));
        if !is_window && (self.level().is_operand || self.reads_only_outer(&call)) {
            return self.lift(|binder| binder.aggregate_call(call.name, syntax, list));
        }
        self.share_sorted_arguments(&mut call);
        let value = if call.name == "grouping" {
            refuse_if(has_aggregate_clauses(syntax) || call.arguments.is_empty(), "this form of grouping()")?;
            Typed::new(grouping_udaf().call(inputs(&call).cloned().collect()), Type::Integer)
        } else {
            let gives_numbers = crate::expr::json_forms::gives_numbers(&call.name, &call.arguments);
            call.arguments = self.arguments_with_fallback(&call.name, call.arguments);
            let bind = match (&*call.name, &call.arguments[..]) {
                ("array_agg", [Typed { kind: Type::Array(_), .. }])
                    if self.falls_back && !is_window && !call.is_distinct =>
                {
                    aggregates::bind_ragged
                }
                _ if self.is_stored => aggregates::bind_stored,
                _ => aggregates::bind,
            };
            bind(self.typer, call)?.number_if(gives_numbers)
        };
        if is_window && (is_nested || allows < Allows::Windows) {
            return Err(bad_query(
                "42P20",
                "a window function is not allowed here: compute it in a subquery",
            ));
        }
        if is_nested || allows < Allows::Aggregates {
            return Err(bad_query(
                "42803",
                "an aggregate is not allowed here: use HAVING, or compute it in a subquery",
            ));
        }
        self.level().has_aggregates |= !is_window;
        Ok(value)
    }

    /// Replaces a volatile argument by a column if it is also a sort key, so that both have the same values.
    fn share_sorted_arguments(&mut self, call: &mut AggregateCall) {
        for key in call.order.iter_mut().map(|key| &mut key.value.expr).filter(|key| key.is_volatile()) {
            if let Some(argument) = call.arguments.iter_mut().find(|argument| argument.expr == *key) {
                let definition = self.define("key", key);
                argument.expr = key.clone();
                self.level().aggregate_keys.push(definition);
            }
        }
    }

    /// Such an aggregate belongs to the outer query.
    fn reads_only_outer(&mut self, call: &AggregateCall) -> bool {
        // The arguments before `WITHIN GROUP` are not aggregated.
        let aggregated =
            || inputs(call).skip(if call.within_group.is_empty() { 0 } else { call.arguments.len() });
        let ranges = &self.level().scope.ranges;
        let is_own = |reference: &Expr| {
            ranges
                .iter()
                .flat_map(Range::values)
                .any(|it| it.expr.try_as_col() == nodes::outer_column(reference))
        };
        let passes = |test: &dyn Fn(&Expr) -> bool| {
            aggregated().any(|expr| {
                trees::contains(expr, |node| {
                    trees::subquery_of(node).is_some_and(|it| it.outer_ref_columns.iter().any(test))
                })
            })
        };
        (aggregated().any(Expr::contains_outer) || passes(&|_| true))
            && !aggregated().any(Expr::any_column_refs)
            && !passes(&is_own)
    }

    fn call_parts(
        &mut self,
        name: String,
        syntax: &Function,
        list: &FunctionArgumentList,
    ) -> Result<AggregateCall> {
        let is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
        let (arguments, names) = match &list.args[..] {
            [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] if is_distinct => {
                return Err(bad_query(
                    "42601",
                    "DISTINCT does not apply to *: name a column, or the table for its whole row",
                ));
            }
            [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] => Default::default(),
            [] if name == "count" && !self.is_stored => {
                return Err(bad_query("42809", "count has no argument: write count(*)"));
            }
            arguments => self.arguments(arguments)?,
        };
        refuse_if(!names.is_empty(), "a named argument of an aggregate")?;
        let mut call = AggregateCall {
            name,
            arguments,
            is_distinct,
            ignores_nulls: syntax.null_treatment == Some(NullTreatment::IgnoreNulls),
            filter: self.clause(syntax.filter.as_deref(), Allows::Scalars)?,
            order: Vec::new(),
            within_group: self.orders(&syntax.within_group)?,
            over: match &syntax.over {
                None => None,
                Some(WindowType::NamedWindow(name)) => Some(self.named_window(name)?),
                Some(WindowType::WindowSpec(window)) => {
                    Some(self.window(window, self.clauses.exclusion_of_call(syntax))?)
                }
            },
        };
        for clause in &list.clauses {
            match clause {
                FunctionArgumentClause::OrderBy(keys) => call.order = self.orders(keys)?,
                FunctionArgumentClause::IgnoreOrRespectNulls(nulls) => {
                    call.ignores_nulls = *nulls == NullTreatment::IgnoreNulls
                }
                _ => return Err(unsupported("this clause in the arguments of an aggregate")),
            }
        }
        Ok(call)
    }

    fn orders(&mut self, keys: &[OrderByExpr]) -> Result<Vec<Order>> {
        let order = keys.iter().map(|key| {
            let (value, (is_descending, nulls_first)) = (self.expr(&key.expr)?, direction(key)?);
            Ok(Order { value: self.typer.known(value)?, is_descending, nulls_first })
        });
        order.collect()
    }

    pub(super) fn declare_windows(&mut self, definitions: &[NamedWindowDefinition]) -> Result<()> {
        for NamedWindowDefinition(name, definition) in definitions {
            if self.named_window(name).is_ok() {
                return Err(bad_query("42P20", format!("window {name} is defined twice: rename one")));
            }
            let window = match definition {
                NamedWindowExpr::NamedWindow(other) => self.named_window(other)?,
                NamedWindowExpr::WindowSpec(window) => {
                    self.window(window, self.clauses.exclusion_of_window(name))?
                }
            };
            self.level().windows.push((folded(name), window));
        }
        Ok(())
    }

    fn named_window(&mut self, name: &Ident) -> Result<Window> {
        let wanted = folded(name);
        let found =
            self.level().windows.iter().find(|(known, _)| *known == wanted).map(|(_, window)| window.clone());
        found
            .ok_or_else(|| bad_query("42704", format!("window {name} does not exist: define it with WINDOW")))
    }

    fn window(
        &mut self,
        WindowSpec { window_name, partition_by, order_by, window_frame }: &WindowSpec,
        exclusion: Option<Exclusion>,
    ) -> Result<Window> {
        let (mut partition, mut order) = self.restricted(Allows::Aggregates, |binder| {
            Ok((binder.exprs(partition_by)?, binder.orders(order_by)?))
        })?;
        for key in partition.iter_mut().chain(order.iter_mut().map(|key| &mut key.value)) {
            self.evaluate_once(&mut key.expr);
        }
        if let Some(name) = window_name {
            let base = self.named_window(name)?;
            if !partition.is_empty() || base.frame.is_some() || !(order.is_empty() || base.order.is_empty()) {
                return Err(bad_query(
                    "42P20",
                    format!("the clauses of window {name} cannot be replaced: define another window"),
                ));
            }
            partition = base.partition;
            order.extend(base.order);
        }
        let Some(frame) = window_frame else { return Ok(Window { partition, order, ..Window::default() }) };
        let (start, start_offset) = self.edge(&frame.start_bound)?;
        let (end, end_offset) =
            self.edge(frame.end_bound.as_ref().unwrap_or(&WindowFrameBound::CurrentRow))?;
        let frame = Frame { units: frame.units.into(), start, end, exclusion, range: None };
        Ok(Window { partition, order, frame: Some(frame), offsets: [start_offset, end_offset] })
    }

    /// Replaces a volatile key by a column, so that the sort and the window see the same values.
    fn evaluate_once(&mut self, key: &mut Expr) {
        if let Some(column) = column_of(key, &self.level().window_keys) {
            *key = column;
        } else if key.is_volatile() {
            let definition = self.define("key", key);
            self.level().window_keys.push(definition);
        }
    }

    fn edge(&mut self, bound: &WindowFrameBound) -> Result<(Edge, Option<Typed>)> {
        let (edge, offset) = match bound {
            WindowFrameBound::Preceding(None) => (Edge::First, None),
            WindowFrameBound::Preceding(offset) => (Edge::Preceding, offset.as_deref()),
            WindowFrameBound::CurrentRow => (Edge::Current, None),
            WindowFrameBound::Following(None) => (Edge::Last, None),
            WindowFrameBound::Following(offset) => (Edge::Following, offset.as_deref()),
        };
        Ok((edge, self.restricted(Allows::Scalars, |binder| binder.exprs(offset))?.pop()))
    }

    /// Computes the window calls in `exprs`, and rewrites those to read the results.
    pub(super) fn compute_windows(
        &mut self,
        mut plan: LogicalPlan,
        exprs: Vec<&mut Expr>,
    ) -> Result<LogicalPlan> {
        let mut calls = Vec::<(Expr, String)>::new();
        for expr in exprs {
            let rewritten = std::mem::take(expr).transform_down(|node| {
                let Expr::WindowFunction(call) = &node else { return Ok(Transformed::no(node)) };
                if let Some((_, name)) = calls.iter().find(|(known, _)| *known == node) {
                    return Ok(Transformed::yes(ident(name)));
                }
                let name = self.fresh(call.fun.name());
                calls.push((node, name.clone()));
                Ok(Transformed::yes(ident(name)))
            });
            *expr = rewritten?.data;
        }
        while let Some((last, _)) = calls.last().cloned() {
            self.typer.context.interrupt.check()?;
            let alike = calls
                .extract_if(.., |(call, _)| sort_alike(call, &last))
                .map(|(call, name)| call.alias(name));
            plan = LogicalPlan::Window(logical_expr::Window::try_new(alike.collect(), Arc::new(plan))?);
        }
        Ok(plan)
    }

    /// Adds `row_number` or `rank` to a plan.
    pub(super) fn ranked(
        &mut self,
        plan: LogicalPlan,
        function: &str,
        partition: Vec<Typed>,
        order: Vec<Order>,
    ) -> Result<(LogicalPlan, Typed)> {
        let over = Some(Window { partition, order, ..Window::default() });
        let call = AggregateCall { name: function.to_owned(), over, ..AggregateCall::default() };
        let mut rank = aggregates::bind(self.typer, call)?;
        Ok((self.compute_windows(plan, vec![&mut rank.expr])?, rank))
    }
}
