//! Joins. A right side that reads the left one becomes a `Subquery` node.

use super::from::Input;
use super::scope::{Allows, Lockable, Range, Scope, find, no_column};
use super::{Binder, Item, nodes};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::expr::trees::{self, connect};
use crate::parse::unqualified;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, lit};
use datafusion::sql::sqlparser::ast::{JoinConstraint, JoinOperator, TableWithJoins};
use std::sync::Arc;

/// What `USING` or `NATURAL` stands for.
#[derive(Default)]
struct Merged {
    conditions: Vec<Expr>,
    items: Vec<Item>,
    /// The definitions of the items that are no column of either side.
    computed: Vec<Expr>,
}

fn join_type(operator: &JoinOperator, is_stored: bool) -> Result<(JoinType, &JoinConstraint)> {
    let (kind, constraint) = match operator {
        JoinOperator::CrossJoin(on @ JoinConstraint::None) => return Ok((JoinType::Inner, on)),
        JoinOperator::Join(on) | JoinOperator::Inner(on) => (JoinType::Inner, on),
        JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (JoinType::Left, on),
        JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (JoinType::Right, on),
        JoinOperator::FullOuter(on) => (JoinType::Full, on),
        JoinOperator::LeftSemi(on) => (JoinType::LeftSemi, on),
        JoinOperator::LeftAnti(on) => (JoinType::LeftAnti, on),
        JoinOperator::RightSemi(on) => (JoinType::RightSemi, on),
        JoinOperator::RightAnti(on) => (JoinType::RightAnti, on),
        JoinOperator::AsOf { constraint, .. } => (JoinType::Left, constraint),
        _ => return Err(unsupported("this kind of join")),
    };
    if *constraint == JoinConstraint::None && !is_stored {
        return Err(bad_query("42601", "a join has no condition: add ON or USING, or write CROSS JOIN"));
    }
    Ok((kind, constraint))
}

