//! Protobuf fields that a migration copies byte for byte.

use crate::record::next_record;
use crate::schema::Schema;
use prost::encoding::{decode_key, encode_key};
use prost_reflect::Kind;
use std::collections::HashSet;

impl Schema {
    /// The numbers of a field here and in `new`, if both declare it with the same message.
    #[must_use]
    pub fn same_message(&self, new: &Self, name: &str) -> Option<(u32, u32)> {
        let (old, new) = (self.descriptor(name)?, new.descriptor(name)?);
        let is_plain = old.kind().as_message().is_some()
            && !old.is_group()
            && !new.is_group()
            && new.containing_oneof().is_none_or(|oneof| oneof.fields().len() == 1);
        (is_plain && old.is_list() == new.is_list() && is_same(old.kind(), new.kind(), &mut HashSet::new()))
            .then(|| (old.number(), new.number()))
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
pub fn copy_field(mut message: &[u8], (old, new): (u32, u32), target: &mut Vec<u8>) {
    while let Some(mut record) = next_record(&mut message).map(|record| record.whole) {
        if let Some((_, wire_type)) = decode_key(&mut record).ok().filter(|(number, _)| *number == old) {
            encode_key(new, wire_type, target);
            target.extend(record);
        }
    }
}
