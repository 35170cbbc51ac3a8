//! One try of a search: asks one copy of each part twice, and then reads the hits.

use crate::index::{Found, Hit, PartIndex, Snapshot, Wanted, collect, survey};
use crate::limits::{
    ANSWER_BYTES_MAX, GETS_AT_ONCE, INLINE_WORK_MAX, PAGE_BYTES, PAGE_HITS, PAGE_HITS_MAX, PHASES_AT_ONCE,
    VARIANTS_MAX,
};
use crate::page::{Page, too_old};
use crate::query::{Matcher, Plan, Request, Statistics};
use crate::{Result, bad_request};
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::search_service_client::SearchServiceClient;
use ebla_client::{Cell, Client, Error, Hlc, Reason, Value, v1};
use ebla_feed::{Part, PartId};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The fact of an error that names the copy which has failed.
pub(crate) const COPY: &str = "copy";

/// What a part is asked.
#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct Ask {
    pub part: PartId,
    /// None for the newest.
    snapshot: Option<u64>,
    /// None in the first phase.
    hits: Option<(Statistics, Wanted)>,
}

#[derive(Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Answer {
    snapshot: u64,
    checkpoint: Hlc,
    statistics: Statistics,
    found: Found,
}

pub(crate) fn not_here() -> Error {
    Error::new(Reason::FeedBehind, "the worker has no such state of the index: search again")
}

impl Ask {
    pub(crate) async fn answer(self, index: Arc<PartIndex>, request: Arc<Request>) -> Result<Answer> {
        static TURNS: Semaphore = Semaphore::const_new(PHASES_AT_ONCE);
        let (snapshot, checkpoint) = index.snapshot(self.snapshot).ok_or_else(not_here)?;
        if !self
            .hits
            .as_ref()
            .is_none_or(|(statistics, wanted)| statistics.fits(&request) && wanted.hits <= 2 * PAGE_HITS_MAX)
        {
            return Err(bad_request("the phase does not fit its search: call `Search`"));
        }
        let is_short = snapshot.searcher.num_docs()
            * (1 + request.clauses.len() + request.facets.len()) as u64
            <= INLINE_WORK_MAX;
        let run = move || {
            index.read(|| self.run(&snapshot, &request)).map(|answer| Answer { checkpoint, ..answer })
        };
        if is_short {
            return run();
        }
        let turn = TURNS.acquire().await;
        tokio::task::spawn_blocking(move || (run(), turn).0).await.map_err(|_| not_here())?
    }

    fn run(&self, snapshot: &Snapshot, request: &Request) -> tantivy::Result<Answer> {
        let answer = Answer { snapshot: snapshot.id, ..Answer::default() };
        Ok(match &self.hits {
            None => Answer { statistics: survey(snapshot, request)?, ..answer },
            Some((statistics, wanted)) => Answer {
                found: collect(snapshot, request, &Plan::new(request, statistics), wanted)?,
                ..answer
            },
        })
    }
}

/// The copy that answers for a part.
pub(crate) struct Source<'a> {
    pub copy: &'a Part,
    /// Its index, if this worker holds it.
    pub local: Option<Arc<PartIndex>>,
    pub snapshot: Option<u64>,
    /// How long it may be silent.
    pub patience: Duration,
}

pub(crate) struct Search<'a> {
    pub caller: &'a Client,
    pub request: Arc<Request>,
    pub sources: Vec<Source<'a>>,
    pub page: Option<Page>,
    pub now_ms: u64,
}

