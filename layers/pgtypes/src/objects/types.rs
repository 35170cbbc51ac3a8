//! What `pg_type` shows, and the names of types with their modifiers.

use super::names::{self, Namespace};
use super::values::NO_OBJECT;
use super::{refuse_built_in, text, vectors};
use crate::strings::quote_ident;
use crate::types::{TYPES, oid_of, type_of_oid};
use crate::{Call, Context, Error, Function, Pattern, Result, Value, enums};
use ebla_schema::{Datum, Enum, Type};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The OID of the database's collation.
pub const DEFAULT_COLLATION: u32 = 100;
/// The OID of the collation "C".
pub const C_COLLATION: u32 = 950;
/// The modifiers of strings and numbers count a header of this many bytes.
pub const MODIFIER_HEADER: i32 = 4;

/// The digits of a decimal, as `atttypmod` has them.
#[must_use]
pub fn decimal_modifier(kind: &Type) -> i64 {
    if let Type::Decimal(digits, scale) = kind.element() {
        (i64::from(*digits) << 16) + i64::from(*scale) + i64::from(MODIFIER_HEADER)
    } else {
        -1
    }
}

/// How PostgreSQL stores and reads the values of a type. Drivers derive their codecs from this.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Physical {
    /// `typlen`.
    pub length: i16,
    /// `typalign`.
    pub alignment: char,
    /// `typstorage`.
    pub storage: char,
    /// The OID and the name of `typinput`.
    pub input: (u32, &'static str),
}

impl Physical {
    /// `typbyval`: whether a value fits a machine word.
    #[must_use]
    pub fn is_by_value(&self) -> bool {
        matches!(self.length, 1 | 2 | 4 | 8)
    }
}

