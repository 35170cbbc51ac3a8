//! The expressions of fragments. They form a closed list, in which no output can far outgrow its input. So a tablet
//! server needs neither a parser nor a planner.

use super::routine::WireRoutine;
use crate::expr::functions::FUNCTIONS;
use crate::expr::typed::routine::Routine;
use crate::limits::{FRAGMENT_LITERAL_BYTES_MAX, FRAGMENT_OPERATIONS_MAX, FRAGMENT_TYPE_BYTES_MAX};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, Like, Operator, binary_expr, cast, ident, lit};
use serde::{Deserialize, Serialize};

const OPERATORS: [Operator; 12] = [
    Operator::Eq,
    Operator::NotEq,
    Operator::Lt,
    Operator::LtEq,
    Operator::Gt,
    Operator::GtEq,
    Operator::And,
    Operator::Or,
    Operator::Plus,
    Operator::Minus,
    Operator::IsDistinctFrom,
    Operator::IsNotDistinctFrom,
];

const CALLABLE: &str = "abs add array_element array_has array_length cardinality ceil character_length date_bin date_part \
    date_trunc divide ends_with floor get_field greatest json_get json_get_text left lower mod multiply negate nullif octet_length right \
    round round_to_even split_part starts_with strpos substr subtract summand to_bigint upper wide_product";

/// An expression whose types already agree.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Term {
    Column(String),
    /// An Arrow type, and the text of a value.
    Literal(String, Option<String>),
    Cast(String, Box<Term>),
    /// An operator or a function.
    Call(String, Vec<Term>),
    Routine(Box<WireRoutine>, Vec<Term>),
}

