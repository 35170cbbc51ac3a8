//! Which changes of a schema are compatible, and which of them need a check of the rows.

use crate::column::{Fields, Type};
use crate::schema::{Schema, State};
use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};
use std::collections::BTreeSet;

/// Makes `new` the successor of `old`. Tells whether a row that fits `old` may not fit `new`.
pub(crate) fn evolve(old: &Schema, new: &mut Schema) -> Result<bool, String> {
    // Names may change with those of protobuf fields, so only the rest of the patterns is compared.
    let key = |schema: &Schema| {
        schema.key().map(|key| {
            key.columns.iter().fold(key.text.clone(), |text, part| {
                let name = &part.column.name;
                let field =
                    schema.protobuf.as_ref().and_then(|protobuf| protobuf.message.get_field_by_name(name));
                let same = field.map_or_else(|| name.clone(), |field| field.number().to_string());
                text.replacen(&format!("{{{name}"), &format!("<{same} {}", part.column.kind), 1)
            })
        })
    };
    let mut change = Change {
        was_open: old.is_open,
        needs_check: old.state != State::Valid || (old.is_open && !new.is_open),
    };
    match (&old.protobuf, &mut new.protobuf) {
        (None, None) => change.fields(&old.fields, &mut new.fields)?,
        (Some(old), Some(new)) => new.removed = change.messages(&old.message, &new.message, &old.removed)?,
        (None, Some(_)) | (Some(_), None) => {
            return Err("values cannot change between JSON and protobuf".to_owned());
        }
    }
    if key(old) != key(new) {
        return Err(format!(
            "the key pattern cannot change from {}",
            old.key().map_or("none", |key| &key.text)
        ));
    }
    (new.version, new.state, new.revision) = (old.version, old.state, old.revision);
    new.is_from_sql = old.is_from_sql;
    new.version += u64::from(new.definition() != old.definition());
    Ok(change.needs_check)
}

impl Schema {
    /// Makes it the next version of `old`, for a caller that checks the rows itself. Unless those `are_rewritten`, they
    /// keep the fields that it lacks.
    #[doc(hidden)]
    pub fn succeed(&mut self, old: &Self, are_rewritten: bool) {
        (self.version, self.is_open, self.state, self.revision) =
            (old.version, old.is_open, old.state, old.revision);
        let gone =
            old.fields.iter().map(|column| &column.name).filter(|name| self.fields.place(name).is_none());
        self.fields.removed = gone.chain(&old.fields.removed).filter(|_| !are_rewritten).cloned().collect();
        self.is_from_sql = old.is_from_sql;
        self.version += u64::from(self.definition() != old.definition());
    }
}

struct Change {
    was_open: bool,
    needs_check: bool,
}

type Removed = BTreeSet<(String, u32)>;

impl Change {
    fn fields(&mut self, old: &Fields, new: &mut Fields) -> Result<(), String> {
        let gone = old.iter().map(|column| &column.name).filter(|name| new.place(name).is_none());
        new.removed = gone.chain(&old.removed).cloned().collect();
        for column in &mut new.columns {
            let name = &column.name;
            match old.place(name).map(|place| &old[place]) {
                Some(before) => {
                    self.needs_check |= column.not_null && !before.not_null;
                    self.kind(name, &before.kind, &mut column.kind)?;
                    let [was, is] = [before.modifier, column.modifier].map(|limit| limit.unwrap_or(i32::MAX));
                    if was != is && *column.kind.element() != Type::Varchar {
                        let (old, new) = (before.declared_type(), column.declared_type());
                        return Err(format!("field {name:?} cannot change from {old} to {new}"));
                    }
                    self.needs_check |= is < was;
                }
                None if old.removed.contains(name) => {
                    return Err(format!("the name {name:?} is reserved, because a removed field had it"));
                }
                None => self.needs_check |= column.not_null || self.was_open,
            }
        }
        Ok(())
    }

    fn kind(&mut self, name: &str, old: &Type, new: &mut Type) -> Result<(), String> {
        match (old, new) {
            (Type::Struct(old), Type::Struct(new)) => self.fields(old, new),
            (Type::Array(old), Type::Array(new)) => self.kind(name, old, new),
            (old, new) if old == new => Ok(()),
            (old, new) => Err(format!("field {name:?} cannot change from {old} to {new}")),
        }
    }

    /// Compares two message types and all that they contain. Gives the reserved numbers of the new ones.
    fn messages(
        &mut self,
        old: &MessageDescriptor,
        new: &MessageDescriptor,
        before: &Removed,
    ) -> Result<Removed, String> {
        let (mut pairs, mut seen, mut removed) =
            (vec![(old.clone(), new.clone())], BTreeSet::new(), Removed::new());
        while let Some((old, new)) = pairs.pop() {
            if !seen.insert((old.full_name().to_owned(), new.full_name().to_owned())) {
                continue;
            }
            let reserved =
                before.iter().filter(|(message, _)| message == old.full_name()).map(|(_, number)| *number);
            let gone =
                old.fields().map(|field| field.number()).filter(|number| new.get_field(*number).is_none());
            for number in reserved.chain(gone) {
                if let Some(field) = new.get_field(number) {
                    return Err(format!(
                        "field {:?} reuses the number {number}, which a removed field had",
                        field.name()
                    ));
                }
                removed.insert((new.full_name().to_owned(), number));
            }
            for field in new.fields() {
                if old.get_field_by_name(field.name()).is_some_and(|named| named.number() != field.number()) {
                    return Err(format!("field {:?} cannot change its number", field.name()));
                }
                match old.get_field(field.number()) {
                    Some(former) => pairs.extend(self.field(&former, &field)?),
                    None => self.needs_check |= is_required(&field) || self.was_open,
                }
            }
        }
        Ok(removed)
    }

    /// Gives the message types of the two fields, if they have any.
    fn field(
        &mut self,
        old: &FieldDescriptor,
        new: &FieldDescriptor,
    ) -> Result<Option<(MessageDescriptor, MessageDescriptor)>, String> {
        self.needs_check |= is_required(new) && !is_required(old);
        let form = |field: &FieldDescriptor| (field.is_list(), field.is_map(), field.is_group());
        let is_own = |message: &MessageDescriptor| !message.full_name().starts_with("google.");
        let excludes = |other: FieldDescriptor| {
            let other = old.parent_message().get_field(other.number()).filter(|other| other != old);
            other.is_some_and(|other| {
                old.containing_oneof().is_none() || other.containing_oneof() != old.containing_oneof()
            })
        };
        if new.containing_oneof().is_some_and(|oneof| oneof.fields().any(excludes)) {
            return Err(format!("field {:?} cannot join another existing field in a oneof", new.name()));
        }
        match (old.kind(), new.kind()) {
            _ if form(old) != form(new) => {
                Err(format!("field {:?} cannot change between single, repeated and map", new.name()))
            }
            (Kind::Message(from), Kind::Message(to))
                if from.full_name() == to.full_name() || (is_own(&from) && is_own(&to)) =>
            {
                Ok(Some((from, to)))
            }
            (Kind::Enum(from), Kind::Enum(to)) => {
                for value in from.values() {
                    if to
                        .get_value_by_name(value.name())
                        .is_some_and(|named| named.number() != value.number())
                    {
                        return Err(format!("the enum value {:?} cannot change its number", value.name()));
                    }
                }
                self.needs_check |= from.values().any(|value| to.get_value(value.number()).is_none());
                Ok(None)
            }
            (from, to) if from == to => Ok(None),
            (from, to) => Err(format!("field {:?} cannot change from {from:?} to {to:?}", new.name())),
        }
    }
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}
