//! Calls with `WITHIN GROUP`. Each is a scalar function of its direct arguments and an array of the group's values.

use super::{AggregateCall, Order, flag, plain, row_key};
use crate::error::{Result, bad_query};
use crate::expr::typed::routine::Action;
use crate::expr::typed::{Typed, Typer};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::AggregateFunction;
use ebla_pgtypes::aggregates::ordered_set;
use ebla_pgtypes::types::array_of;
use ebla_schema::Type;

pub(super) fn bind(typer: &Typer, call: AggregateCall) -> Result<Typed> {
    let AggregateCall { name, arguments: mut direct, within_group: order, filter, .. } = call;
    // Only its hint tells a list of fractions from one fraction.
    typer.hint_operands(&mut direct, |types| matches!(types, [Type::Array(_)]));
    let all = direct.iter().chain(order.iter().map(|item| &item.value));
    let types: Vec<_> = all.clone().map(|value| value.kind.clone()).collect();
    let resolved = ebla_pgtypes::resolve(&name, &types, &[])?;
    let Some(finish) = ordered_set(&name) else {
        return Err(bad_query("42809", format!("{name} is no ordered-set aggregate: remove WITHIN GROUP")));
    };
    let is_hypothetical = resolved.function.signature.is_variadic;
    if order.len() != if is_hypothetical { direct.len() } else { 1 } {
        return Err(bad_query(
            "42883",
            format!("{name} takes another number of arguments: check them and ORDER BY"),
        ));
    }
    let arguments = if is_hypothetical {
        let mut rows = [Vec::new(), Vec::new()];
        for (value, item) in direct.into_iter().zip(order) {
            for (row, value) in rows.iter_mut().zip(typer.unify(vec![item.value, value], "WITHIN GROUP")?) {
                row.push(Order { value, ..item });
            }
        }
        let [actual, hypothetical] = rows.map(|row| row_key(typer, row));
        vec![collect(actual?, filter)?, hypothetical?]
    } else {
        let mut arguments = typer.bind(&name, all.cloned().collect(), &[])?.arguments;
        let values = collect(arguments.remove(direct.len()), filter)?;
        [values, flag(order[0].is_descending)].into_iter().chain(arguments).collect()
    };
    typer.apply(Action::Call(finish), arguments, resolved.result)
}

fn collect(value: Typed, filter: Option<Expr>) -> Result<Typed> {
    let values = vec![plain::guarded(value.expr, filter.as_ref())?];
    let call =
        AggregateFunction::new_udf(array_agg_udaf(), values, false, filter.map(Box::new), Vec::new(), None);
    Ok(Typed::new(Expr::AggregateFunction(call), array_of(value.kind)))
}
