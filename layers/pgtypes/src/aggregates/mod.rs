//! Aggregate and window functions, value by value. The SQL layer forms the groups and the frames.
//!
//! | File | What it holds |
//! |---|---|
//! | `signatures.rs` | their entries on the list |
//! | `folds.rs` | counts, sums, averages, extremes, and bitwise aggregates |
//! | `moments.rs` | variance, covariance and regression |
//! | `collections.rs` | arrays, strings and JSON |
//! | `sorted.rs` | `ORDER BY` and `DISTINCT` in a call |
//! | `ordered_set.rs` | percentiles, `mode` and hypothetical ranks |
//! | `moving.rs`, `range.rs` | an aggregate over a moving frame; the offsets of `RANGE` |

mod collections;
mod folds;
mod moments;
mod moving;
mod ordered_set;
mod range;
mod signatures;
mod sorted;

pub use folds::{FloatFold, MEAN, sum_type};
pub use moving::Moving;
pub use ordered_set::ordered_set;
pub use range::{RangeOffset, negative_offset, range_types};
pub(crate) use signatures::functions;
pub use sorted::ROW_KEY;

use crate::{Call, Context, Error, Function, Result, Value, resolve};
use ebla_schema::{Column, Datum, Type};
use std::fmt::{self, Debug, Display};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The name of the aggregate that keeps the first value that is not NULL.
pub const ANY_VALUE: &str = "any_value";

/// What an aggregate keeps of the rows of a group. Each call comes from [`Aggregate::call`].
pub trait State: Debug + Send + Sync + Duplicate {
    /// Takes the arguments of the next row.
    fn add(&mut self, call: &Call<'_>) -> Result<()>;

    /// The result for the rows so far.
    fn result(&self, call: &Call<'_>) -> Result<Value>;

    /// The state as a value. By default that is the result.
    fn partial(&self, call: &Call<'_>) -> Result<Value> {
        self.result(call)
    }

    /// The type of [`Self::partial`].
    fn partial_type(&self, call: &Call<'_>) -> Type {
        call.result.clone()
    }

    /// Takes one argument: the [`Self::partial`] of the next rows.
    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        self.add(call)
    }

    /// Its memory. It does not take longer with more rows.
    fn bytes(&self) -> usize {
        size_of_val(self)
    }

    /// Whether it grows with each row.
    fn grows(&self) -> bool {
        false
    }
}

/// `Clone` for a boxed [`State`].
pub trait Duplicate {
    /// A copy.
    fn duplicate(&self) -> Box<dyn State>;
}

impl<S: State + Clone + 'static> Duplicate for S {
    fn duplicate(&self) -> Box<dyn State> {
        Box::new(self.clone())
    }
}

impl Clone for Box<dyn State> {
    fn clone(&self) -> Self {
        self.duplicate()
    }
}

/// The order in which an aggregate takes its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Input {
    /// As they come.
    Unsorted,
    /// By a [`ROW_KEY`], which follows the arguments.
    Sorted,
    /// By such a key and then by the arguments, without duplicates.
    Distinct,
}

/// An aggregate function on arguments of known types.
#[derive(Debug)]
pub struct Aggregate {
    /// Its name in SQL.
    pub name: String,
    /// The types of its arguments. `count(*)` counts a constant.
    pub types: Vec<Type>,
    /// The type of its result.
    pub result: Type,
    /// The order of its rows.
    pub input: Input,
    /// The session and the statement.
    pub context: Arc<Context>,
    empty: Box<dyn State>,
}

impl Aggregate {
    /// The types are those of an overload.
    ///
    /// # Errors
    /// 0A000 if no plain aggregate has the name.
    pub fn new(
        name: &str,
        types: Vec<Type>,
        result: Type,
        input: Input,
        context: Arc<Context>,
    ) -> Result<Self> {
        let kind = types.first().ok_or_else(Error::mistyped)?;
        let mut empty = match folds::start(name, kind).or_else(|| moments::start(name, &result)) {
            Some(state) => state,
            None => collections::start(name, &types)?,
        };
        if input != Input::Unsorted {
            empty = Box::new(sorted::Sorted::new(empty, input == Input::Distinct));
        }
        Ok(Self { name: name.to_owned(), types, result, input, context, empty })
    }

    /// The state of a group without rows.
    #[must_use]
    pub fn start(&self) -> Box<dyn State> {
        self.empty.clone()
    }

    /// What the methods of its states take.
    #[must_use]
    pub fn call<'a>(&'a self, arguments: &'a [Datum<'a>]) -> Call<'a> {
        Call { arguments, types: &self.types, result: &self.result, context: &self.context }
    }

    /// The type of [`State::partial`].
    #[must_use]
    pub fn partial_type(&self) -> Type {
        self.empty.partial_type(&self.call(&[]))
    }

    /// Its step, if its state is one float.
    #[must_use]
    pub fn float_fold(&self) -> Option<FloatFold> {
        FloatFold::of(&self.name, self.types.first()?).filter(|_| self.input == Input::Unsorted)
    }
}

impl Display for Aggregate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let input = match self.input {
            Input::Unsorted => "",
            Input::Sorted => "sorted_",
            Input::Distinct => "distinct_",
        };
        write!(f, "{input}{}", self.name)?;
        self.types.iter().try_for_each(|kind| write!(f, "_{kind}"))
    }
}

impl PartialEq for Aggregate {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.types, self.input) == (&other.name, &other.types, other.input)
    }
}

impl Eq for Aggregate {}

impl Hash for Aggregate {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

/// A listed function or operator whose arguments need no cast.
#[derive(Debug)]
struct Scalar {
    function: &'static Function,
    types: Vec<Type>,
    result: Type,
}

impl Scalar {
    fn new(name: &str, types: &[Type]) -> Result<Self> {
        let resolved = resolve(name, types, &[])?;
        Ok(Self { function: resolved.function, types: types.to_vec(), result: resolved.result })
    }

    fn value(&self, arguments: &[Datum<'_>], context: &Context) -> Result<Value> {
        self.function.value(&Call { arguments, types: &self.types, result: &self.result, context })
    }
}

/// The first argument, unless it is NULL.
fn first<'a>(call: &Call<'a>) -> Option<&'a Datum<'a>> {
    call.arguments.first().filter(|value| !value.is_null())
}

fn record(fields: impl IntoIterator<Item = Type>) -> Type {
    Type::Record(Box::new(fields.into_iter().map(|kind| Column::new("", kind)).collect()))
}

/// The memory of a value, itself included.
fn bytes_of(value: &Datum<'_>) -> usize {
    let owned = match value {
        Datum::Text(text) => text.len(),
        Datum::Bytes(bytes) => bytes.len(),
        Datum::List(items) => items.iter().map(bytes_of).sum(),
        _ => 0,
    };
    size_of::<Value>() + owned
}