impl Term {
    /// None unless a fragment can contain the expression.
    pub(crate) fn of(expr: &Expr) -> Option<Self> {
        if let Some((routine, args)) = Routine::of(expr) {
            let args: Vec<_> = args.iter().map(Self::of).collect::<Option<_>>()?;
            let wire = WireRoutine::of(routine).filter(|wire| wire.accepts(&args))?;
            return Some(Self::Routine(Box::new(wire), args));
        }
        let call = |name: &str, args: Vec<&Expr>| {
            Some(Self::Call(name.to_owned(), args.into_iter().map(Self::of).collect::<Option<_>>()?))
        };
        let not_if =
            |is_negated, term| Some(if is_negated { Self::Call("not".to_owned(), vec![term]) } else { term });
        match expr {
            Expr::Alias(alias) => Self::of(&alias.expr),
            Expr::Column(column) => Some(Self::Column(column.name.clone())),
            Expr::Literal(value, _) => {
                let text = match value {
                    ScalarValue::Binary(bytes) => bytes.as_ref().map(hex::encode),
                    _ => value.cast_to(&DataType::Utf8).ok()?.try_as_str()?.map(str::to_owned),
                };
                Some(Self::Literal(value.data_type().to_string(), text))
                    .filter(|term| term.expr() == Some(lit(value.clone())))
            }
            Expr::Cast(cast) => {
                let to = cast.field.data_type().to_string();
                flat_type(&to).and(Some(Self::Cast(to, Box::new(Self::of(&cast.expr)?))))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if OPERATORS.contains(op) => {
                call(&op.to_string(), vec![left, right])
            }
            Expr::Not(inner) => call("not", vec![inner]),
            Expr::IsNull(inner) => call("is null", vec![inner]),
            Expr::IsNotNull(inner) => not_if(true, call("is null", vec![inner])?),
            Expr::IsTrue(inner) => call("is true", vec![inner]),
            Expr::IsNotTrue(inner) => not_if(true, call("is true", vec![inner])?),
            Expr::IsFalse(inner) => call("is true", vec![&Expr::Not(inner.clone())]),
            Expr::IsNotFalse(inner) => not_if(true, Self::of(&Expr::IsFalse(inner.clone()))?),
            Expr::Like(Like { negated, expr, pattern, escape_char: None, case_insensitive }) => {
                not_if(*negated, call(if *case_insensitive { "ilike" } else { "like" }, vec![expr, pattern])?)
            }
            Expr::InList(list) => {
                not_if(list.negated, call("in", [&*list.expr].into_iter().chain(&list.list).collect())?)
            }
            Expr::Case(Case { expr: None, when_then_expr, else_expr }) => {
                let branches = when_then_expr.iter().flat_map(|(when, then)| [&**when, &**then]);
                call("case", branches.chain(else_expr.as_deref()).collect())
            }
            Expr::ScalarFunction(function) if is_callable(function.name()) => {
                call(function.name(), function.args.iter().collect())
            }
            _ => None,
        }
    }

    /// None for what this release does not know.
    pub(crate) fn expr(&self) -> Option<Expr> {
        let exprs = |terms: &[Self]| terms.iter().map(Self::expr).collect::<Option<Vec<_>>>();
        let (name, args) = match self {
            Self::Column(name) => return Some(ident(name)),
            Self::Cast(to, inner) => return Some(cast(inner.expr()?, flat_type(to)?)),
            Self::Routine(wire, args) if !wire.accepts(args) => return None,
            Self::Routine(wire, args) => return Some(wire.routine(args.len())?.call(exprs(args)?)),
            Self::Literal(kind, text) => {
                return Some(lit(match (flat_type(kind)?, text) {
                    (kind, None) => ScalarValue::try_from(kind).ok()?,
                    (DataType::Binary, Some(digits)) => ScalarValue::Binary(Some(hex::decode(digits).ok()?)),
                    (kind, Some(text)) => ScalarValue::try_from_string(text.clone(), &kind).ok()?,
                }));
            }
            Self::Call(name, args) => (name.as_str(), exprs(args)?),
        };
        let mut args = args.into_iter();
        Some(match name {
            "not" => Expr::Not(Box::new(args.next()?)),
            "is null" => args.next()?.is_null(),
            "is true" => args.next()?.is_true(),
            "like" => args.next()?.like(args.next()?),
            "ilike" => args.next()?.ilike(args.next()?),
            "in" => args.next()?.in_list(args.collect(), false),
            "case" if args.len() >= 2 => {
                let branches = (0..args.len() / 2)
                    .map_while(|_| args.next().map(Box::new).zip(args.next().map(Box::new)))
                    .collect();
                Expr::Case(Case::new(None, branches, args.next().map(Box::new)))
            }
            _ if is_callable(name) => FUNCTIONS.get(name)?.call(args.collect()),
            _ => binary_expr(
                args.next()?,
                OPERATORS.into_iter().find(|op| op.to_string() == name)?,
                args.next()?,
            ),
        })
    }

    /// What it counts against the limit of a leader.
    pub(super) fn operations(&self) -> usize {
        const TOO_MANY: usize = FRAGMENT_OPERATIONS_MAX + 1;
        let (is_like, args) = match self {
            Self::Literal(_, Some(text)) if text.len() > FRAGMENT_LITERAL_BYTES_MAX => return TOO_MANY,
            Self::Literal(..) => return 0,
            Self::Column(_) => return 1,
            Self::Cast(_, inner) => return 1 + inner.operations(),
            Self::Call(name, args) => (name.ends_with("like"), args),
            Self::Routine(wire, args) => (wire.is_like(), args),
        };
        // The time of a match is the product of both lengths.
        let is_costly = is_like && !matches!(args[..], [_, Self::Literal(..)]);
        if is_costly { TOO_MANY } else { 1 + args.iter().map(Self::operations).sum::<usize>() }
    }
}

fn is_callable(name: &str) -> bool {
    CALLABLE.split(' ').any(|listed| listed == name)
}

fn flat_type(name: &str) -> Option<DataType> {
    let kind: DataType = Some(name).filter(|name| name.len() <= FRAGMENT_TYPE_BYTES_MAX)?.parse().ok()?;
    (kind.is_primitive()
        || kind.is_string()
        || matches!(kind, DataType::Boolean | DataType::Binary | DataType::Null))
    .then_some(kind)
}
