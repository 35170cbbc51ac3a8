//! The text of arrays and records.

use super::array::{Array, dimension_count, other_bound, other_dimensions};
use crate::limits::ARRAY_DIMENSIONS_MAX;
use crate::values::is_space;
use crate::{Context, Error, Result, Value, input, output};
use ebla_schema::{Datum, Fields, Type};

pub(super) fn read_array(text: &str, kind: &Type, context: &Context) -> Result<Value> {
    let mut reader = Reader { text, rest: text, kind, context, bytes: 0 };
    let bounds = reader.bounds()?;
    let (mut array, lengths) = reader.array(1)?;
    let declared = bounds.iter().map(|(lower, upper)| upper.abs_diff(*lower) as usize + 1);
    if reader.peek().is_some() || !(bounds.is_empty() || declared.eq(lengths.iter().copied())) {
        return Err(reader.malformed());
    }
    reader.convert(&mut array)?;
    if bounds.iter().any(|(lower, _)| *lower != 1) {
        return Err(other_bound());
    }
    if lengths == [0] || lengths.len() == dimension_count(kind) { Ok(array) } else { Err(other_dimensions()) }
}

/// The number of dimensions in the text of an array, judged by its first braces.
#[must_use]
pub fn literal_dimensions(text: &str) -> usize {
    let start = text.chars().skip_while(|c| *c != '{').filter(|c| !is_space(*c));
    start.take_while(|c| *c == '{').take(ARRAY_DIMENSIONS_MAX).count()
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    kind: &'a Type,
    context: &'a Context,
    /// The size of the result so far.
    bytes: usize,
}

impl Reader<'_> {
    fn malformed(&self) -> Error {
        Error::syntax("22P02", self.text, self.kind, "elements in braces, such as {1,2}")
    }

    fn grow(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        self.context.check_size(self.bytes)
    }

    /// The next character after any white space.
    fn peek(&mut self) -> Option<char> {
        self.rest = self.rest.trim_start_matches(is_space);
        self.rest.chars().next()
    }

    fn take(&mut self) -> Result<char> {
        let next = self.rest.chars().next().ok_or_else(|| self.malformed())?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    fn accept(&mut self, wanted: char) -> bool {
        self.peek() == Some(wanted) && self.take().is_ok()
    }

    fn require(&mut self, wanted: char) -> Result<()> {
        if self.accept(wanted) { Ok(()) } else { Err(self.malformed()) }
    }

    /// Reads a prefix such as `[1:2][3]=`.
    fn bounds(&mut self) -> Result<Vec<(i32, i32)>> {
        let mut bounds = Vec::new();
        while self.accept('[') {
            check_dimensions(bounds.len() + 1)?;
            let (range, rest) = self.rest.split_once(']').ok_or_else(|| self.malformed())?;
            let (lower, upper) = range.split_once(':').unwrap_or(("1", range));
            let (Ok(lower), Ok(upper)) = (lower.parse(), upper.parse()) else { return Err(self.malformed()) };
            if upper < lower {
                return Err(Error::new(
                    "2202E",
                    "an upper bound is less than its lower bound: omit the bounds",
                ));
            }
            bounds.push((lower, upper));
            self.rest = rest;
        }
        if !bounds.is_empty() {
            self.require('=')?;
        }
        Ok(bounds)
    }

    /// An array of strings, and the lengths of its dimensions.
    fn array(&mut self, depth: usize) -> Result<(Value, Vec<usize>)> {
        self.require('{')?;
        check_dimensions(depth)?;
        let is_nested = self.peek() == Some('{');
        let (mut items, mut lengths) = (Vec::new(), Vec::new());
        while !self.accept('}') {
            if !items.is_empty() {
                self.require(',')?;
            }
            let (item, inner) =
                if is_nested { self.array(depth + 1)? } else { (self.element()?, Vec::new()) };
            if !items.is_empty() && inner != lengths {
                return Err(if inner.len() == lengths.len() { self.malformed() } else { other_dimensions() });
            }
            self.grow(size_of::<Value>())?;
            items.push(item);
            lengths = inner;
        }
        if items.is_empty() && depth > 1 {
            return Err(self.malformed());
        }
        lengths.insert(0, items.len());
        Ok((Datum::List(items), lengths))
    }

    fn element(&mut self) -> Result<Value> {
        let is_quoted = self.accept('"');
        let (mut text, mut escaped_end) = (String::new(), 0);
        while is_quoted || !self.rest.starts_with([',', '}']) {
            match self.take()? {
                '\\' => {
                    text.push(self.take()?);
                    escaped_end = text.len();
                }
                '"' if is_quoted => return Ok(Datum::Text(text.into())),
                '"' | '{' if !is_quoted => return Err(self.malformed()),
                other => text.push(other),
            }
        }
        text.truncate(text.trim_end_matches(is_space).len().max(escaped_end));
        if text.is_empty() {
            return Err(self.malformed());
        }
        Ok(if escaped_end == 0 && text.eq_ignore_ascii_case("null") {
            Datum::Null
        } else {
            Datum::Text(text.into())
        })
    }

    /// Turns strings into elements. This is a second pass, because a syntax error precedes an element's error.
    fn convert(&mut self, value: &mut Value) -> Result<()> {
        match value {
            Datum::List(items) => items.iter_mut().try_for_each(|item| self.convert(item))?,
            Datum::Text(text) => {
                *value = input(text, self.kind.element(), self.context)?;
                self.grow(super::heap_bytes(value))?;
            }
            _ => {}
        }
        Ok(())
    }
}

