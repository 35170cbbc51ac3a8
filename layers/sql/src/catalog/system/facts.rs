//! Named values about one object. Each table that describes the object takes those that are its columns.

use ebla_pgtypes::Value;
use ebla_pgtypes::objects::names::truncated;
use ebla_pgtypes::objects::relations::Relation;
use ebla_schema::{Datum, Type};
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

    /// `common` has the values that an object may leave out.
    pub(super) fn values_of(&self, table: &Relation, common: &Self) -> impl Iterator<Item = Value> {
        table.columns.iter().map(|column| {
            let fact = self.0.iter().chain(&common.0).find(|fact| fact.0 == column.name);
            debug_assert!(fact.is_some(), "{}.{} has no fact and no default", table.name, column.name);
            fact.map_or(Datum::Null, |(_, fact)| value(fact, &column.kind))
        })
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
        (Json::Number(us), Type::Timestamptz) => us.as_i64().map_or(Datum::Null, Datum::Timestamp),
        (Json::Number(number), _) => number.as_i64().map_or(Datum::Null, Datum::Integer),
        (Json::String(name), Type::Name) => text(truncated(name)),
        (Json::String(string), _) => text(string),
        (Json::Array(items), Type::Array(element)) => {
            Datum::List(items.iter().map(|item| value(item, element)).collect())
        }
        (Json::Array(vector), _) => text(&vector.iter().map(Json::to_string).collect::<Vec<_>>().join(" ")),
    }
}
