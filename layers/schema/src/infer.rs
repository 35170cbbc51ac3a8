//! Proposes columns for a sample of JSON objects. Every object of the sample fits them.

use crate::column::{Column, Fields, Type};
use crate::datum::Datum;
use crate::json::members;
use crate::limits::FIELDS_MAX;
use serde_json::value::RawValue;

/// Levels that get types of their own. Deeper ones are `json`.
const LEVELS: usize = 4;

/// A nested object with more names than this is probably a map, and is `json`.
const STRUCT_FIELDS_MAX: usize = 50;

/// The columns of these objects, in the order in which they first appear. Other values are skipped.
pub fn infer<'a>(values: impl IntoIterator<Item = &'a [u8]>) -> Fields {
    fields(values.into_iter().filter(|value| members(value, |_, _| {}).is_some()), LEVELS)
}

fn fields<'a>(objects: impl Iterator<Item = &'a [u8]>, levels: usize) -> Fields {
    let (mut fields, mut samples) = (Fields::default(), Vec::<Vec<&str>>::new());
    for object in objects {
        members(object, |name, json| match fields.place(&name) {
            Some(place) => samples[place].push(json),
            None if fields.len() < FIELDS_MAX => {
                fields.push(Column::new(name, Type::Json));
                samples.push(vec![json]);
            }
            None => {}
        });
    }
    fields.columns.iter_mut().zip(samples).for_each(|(column, sample)| column.kind = kind(sample, levels));
    fields
}

fn kind(mut sample: Vec<&str>, levels: usize) -> Type {
    sample.retain(|json| *json != "null");
    if sample.is_empty() || levels == 0 {
        return Type::Json;
    }
    if sample.iter().all(|json| json.starts_with('[')) {
        let items =
            sample.iter().flat_map(|json| serde_json::from_str::<Vec<&RawValue>>(json).unwrap_or_default());
        return Type::Array(Box::new(kind(items.map(RawValue::get).collect(), levels - 1)));
    }
    if sample.iter().all(|json| json.starts_with('{')) {
        let fields = fields(sample.iter().map(|json| json.as_bytes()), levels - 1);
        return if (1..=STRUCT_FIELDS_MAX).contains(&fields.len()) {
            Type::Struct(Box::new(fields))
        } else {
            Type::Json
        };
    }
    let fits = |json: &str, kind: &Type| {
        Datum::from_json(json, kind).is_some() && !(*kind == Type::Bigint && json.contains('.'))
    };
    let kinds = [Type::Boolean, Type::Bigint, Type::Double, Type::Date, Type::Timestamp, Type::Text];
    kinds.into_iter().find(|kind| sample.iter().all(|json| fits(json, kind))).unwrap_or(Type::Json)
}
