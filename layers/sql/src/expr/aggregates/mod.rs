//! Aggregate and window functions. `ebla_pgtypes::aggregates` defines their results. DataFusion's accumulators take
//! the calls for which they give the same.
//!
//! | File | What it holds |
//! |---|---|
//! | `plain.rs` | chooses the implementation of an aggregate |
//! | `ordered_set.rs` | calls with `WITHIN GROUP` |
//! | `foreign.rs` | the aggregates that only DataFusion has |
//! | `function.rs`, `accumulators.rs` | our aggregates as DataFusion's; their states by group |
//! | `partial.rs` | the aggregates that leaders compute in part |
//! | `over.rs` | checks an `OVER` clause, and chooses the implementation of a window function |
//! | `frames.rs`, `evaluator.rs` | the frame of each row; the results of a partition |

mod accumulators;
mod evaluator;
mod foreign;
mod frames;
mod function;
mod ordered_set;
mod over;
mod partial;
mod plain;

pub(crate) use frames::{Edge, Frame};
pub(crate) use function::own_aggregate;
pub(crate) use partial::Partial;

use super::typed::routine::Action;
use super::typed::{Typed, Typer};
use crate::error::{Cause, Result, bad_query, refuse_if};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, SortExpr, lit};
use ebla_pgtypes::aggregates::{ANY_VALUE, ROW_KEY};
use ebla_pgtypes::{Body, overloads};
use ebla_schema::Type;
use function::Function;
use over::Over;

/// An item of `ORDER BY`.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) value: Typed,
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

/// An `OVER` clause, with the named window that it refers to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Window {
    pub(crate) partition: Vec<Typed>,
    pub(crate) order: Vec<Order>,
    pub(crate) frame: Option<Frame>,
    /// Those of the frame's start and end.
    pub(crate) offsets: [Option<Typed>; 2],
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
    is_listed(name) || foreign::named(name).is_some()
}

fn is_listed(name: &str) -> bool {
    overloads(name).iter().any(|function| matches!(function.body, Body::Aggregate | Body::Window))
}

/// A scalar expression over `Expr::AggregateFunction`s, or with `OVER` over `Expr::WindowFunction`s.
pub(crate) fn bind(typer: &Typer, mut call: AggregateCall) -> Result<Typed> {
    if !call.within_group.is_empty() && (call.is_distinct || !call.order.is_empty()) {
        return Err(bad_query("42601", "WITHIN GROUP takes no DISTINCT and no second ORDER BY: remove it"));
    }
    let over = call.over.take().map(|window| Over::new(typer, window)).transpose()?;
    refuse_if(over.is_some() && !call.order.is_empty(), "ORDER BY in the arguments of a window function")?;
    let is_window = overloads(&call.name).iter().all(|function| matches!(function.body, Body::Window));
    if let Some(function) = foreign::named(&call.name)
        && (!is_listed(&call.name) || (is_window && !call.order.is_empty()))
    {
        return foreign::bind(typer, function, call, over.as_ref());
    }
    if !call.within_group.is_empty() {
        let result = ordered_set::bind(typer, call)?;
        return refuse_if(over.is_some(), "OVER with WITHIN GROUP").map(|()| result);
    }
    let name = call.name.as_str();
    // PostgreSQL 15 lacks these overloads.
    if let ("min" | "max", [Typed { kind, .. }]) = (name, &call.arguments[..])
        && matches!(kind, Type::Boolean | Type::Uuid | Type::Bytea | Type::Struct(_))
    {
        return plain::bind(typer, kind.clone(), call, over.as_ref());
    }
    let bound = typer.bind(name, std::mem::take(&mut call.arguments), &[])?;
    call.arguments = bound.arguments;
    match (matches!(bound.function.body, Body::Window), over) {
        (true, Some(over)) => over.window_function(call, bound.result),
        (true, None) => Err(bad_query("42809", format!("{name} is a window function: add OVER"))),
        (false, _) if ebla_pgtypes::aggregates::ordered_set(name).is_some() => {
            Err(bad_query("42809", format!("{name} is an ordered-set aggregate: add WITHIN GROUP")))
        }
        (false, over) => plain::bind(typer, bound.result, call, over.as_ref()),
    }
}

/// The same in a stored query, which may use an overload of DataFusion that release 0.3.0 accepted.
pub(crate) fn bind_stored(typer: &Typer, mut call: AggregateCall) -> Result<Typed> {
    match (bind(typer, call.clone()), foreign::named(&call.name)) {
        (Err(failure), Some(function))
            if failure.is(Cause::UndefinedFunction) || failure.is(Cause::WrongObjectType) =>
        {
            let over = call.over.take().map(|window| Over::new(typer, window)).transpose()?;
            foreign::bind(typer, function, call, over.as_ref()).or(Err(failure))
        }
        (result, _) => result,
    }
}

/// `array_agg` of arrays that may differ in length, or be empty or NULL.
pub(crate) fn bind_ragged(typer: &Typer, call: AggregateCall) -> Result<Typed> {
    foreign::bind(typer, array_agg_udaf(), call, None)
}

/// One value of a group whose values are all equal, as a scalar expression over `Expr::AggregateFunction`s.
pub(crate) fn representative(typer: &Typer, value: Typed) -> Result<Typed> {
    let function = Function::closed(ANY_VALUE, &value.kind, &typer.context)?;
    Ok(Typed { expr: function.call(vec![value.expr]), ..value })
}

/// A call on groups, or else over [`Over::native_frame`].
fn applied(call: AggregateFunction, over: Option<&Over>) -> Expr {
    let Some(over) = over else { return Expr::AggregateFunction(call) };
    let mut window = over.native(call.func, call.params.args);
    window.params.distinct = call.params.distinct;
    window.params.filter = call.params.filter;
    window.params.null_treatment = call.params.null_treatment;
    window.into()
}

impl Order {
    pub(crate) fn sort(&self, typer: &Typer) -> Result<SortExpr> {
        Ok(typer.key(self.value.clone())?.sort(!self.is_descending, self.nulls_first))
    }
}

/// Bytes that sort as the items do.
fn row_key(typer: &Typer, order: impl IntoIterator<Item = Order>) -> Result<Typed> {
    let mut arguments = Vec::new();
    for Order { value, is_descending, nulls_first } in order {
        arguments.extend([typer.known(value)?, flag(is_descending), flag(nulls_first)]);
    }
    typer.apply(Action::Call(&ROW_KEY), arguments, Type::Bytea)
}

fn flag(value: bool) -> Typed {
    Typed::new(lit(value), Type::Boolean)
}
