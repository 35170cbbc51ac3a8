//! The type that holds a value which is given as JSON, such as a parameter.

use crate::common_type;
use crate::containers::{dimension_count, with_dimensions};
use crate::limits::ARRAY_DIMENSIONS_MAX;
use crate::types::array_of;
use ebla_schema::{Datum, Type};
use serde_json::value::RawValue;

/// A rectangular list of like scalars is an array. Any other list is `jsonb`.
#[must_use]
pub fn type_of_json(json: &str) -> Type {
    let mut items = vec![json];
    for dimensions in 0..=ARRAY_DIMENSIONS_MAX {
        if !items.iter().any(|item| item.starts_with(['[', '{'])) {
            let mut types: Vec<_> = items.into_iter().filter_map(type_of_scalar).collect();
            types.dedup();
            return match common_type(&types, "ARRAY") {
                _ if types.is_empty() && dimensions == 1 => array_of(Type::Text),
                Ok(Type::Double) if types.contains(&Type::Numeric) || types.contains(&Type::Bigint) => {
                    with_dimensions(Type::Numeric, dimensions)
                }
                Ok(element) if !types.is_empty() => with_dimensions(element, dimensions),
                _ => Type::Jsonb,
            };
        }
        let lists: Result<Vec<Vec<&RawValue>>, _> = items.into_iter().map(serde_json::from_str).collect();
        match lists {
            Ok(lists) if lists.iter().all(|list| list.len() == lists[0].len()) => {
                items = lists.into_iter().flatten().map(RawValue::get).collect();
            }
            _ => break,
        }
    }
    Type::Jsonb
}

/// A number gets a type that keeps all its digits. None for `null`.
fn type_of_scalar(json: &str) -> Option<Type> {
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
    };
    let is_exact = |number: f64| digits(&format!("{number:e}")) == digits(json);
    Some(match json {
        "null" => return None,
        "true" | "false" => Type::Boolean,
        _ if json.starts_with('"') => Type::Text,
        // `abs` and a minus sign would overflow for the lowest `integer`.
        _ if json.parse::<i32>().is_ok_and(|number| number != i32::MIN) => Type::Integer,
        _ if json.parse::<i64>().is_ok() => Type::Bigint,
        _ if json.contains(['.', 'e', 'E']) && json.parse::<f64>().is_ok_and(is_exact) => Type::Double,
        _ => Type::Numeric,
    })
}

/// The type for a value in JSON that is too wide or too deep for the type which the statement implies.
#[must_use]
pub fn widened(implied: &Type, text: &str) -> Option<Type> {
    match implied {
        Type::Smallint | Type::Integer if Datum::parse(text, implied).is_none() => {
            Datum::parse(text, &Type::Bigint).map(|_| Type::Bigint)
        }
        Type::Array(element)
            if !element.is_json() && !element.is_string() && dimension_count(implied) == 1 =>
        {
            let json: serde_json::Value = serde_json::from_str(text).ok()?;
            let depth = std::iter::successors(json.as_array(), |items| items.first()?.as_array()).count();
            (depth > 1).then(|| with_dimensions((**element).clone(), depth))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_gets_a_type_that_loses_nothing() {
        for (texts, kind) in [
            ("0 -2147483647", Type::Integer),
            ("2147483648 -2147483648", Type::Bigint),
            ("2.0 -0.0 1e+21 0.30000000000000004", Type::Double),
            ("9223372036854775808 9007199254740993.0 1e400 1e-400", Type::Numeric),
            ("[null,1,2.5]", array_of(Type::Double)),
            ("[9007199254740993,2.5]", array_of(Type::Numeric)),
            (r#"[] [null] ["[1]"]"#, array_of(Type::Text)),
            ("[[true],[null]]", with_dimensions(Type::Boolean, 2)),
            (r#"{} [{}] [1,"a"] [[1],[]] [[1],null] [[]] [[[[[[[1]]]]]]] ["#, Type::Jsonb),
        ] {
            for text in texts.split(' ') {
                assert_eq!(type_of_json(text), kind, "{text}");
            }
        }
    }
}
