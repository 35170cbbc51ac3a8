//! The aggregates that keep all their values: as an array, a string or JSON.

use super::{Scalar, State, bytes_of, first};
use crate::types::array_of;
use crate::{Call, Error, Result, Value, cast};
use ebla_schema::{Datum, Type};
use std::sync::Arc;

pub(super) fn start(name: &str, types: &[Type]) -> Result<Box<dyn State>> {
    let items = match name {
        "array_agg" => return Ok(Box::new(Array::default())),
        "string_agg" => Items::Strings,
        "json_agg" | "jsonb_agg" => Items::Elements(Scalar::new("to_json", types)?),
        "json_object_agg" | "jsonb_object_agg" => Items::Members(Scalar::new("json_build_object", types)?),
        _ => return Err(Error::unsupported(format!("the aggregate {name}"))),
    };
    Ok(Box::new(Joined { items: Arc::new(items), bytes: Vec::new(), start: None }))
}

#[derive(Clone, Debug, Default)]
struct Array {
    items: Vec<Value>,
    bytes: usize,
}

impl Array {
    fn extend(&mut self, items: &[Datum<'_>], call: &Call<'_>) -> Result<()> {
        for item in items {
            if let [Type::Array(_)] = call.types {
                check_dimensions(item, self.items.first().unwrap_or(item))?;
            }
            self.bytes += bytes_of(item);
            self.items.push(item.clone().into_owned());
        }
        Ok(())
    }
}

fn check_dimensions(array: &Datum<'_>, first: &Datum<'_>) -> Result<()> {
    match (array, first) {
        (Datum::List(items), Datum::List(others)) if !items.is_empty() && items.len() == others.len() => {
            Ok(())
        }
        (Datum::Null, _) => Err(Error::new("22004", "array_agg takes no NULL array: use json_agg")),
        _ => Err(Error::new("2202E", "array_agg takes only arrays of one length above zero: use json_agg")),
    }
}

impl State for Array {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        self.extend(call.arguments, call)
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(if self.items.is_empty() { Datum::Null } else { Datum::List(self.items.clone()) })
    }

    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        if first(call).is_some() { self.extend(call.list(0)?, call) } else { Ok(()) }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.bytes + (self.items.capacity() - self.items.len()) * size_of::<Value>()
    }

    fn grows(&self) -> bool {
        true
    }
}

/// What is joined, with the function that prints it.
#[derive(Debug)]
enum Items {
    Strings,
    Elements(Scalar),
    Members(Scalar),
}

#[derive(Clone, Debug)]
struct Joined {
    items: Arc<Items>,
    /// Each item follows its delimiter. The first delimiter is needed only in a merge.
    bytes: Vec<u8>,
    /// Where the first item starts.
    start: Option<usize>,
}

impl Joined {
    fn push(&mut self, delimiter: &[u8], item: &[u8], call: &Call<'_>) -> Result<()> {
        call.context.check_size(self.bytes.len() + delimiter.len() + item.len())?;
        self.start.get_or_insert(delimiter.len());
        self.bytes.extend_from_slice(delimiter);
        self.bytes.extend_from_slice(item);
        Ok(())
    }
}

/// The bytes of a string. NULL has none.
fn raw<'a>(value: &'a Datum<'_>) -> &'a [u8] {
    match value {
        Datum::Text(text) => text.as_bytes(),
        Datum::Bytes(bytes) => bytes,
        _ => &[],
    }
}

impl State for Joined {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        match (&*self.items, call.arguments) {
            (Items::Strings, [item, delimiter]) if !item.is_null() => {
                self.push(raw(delimiter), raw(item), call)
            }
            (Items::Strings, _) => Ok(()),
            (Items::Elements(_), [Datum::Null]) => self.push(b", ", b"null", call),
            (Items::Elements(to_json), arguments) => {
                let delimiter = if let [Datum::List(_)] = arguments { ", \n " } else { ", " };
                self.push(delimiter.as_bytes(), raw(&to_json.value(arguments, call.context)?), call)
            }
            (Items::Members(_), [Datum::Null, _]) => {
                Err(Error::new("22023", "the key of a JSON object is NULL: add a FILTER clause"))
            }
            (Items::Members(build_object), arguments) => {
                let object = build_object.value(arguments, call.context)?;
                let [b'{', member @ .., b'}'] = raw(&object) else { return Err(Error::mistyped()) };
                self.push(b", ", member, call)
            }
        }
    }

    fn result(&self, call: &Call<'_>) -> Result<Value> {
        let Some(items) = self.start.map(|start| &self.bytes[start..]) else { return Ok(Datum::Null) };
        let bytes = match *self.items {
            Items::Strings => items.to_vec(),
            Items::Elements(_) => [b"[", items, b"]"].concat(),
            Items::Members(_) => [b"{ ", items, b" }"].concat(),
        };
        if *call.result == Type::Bytea {
            return Ok(Datum::Bytes(bytes.into()));
        }
        let text = Datum::Text(String::from_utf8(bytes).map_err(|_| Error::mistyped())?.into());
        if *call.result == Type::Jsonb {
            cast(&text, &Type::Json, call.result, call.context)
        } else {
            Ok(text)
        }
    }

    fn partial(&self, _: &Call<'_>) -> Result<Value> {
        let Some((delimiter, items)) = self.start.map(|start| self.bytes.split_at(start)) else {
            return Ok(Datum::Null);
        };
        Ok(Datum::List([delimiter, items].map(|bytes| Datum::Bytes(bytes.to_vec().into())).into()))
    }

    fn partial_type(&self, _: &Call<'_>) -> Type {
        array_of(Type::Bytea)
    }

    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        let Some(Datum::List(parts)) = first(call) else { return Ok(()) };
        let parts = Call { arguments: parts, ..*call };
        self.push(parts.bytes(0)?, parts.bytes(1)?, call)
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.bytes.capacity()
    }

    fn grows(&self) -> bool {
        true
    }
}
