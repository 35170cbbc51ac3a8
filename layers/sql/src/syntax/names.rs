//! The names of result columns. The engine needs distinct names, and SQL allows equal ones.

use super::{folded, unqualified};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Ident, OrderByKind, Query, Select, SelectItem, Value,
};
use std::collections::HashSet;

/// What follows this character makes a name distinct, and is not shown. It is an invisible separator.
const MARK: char = '\u{2063}';

/// The name that callers see.
pub(crate) fn shown(name: &str) -> &str {
    name.split(MARK).next().unwrap_or(name)
}

/// Names each item as PostgreSQL does. The query around a subquery must be able to use the names.
pub(crate) fn name_columns(select: &mut Select, is_subquery: bool) {
    let has_wildcard = select
        .projection
        .iter()
        .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
    let mut taken = HashSet::new();
    for (place, item) in select.projection.iter_mut().enumerate() {
        let (expr, name, is_given) = match item {
            SelectItem::UnnamedExpr(expr) => (&*expr, name_of(expr), false),
            SelectItem::ExprWithAlias { expr, alias } => (&*expr, Some(folded(alias)), true),
            _ => continue,
        };
        let is_column = matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        // The engine would take the alias of `a::text` for the column `a` in other clauses.
        let could_clash =
            !is_given && !is_subquery && (has_wildcard || !(is_column || matches!(expr, Expr::Function(_))));
        let alias = match name {
            Some(name) if !could_clash && taken.insert(name.clone()) => name,
            name => format!("{}{MARK}{place}", name.as_deref().unwrap_or("?column?")),
        };
        if !is_column || alias.contains(MARK) {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', alias) };
        }
    }
}

/// `ORDER BY` prefers a result column to an input column of its name, also where the engine will not know that name.
pub(super) fn order_by_position(query: &mut Query) {
    let (Some(select), Some(OrderByKind::Expressions(keys))) =
        (query.body.as_select(), query.order_by.as_mut().map(|order| &mut order.kind))
    else {
        return;
    };
    for key in keys {
        let Expr::Identifier(wanted) = &key.expr else { continue };
        let mut names = select.projection.iter().map_while(|item| match item {
            SelectItem::UnnamedExpr(expr) => Some(name_of(expr)),
            SelectItem::ExprWithAlias { alias, .. } => Some(Some(folded(alias))),
            _ => None,
        });
        if let Some(place) =
            names.position(|name| name == Some(folded(wanted))).filter(|_| select.distinct.is_none())
        {
            key.expr = Expr::value(Value::Number((place + 1).to_string(), false));
        }
    }
}

fn name_of(expr: &Expr) -> Option<String> {
    let word = match expr {
        Expr::Identifier(name) => return Some(folded(name)),
        Expr::CompoundIdentifier(names) => return names.last().map(folded),
        Expr::Function(function) => return Some(unqualified(&function.name)),
        Expr::Nested(expr) | Expr::Cast { expr, .. } | Expr::Collate { expr, .. } => return name_of(expr),
        Expr::CompoundFieldAccess { root, access_chain } => {
            return name_of(if let Some(AccessExpr::Dot(field)) = access_chain.last() {
                field
            } else {
                root
            });
        }
        Expr::Case { .. } => "case",
        Expr::Exists { .. } => "exists",
        Expr::Extract { .. } => "extract",
        Expr::Substring { .. } => "substring",
        Expr::Array(_) => "array",
        _ => return None,
    };
    Some(word.to_owned())
}
