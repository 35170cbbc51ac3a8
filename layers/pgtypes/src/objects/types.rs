//! What `pg_type` shows, and the names of types with their modifiers.

use super::names::{self, Namespace};
use super::relations::Relation;
use super::values::NO_OBJECT;
use super::{generated, refuse_built_in, routines, text};
use crate::strings::quote_ident;
use crate::types::{oid_of, type_of_oid};
use crate::{Call, Context, Error, Function, Pattern, Result, Value, enums};
use ebla_schema::{Datum, Enum, Type};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The OID of the database's collation.
pub const DEFAULT_COLLATION: u32 = 100;
/// The OID of the collation "C".
pub const C_COLLATION: u32 = 950;
/// The OID of the collation "POSIX".
pub const POSIX_COLLATION: u32 = 951;
/// The collations, which all sort by bytes.
pub const COLLATIONS: [(u32, &str); 3] =
    [(DEFAULT_COLLATION, "default"), (C_COLLATION, "C"), (POSIX_COLLATION, "POSIX")];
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
    /// The OIDs of `typinput`, `typoutput`, `typreceive`, `typsend`, `typmodin`, `typmodout`, `typanalyze` and `typsubscript`.
    pub functions: [u32; 8],
}

impl Physical {
    /// `typbyval`: whether a value fits a machine word.
    #[must_use]
    pub fn is_by_value(&self) -> bool {
        matches!(self.length, 1 | 2 | 4 | 8)
    }
}

/// The OIDs of `record` and its array type.
const RECORD: [u32; 2] = [2249, 2287];

/// The pseudo-types of signatures.
static PSEUDO: [(Pattern, u32); 8] = [
    (Pattern::Record, RECORD[0]),
    (Pattern::Any, 2276),
    (Pattern::Array, 2277),
    (Pattern::Element, 2283),
    (Pattern::NonArray, 2776),
    (Pattern::Enum, 3500),
    (Pattern::Compatible, 5077),
    (Pattern::CompatibleArray, 5078),
];

static ENUM: LazyLock<Physical> = LazyLock::new(|| {
    let names = ["enum_in", "enum_out", "enum_recv", "enum_send", "", "", "", ""];
    Physical { length: 4, alignment: 'i', storage: 'p', functions: names.map(routines::support_oid) }
});

/// A row of `pg_type`. An OID is 0 where there is no such object.
#[derive(Clone, Debug)]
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
    /// The OID of the relation whose rows it or its elements are.
    pub relation: Option<u32>,
    schema: Namespace,
}

impl TypeRow {
    fn read(fields: [&str; 11]) -> Option<Self> {
        let [oid, name, sql_name, category, element, array, collation, length, alignment, storage, functions] =
            fields;
        let physical = Physical {
            length: length.parse().ok()?,
            alignment: alignment.parse().ok()?,
            storage: storage.parse().ok()?,
            functions: functions.split(' ').flat_map(str::parse).collect::<Vec<u32>>().try_into().ok()?,
        };
        Some(Self {
            oid: oid.parse().ok()?,
            name: name.into(),
            sql_name: sql_name.into(),
            category: category.parse().ok()?,
            element: element.parse().ok()?,
            array: array.parse().ok()?,
            collation: collation.parse().ok()?,
            physical,
            relation: None,
            schema: Namespace::CATALOG,
        })
    }

    /// The row type of a relation and its array type, with these OIDs.
    pub fn of_relation(relation: &Relation, [oid, array]: [u32; 2]) -> impl Iterator<Item = Self> + use<> {
        let row = Self {
            oid,
            name: relation.name.clone(),
            sql_name: quote_ident(&relation.name).into(),
            category: 'C',
            array,
            relation: Some(relation.oid),
            schema: relation.schema,
            ..ROWS[&RECORD[0]]
        };
        row.array_row().into_iter().chain([row])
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
            physical: *ENUM,
            relation: None,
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
        Namespace::path(context).any(|schema| schema == self.schema().of_names())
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
            category: 'A',
            element: self.oid,
            array: 0,
            collation: self.collation,
            physical: Physical { alignment: self.physical.alignment, ..ROWS[&RECORD[1]].physical },
            relation: self.relation,
            schema: self.schema,
        })
    }
}

static ROWS: LazyLock<BTreeMap<u32, TypeRow>> = LazyLock::new(|| {
    generated(include_str!("types.txt"), TypeRow::read).into_iter().map(|row| (row.oid, row)).collect()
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

/// The same, including enums and row types.
pub(super) fn look_up(oid: u32, context: &Context) -> Result<Option<&TypeRow>> {
    Ok(if enums::element_oid(oid).is_some() {
        context.catalog.loaded()?.types.get(&oid)
    } else {
        let all = context.catalog.relations.iter().flat_map(|all| [Some(all), all.system]);
        of_oid(oid).or_else(|| all.flatten().find_map(|it| it.types.get(&oid)))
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
    parse(source, &context.catalog)
        .map(|kind| oid_of(&kind))
        .or_else(|error| row_type(source, context).ok_or(error))
}

/// The row type of the relation that has this name, or the array type if `[]` follows.
fn row_type(source: &str, context: &Context) -> Option<u32> {
    let (all, element) = (context.catalog.relations.as_ref()?, source.trim_ascii_end().strip_suffix("[]"));
    let row = all.row_type(all.find(element.unwrap_or(source), context).ok()?)?;
    Some(if element.is_some() { row.array } else { row.oid })
}

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("format_type(oid, int4) text", format_type).called_on_null(),
        Function::scalar("oidvectortypes(oid[]) text", |call| {
            let name = |oid| crate::output(oid, &Type::Regtype, call.context);
            Ok(text(
                call.list(0)?
                    .iter()
                    .filter(|oid| !oid.is_null())
                    .map(name)
                    .collect::<Result<Vec<_>>>()?
                    .join(", "),
            ))
        }),
        // No type is a domain.
        Function::scalar("_pg_truetypid(record, record) oid", |call| field(call, "atttypid", &Type::Oid)),
        Function::scalar("_pg_truetypmod(record, record) int4", |call| {
            field(call, "atttypmod", &Type::Integer)
        }),
        Function::scalar("_pg_char_max_length(typid oid, typmod int4) int4", |call| {
            Ok(match (type_of_oid(call.oid(0)?), call.integer(1)?) {
                (Some(Type::Char | Type::Varchar), modifier @ 0..) => {
                    Datum::Integer(modifier - i64::from(MODIFIER_HEADER))
                }
                _ => Datum::Null,
            })
        }),
        Function::scalar("pg_type_is_visible(oid) bool", |call| {
            let row = look_up(call.oid(0)?, call.context)?;
            Ok(row.map_or(Datum::Null, |row| Datum::Boolean(row.is_visible(call.context))))
        }),
    ]
}

/// A field of the row of `pg_attribute` that is the first argument.
fn field(call: &Call<'_>, name: &str, kind: &Type) -> Result<Value> {
    let Some(Type::Record(fields)) = call.types.first() else { return Err(Error::mistyped()) };
    let found = fields.iter().zip(call.list(0)?).find(|(field, _)| field.name == name && field.kind == *kind);
    let wrong =
        || Error::new("42883", format!("the first argument has no {name}: give a row of pg_attribute"));
    found.map(|(_, value)| value.clone().into_owned()).ok_or_else(wrong)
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
        for entry in crate::types::TYPES {
            assert!(super::of_oid(entry.oid).is_some(), "{}", entry.name);
        }
    }
}
