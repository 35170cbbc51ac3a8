//! Reads the definitions of feeds, and does the chores that follow from them. Parts advance without this loop, and so
//! without masters.

use super::feeds::{Catalog, Feeds};
use crate::cluster::{self, Cluster as _};
use crate::definition::{Feed, Kind};
use crate::limits::RETENTION_MS;
use crate::pure::{Chore, Generation, Part, PartId, chores, parts_wanted, sink_spec};
use crate::sink::Opener;
use crate::{Result, lock};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Hlc, Reason, Scan, v1};
use ebla_kernel::definition::{Definition, HOLD, TABLE};
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_proto::definition::is_mirror;
use ebla_proto::definition::{definitions, to_wire};
use futures::TryStreamExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Feeds {
    pub(super) async fn keep_up(&self, openers: &[Arc<dyn Opener>]) {
        let mut last_error = None;
        loop {
            let news = self.news.notified();
            let error = self.do_chores().await.and(self.upgrade(openers).await).err();
            if let Some(error) =
                error.as_ref().filter(|error| !self.known().is_empty() && Some(error.reason()) != last_error)
            {
                tracing::warn!(%error, "the upkeep of feeds has failed; the worker retries");
            }
            last_error = error.map(|error| error.reason());
            tokio::time::timeout(self.look_interval(), news).await.ok();
        }
    }

    /// Lists the tables again if the metadata has changed, or if it `must`.
    pub(super) async fn refresh(&self, must: bool) -> Result<Arc<Catalog>> {
        let (client, _listing) = (self.client().await?, self.listing.lock().await);
        let known = self.catalog();
        let version = Some(client.internal().metadata_version().await?);
        let (tables, feeds): (_, Arc<[Feed]>) = if must || version != known.version {
            let tables = client.admin().list_tables(v1::ListTablesRequest::with_system()).await?;
            let feeds: Arc<[Feed]> = Feed::listed(&tables).into();
            self.has_mirrors.store(tables.iter().flat_map(|it| &it.table).any(is_mirror), Ordering::Relaxed);
            // Queries and holders take their feed from the client's cache.
            let [old, new] = [&known.feeds, &feeds].map(|all| {
                all.iter().map(|feed| (feed.table.name.clone(), feed.version)).collect::<BTreeSet<_>>()
            });
            for (table, _) in old.symmetric_difference(&new) {
                client.internal().current_table(table).await.ok();
            }
            (tables.into(), feeds)
        } else {
            (Arc::clone(&known.tables), Arc::clone(&known.feeds))
        };
        let workers = if feeds.is_empty() { Vec::new() } else { client.workers().await? };
        let catalog = Arc::new(Catalog { version, tables, feeds, workers });
        *lock(&self.catalog) = Arc::clone(&catalog);
        Ok(catalog)
    }

    /// Whether the cluster refused writes as a standby when its tables were last listed.
    #[must_use]
    pub fn is_standby(&self) -> bool {
        self.has_mirrors.load(Ordering::Relaxed)
    }

    /// Asks for a new generation of each outdated feed. The old one must be live, so that it answers meanwhile.
    async fn upgrade(&self, openers: &[Arc<dyn Opener>]) -> Result<()> {
        let (catalog, (parts, _)) = (self.catalog(), self.recent_parts());
        let is_ready = |feed: &&Feed| Generation::newest(feed, &parts).is_some_and(Generation::is_live);
        for feed in catalog.feeds.iter().filter(is_ready) {
            let opener = openers.iter().find(|opener| opener.opens(feed.spec.sink));
            let Some(settings) = opener.and_then(|opener| opener.upgraded(feed)) else { continue };
            let mut feed = feed.clone();
            feed.spec.settings = settings;
            match self.do_chore(Chore::Upgrade(&feed)).await {
                Err(error) if error.reason() != Reason::ConditionFailed => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    async fn do_chores(&self) -> Result<()> {
        let (catalog, now) = (self.refresh(false).await?, self.remote().await?.now());
        if chores(&catalog.tables, &catalog.feeds, &self.recent_parts().0, now).is_empty() {
            return Ok(());
        }
        let ((parts, now), catalog, mut done) =
            (self.current_parts().await?, self.refresh(true).await?, Ok(()));
        let due = chores(&catalog.tables, &catalog.feeds, &parts, now);
        let creates = due.iter().any(|chore| matches!(chore, Chore::Create(_)));
        for chore in due {
            match self.do_chore(chore).await {
                // Another worker was first.
                Err(error) if matches!(error.reason(), Reason::ConditionFailed | Reason::TableNotFound) => {}
                result => done = done.and(result),
            }
        }
        if creates && done.is_ok() {
            self.refresh(false).await?;
            self.news.notify_waiters();
        }
        done
    }

    pub(super) async fn do_chore(&self, chore: Chore<'_>) -> Result<()> {
        let remote = self.remote().await?;
        let admin = remote.client.admin();
        match chore {
            Chore::Hold(table, hold) => {
                let version = definitions(table).get(TABLE, HOLD).map_or(0, |present| present.version);
                let definition = Definition {
                    version,
                    ..Definition::new(TABLE, HOLD, hold.as_ref().map(crate::encode).unwrap_or_default())
                };
                let request = v1::DefineRequest {
                    table: table.name.clone(),
                    definition: Some(to_wire(&definition)),
                    remove: hold.is_none(),
                };
                admin.define(request).await.map(drop)
            }
            Chore::Create(feed) => {
                // No step checks the skipped rows of a migration for losses.
                let is_strict = feed.spec.sink == Kind::Migration;
                let policy = if is_strict { v1::Policy::Strict } else { feed.table_spec().policy() };
                create_tables(&remote.client, feed, policy).await?;
                let parts = Part::all_new(
                    feed,
                    cut(&remote.client, feed).await?,
                    remote.latest(FEEDS_TABLE).await?.prev(),
                );
                remote
                    .write(FEEDS_TABLE, parts.iter().map(cluster::store).collect(), (Hlc::MIN, Hlc::MAX))
                    .await
                    .map(drop)
            }
            Chore::Rebuild(feed) | Chore::Upgrade(feed) => {
                let mut feed = feed.clone();
                feed.spec.rebuild();
                tracing::info!(
                    feed = feed.name(),
                    generation = feed.spec.generation,
                    "a feed is built again"
                );
                admin.define(feed.request(false)).await.map(drop)
            }
            Chore::Remove(parts) => remote
                .write(FEEDS_TABLE, parts.iter().map(cluster::remove).collect(), (Hlc::MIN, Hlc::MAX))
                .await
                .map(drop),
            Chore::DropTable(name) => admin.drop_table(name).await,
            Chore::Reconfigure(request) => admin.reconfigure_table(request).await.map(drop),
            Chore::Change(request) => admin.change_table(request).await.map(drop),
        }
    }
}

/// Creates `ebla.feeds`, which stays one tablet, and the hidden table of the newest generation. The leader zone
/// follows as a chore, because its servers may be offline.
async fn create_tables(client: &Client, feed: &Feed, policy: v1::Policy) -> Result<()> {
    let strict =
        v1::TableSpec { policy: v1::Policy::Strict.into(), retention_ms: RETENTION_MS, ..Default::default() };
    let progress = (FEEDS_TABLE.to_owned(), strict, RowGroups::by_slashes(0).definition());
    let sink = (
        PartId::first_of(feed).sink_table(),
        sink_spec(&feed.table, policy),
        Definition::new("sink", "feed", feed.name()),
    );
    for (name, spec, definition) in
        [progress].into_iter().chain((feed.spec.sink != Kind::Search).then_some(sink))
    {
        let definitions = vec![to_wire(&definition)];
        let request = v1::CreateTableRequest { name, spec: Some(spec), definitions, ..Default::default() };
        match client.admin().create_table(request).await {
            Err(error) if error.reason() != Reason::TableExists => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

/// The ranges of a new generation. They end where tablets end, or else have equal numbers of rows.
async fn cut(client: &Client, feed: &Feed) -> Result<Vec<KeyRange>> {
    let name = &feed.table.name;
    let parts = parts_wanted(
        feed,
        client.admin().describe_table(name).await?.table.map_or(0, |summary| summary.bytes),
    );
    let mut starts: Vec<_> = client
        .internal()
        .tablet_ranges(name, &KeyRange::all())
        .await?
        .iter()
        .map(|tablet| tablet.start().clone())
        .collect();
    if starts.len() < parts {
        starts = sample_keys(client, name, 16 * parts).await?;
    }
    let mut cuts: Vec<_> =
        (1..parts).filter_map(|part| starts.get(part * starts.len() / parts)).cloned().collect();
    cuts.dedup();
    Ok(KeyRange::cut_at(&cuts).unwrap_or_else(|_| vec![KeyRange::all()]))
}

/// Keys at equal distances: `count` to twice as many, or all.
async fn sample_keys(client: &Client, table: &str, count: usize) -> Result<Vec<Bytes>> {
    let (mut rows, mut keys, mut seen, mut stride) =
        (client.scan(table, Scan { keys_only: true, ..Scan::all() })?, Vec::new(), 0_u64, 1);
    while let Some(row) = rows.try_next().await? {
        keys.extend(seen.is_multiple_of(stride).then(|| Bytes::copy_from_slice(&row.key)));
        seen += 1;
        if keys.len() == 2 * count {
            (keys, stride) = (keys.into_iter().step_by(2).collect(), 2 * stride);
        }
    }
    Ok(keys)
}
