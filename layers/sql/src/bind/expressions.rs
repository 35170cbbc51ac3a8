//! Expressions: operators, and the special syntax that stands for a call.

use super::Binder;
use super::literals::signed_number;
use super::names::function_of;
use super::nodes::{self, boolean, not_if};
use crate::error::{Result, at_most, bad_query, refuse_if, unsupported};
use crate::expr::typed::Typed;
use crate::limits::EXPRESSIONS_MAX;
use crate::parse::definitions::collation_named;
use crate::parse::{SYMMETRIC, folded, is_default, parts, unqualified};
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, CeilFloorKind, DateTimeField, Expr as Syntax, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, ObjectName, UnaryOperator,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use ebla_pgtypes::types::{category, sql_name};
use ebla_pgtypes::{Coercion, constructs};
use ebla_schema::Type;

impl Binder<'_> {
    pub(super) fn expr(&mut self, expr: &Syntax) -> Result<Typed> {
        self.typer.context.interrupt.check()?;
        self.counts.expressions += 1;
        at_most(self.counts.expressions, EXPRESSIONS_MAX, "expressions")?;
        let outer = self.level().reads_letters;
        self.level().reads_letters |= reads_letters(expr);
        let is_column = matches!(expr, Syntax::Identifier(_) | Syntax::CompoundIdentifier(_));
        let value = match self.value(expr) {
            Ok(value) if outer && is_column && self.is_collated(&value) => self.only_ascii(value),
            value => value,
        };
        self.level().reads_letters = outer;
        value.map_err(|failure| failure.near(start_of(expr)))
    }

    pub(super) fn exprs<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Syntax>) -> Result<Vec<Typed>> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    pub(super) fn condition(&mut self, expr: &Syntax) -> Result<Expr> {
        Ok(self.typer.cast(self.expr(expr)?, &Type::Boolean, Coercion::Assignment)?.expr)
    }

    fn value(&mut self, expr: &Syntax) -> Result<Typed> {
        if let Some(digits) = signed_number(expr) {
            return self.number(&digits);
        }
        if let Some(name) = function_of(expr) {
            let values = self.special_arguments(expr)?;
            let call = self.scalar_call(name, values, &[])?;
            return Ok(Typed {
                expr: not_if(matches!(expr, Syntax::IsNormalized { negated: true, .. }), call.expr),
                ..call
            });
        }
        match expr {
            _ if is_default(expr) => {
                Err(bad_query("42601", "DEFAULT is not allowed here: assign it directly to a column"))
            }
            Syntax::Nested(inner) => self.expr(inner),
            _ if let Some(fields) = self.row_fields(expr)? => self.row(fields),
            Syntax::Identifier(name) => self.identifier(name),
            Syntax::CompoundIdentifier(names) => {
                self.reference(&names.iter().map(folded).collect::<Vec<_>>())
            }
            Syntax::QualifiedWildcard(name, _) => self.whole_row(&parts(name)),
            Syntax::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain),
            Syntax::Value(value) => self.literal(&value.value),
            Syntax::TypedString(literal) => self.typed_string(literal),
            Syntax::Interval(literal) => self.interval(literal),
            Syntax::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, format: None } => {
                self.cast(expr, data_type)
            }
            Syntax::Cast { kind: CastKind::TryCast | CastKind::SafeCast, expr, data_type, format: None } => {
                self.try_cast(expr, data_type)
            }
            Syntax::Collate { expr, collation } => self.collate(expr, collation),
            Syntax::Function(function) => self.function(function),
            Syntax::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Syntax::Array(array) => self.array(array, None),
            Syntax::Subquery(query) => self.scalar_subquery(query),
            Syntax::UnaryOp { op: UnaryOperator::PGPostfixFactorial, .. } => {
                Err(bad_query("42601", "there are no postfix operators: use factorial()"))
            }
            Syntax::UnaryOp { op: UnaryOperator::Plus, expr } if self.falls_back => {
                self.expr(expr).map(|value| self.typer.call("+", vec![value.clone()]).unwrap_or(value))
            }
            Syntax::UnaryOp { op, expr } if *op != UnaryOperator::Not => {
                self.typer.call(&op.to_string(), vec![self.expr(expr)?])
            }
            Syntax::BinaryOp { left, op, right }
                if !matches!(op, BinaryOperator::And | BinaryOperator::Or) =>
            {
                self.binary(left, &symbol(op)?, right)
            }
            _ => self.predicate(expr).map(boolean),
        }
    }

    fn predicate(&mut self, whole: &Syntax) -> Result<Expr> {
        Ok(match whole {
            Syntax::BinaryOp { left, op: BinaryOperator::And, right } => {
                self.condition(left)?.and(self.condition(right)?)
            }
            Syntax::BinaryOp { left, op: BinaryOperator::Or, right } => {
                self.condition(left)?.or(self.condition(right)?)
            }
            Syntax::UnaryOp { op: UnaryOperator::Not, expr } => not_if(true, self.condition(expr)?),
            Syntax::IsTrue(expr) => self.condition(expr)?.is_true(),
            Syntax::IsNotTrue(expr) => self.condition(expr)?.is_not_true(),
            Syntax::IsFalse(expr) => self.condition(expr)?.is_false(),
            Syntax::IsNotFalse(expr) => self.condition(expr)?.is_not_false(),
            Syntax::IsUnknown(expr) => self.condition(expr)?.is_null(),
            Syntax::IsNotUnknown(expr) => self.condition(expr)?.is_not_null(),
            Syntax::IsNull(expr) => self.null_test(expr, true)?,
            Syntax::IsNotNull(expr) => self.null_test(expr, false)?,
            Syntax::IsDistinctFrom(left, right) => self.distinct_test(left, right, false)?,
            Syntax::IsNotDistinctFrom(left, right) => self.distinct_test(left, right, true)?,
            Syntax::Between { expr, negated, low, high } => self.between(expr, low, high, *negated)?,
            Syntax::InList { expr, list, negated } => self.in_list(expr, list, *negated)?,
            Syntax::InSubquery { expr, subquery, negated } => {
                self.quantified_subquery(expr, if *negated { "<>" } else { "=" }, subquery, *negated)?
            }
            Syntax::AnyOp { left, compare_op, right, is_some: _ } => {
                self.quantified(left, &symbol(compare_op)?, right, false)?
            }
            Syntax::AllOp { left, compare_op, right } => {
                self.quantified(left, &symbol(compare_op)?, right, true)?
            }
            Syntax::Exists { subquery, negated } => self.exists(subquery, *negated)?,
            Syntax::Like { negated, any, expr, pattern, escape_char } => {
                self.like(expr, if *negated { "!~~" } else { "~~" }, pattern, escape_char.as_deref(), *any)?
            }
            Syntax::ILike { negated, any, expr, pattern, escape_char } => {
                self.like(expr, if *negated { "!~~*" } else { "~~*" }, pattern, escape_char.as_deref(), *any)?
            }
            Syntax::SimilarTo { negated, expr, pattern, escape_char } => {
                let text = self.expr(expr)?;
                let pattern = self.exprs([&**pattern].into_iter().chain(escape_char.as_deref()))?;
                let regex = self.typer.call("similar_to_escape", pattern)?;
                self.operator(text, if *negated { "!~" } else { "~" }, regex)?.expr
            }
            _ => return Err(unsupported("this kind of expression")),
        })
    }

    /// PostgreSQL evaluates the operands repeatedly, too.
    fn between(&mut self, expr: &Syntax, low: &Syntax, high: &Syntax, negated: bool) -> Result<Expr> {
        Ok(match low {
            Syntax::Prefixed { prefix, value: low } if prefix.value == SYMMETRIC => {
                let (up, down) =
                    (self.between(expr, low, high, negated)?, self.between(expr, high, low, negated)?);
                if negated { up.and(down) } else { up.or(down) }
            }
            _ if negated => self.binary(expr, "<", low)?.expr.or(self.binary(expr, ">", high)?.expr),
            _ => self.binary(expr, ">=", low)?.expr.and(self.binary(expr, "<=", high)?.expr),
        })
    }

    fn identifier(&mut self, name: &Ident) -> Result<Typed> {
        match folded(name) {
            word if name.quote_style.is_none() && matches!(&*word, "current_schema" | "current_role") => {
                self.scalar_call(&word, Vec::new(), &[])
            }
            word => self.reference(&[word]),
        }
    }

    /// A binary operator on values.
    pub(super) fn operator(&self, left: Typed, symbol: &str, right: Typed) -> Result<Typed> {
        match (symbol, &left.kind) {
            ("->" | "->>", Type::Text | Type::Struct(_) | Type::Map(..))
                if left.expr.as_literal().is_none() =>
            {
                self.member(left, right, symbol == "->>")
            }
            ("||", _) if let Some(operands) = self.as_merged([&left, &right])? => {
                self.typer.call(symbol, operands)
            }
            _ if let Some(value) = self.tolerant_operator(&left, symbol, &right) => Ok(value),
            _ if self.is_stored => self.stored_operator(left, symbol, right),
            ("%", _) if self.env.parameters.has_floats() => self.typer.float_remainder([left, right]),
            _ => self.typer.call(symbol, vec![left, right]),
        }
    }

    fn like(
        &mut self,
        text: &Syntax,
        symbol: &str,
        pattern: &Syntax,
        escape: Option<&Syntax>,
        is_any: bool,
    ) -> Result<Expr> {
        if let Some((patterns, is_all)) = if is_any { Some((pattern, false)) } else { quantifier(pattern) } {
            refuse_if(escape.is_some(), "ESCAPE with ANY or ALL")?;
            return self.quantified(text, symbol, patterns, is_all);
        }
        let (text, mut pattern) = (self.expr(text)?, self.expr(pattern)?);
        if let Some(escape) = escape {
            pattern = self.typer.call("like_escape", vec![pattern, self.expr(escape)?])?;
        }
        Ok(self.operator(text, symbol, pattern)?.expr)
    }

    fn collate(&mut self, expr: &Syntax, collation: &ObjectName) -> Result<Typed> {
        // It overrides the collation of a column.
        let reads_letters = std::mem::take(&mut self.level().reads_letters);
        let value = self.expr(expr)?;
        let kind = if let Type::Array(element) = &value.kind { element } else { &value.kind };
        if *kind != Type::Unknown && category(kind) != 'S' {
            return Err(bad_query(
                "42804",
                format!("type {} has no collation: remove COLLATE", sql_name(kind)),
            ));
        }
        if collation_named(collation)? == "default" || !reads_letters {
            Ok(value)
        } else {
            self.only_ascii(value)
        }
    }

    /// Whether a string derives from a column with the collation "C".
    pub(super) fn is_collated(&self, value: &Typed) -> bool {
        let is_column = &mut |part: &Expr| matches!(part, Expr::Column(it) | Expr::OuterReferenceColumn(_, it) if self.collated.contains(it));
        !self.collated.is_empty()
            && category(value.kind.element()) == 'S'
            && nodes::reaches(&value.expr, is_column)
    }

    fn only_ascii(&mut self, value: Typed) -> Result<Typed> {
        let value = self.typer.known(value)?;
        let kind = value.kind.clone();
        self.construct(&constructs::ONLY_ASCII, vec![value], kind)
    }

    /// The arguments of the function that [`function_of`] names.
    fn special_arguments(&mut self, whole: &Syntax) -> Result<Vec<Typed>> {
        match whole {
            Syntax::AtTimeZone { timestamp, time_zone } => self.exprs([&**time_zone, timestamp]),
            Syntax::BinaryOp { left, right, .. } => match (self.row_fields(left)?, self.row_fields(right)?) {
                (Some(left), Some(right)) if left.len() == 2 && right.len() == 2 => {
                    Ok([left, right].concat())
                }
                _ => Err(bad_query("42601", "OVERLAPS compares two periods: write each as (start, end)")),
            },
            Syntax::Ceil { expr, field } | Syntax::Floor { expr, field }
                if *field == CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) =>
            {
                self.exprs([&**expr])
            }
            Syntax::Extract { field, expr, syntax: _ } => {
                let unit = if let DateTimeField::Custom(name) = field {
                    folded(name)
                } else {
                    field.to_string().to_lowercase()
                };
                Ok(vec![nodes::text(&unit), self.expr(expr)?])
            }
            Syntax::IsNormalized { expr, form, .. } => Ok(vec![
                self.expr(expr)?,
                nodes::text(&form.as_ref().map_or_else(|| "NFC".to_owned(), ToString::to_string)),
            ]),
            Syntax::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                self.exprs([&**expr, overlay_what, overlay_from].into_iter().chain(overlay_for.as_deref()))
            }
            Syntax::Position { expr, r#in } => self.exprs([&**r#in, expr]),
            Syntax::Substring { expr, substring_from: None, substring_for: Some(length), .. } => Ok(vec![
                self.expr(expr)?,
                nodes::integer(1),
                self.typer.cast(self.expr(length)?, &Type::Integer, Coercion::Explicit)?,
            ]),
            Syntax::Substring { expr, substring_from, substring_for, .. } => self.exprs(
                [&**expr].into_iter().chain(substring_from.as_deref()).chain(substring_for.as_deref()),
            ),
            Syntax::Trim { expr, trim_what, trim_characters, trim_where: _ } => self.exprs(
                [&**expr].into_iter().chain(trim_characters.iter().flatten()).chain(trim_what.as_deref()),
            ),
            _ => Err(unsupported("this form of call")),
        }
    }
}

