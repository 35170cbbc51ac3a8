//! Search in one worker: opens the indexes of its parts, and chooses the copies that answer a search.

use crate::index::PartIndex;
use crate::limits::{COPY_LAG_MS, COPY_PATIENCE, RETRY_AFTER, TIMEOUT, WRITER_BYTES};
use crate::model::Model;
use crate::page::{Page, too_old};
use crate::query::Request;
use crate::search::{Ask, COPY, Search, Source, not_here};
use crate::{Result, bad_request, lock};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, v1};
use ebla_feed::{Feed, Feeds, Generation, Kind, Opener, Opening, Part, PartId, Sink};
use ebla_kernel::range::KeyRange;
use ebla_schema::Schema;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// The writer of a part takes one in so many bytes of the worker's memory.
const WRITER_SHARE: usize = 16;

/// The model of a generation, behind the version of the table from which it was made.
type Modelled = (Arc<v1::Table>, Arc<Model>);

/// The search indexes of a worker.
pub struct SearchService {
    feeds: Arc<Feeds>,
    dir: PathBuf,
    writer_bytes: usize,
    /// The feed of each part owns its index.
    open: Mutex<HashMap<PartId, Weak<PartIndex>>>,
    models: Mutex<HashMap<PartId, Modelled>>,
}

/// A search between its tries.
struct Asked<'a> {
    caller: &'a Client,
    wire: &'a v1::SearchRequest,
    /// Each copy must have the writes up to here.
    fresh: Hlc,
    /// The copies that have failed, once for each time.
    failed: Vec<String>,
}

impl SearchService {
    /// Keeps its indexes below `dir`. It deletes unused indexes there, and nothing else.
    #[must_use]
    pub fn new(feeds: Arc<Feeds>, dir: PathBuf, memory_bytes: usize) -> Arc<Self> {
        let writer_bytes = (memory_bytes / WRITER_SHARE).clamp(*WRITER_BYTES.start(), *WRITER_BYTES.end());
        Arc::new(Self { feeds, dir, writer_bytes, open: Mutex::default(), models: Mutex::default() })
    }

    /// One page of hits, with the rights of `caller`.
    ///
    /// # Errors
    /// As [`Client::search`].
    pub async fn search(&self, caller: &Client, wire: &v1::SearchRequest) -> Result<v1::SearchResponse> {
        let (began, timeout) = (
            Instant::now(),
            Some(Duration::from_millis(wire.timeout_ms)).filter(|time| !time.is_zero()).unwrap_or(TIMEOUT),
        );
        caller.internal().check_read(&wire.table, &KeyRange::prefix(wire.prefix.clone()), false).await?;
        let feed = self.feed(&wire.table).await?;
        let answer = tokio::time::timeout(
            timeout,
            self.until_answered(Asked { caller, wire, fresh: Hlc::MIN, failed: Vec::new() }, feed.clone()),
        )
        .await;
        metrics::histogram!("ebla_search_seconds").record(began.elapsed());
        answer.unwrap_or_else(|_| {
            let (parts, now) = self.feeds.recent_parts();
            Err(Feeds::behind(&feed, &parts, now))
        })
    }

    /// One phase of a search that another worker runs for `caller`.
    ///
    /// # Errors
    /// `FEED_BEHIND` if this worker does not have the part.
    pub async fn search_part(
        &self,
        caller: &Client,
        request: v1::SearchPartRequest,
    ) -> Result<v1::SearchPartResponse> {
        let wire = request.search.unwrap_or_default();
        caller.internal().check_read(&wire.table, &KeyRange::prefix(wire.prefix.clone()), false).await?;
        let ask: Ask = borsh::from_slice(&request.ask)
            .map_err(|_| bad_request("the phase has an unknown format: upgrade all workers"))?;
        let index = self.index(ask.part).filter(|index| index.table == wire.table).ok_or_else(not_here)?;
        let request = Arc::new(Request::new(wire, Arc::clone(&index.model))?);
        Ok(v1::SearchPartResponse { answer: crate::encode(&ask.answer(index, request).await?).into() })
    }

    async fn until_answered(&self, mut asked: Asked<'_>, mut feed: Feed) -> Result<v1::SearchResponse> {
        let (mut parts, mut now) = self.feeds.recent_parts();
        if self.feeds.is_stalled() {
            // No step would notice it.
            self.refuse_destroyed(&feed).await?;
        }
        if asked.wire.fresh && asked.wire.page.is_empty() {
            asked.fresh = self.feeds.client().await?.now(&asked.wire.table).await?;
            (parts, now) = Box::pin(self.feeds.reach(asked.caller, &feed, asked.fresh, Duration::MAX))
                .await
                .map(|(parts, now)| (parts.into(), now))?;
        } else if !Generation::newest(&feed, &parts).is_some_and(|newest| newest.has_reached(Hlc::MIN)) {
            // The newest generation may have taken over a moment ago.
            (parts, now) = self.parts(&feed).await?;
        }
        loop {
            let failed = match self.try_once(&asked, &feed, &parts, now).await {
                Err(error) if error.fact(COPY).is_some() => error.fact(COPY).unwrap_or_default().to_owned(),
                answer => return answer,
            };
            if asked.failed.contains(&failed) {
                self.refuse_destroyed(&feed).await?;
                tokio::time::sleep(RETRY_AFTER).await;
                feed = self.feed(&asked.wire.table).await?;
                (parts, now) = self.parts(&feed).await?;
            }
            asked.failed.push(failed);
        }
    }

    async fn parts(&self, feed: &Feed) -> Result<(Arc<[Part]>, Hlc)> {
        Box::pin(self.feeds.parts_or_last(feed, None)).await.map(|(parts, now)| (parts.into(), now))
    }