impl Binder<'_> {
    pub(super) fn from(&mut self, list: &[TableWithJoins]) -> Result<Input> {
        let Some((first, rest)) = list.split_first() else {
            return Ok(Input::new(trees::one_row(), Scope::default()));
        };
        let first = self.joined(first, &Scope::default())?;
        self.cross_join(first, rest)
    }

    pub(super) fn cross_join(&mut self, first: Input, rest: &[TableWithJoins]) -> Result<Input> {
        rest.iter().try_fold(first, |left, next| {
            let right = self.joined(next, &left.scope)?;
            self.join(left, right, JoinType::Inner, &JoinConstraint::None)
        })
    }

    pub(super) fn joined(&mut self, tables: &TableWithJoins, before: &Scope) -> Result<Input> {
        tables.joins.iter().try_fold(self.factor(&tables.relation, before)?, |left, join| {
            refuse_if(join.global, "GLOBAL JOIN")?;
            let (kind, constraint) = join_type(&join.join_operator, self.is_stored)?;
            let right = self.factor(&join.relation, &before.clone().and(&left.scope))?;
            match &join.join_operator {
                JoinOperator::RightSemi(_) | JoinOperator::RightAnti(_) => {
                    let references = nodes::subquery(right.plan.clone())?.outer_ref_columns;
                    refuse_if(!references.is_empty(), "an outer reference in a RIGHT SEMI or ANTI join")?;
                    self.join(right, left, kind.swap(), constraint)
                }
                JoinOperator::AsOf { match_condition, .. } => {
                    let right = self.closest_row(&left.scope, right, match_condition, constraint)?;
                    self.join(left, right, kind, constraint)
                }
                _ => self.join(left, right, kind, constraint),
            }
        })
    }

    pub(super) fn join(
        &mut self,
        mut left: Input,
        mut right: Input,
        kind: JoinType,
        constraint: &JoinConstraint,
    ) -> Result<Input> {
        self.typer.context.interrupt.check()?;
        let is_taken = |range: &&Range| left.scope.ranges.iter().any(|other| other.clashes_with(range));
        if let Some(range) = right.scope.ranges.iter().find(is_taken) {
            return Err(bad_query("42712", format!("FROM names {:?} twice: give one an alias", range.name)));
        }
        let both = || left.scope.clone().and(&right.scope);
        let Merged { conditions, items, computed } = match constraint {
            JoinConstraint::None => Merged::default(),
            JoinConstraint::On(condition) => {
                let condition =
                    self.nested(both(), |binder| binder.clause(Some(condition), Allows::Scalars))?;
                Merged { conditions: Vec::from_iter(condition), ..Merged::default() }
            }
            JoinConstraint::Using(names) => {
                self.merge(names.iter().map(unqualified), &left.scope, &right.scope, kind)?
            }
            JoinConstraint::Natural => {
                let names = left.scope.items.iter().map(|item| item.name.clone());
                let common = names.filter(|name| right.scope.items.iter().any(|item| item.name == *name));
                self.merge(common, &left.scope, &right.scope, kind)?
            }
        };
        if matches!(kind, JoinType::Right | JoinType::Full) {
            left = self.with_presence(left)?;
        }
        if matches!(kind, JoinType::Left | JoinType::Full) {
            right = self.with_presence(right)?;
        }
        let is_filter = matches!(kind, JoinType::LeftSemi | JoinType::LeftAnti);
        let mut scope = if is_filter { left.scope } else { left.scope.and(&right.scope) };
        scope.items.retain(|item| items.iter().all(|merged| merged.name != item.name));
        scope.items.splice(..0, items);
        scope.merged.extend_from_slice(&computed);
        let condition =
            (kind != JoinType::Inner || !conditions.is_empty()).then(|| connect(conditions, true));
        Ok(Input::new(nodes::extend(self.join_node(left.plan, right, kind, condition)?, computed)?, scope))
    }

    fn join_node(
        &mut self,
        left: LogicalPlan,
        right: Input,
        kind: JoinType,
        condition: Option<Expr>,
    ) -> Result<LogicalPlan> {
        let subquery = nodes::subquery(right.plan)?;
        let is_lateral = subquery
            .outer_ref_columns
            .iter()
            .filter_map(nodes::outer_column)
            .any(|column| left.schema().has_column(column));
        let right = match (kind, right.expansion) {
            _ if !is_lateral => Arc::unwrap_or_clone(subquery.subquery),
            (JoinType::Inner, Some(expansion)) => {
                return Ok(trees::filter(self.expand(left, expansion)?, condition)?);
            }
            (JoinType::Right | JoinType::Full, _) => {
                return Err(bad_query(
                    "42P10",
                    "a RIGHT or FULL join cannot be lateral: use an inner or LEFT join",
                ));
            }
            _ => LogicalPlan::Subquery(subquery),
        };
        Ok(trees::join(left, right, kind, condition)?)
    }

    fn merge(
        &mut self,
        names: impl Iterator<Item = String>,
        left: &Scope,
        right: &Scope,
        kind: JoinType,
    ) -> Result<Merged> {
        let mut merged = Merged::default();
        for name in names {
            if find(&merged.items, &name)?.is_some() {
                return Err(bad_query("42701", format!("USING names {name:?} twice: remove one")));
            }
            let value =
                |side: &Scope| Ok(find(&side.items, &name)?.ok_or_else(|| no_column(&name))?.value.clone());
            let pair: Vec<_> = [left, right].into_iter().map(value).collect::<Result<_>>()?;
            let mut unified = self.unify(pair.clone(), "JOIN/USING")?;
            merged.conditions.push(self.operator(pair[0].clone(), "=", pair[1].clone())?.expr);
            let mut value = match kind {
                JoinType::Full => self.coalesce(unified)?,
                // Both are equal, so it takes the one that needs no cast.
                JoinType::Inner => unified.swap_remove(usize::from(
                    unified[0].expr.try_as_col().is_none() && unified[1].expr.try_as_col().is_some(),
                )),
                _ => unified.swap_remove(usize::from(kind == JoinType::Right)),
            };
            if value.expr.try_as_col().is_none() {
                merged.computed.push(self.define(&name, &mut value.expr));
            }
            merged.items.push(Item { name, value });
        }
        Ok(merged)
    }

    /// Prepares the nullable side of a join. A missing row is NULL as a whole, unlike a row of NULLs.
    fn with_presence(&mut self, Input { plan, mut scope, .. }: Input) -> Result<Input> {
        let mut added = Vec::new();
        for range in &mut scope.ranges {
            if let Lockable::Rows(..) = range.lockable {
                range.lockable = Lockable::Refused("the nullable side of an outer join");
            }
            if range.presence.is_none() && !range.is_scalar && self.mentioned.contains(&range.name) {
                added.push(self.define("present", range.presence.insert(lit(true))));
            }
        }
        Ok(Input::new(nodes::extend(plan, added)?, scope))
    }
}
