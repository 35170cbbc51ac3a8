//! An asynchronous index. Each row has an entry, whose key begins with the values of some columns or expressions.

use crate::catalog::rules::{self, Constraint, Rule};
use crate::catalog::settings::StoredStyle;
use crate::catalog::table::{Table, feed_settings};
use ebla_feed::{Feed, Kind};
use serde::{Deserialize, Serialize};

/// The settings of its feed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(crate) struct Index {
    /// What it would be as a rule of its table. It has no name.
    pub(crate) rule: Constraint,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Plain {
        columns: Vec<String>,
        /// What follows each, such as ` DESC`. Only the catalog reads it.
        #[serde(default, skip_serializing_if = "are_plain")]
        options: Vec<String>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        included: Vec<String>,
    },
    /// It has no `columns`, so that release 0.4.0 neither builds nor uses it.
    Computed { reads: Vec<String>, index: rules::Index, style: StoredStyle },
}

fn are_plain(options: &[String]) -> bool {
    options.iter().all(String::is_empty)
}

impl From<Stored> for Index {
    fn from(stored: Stored) -> Self {
        let (columns, index, style) = match stored {
            Stored::Plain { columns, mut options, included } => {
                options.resize(columns.len(), String::new());
                (columns, rules::Index { options, included, ..Default::default() }, StoredStyle::default())
            }
            Stored::Computed { reads, index, style } => (reads, index, style),
        };
        Self { rule: Constraint::new(columns, Rule::Index(index), style) }
    }
}

impl From<Index> for Stored {
    fn from(Index { rule }: Index) -> Self {
        let index = rule.index().cloned().unwrap_or_default();
        match index.expressions.is_empty() && index.predicate.is_none() {
            true => Self::Plain { columns: rule.columns, options: index.options, included: index.included },
            false => Self::Computed { reads: rule.columns, index, style: rule.style },
        }
    }
}

impl Index {
    /// The indexes of a table.
    pub(crate) fn all(table: &Table) -> impl Iterator<Item = (Feed, Self)> {
        let feeds = table.stored.iter().flat_map(Feed::all).filter(|feed| feed.spec.sink == Kind::Index);
        feeds.filter_map(|feed| feed_settings(&feed.spec.settings).ok().map(|index| (feed, index)))
    }
}
