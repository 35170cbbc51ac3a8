//! The rows about columns.

use super::constraints::AllRules;
use super::facts::{Facts, facts};
use ebla_pgtypes::containers::dimension_count;
use ebla_pgtypes::objects::relations::{Attribute, Kind, Relation, Relations};
use ebla_pgtypes::objects::types::{self, MODIFIER_HEADER, TypeRow};
use ebla_pgtypes::types::column_oid;
use ebla_schema::{Column, Type};

/// The digits of a second, unless a modifier has fewer.
const SECOND_DIGITS: i64 = 6;
/// The longest character of UTF-8.
const CHARACTER_BYTES: i64 = 4;
/// What PostgreSQL reports for a string of any length.
const STRING_BYTES: i64 = 1 << 30;
/// The part of a modifier that holds a scale, or the precision of an interval.
const LOW_HALF: i64 = 0xffff;

/// The columns with their numbers and types.
pub(super) fn typed<'a>(
    relation: &'a Relation,
    all: &'a Relations,
) -> impl Iterator<Item = (usize, &'a Column, &'a TypeRow)> {
    let row = |oid| all.types.get(&oid).or(types::of_oid(oid));
    (1..)
        .zip(&relation.columns)
        .filter_map(move |(number, column)| Some((number, column, row(column_oid(column))?)))
}

/// The OID of a collation that a column or a key of an index names.
pub(super) fn collation_oid(name: &str) -> u32 {
    match name {
        "C" => types::C_COLLATION,
        "POSIX" => types::POSIX_COLLATION,
        _ => types::DEFAULT_COLLATION,
    }
}

/// That of a column of a table or an index, unless it has the one of its type.
pub(super) fn collation(relation: &Relation, number: usize, all: &Relations) -> Option<u32> {
    let of_table = |key| Some(all.attributes.get(&key)?.collation.as_ref()?.0);
    let Some(index) = relation.index() else { return of_table((relation.oid, number)) };
    let own =
        index.items.get(number - 1)?.1.strip_prefix(" COLLATE \"").and_then(|rest| rest.split('"').next());
    own.map(collation_oid).or_else(|| of_table((index.table, index.key[number - 1])))
}

fn modifier(column: &Column) -> i64 {
    column.modifier.map_or(types::decimal_modifier(&column.kind), i64::from)
}

fn is_table(relation: &Relation) -> bool {
    matches!(relation.kind, Kind::Table { .. })
}

/// The rows of `pg_attribute`.
pub(super) fn attributes<'a>(relation: &'a Relation, all: &'a Relations) -> impl Iterator<Item = Facts> {
    typed(relation, all).map(|(number, column, kind)| {
        let Attribute { default, is_always, is_generated, .. } = all.attributes.get(&(relation.oid, number)).cloned().unwrap_or_default();
        facts! {
            attrelid: relation.oid, attname: column.name, attnum: number, atttypid: kind.oid,
            atttypmod: modifier(column), attnotnull: column.not_null && is_table(relation),
            attndims: if kind.category == 'A' && is_table(relation) { dimension_count(&column.kind) } else { 0 },
            attcollation: collation(relation, number, all).unwrap_or(kind.collation),
            atthasdef: default.is_some(), attgenerated: if is_generated { "s" } else { "" },
            attidentity: is_always.map_or("", |is_always| if is_always { "a" } else { "d" }),
            attlen: kind.physical.length, attbyval: kind.physical.is_by_value(), attalign: kind.physical.alignment,
            attstorage: kind.physical.storage, attstattarget: -1, attislocal: true,
        }
    })
}

/// The name of a type in `information_schema`.
pub(super) fn standard_type(kind: &TypeRow) -> &str {
    match kind.category {
        'A' => "ARRAY",
        'E' => "USER-DEFINED",
        _ => &kind.sql_name,
    }
}

/// The rows of `information_schema.columns`.
pub(super) fn standard<'a>(
    relation: &'a Relation,
    all: &'a Relations,
    rules: &'a AllRules,
) -> impl Iterator<Item = Facts> {
    typed(relation, all).map(|(number, column, kind)| {
        let Attribute { default, is_always, is_generated, sequence, collation, .. } = all.attributes.get(&(relation.oid, number)).cloned().unwrap_or_default();
        let sequence = is_always.and(sequence).and_then(|oid| rules.get(&oid)?.sequence.as_ref());
        let identity = sequence.map(|it| facts! {
            identity_start: it.start.to_string(), identity_increment: it.increment.to_string(),
            identity_minimum: it.min.to_string(), identity_maximum: it.max.to_string(), identity_cycle: it.cycles,
        });
        sizes(column).and(identity.unwrap_or_default()).and(facts! {
            table_schema: relation.schema.name, table_name: relation.name,
            column_name: column.name, ordinal_position: number, dtd_identifier: number.to_string(),
            data_type: standard_type(kind),
            collation_schema: collation.as_ref().map(|_| "pg_catalog"), collation_name: collation.map(|(_, name)| name),
            udt_schema: kind.schema().name, udt_name: kind.name,
            is_nullable: !(column.not_null && is_table(relation)), is_updatable: is_table(relation),
            is_self_referencing: false, is_identity: is_always.is_some(),
            identity_generation: is_always.map(|is_always| if is_always { "ALWAYS" } else { "BY DEFAULT" }),
            is_generated: if is_generated { "ALWAYS" } else { "NEVER" },
            column_default: default.as_ref().filter(|_| !is_generated), generation_expression: default.filter(|_| is_generated),
        })
    })
}

/// The length, precision and scale of a column's type.
pub(super) fn sizes(column: &Column) -> Facts {
    let modifier = Some(modifier(column)).filter(|modifier| *modifier >= 0);
    let size = modifier.map(|modifier| modifier - i64::from(MODIFIER_HEADER));
    let binary = |bits: u32, scale: Option<u32>| {
        facts! { numeric_precision: bits, numeric_precision_radix: 2, numeric_scale: scale }
    };
    match column.kind {
        Type::Smallint => binary(i16::BITS, Some(0)),
        Type::Integer => binary(i32::BITS, Some(0)),
        Type::Bigint => binary(i64::BITS, Some(0)),
        Type::Real => binary(f32::MANTISSA_DIGITS, None),
        Type::Double => binary(f64::MANTISSA_DIGITS, None),
        Type::Numeric | Type::Decimal(..) => facts! {
            numeric_precision: size.map(|size| size >> u16::BITS), numeric_precision_radix: 10,
            numeric_scale: size.map(|size| size & LOW_HALF),
        },
        Type::Text | Type::Varchar | Type::Char => facts! {
            character_maximum_length: size,
            character_octet_length: size.map_or(STRING_BYTES, |size| size * CHARACTER_BYTES),
        },
        Type::Date => facts! { datetime_precision: 0 },
        Type::Time | Type::Timestamp | Type::Timestamptz => {
            facts! { datetime_precision: modifier.unwrap_or(SECOND_DIGITS) }
        }
        Type::Interval => {
            let fields = column.modifier.map(|modifier| column.kind.modifier_text(modifier).to_uppercase());
            facts! {
                datetime_precision: modifier.map_or(SECOND_DIGITS, |it| (it & LOW_HALF).min(SECOND_DIGITS)),
                interval_type: fields.as_ref().and_then(|fields| fields.strip_prefix(' ')),
            }
        }
        _ => facts! {},
    }
}
