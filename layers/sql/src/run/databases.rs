//! The database of a session: who may enter it, and whether it still exists.
//!
//! A session is bound to the oid of its database. So it never reaches the tables of a later database of that name, and
//! its worker ends it soon after a drop.

use super::engine::Engine;
use super::read::Reading;
use crate::catalog::settings::Database;
use crate::catalog::system::load::oid_of;
use crate::error::{Result, bad_query, failure};
use crate::limits::DROPPED_DATABASES_EVERY;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Reason, v1};
use ebla_feed::Feeds;
use ebla_kernel::meta::namespace_name;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

/// The current table of this name, by the worker's rights.
pub(crate) async fn record(feeds: &Feeds, name: &str) -> Result<Option<Arc<v1::Table>>> {
    match feeds.client().await?.internal().current_table(name).await {
        Err(error) if matches!(error.reason(), Reason::TableNotFound | Reason::BadRequest) => Ok(None),
        table => Ok(Some(table?)),
    }
}

/// The table of this name in a list as a master has sorted it.
pub(crate) fn find<'a>(listed: &'a [v1::TableSummary], name: &str) -> Option<&'a v1::Table> {
    let place = listed.binary_search_by(|it| it.table.as_ref().map_or("", |table| &table.name).cmp(name));
    listed[place.ok()?].table.as_ref()
}

/// Whether a schema surely does not exist. The commit of a new one waits until the workers have listed it.
pub(crate) fn lacks_schema(feeds: &Feeds, record: &str) -> bool {
    let listed = feeds.known_tables();
    !listed.is_empty() && find(&listed, record).is_none() && !ebla_kernel::meta::is_built_in_namespace(record)
}

/// Refuses a token that has no right at all in a database. It does not learn whether that exists.
pub(crate) async fn check_right(client: &Client, database: &str) -> Result<()> {
    let record = namespace_name(&[database]);
    if !client.internal().rights_in(&record).await?.is_stranger {
        return Ok(());
    }
    let hint = format!("permission denied for database {database:?}: use a token with a right in `{record}`");
    Err(failure(Reason::PermissionDenied, "42501", hint))
}

impl Database {
    fn is_listed(&self, listed: &[v1::TableSummary]) -> bool {
        find(listed, &self.record).is_some_and(|table| oid_of(table) == self.oid)
    }

    async fn is_dropped(&self, feeds: &Feeds) -> Result<bool> {
        Ok(record(feeds, &self.record).await?.is_none_or(|table| oid_of(&table) != self.oid))
    }

    /// Fails if it was dropped. No master is asked about a `table` that the worker has listed together with it.
    pub(crate) async fn confirm(&self, feeds: &Feeds, table: Option<&v1::Table>) -> Result<()> {
        let listed = feeds.known_tables();
        let is_listed = |table: &v1::Table| find(&listed, &table.name).is_some_and(|it| it.id == table.id);
        if table.is_some_and(is_listed) && self.is_listed(&listed)
            || !Box::pin(self.is_dropped(feeds)).await?
        {
            return Ok(());
        }
        Err(bad_query("3D000", format!("database {:?} was dropped: connect again", self.name)))
    }
}

impl Reading {
    /// As [`Database::confirm`] for the database of its session.
    pub(crate) async fn confirm_database(&self, table: Option<&v1::Table>) -> Result<()> {
        let Some(database) = self.settings.own_database() else { return Ok(()) };
        database.confirm(&self.feeds, table).await
    }
}

/// Ends the sessions of dropped databases, regardless of their tokens.
pub async fn end_orphaned_sessions(engine: &Engine) -> Infallible {
    loop {
        tokio::time::sleep(DROPPED_DATABASES_EVERY).await;
        let (listed, mut unlisted) = (engine.feeds.known_tables(), HashMap::<_, Vec<_>>::new());
        for session in engine.activities.all() {
            if let Some(database) = session.database().filter(|it| !it.is_listed(&listed)).cloned() {
                unlisted.entry(database).or_default().push(session);
            }
        }
        for (database, sessions) in unlisted {
            if database.is_dropped(&engine.feeds).await.unwrap_or(false) {
                sessions.iter().for_each(|session| session.end());
            }
        }
    }
}