impl Search<'_> {
    pub(crate) async fn run(mut self) -> Result<v1::SearchResponse> {
        let (surveyed, mut statistics) = (self.ask_all(None).await?, Statistics::default());
        let mut response = v1::SearchResponse { indexed_ts: u64::MAX, ..Default::default() };
        for (source, answer) in self.sources.iter_mut().zip(surveyed) {
            (source.snapshot, response.indexed_ts) =
                (Some(answer.snapshot), response.indexed_ts.min(answer.checkpoint.0));
            statistics.add(answer.statistics);
        }
        statistics.truncate(VARIANTS_MAX);
        let (request, plan) = (&*self.request, Plan::new(&self.request, &statistics));
        let size = Some(request.wire.page_size as usize)
            .filter(|size| *size > 0)
            .or(self.page.as_ref().map(|page| page.size))
            .unwrap_or(PAGE_HITS);
        let mut wanted = Wanted {
            after: self.page.as_ref().map(|page| page.after.clone()),
            hits: size + 1,
            now_ms: self.now_ms,
        };
        let (mut matcher, mut bytes) = (Matcher::new(request, &plan), 0);
        // Hits whose rows are gone leave the page short, so the parts may be asked for more.
        loop {
            let mut found = Found::default();
            self.ask_all(Some((statistics.clone(), wanted.clone())))
                .await?
                .into_iter()
                .for_each(|answer| found.add(answer.found, wanted.hits));
            (response.total, response.facets) = (found.total, self.facets(&found));
            let is_last = found.hits.len() < wanted.hits;
            let read = |hit: Hit| async {
                self.caller.get(&request.wire.table, hit.place.key.clone()).await.map(|cell| (hit, cell))
            };
            let mut rows = stream::iter(found.hits).map(read).buffered(GETS_AT_ONCE);
            while let Some((hit, cell)) = rows.try_next().await? {
                if let Some(after) =
                    wanted.after.take_if(|_| response.hits.len() == size || bytes >= PAGE_BYTES)
                {
                    let sources = self
                        .sources
                        .iter()
                        .map(|source| (source.copy.id.copy, source.snapshot.unwrap_or(0)))
                        .collect();
                    response.next =
                        Page { issued_ms: self.now_ms, size, sources, after }.token(&request.wire);
                    return Ok(response);
                }
                response.hits.extend(
                    cell.and_then(|cell| self.show(&hit, cell, &mut matcher))
                        .inspect(|shown| bytes += shown.encoded_len()),
                );
                wanted.after = Some(hit.place);
            }
            if is_last {
                return Ok(response);
            }
            wanted.hits = (4 * wanted.hits).min(2 * PAGE_HITS_MAX);
        }
    }

    /// A hit with its present row, unless that no longer matches (t1).
    fn show(
        &self,
        hit: &Hit,
        Cell { value, ts, .. }: Cell,
        matcher: &mut Matcher<'_>,
    ) -> Option<v1::SearchHit> {
        let Request { model, highlights, .. } = &*self.request;
        let counter = matches!(value, Value::Counter(_));
        let row = v1::Row {
            key: hit.place.key.clone().into(),
            value: value.into_bytes(),
            counter,
            ..Default::default()
        };
        let record = std::cell::LazyCell::new(|| model.read(&row));
        (ts.0 == hit.ts || matcher.matches(&record) || ebla_schema::is_seeded("StaleHitShown")).then(|| {
            v1::SearchHit {
                key: row.key.clone(),
                score: hit.score(),
                ts: ts.0,
                row: model.json(&row),
                highlights: highlights.iter().map(|text| matcher.highlight(&record, *text)).collect(),
            }
        })
    }

    fn facets(&self, found: &Found) -> Vec<v1::SearchFacet> {
        let (request, mut facets) = (&self.request, Vec::new());
        for (facet, (counts, is_cut)) in request.facets.iter().zip(&found.facets) {
            facets.push(v1::SearchFacet {
                field: request.model.filters[facet.filter].name.clone(),
                values: facet.values(request, counts),
                exact: !is_cut,
            });
        }
        facets
    }

    /// Fails unless every part answers (t3).
    async fn ask_all(&self, hits: Option<(Statistics, Wanted)>) -> Result<Vec<Answer>> {
        let asks: Vec<_> = self.sources.iter().map(|source| self.ask(source, hits.clone())).collect();
        try_join_all(asks).await
    }

    async fn ask(&self, source: &Source<'_>, hits: Option<(Statistics, Wanted)>) -> Result<Answer> {
        let ask = Ask { part: source.copy.id.any_copy(), snapshot: source.snapshot, hits };
        let answer = match &source.local {
            Some(index) => ask.answer(Arc::clone(index), Arc::clone(&self.request)).await,
            None => {
                tokio::time::timeout(source.patience, Box::pin(self.ask_holder(&source.copy.holder, ask)))
                    .await
                    .unwrap_or_else(|_| Err(not_here()))
            }
        };
        answer.or_else(|error| match error.reason() {
            Reason::BadRequest | Reason::PermissionDenied | Reason::Unauthenticated => Err(error),
            _ if self.page.is_some() => Err(too_old()),
            _ if ebla_schema::is_seeded("PartLeftOut") => Ok(Answer::default()),
            _ => Err(error.with_fact(COPY, source.copy.id)),
        })
    }

    async fn ask_holder(&self, address: &str, ask: Ask) -> Result<Answer> {
        let request = v1::SearchPartRequest {
            search: Some(self.request.wire.clone()),
            ask: crate::encode(&ask).into(),
        };
        let mut holder = SearchServiceClient::new(self.caller.internal().line_to(address)?)
            .max_decoding_message_size(ANSWER_BYTES_MAX);
        borsh::from_slice(&holder.search_part(request).await?.into_inner().answer).map_err(|_| not_here())
    }
}
