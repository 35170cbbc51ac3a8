//! Makes JSON from SQL values.

use super::scan::quote;
use super::{datum, invalid, printed};
use crate::objects::vectors;
use crate::types::{Family, family};
use crate::{Call, Context, Error, Function, Result, Value, output, time};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;

/// Separators of elements and fields.
const COMPACT: &str = ",";
const SPACED: &str = ", ";
const PRETTY: &str = ",\n ";

type Operand<'a> = (&'a Datum<'a>, &'a Type);

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("array_to_json(anyarray) json", convert),
        Function::scalar("array_to_json(anyarray, bool) json", convert),
        Function::scalar("row_to_json(record) json", convert),
        Function::scalar("row_to_json(record, bool) json", convert),
    ];
    for json in ["json", "jsonb"] {
        all.extend([
            Function::scalar(&format!("to_{json}(anyelement) {json}"), convert),
            Function::scalar(&format!("{json}_build_array() {json}"), build_array),
            Function::scalar(&format!("{json}_build_array(variadic any) {json}"), build_array)
                .called_on_null(),
            Function::scalar(&format!("{json}_build_object() {json}"), build_object),
            Function::scalar(&format!("{json}_build_object(variadic any) {json}"), build_object)
                .called_on_null(),
            Function::scalar(&format!("{json}_object(text[]) {json}"), object_of_pairs),
            Function::scalar(&format!("{json}_object(text[], text[]) {json}"), object_of_arrays),
        ]);
    }
    all
}

/// A value as `to_json` prints it. NULL becomes `null`.
///
/// # Errors
/// 54000 if the text is too large.
pub fn to_json(value: &Datum<'_>, kind: &Type, context: &Context) -> Result<String> {
    let mut writer = Writer::new(context);
    writer.value((value, kind), COMPACT)?;
    Ok(writer.out)
}

/// A value as the quoted key of an object.
///
/// # Errors
/// 22023 for NULL, an array, a record or JSON.
pub fn to_key(value: &Datum<'_>, kind: &Type, context: &Context) -> Result<String> {
    let mut writer = Writer::new(context);
    writer.key((value, kind))?;
    Ok(writer.out)
}

struct Writer<'c> {
    out: String,
    context: &'c Context,
}

impl<'c> Writer<'c> {
    fn new(context: &'c Context) -> Self {
        Self { out: String::new(), context }
    }

    fn finish(self, kind: &Type) -> Result<Value> {
        printed(&self.out, kind, self.context).map(datum)
    }

    fn scalar_text<'a>(&self, (value, kind): Operand<'a>) -> Result<Cow<'a, str>> {
        match value {
            Datum::Boolean(value) => Ok(if *value { "true" } else { "false" }.into()),
            Datum::Date(_) | Datum::Timestamp(_) => time::json_text(value, kind, self.context).map(Cow::from),
            _ => output(value, kind, self.context),
        }
    }

    fn key(&mut self, (value, kind): Operand<'_>) -> Result<()> {
        if value.is_null() || matches!(family(kind), Family::Json | Family::Containers) {
            return Err(invalid("an object key cannot be null, an array, a record or JSON: give a scalar"));
        }
        quote(&self.scalar_text((value, kind))?, &mut self.out);
        Ok(())
    }

    /// The separator applies to the outermost level.
    fn value(&mut self, operand: Operand<'_>, separator: &str) -> Result<()> {
        match operand {
            (Datum::Null, _) => self.out.push_str("null"),
            (Datum::List(items), Type::Array(kind)) => {
                self.list(["[", separator, "]"], items, |writer, item| writer.value((item, kind), COMPACT))?;
            }
            (Datum::List(values), Type::Record(fields) | Type::Struct(fields)) => {
                self.list(
                    ["{", separator, "}"],
                    values.iter().zip(fields.iter()),
                    |writer, (value, field)| {
                        quote(&field.name, &mut writer.out);
                        writer.out.push(':');
                        writer.value((value, &field.kind), COMPACT)
                    },
                )?;
            }
            (Datum::Text(vector), kind @ (Type::Int2vector | Type::Oidvector)) => {
                self.value((&vectors::array(vector), &vectors::as_array(kind)), separator)?;
            }
            (_, kind) => {
                let text = self.scalar_text(operand)?;
                // NaN and the infinities become strings.
                let is_number =
                    family(kind) == Family::Numbers && text.ends_with(|c: char| c.is_ascii_digit());
                if is_number || family(kind) == Family::Json || *kind == Type::Boolean {
                    self.out.push_str(&text);
                } else {
                    quote(&text, &mut self.out);
                }
            }
        }
        self.context.check_size(self.out.len())
    }

    fn list<T>(
        &mut self,
        [opening, separator, closing]: [&str; 3],
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        self.out.push_str(opening);
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                self.out.push_str(separator);
            }
            write(self, item)?;
        }
        self.out.push_str(closing);
        Ok(())
    }
}

fn convert(call: &Call<'_>) -> Result<Value> {
    let is_pretty = matches!(call.arguments, [_, Datum::Boolean(true)]);
    let mut writer = Writer::new(call.context);
    writer.value((&call.arguments[0], &call.types[0]), if is_pretty { PRETTY } else { COMPACT })?;
    writer.finish(call.result)
}

fn build_array(call: &Call<'_>) -> Result<Value> {
    let mut writer = Writer::new(call.context);
    writer.list(["[", SPACED, "]"], call.arguments.iter().zip(call.types), |writer, item| {
        writer.value(item, COMPACT)
    })?;
    writer.finish(call.result)
}

/// `null_state` is the SQLSTATE for a NULL key, which differs among the functions.
fn object<'a>(
    call: &Call<'_>,
    members: impl Iterator<Item = [Operand<'a>; 2]>,
    null_state: &'static str,
) -> Result<Value> {
    let mut writer = Writer::new(call.context);
    writer.list(["{", SPACED, "}"], members, |writer, [key, value]| {
        if key.0.is_null() {
            return Err(Error::new(null_state, "an object key is null: give a scalar"));
        }
        writer.key(key)?;
        writer.out.push_str(" : ");
        writer.value(value, COMPACT)
    })?;
    writer.finish(call.result)
}

fn unpaired(state: &'static str) -> Error {
    Error::new(state, "the numbers of keys and values differ: give one value for each key")
}

fn build_object(call: &Call<'_>) -> Result<Value> {
    let operands: Vec<_> = call.arguments.iter().zip(call.types).collect();
    let (pairs, []) = operands.as_chunks() else { return Err(unpaired("22023")) };
    object(call, pairs.iter().copied(), "22023")
}

fn object_of_pairs(call: &Call<'_>) -> Result<Value> {
    let (pairs, []) = call.list(0)?.as_chunks::<2>() else { return Err(unpaired("2202E")) };
    object(call, pairs.iter().map(|[key, value]| [(key, &Type::Text), (value, &Type::Text)]), "22004")
}

fn object_of_arrays(call: &Call<'_>) -> Result<Value> {
    let (keys, values) = (call.list(0)?, call.list(1)?);
    if keys.len() != values.len() {
        return Err(unpaired("2202E"));
    }
    object(
        call,
        keys.iter().zip(values).map(|(key, value)| [(key, &Type::Text), (value, &Type::Text)]),
        "22004",
    )
}
