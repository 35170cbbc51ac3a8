//! What a migration keeps of keys and protobuf fields.

use crate::column::Type;
use crate::key::KeyColumn;
use crate::limits::KEY_DIGITS_MAX;
use crate::record::next_record;
use crate::schema::Schema;
use prost::encoding::{decode_key, encode_key};
use prost_reflect::{DynamicMessage, Kind, ReflectMessage as _, Value};
use std::collections::HashSet;

/// The digits that `CREATE TABLE` gives an `integer` in a key.
const INTEGER_DIGITS: usize = 10;

/// What a protobuf value has beyond its columns. Each is a path such as `home.since`.
#[derive(Debug, Default)]
#[non_exhaustive]
pub(crate) struct Unread {
    /// Undeclared fields. Their paths end with their numbers.
    pub fields: Vec<String>,
    /// Timestamps with a fraction of a microsecond.
    pub nanoseconds: Vec<String>,
}

impl Schema {
    /// Its key pattern, adapted to the types that the columns have in `new`.
    #[must_use]
    pub fn key_for(&self, new: &Self) -> Option<String> {
        let text = |KeyColumn { column, suffix, digits, is_escaped, .. }: &KeyColumn| {
            let name = &column.name;
            let kind = new.fields.place(name).map_or(&column.kind, |place| &new.fields[place].kind);
            let has_64_bits = new
                .descriptor(name)
                .is_none_or(|field| matches!(field.kind(), Kind::Int64 | Kind::Sint64 | Kind::Sfixed64));
            let form = match (column.kind.basic(), kind.basic(), digits) {
                (Type::Integer, Type::Bigint, Some(INTEGER_DIGITS)) if has_64_bits => {
                    format!(":{KEY_DIGITS_MAX}")
                }
                (_, Type::Integer | Type::Bigint, Some(digits)) => format!(":{digits}"),
                (_, Type::Text, _) if *is_escaped || (digits.is_some() && suffix.starts_with('/')) => {
                    ":escaped".to_owned()
                }
                (Type::Bytea, Type::Bytea, _) if *is_escaped => ":escaped".to_owned(),
                _ => String::new(),
            };
            format!("{{{name}{form}}}{suffix}")
        };
        let key = self.key()?;
        let is_retyped = |part: &KeyColumn| {
            new.fields
                .place(&part.column.name)
                .is_some_and(|place| new.fields[place].kind.basic() != part.column.kind.basic())
        };
        Some(match key.columns.iter().any(is_retyped) {
            true => key.columns.iter().fold(key.prefix.clone(), |pattern, part| pattern + &text(part)),
            false => key.text.clone(),
        })
    }

    /// What the columns do not show of a value that fits.
    pub(crate) fn unread(&self, value: &[u8]) -> Unread {
        let mut unread = Unread::default();
        if let Some(Ok(message)) =
            self.protobuf.as_ref().map(|it| DynamicMessage::decode(it.message.clone(), value))
        {
            note_unread(&Value::Message(message), "", &mut unread);
        }
        unread
    }

    /// The numbers of a field here and in `new`, if both declare it with the same message.
    pub(crate) fn same_message(&self, new: &Self, name: &str) -> Option<(u32, u32)> {
        let (old, new) = (self.descriptor(name)?, new.descriptor(name)?);
        let is_plain = old.kind().as_message().is_some()
            && !old.is_group()
            && !new.is_group()
            && new.containing_oneof().is_none_or(|oneof| oneof.fields().len() == 1);
        (is_plain && old.is_list() == new.is_list() && is_same(old.kind(), new.kind(), &mut HashSet::new()))
            .then(|| (old.number(), new.number()))
    }
}

fn note_unread(value: &Value, prefix: &str, unread: &mut Unread) {
    match value {
        Value::List(items) => items.iter().for_each(|item| note_unread(item, prefix, unread)),
        Value::Map(entries) => entries.values().for_each(|item| note_unread(item, prefix, unread)),
        Value::Message(message) => {
            let numbers = message
                .unknown_fields()
                .map(|field| field.number())
                .chain(message.extensions().map(|(field, _)| field.number()));
            unread.fields.extend(numbers.map(|number| format!("{prefix}{number}")));
            let is_time = message.descriptor().full_name() == "google.protobuf.Timestamp";
            for (field, value) in message.fields() {
                if is_time && value.as_i32().is_some_and(|nanos| nanos % 1_000 != 0) {
                    unread.nanoseconds.push(prefix.trim_end_matches('.').to_owned());
                }
                note_unread(value, &format!("{prefix}{}.", field.name()), unread);
            }
        }
        _ => {}
    }
}

fn is_same(old: Kind, new: Kind, seen: &mut HashSet<String>) -> bool {
    match (old, new) {
        (Kind::Enum(old), Kind::Enum(new)) => old.enum_descriptor_proto() == new.enum_descriptor_proto(),
        (Kind::Message(old), Kind::Message(new)) => {
            old.descriptor_proto() == new.descriptor_proto()
                && (!seen.insert(old.full_name().to_owned())
                    || old.fields().zip(new.fields()).all(|(old, new)| is_same(old.kind(), new.kind(), seen)))
        }
        (old, new) => old == new,
    }
}

/// Appends a field of a valid message to another one, under a new number.
pub(crate) fn copy_field(mut message: &[u8], (old, new): (u32, u32), target: &mut Vec<u8>) {
    while let Some(mut record) = next_record(&mut message).map(|record| record.whole) {
        if let Some((_, wire_type)) = decode_key(&mut record).ok().filter(|(number, _)| *number == old) {
            encode_key(new, wire_type, target);
            target.extend(record);
        }
    }
}
