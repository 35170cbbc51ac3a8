//! The columns that feeds use. A change of one would make an index or a view disagree with its table.

use crate::column::{Column, Fields, Type};
use crate::schema::{Schema, State};
use ebla_client::{Error, Reason, v1};
use ebla_kernel::definition::{FEED, READ_ONLY, TABLE};
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind};
use serde::Deserialize;
use std::collections::HashSet;

/// Kind and name of the definition in which SQL keeps what it knows of a table beyond its schema.
#[doc(hidden)]
pub const RULES: &str = "sql";

/// What this crate reads of the definition of a feed.
#[derive(Default, Deserialize)]
struct Uses {
    sink: String,
    /// Another name in a restored copy.
    table: String,
    fields: Vec<String>,
    #[serde(default)]
    paths: Vec<String>,
}

impl Schema {
    /// Whether a column, or a field below it such as `a.b`, is a protobuf enum.
    #[must_use]
    pub fn is_enum(&self, path: &str) -> bool {
        self.descriptor(path).is_some_and(|field| field.kind().as_enum().is_some())
    }

    pub(crate) fn descriptor(&self, path: &str) -> Option<FieldDescriptor> {
        let mut names = path.split('.');
        let first = self.protobuf.as_ref()?.message.get_field_by_name(names.next()?)?;
        names.try_fold(first, |field, name| field.kind().as_message()?.get_field_by_name(name))
    }

    /// Whether `new` reads this column or field of every row as it does.
    fn reads_same(&self, new: &Self, name: &str) -> bool {
        let [was, is] =
            [self, new].map(|schema| find(&schema.fields, name).map(|it| (&it.kind, it.modifier)));
        let (Some(old), Some(new)) = (self.descriptor(name), new.descriptor(name)) else { return was == is };
        was == is && self.decodes_same(&old, &new, &mut HashSet::new())
    }

    fn decodes_same(
        &self,
        old: &FieldDescriptor,
        new: &FieldDescriptor,
        seen: &mut HashSet<[String; 2]>,
    ) -> bool {
        // A row with an unknown number would read differently once the number has a name.
        let may_grow = !self.is_open && self.state == State::Valid;
        let is_kept = |was: usize, is: usize| was == is || may_grow;
        // The last member of a oneof clears the others.
        let [rivals, new_rivals] = [old, new].map(|field| match field.containing_oneof() {
            Some(oneof) => oneof.fields().map(|member| member.number()).collect(),
            None => HashSet::from([field.number()]),
        });
        old.number() == new.number()
            // An absent field is NULL with presence, and has its default value without.
            && old.supports_presence() == new.supports_presence()
            && rivals.is_subset(&new_rivals)
            && is_kept(rivals.len(), new_rivals.len())
            && match (old.kind(), new.kind()) {
                (Kind::Enum(old), Kind::Enum(new)) => {
                    let name = |of: &EnumDescriptor, number| of.get_value(number).map(|value| value.name().to_owned());
                    old.values().all(|value| name(&old, value.number()) == name(&new, value.number()))
                        && (may_grow || new.values().all(|value| old.get_value(value.number()).is_some()))
                }
                (Kind::Message(old), Kind::Message(new)) if seen.insert([&old, &new].map(|it| it.full_name().to_owned())) => {
                    is_kept(old.fields().len(), new.fields().len()) && old.fields().all(|field| {
                        new.get_field_by_name(field.name())
                            .is_some_and(|kept| self.decodes_same(&field, &kept, seen))
                    })
                }
                _ => true,
            }
    }
}

/// A column, or a field below it such as `a.b`.
fn find<'a>(fields: &'a Fields, path: &str) -> Option<&'a Column> {
    fields.place(path).map(|place| &fields[place]).or_else(|| {
        let (name, rest) = path.split_once('.')?;
        let Type::Struct(inner) = fields[fields.place(name)?].kind.element() else { return None };
        find(inner, rest)
    })
}

/// Refuses a change from `old` to `new` that concerns a feed of the table.
pub(crate) fn check(table: &v1::Table, old: Option<&Schema>, new: Option<&Schema>) -> Result<(), Error> {
    let migrated = || {
        Error::new(
            Reason::SchemaConflict,
            "a migration uses this schema: see `ebla schema migrate --finish` and `--cancel`",
        )
    };
    if table.definitions.iter().any(|definition| (&*definition.kind, &*definition.name) == (TABLE, READ_ONLY))
    {
        return Err(migrated());
    }
    let keeps = |name: &str| old.zip(new).is_some_and(|(old, new)| old.reads_same(new, name));
    if table.definitions.iter().any(|definition| definition.kind == RULES)
        && old.is_none_or(|old| !old.fields.iter().all(|column| keeps(&column.name)))
    {
        let hint =
            "the table has defaults, constraints or comments of SQL: change its columns with ALTER TABLE";
        return Err(Error::new(Reason::SchemaConflict, hint));
    }
    for feed in table.definitions.iter().filter(|definition| definition.kind == FEED) {
        let Uses { sink, table: original, fields, paths } =
            serde_json::from_slice(&feed.content).unwrap_or_default();
        match sink.as_str() {
            "migration" if original == table.name => return Err(migrated()),
            "migration" => continue,
            _ => {}
        }
        let keeps_paths = |column: &str| {
            let is_within = |path: &&String| {
                path.strip_prefix(column).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            };
            let mut read = paths.iter().filter(is_within).peekable();
            read.peek().is_some()
                && read.all(|path| old.is_some_and(|old| find(&old.fields, path).is_some()) && keeps(path))
        };
        if let Some(field) = fields.iter().find(|name| !keeps(name) && !keeps_paths(name)) {
            let name = format!("{}{}", if feed.name.starts_with('.') { &table.name } else { "" }, feed.name);
            let hint = format!("the feed {name:?} uses the column {field:?}: drop that index or view first");
            return Err(Error::new(Reason::SchemaConflict, hint));
        }
    }
    Ok(())
}