fn check_dimensions(count: usize) -> Result<()> {
    if count > ARRAY_DIMENSIONS_MAX {
        return Err(Error::new(
            "54000",
            format!("an array has at most {ARRAY_DIMENSIONS_MAX} dimensions: use JSON"),
        ));
    }
    Ok(())
}

pub(super) fn print_array(array: Array<'_>, context: &Context, out: &mut String) -> Result<()> {
    out.push('{');
    let items = if array.is_empty() { &[] } else { array.items };
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        if item.is_null() {
            out.push_str("NULL");
        } else if array.is_nested() {
            print_array(Array::new(item, array.item_type)?, context, out)?;
        } else {
            let text = output(item, array.item_type, context)?;
            context.check_size(out.len() + text.len())?;
            print_member(&text, text.contains(['{', '}']) || text.eq_ignore_ascii_case("null"), "\\\"", out);
        }
    }
    out.push('}');
    Ok(())
}

pub(super) fn print_record(
    values: &[Datum<'_>],
    fields: &Fields,
    context: &Context,
    out: &mut String,
) -> Result<()> {
    out.push('(');
    for (index, (value, field)) in values.iter().zip(fields.iter()).enumerate() {
        if index > 0 {
            out.push(',');
        }
        if !value.is_null() {
            let text = output(value, &field.kind, context)?;
            context.check_size(out.len() + text.len())?;
            print_member(&text, text.contains(['(', ')']), "\"\"", out);
        }
    }
    out.push(')');
    Ok(())
}

fn print_member(text: &str, forces_quotes: bool, escaped_quote: &str, out: &mut String) {
    if forces_quotes || text.is_empty() || text.contains(['"', '\\', ',']) || text.contains(is_space) {
        out.extend(["\"", &text.replace('\\', "\\\\").replace('"', escaped_quote), "\""]);
    } else {
        out.push_str(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::array_of;
    use proptest::prelude::*;

    fn read_back(array: &Value) -> Result<Value> {
        let (kind, context) = (array_of(Type::Text), Context::default());
        input(&output(array, &kind, &context)?, &kind, &context)
    }

    proptest! {
        #[test]
        fn an_array_reads_back(items in prop::collection::vec(prop::option::of("[a{},\"\\\\ é]{0,4}|null"), 0..4)) {
            let items = items.into_iter().map(|item| item.map_or(Datum::Null, |text| Datum::Text(text.into())));
            let array = Datum::List(items.collect());
            prop_assert_eq!(read_back(&array), Ok(array));
        }

        #[test]
        fn any_text_is_read_or_rejected(text in "(\\[[12:-]{0,3}\\]=)?\\{[a{},\"\\\\ é]{0,8}\\}") {
            if let Ok(array) = input(&text, &array_of(Type::Text), &Context::default()) {
                prop_assert_eq!(read_back(&array), Ok(array));
            }
        }
    }
}
