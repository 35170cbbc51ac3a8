//! Types as PostgreSQL names, numbers and groups them.

use ebla_schema::{Column, OidAlias, Type};

/// A row of `pg_type`.
#[derive(Debug)]
#[non_exhaustive]
pub struct Entry {
    /// Its OID.
    pub oid: u32,
    /// The OID of its array type, or 0.
    pub array_oid: u32,
    /// Its name in the catalog, such as `int4`.
    pub name: &'static str,
    /// Its name in SQL, such as `integer`.
    pub sql_name: &'static str,
    /// Its `typcategory`.
    pub category: char,
    /// Our type.
    pub kind: Type,
}

const fn entry(
    oids: [u32; 2],
    name: &'static str,
    sql_name: &'static str,
    category: char,
    kind: Type,
) -> Entry {
    Entry { oid: oids[0], array_oid: oids[1], name, sql_name, category, kind }
}

/// All types but arrays and records.
pub static TYPES: &[Entry] = &[
    entry([25, 1009], "text", "text", 'S', Type::Text),
    entry([23, 1007], "int4", "integer", 'N', Type::Integer),
    entry([20, 1016], "int8", "bigint", 'N', Type::Bigint),
    entry([21, 1005], "int2", "smallint", 'N', Type::Smallint),
    entry([16, 1000], "bool", "boolean", 'B', Type::Boolean),
    entry([700, 1021], "float4", "real", 'N', Type::Real),
    entry([701, 1022], "float8", "double precision", 'N', Type::Double),
    entry([1700, 1231], "numeric", "numeric", 'N', Type::Numeric),
    entry([1082, 1182], "date", "date", 'D', Type::Date),
    entry([1083, 1183], "time", "time without time zone", 'D', Type::Time),
    entry([1114, 1115], "timestamp", "timestamp without time zone", 'D', Type::Timestamp),
    entry([1184, 1185], "timestamptz", "timestamp with time zone", 'D', Type::Timestamptz),
    entry([1186, 1187], "interval", "interval", 'T', Type::Interval),
    entry([17, 1001], "bytea", "bytea", 'U', Type::Bytea),
    entry([114, 199], "json", "json", 'U', Type::Json),
    entry([3802, 3807], "jsonb", "jsonb", 'U', Type::Jsonb),
    entry([4072, 4073], "jsonpath", "jsonpath", 'U', Type::Jsonpath),
    entry([2950, 2951], "uuid", "uuid", 'U', Type::Uuid),
    entry([869, 1041], "inet", "inet", 'I', Type::Inet),
    entry([1043, 1015], "varchar", "character varying", 'S', Type::Varchar),
    entry([1042, 1014], "bpchar", "character", 'S', Type::Char),
    entry([19, 1003], "name", "name", 'S', Type::Name),
    entry([18, 1002], "char", "\"char\"", 'Z', Type::Byte),
    entry([26, 1028], "oid", "oid", 'N', Type::Oid),
    entry([2205, 2210], "regclass", "regclass", 'N', Type::Regclass),
    entry([2206, 2211], "regtype", "regtype", 'N', Type::Regtype),
    entry([24, 1008], "regproc", "regproc", 'N', Type::Regproc),
    entry([4089, 4090], "regnamespace", "regnamespace", 'N', Type::Regnamespace),
    entry([22, 1006], "int2vector", "int2vector", 'A', Type::Int2vector),
    entry([30, 1013], "oidvector", "oidvector", 'A', Type::Oidvector),
    entry([2202, 2207], "regprocedure", "regprocedure", 'N', Type::OidAlias(OidAlias::Regprocedure)),
    entry([2203, 2208], "regoper", "regoper", 'N', Type::OidAlias(OidAlias::Regoper)),
    entry([2204, 2209], "regoperator", "regoperator", 'N', Type::OidAlias(OidAlias::Regoperator)),
    entry([4096, 4097], "regrole", "regrole", 'N', Type::OidAlias(OidAlias::Regrole)),
    entry([4191, 4192], "regcollation", "regcollation", 'N', Type::OidAlias(OidAlias::Regcollation)),
    entry([705, 0], "unknown", "unknown", 'X', Type::Unknown),
];

const JSON: [u32; 2] = [114, 199];
const RECORD: [u32; 2] = [2249, 2287];

/// The module that implements a type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    Numbers,
    Time,
    Strings,
    Json,
    Containers,
    Objects,
}

