//! A parsed path.

use crate::Result;
use crate::json::tree::Jsonb;
use crate::numbers::Numeric;
use std::cmp::Ordering;

pub(super) struct Path {
    pub(super) is_lax: bool,
    pub(super) expression: Expression,
    /// The length of its numbers. An exponent makes one much longer than its source.
    pub(super) digits: usize,
}

/// Each step applies to each item of what precedes it.
pub(super) struct Expression {
    pub(super) start: Box<Start>,
    pub(super) steps: Vec<Step>,
}

pub(super) type Operation = fn(&Numeric, &Numeric) -> Result<Numeric>;

pub(super) enum Start {
    Root,
    Current,
    Last,
    Variable(String),
    Literal(Jsonb<'static>),
    Sign { is_minus: bool, operand: Expression },
    Arithmetic(Expression, Operation, Expression),
    Predicate(Predicate),
}

/// `last` as a level of `.**`.
pub(super) const DEEPEST: u32 = u32::MAX;

pub(super) enum Step {
    Member(String),
    Members,
    /// Subscripts, or ranges of them.
    Subscripts(Vec<(Expression, Option<Expression>)>),
    Elements,
    /// From one level to another.
    Descendants(u32, u32),
    Filter(Predicate),
    Type,
    Size,
    Double,
    Numeric(fn(&Numeric) -> Result<Numeric>),
}

pub(super) enum Predicate {
    /// `||` ends at the first operand that is true, and `&&` at the first that is false.
    Connective {
        ends_at: bool,
        operands: Box<[Self; 2]>,
    },
    Not(Box<Self>),
    IsUnknown(Box<Self>),
    Exists(Expression),
    Compare(Expression, fn(Ordering) -> bool, Expression),
    StartsWith(Expression, Expression),
    /// The flags are those of `regexp_like`.
    LikeRegex {
        text: Expression,
        pattern: String,
        flags: String,
    },
}

impl From<Start> for Expression {
    fn from(start: Start) -> Self {
        Self { start: Box::new(start), steps: Vec::new() }
    }
}

impl From<Predicate> for Expression {
    fn from(predicate: Predicate) -> Self {
        Start::Predicate(predicate).into()
    }
}
