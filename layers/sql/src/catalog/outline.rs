//! Typed tables and views, as a gateway needs them to generate statements.

use super::derived::materialized::Materialized;
use super::rules::{Constraint, Rules};
use super::table::Table;
use super::view::View;
use crate::parse::references;
use ebla_client::v1;
use ebla_feed::{Feed, Kind};
use ebla_kernel::meta::{local_name, name_beside};
use ebla_proto::definition::is_mirror;
use ebla_schema::{Column, Schema};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A typed table of rows, a view, or a materialized view.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Outline {
    /// Its name.
    pub name: String,
    /// Its declared columns.
    pub columns: Vec<Column>,
    /// None for a view.
    pub schema: Option<Arc<Schema>>,
    /// Its references to other tables, oldest first.
    pub foreign_keys: Vec<ForeignKey>,
    /// The tables that a query of it reads.
    pub tables: BTreeSet<String>,
    /// The materialized views that a query of it reads. They have their own rights.
    pub materialized: BTreeSet<String>,
    /// By column. That of the table has the empty name.
    pub comments: BTreeMap<String, String>,
    /// Whether it has a search index.
    pub is_searchable: bool,
    /// Whether it is an encrypted table.
    pub is_encrypted: bool,
    /// Whether it is a view on a standby. A materialized one is ahead of the tables by the standby's clock.
    pub is_mirrored: bool,
}

/// A reference to a parent table.
#[derive(Debug)]
#[non_exhaustive]
pub struct ForeignKey {
    /// The columns of the child.
    pub columns: Vec<String>,
    /// The name of the parent.
    pub parent: String,
    /// Its columns, in the same order.
    pub parent_columns: Vec<String>,
    /// Whether a parent has at most one child.
    pub is_unique: bool,
}

/// The table with an index of this name that is no feed.
#[must_use]
pub fn table_of_index<'a>(listed: &'a [v1::TableSummary], name: &str) -> Option<&'a str> {
    let own = local_name(name);
    let has_it = |rules: Rules| rules.constraints.iter().any(|it| it.index().is_some() && it.name == own);
    let mut tables = listed.iter().flat_map(|it| &it.table).filter(|it| name_beside(&it.name, &own) == name);
    tables.find(|table| Rules::of(table).is_ok_and(has_it)).map(|table| table.name.as_str())
}

impl Outline {
    /// Those in a list of tables.
    #[must_use]
    pub fn all(listed: &[v1::TableSummary]) -> Vec<Self> {
        let mut all: Vec<_> = listed.iter().flat_map(|it| &it.table).filter_map(Self::of_table).collect();
        let views: Vec<_> = View::all(listed).collect();
        let inputs: BTreeMap<_, _> =
            views.iter().map(|view| (view.name.clone(), inputs(view).unwrap_or_default())).collect();
        let stored: Vec<_> = Materialized::all(listed).collect();
        let is_mirrored = listed.iter().flat_map(|it| &it.table).any(is_mirror);
        let enums = super::enums::all(listed);
        for View { name, columns, .. } in views.iter().chain(&stored) {
            let (mut open, mut read) = (vec![name], BTreeSet::new());
            while let Some(name) = open.pop() {
                if read.insert(name.clone()) {
                    open.extend(inputs.get(name).into_iter().flatten());
                }
            }
            read.retain(|name| !inputs.contains_key(name) && !enums.contains_key(name));
            let (materialized, tables) =
                read.into_iter().partition(|name| stored.iter().any(|view| view.name == *name));
            let (name, columns) = (name.clone(), columns.clone());
            all.push(Self { name, columns, tables, materialized, is_mirrored, ..Self::default() });
        }
        all
    }

    fn of_table(stored: &v1::Table) -> Option<Self> {
        let table = Table::of(Arc::new(stored.clone()))
            .ok()
            .filter(|it| it.has_rows() && it.rules.sequence.is_none() && !it.rules.is_type)?;
        let fields = table.schema.as_ref()?.fields();
        let rules = Rules::clone(&table.rules).for_name(&table.name);
        let foreign_keys = rules.foreign_keys().map(|(constraint, key)| ForeignKey {
            columns: constraint.columns.clone(),
            parent: key.parent.clone(),
            parent_columns: key.parent_columns.clone(),
            is_unique: is_unique(&table, constraint),
        });
        Some(Self {
            name: table.name.clone(),
            columns: fields.iter().filter_map(|it| table.column(&it.name)).cloned().collect(),
            schema: table.schema.clone(),
            foreign_keys: foreign_keys.collect(),
            tables: [table.name.clone()].into(),
            materialized: BTreeSet::new(),
            comments: rules.comments.clone(),
            is_searchable: Feed::all(table.record()).any(|feed| feed.spec.sink == Kind::Search),
            is_encrypted: table.is_encrypted(),
            is_mirrored: false,
        })
    }
}

fn inputs(view: &View) -> Option<Vec<String>> {
    let references = references::tables(&*view.query().ok()?).ok()?;
    Some(references.iter().filter(|it| !super::system::has(it)).map(|it| it.table().to_owned()).collect())
}

/// Whether the columns of a constraint contain a key.
fn is_unique(table: &Table, constraint: &Constraint) -> bool {
    let has = |name: &str| constraint.columns.iter().any(|it| it == name);
    let mut uniques = table.rules.uniques().filter(|(it, index)| it.is_valid && index.expressions.is_empty());
    table.key_pattern().is_some() && table.key_columns().into_iter().all(has)
        || uniques.any(|(unique, _)| unique.columns.iter().all(|name| has(name)))
}