pub(crate) fn family(kind: &Type) -> Family {
    match kind {
        Type::Smallint | Type::Integer | Type::Bigint | Type::Real | Type::Double => Family::Numbers,
        Type::Decimal(..) | Type::Numeric => Family::Numbers,
        Type::Date | Type::Time | Type::Timestamp | Type::Timestamptz | Type::Interval => Family::Time,
        Type::Json | Type::Jsonb | Type::Jsonpath | Type::Map(..) => Family::Json,
        Type::Array(_) | Type::Record(_) | Type::Struct(_) => Family::Containers,
        Type::Oid
        | Type::Regclass
        | Type::Regtype
        | Type::Regproc
        | Type::Regnamespace
        | Type::OidAlias(_) => Family::Objects,
        Type::Int2vector | Type::Oidvector => Family::Objects,
        _ => Family::Strings,
    }
}

fn entry_of(kind: &Type) -> Option<&'static Entry> {
    let kind = if let Type::Decimal(..) = kind { &Type::Numeric } else { kind };
    TYPES.iter().find(|entry| entry.kind == *kind)
}

/// An array of a type.
#[must_use]
pub fn array_of(element: Type) -> Type {
    Type::Array(Box::new(element))
}

/// The type as PostgreSQL sees it: a decimal is a `numeric`.
#[must_use]
pub fn base(kind: &Type) -> Type {
    match kind {
        Type::Decimal(..) => Type::Numeric,
        Type::Array(element) => array_of(base(element)),
        other => other.clone(),
    }
}

/// The type that has this name in the catalog. `[]` after it makes an array.
#[must_use]
pub fn named(name: &str) -> Option<Type> {
    let find = |name| TYPES.iter().find(|entry| entry.name == name).map(|entry| entry.kind.clone());
    name.strip_suffix("[]").map_or_else(|| find(name), |element| find(element).map(array_of))
}

/// The name of a type in SQL.
#[must_use]
pub fn sql_name(kind: &Type) -> String {
    match kind {
        Type::Array(element) => sql_name(element) + "[]",
        Type::Record(_) => "record".to_owned(),
        Type::Enum(kind) => crate::strings::quote_ident(kind.name()).into(),
        _ => entry_of(kind).map_or_else(|| kind.name(), |entry| entry.sql_name.to_owned()),
    }
}

/// The OID of a type. Structs, maps and arrays of arrays are `json`.
#[must_use]
pub fn oid_of(kind: &Type) -> u32 {
    let oids = |kind: &Type| match kind {
        Type::Record(_) => RECORD,
        Type::Enum(kind) => crate::enums::oids(kind),
        _ => entry_of(kind).map_or(JSON, |entry| [entry.oid, entry.array_oid]),
    };
    match kind {
        Type::Array(element) if !matches!(**element, Type::Array(_)) => oids(element)[1],
        _ => oids(kind)[0],
    }
}

/// The OID of a type in PostgreSQL, whose array types have any number of dimensions.
#[must_use]
pub fn rectangular_oid(kind: &Type) -> u32 {
    if let Type::Array(_) = kind { oid_of(&array_of(kind.element().clone())) } else { oid_of(kind) }
}

/// The OID that drivers see for a result column.
#[must_use]
pub fn column_oid(column: &Column) -> u32 {
    if column.is_rectangular { rectangular_oid(&column.kind) } else { oid_of(&column.kind) }
}

/// The type that has this OID.
#[must_use]
pub fn type_of_oid(oid: u32) -> Option<Type> {
    let entry = TYPES.iter().find(|entry| oid != 0 && [entry.oid, entry.array_oid].contains(&oid))?;
    Some(if entry.oid == oid { entry.kind.clone() } else { array_of(entry.kind.clone()) })
}

/// The `typcategory` of a type.
#[must_use]
pub fn category(kind: &Type) -> char {
    match kind {
        Type::Array(_) => 'A',
        Type::Enum(_) => 'E',
        _ => entry_of(kind).map_or('P', |entry| entry.category),
    }
}

/// Whether implicit casts prefer this type within its category.
#[must_use]
pub fn is_preferred(kind: &Type) -> bool {
    matches!(
        kind,
        Type::Boolean
            | Type::Double
            | Type::Oid
            | Type::Text
            | Type::Timestamptz
            | Type::Interval
            | Type::Inet
    )
}
