//! Views. A view is stored as text, among the definitions of the first table that it reads. So it is backed up and
//! dropped with that table, and only tokens that may know the table see it.

use super::settings::StoredStyle;
use crate::error::{Result, bad_query};
use datafusion::sql::sqlparser::ast::Query;
use ebla_client::v1;
use ebla_pgtypes::Context;
use ebla_schema::{Column, Type};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The kind of its definition.
pub(crate) const VIEW: &str = "view";

/// In a source of release 0.3.0, this character and a place in the select list can follow the name.
const MARK: char = '\u{2063}';

/// The names of the columns of some tables and views.
pub(crate) type Inputs = BTreeMap<String, Vec<String>>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct View {
    pub(crate) sql: String,
    /// The columns that the query had when the view was created. Later columns of `*` do not appear.
    pub(crate) sources: Vec<String>,
    /// Their names and types in the view.
    pub(crate) columns: Vec<Column>,
    /// What the query could see when the view was created. Release 0.3.0 did not store it.
    #[serde(default)]
    pub(crate) inputs: Inputs,
    /// The settings and the time of its creation. They decide what `'01/02/2003'` and `'today'` mean.
    #[serde(default)]
    pub(crate) style: StoredStyle,
    pub(crate) created_us: Option<i64>,
    /// Whether release 0.5.0 created it with `ebla.lenient`. It may then use all forms of release 0.3.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_lenient: bool,
    #[serde(skip)]
    pub(crate) name: String,
    /// The table that holds it. A copy that is restored under another name has no views.
    pub(crate) table: String,
    /// The table that holds the view which it replaces. Masters refuse any other view of the same name.
    pub(crate) replaces: Option<String>,
    /// Of its definition; 0 if it is new.
    #[serde(skip)]
    pub(crate) version: u64,
}

impl View {
    /// Without a modifier, the digits of a decimal are only a bound. Not for views of release 0.3.0, which stored none.
    pub(crate) fn drop_bounds(&mut self) {
        for column in self.columns.iter_mut().filter(|it| matches!(it.kind.element(), Type::Decimal(..))) {
            column.modifier.get_or_insert(-1);
        }
    }

    pub(crate) fn all(tables: &[v1::TableSummary]) -> impl Iterator<Item = Self> {
        tables.iter().flat_map(|summary| &summary.table).flat_map(|table| {
            table.definitions.iter().filter(|definition| definition.kind == VIEW).filter_map(|definition| {
                let view = serde_json::from_slice::<Self>(&definition.content)
                    .ok()
                    .filter(|view| view.table == table.name)?;
                Some(Self { name: definition.name.clone(), version: definition.version, ..view })
            })
        })
    }

    pub(crate) fn query(&self) -> Result<Box<Query>> {
        crate::parse::parse_stored(&self.sql)?.ok_or_else(|| {
            bad_query("42P17", format!("view {:?} holds no query: create it again", self.name))
        })
    }

    /// The context in which its literals are read.
    pub(crate) fn literal_context(&self, reader: &Context) -> Result<Context> {
        let transaction_us = self.created_us.or(reader.transaction_us);
        Ok(Context { style: self.style.load()?, transaction_us, ..reader.clone() })
    }

    /// The place of one of its columns among the `names` that its query has now. A `*` may have grown.
    pub(crate) fn place(&self, index: usize, names: &[&str]) -> Option<usize> {
        let source = self.sources.get(index)?;
        let (name, mark) = source.split_once(MARK).unwrap_or((source, ""));
        let places = (0..names.len()).filter(|place| names[*place] == name);
        let namesakes = |sources: &[String]| {
            sources.iter().filter(|other| other.split(MARK).next() == Some(name)).count()
        };
        // That release named some expressions differently. They keep their distance from one end of the list.
        match mark.parse::<usize>() {
            Ok(place) if places.clone().count() != namesakes(&self.sources) => {
                let is_first = place == index && self.sources[0].contains(MARK);
                if is_first { Some(index) } else { (names.len() + index).checked_sub(self.sources.len()) }
            }
            _ => places.clone().nth(namesakes(&self.sources[..index])),
        }
    }

    /// What sets or removes its definition.
    pub(crate) fn request(&self, remove: bool) -> v1::DefineRequest {
        let content = serde_json::json!(self).to_string().into();
        let (kind, name) = (VIEW.to_owned(), self.name.clone());
        let definition = Some(v1::Definition { kind, name, version: self.version, content });
        v1::DefineRequest { table: self.table.clone(), definition, remove }
    }
}
