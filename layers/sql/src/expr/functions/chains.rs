//! Turns a long chain of calls, such as `a + b + c + ...`, into one call. DataFusion plans nested calls in cubic time.

use super::{ANY_ARGUMENTS, Function};
use crate::expr::trees::{any_node, contains, has_expr, rewrite_exprs};
use crate::expr::typed::routine::Routine;
use crate::limits::NESTED_CALLS;
use crate::traversal::Tree as _;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use datafusion::optimizer::AnalyzerRule;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct FlattenChains;

impl AnalyzerRule for FlattenChains {
    fn name(&self) -> &str {
        "flatten_chains"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        if !any_node(&plan, |node| has_expr(node, |expr| contains(expr, is_long))) {
            return Ok(plan);
        }
        plan.transform_up(|node| rewrite_exprs(node, |expr| expr.transform_down(|part| Ok(flatten(part)))))
            .data()
    }
}

/// The calls along the first arguments, from the outside. Only our own functions need neither casts nor rewrites.
fn links(expr: &Expr) -> impl Iterator<Item = &ScalarFunction> {
    fn link(expr: &Expr) -> Option<&ScalarFunction> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let is_ours = Routine::of(expr).is_some() || call.func.inner().downcast_ref::<Function>().is_some();
        (is_ours && !call.args.is_empty() && !expr.is_volatile_node()).then_some(call)
    }
    std::iter::successors(link(expr), |call| link(&call.args[0]))
}

fn is_long(expr: &Expr) -> bool {
    links(expr).nth(NESTED_CALLS).is_some()
}

fn flatten(expr: Expr) -> Transformed<Expr> {
    if !is_long(&expr) {
        return Transformed::no(expr);
    }
    let mut calls: Vec<_> = links(&expr).collect();
    calls.reverse();
    let others = calls.iter().flat_map(|call| &call.args[1..]);
    let arguments = calls[0].args[..1].iter().chain(others).cloned().collect();
    let steps = calls.iter().map(|call| (Arc::clone(&call.func), call.args.len() - 1)).collect();
    let mut hasher = DefaultHasher::new();
    expr.schema_name().to_string().hash(&mut hasher);
    let name = format!("chain_{:x}", hasher.finish());
    Transformed::yes(ScalarUDF::from(Chain { steps, name }).call(arguments))
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Chain {
    /// Each function takes the last result, and so many more arguments.
    steps: Vec<(Arc<ScalarUDF>, usize)>,
    /// DataFusion tells columns apart by it.
    name: String,
}

impl Chain {
    fn fold<T: Clone>(&self, arguments: &[T], apply: impl Fn(&ScalarUDF, Vec<T>) -> Result<T>) -> Result<T> {
        let mut rest = arguments[1..].iter().cloned();
        self.steps.iter().try_fold(arguments[0].clone(), |last, (function, count)| {
            apply(function, std::iter::once(last).chain(rest.by_ref().take(*count)).collect())
        })
    }
}

impl ScalarUDFImpl for Chain {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.fold(arguments, |function, types| function.return_type(&types))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let field = |kind| FieldRef::new(Field::new("", kind, true));
        self.fold(&call.args, |function, args| {
            let types: Vec<_> = args.iter().map(ColumnarValue::data_type).collect();
            function.invoke_with_args(ScalarFunctionArgs {
                args,
                return_field: field(function.return_type(&types)?),
                arg_fields: types.into_iter().map(field).collect(),
                number_rows: call.number_rows,
                config_options: Arc::clone(&call.config_options),
            })
        })
    }
}
