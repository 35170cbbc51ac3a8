//! A materialized view. Its feed keeps the output of the query's aggregate. A reader runs the rest of the query on that,
//! so averages, `HAVING` and other expressions of totals are those of the plain query.

use crate::catalog::settings::StoredStyle;
use crate::catalog::table::feed_settings;
use crate::catalog::view::View;
use crate::error::{Result, failed};
use ebla_client::v1;
use ebla_feed::{Feed, Kind};
use ebla_schema::Column;
use serde::{Deserialize, Serialize};

/// Counts the changes of what expressions compute from a row. Raise it with each such change, and with each change of
/// the plans of views. Views of a lower revision are then rebuilt, and migrations start again before they finish.
pub(crate) const REVISION: u32 = 2;

/// The revision of release 0.3.0. A view whose groups that release computed alike has it in every release.
pub(crate) const PORTABLE: u32 = 1;

/// The settings of its feed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Materialized {
    pub(crate) sql: String,
    #[serde(alias = "outputs")]
    pub(crate) columns: Vec<Column>,
    /// The columns of the table that it reads, in their order at its creation. Release 0.3.0 stored neither field.
    pub(crate) sources: Option<Vec<String>>,
    pub(crate) stamp: Option<Stamp>,
    #[serde(default)]
    pub(crate) style: StoredStyle,
    /// As that of a [`View`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_lenient: bool,
    /// Whether its query fails on a key or a value that is not UTF-8. The groups of release 0.5.0 count that as NULL.
    #[serde(default)]
    pub(crate) checks_text: bool,
}

/// Identifies the meaning and the layout of stored groups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub(crate) revision: u32,
    /// A hash of the filter, and of the kind, the input and the type of each total.
    pub(crate) plan: String,
}

impl Stamp {
    /// Whether a generation with these settings has such groups. Those of release 0.3.0 have revision 1.
    pub(crate) fn fits(&self, settings: &str) -> bool {
        feed_settings(settings).is_ok_and(|view: Materialized| {
            view.stamp.map_or(self.revision == PORTABLE, |stored| stored == *self)
        })
    }
}

impl Materialized {
    /// The materialized views of these tables, as the catalog shows them.
    pub(crate) fn all(tables: &[v1::TableSummary]) -> impl Iterator<Item = View> + use<> {
        let feeds = Feed::listed(tables).into_iter().filter(|feed| feed.spec.sink == Kind::View);
        feeds.filter_map(|feed| {
            let stored = feed_settings::<Self>(&feed.spec.settings).ok()?;
            let mut view = View { name: feed.name(), ..stored.as_view() };
            if stored.stamp.is_some() {
                view.drop_bounds();
            }
            Some(view)
        })
    }

    /// Fails if the groups of a view lack some rows. A right to the view does not cover their keys or values.
    pub(crate) fn check_complete(feed: &Feed, skipped: u64) -> Result<()> {
        if skipped == 0 {
            return Ok(());
        }
        let (name, table) = (feed.name(), &feed.table.name);
        let hint = format!(
            "the query of the view {name:?} fails on {skipped} of the rows of {table:?}: correct or delete those that `ebla feed describe {name}` names"
        );
        Err(failed("55000", hint))
    }

    pub(crate) fn as_view(&self) -> View {
        View { sql: self.sql.clone(), columns: self.columns.clone(), ..View::default() }
    }
}
