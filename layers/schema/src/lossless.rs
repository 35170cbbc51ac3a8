//! Gives a value another type without loss, or fails. A value that the new type accepts as it is stays as a direct
//! write would store it. Errors never quote a value.

use crate::column::{Column, Fields, Type};
use crate::datum::{Datum, object};
use crate::json::{elements, members};
use crate::left_out::takes_any;
use crate::schema::Schema;

pub(crate) const ROUNDED: &str = "the new type cannot hold the value: round it with --select";

pub(crate) fn is_nested(kind: &Type) -> bool {
    matches!(kind, Type::Array(_) | Type::Struct(_))
}

pub(crate) fn is_timestamp(kind: &Type) -> bool {
    matches!(kind, Type::Timestamp | Type::Timestamptz)
}

/// The casts of the language in which a migration is written.
#[derive(Clone, Copy)]
pub struct Casts {
    /// From the first type to the second. It may lose a part of the value.
    pub cast: fn(&Datum<'_>, &Type, &Type) -> Option<Datum<'static>>,
    /// Reads the text of a value.
    pub input: fn(&str, &Type) -> Option<Datum<'static>>,
    /// Converts a computed value of some type for its column.
    pub assign: fn(&Datum<'_>, &Type, &Column) -> Result<Datum<'static>, String>,
}

/// Converts the values of one table for another one.
#[derive(Clone, Copy)]
pub(crate) struct Lossless<'a> {
    pub old: Option<&'a Schema>,
    pub new: &'a Schema,
    pub casts: Casts,
}

impl Lossless<'_> {
    pub(crate) fn datum(
        self,
        value: Datum<'static>,
        from: &Type,
        to: &Type,
    ) -> Result<Datum<'static>, String> {
        let reversible = || {
            let new = (self.casts.cast)(&value, from, to)?;
            ((self.casts.cast)(&new, to, from)? == value).then_some(new)
        };
        // Strings and bytes have one encoding there.
        let is_protobuf = self.old.is_some_and(|old| old.message().is_some());
        let new = match (&value, from, to) {
            _ if from == to || value.is_null() => return Ok(value),
            _ if from.is_number() && to.is_number() => {
                return same_number(&value.text(from), to).ok_or_else(|| ROUNDED.to_owned());
            }
            (Datum::Text(text), Type::Text, Type::Bytea) if is_protobuf => {
                Some(Datum::Bytes(text.as_bytes().to_vec().into()))
            }
            (Datum::Bytes(bytes), ..) if is_protobuf && to.is_string() => {
                String::from_utf8(bytes.to_vec()).ok().map(|text| Datum::Text(text.into()))
            }
            _ if let Some(new) = Datum::from_json(&value.json(from), to).map(Datum::into_owned) => Some(new),
            (.., Type::Bytea) => None,
            (Datum::Text(text), _, Type::Real | Type::Double) => same_number(text.trim(), to),
            (Datum::Text(text), ..)
                if is_nested(to)
                    && let Some(new @ Datum::List(_)) = Datum::from_json(text, to) =>
            {
                Some(new.into_owned())
            }
            (Datum::Text(text), _, Type::Array(element))
                if from.is_string()
                    && **element != Type::Bytea
                    && !element.is_json()
                    && let Some(new) = self.array(text, element) =>
            {
                Some(new)
            }
            (Datum::Text(text), ..)
                if from.is_string()
                    && let Some(new) = whole_input(self.casts, text, to) =>
            {
                Some(new)
            }
            _ => Datum::parse(value.text(from).trim(), to).map(Datum::into_owned).or_else(reversible),
        };
        new.ok_or_else(|| format!("the value {}, or convert it with --select", to.expectation()))
    }

    /// Reads text such as `{1, 2}`, and converts each element.
    fn array(self, text: &str, element: &Type) -> Option<Datum<'static>> {
        let Datum::List(items) = (self.casts.input)(text, &Type::Array(Box::new(Type::Text)))? else {
            return None;
        };
        let items = items.into_iter().map(|item| self.datum(item, &Type::Text, element).ok());
        items.collect::<Option<_>>().map(Datum::List)
    }

    /// As [`Self::datum`] for JSON, which can have more digits and members than its type shows.
    pub(crate) fn json(self, json: &str, from: &Type, to: &Type) -> Result<String, String> {
        match (from, to) {
            _ if json == "null" => Ok(json.to_owned()),
            (_, Type::Json | Type::Jsonb) => Ok(json.to_owned()),
            (Type::Json | Type::Jsonb, _) if is_nested(to) => Ok(json.to_owned()),
            (Type::Array(from), Type::Array(to)) => {
                let items: Vec<_> =
                    elements(json).map(|item| self.json(item, from, to)).collect::<Result<_, _>>()?;
                Ok(format!("[{}]", items.join(",")))
            }
            (Type::Struct(from), Type::Struct(to)) => self.fields(json, from, to),
            _ if to.is_string() && is_nested(from) => Ok(serde_json::json!(json).to_string()),
            _ => {
                let old =
                    Datum::from_json(json, from).ok_or_else(|| format!("the value {}", to.expectation()))?;
                let new = self.datum(old.into_owned(), from, to)?;
                let has_nanoseconds = (is_timestamp(from) || is_timestamp(to)) && has_nanoseconds(json);
                // Protobuf accepts fewer spellings.
                let may_stay = self.new.message().is_none() || has_nanoseconds;
                match Datum::from_json(json, to) {
                    Some(read) if may_stay && (read == new || (to.is_string() && *from != Type::Bytea)) => {
                        Ok(json.to_owned())
                    }
                    _ if has_nanoseconds => Err(ROUNDED.to_owned()),
                    _ => Ok(new.json(to)),
                }
            }
        }
    }

    /// Structs keep the fields of the same name, as rows do.
    fn fields(self, json: &str, from: &Fields, to: &Fields) -> Result<String, String> {
        let mut kept = Vec::new();
        members(json.as_bytes(), |name, json| match (from.place(&name), to.place(&name)) {
            (Some(old), Some(new)) => {
                kept.push(self.json(json, &from[old].kind, &to[new].kind).map(|json| (name, json)))
            }
            (None, new) if !from.is_removed(&name) && (new.is_some() || takes_any(self.new)) => {
                kept.push(Ok((name, json.to_owned())))
            }
            _ => {}
        });
        Ok(object(kept.into_iter().collect::<Result<Vec<_>, _>>()?))
    }
}