const fn physical(length: i16, alignment: char, storage: char, input: (u32, &'static str)) -> Physical {
    Physical { length, alignment, storage, input }
}

/// By the OID of the type.
const PHYSICAL: &[(u32, Physical)] = &[
    (16, physical(1, 'c', 'p', (1242, "boolin"))),
    (17, physical(-1, 'i', 'x', (1244, "byteain"))),
    (18, physical(1, 'c', 'p', (1245, "charin"))),
    (19, physical(64, 'c', 'p', (34, "namein"))),
    (20, physical(8, 'd', 'p', (460, "int8in"))),
    (21, physical(2, 's', 'p', (38, "int2in"))),
    (22, physical(-1, 'i', 'p', (40, "int2vectorin"))),
    (23, physical(4, 'i', 'p', (42, "int4in"))),
    (24, physical(4, 'i', 'p', (44, "regprocin"))),
    (25, physical(-1, 'i', 'x', (46, "textin"))),
    (26, physical(4, 'i', 'p', (1798, "oidin"))),
    (30, physical(-1, 'i', 'p', (54, "oidvectorin"))),
    (114, physical(-1, 'i', 'x', (321, "json_in"))),
    (700, physical(4, 'i', 'p', (200, "float4in"))),
    (701, physical(8, 'd', 'p', (214, "float8in"))),
    (705, physical(-2, 'c', 'p', (109, "unknownin"))),
    (869, physical(-1, 'i', 'm', (910, "inet_in"))),
    (1042, physical(-1, 'i', 'x', (1044, "bpcharin"))),
    (1043, physical(-1, 'i', 'x', (1046, "varcharin"))),
    (1082, physical(4, 'i', 'p', (1084, "date_in"))),
    (1083, physical(8, 'd', 'p', (1143, "time_in"))),
    (1114, physical(8, 'd', 'p', (1312, "timestamp_in"))),
    (1184, physical(8, 'd', 'p', (1150, "timestamptz_in"))),
    (1186, physical(16, 'd', 'p', (1160, "interval_in"))),
    (1700, physical(-1, 'i', 'm', (1701, "numeric_in"))),
    (2205, physical(4, 'i', 'p', (2218, "regclassin"))),
    (2206, physical(4, 'i', 'p', (2220, "regtypein"))),
    (2249, physical(-1, 'd', 'x', (2290, "record_in"))),
    (2276, physical(4, 'i', 'p', (2294, "any_in"))),
    (2277, physical(-1, 'd', 'x', (2296, "anyarray_in"))),
    (2283, physical(4, 'i', 'p', (2312, "anyelement_in"))),
    (2776, physical(4, 'i', 'p', (2777, "anynonarray_in"))),
    (2950, physical(16, 'c', 'p', (2952, "uuid_in"))),
    (3500, physical(4, 'i', 'p', (3504, "anyenum_in"))),
    (3802, physical(-1, 'i', 'x', (3806, "jsonb_in"))),
    (4072, physical(-1, 'i', 'x', (4001, "jsonpath_in"))),
    (4089, physical(4, 'i', 'p', (4084, "regnamespacein"))),
    (5077, physical(4, 'i', 'p', (5086, "anycompatible_in"))),
    (5078, physical(-1, 'd', 'x', (5088, "anycompatiblearray_in"))),
];
pub(super) const ENUM: Physical = physical(4, 'i', 'p', (3506, "enum_in"));
const ARRAY_INPUT: (u32, &str) = (750, "array_in");

/// The pseudo-types of signatures: their OID, that of their array, and their name in SQL.
static PSEUDO: [(Pattern, u32, u32, &str); 8] = [
    (Pattern::Record, 2249, 2287, "record"),
    (Pattern::Any, 2276, 0, "\"any\""),
    (Pattern::Array, 2277, 0, "anyarray"),
    (Pattern::Element, 2283, 0, "anyelement"),
    (Pattern::NonArray, 2776, 0, "anynonarray"),
    (Pattern::Enum, 3500, 0, "anyenum"),
    (Pattern::Compatible, 5077, 0, "anycompatible"),
    (Pattern::CompatibleArray, 5078, 0, "anycompatiblearray"),
];

/// A row of `pg_type`. An OID is 0 where there is no such object.
#[derive(Debug)]
#[non_exhaustive]
pub struct TypeRow {
    /// Its OID.
    pub oid: u32,
    /// Its name in the catalog.
    pub name: String,
    /// Its name in SQL.
    pub sql_name: String,
    /// `typcategory`.
    pub category: char,
    /// The OID of its elements' type.
    pub element: u32,
    /// The OID of its array type.
    pub array: u32,
    /// The OID of its collation.
    pub collation: u32,
    /// How PostgreSQL stores it.
    pub physical: Physical,
    schema: Namespace,
}

impl TypeRow {
    fn new(oid: u32, array: u32, name: &str, sql_name: &str, category: char) -> Option<Self> {
        let (element, collation) = match type_of_oid(oid) {
            Some(Type::Name) => (Some(Type::Byte), C_COLLATION),
            _ if category == 'S' => (None, DEFAULT_COLLATION),
            kind => (kind.as_ref().and_then(vectors::element), 0),
        };
        let (element, physical) =
            (element.as_ref().map_or(0, oid_of), PHYSICAL.iter().find(|it| it.0 == oid)?.1);
        Some(Self {
            oid,
            name: name.into(),
            sql_name: sql_name.into(),
            category,
            element,
            array,
            collation,
            physical,
            schema: Namespace::CATALOG,
        })
    }

    /// The rows of an enum and of its array type.
    pub(super) fn of_enum(
        kind: &Enum,
        schema: Namespace,
        name: String,
    ) -> impl Iterator<Item = Self> + use<> {
        let ([oid, array], sql_name) = (enums::oids(kind), quote_ident(&name).into());
        let row = Self {
            oid,
            name,
            sql_name,
            category: 'E',
            element: 0,
            array,
            collation: 0,
            physical: ENUM,
            schema,
        };
        row.array_row().into_iter().chain([row])
    }

    /// Its schema.
    #[must_use]
    pub fn schema(&self) -> Namespace {
        self.schema
    }

    fn is_visible(&self, context: &Context) -> bool {
        Namespace::path(context).any(|schema| schema == self.schema())
    }

    /// The shortest name that finds it.
    pub(super) fn shown(&self, context: &Context) -> String {
        if self.is_visible(context) { self.sql_name.clone() } else { self.schema.qualify(&self.sql_name) }
    }

    fn array_row(&self) -> Option<Self> {
        (self.array != 0).then(|| Self {
            oid: self.array,
            name: format!("_{}", self.name),
            sql_name: format!("{}[]", self.sql_name),
            category: if self.category == 'P' { 'P' } else { 'A' },
            element: self.oid,
            array: 0,
            collation: self.collation,
            physical: physical(-1, if self.physical.alignment == 'd' { 'd' } else { 'i' }, 'x', ARRAY_INPUT),
            schema: self.schema,
        })
    }
}

static ROWS: LazyLock<BTreeMap<u32, TypeRow>> = LazyLock::new(|| {
    let real = TYPES.iter().map(|it| TypeRow::new(it.oid, it.array_oid, it.name, it.sql_name, it.category));
    let pseudo = PSEUDO
        .iter()
        .map(|(_, oid, array, name)| TypeRow::new(*oid, *array, name.trim_matches('"'), name, 'P'));
    let rows = real.chain(pseudo).flatten().flat_map(|row| row.array_row().into_iter().chain([row]));
    rows.map(|row| (row.oid, row)).collect()
});

/// All types, with arrays and pseudo-types.
pub fn all() -> impl Iterator<Item = &'static TypeRow> {
    ROWS.values()
}

