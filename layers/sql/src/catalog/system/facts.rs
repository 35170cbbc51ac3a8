//! Named values about one object. Each table that describes the object takes those that are its columns.

use ebla_pgtypes::Value;
use ebla_pgtypes::objects::names::truncated;
use ebla_schema::{Column, Datum, Type};
use serde_json::Value as Json;

#[derive(Default, Clone)]
pub(crate) struct Facts(pub(crate) Vec<(&'static str, Json)>);

/// The objects of a table.
pub(super) type Objects<'a> = Box<dyn Iterator<Item = Facts> + 'a>;

/// `facts! { column: value, ... }`.
macro_rules! facts {
    ($($column:ident: $value:expr),* $(,)?) => {
        $crate::catalog::system::facts::Facts(vec![$((stringify!($column), serde_json::json!($value))),*])
    };
}
pub(crate) use facts;

impl Facts {
    pub(super) fn and(mut self, more: Self) -> Self {
        self.0.extend(more.0);
        self
    }

    fn get(&self, name: &str) -> Option<&Json> {
        self.0.iter().find(|fact| fact.0 == name).map(|fact| &fact.1)
    }

    pub(super) fn oid(&self, name: &str) -> Option<u32> {
        self.get(name)?.as_u64()?.try_into().ok()
    }

    pub(super) fn value_of(&self, column: &Column) -> Option<Value> {
        self.get(&column.name).map(|fact| value(fact, &column.kind))
    }
}

fn value(fact: &Json, kind: &Type) -> Value {
    let text = |text: &str| Datum::Text(text.to_owned().into());
    match (fact, kind) {
        (Json::Null | Json::Object(_), _) => Datum::Null,
        (Json::Bool(is_true), Type::Boolean) => Datum::Boolean(*is_true),
        (Json::Bool(is_true), _) => text(if *is_true { "YES" } else { "NO" }),
        (Json::Number(number), Type::Real) => {
            number.as_f64().map_or(Datum::Null, |it| Datum::Double((it as f32).into()))
        }
        (Json::Number(number), Type::Double) => number.as_f64().map_or(Datum::Null, Datum::Double),
        (Json::Number(us), Type::Timestamptz) => us.as_i64().map_or(Datum::Null, Datum::Timestamp),
        (Json::Number(us), Type::Interval) => us.as_i64().map_or(Datum::Null, |us| Datum::Interval(0, 0, us)),
        (Json::Number(number), _) => number.as_i64().map_or(Datum::Null, Datum::Integer),
        (Json::String(name), Type::Name) => text(truncated(name)),
        (Json::String(string), _) => text(string),
        (Json::Array(items), Type::Array(element)) => {
            Datum::List(items.iter().map(|item| value(item, element)).collect())
        }
        (Json::Array(vector), _) => text(&vector.iter().map(Json::to_string).collect::<Vec<_>>().join(" ")),
    }
}
