//! What SQL knows of a table beyond its schema: constraints, defaults and comments. It is one definition, in JSON.
//!
//! | File | What it holds |
//! |---|---|
//! | `constraint.rs` | the stored form of constraints |
//! | `expressions.rs` | the stored text of expressions |
//! | `sequence.rs` | the settings of a sequence, which is a table of one row |
//! | `entries.rs` | the keys of the entries of constraints |

mod constraint;
pub(crate) mod entries;
pub(crate) mod expressions;
pub(crate) mod sequence;

pub(crate) use crate::parse::definitions::{Action, Deferral, Index};
pub(crate) use constraint::{Constraint, ForeignKey, Referrer, Rule, Target};

use super::record::set_definition;
use crate::error::{Result, failure};
use crate::parse::definitions::Actions;
use ebla_client::{Reason, v1};
use ebla_kernel::definition::{CONSTRAINTS, TABLE};
use ebla_proto::definition::definitions;
use ebla_schema::RULES;
use sequence::Sequence;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Kind and name of the definition with [`Rules::inactive`]. Release 0.4.0 ignores it.
const INACTIVE: &str = "inactive_keys";

/// A release refuses a table with a field that it does not know.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Rules {
    /// The name of its table. In a copy that was restored under another name, no foreign key counts.
    pub(crate) table: String,
    /// That of the primary key, unless it is the usual one.
    pub(crate) key_name: Option<String>,
    pub(crate) key_comment: String,
    /// Expressions, by column.
    pub(crate) defaults: BTreeMap<String, String>,
    /// The identity columns, each with whether it is `ALWAYS`. Their defaults name their sequences.
    pub(crate) identities: BTreeMap<String, bool>,
    /// By column. That of the table has the empty name.
    pub(crate) comments: BTreeMap<String, String>,
    pub(crate) constraints: Vec<Constraint>,
    /// The foreign keys that refer to it.
    pub(crate) referrers: Vec<Referrer>,
    /// Set if it is one.
    pub(crate) sequence: Option<Sequence>,
    /// Whether it stands for the enum of its column, or for the extensions. SQL does not show it as a table.
    pub(crate) is_type: bool,
    /// The columns of `INCLUDE` in the primary key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) key_included: Vec<String>,
    /// By column: `C` or `POSIX`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) collations: BTreeMap<String, String>,
    /// `DISABLE TRIGGER ALL`. Its writes run no action of a foreign key, and their checks wait for the commit.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) defers_keys: bool,
    /// Set if it records the [extensions](super::extensions).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) extensions: Option<super::extensions::Installed>,
    /// Stored only with ordered entries, so that release 0.4.0 refuses those.
    #[serde(skip_serializing)]
    pub(crate) ordered: IgnoredAny,
    /// The foreign keys of a copy that was altered under another name, each with the name that it waits for.
    #[serde(skip)]
    pub(crate) inactive: Vec<(String, Constraint)>,
}

fn content(table: &v1::Table) -> Option<&str> {
    str::from_utf8(&table.definitions.iter().find(|definition| definition.kind == RULES)?.content).ok()
}

impl Rules {
    pub(crate) fn new(table: &str) -> Self {
        Self { table: table.to_owned(), ..Self::default() }
    }

    pub(crate) fn of(table: &v1::Table) -> Result<Self> {
        let Some(json) = content(table) else { return Ok(Self::new(&table.name)) };
        let hint =
            || format!("this release cannot read the constraints of table {:?}: upgrade it", table.name);
        let unreadable = |_: serde_json::Error| failure(Reason::SchemaConflict, "55000", hint());
        let mut rules: Self = serde_json::from_str(json).map_err(unreadable)?;
        if let Some(keys) = table.definitions.iter().find(|definition| definition.kind == INACTIVE) {
            rules.inactive = serde_json::from_slice(&keys.content).map_err(unreadable)?;
        }
        Ok(rules)
    }

    /// The tables whose rules contain a name, with those rules.
    pub(crate) fn mentioning(tables: &[v1::TableSummary], name: &str) -> Vec<(v1::Table, Self)> {
        let quoted = serde_json::json!(name).to_string();
        let mentions = |table: &&v1::Table| {
            content(table).is_some_and(|json| json.contains(&quoted[1..quoted.len() - 1]))
        };
        let tables = tables.iter().flat_map(|summary| &summary.table).filter(mentions);
        tables.filter_map(|table| Some((table.clone(), Self::of(table).ok()?))).collect()
    }

    /// The tables whose foreign keys name a parent. `ebla table drop --force` leaves those.
    pub(crate) fn children(tables: &[v1::TableSummary], parent: &str) -> impl Iterator<Item = String> {
        let refers = move |(table, rules): &(v1::Table, Self)| {
            table.name == rules.table && rules.foreign_keys().any(|(_, key)| key.parent == parent)
        };
        Self::mentioning(tables, parent).into_iter().filter(refers).map(|(table, _)| table.name)
    }

    /// The child and the parent of each foreign key that any table knows from or to this name.
    pub(crate) fn links_of(tables: &[v1::TableSummary], name: &str) -> BTreeSet<(String, String)> {
        let active = Self::mentioning(tables, name).into_iter().filter(|(it, rules)| it.name == rules.table);
        let links = active.flat_map(|(_, rules)| rules.links());
        links.filter(|(child, parent)| child == name || parent == name).collect()
    }

