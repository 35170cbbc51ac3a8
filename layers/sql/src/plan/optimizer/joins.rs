//! Moves conditions through joins, and derives further ones.

use super::effects::{has_call, may_fail};
use super::estimates::rows;
use super::filters::{self, arranged, settle};
use super::join_order::{joined, ordered};
use super::simplify::rejects_nulls;
use crate::expr::trees::{
    columns, conditions, conjunction, connect, equality, is_on, project, replace, size,
};
use crate::governor::checkpoint;
use crate::limits::{COPIED_NODES_MAX, DERIVED_CONDITIONS_MAX};
use datafusion::common::{DFSchema, JoinType, Result};
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Operator};
use std::sync::Arc;

/// The rows of a join for which the conditions above it hold.
pub(super) fn push(mut node: Join, above: Vec<Expr>) -> Result<LogicalPlan> {
    let (output, above) = (columns(&node.schema), arranged(above, &node.schema)?);
    node.join_type = reduced(&node, &above);
    project(if node.join_type == JoinType::Inner { inner(node, above)? } else { outer(node, above)? }, output)
}

/// An outer join need not add rows that a condition above it drops. One that may fail does not count: in an
/// inner join it would also see rows that have no partner.
fn reduced(node: &Join, above: &[Expr]) -> JoinType {
    let needs = |side: &LogicalPlan| {
        above.iter().any(|it| !may_fail(it) && rejects_nulls(it, side.schema(), &node.schema))
    };
    match node.join_type {
        JoinType::Left if needs(&node.right) => JoinType::Inner,
        JoinType::Right if needs(&node.left) => JoinType::Inner,
        JoinType::Full => match (needs(&node.left), needs(&node.right)) {
            (true, true) => JoinType::Inner,
            (true, false) => JoinType::Left,
            (false, true) => JoinType::Right,
            (false, false) => JoinType::Full,
        },
        other => other,
    }
}

fn inner(node: Join, above: Vec<Expr>) -> Result<LogicalPlan> {
    let (mut inputs, mut all) = (Vec::new(), Vec::new());
    flatten(LogicalPlan::Join(node), &mut inputs, &mut all);
    let (volatile, mut all): (Vec<_>, Vec<_>) = all.into_iter().chain(above).partition(Expr::is_volatile);
    all.extend(derived(&all, &all));
    let filtered = |input: LogicalPlan| {
        let own = take(&mut all, input.schema());
        filters::push(input, own)
    };
    let inputs = inputs.into_iter().map(filtered).collect::<Result<_>>()?;
    settle(ordered(inputs, all)?, volatile)
}

/// The inputs and the conditions of a tree of inner joins.
fn flatten(plan: LogicalPlan, inputs: &mut Vec<LogicalPlan>, all: &mut Vec<Expr>) {
    match plan {
        LogicalPlan::Join(node) if node.join_type == JoinType::Inner => {
            let own = conditions(&node);
            flatten(Arc::unwrap_or_clone(node.left), inputs, all);
            flatten(Arc::unwrap_or_clone(node.right), inputs, all);
            all.extend(own);
        }
        other => inputs.push(other),
    }
}

/// Any other than an inner join.
fn outer(node: Join, mut above: Vec<Expr>) -> Result<LogicalPlan> {
    let (mut on, mut kind) = (conditions(&node), node.join_type);
    let (mut left, mut right) = (Arc::unwrap_or_clone(node.left), Arc::unwrap_or_clone(node.right));
    if matches!(kind, JoinType::Right | JoinType::RightSemi | JoinType::RightAnti) {
        (left, right, kind) = (right, left, kind.swap());
    }
    let (mut of_left, mut of_right) = (Vec::new(), Vec::new());
    if kind != JoinType::Full {
        (of_left, of_right) = (take(&mut above, left.schema()), take(&mut on, right.schema()));
        let known = [&of_left[..], &held(&left)].concat();
        of_right.extend(derived(&known, &on).into_iter().filter(|it| is_on(it, right.schema())));
    }
    let (left, right) = (filters::push(left, of_left)?, filters::push(right, of_right)?);
    let sizes = (rows(&left), rows(&right));
    // A volatile equality is evaluated for each pair, so it must not become a hash key.
    let on = on.into_iter().map(|it| if it.is_volatile() { it.is_true() } else { it }).collect();
    settle(joined(left, right, sizes, kind, on)?, above)
}

/// Conditions that all rows of a plan have passed.
fn held(plan: &LogicalPlan) -> Vec<Expr> {
    match plan {
        LogicalPlan::Filter(node) => split_conjunction(&node.predicate).into_iter().cloned().collect(),
        LogicalPlan::Join(node) if matches!(node.join_type, JoinType::Left | JoinType::LeftSemi) => {
            held(&node.left)
        }
        _ => Vec::new(),
    }
}

/// Removes the conditions on one input. Returns them, and what the others imply for it.
fn take(conditions: &mut Vec<Expr>, input: &DFSchema) -> Vec<Expr> {
    let is_own = |condition: &Expr| is_on(condition, input) && !condition.is_volatile();
    let mut own: Vec<_> = conditions.extract_if(.., |condition| is_own(condition)).collect();
    let part = |alternative| {
        conjunction(
            split_conjunction(alternative).into_iter().filter(|it| is_own(it) && !may_fail(it)).cloned(),
        )
    };
    own.extend(conditions.iter().filter_map(|condition| {
        let parts = split_binary(condition, Operator::Or).into_iter().map(part).collect::<Option<_>>()?;
        Some(connect(parts, false))
    }));
    own
}

/// From `a = b` and `a < 5` follows `b < 5`.
fn derived(known: &[Expr], equalities: &[Expr]) -> Vec<Expr> {
    let is_column = |expr: &Expr| expr.try_as_col().is_some();
    let pairs: Vec<_> = equalities.iter().filter_map(|it| equality(it, is_column, is_column)).collect();
    let is_simple = |it: &&Expr| {
        it.column_refs().len() == 1 && !has_call(it) && !it.is_volatile() && size(it) <= COPIED_NODES_MAX
    };
    let copies = |condition: &Expr| {
        let column = condition.column_refs().into_iter().next().cloned().map(Expr::Column);
        let others = column.iter().flat_map(|column| equal_to(column, &pairs).into_iter().skip(1));
        let copy = |other: &Expr| replace(condition.clone(), |it| is_column(it).then(|| other.clone())).ok();
        others.filter_map(copy).map(|copy| copy.data).collect::<Vec<_>>()
    };
    known.iter().filter(is_simple).flat_map(copies).take(DERIVED_CONDITIONS_MAX).collect()
}

/// An expression, and then all that are equal to it by a chain of these equalities. An interrupt ends the search.
pub(super) fn equal_to<'a>(first: &'a Expr, pairs: &[(&'a Expr, &'a Expr)]) -> Vec<&'a Expr> {
    let (mut class, mut done) = (vec![first], 0);
    while let Some(&member) = class.get(done)
        && checkpoint().is_ok()
    {
        for (a, b) in pairs.iter().flat_map(|&(a, b)| [(a, b), (b, a)]) {
            if a == member && !class.contains(&b) {
                class.push(b);
            }
        }
        done += 1;
    }
    class
}
