//! `*` as PostgreSQL expands it: without hidden columns, and with the columns of `USING` merged and first. The engine
//! would take those from either side, which is wrong in an outer join.

use super::expressions::{binary, expand};
use super::walk::visit_expressions_mut;
use super::{ended, flow, folded, unqualified};
use crate::error::{Result, refuse_if, unsupported};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, ExcludeSelectItem, Expr, Ident, JoinConstraint, JoinOperator, Select, SelectItem,
    SelectItemQualifiedWildcardKind, TableFactor, TableWithJoins, VisitMut, WildcardAdditionalOptions,
};

/// The columns of `USING`, and their values.
type Merged = Vec<(String, Expr)>;

/// `hidden_of` gives the columns of a table that `*` leaves out.
pub(super) fn expand_wildcards(select: &mut Select, hidden_of: impl Fn(&str) -> Vec<String>) -> Result<()> {
    let factors = select
        .from
        .iter()
        .flat_map(|from| [&from.relation].into_iter().chain(from.joins.iter().map(|join| &join.relation)));
    let hidden = |factor: &TableFactor| {
        if let TableFactor::Table { name, .. } = factor { hidden_of(&unqualified(name)) } else { Vec::new() }
    };
    let tables: Vec<_> = factors.map(|factor| Some((name_of(factor)?, hidden(factor)))).collect();
    let has_wildcard = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
    let mut merged = Merged::new();
    for from in &mut select.from {
        merged.extend(merge(from, has_wildcard, tables.len() == 2)?);
    }
    if merged.is_empty() && tables.iter().flatten().all(|(_, hidden)| hidden.is_empty()) {
        return Ok(());
    }
    let named = |(name, value): &(String, Expr)| SelectItem::ExprWithAlias {
        expr: value.clone(),
        alias: quoted(name),
    };
    for mut given in std::mem::take(&mut select.projection) {
        match &given {
            SelectItem::Wildcard(_) => {
                refuse_if(tables.contains(&None), "* beside hidden columns in this kind of join")?;
                select.projection.extend(
                    merged
                        .iter()
                        .map(named)
                        .chain(tables.iter().flatten().map(|table| all_of(table, &merged))),
                );
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(of), _) => {
                let table = tables.iter().flatten().find(|(name, _)| *name == unqualified(of));
                select.projection.push(table.map_or(given, |table| all_of(table, &Merged::new())));
            }
            SelectItem::UnnamedExpr(Expr::Identifier(name))
                if let Some(column) = merged.iter().find(|(known, _)| *known == folded(name)) =>
            {
                select.projection.push(named(column))
            }
            _ => replace(&mut given, &merged).map(|()| select.projection.push(given))?,
        }
    }
    replace(&mut select.selection, &merged)
        .and(replace(&mut select.group_by, &merged))
        .and(replace(&mut select.having, &merged))
}

/// Turns `USING` into `ON` where the engine would be wrong. That needs a join of two tables.
fn merge(from: &mut TableWithJoins, has_wildcard: bool, is_pair: bool) -> Result<Merged> {
    let mut merged = Merged::new();
    for factor in [&mut from.relation].into_iter().chain(from.joins.iter_mut().map(|join| &mut join.relation))
    {
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            merge(table_with_joins, has_wildcard, false)?;
        }
    }
    for join in &mut from.joins {
        let (constraint, value) = match &mut join.join_operator {
            JoinOperator::Join(on)
            | JoinOperator::Inner(on)
            | JoinOperator::Left(on)
            | JoinOperator::LeftOuter(on)
                if has_wildcard =>
            {
                (on, "$1")
            }
            JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (on, "$2"),
            JoinOperator::FullOuter(on) => (on, "coalesce($1, $2)"),
            _ => continue,
        };
        let (names, sides) = match (&*constraint, name_of(&from.relation).zip(name_of(&join.relation))) {
            (JoinConstraint::On(_) | JoinConstraint::None, _) => continue,
            (JoinConstraint::Using(names), Some((left, right))) if is_pair => (names, [left, right]),
            _ => {
                return Err(unsupported(
                    "*, RIGHT or FULL with NATURAL, or with USING among more than two tables,",
                ));
            }
        };
        let mut equalities = Vec::new();
        for name in names.iter().map(unqualified) {
            let [left, right] =
                sides.each_ref().map(|side| Expr::CompoundIdentifier(vec![quoted(side), quoted(&name)]));
            merged.push((name, expand(value, vec![left.clone(), right.clone()])?));
            equalities.push(binary(left, BinaryOperator::Eq, right));
        }
        *constraint = JoinConstraint::On(super::rows::joined(equalities, &BinaryOperator::And));
    }
    Ok(merged)
}

fn replace(clause: &mut impl VisitMut, merged: &Merged) -> Result<()> {
    ended(visit_expressions_mut(clause, |expr| {
        if let Expr::Identifier(name) = expr
            && let Some((_, value)) = merged.iter().find(|(known, _)| *known == folded(name))
        {
            *expr = value.clone();
        }
        // The name could mean another column there.
        let is_subquery = matches!(expr, Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. });
        flow(refuse_if(is_subquery && !merged.is_empty(), "a subquery beside this join with USING"))
    }))
}

fn name_of(factor: &TableFactor) -> Option<String> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(folded(&alias.name))
        }
        TableFactor::Table { name, .. } => Some(unqualified(name)),
        _ => None,
    }
}

/// `table.* EXCLUDE (..)`.
fn all_of((table, hidden): &(String, Vec<String>), merged: &Merged) -> SelectItem {
    let left_out: Vec<_> = hidden
        .iter()
        .chain(merged.iter().map(|(name, _)| name))
        .map(|name| vec![quoted(name)].into())
        .collect();
    let options = WildcardAdditionalOptions {
        opt_exclude: (!left_out.is_empty()).then_some(ExcludeSelectItem::Multiple(left_out)),
        ..Default::default()
    };
    SelectItem::QualifiedWildcard(
        SelectItemQualifiedWildcardKind::ObjectName(vec![quoted(table)].into()),
        options,
    )
}

fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}
