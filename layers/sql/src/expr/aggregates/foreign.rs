//! The aggregates that only DataFusion has, such as `median` and `approx_distinct`.

use super::over::Over;
use super::{AggregateCall, applied};
use crate::error::{Result, bad_query, refuse_if};
use crate::expr::arrays::{data_type, kind_of};
use crate::expr::json_forms::is_number;
use crate::expr::trees::cast_if_needed;
use crate::expr::typed::{Typed, Typer};
use datafusion::arrow::datatypes::Field;
use datafusion::functions_aggregate::all_default_aggregate_functions;
use datafusion::logical_expr::AggregateUDF;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use ebla_pgtypes::Coercion;
use ebla_pgtypes::types::array_of;
use ebla_schema::Type;
use std::sync::{Arc, LazyLock};

/// They return one of their input values.
const SELECTORS: [&str; 4] = ["any_value", "first_value", "last_value", "nth_value"];

/// DataFusion's aggregate of this name or alias. `GROUPING` is syntax.
pub(super) fn named(name: &str) -> Option<Arc<AggregateUDF>> {
    static ALL: LazyLock<Vec<Arc<AggregateUDF>>> = LazyLock::new(all_default_aggregate_functions);
    let mut all = ALL.iter().filter(|function| function.name() != "grouping");
    all.find(|function| function.name() == name || function.aliases().iter().any(|alias| alias == name))
        .cloned()
}

pub(super) fn bind(
    typer: &Typer,
    function: Arc<AggregateUDF>,
    call: AggregateCall,
    over: Option<&Over>,
) -> Result<Typed> {
    let AggregateCall { name, arguments, is_distinct, ignores_nulls, filter, order, within_group, .. } = call;
    if within_group.len() > usize::from(function.supports_within_group_clause() && over.is_none()) {
        return Err(bad_query("42809", format!("{name} does not take this WITHIN GROUP: remove it")));
    }
    let given = within_group.iter().map(|item| item.value.clone()).chain(arguments);
    let given: Vec<_> = given.map(|value| argument(typer, &name, value)).collect::<Result<_>>()?;
    let fields: Vec<_> =
        given.iter().map(|value| Arc::new(Field::new("", data_type(&value.kind), true))).collect();
    let mismatch =
        |_| bad_query("42883", format!("function {name} does not take these arguments: add casts"));
    let wanted = fields_with_udf(&fields, &*function).map_err(mismatch)?;
    let returned = function.return_field(&wanted).map_err(mismatch)?;
    let kind = match given.first() {
        Some(first) if SELECTORS.contains(&name.as_str()) => first.kind.clone(),
        Some(first) if name == "array_agg" => array_of(first.kind.clone()),
        _ if name == "string_agg" => Type::Text,
        _ => kind_of(returned.data_type()),
    };
    let arguments = given.into_iter().zip(&wanted);
    let arguments = arguments
        .map(|(value, to)| cast_if_needed(value.expr, &data_type(&value.kind), to.data_type()))
        .collect();
    let (filter, nulls) = (filter.map(Box::new), ignores_nulls.then_some(NullTreatment::IgnoreNulls));
    refuse_if(over.is_some_and(|over| over.native_frame().is_none()), &format!("{name} over this frame"))?;
    let order = order.iter().chain(&within_group).map(|item| item.sort(typer)).collect::<Result<_>>()?;
    let call = AggregateFunction::new_udf(function, arguments, is_distinct, filter, order, nulls);
    Ok(Typed::new(cast_if_needed(applied(call, over), returned.data_type(), &data_type(&kind)), kind))
}

/// To DataFusion, a `Numeric` is text.
fn argument(typer: &Typer, name: &str, value: Typed) -> Result<Typed> {
    match (name, &value.kind) {
        (_, Type::Integer) if value.expr.as_literal().is_some() => {
            typer.cast(value, &Type::Bigint, Coercion::Implicit)
        }
        ("approx_distinct", Type::Numeric) => Ok(Typed::new(typer.key(value)?, Type::Bytea)),
        ("mean" | "median", Type::Numeric) if !is_number(&value) => typer.as_decimal(value),
        (_, Type::Numeric) if !SELECTORS.contains(&name) => {
            typer.cast(value, &Type::Double, Coercion::Implicit)
        }
        _ => typer.known(value),
    }
}
