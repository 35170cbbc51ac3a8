//! Groups, with the accumulators of the planner. `min` and `max` of a whole input read only its first rows in their order.

use super::demand::{Demand, is_plain};
use super::pipeline::Executor;
use super::rows::{Rows, grouped};
use super::{gives_up, require};
use crate::error::Result;
use crate::expr::aggregates::own_aggregate;
use crate::expr::typed::{Typed, Typer};
use crate::governor::give_way;
use datafusion::arrow::array::{ArrayRef, UInt32Array, new_empty_array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, SortExpr};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::expressions::Column;
use ebla_pgtypes::aggregates::ANY_VALUE;
use std::sync::Arc;

fn call(expr: &Expr) -> Result<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => call(&alias.expr),
        Expr::AggregateFunction(call) => Ok(call),
        _ => Err(gives_up()),
    }
}

/// The order whose first row decides a call.
fn extreme(AggregateFunction { func, params }: &AggregateFunction) -> Option<SortExpr> {
    let ([argument], None) = (&params.args[..], &params.filter) else { return None };
    let own = own_aggregate(func);
    let name = own.map_or(func.name(), |it| &it.name);
    if !matches!(name, "min" | "max") || !is_plain(argument) {
        return None;
    }
    let key = match own {
        Some(it) => {
            let value = Typed::new(argument.clone(), it.types.first()?.clone());
            Typer::new(Arc::clone(&it.context), Vec::new()).key(value).ok()?
        }
        None => argument.clone(),
    };
    Some(key.sort(name == "min", false))
}

/// The same for all calls, if the whole input is one group.
pub(super) fn extreme_orders(node: &Aggregate) -> Option<Vec<SortExpr>> {
    node.group_expr.is_empty().then(|| node.aggr_expr.iter().map(|it| extreme(call(it).ok()?)).collect())?
}

impl Executor<'_> {
    pub(super) async fn aggregate(&self, node: &Aggregate, demand: Demand) -> Result<Rows> {
        let input = match extreme_orders(node) {
            Some(orders) => self.extremes(node, orders).await?,
            None => {
                let below = demand.below_aggregate(node);
                let needs_ties = below.count.is_some()
                    && (!node.aggr_expr.is_empty() || below.order.len() < demand.order.len());
                self.meeting(&node.input, &below, needs_ties).await?
            }
        };
        self.group(node, input).await
    }

    pub(super) async fn group(&self, node: &Aggregate, input: Rows) -> Result<Rows> {
        let calls: Vec<_> = node.aggr_expr.iter().map(call).collect::<Result<_>>()?;
        let mut groups: Vec<_> =
            grouped(input.tuples(&node.group_expr)?).into_iter().map(|(_, places)| places).collect();
        if node.group_expr.is_empty() && groups.is_empty() {
            groups.push(Vec::new());
        }
        let firsts: UInt32Array = groups.iter().map(|places| places.first().copied()).collect();
        let keys = node.group_expr.iter().map(|key| Ok(take(&input.evaluate(key)?, &firsts, None)?));
        let mut columns: Vec<_> = keys.collect::<Result<_>>()?;
        for call in calls {
            let (arguments, extended) = self.with_subqueries(&call.params.args, input.clone()).await?;
            let arguments: Vec<_> =
                arguments.iter().map(|it| extended.evaluate(it)).collect::<Result<_>>()?;
            let passes =
                call.params.filter.as_deref().map(|it| input.meet(std::slice::from_ref(it))).transpose()?;
            let kind = node.schema.field(columns.len()).data_type();
            // The binder keeps each column that depends on the key of a group in this way.
            let is_first =
                passes.is_none() && own_aggregate(&call.func).is_some_and(|it| it.name == ANY_VALUE);
            let first = is_first.then(|| take(&arguments[0], &firsts, None)).transpose()?;
            columns.push(if groups.is_empty() {
                new_empty_array(kind)
            } else if let Some(first) =
                first.filter(|it| it.logical_null_count() == 0 && it.data_type() == kind)
            {
                first
            } else {
                accumulate(call, &arguments, passes, &groups).await?
            });
        }
        require(
            columns.iter().map(|it| it.data_type()).eq(node.schema.fields().iter().map(|it| it.data_type())),
        )?;
        let named = Rows::named(node.schema.columns().into_iter().zip(columns), groups.len())?;
        Ok(Rows { is_complete: input.is_complete, ..named })
    }

    /// Rows among which are the first of each order.
    async fn extremes(&self, node: &Aggregate, orders: Vec<SortExpr>) -> Result<Rows> {
        let mut parts = Vec::new();
        for key in orders {
            let found = self.first(&node.input, Demand { order: vec![key], ..Demand::first(1) }).await?;
            if found.is_complete {
                return Ok(found);
            }
            parts.push(found);
        }
        let columns = parts.first().ok_or_else(gives_up)?.schema.columns();
        let alike = |part: &Rows| {
            let own: Vec<_> =
                columns.iter().map(|it| Ok((it.clone(), part.column(it)?))).collect::<Result<_>>()?;
            Rows::named(own, part.len())
        };
        Rows::concat(&parts.iter().map(alike).collect::<Result<Vec<_>>>()?)
    }
}

/// The result of a call for each group. A group is the places of its rows, of which some may not pass a filter.
async fn accumulate(
    call: &AggregateFunction,
    arguments: &[ArrayRef],
    passes: Option<Vec<bool>>,
    groups: &[Vec<u32>],
) -> Result<ArrayRef> {
    let fields = arguments
        .iter()
        .enumerate()
        .map(|(place, it)| Field::new(place.to_string(), it.data_type().clone(), true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let inputs = (0..arguments.len())
        .map(|place| Arc::new(Column::new(&place.to_string(), place)) as Arc<dyn PhysicalExpr>);
    let function = AggregateExprBuilder::new(Arc::clone(&call.func), inputs.collect())
        .with_distinct(call.params.distinct);
    let (function, mut results) = (function.schema(schema).alias("result").build()?, Vec::new());
    for places in groups {
        give_way().await;
        let passing =
            places.iter().copied().filter(|place| passes.as_ref().is_none_or(|all| all[*place as usize]));
        let (places, mut accumulator) =
            (UInt32Array::from_iter_values(passing), function.create_accumulator()?);
        if !places.is_empty() {
            let values: Vec<_> =
                arguments.iter().map(|it| take(it, &places, None)).collect::<Result<_, _>>()?;
            accumulator.update_batch(&values)?;
        }
        results.push(accumulator.evaluate()?);
    }
    Ok(ScalarValue::iter_to_array(results)?)
}
