//! Adds the constraints, defaults and comments of tables to the relations, and gives the rows about them.

use super::facts::{Facts, Objects, facts};
use super::load::free_oid;
use super::namespaces::{named_in_literals, written};
use crate::catalog::extensions;
use crate::catalog::rules::expressions::{next_value, pretty, qualified, with_qualified_types};
use crate::catalog::rules::{Action, Constraint, Deferral, ForeignKey, Rule, Rules, Target};
use ebla_kernel::meta::QualifiedName;
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Attribute, PUBLIC_COMMENT, Relation, Relations};
use ebla_pgtypes::strings::quote_ident;
use ebla_pgtypes::types::{oid_of, sql_name};
use std::collections::BTreeMap;

/// The OIDs of `pg_class`, `pg_attrdef`, `pg_constraint` and `pg_namespace`.
pub(super) const CLASSES: u32 = 1_259;
const DEFAULTS: u32 = 2_604;
const CONSTRAINTS: u32 = 2_606;
const NAMESPACES: u32 = 2_615;

/// The rules of each table, by its OID.
pub(super) type AllRules = BTreeMap<u32, Rules>;

pub(super) fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    names.into_iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(", ")
}

fn number(table: &Relation, column: &str) -> Option<usize> {
    table.columns.iter().position(|it| it.name == column).map(|place| place + 1)
}

fn foreign_text(columns: &[String], key: &ForeignKey, schema: &str) -> String {
    let action = |event, action: Action| match action {
        Action::Nothing => String::new(),
        _ => format!(" ON {event} {}", action.text()),
    };
    format!(
        "FOREIGN KEY ({}) REFERENCES {schema}{}({}){}{}{}{}",
        list(columns),
        quote_ident(&key.parent),
        list(&key.parent_columns),
        if key.is_full { " MATCH FULL" } else { "" },
        action("UPDATE", key.actions.on_update),
        action("DELETE", key.actions.on_delete),
        ["", " DEFERRABLE", " DEFERRABLE INITIALLY DEFERRED"][key.actions.deferral as usize],
    )
}

fn key_text<'a>(keys: impl IntoIterator<Item = &'a String>, included: &[String]) -> String {
    let keys = list(keys);
    if included.is_empty() { format!("({keys})") } else { format!("({keys}) INCLUDE ({})", list(included)) }
}

/// The names of the columns of an index, without those of `INCLUDE`.
fn keys(index: &Relation) -> impl Iterator<Item = &String> {
    index.columns.iter().take(index.index().map_or(0, |it| it.items.len())).map(|column| &column.name)
}

/// As `pg_get_constraintdef` gives it.
fn text(Constraint { columns, rule, is_valid, .. }: &Constraint, qualifies: bool, is_pretty: bool) -> String {
    let text = match rule {
        Rule::Check(condition) if is_pretty => format!("CHECK ({})", pretty(condition)),
        Rule::Check(condition) if qualifies => format!("CHECK ({})", with_qualified_types(condition)),
        Rule::Check(condition) | Rule::Generated(condition) => format!("CHECK ({condition})"),
        Rule::Index(index) if index.nulls_are_equal => {
            format!("UNIQUE NULLS NOT DISTINCT {}", key_text(columns, &index.included))
        }
        Rule::Index(index) => format!("UNIQUE {}", key_text(columns, &index.included)),
        Rule::Foreign(key) => foreign_text(columns, key, if qualifies { "public." } else { "" }),
    };
    text + if *is_valid { "" } else { " NOT VALID" }
}

fn key_of(table: u32, all: &Relations) -> Option<&Relation> {
    all.get(table + 1).filter(|key| key.index().is_some_and(|index| index.is_primary))
}

