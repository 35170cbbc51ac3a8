//! Scalar functions on Arrow arrays: most of DataFusion's, our kernels, and what fragments of release 0.3.0 call.
//!
//! | File | What it holds |
//! |---|---|
//! | `arithmetic.rs` | operators and sums that fail on overflow |
//! | `json.rs` | `->` and `->>` on text, structs and maps |
//! | `chains.rs` | a long chain of calls as one call |
//! | `growing.rs` | bounds for functions whose output can be far larger than their input |

mod arithmetic;
mod chains;
mod growing;
mod json;

pub(crate) use chains::FlattenChains;

use super::arrays::{UTC, data_type, kind_of, rows};
use super::builder::array;
use super::text::DEFAULTS;
use crate::error::Result;
use crate::governor::checkpoint;
use crate::traversal::Tree as _;
use datafusion::arrow::array::{ArrayRef, AsArray as _};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::config::ConfigOptions;
use datafusion::common::{DFSchema, DataFusionError};
use datafusion::execution::SessionStateDefaults;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::expr::schema_name_from_exprs;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, SortExpr, Volatility, lit,
};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use datafusion::prelude::SessionConfig;
use ebla_schema::{Datum, Type};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// They expose the engine's types, or allocate as much as an argument says.
const LEFT_OUT: [&str; 7] =
    ["arrow_cast", "arrow_try_cast", "array_repeat", "array_resize", "range", "generate_series", "to_char"];

/// All functions, by name and alias.
pub(crate) static FUNCTIONS: LazyLock<HashMap<String, Arc<ScalarUDF>>> = LazyLock::new(|| {
    let theirs = SessionStateDefaults::default_scalar_functions()
        .into_iter()
        .filter(|function| !LEFT_OUT.contains(&function.name()));
    let ours = arithmetic::functions().into_iter().chain(json::functions()).chain([to_text()]);
    let mut named = HashMap::new();
    for function in theirs.map(growing::bounded).chain(ours.map(|function| Arc::new(function.into()))) {
        named.extend(function.aliases().iter().map(|alias| (alias.clone(), Arc::clone(&function))));
        named.insert(function.name().to_owned(), function);
    }
    named
});

/// What DataFusion's functions know of its options.
pub(crate) static OPTIONS: LazyLock<Arc<ConfigOptions>> = LazyLock::new(|| {
    Arc::clone(SessionConfig::new().set_str("datafusion.execution.time_zone", UTC).options())
});

/// The signature of a call whose arguments the binder has checked.
pub(super) static ANY_ARGUMENTS: LazyLock<Signature> =
    LazyLock::new(|| Signature::variadic_any(Volatility::Immutable));

/// Compiles an expression outside of a plan.
pub(crate) fn physical(expr: &Expr, input: &DFSchema) -> Result<Arc<dyn PhysicalExpr>> {
    // Without options, each call would build its own.
    static PROPS: LazyLock<ExecutionProps> = LazyLock::new(|| ExecutionProps {
        config_options: Some(Arc::clone(&OPTIONS)),
        ..ExecutionProps::new()
    });
    Ok(create_physical_expr(expr, input, &PROPS, &Default::default())?)
}

/// The text of any value. Pages sort maps by it.
fn to_text() -> Function {
    Function::new("to_text", 1, TEXT, |args, to| {
        by_row(args, to, |row, kind| Ok(ebla_pgtypes::cast(&row[0], kind, &Type::Text, &DEFAULTS)?))
    })
}

/// Bytes that sort as several keys do.
pub(crate) fn packed_keys(keys: Vec<SortExpr>) -> Expr {
    let pack: Body = |args, _| {
        let is_set = |flag: &ArrayRef| flag.as_boolean().true_count() > 0;
        let field = |[key, descends, nulls_first]: &[ArrayRef; 3]| {
            let options = SortOptions::new(is_set(descends), is_set(nulls_first));
            (SortField::new_with_options(key.data_type().clone(), options), Arc::clone(key))
        };
        let (fields, keys): (_, Vec<_>) = args.as_chunks().0.iter().map(field).unzip();
        Ok(Arc::new(RowConverter::new(fields)?.convert_columns(&keys)?.try_into_binary()?))
    };
    let args: Vec<_> =
        keys.into_iter().flat_map(|key| [key.expr, lit(!key.asc), lit(key.nulls_first)]).collect();
    ScalarUDF::from(Function::new("packed_keys", args.len(), |_| Ok(Type::Bytea), pack)).call(args)
}

/// Whether a call leaves its arguments out of its name. DataFusion names each node of an expression whenever it asks for a
/// type, so long chains would take minutes. The binder gives every column an alias.
pub(crate) fn is_abbreviated(arguments: &[Expr]) -> bool {
    const NAMED_NODES: usize = 16;
    let mut numbers = 0..NAMED_NODES;
    arguments.iter().any(|argument| matches!(argument.exists(|_| Ok(numbers.next().is_none())), Ok(true)))
}

type Returns = fn(&[Type]) -> Result<Type>;
type Body = fn(&[ArrayRef], &DataType) -> Result<ArrayRef>;

const TEXT: Returns = |_| Ok(Type::Text);

/// One of our functions. It takes arguments of any type, and casts them itself.
#[derive(Debug)]
struct Function {
    name: &'static str,
    signature: Signature,
    returns: Returns,
    body: Body,
}

impl Function {
    fn new(name: &'static str, arguments: usize, returns: Returns, body: Body) -> Self {
        Self { name, signature: Signature::any(arguments, Volatility::Immutable), returns, body }
    }
}

/// Runs a function for each row whose first argument is not NULL. It gets the type of that argument.
fn by_row(
    args: &[ArrayRef],
    to: &DataType,
    each: impl Fn(&[Datum<'static>], &Type) -> Result<Datum<'static>>,
) -> Result<ArrayRef> {
    let (kind, rows) = (kind_of(args[0].data_type()), rows(args, args[0].len())?);
    array(
        rows.iter()
            .map(|row| if row[0].is_null() { Ok(Datum::Null) } else { each(row, &kind) })
            .collect::<Result<_>>()?,
        to,
    )
}

/// A bare NULL counts as an integer, which combines with every number.
fn argument_kind(data_type: &DataType) -> Type {
    if data_type.is_null() { Type::Integer } else { kind_of(data_type) }
}

identified_by!(Function, |it| it.name);

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String, DataFusionError> {
        let shown = if is_abbreviated(arguments) { &[] } else { arguments };
        Ok(format!("{}({})", self.name, schema_name_from_exprs(shown)?))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType, DataFusionError> {
        // Each pass of the planner asks for types.
        checkpoint()?;
        Ok(match (self.returns)(&args.iter().map(argument_kind).collect::<Vec<_>>())? {
            Type::Decimal(digits @ 39.., scale) => DataType::Decimal256(digits, scale.cast_signed()),
            kind => data_type(&kind),
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue, DataFusionError> {
        let args =
            call.args.iter().map(|arg| arg.to_array(call.number_rows)).collect::<Result<Vec<_>, _>>()?;
        Ok(ColumnarValue::Array((self.body)(&args, call.return_type())?))
    }
}
