//! A `jsonb` value in its normal form.

use super::scan::{Kind, Tokens, quote, unquote};
use crate::limits::JSONB_DEPTH_MAX;
use crate::{Call, Context, Error, Result};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;
use std::cmp::Ordering;

/// One level of `jsonb_pretty`.
const INDENT: &str = "    ";
/// A number of this length without an exponent needs no range check.
const SHORT_NUMBER_BYTES: usize = 1000;

pub(super) type Member<'a> = (Cow<'a, str>, Jsonb<'a>);

#[derive(Clone)]
pub(super) enum Jsonb<'a> {
    Null,
    String(Cow<'a, str>),
    /// As `numeric` prints it.
    Number(Cow<'a, str>),
    Boolean(bool),
    Array(Vec<Self>),
    /// The keys are unique, and sorted by [`key_order`].
    Object(Vec<Member<'a>>),
}

fn key_order(left: &str, right: &str) -> Ordering {
    (left.len(), left).cmp(&(right.len(), right))
}

/// The position of a key, or else where it belongs.
pub(super) fn find(members: &[Member<'_>], key: &str) -> Result<usize, usize> {
    members.binary_search_by(|(own, _)| key_order(own, key))
}

impl<'a> Jsonb<'a> {
    /// Reads valid JSON.
    pub fn parse(json: &'a str, context: &Context) -> Result<Self> {
        Parser { tokens: Tokens(json), context, bytes: 0 }.value(0)?.ok_or_else(Error::mistyped)
    }

    pub fn argument(call: &Call<'a>, index: usize) -> Result<Self> {
        Self::parse(call.text(index)?, call.context)
    }

    /// Of equal keys, the last one counts.
    pub fn object(mut members: Vec<Member<'a>>) -> Self {
        members.reverse();
        members.sort_by(|left, right| key_order(&left.0, &right.0));
        members.dedup_by(|left, right| left.0 == right.0);
        Self::Object(members)
    }

    pub fn kind(&self) -> Kind {
        match self {
            Self::Null => Kind::Null,
            Self::String(_) => Kind::String,
            Self::Number(_) => Kind::Number,
            Self::Boolean(_) => Kind::Boolean,
            Self::Array(_) => Kind::Array,
            Self::Object(_) => Kind::Object,
        }
    }

    /// Whether it is `[]` or `{}`.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Array(items) if items.is_empty())
            || matches!(self, Self::Object(members) if members.is_empty())
    }

    pub fn text(&self, context: &Context) -> Result<String> {
        Printer { out: String::new(), is_pretty: false, context }.print(self)
    }

    pub fn pretty(&self, context: &Context) -> Result<String> {
        Printer { out: String::new(), is_pretty: true, context }.print(self)
    }

    /// At the top level, the empty array sorts before all other values.
    pub fn sort_key(&self, key: &mut Vec<u8>) -> Result<()> {
        key.push(u8::from(self.kind() != Kind::Array || !self.is_empty()));
        self.nested_key(key)
    }

    fn nested_key(&self, key: &mut Vec<u8>) -> Result<()> {
        key.push(self.kind() as u8);
        match self {
            Self::Null => {}
            Self::String(text) => key.extend(text.bytes().chain([0])),
            Self::Number(number) => {
                crate::sort_key(&Datum::Text(Cow::Borrowed(number)), &Type::Numeric, key)?
            }
            Self::Boolean(value) => key.push(u8::from(*value)),
            Self::Array(items) => {
                key.extend((items.len() as u32).to_be_bytes());
                items.iter().try_for_each(|item| item.nested_key(key))?;
            }
            Self::Object(members) => {
                key.extend((members.len() as u32).to_be_bytes());
                for (name, value) in members {
                    key.extend(name.bytes().chain([0]));
                    value.nested_key(key)?;
                }
            }
        }
        Ok(())
    }

    /// The operator `@>`. Only at the top level does an array contain a bare scalar.
    pub fn contains(&self, part: &Self, context: &Context) -> Result<bool> {
        match self {
            Self::Array(items) if part.kind().is_scalar() => part.is_within_any(items, context),
            _ => part.is_within(self, context),
        }
    }

    fn is_within_any(&self, items: &[Self], context: &Context) -> Result<bool> {
        context.interrupt.check()?;
        items
            .iter()
            .map(|item| self.is_within(item, context))
            .find(|found| *found != Ok(false))
            .unwrap_or(Ok(false))
    }

    fn is_within(&self, whole: &Self, context: &Context) -> Result<bool> {
        match (self, whole) {
            (Self::Null, Self::Null) => Ok(true),
            (Self::String(left), Self::String(right)) => Ok(left == right),
            (Self::Number(left), Self::Number(right)) => Ok(trim_scale(left) == trim_scale(right)),
            (Self::Boolean(left), Self::Boolean(right)) => Ok(left == right),
            (Self::Array(parts), Self::Array(items)) => {
                all(parts.iter().map(|part| part.is_within_any(items, context)))
            }
            (Self::Object(parts), Self::Object(members)) => all(parts.iter().map(|(key, part)| {
                find(members, key).map_or(Ok(false), |at| part.is_within(&members[at].1, context))
            })),
            _ => Ok(false),
        }
    }
}

fn all(mut results: impl Iterator<Item = Result<bool>>) -> Result<bool> {
    results.find(|result| *result != Ok(true)).unwrap_or(Ok(true))
}

fn trim_scale(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

struct Parser<'a, 'c> {
    tokens: Tokens<'a>,
    context: &'c Context,
    /// The size of the tree so far, without its strings.
    bytes: usize,
}

impl<'a> Parser<'a, '_> {
    /// None at the end of an array.
    fn value(&mut self, depth: usize) -> Result<Option<Jsonb<'a>>> {
        let Some(token) = self.tokens.start() else { return Ok(None) };
        if depth > JSONB_DEPTH_MAX {
            return Err(Error::new("54000", format!("jsonb has at most {JSONB_DEPTH_MAX} levels: use json")));
        }
        self.bytes += size_of::<Jsonb<'_>>();
        self.context.check_size(self.bytes)?;
        Ok(Some(match Kind::of(token) {
            Kind::Null => Jsonb::Null,
            Kind::String => Jsonb::String(unquote(token)?),
            Kind::Number => Jsonb::Number(self.number(token)?),
            Kind::Boolean => Jsonb::Boolean(token == "true"),
            Kind::Array => {
                let mut items = Vec::new();
                while let Some(item) = self.value(depth + 1)? {
                    items.push(item);
                }
                Jsonb::Array(items)
            }
            Kind::Object => {
                let mut members = Vec::new();
                while let Some(key) = self.tokens.start() {
                    members.push((unquote(key)?, self.value(depth + 1)?.ok_or_else(Error::mistyped)?));
                }
                Jsonb::object(members)
            }
        }))
    }

    fn number(&mut self, token: &'a str) -> Result<Cow<'a, str>> {
        if token.len() <= SHORT_NUMBER_BYTES && !token.contains(['e', 'E']) && trim_scale(token) != "-0" {
            return Ok(token.into());
        }
        let Datum::Text(number) = crate::input(token, &Type::Numeric, self.context)? else {
            return Err(Error::mistyped());
        };
        self.bytes += number.len();
        Ok(number)
    }
}

struct Printer<'c> {
    out: String,
    is_pretty: bool,
    context: &'c Context,
}

impl Printer<'_> {
    fn print(mut self, value: &Jsonb<'_>) -> Result<String> {
        self.value(value, 0)?;
        Ok(self.out)
    }

    fn value(&mut self, value: &Jsonb<'_>, depth: usize) -> Result<()> {
        match value {
            Jsonb::Null => self.out.push_str("null"),
            Jsonb::String(text) => quote(text, &mut self.out),
            Jsonb::Number(number) => self.out.push_str(number),
            Jsonb::Boolean(value) => self.out.push_str(if *value { "true" } else { "false" }),
            Jsonb::Array(items) => {
                self.container(['[', ']'], items.iter().map(|item| (None, item)), depth)?
            }
            Jsonb::Object(members) => {
                self.container(['{', '}'], members.iter().map(|(key, value)| (Some(&**key), value)), depth)?;
            }
        }
        self.context.check_size(self.out.len())
    }

    fn container<'a>(
        &mut self,
        [opening, closing]: [char; 2],
        entries: impl Iterator<Item = (Option<&'a str>, &'a Jsonb<'a>)>,
        depth: usize,
    ) -> Result<()> {
        self.out.push(opening);
        for (index, (key, value)) in entries.enumerate() {
            if index > 0 {
                self.out.push_str(if self.is_pretty { "," } else { ", " });
            }
            self.break_line(depth + 1);
            if let Some(key) = key {
                quote(key, &mut self.out);
                self.out.push_str(": ");
            }
            self.value(value, depth + 1)?;
        }
        self.break_line(depth);
        self.out.push(closing);
        Ok(())
    }

    fn break_line(&mut self, depth: usize) {
        if self.is_pretty {
            self.out.push('\n');
            self.out.extend(std::iter::repeat_n(INDENT, depth));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::Value;

    fn documents() -> impl Strategy<Value = Value> {
        let scalars = prop_oneof![
            any::<Option<bool>>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            "[^\\x00]{0,4}".prop_map(Value::from),
        ];
        scalars.prop_recursive(3, 20, 4, |inner| {
            let objects =
                prop::collection::vec(("[aé\"]{0,2}", inner.clone()), 0..4).prop_map(Value::from_iter);
            prop_oneof![objects, prop::collection::vec(inner, 0..4).prop_map(Value::Array)]
        })
    }

    proptest! {
        #[test]
        fn normalizing_keeps_the_value(document in documents()) {
            let (text, context) = (format!("{document:#}"), Context::default());
            let normal = Jsonb::parse(&text, &context)?.text(&context)?;
            prop_assert_eq!(serde_json::from_str::<Value>(&normal)?, document);
        }
    }

    #[test]
    fn the_deepest_value_fits_a_small_stack() -> Result<()> {
        let nested = |depth| format!("{}1{}", "[".repeat(depth), "]".repeat(depth));
        let work = move || {
            let (text, context) = (nested(JSONB_DEPTH_MAX), Context::default());
            let value = Jsonb::parse(&text, &context)?;
            assert_eq!(value.text(&context)?, text);
            assert!(value.contains(&value, &context)?);
            assert!(
                Jsonb::parse(&nested(JSONB_DEPTH_MAX + 1), &context)
                    .is_err_and(|error| error.state == "54000")
            );
            value.sort_key(&mut Vec::new())
        };
        std::thread::Builder::new().stack_size(1 << 20).spawn(work).unwrap().join().unwrap()
    }
}
