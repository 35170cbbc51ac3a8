//! A secondary index. Each row has an entry, whose key begins with the values of some columns.

use crate::catalog::table::{Table, feed_settings};
use ebla_feed::{Feed, Kind};
use serde::{Deserialize, Serialize};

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
        feeds.filter_map(|feed| feed_settings(&feed.spec.settings).ok().map(|index| (feed, index)))
    }
}
