//! The values of arguments. Numbers keep their digits, and the uses of a variable share its value.

use crate::scalar::{OPAQUE, list, string};
use crate::{Result, bad_request};
use apollo_compiler::Schema;
use apollo_compiler::ast::{self, Value};
use apollo_compiler::schema::ExtendedType;
use ebla_schema::Type;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) type Members = BTreeMap<String, Input>;

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Input {
    Null,
    /// A number or a boolean.
    Bare(Arc<str>),
    /// A string or the value of an enum.
    Text(Arc<str>),
    List(Arc<[Input]>),
    Object(Arc<Members>),
}

impl Input {
    /// The caller has checked the depth.
    pub(crate) fn from_json(json: &str) -> serde_json::Result<Self> {
        Ok(match json.as_bytes().first() {
            Some(b'{') => {
                let members = serde_json::from_str::<BTreeMap<String, &RawValue>>(json)?.into_iter();
                let members = members.map(|(name, value)| Ok((name, Self::from_json(value.get())?)));
                Self::Object(Arc::new(members.collect::<serde_json::Result<_>>()?))
            }
            Some(b'[') => {
                let items = serde_json::from_str::<Vec<&RawValue>>(json)?;
                Self::List(items.iter().map(|item| Self::from_json(item.get())).collect::<Result<_, _>>()?)
            }
            Some(b'"') => Self::Text(serde_json::from_str::<String>(json)?.into()),
            Some(b'n') => Self::Null,
            _ => Self::Bare(json.into()),
        })
    }

    /// None for a variable without a value. That omits its argument or member.
    pub(crate) fn from_literal(value: &Value, variables: &Members) -> Result<Option<Self>> {
        Ok(Some(match value {
            Value::Variable(name) => return Ok(variables.get(name.as_str()).cloned()),
            Value::Null => Self::Null,
            Value::Enum(name) => Self::Text(name.as_str().into()),
            Value::String(text) => Self::Text(text.as_str().into()),
            Value::Float(number) => Self::Bare(number.as_str().into()),
            Value::Int(number) => Self::Bare(number.as_str().into()),
            Value::Boolean(value) => Self::Bare(value.to_string().into()),
            Value::List(items) => {
                let items =
                    items.iter().map(|item| Ok(Self::from_literal(item, variables)?.unwrap_or(Self::Null)));
                Self::List(items.collect::<Result<_>>()?)
            }
            Value::Object(members) => {
                Self::object(members.iter().map(|(name, value)| (name.as_str(), &**value)), variables)?
            }
        }))
    }

    pub(crate) fn object<'a>(
        members: impl Iterator<Item = (&'a str, &'a Value)>,
        variables: &Members,
    ) -> Result<Self> {
        let mut all = BTreeMap::new();
        for (name, value) in members {
            if all.insert(name, Self::from_literal(value, variables)?).is_some() {
                return Err(bad_request(format!("an input object has `{name}` twice: merge the two")));
            }
        }
        Ok(Self::Object(Arc::new(
            all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect(),
        )))
    }

    /// Checks lists and nulls. Validation sees the types of variables, but not their values.
    pub(crate) fn fits(&self, expected: &ast::Type, schema: &Schema) -> bool {
        match (self, schema.types.get(expected.inner_named_type())) {
            (Self::Null, _) => !expected.is_non_null(),
            _ if expected.is_list() => {
                self.items().iter().all(|item| item.fits(expected.item_type(), schema))
            }
            (Self::Object(members), Some(ExtendedType::InputObject(object))) => {
                members.iter().all(|(name, value)| {
                    object.fields.get(&name[..]).is_some_and(|it| value.fits(&it.ty, schema))
                })
            }
            (_, Some(ExtendedType::InputObject(_))) => false,
            _ => self.text().is_some() || matches!(expected.inner_named_type().as_str(), "JSON" | OPAQUE),
        }
    }

    /// The sum of the depths of its values.
    pub(crate) fn weight(&self, depth: usize) -> usize {
        let items = if let Self::List(items) = self { &items[..] } else { &[] };
        depth + items.iter().chain(self.members().values()).map(|it| it.weight(depth + 1)).sum::<usize>()
    }

    /// Takes its size from a budget. None once that is spent.
    pub(crate) fn charge(&self, bytes: &mut usize) -> Option<()> {
        *bytes = bytes.checked_sub(1 + self.text().map_or(0, str::len))?;
        if let Self::List(items) = self {
            return items.iter().try_for_each(|item| item.charge(bytes));
        }
        self.members().iter().try_for_each(|(name, value)| {
            *bytes = bytes.checked_sub(name.len())?;
            value.charge(bytes)
        })
    }

    pub(crate) fn members(&self) -> &Members {
        static NONE: Members = Members::new();
        if let Self::Object(members) = self { members } else { &NONE }
    }

    /// A missing member counts as null.
    pub(crate) fn get(&self, name: &str) -> &Self {
        self.members().get(name).unwrap_or(&Self::Null)
    }

    /// A single value counts as a list of one.
    pub(crate) fn items(&self) -> &[Self] {
        match self {
            Self::Null => &[],
            Self::List(items) => items,
            Self::Bare(_) | Self::Text(_) | Self::Object(_) => std::slice::from_ref(self),
        }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let Self::Bare(text) | Self::Text(text) = self { Some(text) } else { None }
    }

    /// A member that is not negative.
    pub(crate) fn unsigned(&self, name: &str) -> Result<Option<usize>> {
        let number = self.get(name).parameter(&Type::Bigint).map(|text| text.parse()).transpose();
        number.map_err(|_| {
            bad_request(format!("`{name}` is out of range: give an integer that is not negative"))
        })
    }

    /// It as the parameter of a statement.
    pub(crate) fn parameter(&self, kind: &Type) -> Option<String> {
        (*self != Self::Null).then(|| match (kind, self.text()) {
            (Type::Array(_), _) | (_, None) => self.json(kind),
            (_, Some(text)) => text.to_owned(),
        })
    }

    /// In SQL's JSON, a `bigint` is no string.
    fn json(&self, kind: &Type) -> String {
        match (self, kind) {
            (Self::Null, _) => "null".to_owned(),
            (_, Type::Array(element)) => list(self.items().iter().map(|item| item.json(element))),
            (Self::Text(text), Type::Bigint) if let Ok(number) = text.parse::<i64>() => number.to_string(),
            (Self::Bare(text), _) => text.to_string(),
            (Self::Text(text), _) => string(text),
            (Self::List(items), _) => list(items.iter().map(|item| item.json(&Type::Json))),
            (Self::Object(members), _) => {
                ebla_schema::object(members.iter().map(|(name, value)| match kind {
                    Type::Struct(fields) if let Some(at) = fields.place(name) => {
                        (name, value.json(&fields[at].kind))
                    }
                    _ => (name, value.json(&Type::Json)),
                }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        let json = r#"{"a":[0.12345678901234567890123,18446744073709551617,null],"b":"\"","c":true}"#;
        assert_eq!(Input::from_json(json).unwrap().json(&Type::Json), json);
    }
}
