//! `GROUP BY`. Rows are grouped by the keys of their values. A value that is not its own key is an aggregate of its group.

use super::scope::{Scope, find};
use super::select::Targets;
use super::{Binder, nodes};
use crate::error::{Result, at_most, bad_query, unsupported};
use crate::expr::aggregates::representative;
use crate::expr::trees;
use crate::expr::typed::{Bound, Typed};
use crate::limits::GROUPING_SETS_MAX;
use crate::parse::{DISTINCT, bare, folded};
use crate::traversal::Tree as _;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef};
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::functions_aggregate::grouping::grouping_udaf;
use datafusion::logical_expr::{Aggregate, Expr, GroupingSet, LogicalPlan, ident, lit};
use datafusion::sql::sqlparser::ast::{self, GroupByExpr};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Places in [`Grouping::values`].
type Set = BTreeSet<usize>;

#[derive(Default)]
pub(super) struct Grouping {
    values: Vec<Typed>,
    /// Empty unless there are several.
    sets: Vec<Set>,
    /// The value of each result column that is grouped. Equal columns may be in different sets.
    outputs: BTreeMap<usize, usize>,
}

impl Grouping {
    pub(super) fn by(values: Vec<Typed>) -> Self {
        Self { values, ..Self::default() }
    }

    fn place(&self, expr: &Expr) -> Option<usize> {
        self.values.iter().position(|value| value.expr == *expr)
    }

    fn add(&mut self, value: Typed) -> usize {
        self.values.iter().position(|known| *known == value).unwrap_or_else(|| {
            self.values.push(value);
            self.values.len() - 1
        })
    }

    /// Whether two values differ only in their types. An expression cannot tell which of them it reads.
    fn has_relabeled_value(&self) -> bool {
        self.values
            .iter()
            .any(|value| self.place(&value.expr).is_some_and(|first| self.values[first].kind != value.kind))
    }

    fn is_in_all_sets(&self, place: usize) -> bool {
        self.sets.iter().all(|set| set.contains(&place))
    }

    /// Removes the set-returning calls whose results are grouped.
    pub(super) fn take_sets(&self, calls: &mut Vec<(String, Bound)>) -> Vec<(String, Bound)> {
        let mut taken = Vec::<(String, Bound)>::new();
        for index in (0..calls.len()).rev() {
            let column = ident(&calls[index].0);
            let mut readers = self.values.iter().chain(taken.iter().flat_map(|(_, call)| &call.arguments));
            if readers.any(|value| trees::contains(&value.expr, |node| *node == column)) {
                taken.insert(0, calls.remove(index));
            }
        }
        taken
    }
}

/// The union of each set with each other one.
fn product(sets: &[Set], others: &[Set]) -> Result<Vec<Set>> {
    at_most(sets.len().saturating_mul(others.len()), GROUPING_SETS_MAX, "grouping sets")?;
    Ok(sets.iter().flat_map(|set| others.iter().map(move |other| set | other)).collect())
}

