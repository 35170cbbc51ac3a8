//! Bounds for those of DataFusion's functions whose output or time can be far larger than their input.

use crate::error::{self, failure};
use crate::expr::arrays::borrowed;
use crate::expr::builder::array;
use crate::governor::{checkpoint, scratch, sizes};
use crate::limits::{FUNCTION_STEPS, FUNCTION_STEPS_MAX};
use datafusion::arrow::array::{Array, ArrayRef, new_empty_array};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use ebla_client::Reason;
use ebla_schema::Datum;
use std::ops::Range;
use std::sync::Arc;

const GROWING: &str = "array_concat array_has_all array_has_any array_replace_all array_replace_n array_to_string \
    levenshtein lpad make_array regexp_count regexp_instr regexp_like regexp_match regexp_replace \
    repeat replace rpad string_to_array";

pub(super) fn bounded(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    if GROWING.split(' ').any(|name| name == function.name()) {
        Arc::new(Bounded(function).into())
    } else {
        function
    }
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Bounded(Arc<ScalarUDF>);

impl Bounded {
    /// About the most bytes that the function adds to its arguments for one row.
    fn growth(&self, args: &[&Datum<'_>]) -> usize {
        let count = |count: i64| usize::try_from(count).unwrap_or(0);
        match (self.name(), args) {
            ("repeat", [Datum::Text(text), Datum::Integer(times)]) => {
                text.len().saturating_mul(count(*times))
            }
            ("lpad" | "rpad", [_, Datum::Integer(length), ..]) => count(*length),
            ("replace", [Datum::Text(text), Datum::Text(from), Datum::Text(to)]) => {
                text.matches(&**from).count() * to.len()
            }
            ("regexp_replace", [Datum::Text(text), _, Datum::Text(to), ..]) => text.len() * to.len(),
            ("string_to_array", [Datum::Text(text), ..]) => text.len() * size_of::<i32>(),
            ("array_replace_all" | "array_replace_n", [Datum::List(items), from, to, ..]) => {
                items.iter().filter(|item| item == from).count() * sizes::of_value(to)
            }
            ("array_to_string", [list, rest @ ..]) => {
                leaves(list) * rest.iter().map(|text| sizes::of_value(text)).sum::<usize>()
            }
            _ => 0,
        }
    }

    /// The comparisons for one row. They cannot be interrupted.
    fn steps(&self, args: &[&Datum<'_>]) -> error::Result<usize> {
        let (steps, instead) = match (self.name(), args) {
            ("array_has_all" | "array_has_any", [Datum::List(a), Datum::List(b)]) => {
                (a.len() * b.len(), "@> or &&")
            }
            (name, [Datum::Text(text), Datum::Text(pattern), ..]) if name.starts_with("regexp_") => {
                (ebla_pgtypes::strings::perl_regex_steps(pattern, text), "PostgreSQL's syntax")
            }
            _ => return Ok(0),
        };
        Some(steps).filter(|steps| *steps <= FUNCTION_STEPS_MAX).ok_or_else(|| {
            let hint = format!("{} compares at most {FUNCTION_STEPS_MAX} pairs: use {instead}", self.name());
            failure(Reason::LimitReached, "54000", hint)
        })
    }

    fn evaluate(&self, call: &ScalarFunctionArgs) -> error::Result<ArrayRef> {
        let count = call.number_rows;
        let arrays = call.args.iter().map(|arg| arg.to_array(1)).collect::<Result<Vec<_>>>()?;
        let input = arrays.iter().map(|array| sizes::of_slice(array, 0..array.len()) * (count / array.len()));
        let mut bytes = input.sum();
        scratch::grow(bytes, count)?;
        let columns = arrays.iter().map(|array| borrowed(array)).collect::<error::Result<Vec<_>>>()?;
        // A constant has one value.
        let rows =
            (0..count).map(|row| Vec::from_iter(columns.iter().map(|values| &values[row % values.len()])));
        if self.name() == "levenshtein" {
            return array(rows.map(|row| levenshtein(&row)).collect::<Result<_, _>>()?, call.return_type());
        }
        let (mut parts, mut start, mut steps) = (Vec::new(), 0, 0);
        for (end, row) in (1..).zip(rows) {
            bytes = self.growth(&row).saturating_add(bytes);
            steps += self.steps(&row)?;
            if steps >= FUNCTION_STEPS || end == count {
                scratch::grow(bytes, count)?;
                parts.push(self.part(call, start..end)?);
                (start, steps) = (end, 0);
            }
        }
        Ok(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?)
    }

    fn part(&self, call: &ScalarFunctionArgs, rows: Range<usize>) -> Result<ArrayRef> {
        checkpoint()?;
        let mut call = ScalarFunctionArgs { number_rows: rows.len(), ..call.clone() };
        for arg in &mut call.args {
            if let ColumnarValue::Array(array) = arg {
                *array = array.slice(rows.start, rows.len());
            }
        }
        self.0.invoke_with_args(call)?.into_array(rows.len())
    }
}

fn leaves(value: &Datum<'_>) -> usize {
    if let Datum::List(items) = value { items.iter().map(leaves).sum() } else { 1 }
}

/// The edit distance in characters. DataFusion's cannot be interrupted.
fn levenshtein(args: &[&Datum<'_>]) -> error::Result<Datum<'static>> {
    let [Datum::Text(a), Datum::Text(b)] = args else { return Ok(Datum::Null) };
    let (short, long) = if a.len() < b.len() { (a, b) } else { (b, a) };
    scratch::grow(short.len() * size_of::<u32>(), 1)?;
    let mut distances: Vec<u32> = (1..).take(short.chars().count()).collect();
    let mut distance = 0;
    for (mut diagonal, x) in (0..).zip(long.chars()) {
        checkpoint()?;
        distance = diagonal + 1;
        for (above, y) in distances.iter_mut().zip(short.chars()) {
            distance = (diagonal + u32::from(x != y)).min(distance.min(*above) + 1);
            diagonal = std::mem::replace(above, distance);
        }
    }
    Ok(Datum::Integer(distance.into()))
}

impl ScalarUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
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

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.0.return_field_from_args(args)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if call.number_rows == 0 {
            return Ok(new_empty_array(call.return_type()).into());
        }
        let results = self.evaluate(&call)?;
        scratch::keep(&results)?;
        Ok(results.into())
    }
}