/// Whether a collation changes how it treats the case of letters.
fn reads_letters(expr: &Syntax) -> bool {
    match expr {
        Syntax::Function(call) => matches!(&*unqualified(&call.name), "lower" | "upper" | "initcap"),
        Syntax::BinaryOp { op, .. }
        | Syntax::AnyOp { compare_op: op, .. }
        | Syntax::AllOp { compare_op: op, .. } => {
            symbol(op).is_ok_and(|symbol| matches!(&*symbol, "~*" | "!~*" | "~~*" | "!~~*"))
        }
        _ => matches!(expr, Syntax::ILike { .. }),
    }
}

/// The name of an operator in `pg_operator`.
fn symbol(operator: &BinaryOperator) -> Result<String> {
    let BinaryOperator::PGCustomBinaryOperator(name) = operator else { return Ok(operator.to_string()) };
    match &name[..] {
        [symbol] => Ok(symbol.clone()),
        [schema, symbol] if schema.trim_matches('"').eq_ignore_ascii_case("pg_catalog") => Ok(symbol.clone()),
        _ => Err(unsupported("an operator outside of pg_catalog")),
    }
}

/// In old views, sqlparser reads `ALL (x)` and `SOME (x)` after `LIKE` as calls. Gives `x`, and whether all must match.
fn quantifier(pattern: &Syntax) -> Option<(&Syntax, bool)> {
    let Syntax::Function(call) = pattern else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    match (&*unqualified(&call.name), &list.args[..]) {
        (word @ ("all" | "some"), [FunctionArg::Unnamed(FunctionArgExpr::Expr(array))]) => {
            Some((array, word == "all"))
        }
        _ => None,
    }
}

/// The first token of an expression, where the parser keeps its place.
fn start_of(expr: &Syntax) -> Option<Span> {
    match expr {
        Syntax::Identifier(name) => Some(name.span),
        Syntax::CompoundIdentifier(names) => Some(names.first()?.span),
        Syntax::Function(call) => Some(call.name.0.first()?.as_ident()?.span),
        Syntax::Value(value) => Some(value.span),
        Syntax::Case { case_token, .. } => Some(case_token.0.span),
        Syntax::Nested(expr)
        | Syntax::BinaryOp { left: expr, .. }
        | Syntax::Cast { expr, .. }
        | Syntax::InList { expr, .. }
        | Syntax::Between { expr, .. }
        | Syntax::Like { expr, .. } => start_of(expr),
        _ => None,
    }
}
