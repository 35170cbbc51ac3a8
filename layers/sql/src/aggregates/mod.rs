//! Aggregate and window functions.

use crate::error::{Result, unsupported};
use crate::typed::{Typed, Typer};
use datafusion::logical_expr::{Expr, WindowFrameUnits};

/// An item of `ORDER BY`.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) value: Typed,
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

/// An end of a window frame. No offset means unbounded.
#[derive(Clone, Debug)]
pub(crate) enum FrameBound {
    Preceding(Option<Typed>),
    CurrentRow,
    Following(Option<Typed>),
}

/// An `OVER` clause, with the named window that it refers to.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    pub(crate) partition: Vec<Typed>,
    pub(crate) order: Vec<Order>,
    pub(crate) frame: Option<(WindowFrameUnits, FrameBound, FrameBound)>,
}

/// A call as it is written. Nothing in it is resolved, cast or checked yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct AggregateCall {
    pub(crate) name: String,
    /// Empty for `count(*)`.
    pub(crate) arguments: Vec<Typed>,
    pub(crate) is_distinct: bool,
    pub(crate) ignores_nulls: bool,
    pub(crate) filter: Option<Expr>,
    pub(crate) order: Vec<Order>,
    pub(crate) within_group: Vec<Order>,
    pub(crate) over: Option<Window>,
}

/// Whether an aggregate or window function has this name, on the list or in DataFusion.
pub(crate) fn exists(name: &str) -> bool {
    matches!(name, "count" | "sum") // SKELETON
}

/// A scalar expression over `Expr::AggregateFunction`s, or with `OVER` over `Expr::WindowFunction`s.
pub(crate) fn bind(_: &Typer, _: AggregateCall) -> Result<Typed> {
    Err(unsupported("SKELETON"))
}

/// One value of a group whose values are all equal, as a scalar expression over `Expr::AggregateFunction`s.
pub(crate) fn representative(_: &Typer, _: Typed) -> Result<Typed> {
    Err(unsupported("SKELETON"))
}
