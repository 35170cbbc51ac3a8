//! The names of result columns.

use crate::parse::{folded, parts, type_of, unqualified, user_type};
use datafusion::sql::sqlparser::ast::{AccessExpr, BinaryOperator, DataType, Expr, TrimWhereField};
use ebla_kernel::meta::local_name;
use ebla_pgtypes::types::{TYPES, base};

/// The name of a column without `AS`. `subquery` names the column of the last scalar subquery in it.
pub(super) fn column_name(expr: &Expr, subquery: &str) -> String {
    own_name(expr, subquery).or_else(|| fallback(expr)).unwrap_or_else(|| "?column?".to_owned())
}

/// A name that a cast or a `CASE` around the expression keeps.
fn own_name(expr: &Expr, subquery: &str) -> Option<String> {
    let word = match expr {
        Expr::Identifier(name) => return Some(folded(name)),
        Expr::CompoundIdentifier(names) => return names.last().map(folded),
        Expr::QualifiedWildcard(name, _) => return Some(unqualified(name)),
        Expr::Function(function) => return Some(unqualified(&function.name)),
        Expr::Nested(expr)
        | Expr::Cast { expr, .. }
        | Expr::Collate { expr, .. }
        | Expr::Case { else_result: Some(expr), .. } => {
            return own_name(expr, subquery);
        }
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain
                .iter()
                .rev()
                .find_map(|step| if let AccessExpr::Dot(field) = step { Some(field) } else { None });
            return own_name(field.unwrap_or(root), subquery);
        }
        Expr::Subquery(_) => subquery,
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Array(_) => "array",
        Expr::Tuple(_) => "row",
        Expr::IsNormalized { negated: true, .. } => return None,
        _ => function_of(expr)?,
    };
    Some(word.to_owned())
}

/// The function that special syntax stands for.
pub(super) fn function_of(expr: &Expr) -> Option<&'static str> {
    Some(match expr {
        Expr::AtTimeZone { .. } => "timezone",
        Expr::BinaryOp { op: BinaryOperator::Overlaps, .. } => "overlaps",
        Expr::Ceil { .. } => "ceil",
        Expr::Extract { .. } => "extract",
        Expr::Floor { .. } => "floor",
        Expr::IsNormalized { .. } => "is_normalized",
        Expr::Overlay { .. } => "overlay",
        Expr::Position { .. } => "position",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        Expr::Trim { .. } => "btrim",
        _ => return None,
    })
}

fn fallback(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Nested(expr) | Expr::Collate { expr, .. } | Expr::CompoundFieldAccess { root: expr, .. } => {
            fallback(expr)
        }
        Expr::Cast { data_type, .. } => type_name(data_type),
        Expr::TypedString(literal) => type_name(&literal.data_type),
        Expr::Interval(_) => Some("interval".to_owned()),
        Expr::Case { .. } => Some("case".to_owned()),
        _ => None,
    }
}

fn type_name(name: &DataType) -> Option<String> {
    // A domain of `information_schema` has another name than its base type.
    if let DataType::Custom(path, _) = name
        && let [schema, domain] = &parts(path)[..]
        && schema == "information_schema"
    {
        return Some(domain.clone());
    }
    let Ok((kind, _)) = type_of(name) else {
        return user_type(name).map(|stored| local_name(&stored).into_owned());
    };
    let kind = base(kind.element());
    TYPES.iter().find(|entry| entry.kind == kind).map(|entry| entry.name.to_owned())
}