/// Adds what functions such as `pg_get_constraintdef` read.
pub(super) fn add(all: &mut Relations, rules: &AllRules, qualifies: bool) {
    all.extension_comments = extensions::comments(rules.values());
    for (oid, rules) in rules {
        let Some(table) = all.get(*oid).cloned() else { continue };
        let key = key_of(*oid, all).map(|key| {
            let text = format!("PRIMARY KEY {}", key_text(keys(key), &rules.key_included));
            (key.name.clone(), [text.clone(), text], &rules.key_comment)
        });
        let texts =
            |it: &Constraint| [false, true].map(|is_pretty| written(&text(it, qualifies, is_pretty), all));
        let declared = rules.constraints.iter().filter(|it| it.is_declared());
        let declared: Vec<_> = declared.map(|it| (it.name.clone(), texts(it), &it.comment)).collect();
        for (name, texts, comment) in key.into_iter().chain(declared) {
            let own = free_oid(&format!("{} {name}", rules.table), |oid| all.constraints.contains_key(&oid));
            all.constraint_comments.extend((!comment.is_empty()).then(|| (own, comment.clone())));
            all.constraints.insert(own, (*oid, name, texts));
        }
        for (number, name) in
            [""].into_iter().chain(table.columns.iter().map(|column| &*column.name)).enumerate()
        {
            let mut attribute = all.attributes.remove(&(*oid, number)).unwrap_or_default();
            (attribute.comment, attribute.is_always) =
                (rules.comments.get(name).cloned(), rules.identities.get(name).copied());
            attribute.collation =
                rules.collations.get(name).map(|it| (super::columns::collation_oid(it), it.clone()));
            let generation = rules.generations().find(|(column, _)| *column == name).map(|(_, text)| text);
            attribute.is_generated = generation.is_some();
            let default = rules.defaults.get(name).filter(|_| attribute.is_always.is_none()).or(generation);
            attribute.default = default
                .map(|text| if qualifies { qualified(&with_qualified_types(text)) } else { text.clone() })
                .map(|text| written(&text, all));
            all.attributes.insert((*oid, number), attribute);
        }
        if let Some((owner, column)) = rules.sequence.as_ref().and_then(|sequence| sequence.owner.as_ref())
            && let Some(key) = all.stored(owner).and_then(|owner| Some((owner.oid, number(owner, column)?)))
        {
            all.attributes.entry(key).or_default().sequence = Some(*oid);
        }
    }
}

/// A constraint with all that rows say of it.
struct Described<'a> {
    oid: u32,
    name: &'a str,
    table: &'a Relation,
    /// None for a primary key.
    own: Option<&'a Constraint>,
    columns: Vec<&'a str>,
    parent: Option<(&'a Relation, &'a ForeignKey)>,
    /// Its own, or the one that it refers to.
    index: Option<&'a Relation>,
    /// That of a check.
    condition: Option<String>,
}

fn described<'a>(all: &'a Relations, rules: &'a AllRules) -> impl Iterator<Item = Described<'a>> {
    all.constraints.iter().filter_map(move |(oid, (table, name, _))| {
        let own = rules.get(table)?.constraints.iter().find(|it| it.name == *name);
        let parent =
            own.and_then(Constraint::foreign_key).and_then(|key| Some((all.stored(&key.parent)?, key)));
        let index = match (own, parent) {
            (_, Some((parent, ForeignKey { target: Some(Target::Unique(id, _)), .. }))) => rules
                .get(&parent.oid)
                .and_then(|rules| all.in_schema(parent.schema, &rules.constraint(*id)?.name)),
            (_, Some((parent, _))) => key_of(parent.oid, all),
            (Some(own), None) => own.index().and_then(|_| all.in_schema(all.get(*table)?.schema, name)),
            (None, None) => key_of(*table, all),
        };
        let columns = match own {
            Some(own) => own.columns.iter().map(String::as_str).collect(),
            None => keys(index?).map(String::as_str).collect(),
        };
        let condition = own
            .and_then(|own| if let Rule::Check(text) = &own.rule { Some(written(text, all)) } else { None });
        Some(Described { oid: *oid, name, table: all.get(*table)?, own, columns, parent, index, condition })
    })
}

