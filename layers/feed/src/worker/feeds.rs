//! What a worker knows of all feeds.

use crate::claim::Claim;
use crate::cluster::Cluster as _;
use crate::definition::Feed;
use crate::limits::{CLAIM_MS, HEARTBEAT_MS, LOOK_EVERY, LOOK_MS_PER_PART};
use crate::pure::{Generation, Part, PartId, later, parts_of};
use crate::remote::{Remote, read_parts};
use crate::sink::Sink;
use crate::{Result, lock};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, v1};
use ebla_keys::{Key, KeySource, Wrapped};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, OnceCell};

/// The feeds of a worker. It reads and writes with the worker's own rights.
pub struct Feeds {
    /// Where other workers reach it.
    pub address: String,
    builder: ebla_client::Builder,
    remote: OnceCell<Arc<Remote>>,
    master_keys: Option<KeySource>,
    /// For each encrypted table, its wrapped key and the key itself.
    keys: Mutex<HashMap<u32, (Bytes, Key)>>,
    pub(super) catalog: Mutex<Arc<Catalog>>,
    parts: Mutex<(Arc<[Part]>, Hlc)>,
    /// The parts that it holds, without their number of copy.
    pub(super) held: Mutex<BTreeMap<PartId, Arc<Held>>>,
    /// Search indexes whose claims have ended. They answer until the parts can be read and claimed again.
    pub(super) unclaimed: Mutex<BTreeMap<PartId, Arc<dyn Sink>>>,
    /// Wakes the loops that claim parts and do chores.
    pub(super) news: Notify,
    /// The tables whose parts are to be claimed before the next round, and what tells of one.
    pub(super) changed_tables: Mutex<BTreeSet<u32>>,
    pub(super) table_news: Notify,
    /// Held while the catalog is replaced, so that an older list does not undo a newer one.
    pub(super) listing: tokio::sync::Mutex<()>,
    /// Told after each step here.
    pub(super) stepped: Notify,
    /// Whether the last listing had a table of a standby.
    pub(super) has_mirrors: AtomicBool,
}

/// What masters have told.
#[derive(Clone, Default)]
pub(super) struct Catalog {
    /// None before the first answer.
    pub version: Option<u64>,
    pub tables: Arc<[v1::TableSummary]>,
    pub feeds: Arc<[Feed]>,
    pub workers: Vec<v1::Worker>,
}

/// A part that has a task here.
#[derive(Default)]
pub(super) struct Held {
    pub open: OnceLock<(Arc<Claim>, Arc<dyn Sink>)>,
    /// The worker that the part preferred when this one claimed it.
    pub preferred: Option<String>,
    /// Whether the feed was paused when the part was claimed.
    pub was_paused: bool,
    pub hurry: Notify,
    pub stop: Notify,
    /// The table's key is destroyed, so the files can go.
    pub is_destroyed: AtomicBool,
}

