//! Our types as PostgreSQL numbers and names them.

pub(super) use ebla_pgtypes::types::TYPES;
use ebla_pgtypes::types::sql_name;
pub use ebla_pgtypes::types::{oid_of, type_of_oid};
use ebla_schema::{Datum, Type};

/// The digits of a decimal, as `atttypmod` has them.
#[must_use]
pub fn modifier(kind: &Type) -> i64 {
    if let Type::Decimal(digits, scale) = kind.element() {
        (i64::from(*digits) << 16) + i64::from(*scale) + 4
    } else {
        -1
    }
}

pub(crate) fn format_type(oid: &Datum<'_>, modifier: &Datum<'_>) -> String {
    let kind = if let Datum::Integer(oid) = *oid { oid.try_into().ok().and_then(type_of_oid) } else { None };
    let Some(kind) = kind else { return "???".to_owned() };
    let mut name = sql_name(&kind);
    if let Datum::Integer(modifier) = *modifier
        && let Ok(modifier @ 0..) = modifier.try_into()
    {
        let place = name.find(" with").or_else(|| name.find('[')).unwrap_or(name.len());
        name.insert_str(place, &kind.modifier_text(modifier));
    }
    name
}