    async fn refuse_destroyed(&self, feed: &Feed) -> Result<()> {
        self.feeds
            .key(feed)
            .await
            .err()
            .filter(|error| error.reason() == Reason::KeyDestroyed)
            .map_or(Ok(()), Err)
    }

    async fn try_once(
        &self,
        asked: &Asked<'_>,
        feed: &Feed,
        parts: &[Part],
        now: Hlc,
    ) -> Result<v1::SearchResponse> {
        let (none, now_ms) = (|| not_here().with_fact(COPY, "none"), self.feeds.now().await?.ms());
        let (serving, page) =
            (Generation::serving(feed, parts).ok_or_else(none)?, Page::of(asked.wire, now_ms)?);
        let (request, mut sources) =
            (Arc::new(Request::new(asked.wire.clone(), self.model(feed, serving.first())?)?), Vec::new());
        for (place, copies) in
            serving.parts().filter(|copies| copies[0].range.overlaps(&request.keys)).enumerate()
        {
            let source = match &page {
                None => self.choose(asked, copies, now).ok_or_else(none)?,
                Some(page) => {
                    let named = page
                        .sources
                        .get(place)
                        .and_then(|(copy, snapshot)| Some((copies.get(usize::from(*copy))?, *snapshot)));
                    named
                        .map(|(copy, snapshot)| Source {
                            snapshot: Some(snapshot),
                            ..self.source(copy, Duration::MAX)
                        })
                        .ok_or_else(too_old)?
                }
            };
            sources.push(source);
        }
        Search { caller: asked.caller, request, sources, page, now_ms }.run().await
    }

    /// The copy to ask: one that has not failed, is held and keeps up. This worker's own saves two calls.
    fn choose<'a>(&self, asked: &Asked<'_>, copies: &'a [Part], now: Hlc) -> Option<Source<'a>> {
        let able =
            || copies.iter().filter(|copy| copy.progress.is_live && copy.progress.checkpoint >= asked.fresh);
        let best_ms = able().map(|copy| copy.progress.checkpoint.ms()).max()?;
        let failures =
            |copy: &Part| asked.failed.iter().filter(|failed| **failed == copy.id.to_string()).count();
        let lags = |copy: &Part| copy.progress.checkpoint.ms() + COPY_LAG_MS < best_ms;
        let copy = able().min_by_key(|copy| {
            (
                failures(copy),
                !copy.is_held(now),
                lags(copy),
                copy.holder != self.feeds.address,
                rand::random::<u8>(),
            )
        })?;
        Some(self.source(copy, COPY_PATIENCE * (1 << asked.failed.len().min(10))))
    }

    fn source<'a>(&self, copy: &'a Part, patience: Duration) -> Source<'a> {
        Source {
            copy,
            local: self.index(copy.id).filter(|_| copy.holder == self.feeds.address),
            snapshot: None,
            patience,
        }
    }

    async fn feed(&self, table: &str) -> Result<Feed> {
        let (client, of) = (self.feeds.client().await?, |table| {
            Feed::all(&table).find(|feed| feed.spec.sink == Kind::Search)
        });
        let none = || {
            Error::new(
                Reason::FeedNotFound,
                format!("table {table:?} has no search index: create it with `ebla search set {table}`"),
            )
        };
        match of(client.internal().cached_table(table).await?) {
            Some(feed) => Ok(feed),
            None => of(Box::pin(client.internal().current_table(table)).await?).ok_or_else(none),
        }
    }

    fn model(&self, feed: &Feed, first: &Part) -> Result<Arc<Model>> {
        if let Some((_, model)) =
            lock(&self.models).get(&first.id).filter(|(table, _)| Arc::ptr_eq(table, &feed.table))
        {
            return Ok(Arc::clone(model));
        }
        let (model, mut models) =
            (Arc::new(Model::new(&first.settings, Schema::of(&feed.table)?)?), lock(&self.models));
        // The client has forgotten these versions of tables.
        models.retain(|_, (table, _)| Arc::strong_count(table) > 1 && table.id != feed.table.id);
        models.insert(first.id, (Arc::clone(&feed.table), Arc::clone(&model)));
        Ok(model)
    }

    fn index(&self, id: PartId) -> Option<Arc<PartIndex>> {
        lock(&self.open).get(&id.any_copy())?.upgrade()
    }

    fn path(&self, id: PartId) -> PathBuf {
        self.dir.join(id.any_copy().to_string())
    }
}

#[async_trait::async_trait]
impl Opener for SearchService {
    fn opens(&self, sink: Kind) -> bool {
        sink == Kind::Search
    }

    async fn open(&self, opening: Opening) -> Result<Arc<dyn Sink>> {
        let id = opening.part.id.any_copy();
        let index = Arc::new(PartIndex::open(self.path(id), opening, self.writer_bytes).await?);
        lock(&self.open).insert(id, Arc::downgrade(&index));
        Ok(index)
    }

    fn upgraded(&self, feed: &Feed) -> Option<String> {
        crate::Settings::upgraded(&feed.spec.settings)
    }

    fn has_files(&self, id: PartId) -> bool {
        self.path(id).exists()
    }

    fn keep_files(&self, kept: &[PartId]) {
        lock(&self.open).retain(|_, index| index.strong_count() > 0);
        let kept: Vec<_> = kept.iter().map(|id| self.path(*id)).collect();
        for path in std::fs::read_dir(&self.dir)
            .into_iter()
            .flatten()
            .flatten()
            .filter(|entry| entry.file_name().to_str().is_some_and(PartId::is_name))
            .map(|entry| entry.path())
            .filter(|path| !kept.contains(path))
        {
            if let Err(error) = std::fs::remove_dir_all(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot delete an unused search index");
            }
        }
    }
}