impl Described<'_> {
    fn condition(&self) -> Option<&str> {
        self.condition.as_deref()
    }

    fn facts(&self) -> Facts {
        let (Self { oid, name, table, own, .. }, key) = (self, self.own.and_then(Constraint::foreign_key));
        let (letter, kind) = match own.map(|own| &own.rule) {
            None => ('p', "PRIMARY KEY"),
            Some(Rule::Index(_)) => ('u', "UNIQUE"),
            Some(Rule::Check(_) | Rule::Generated(_)) => ('c', "CHECK"),
            Some(Rule::Foreign(_)) => ('f', "FOREIGN KEY"),
        };
        let (actions, is_full) = key.map(|key| (key.actions, key.is_full)).unwrap_or_default();
        let (may_defer, defers) =
            (actions.deferral != Deferral::Never, actions.deferral == Deferral::Deferred);
        let (of_key, schema) = (|letter| key.map_or(' ', |_| letter), table.schema.name);
        facts! {
            oid: oid, conname: name, connamespace: table.schema.oid, contype: letter, conrelid: table.oid,
            conindid: self.index.map_or(0, |index| index.oid), confrelid: self.parent.map_or(0, |(parent, _)| parent.oid),
            conkey: self.columns.iter().map(|name| number(table, name)).collect::<Vec<_>>(),
            confkey: self.parent.map(|(parent, key)| key.parent_columns.iter().map(|it| number(parent, it)).collect::<Vec<_>>()),
            convalidated: own.is_none_or(|own| own.is_valid), conislocal: true, connoinherit: letter != 'c',
            confupdtype: of_key(actions.on_update.letter()), confdeltype: of_key(actions.on_delete.letter()),
            confmatchtype: of_key(if is_full { 'f' } else { 's' }), condeferrable: may_defer, condeferred: defers,
            conbin: self.condition(), check_clause: self.condition().map(|condition| format!("({condition})")),
            constraint_schema: schema, constraint_name: name, constraint_type: kind,
            table_schema: schema, table_name: table.name, enforced: true,
            is_deferrable: may_defer, initially_deferred: defers,
            nulls_distinct: own.and_then(Constraint::index).map(|index| !index.nulls_are_equal),
            unique_constraint_schema: self.index.map_or(schema, |index| index.schema.name),
            unique_constraint_name: self.index.map(|index| &index.name), match_option: if is_full { "FULL" } else { "NONE" },
            update_rule: actions.on_update.text(), delete_rule: actions.on_delete.text(),
        }
    }

    /// A row for each column. With `of_parent`, a foreign key shows those of its parent.
    fn usage(&self, of_parent: bool) -> Vec<Facts> {
        let row = |(place, column): (usize, &&str)| {
            let referred =
                self.parent.and_then(|(parent, key)| Some((parent, key.parent_columns.get(place)?.as_str())));
            let (table, column) = referred.filter(|_| of_parent).unwrap_or((self.table, column));
            let position = referred.and_then(|(_, column)| number(self.index?, column));
            facts! { table_schema: table.schema.name, table_name: table.name, column_name: column, ordinal_position: place + 1, position_in_unique_constraint: position }
                .and(self.facts())
        };
        self.columns.iter().enumerate().map(row).collect()
    }
}

/// The defaults, each with an OID.
fn defaults(all: &Relations) -> impl Iterator<Item = (u32, (u32, usize), &String)> {
    let defaults =
        all.attributes.iter().filter_map(|(key, attribute)| Some((*key, attribute.default.as_ref()?)));
    (ebla_pgtypes::objects::FIRST_USER_OID..).zip(defaults).map(|(oid, (key, text))| (oid, key, text))
}

/// What sequences add to `pg_depend`: they depend on their owners, and defaults on them and on what else they name.
pub(super) fn dependencies(all: &Relations, rules: &AllRules) -> Vec<Facts> {
    let owned = all.attributes.iter().filter_map(|((table, number), Attribute { sequence, is_always, .. })| {
        let (sequence, kind) = ((*sequence)?, if is_always.is_some() { 'i' } else { 'a' });
        Some(facts! { classid: CLASSES, objid: sequence, refobjid: table, refobjsubid: number, deptype: kind })
    });
    let sequences = rules.iter().filter(|(_, it)| it.sequence.is_some());
    let calls: Vec<_> = sequences.map(|(oid, it)| (oid, written(&next_value(&it.table), all))).collect();
    let drawing = defaults(all).flat_map(|(oid, (table, number), text)| {
        let used = calls.iter().filter(move |(_, call)| text.contains(call) || text.contains(&qualified(call)));
        let mut named = named_in_literals(text, all);
        named.extend(used.map(|(sequence, _)| **sequence));
        let needs = named.into_iter().map(|other| (other, 0, 'n')).chain([(table, number, 'a')]);
        needs.map(move |(other, number, kind)| facts! { classid: DEFAULTS, objid: oid, refobjid: other, refobjsubid: number, deptype: kind })
    });
    owned.chain(drawing).map(|row| row.and(facts! { refclassid: CLASSES })).collect()
}

