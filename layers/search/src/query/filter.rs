//! A SQL condition on filters. It has three truth values, and an array passes a test if one of its elements does.

use crate::limits::LEVELS_MAX;
use crate::model::{Model, filter_value};
use crate::settings::Leaf;
use crate::{Result, bad_request};
use ebla_client::Error;
use ebla_schema::{Datum, Decimal, Type};
use sqlparser::ast::{BinaryOperator as Op, Expr, UnaryOperator, Value};
use sqlparser::dialect::SQLiteDialect;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;
use std::ops::Range;

/// Below and above every encoded value.
const LEAST: &[u8] = &[];
const GREATEST: &[u8] = &[2];

/// Whether a filter has a value in some ranges.
pub(crate) struct Test {
    pub filter: usize,
    pub ranges: Vec<Range<Vec<u8>>>,
    /// Its outcome for a row without a value.
    if_absent: Option<bool>,
}

enum Condition {
    Test(usize),
    Not(Box<Self>),
    /// `AND`, which a false part decides, or `OR`, which a true one does.
    DecidedBy(bool, Vec<Self>),
}

#[derive(Default)]
pub(crate) struct Filter {
    pub tests: Vec<Test>,
    condition: Option<Condition>,
}

impl Filter {
    pub(crate) fn parse(sql: &str, model: &Model) -> Result<Self> {
        let mut filter = Self::default();
        if !sql.trim().is_empty() {
            // This dialect has no operators such as `>-`, and no functions without parentheses such as `user`.
            let parser =
                Parser::new(&SQLiteDialect {}).with_recursion_limit(4 * LEVELS_MAX).try_with_sql(sql);
            let expr = parser.and_then(|mut parser| {
                parser.parse_expr().and_then(|expr| parser.expect_token(&Token::EOF).map(|_| expr))
            });
            filter.condition = Some(filter.compile(&expr.map_err(unsupported)?, model, 0)?);
        }
        Ok(filter)
    }

    /// `finds` tells whether a row passes a test, or none if it has no value there.
    pub(crate) fn passes(&self, finds: impl Fn(usize) -> Option<bool>) -> bool {
        self.condition.as_ref().is_none_or(|condition| self.truth(condition, &finds) == Some(true))
    }

    fn truth(&self, condition: &Condition, finds: &impl Fn(usize) -> Option<bool>) -> Option<bool> {
        match condition {
            Condition::Test(test) => finds(*test).or(self.tests[*test].if_absent),
            Condition::Not(inner) => self.truth(inner, finds).map(|truth| !truth),
            Condition::DecidedBy(decisive, parts) => {
                let mut undecided = Some(!decisive);
                for truth in parts.iter().map(|part| self.truth(part, finds)) {
                    if truth == Some(*decisive) {
                        return truth;
                    }
                    undecided = undecided.and(truth);
                }
                undecided
            }
        }
    }

    fn compile(&mut self, expr: &Expr, model: &Model, level: usize) -> Result<Condition> {
        if level > LEVELS_MAX {
            return Err(bad_request(format!("a filter has at most {LEVELS_MAX} levels: simplify it")));
        }
        Ok(match expr {
            Expr::Nested(inner) => self.compile(inner, model, level + 1)?,
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => Condition::Not(Box::new(self.compile(
                expr,
                model,
                level + usize::from(!matches!(**expr, Expr::Nested(_))),
            )?)),
            Expr::BinaryOp { op: chained @ (Op::And | Op::Or), .. } => {
                let (mut parts, mut rest) = (Vec::new(), expr);
                while let Expr::BinaryOp { left, op, right } = rest
                    && op == chained
                {
                    parts.push(self.compile(right, model, level)?);
                    rest = left;
                }
                parts.push(self.compile(rest, model, level)?);
                Condition::DecidedBy(*chained == Op::Or, parts)
            }
            _ => {
                let ((test, is_negated), plain) = (test_of(expr, model)?, Condition::Test(self.tests.len()));
                self.tests.push(test);
                if is_negated { Condition::Not(Box::new(plain)) } else { plain }
            }
        })
    }
}

