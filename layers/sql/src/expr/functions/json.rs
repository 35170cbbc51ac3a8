//! Functions on JSON. They also take text, structs and maps. Text that is no JSON has no members.

use super::{Function, Returns, TEXT, by_row};
use crate::expr::text::unquoted;
use ebla_schema::{Datum, Type, elements, members};

const JSON: Returns = |_| Ok(Type::Json);

pub(super) fn functions() -> [Function; 2] {
    [
        Function::new("json_get", 2, JSON, |args, to| {
            by_row(args, to, |row, kind| Ok(text(member(&row[0].text(kind), &row[1]).map(str::to_owned))))
        }),
        Function::new("json_get_text", 2, TEXT, |args, to| {
            by_row(args, to, |row, kind| Ok(text(member(&row[0].text(kind), &row[1]).and_then(unquoted))))
        }),
    ]
}

fn text(text: Option<String>) -> Datum<'static> {
    text.map_or(Datum::Null, |text| Datum::Text(text.into()))
}

/// A negative index counts from the end. Of equal names the last one counts.
fn member<'a>(json: &'a str, key: &Datum<'_>) -> Option<&'a str> {
    match key {
        Datum::Integer(index) => {
            let items: Vec<_> = elements(json).collect();
            let index = if *index < 0 { index + items.len() as i64 } else { *index };
            items.get(usize::try_from(index).ok()?).copied()
        }
        Datum::Text(wanted) => {
            let mut found = None;
            members(json.as_bytes(), |name, value| found = (name == *wanted).then_some(value).or(found))?;
            found
        }
        _ => None,
    }
}
