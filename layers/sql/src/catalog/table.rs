//! A table as SQL sees it.

use super::derived::materialized::Stamp;
use super::derived::totals::Total;
use super::layout::{Family, HIDDEN, KEY_BYTES, Layout};
use super::rules::Rules;
use crate::error::{Failure, Result, bad_query, unsupported};
use crate::expr::arrays::Row;
use crate::parse::definitions::OnCommit;
use ebla_client::{Shape, v1};
use ebla_feed::Feed;
use ebla_kernel::meta::local_name;
use ebla_kernel::range::KeyRange;
use ebla_pgtypes::containers::has_nested_array;
use ebla_schema::{Column, KeyPattern, Schema, Type};
use ebla_wide::Families;
use std::any::Any;
use std::sync::{Arc, OnceLock};

/// The column that `search()` adds.
pub(crate) const SCORE: &str = "_score";

/// Where the rows of a table come from.
#[derive(Clone, Debug, Default)]
pub(crate) enum Content {
    #[default]
    Tablets,
    /// Rows that a statement is writing.
    Given(Arc<[v1::Row]>),
    /// A table of the catalog.
    Listed(Vec<Row>),
    /// The aggregate of a materialized view.
    Groups(Box<Feed>, Vec<Total>, Stamp),
    /// `search()`.
    Hits(Box<v1::SearchRequest>),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    /// The name under which it is stored. In a transaction, that may differ from its [title](Self::title).
    pub(crate) name: String,
    pub(crate) rules: Arc<Rules>,
    /// Its compiled rules, once a write has needed them. Only the stage that writes knows their type.
    pub(crate) compiled: OnceLock<Arc<dyn Any + Send + Sync>>,
    /// The same for the keys of its indexes, and the stage that plans.
    pub(crate) index_keys: OnceLock<Arc<dyn Any + Send + Sync>>,
    pub(crate) content: Content,
    pub(crate) layout: Layout,
    /// They include the hidden ones.
    pub(crate) columns: Vec<Column>,
    pub(crate) schema: Option<Arc<Schema>>,
    /// None for a table of the catalog.
    pub(crate) stored: Option<Arc<v1::Table>>,
    pub(crate) rows_estimate: Option<usize>,
    /// Scans read no other keys.
    pub(crate) confined_to: Option<Vec<KeyRange>>,
}

impl Table {
    pub(crate) fn of(stored: Arc<v1::Table>) -> Result<Self> {
        let schema = Schema::of(&stored)?.map(Arc::new);
        let family = |family: &ebla_wide::Family| Family {
            name: family.name.clone(),
            is_aggregate: family.aggregate.is_some(),
        };
        let layout = match stored.spec.as_ref().map_or(Shape::Rows, ebla_proto::shape::shape) {
            Shape::Rows | Shape::Crdt { .. } => Layout::Rows,
            Shape::Series { .. } => Layout::Series,
            Shape::Log { lanes, .. } => Layout::Log { lanes },
            Shape::Dialect => match Families::of(&stored) {
                Ok(families) => Layout::Wide(families.iter().map(family).collect()),
                Err(_) => return Err(unsupported("a query of a bucket of files or a Redis table")),
            },
        };
        let columns = layout.columns(schema.as_deref()).into_iter().map(|(column, _)| column).collect();
        let plain = Self::computed(stored.name.clone(), columns, Content::Tablets);
        Ok(Self { rules: Arc::new(Rules::of(&stored)?), layout, schema, stored: Some(stored), ..plain })
    }

    /// A table whose rows no fragment decodes.
    pub(crate) fn computed(name: String, columns: Vec<Column>, content: Content) -> Self {
        Self { name, content, columns, ..Self::default() }
    }

    /// The hits of a search in this table.
    pub(crate) fn searched(&self, query: String, prefix: String) -> Self {
        let own = [("_key", Type::Text), ("_ts", Type::Bigint), (SCORE, Type::Double)]
            .map(|(name, kind)| Column::new(name, kind));
        let columns = self.visible().filter(|column| column.name != SCORE).cloned().chain(own).collect();
        let table = self.name.clone();
        let search = v1::SearchRequest { table, query, prefix: prefix.into(), ..Default::default() };
        let content = Content::Hits(Box::new(search));
        Self { schema: self.schema.clone(), ..Self::computed(self.name.clone(), columns, content) }
    }