/// A comparison, and whether it is negated.
fn test_of(expr: &Expr, model: &Model) -> Result<(Test, bool)> {
    let column =
        match expr {
            Expr::BinaryOp { left, right, .. } | Expr::AnyOp { left, right, .. } => {
                if name_of(left).is_some() { left } else { right }
            }
            Expr::InList { expr, .. } | Expr::Between { expr, .. } => expr,
            Expr::IsNull(expr) | Expr::IsNotNull(expr) | Expr::IsTrue(expr) | Expr::IsFalse(expr) => expr,
            other => other,
        };
    let filter = model.filter_named(&name_of(column).ok_or_else(|| unsupported(expr))?)?;
    let leaf = &model.filters[filter];
    let of = |value: &Expr| equal(&literal(value, leaf)?, leaf);
    let (ranges, is_negated) = match expr {
        Expr::IsNull(_) | Expr::IsNotNull(_) => {
            (vec![LEAST.to_vec()..GREATEST.to_vec()], matches!(expr, Expr::IsNull(_)))
        }
        Expr::InList { list, negated, .. } => (list.iter().map(of).collect::<Result<_>>()?, *negated),
        Expr::Between { low, high, negated, .. } => (vec![of(low)?.start..of(high)?.end], *negated),
        Expr::BinaryOp { left, op, right } | Expr::AnyOp { left, compare_op: op @ Op::Eq, right, .. } => {
            let is_first = name_of(left).is_some();
            let Range { start, end } = of(if is_first { right } else { left })?;
            let range = match (op, is_first) {
                (Op::Eq | Op::NotEq, _) => start..end,
                (Op::Lt, true) | (Op::Gt, false) => LEAST.to_vec()..start,
                (Op::LtEq, true) | (Op::GtEq, false) => LEAST.to_vec()..end,
                (Op::Gt, true) | (Op::Lt, false) => end..GREATEST.to_vec(),
                (Op::GtEq, true) | (Op::LtEq, false) => start..GREATEST.to_vec(),
                _ => return Err(unsupported(op)),
            };
            (vec![range], *op == Op::NotEq)
        }
        Expr::AnyOp { .. } => return Err(unsupported(expr)),
        _ => (vec![of(&Expr::value(Value::Boolean(!matches!(expr, Expr::IsFalse(_)))))?], false),
    };
    let is_definite = leaf.is_repeated
        || matches!(expr, Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::IsTrue(_) | Expr::IsFalse(_));
    Ok((Test { filter, ranges, if_absent: is_definite.then_some(false) }, is_negated))
}

fn name_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(name.value.clone()),
        Expr::CompoundIdentifier(names) => {
            Some(names.iter().map(|name| name.value.as_str()).collect::<Vec<_>>().join("."))
        }
        _ => None,
    }
}

fn literal(expr: &Expr, leaf: &Leaf) -> Result<String> {
    let value = match expr {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if leaf.kind.is_number() => {
            return Ok(format!("-{}", literal(expr, leaf)?));
        }
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => {
            return literal(inner, leaf);
        }
        Expr::TypedString(typed) => &typed.value.value,
        Expr::Value(value) => &value.value,
        other => return Err(bad_request(format!("{other} is no constant: put text in single quotes"))),
    };
    match value {
        Value::SingleQuotedString(text) => Ok(text.clone()),
        Value::Number(digits, _) if leaf.kind.is_number() => Ok(digits.clone()),
        Value::Boolean(truth) if leaf.kind == Type::Boolean => Ok(truth.to_string()),
        Value::Null => Err(bad_request("nothing equals NULL: write IS NULL")),
        other => Err(wrong_type(other, leaf)),
    }
}

/// The encoded values that equal a literal. The range is empty for a number between two values of its type.
pub(super) fn equal(text: &str, leaf: &Leaf) -> Result<Range<Vec<u8>>> {
    let scale = match leaf.kind {
        Type::Smallint | Type::Integer | Type::Bigint => Some(0),
        Type::Decimal(_, scale) => Some(scale),
        _ => None,
    };
    let floor = |scale: u8| {
        let number = Decimal::parse(text)?;
        let (Decimal(digits, _), unit) = (
            number.rounded(number.1.max(scale))?,
            10_i128.checked_pow(number.1.saturating_sub(scale).into())?,
        );
        let floor = digits.div_euclid(unit);
        let value = if matches!(leaf.kind, Type::Decimal(..)) {
            Datum::Decimal(Decimal(floor, scale))
        } else {
            Datum::Integer(floor.try_into().ok()?)
        };
        Some((value, digits % unit == 0))
    };
    let (value, is_exact) = scale
        .map_or_else(|| Some((Datum::parse(text, &leaf.kind)?, true)), floor)
        .ok_or_else(|| wrong_type(format!("{text:?}"), leaf))?;
    let value = filter_value(&value, &leaf.kind);
    let above = [&value[..], &[0]].concat();
    Ok(if is_exact { value } else { above.clone() }..above)
}

fn wrong_type(value: impl std::fmt::Display, leaf: &Leaf) -> Error {
    bad_request(format!("{value} does not fit the field {:?}: give a value of type {}", leaf.name, leaf.kind))
}

fn unsupported(what: impl std::fmt::Display) -> Error {
    bad_request(format!(
        "the filter cannot be read ({what}): use comparisons with constants, IN, BETWEEN, IS NULL, AND, OR and NOT"
    ))
}
