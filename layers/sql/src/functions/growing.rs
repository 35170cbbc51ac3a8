//! Bounds for functions whose output can be far larger than their input. The memory pool does not see functions.

use crate::arrays::rows;
use crate::error::failure;
use crate::limits::GROWTH_BYTES_MAX;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature};
use ebla_client::Reason;
use ebla_schema::Datum;
use std::sync::Arc;

const GROWING: [&str; 5] = ["repeat", "lpad", "rpad", "replace", "regexp_replace"];

pub(super) fn bounded(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    if GROWING.contains(&function.name()) { Arc::new(Bounded(function).into()) } else { function }
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Bounded(Arc<ScalarUDF>);

impl Bounded {
    /// About the most bytes that the function adds for one row.
    fn growth(&self, args: &[Datum<'_>]) -> usize {
        let count = |count: i64| usize::try_from(count).unwrap_or(0);
        match (self.name(), args) {
            ("repeat", [Datum::Text(text), Datum::Integer(times)]) => {
                text.len().saturating_mul(count(*times))
            }
            (_, [_, Datum::Integer(length), ..]) => count(*length),
            ("replace", [Datum::Text(text), Datum::Text(from), Datum::Text(to)]) => {
                text.matches(&**from).count() * to.len()
            }
            (_, [Datum::Text(text), _, Datum::Text(to), ..]) => text.len() * to.len(),
            _ => 0,
        }
    }
}

impl ScalarUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, args: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(args)
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        self.0.return_type(args)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let args = ColumnarValue::values_to_arrays(&call.args)?;
        let rows = rows(&args, args.first().map_or(0, |first| first.len()))?;
        if rows.iter().map(|row| self.growth(row)).fold(0, usize::saturating_add) > GROWTH_BYTES_MAX {
            let hint = format!(
                "{} would make more than {GROWTH_BYTES_MAX} bytes at once: make shorter text",
                self.name()
            );
            return Err(failure(Reason::LimitReached, "54000", hint).into());
        }
        self.0.invoke_with_args(call)
    }
}