impl std::fmt::Debug for Feeds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Feeds").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Feeds {
    /// It connects at its first use. Without `master_keys` it cannot serve encrypted tables.
    #[must_use]
    pub fn new(address: String, builder: ebla_client::Builder, master_keys: Option<KeySource>) -> Arc<Self> {
        let (remote, keys, catalog, parts, held, unclaimed, news, stepped) = Default::default();
        Arc::new(Self {
            address,
            builder,
            remote,
            master_keys,
            keys,
            catalog,
            parts,
            held,
            unclaimed,
            news,
            changed_tables: Mutex::default(),
            table_news: Notify::new(),
            listing: tokio::sync::Mutex::default(),
            has_mirrors: AtomicBool::new(false),
            stepped,
        })
    }

    pub(super) async fn remote(&self) -> Result<&Arc<Remote>> {
        self.remote
            .get_or_try_init(|| async {
                self.builder.clone().connect().await.map(|client| Arc::new(Remote::new(client)))
            })
            .await
    }

    /// The worker's own client. Check the caller's rights before you return what it reads.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub async fn client(&self) -> Result<&Client> {
        Ok(&self.remote().await?.client)
    }

    /// An estimate of the cluster's time.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub async fn now(&self) -> Result<Hlc> {
        Ok(self.remote().await?.now())
    }

    pub(super) fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&lock(&self.catalog))
    }

    /// The pause of the loops that claim parts and do chores. Each round reads all parts.
    pub(super) fn look_interval(&self) -> Duration {
        let ms = lock(&self.parts).0.len() as u64 * LOOK_MS_PER_PART;
        Duration::from_millis(ms.min(HEARTBEAT_MS)).max(LOOK_EVERY)
    }

    /// All tables, as they were a moment ago.
    pub fn known_tables(&self) -> Arc<[v1::TableSummary]> {
        Arc::clone(&lock(&self.catalog).tables)
    }

    /// All feeds, as they were a moment ago.
    pub fn known(&self) -> Arc<[Feed]> {
        Arc::clone(&lock(&self.catalog).feeds)
    }

    /// The parts of all feeds as they were a moment ago, and that timestamp.
    pub fn recent_parts(&self) -> (Arc<[Part]>, Hlc) {
        lock(&self.parts).clone()
    }

    /// The same as of now.
    ///
    /// # Errors
    /// Those of a scan.
    pub async fn current_parts(&self) -> Result<(Arc<[Part]>, Hlc)> {
        let remote = self.remote().await?;
        let (parts, now) = read_parts(&remote.client, String::new(), None).await?;
        remote.hear(now);
        let read = (parts.into(), now);
        lock(&self.parts).clone_from(&read);
        Ok(read)
    }

    /// The parts of one feed at a timestamp, or now.
    ///
    /// # Errors
    /// Those of a scan.
    pub async fn parts_at(&self, feed: &Feed, at: Option<Hlc>) -> Result<(Vec<Part>, Hlc)> {
        let remote = self.remote().await?;
        let (parts, read_at) = read_parts(&remote.client, PartId::first_of(feed).feed_prefix(), at).await?;
        // Until its first read of all parts, a worker has only its own clock.
        if at.is_none() && self.recent_parts().0.is_empty() {
            remote.hear(read_at);
        }
        Ok((parts, read_at))
    }

    /// Whether `ebla.feeds` has not answered for as long as a claim lasts. It is strict, so a degraded table can outlast it.
    pub fn is_stalled(&self) -> bool {
        let read_at = lock(&self.parts).1;
        self.remote.get().is_some_and(|remote| later(read_at, CLAIM_MS) < remote.now())
    }

    /// As [`Self::parts_at`], for a reader that accepts old results. While the worker [is stalled](Self::is_stalled),
    /// it gives the parts that were read last.
    ///
    /// # Errors
    /// Those of a scan.
    pub async fn parts_or_last(&self, feed: &Feed, at: Option<Hlc>) -> Result<(Vec<Part>, Hlc)> {
        let last = async {
            loop {
                tokio::time::sleep(LOOK_EVERY / 2).await;
                let (parts, read_at) = self.recent_parts();
                if self.is_stalled()
                    && at.is_none_or(|at| read_at <= at)
                    && Generation::serving(feed, &parts).is_some()
                {
                    return (parts_of(feed, &parts).to_vec(), read_at);
                }
            }
        };
        tokio::select! {
            read = self.parts_at(feed, at) => read,
            last = last => Ok(last),
        }
    }

    /// The key of a table, if it is encrypted. Each call asks whether the key still exists.
    ///
    /// # Errors
    /// `KEY_DESTROYED`, or `FEED_BEHIND` if the worker lacks the master key.
    pub async fn key(&self, feed: &Feed) -> Result<Option<Key>> {
        if !feed.table_spec().encrypted {
            return Ok(None);
        }
        let wrapped = self.client().await?.internal().wrapped_key(&feed.table.name).await;
        let wrapped =
            wrapped.inspect_err(|_| drop(lock(&self.keys).remove(&feed.table.id)))?.unwrap_or_default();
        if let Some((_, key)) =
            lock(&self.keys).get(&feed.table.id).filter(|(known, _)| *known == wrapped.wrapped)
        {
            return Ok(Some(key.clone()));
        }
        let closed = |why: String| {
            Error::new(
                Reason::FeedBehind,
                format!(
                    "the worker at {} cannot open the key of table {:?}: {why}",
                    self.address, feed.table.name
                ),
            )
        };
        let source = self
            .master_keys
            .as_ref()
            .ok_or_else(|| closed("start it with --key-file or --key-command".to_owned()))?;
        let opened = source.read().await.and_then(|masters| {
            masters.open(&Wrapped { master: wrapped.master_key, bytes: wrapped.wrapped.to_vec() })
        });
        let key = opened.map_err(|error| closed(error.to_string()))?;
        lock(&self.keys).insert(feed.table.id, (wrapped.wrapped, key.clone()));
        Ok(Some(key))
    }
}