    pub(crate) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub(crate) fn visible(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !HIDDEN.contains(&column.name.as_str()))
    }

    /// Whether a column holds lists of lists.
    pub(crate) fn has_lists(&self) -> bool {
        self.columns.iter().any(|column| has_nested_array(&column.kind) && !column.is_rectangular)
    }

    /// That of its definition; 0 for none.
    pub(crate) fn schema_version(&self) -> u64 {
        self.schema.as_ref().map_or(0, |schema| schema.revision())
    }

    pub(crate) fn key_pattern(&self) -> Option<&KeyPattern> {
        self.schema.as_ref()?.key()
    }

    /// The columns of its primary key.
    pub(crate) fn key_columns(&self) -> Vec<&str> {
        match (&self.content, self.key_pattern()) {
            (Content::Tablets, Some(pattern)) => {
                pattern.columns.iter().map(|part| part.column.name.as_str()).collect()
            }
            (Content::Tablets, None) if self.has_keys() && self.schema.is_none() => {
                vec![&self.columns[0].name]
            }
            _ => Vec::new(),
        }
    }

    /// The columns of the unique keys that a foreign key could refer to.
    pub(crate) fn unique_columns(&self) -> impl Iterator<Item = &String> {
        self.rules.uniques().filter(|(_, index)| index.expressions.is_empty()).flat_map(|(it, _)| &it.columns)
    }

    pub(crate) fn changes_unique(&self, old: &v1::Row, new: &v1::Row) -> bool {
        self.values(old, self.unique_columns()) != self.values(new, self.unique_columns())
    }

    /// Some fields of a stored row.
    pub(crate) fn values<'a>(&self, row: &v1::Row, names: impl IntoIterator<Item = &'a String>) -> Row {
        let Some(schema) = &self.schema else { return Row::new() };
        let all = schema.row(Some(&row.key), &row.value).0;
        names
            .into_iter()
            .filter_map(|name| Some(all[schema.fields().place(name)?].clone().into_owned()))
            .collect()
    }

    /// The name that statements use.
    pub(crate) fn title(&self) -> &str {
        self.stored.as_ref().map_or(&self.name, |stored| &stored.name)
    }

    /// Its settings and definitions.
    pub(crate) fn record(&self) -> &Arc<v1::Table> {
        self.stored.as_ref().expect("statements write and alter only stored tables")
    }

    pub(crate) fn key_name(&self) -> String {
        key_name(self.title(), &self.rules)
    }

    /// Whether its primary key, or an index among its rules, has this name.
    pub(crate) fn has_index(&self, name: &str) -> bool {
        self.key_pattern().is_some() && self.key_name() == name
            || self.rules.constraints.iter().any(|it| it.index().is_some() && it.name == name)
    }

    /// Whether a column is the whole key of a row.
    pub(crate) fn is_key(&self, column: &str) -> bool {
        HIDDEN[..2].contains(&column) || (self.schema.is_none() && column == self.columns[0].name)
    }

    pub(crate) fn runs_fragments(&self) -> bool {
        matches!(self.content, Content::Tablets | Content::Given(_))
    }

    /// Whether it has ordinary rows, which statements can write.
    pub(crate) fn has_rows(&self) -> bool {
        self.runs_fragments() && self.layout == Layout::Rows
    }

    /// Whether it is read by ranges of [`KEY_BYTES`], and in their order.
    pub(crate) fn has_keys(&self) -> bool {
        self.has_rows() || (matches!(self.layout, Layout::Wide(_)) && self.columns[1].name == KEY_BYTES)
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.stored.as_deref().and_then(OnCommit::of).is_some()
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.stored.as_ref().and_then(|stored| stored.spec.as_ref()).is_some_and(|spec| spec.encrypted)
    }
}

/// The name of a table's primary key, within the length of an identifier.
pub(crate) fn key_name(table: &str, rules: &Rules) -> String {
    rules
        .key_name
        .clone()
        .filter(|_| rules.table == table)
        .unwrap_or_else(|| format!("{:.58}_pkey", local_name(table)))
}

pub(crate) fn no_column(name: &str) -> Failure {
    bad_query("42703", format!("there is no column {name:?}: see `ebla schema show`"))
}

pub(crate) fn feed_settings<T: serde::de::DeserializeOwned>(json: &str) -> Result<T> {
    serde_json::from_str(json).map_err(|_| unsupported("a feed with these settings"))
}
