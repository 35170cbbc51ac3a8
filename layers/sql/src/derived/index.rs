//! A secondary index. Each row has an entry, whose key begins with the values of some columns.

use super::evaluator::Evaluator;
use crate::error::Result;
use crate::run::Run;
use crate::table::Table;
use datafusion::logical_expr::ident;
use ebla_feed::{Feed, Kind, Layout, Mapped};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The settings of its feed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(crate) columns: Vec<String>,
    /// What follows each, such as ` DESC`. Only the catalog reads it.
    #[serde(default, skip_serializing_if = "are_plain")]
    pub(crate) options: Vec<String>,
}

fn are_plain(options: &[String]) -> bool {
    options.iter().all(String::is_empty)
}

impl Index {
    /// The indexes of a table.
    pub(crate) fn all(table: &Table) -> impl Iterator<Item = (Feed, Self)> {
        let feeds = table.stored.iter().flat_map(Feed::all).filter(|feed| feed.spec.sink == Kind::Index);
        feeds.filter_map(|feed| super::settings(&feed.spec.settings).ok().map(|index| (feed, index)))
    }

    pub(super) fn evaluator(&self, run: &Run, table: &Table) -> Result<Evaluator> {
        Evaluator::new(run, table, None, self.columns.iter().map(ident).collect())
    }

    pub(super) fn sink(&self, run: &Run, table: &Table, layout: Arc<Layout>) -> Result<Mapped> {
        let keys = Arc::clone(&layout);
        let columns = self.columns.iter().filter_map(|name| table.column(name));
        let kinds: Vec<_> = columns.map(|column| column.kind.clone()).collect();
        let derive = self.evaluator(run, table)?.derive(move |row, values, _| {
            let values: Vec<_> = values.iter().zip(&kinds).map(|(value, kind)| value.ordered(kind)).collect();
            Ok((keys.entry(&values, &row.key), row.key.clone()))
        });
        Ok(Mapped::index(&layout, derive))
    }
}