/// What the input function reads, if that is sure to drop no digit, date, time of day or offset.
fn whole_input(Casts { cast, input, .. }: Casts, text: &str, to: &Type) -> Option<Datum<'static>> {
    let instant = |text: &str| input(text, &Type::Timestamptz);
    let new = input(text, to).filter(|_| !has_nanoseconds(text))?;
    let is_whole = match new {
        Datum::Timestamp(_) => return instant(text),
        Datum::Date(_) => instant(text)? == cast(&new, to, &Type::Timestamptz)?,
        Datum::Time(us) => instant(&format!("1970-01-01 {text}"))? == Datum::Timestamp(us),
        Datum::Interval(..) => !text.contains('.'),
        _ => matches!(to, Type::Boolean | Type::Uuid | Type::Numeric),
    };
    is_whole.then_some(new)
}

/// The number of type `to` that has the same digits. A cast would round a double to 15 of them.
fn same_number(text: &str, to: &Type) -> Option<Datum<'static>> {
    let (new, digits) =
        (Datum::parse(text, to)?, |text: &str| Datum::Text(text.into()).ordered(&Type::Numeric));
    let is_same =
        matches!(new, Datum::Double(number) if !number.is_finite()) || digits(&new.text(to)) == digits(text);
    is_same.then(|| new.into_owned())
}

fn has_nanoseconds(time: &str) -> bool {
    time.split('.')
        .skip(1)
        .any(|fraction| fraction.bytes().take_while(u8::is_ascii_digit).skip(6).any(|digit| digit != b'0'))
}