/// The type that has this OID.
#[must_use]
pub fn of_oid(oid: u32) -> Option<&'static TypeRow> {
    ROWS.get(&oid)
}

/// The same, including enums.
pub(super) fn look_up(oid: u32, context: &Context) -> Result<Option<&TypeRow>> {
    Ok(if enums::element_oid(oid).is_some() {
        context.catalog.loaded()?.types.get(&oid)
    } else {
        of_oid(oid)
    })
}

/// The type of a parameter or a result. None if Ebla lacks it.
pub(super) fn of_pattern(pattern: &Pattern) -> Option<&'static TypeRow> {
    match pattern {
        Pattern::Exact(kind) => of_oid(oid_of(kind)),
        _ => of_oid(PSEUDO.iter().find(|pseudo| pseudo.0 == *pattern)?.1),
    }
}

pub(super) fn find(source: &str, context: &Context) -> Result<u32> {
    if let Ok((None | Some(Namespace::CATALOG), name)) = names::qualified(source, context)
        && let Some(pseudo) = all().find(|row| row.category == 'P' && row.name == name)
    {
        return Ok(pseudo.oid);
    }
    let parse =
        context.catalog.parse_type.ok_or_else(|| Error::unsupported("a lookup of a type in this place"))?;
    Ok(oid_of(&parse(source, &context.catalog)?))
}

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("format_type(oid, int4) text", format_type).called_on_null(),
        Function::scalar("pg_type_is_visible(oid) bool", |call| {
            let row = look_up(call.oid(0)?, call.context)?;
            Ok(row.map_or(Datum::Null, |row| Datum::Boolean(row.is_visible(call.context))))
        }),
    ]
}

fn format_type(call: &Call<'_>) -> Result<Value> {
    let Ok(oid) = call.oid(0) else { return Ok(Datum::Null) };
    let Some(row) = look_up(oid, call.context)? else {
        return refuse_built_in(oid).map(|()| text(if oid == 0 { NO_OBJECT } else { "???" }));
    };
    let mut name = row.shown(call.context);
    let (Some(kind), Ok(Ok(modifier))) = (type_of_oid(oid), call.integer(1).map(i32::try_from)) else {
        return Ok(text(name));
    };
    match (kind.element(), modifier) {
        // `character` alone would mean a length of 1.
        (Type::Char, ..0) => name = name.replace("character", "bpchar"),
        (_, ..0)
        | (Type::Char | Type::Varchar, ..=MODIFIER_HEADER)
        | (Type::Numeric, ..MODIFIER_HEADER)
        | (Type::Boolean | Type::Smallint | Type::Integer | Type::Bigint | Type::Real | Type::Double, _) => {}
        _ => {
            let place = name.find(" with").or_else(|| name.find('[')).unwrap_or(name.len());
            name.insert_str(place, &kind.modifier_text(modifier));
        }
    }
    Ok(text(name))
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_type_has_a_row() {
        for entry in super::TYPES {
            assert!(super::of_oid(entry.oid).is_some(), "{}", entry.name);
        }
    }
}