impl Binder<'_> {
    /// Returns whether the query has such a clause.
    pub(super) fn grouping(&mut self, clause: &GroupByExpr, targets: &mut Targets<'_>) -> Result<bool> {
        match clause {
            GroupByExpr::All(modifiers) if modifiers.is_empty() => {
                for value in targets.items[..targets.width].iter().map(|item| &item.value) {
                    if !nodes::has_aggregate(&value.expr) && !nodes::has_window(&value.expr) {
                        targets.grouping.add(value.clone());
                    }
                }
            }
            GroupByExpr::Expressions(exprs, _) if exprs.is_empty() => return Ok(false),
            GroupByExpr::Expressions(exprs, modifiers) if modifiers.is_empty() => {
                let sets = match &exprs[..] {
                    [ast::Expr::Prefixed { prefix, value }, rest @ ..] if prefix.value == DISTINCT => {
                        let first = self.grouping_sets(value, targets)?;
                        let sets = product(&first, &self.grouping_list(rest, targets)?)?;
                        BTreeSet::from_iter(sets).into_iter().collect()
                    }
                    _ => self.grouping_list(exprs, targets)?,
                };
                targets.grouping.sets = if sets.len() > 1 { sets } else { Vec::new() };
                if !targets.grouping.sets.is_empty() && targets.grouping.has_relabeled_value() {
                    return Err(unsupported("a grouping set with both a value and its cast"));
                }
            }
            GroupByExpr::All(_) | GroupByExpr::Expressions(..) => {
                return Err(unsupported("this form of GROUP BY"));
            }
        }
        Ok(true)
    }

    fn grouping_list(&mut self, exprs: &[ast::Expr], targets: &mut Targets<'_>) -> Result<Vec<Set>> {
        exprs
            .iter()
            .try_fold(vec![Set::new()], |sets, expr| product(&sets, &self.grouping_sets(expr, targets)?))
    }

    fn grouping_sets(&mut self, expr: &ast::Expr, targets: &mut Targets<'_>) -> Result<Vec<Set>> {
        let lists = match bare(expr) {
            ast::Expr::GroupingSets(lists) | ast::Expr::Rollup(lists) | ast::Expr::Cube(lists) => lists,
            ast::Expr::Tuple(exprs) => return self.grouping_list(exprs, targets),
            expr => return Ok(vec![[self.grouped_value(expr, targets)?].into()]),
        };
        let mut parts = Vec::new();
        for list in lists {
            parts.extend(self.grouping_list(list, targets)?);
        }
        match expr {
            ast::Expr::Rollup(_) => parts.into_iter().try_rfold(vec![Set::new()], |sets, part| {
                Ok([product(&sets, &[part])?, vec![Set::new()]].concat())
            }),
            ast::Expr::Cube(_) => {
                parts.into_iter().try_fold(vec![Set::new()], |sets, part| product(&sets, &[part, Set::new()]))
            }
            _ => Ok(parts),
        }
    }

    /// Unlike `ORDER BY`, it prefers an input column to a result column of that name.
    fn grouped_value(&mut self, expr: &ast::Expr, targets: &mut Targets<'_>) -> Result<usize> {
        let is_input = matches!(expr, ast::Expr::Identifier(name) if find(&self.level().scope.items, &folded(name))?.is_some());
        let output = if is_input { None } else { targets.find(expr, self)? };
        let value = match output {
            Some(place) => &mut targets.items[place].value,
            None => &mut self.expr(expr)?,
        };
        *value = self.typer.known(value.clone())?;
        if nodes::has_aggregate(&value.expr) {
            return Err(bad_query("42803", "GROUP BY cannot contain an aggregate: use a subquery"));
        }
        if nodes::has_window(&value.expr) {
            return Err(bad_query("42P20", "GROUP BY cannot contain a window function: use a subquery"));
        }
        let (value, grouping) = (value.clone(), &mut targets.grouping);
        let Some(output) = output.or_else(|| targets.items.iter().position(|item| item.value == value))
        else {
            return Ok(grouping.add(value));
        };
        Ok(*grouping.outputs.entry(output).or_insert_with(|| {
            grouping.values.push(value);
            grouping.values.len() - 1
        }))
    }

    /// Groups the rows, and rewrites `exprs` to read the groups. They begin with the targets.
    pub(super) fn aggregate(
        &mut self,
        mut plan: LogicalPlan,
        grouping: Grouping,
        scope: &Scope,
        exprs: Vec<&mut Expr>,
    ) -> Result<LogicalPlan> {
        let (mut keys, mut definitions, mut is_own_key) = (Vec::new(), Vec::new(), Vec::new());
        let (input, mut inputs, mut below) = (Arc::clone(plan.schema()), grouping.values.clone(), Vec::new());
        for value in &mut inputs {
            if trees::has_subquery(&value.expr) || value.expr.is_volatile() {
                below.push(self.define("value", &mut value.expr));
            }
            let mut key = self.typer.key(value.clone())?;
            is_own_key.push(key == value.expr);
            let is_column = key.try_as_col().is_some() && grouping.sets.is_empty() && !keys.contains(&key);
            definitions.push(if is_column { key.clone() } else { self.define("key", &mut key) });
            keys.push(key);
        }
        plan = nodes::extend(plan, below)?;
        if !grouping.sets.is_empty() {
            let sets = grouping.sets.iter().map(|set| set.iter().map(|place| keys[*place].clone()).collect());
            plan = nodes::extend(plan, definitions)?;
            definitions = vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets.collect()))];
        }
        let (calls, restored) = Default::default();
        let mut groups =
            Groups { binder: self, scope, input, grouping, inputs, keys, is_own_key, calls, restored };
        for (index, expr) in exprs.into_iter().enumerate() {
            *expr = match groups.grouping.outputs.get(&index) {
                Some(&place) => groups.value(place)?,
                None => groups.rewrite(std::mem::take(expr))?,
            };
        }
        if definitions.is_empty() && groups.calls.is_empty() {
            groups.call(count(lit(1)))?;
        }
        let calls = groups.calls.into_iter().map(|(call, name)| call.alias(name)).collect();
        plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), definitions, calls)?);
        if !groups.grouping.sets.is_empty() {
            // DataFusion removes this column when it resolves `grouping()`, so no operator may pass it on.
            let mut columns = trees::columns(plan.schema());
            columns.retain(|column| *column != ident(Aggregate::INTERNAL_GROUPING_ID));
            plan = nodes::project(plan, columns)?;
        }
        nodes::extend(plan, groups.restored.into_values().collect())
    }
}