fn comments(all: &Relations) -> impl Iterator<Item = Facts> {
    let own = all.attributes.iter().filter_map(|(key, it)| Some((CLASSES, *key, it.comment.as_deref()?)));
    let constraints = all.constraint_comments.iter().map(|(oid, text)| (CONSTRAINTS, (*oid, 0), &**text));
    let of_extensions =
        all.extension_comments.iter().map(|(oid, text)| (super::dump::EXTENSIONS, (*oid, 0), &**text));
    let comments = own.chain(constraints).chain(of_extensions).chain([(
        NAMESPACES,
        (Namespace::PUBLIC.oid, 0),
        PUBLIC_COMMENT,
    )]);
    comments.map(
        |(class, key, text)| facts! { objoid: key.0, classoid: class, objsubid: key.1, description: text },
    )
}

fn sequence((oid, rules): (&u32, &Rules)) -> Option<Facts> {
    let (it, place) = (rules.sequence.as_ref()?, QualifiedName::of(&rules.table));
    Some(facts! {
        seqrelid: oid, seqtypid: oid_of(&it.kind), seqstart: it.start, seqincrement: it.increment, seqmax: it.max,
        seqmin: it.min, seqcache: it.cache, seqcycle: it.cycles,
        sequence_schema: place.schema, sequence_name: place.name,
        data_type: sql_name(&it.kind), start_value: it.start.to_string(), minimum_value: it.min.to_string(),
        maximum_value: it.max.to_string(), increment: it.increment.to_string(), cycle_option: it.cycles,
    }
    .and(super::columns::sizes(&ebla_schema::Column::new("", it.kind.clone()))))
}

/// None for a table about other objects.
pub(super) fn rows<'a>(table: &str, all: &'a Relations, rules: &'a AllRules) -> Option<Objects<'a>> {
    let those = move |is_shown: fn(&Described<'a>) -> bool| described(all, rules).filter(is_shown);
    let is_identity =
        |oid: u32| all.attributes.values().any(|it| it.sequence == Some(oid) && it.is_always.is_some());
    Some(match table {
        "pg_constraint" | "table_constraints" => Box::new(described(all, rules).map(|it| it.facts())),
        "referential_constraints" => Box::new(those(|it| it.parent.is_some()).map(|it| it.facts())),
        "check_constraints" => Box::new(those(|it| it.condition().is_some()).map(|it| it.facts())),
        "key_column_usage" => Box::new(those(|it| it.condition().is_none()).flat_map(|it| it.usage(false))),
        "constraint_column_usage" => Box::new(described(all, rules).flat_map(|it| it.usage(true))),
        "constraint_table_usage" => Box::new(those(|it| it.condition().is_none()).map(|it| {
            let table = it.parent.map_or(it.table, |(parent, _)| parent);
            facts! { table_schema: table.schema.name, table_name: table.name }.and(it.facts())
        })),
        "pg_attrdef" => Box::new(
            defaults(all)
                .map(|(oid, key, text)| facts! { oid: oid, adrelid: key.0, adnum: key.1, adbin: text }),
        ),
        "pg_description" => Box::new(comments(all)),
        "pg_sequence" => Box::new(rules.iter().filter_map(sequence)),
        "sequences" => Box::new(
            rules
                .iter()
                .filter(move |(oid, it)| it.sequence.is_some() && !is_identity(**oid))
                .filter_map(sequence),
        ),
        _ => return super::usage::rows(table, all, rules),
    })
}