    /// Puts them among the definitions of a table.
    pub(crate) fn store(&self, table: &mut v1::Table) {
        let mut json = serde_json::json!(self);
        if self.constraints.iter().any(|it| it.is_ordered) || self.referrers.iter().any(|it| it.is_ordered) {
            json["ordered"] = true.into();
        }
        set_definition(table, (RULES, RULES), (!self.is_empty()).then(|| json.to_string().into()));
        let inactive =
            (!self.inactive.is_empty()).then(|| serde_json::json!(self.inactive).to_string().into());
        set_definition(table, (INACTIVE, INACTIVE), inactive);
        if self.are_enforced() || definitions(table).get(TABLE, CONSTRAINTS).is_some() {
            let ids = self.enforced().flat_map(u64::to_be_bytes).collect();
            set_definition(table, (TABLE, CONSTRAINTS), Some(ids));
        }
    }

    /// Those of all expressions.
    pub(crate) fn texts(&mut self) -> impl Iterator<Item = &mut String> {
        self.defaults.values_mut().chain(self.constraints.iter_mut().flat_map(Constraint::texts))
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::new(&self.table)
    }

    fn enforced(&self) -> impl Iterator<Item = u64> {
        let own = self.constraints.iter().filter(|it| it.is_enforced());
        own.map(|constraint| constraint.id).chain(self.referrers.iter().map(|referrer| referrer.id))
    }

    /// Whether writes must keep a constraint.
    pub(crate) fn are_enforced(&self) -> bool {
        self.enforced().next().is_some()
    }

    /// Gives entries to each synchronous index that no others serve. Its new id makes a statement build them.
    pub(crate) fn share_entries(&mut self) {
        for place in 0..self.constraints.len() {
            let own = &self.constraints[place];
            if own.index().is_some_and(|index| index.is_sync)
                && !self.constraints.iter().any(|it| it.serves(own))
            {
                (self.constraints[place].id, self.constraints[place].is_ordered) = (rand::random(), true);
            }
        }
    }

    /// Servers count entries as rows.
    pub(crate) fn rows_among(&self, estimate: u64) -> u64 {
        estimate.div_ceil(1 + self.constraints.iter().filter(|it| it.has_entries()).count() as u64)
    }

    pub(crate) fn constraint(&self, id: u64) -> Option<&Constraint> {
        self.constraints.iter().find(|constraint| constraint.id == id)
    }

    /// The generated columns, with their expressions.
    pub(crate) fn generations(&self) -> impl Iterator<Item = (&String, &String)> {
        self.constraints.iter().filter_map(Constraint::generation)
    }

    pub(crate) fn is_generated(&self, column: &str) -> bool {
        self.generations().any(|(name, _)| name == column)
    }

    /// What `DEFAULT` stands for. A generated column gets its value later.
    pub(crate) fn default_of(&self, column: &str) -> Option<&str> {
        self.defaults.get(column).map(String::as_str).or_else(|| self.is_generated(column).then_some("NULL"))
    }

    pub(crate) fn uniques(&self) -> impl Iterator<Item = (&Constraint, &Index)> {
        self.constraints.iter().filter_map(|it| Some((it, it.index().filter(|index| index.is_unique)?)))
    }

    pub(crate) fn foreign_keys(&self) -> impl Iterator<Item = (&Constraint, &ForeignKey)> {
        self.constraints.iter().filter_map(|it| Some((it, it.foreign_key()?)))
    }

    /// What a write of this table does for a foreign key from it or to it.
    pub(crate) fn in_effect(&self, declared: Actions) -> Actions {
        if self.defers_keys {
            Actions { deferral: Deferral::Deferred, ..Actions::default() }
        } else {
            declared
        }
    }

    /// Its foreign keys to one table.
    pub(crate) fn references(&mut self, parent: &str) -> impl Iterator<Item = &mut ForeignKey> {
        self.constraints.iter_mut().filter_map(move |it| match &mut it.rule {
            Rule::Foreign(key) if key.parent == parent => Some(key),
            Rule::Foreign(_) | Rule::Check(_) | Rule::Generated(_) | Rule::Index(_) => None,
        })
    }

    /// The child and the parent of each foreign key from it or to it.
    pub(crate) fn links(&self) -> BTreeSet<(String, String)> {
        let parents = self.foreign_keys().map(|(_, key)| (self.table.clone(), key.parent.clone()));
        parents.chain(self.referrers.iter().map(|it| (it.child.clone(), self.table.clone()))).collect()
    }

    /// Those that count for a table of this name.
    pub(crate) fn for_name(mut self, name: &str) -> Self {
        if self.table != name {
            let keys = self.constraints.extract_if(.., |constraint| constraint.foreign_key().is_some());
            let kept = keys.filter(|_| !ebla_schema::is_seeded("AlterDropsInactiveKey"));
            self.inactive.extend(kept.map(|key| (self.table.clone(), key)));
            self.referrers.clear();
            self.sequence.iter_mut().for_each(|sequence| sequence.owner = None);
            (self.table, self.key_name) = (name.to_owned(), None);
        }
        self
    }
}
