//! Our types as PostgreSQL numbers and names them.

use ebla_schema::{Datum, Type};

/// OID, OID of its array, name, name in SQL, and our type. The first entry of a type describes its columns.
pub(super) static TYPES: [(u32, u32, &str, &str, Type); 21] = [
    (25, 1009, "text", "text", Type::Text),
    (16, 1000, "bool", "boolean", Type::Boolean),
    (23, 1007, "int4", "integer", Type::Integer),
    (20, 1016, "int8", "bigint", Type::Bigint),
    (701, 1022, "float8", "double precision", Type::Double),
    (NUMERIC, 1231, "numeric", "numeric", Type::Decimal(38, 10)),
    (1082, 1182, "date", "date", Type::Date),
    (1083, 1183, "time", "time without time zone", Type::Time),
    (1114, 1115, "timestamp", "timestamp without time zone", Type::Timestamp),
    (1184, 1185, "timestamptz", "timestamp with time zone", Type::Timestamptz),
    (1186, 1187, "interval", "interval", Type::Interval),
    (17, 1001, "bytea", "bytea", Type::Bytea),
    (JSON, 199, "json", "json", Type::Json),
    (3802, 3807, "jsonb", "jsonb", Type::Json),
    (21, 1005, "int2", "smallint", Type::Integer),
    (26, 1028, "oid", "oid", Type::Bigint),
    (700, 1021, "float4", "real", Type::Double),
    (1043, 1015, "varchar", "character varying", Type::Text),
    (1042, 1014, "bpchar", "character", Type::Text),
    (19, 1003, "name", "name", Type::Text),
    (2950, 2951, "uuid", "uuid", Type::Text),
];

const NUMERIC: u32 = 1700;
const JSON: u32 = 114;

/// The OID of a type. Structs and arrays of arrays are `json`.
#[must_use]
pub fn oid_of(kind: &Type) -> u32 {
    let found = match kind {
        Type::Array(element) if matches!(**element, Type::Array(_)) => None,
        Type::Array(element) => TYPES.iter().find(|entry| entry.0 == oid_of(element)).map(|entry| entry.1),
        Type::Decimal(..) => Some(NUMERIC),
        _ => TYPES.iter().find(|entry| entry.4 == *kind).map(|entry| entry.0),
    };
    found.unwrap_or(JSON)
}

/// The type of a parameter that has this OID.
#[must_use]
pub fn type_of_oid(oid: u32) -> Option<Type> {
    let (own, .., kind) = TYPES.iter().find(|entry| entry.0 == oid || entry.1 == oid)?;
    Some(if *own == oid { kind.clone() } else { Type::Array(Box::new(kind.clone())) })
}

/// The digits of a decimal, as `atttypmod` has them.
#[must_use]
pub fn modifier(kind: &Type) -> i64 {
    if let Type::Decimal(digits, scale) = kind {
        (i64::from(*digits) << 16) + i64::from(*scale) + 4
    } else {
        -1
    }
}

pub(crate) fn format_type(oid: &Datum<'_>, modifier: &Datum<'_>) -> String {
    let is = |known: u32| *oid == Datum::Integer(known.into());
    match (TYPES.iter().find(|entry| is(entry.0) || is(entry.1)), modifier) {
        (Some((_, array, _, name, _)), _) if is(*array) => format!("{name}[]"),
        (Some((NUMERIC, ..)), Datum::Integer(modifier @ 4..)) => {
            format!("numeric({},{})", modifier >> 16, (modifier - 4) & 0xFFFF)
        }
        (Some((.., name, _)), _) => (*name).to_owned(),
        (None, _) => "???".to_owned(),
    }
}
