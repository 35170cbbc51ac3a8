//! Expressions with PostgreSQL's types. All casts are explicit in them, so DataFusion coerces nothing.
//!
//! Constants are folded at once. A constant that fails stays a call, and fails only if it is evaluated.
//!
//! | File | What it holds |
//! |---|---|
//! | `casts.rs` | casts, type modifiers and common types |
//! | `calls.rs` | calls of the listed functions and operators |
//! | `comparisons.rs` | comparisons, and keys for sorting, grouping and joining |
//! | `hints.rs` | the types that parameters have in the caller's language |
//! | `kernels.rs` | the calls that have a vectorized implementation |
//! | `routine.rs` | runs any other call row by row |
//! | `doubles.rs` | a fast path of routines on doubles |
//! | `lists.rs` | tells lists of lists from multidimensional arrays |
//! | `settings.rs` | the settings that a statement reads and changes |

mod calls;
mod casts;
mod comparisons;
mod doubles;
mod hints;
mod kernels;
mod lists;
pub(crate) mod routine;
pub(crate) mod settings;

pub(crate) use calls::Bound;

use super::arrays::{data_type, datums};
use super::builder::array;
use crate::error::Result;
use crate::governor::{scratch, sizes};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, lit};
use ebla_pgtypes::containers::{dimension_count, literal_dimensions};
use ebla_pgtypes::objects::types::decimal_modifier;
use ebla_pgtypes::{Context, Value, Volatility};
use ebla_schema::{Datum, Type};
use lists::Lists;
use settings::SettingUses;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// An expression whose Arrow type is [`data_type`] of `kind`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Typed {
    pub(crate) expr: Expr,
    pub(crate) kind: Type,
    /// The `atttypmod` of a column or a cast.
    pub(crate) modifier: Option<i32>,
}

impl Typed {
    pub(crate) fn new(expr: Expr, kind: Type) -> Self {
        Self { expr, kind, modifier: None }
    }

    /// A constant. A string literal and a bare NULL have the type `Unknown`.
    pub(crate) fn constant(value: Datum<'_>, kind: Type) -> Result<Self> {
        let scalar = match (value, data_type(&kind)) {
            (Datum::Integer(number), _) if kind == Type::Bigint => number.into(),
            (Datum::Text(text), _) if matches!(kind, Type::Unknown | Type::Text) => text.into_owned().into(),
            (value, to) => ScalarValue::try_from_array(&array(vec![value], &to)?, 0)?,
        };
        scratch::add_constant(sizes::of_scalar(&scalar))?;
        Ok(Self::new(lit::<ScalarValue>(scalar), kind))
    }

    /// For a column or a cast. The digits of other decimals are only bounds, which drivers must not see.
    pub(crate) fn with_declared_digits(self) -> Self {
        let digits = i32::try_from(decimal_modifier(&self.kind)).ok().filter(|digits| *digits > 0);
        Self { modifier: self.modifier.or(digits), ..self }
    }

    /// The number of dimensions that it has after a cast to an array type.
    pub(crate) fn dimensions_as_array(&self) -> usize {
        let count = match self.expr.as_literal() {
            Some(ScalarValue::Utf8(Some(text))) => literal_dimensions(text),
            _ => dimension_count(&self.kind),
        };
        count.max(1)
    }

    pub(crate) fn is_float(&self) -> bool {
        matches!(self.kind, Type::Real | Type::Double)
    }

    /// Its value, if it is a constant.
    pub(crate) fn value(&self) -> Option<Value> {
        match self.expr.as_literal()? {
            ScalarValue::Utf8(Some(text)) => Some(Datum::Text(text.clone().into())),
            ScalarValue::Int32(Some(number)) => Some(Datum::Integer((*number).into())),
            scalar => datums(&scalar.to_array().ok()?).ok()?.pop(),
        }
    }
}

/// Builds the typed expressions of one statement.
pub(crate) struct Typer {
    pub(crate) context: Arc<Context>,
    /// Literals keep the meaning that they had when their view was created, or their statement was prepared.
    pub(crate) literal_context: RefCell<Context>,
    /// The types of `$1` and so on. The first cast of an `Unknown` one decides it.
    pub(crate) parameters: RefCell<Vec<Type>>,
    /// The types that they prefer, or `Unknown`.
    pub(crate) hints: Vec<Type>,
    /// The highest of all calls so far, folded ones too.
    pub(crate) volatility: Cell<Volatility>,
    pub(crate) lists: Lists,
    pub(crate) settings: SettingUses,
}

impl Typer {
    pub(crate) fn new(context: Arc<Context>, parameters: Vec<Type>) -> Self {
        Self {
            literal_context: Context::clone(&context).into(),
            context,
            parameters: parameters.into(),
            hints: Vec::new(),
            volatility: Cell::default(),
            lists: Lists::default(),
            settings: SettingUses::default(),
        }
    }

    /// Whether this is a multidimensional array, and no list of lists.
    pub(crate) fn is_rectangular(&self, kind: &Type) -> bool {
        dimension_count(kind) > 1 && self.lists.is_empty()
    }

    /// The highest of all calls so far. An input such as `'now'` is stable.
    pub(crate) fn highest_volatility(&self) -> Volatility {
        let has_read_time = self.context.has_read_time.load(Ordering::Relaxed);
        self.volatility.get().max(if has_read_time { Volatility::Stable } else { Volatility::Immutable })
    }

    /// A parameter of a statement that is only described. `$1` has the index 0.
    pub(crate) fn placeholder(&self, index: usize) -> Typed {
        let kind = self.parameters.borrow().get(index).cloned().unwrap_or(Type::Unknown);
        let field = super::arrays::field(&ebla_schema::Column::new("", kind.clone()));
        let placeholder = Placeholder::new_with_field(format!("${}", index + 1), Some(field.into()));
        Typed::new(Expr::Placeholder(placeholder), kind)
    }
}
