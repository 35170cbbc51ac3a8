//! Starts a new feed without reading all others, so that the 200th costs what the first did.
//!
//! This is only a shortcut. If any step fails, the loops of `upkeep.rs` and `run.rs` do the same a little later.

use super::feeds::{Catalog, Feeds};
use crate::control::tell_workers_of;
use crate::definition::Feed;
use crate::pure::{Chore, Generation, PartId, chores};
use crate::remote::read_parts;
use crate::{Result, lock};
use ebla_client::internal::AsInternal as _;
use ebla_client::v1;
use std::sync::Arc;

impl Feeds {
    /// Reads the new feeds of one table, and claims their parts.
    ///
    /// # Errors
    /// What masters report.
    pub async fn reload_table(&self, name: &str) -> Result<()> {
        // Without feeds, the catalog lacks the workers.
        if self.catalog().feeds.is_empty() {
            return self.reload().await;
        }
        let table = self.client().await?.internal().current_table(name).await?;
        let _listing = self.listing.lock().await;
        let known = self.catalog();
        let is_new = |feed: &Feed| known.feeds.iter().all(|old| old.spec.id != feed.spec.id);
        let new: Vec<_> = Feed::all(&table).filter(|feed| feed.is_new_index() && is_new(feed)).collect();
        if !new.is_empty() {
            let feeds = known.feeds.iter().cloned().chain(new).collect();
            // A master that lags may have answered, so the next round lists all tables.
            *lock(&self.catalog) = Arc::new(Catalog { version: None, feeds, ..Catalog::clone(&known) });
        }
        lock(&self.changed_tables).insert(table.id);
        self.table_news.notify_one();
        Ok(())
    }

    /// Creates the parts of a feed that has none yet, and tells the workers. Gives whether it has done so.
    pub(super) async fn create_parts(&self, feed: &Feed) -> Result<bool> {
        if self.catalog().feeds.is_empty() || !feed.is_new_index() {
            return Ok(false);
        }
        let client = self.client().await?;
        let (parts, now) = read_parts(client, PartId::table_prefix(feed.table.id), None).await?;
        if Generation::newest(feed, &parts).is_some() {
            return Ok(false);
        }
        let table = client.internal().current_table(&feed.table.name).await?;
        let feeds: Vec<_> = Feed::all(&table).collect();
        let tables = [v1::TableSummary { table: Some(v1::Table::clone(&table)), ..Default::default() }];
        // The other chores need all tables.
        let is_own = |chore: &Chore<'_>| match chore {
            Chore::Create(new) => new.spec.id == feed.spec.id,
            other => matches!(other, Chore::Hold(..)),
        };
        let own: Vec<_> = chores(&tables, &feeds, &parts, now).into_iter().filter(is_own).collect();
        let creates = own.iter().any(|chore| matches!(chore, Chore::Create(_)));
        for chore in own {
            self.do_chore(chore).await?;
        }
        tell_workers_of(client, &table.name).await;
        Ok(creates)
    }
}
