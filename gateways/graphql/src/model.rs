//! Tables and views as types, and foreign keys as fields. Names do not depend on the caller.

use crate::names::{Scope, lowered, spelled};
use crate::sdl::{SUFFIXES, reserved_types};
use crate::{Result, bad_request};
use ebla_schema::{Column, Enum, State, Type};
use ebla_sql::Outline;
use std::collections::{BTreeSet, HashMap};

pub(crate) const NODE_ID: &str = "nodeId";

/// The key of a table without key columns.
pub(crate) const KEY: &str = "_key";

/// The GraphQL type of each enum, by its name in SQL.
pub(crate) type EnumNames = HashMap<String, String>;

pub(crate) struct Model {
    pub entities: Vec<Entity>,
    pub enums: EnumNames,
    /// The entity of each type that is derived from one.
    by_type: HashMap<String, usize>,
}

/// A table or a view.
pub(crate) struct Entity {
    pub outline: Outline,
    /// That of its type.
    pub name: String,
    /// With the names of their fields.
    pub columns: Vec<(String, Column)>,
    /// Those of its primary key. A view has none.
    pub key: Vec<(String, Column)>,
    pub relations: Vec<Relation>,
}

/// One direction of a foreign key.
#[derive(Clone)]
pub(crate) struct Relation {
    pub name: String,
    /// Its place among the entities.
    pub target: usize,
    pub columns: Vec<String>,
    pub target_columns: Vec<String>,
    pub is_collection: bool,
}

impl Model {
    pub(crate) fn new(mut outlines: Vec<Outline>) -> Self {
        outlines.retain(|it| it.schema.is_some() || !it.columns.is_empty());
        // Of two names that collide, the plainer one stays.
        outlines.sort_by_cached_key(|Outline { name, .. }| {
            (spelled(name) != *name, name.len(), lowered(name) != *name, name.clone())
        });
        let mut types = Scope(reserved_types());
        let claimed = |name: &str| types_of(name).chain([format!("Query.{}", lowered(name))]).collect();
        let mut entities: Vec<_> = outlines
            .into_iter()
            .map(|it| Entity::new(types.claim_with(spelled(&it.name), claimed), it))
            .collect();
        entities.sort_by(|a, b| a.name.cmp(&b.name));
        let relations = relations(&entities);
        entities.iter_mut().zip(relations).for_each(|(entity, relations)| entity.add_relations(&relations));
        // Enums come last, so that they take no name from a table.
        let enums: BTreeSet<_> = entities.iter().flat_map(Entity::enums).map(Enum::name).collect();
        let with_filter =
            |name: &str| vec![name.to_owned(), format!("{name}Filter"), format!("{name}ListFilter")];
        let enums =
            enums.into_iter().map(|it| (it.to_owned(), types.claim_with(spelled(it), with_filter))).collect();
        let by_type =
            entities.iter().enumerate().flat_map(|(at, it)| types_of(&it.name).map(move |name| (name, at)));
        Self { by_type: by_type.collect(), entities, enums }
    }

    pub(crate) fn of_type(&self, name: &str) -> Option<&Entity> {
        self.by_type.get(name).map(|at| &self.entities[*at])
    }
}

fn types_of(name: &str) -> impl Iterator<Item = String> {
    SUFFIXES.iter().map(move |suffix| format!("{name}{suffix}"))
}

/// Those of each entity, with the suffix that tells them apart.
fn relations(entities: &[Entity]) -> Vec<Vec<(Relation, String)>> {
    let places: HashMap<_, _> = entities.iter().enumerate().map(|(at, it)| (&it.outline.name, at)).collect();
    let mut all = vec![Vec::new(); entities.len()];
    for (child, entity) in entities.iter().enumerate() {
        for key in &entity.outline.foreign_keys {
            let Some(&parent) = places.get(&key.parent) else { continue };
            let suffix = spelled(&format!("by_{}", key.columns.join("_")));
            for (source, target, columns, target_columns, is_collection) in [
                (child, parent, &key.columns, &key.parent_columns, false),
                (parent, child, &key.parent_columns, &key.columns, !key.is_unique),
            ] {
                let name = match &columns[..] {
                    _ if is_collection => format!("{}Collection", entities[target].name),
                    [only]
                        if let Some(stem) = only.strip_suffix("Id")
                            && !stem.is_empty() =>
                    {
                        spelled(stem)
                    }
                    _ => entities[target].name.clone(),
                };
                let (name, columns, target_columns) =
                    (lowered(&name), columns.clone(), target_columns.clone());
                all[source].push((
                    Relation { name, target, columns, target_columns, is_collection },
                    suffix.clone(),
                ));
            }
        }
    }
    all
}

impl Entity {
    fn new(name: String, outline: Outline) -> Self {
        let (schema, mut columns) = (outline.schema.as_deref(), outline.columns.clone());
        let mut key: Vec<_> = schema
            .and_then(|it| it.key())
            .iter()
            .flat_map(|it| &it.columns)
            .map(|it| &it.column.name[..])
            .collect();
        // SQL reads a field that does not fit as NULL.
        let all_fit = schema.is_some_and(|it| it.state == State::Valid);
        columns
            .iter_mut()
            .for_each(|it| it.not_null = all_fit && (it.not_null || key.contains(&&it.name[..])));
        if schema.is_some() && key.is_empty() {
            columns.retain(|it| it.name != KEY);
            columns.push(Column::new(KEY, Type::Text));
            key.push(KEY);
        }
        let mut fields = Scope([NODE_ID.to_owned()].into());
        let columns: Vec<_> = columns.into_iter().map(|it| (fields.claim(spelled(&it.name)), it)).collect();
        let key =
            key.iter().filter_map(|name| columns.iter().find(|(_, it)| it.name == *name)).cloned().collect();
        Self { outline, name, columns, key, relations: Vec::new() }
    }

    /// The first relation of a name keeps it. All that share a name also get one with their suffix.
    fn add_relations(&mut self, relations: &[(Relation, String)]) {
        let mut fields =
            Scope(self.columns.iter().map(|(name, _)| name.clone()).chain([NODE_ID.to_owned()]).collect());
        for (relation, suffix) in relations {
            let is_free = fields.0.insert(relation.name.clone());
            self.relations.extend(is_free.then(|| relation.clone()));
            if !is_free || relations.iter().filter(|(it, _)| it.name == relation.name).count() > 1 {
                self.relations.push(Relation {
                    name: fields.claim(format!("{}_{suffix}", relation.name)),
                    ..relation.clone()
                });
            }
        }
    }

    /// Those of its columns.
    pub(crate) fn enums(&self) -> impl Iterator<Item = &Enum> {
        self.columns.iter().filter_map(|(_, it)| it.kind.enumeration())
    }

    pub(crate) fn is_table(&self) -> bool {
        self.outline.schema.is_some()
    }

    pub(crate) fn column(&self, field: &str) -> Result<&Column> {
        let found = self.columns.iter().find(|(name, _)| name == field).map(|(_, column)| column);
        found.ok_or_else(|| bad_request(format!("{} has no column {field}: see its type", self.name)))
    }

    pub(crate) fn relation(&self, field: &str) -> Option<&Relation> {
        self.relations.iter().find(|it| it.name == field)
    }
}