/// Rewrites expressions over the input of an aggregation to read its output.
struct Groups<'a, 'b> {
    binder: &'a mut Binder<'b>,
    scope: &'a Scope,
    input: DFSchemaRef,
    grouping: Grouping,
    /// For each grouped value: how an aggregate reads it, the column of its key, and whether both are the same.
    inputs: Vec<Typed>,
    keys: Vec<Expr>,
    is_own_key: Vec<bool>,
    /// The aggregates, with the names of their columns.
    calls: Vec<(Expr, String)>,
    /// The definitions of the input columns that subqueries read and that the output lacks.
    restored: BTreeMap<Column, Expr>,
}

impl Groups<'_, '_> {
    fn rewrite(&mut self, expr: Expr) -> Result<Expr> {
        let rewritten = expr.transform_down(|node| {
            let new = match (self.grouping.place(&node), &node) {
                (Some(place), _) if !nodes::is_constant(&node) => self.value(place)?,
                (_, Expr::AggregateFunction(_)) => self.call(node)?,
                (_, Expr::Column(column)) if self.input.has_column(column) => self.dependent(column)?,
                _ => {
                    self.restore(&node)?;
                    return Ok(Transformed::no(node));
                }
            };
            Ok(Transformed::new(new, true, TreeNodeRecursion::Jump))
        });
        Ok(rewritten?.data)
    }

    fn value(&mut self, place: usize) -> Result<Expr> {
        let key = self.keys[place].clone();
        if self.is_own_key[place] {
            return Ok(key);
        }
        let value = self.rewrite(representative(self.binder.typer, self.inputs[place].clone())?.expr)?;
        Ok(if self.grouping.is_in_all_sets(place) {
            value
        } else {
            nodes::case(None, [(key.is_not_null(), value)], None)
        })
    }

    fn call(&mut self, mut call: Expr) -> Result<Expr> {
        self.binder.typer.context.interrupt.check()?;
        let Expr::AggregateFunction(function) = &mut call else { return Ok(call) };
        if function.func == grouping_udaf() {
            for argument in &mut function.params.args {
                let ungrouped =
                    || bad_query("42803", "an argument of grouping() is not grouped: add it to GROUP BY");
                *argument = self.keys[self.grouping.place(argument).ok_or_else(ungrouped)?].clone();
            }
            if self.grouping.sets.is_empty() {
                return Ok(lit(0));
            }
        }
        let name = self.binder.fresh(function.func.name());
        if let Some((_, known)) = self.calls.iter().find(|(known, _)| *known == call && !call.is_volatile()) {
            return Ok(ident(known));
        }
        self.calls.push((call, name.clone()));
        Ok(ident(name))
    }

    /// A column that is not grouped. That is valid if the primary key of its table is.
    fn dependent(&mut self, column: &Column) -> Result<Expr> {
        let defines = |expr: &&Expr| matches!(expr, Expr::Alias(alias) if alias.name == column.name);
        if let Some(definition) = self.scope.merged.iter().find(defines) {
            return self.rewrite(definition.clone().unalias());
        }
        let is_grouped =
            |expr| self.grouping.place(expr).is_some_and(|place| self.grouping.is_in_all_sets(place));
        let found = self
            .scope
            .ranges
            .iter()
            .filter(|range| !range.key.is_empty() && range.key.iter().all(is_grouped))
            .flat_map(|range| range.values().cloned().chain(range.presence.clone().map(nodes::boolean)))
            .find(|value| value.expr.try_as_col() == Some(column));
        let Some(value) = found else {
            let item = self.scope.items.iter().find(|item| item.value.expr.try_as_col() == Some(column));
            let name = item.map_or(&column.name, |item| &item.name);
            return Err(bad_query(
                "42803",
                format!("column {name:?} is not grouped: add it to GROUP BY, or aggregate it"),
            ));
        };
        self.rewrite(representative(self.binder.typer, value)?.expr)
    }

    /// Provides the columns that a subquery reads.
    fn restore(&mut self, node: &Expr) -> Result<()> {
        let references =
            trees::subquery_of(node).into_iter().flat_map(|subquery| &subquery.outer_ref_columns);
        for column in references.filter_map(nodes::outer_column) {
            let value = self.rewrite(Expr::Column(column.clone()))?;
            if value.try_as_col() != Some(column) {
                let definition = value.alias_qualified(column.relation.clone(), &column.name);
                self.restored.insert(column.clone(), definition);
            }
        }
        Ok(())
    }
}
