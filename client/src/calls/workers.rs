//! Calls of workers that have no effect, such as searches, and what workers ask about their callers.
//!
//! Such a call is hedged: while one worker is silent, the next one is asked too.

use crate::client::{Client, Internal, Recent};
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{
    FRAGMENT_OUTPUT_BYTES_MAX, HEDGE_AFTER, RIGHTS_KEPT, RIGHTS_KEPT_MAX, WORKER_GRACE, WORKERS_KEPT,
};
use crate::routes::no_tables;
use ebla_kernel::meta::ClusterVersion;
use ebla_kernel::range::KeyRange;
use ebla_proto::access::Line;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::rights_service_client::RightsServiceClient;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use ebla_proto::v1::search_service_client::SearchServiceClient;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rand::seq::SliceRandom as _;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Response, Status};

impl Client {
    /// One page of a full-text search.
    ///
    /// # Errors
    /// `FEED_NOT_FOUND` without an index, `NO_WORKER`, `FEED_BEHIND`, `PAGE_TOO_OLD`, `BAD_REQUEST`, and what reads report.
    pub async fn search(&self, mut request: v1::SearchRequest) -> Result<v1::SearchResponse, Error> {
        if request.timeout_ms == 0 {
            request.timeout_ms = whole_ms(self.timeout);
        }
        let (client, request) = (self.with_timeout(Duration::from_millis(request.timeout_ms)), &request);
        let call = |line| async {
            SearchServiceClient::new(line)
                .max_decoding_message_size(FRAGMENT_OUTPUT_BYTES_MAX)
                .search(request.clone())
                .await
        };
        Internal(&client).at_worker(Some("search"), call).await
    }

    async fn at_source<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        call: impl Fn(Line) -> F,
    ) -> Result<T, Error> {
        let answer = timeout(self.timeout, self.hedged(self.router().sources(), &call)).await.ok().flatten();
        answer.unwrap_or_else(|| Err(Error::new(Reason::Unavailable, "no server answers: see `ebla status`")))
    }

    /// The first answer, or the last failure. None without an address.
    async fn hedged<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        addresses: Vec<String>,
        call: &impl Fn(Line) -> F,
    ) -> Option<Result<T, Error>> {
        let ask = |address: String| async move {
            Ok(call(self.channels().get(&address, Lane::Calls)?).await?.into_inner())
        };
        let (mut addresses, mut calls, mut last) = (addresses.into_iter(), FuturesUnordered::new(), None);
        loop {
            calls.extend(addresses.next().map(ask));
            let ended: Option<Result<T, Error>> = tokio::select! {
                ended = calls.next() => ended,
                // A call that is merely slow must not occupy all workers.
                () = sleep(HEDGE_AFTER), if calls.len() == 1 => continue,
            };
            match ended {
                Some(Err(error)) if error.is_retryable() => last = Some(Err(error)),
                ended => return ended.or(last),
            }
        }
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.shared.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Internal<&Client> {
    /// Makes a call that has no effect at any worker, or at one that `does` something.
    ///
    /// # Errors
    /// `NO_WORKER`, and what the worker reports.
    pub async fn at_worker<T, F>(self, does: Option<&str>, call: impl Fn(Line) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut why, mut may_be_stale) = ("no worker runs it".to_owned(), true);
        loop {
            let mut workers = self.recent_workers(may_be_stale).await?;
            workers.retain(|worker| does.is_none_or(|wanted| worker.does.iter().any(|does| does == wanted)));
            workers.shuffle(&mut rand::rng());
            workers.sort_by_key(|worker| Some(&worker.zone) != self.router().zone.as_ref());
            let addresses = workers.into_iter().map(|worker| worker.address).collect();
            match timeout(self.timeout.saturating_add(WORKER_GRACE), self.hedged(addresses, &call)).await {
                Ok(Some(Err(error))) if error.reason() == Reason::Unavailable => {
                    why = format!("no worker answers ({error})")
                }
                Ok(Some(answer)) => return answer,
                Ok(None) => {}
                Err(_) => (why, may_be_stale) = ("no worker answers in time".to_owned(), false),
            }
            if !std::mem::take(&mut may_be_stale) {
                let hint = format!(
                    "the call needs a worker, and {why}: see `ebla worker list`, or start one with `ebla worker`"
                );
                return Err(Error::new(Reason::NoWorker, hint));
            }
        }
    }

    /// The connection to a worker. Calls on it carry the client's token.
    ///
    /// # Errors
    /// For a malformed address.
    pub fn line_to(self, address: &str) -> Result<Line, Error> {
        self.channels().get(address, Lane::Calls)
    }

    /// Checks that the token may read some keys, or else operate them. A success counts for a moment.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, `UNAUTHENTICATED`, or `UNAVAILABLE` if no server answers.
    pub async fn check_read(self, table: &str, keys: &KeyRange, or_operate: bool) -> Result<(), Error> {
        let (from, to) = (keys.start().clone(), keys.end().cloned().unwrap_or_default());
        let (request, asked) =
            (v1::CheckRightRequest { table: table.to_owned(), from, to, or_operate }, Instant::now());
        if self.recent().granted.get(&request).is_some_and(|at| at.elapsed() < RIGHTS_KEPT) {
            return Ok(());
        }
        self.at_source(|line| async { RightsServiceClient::new(line).check_right(request.clone()).await })
            .await?;
        let granted = &mut self.recent().granted;
        if granted.len() >= RIGHTS_KEPT_MAX {
            granted.clear();
        }
        granted.insert(request, asked);
        Ok(())
    }

    /// The keys that the token may read and write.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, or `UNAVAILABLE` if no server answers.
    pub async fn rights(self) -> Result<v1::ListRightsResponse, Error> {
        self.rights_in("").await
    }

    /// The same, and whether the token has any right in the database of this stored name.
    ///
    /// # Errors
    /// As [`Self::rights`].
    pub async fn rights_in(self, database: &str) -> Result<v1::ListRightsResponse, Error> {
        let request = v1::ListRightsRequest { database: database.to_owned() };
        self.at_source(|line| async { RightsServiceClient::new(line).list_rights(request.clone()).await })
            .await
    }

    /// The version of the metadata, as some server knows it.
    ///
    /// # Errors
    /// `UNAVAILABLE` if no server answers.
    pub async fn metadata_version(self) -> Result<u64, Error> {
        Ok(self.map_without_tables().await?.version)
    }

    /// Refuses features that a server of release 0.5.0 would ignore without a word. Cached routes usually tell the version.
    ///
    /// # Errors
    /// `NOT_FINALIZED`, or as [`Self::metadata_version`].
    pub async fn require_version_6(self, features: &str) -> Result<(), Error> {
        if !self.router().may_meet_previous_release()
            || ClusterVersion(self.map_without_tables().await?.cluster_version) >= ClusterVersion::SIXTH
        {
            return Ok(());
        }
        let hint = format!("{features} need cluster version 6: run `ebla upgrade finalize`");
        Err(Error::new(Reason::NotFinalized, hint))
    }

    /// The client keeps the addresses of this map, so that it can reach the servers while no master answers.
    pub(super) async fn map_without_tables(self) -> Result<v1::RouteMap, Error> {
        let ask = |line| async { RouteServiceClient::new(line).get_routes(no_tables()).await };
        let map = self.at_source(ask).await?.routes;
        Ok(map.inspect(|map| self.router().cluster().put_addresses(map)).unwrap_or_default())
    }

    /// As [`Client::workers`]. While no master answers, the last list stays.
    ///
    /// # Errors
    /// `UNAVAILABLE` if no master has ever answered.
    pub async fn recent_workers(self, may_be_stale: bool) -> Result<Vec<v1::Worker>, Error> {
        let known = match &mut self.recent().workers {
            Some((at, known)) if may_be_stale && at.elapsed() < WORKERS_KEPT => return Ok(known.clone()),
            Some((at, known)) => {
                *at = Instant::now();
                Some(known.clone())
            }
            None => None,
        };
        let workers = match known {
            Some(known) => self.with_timeout(HEDGE_AFTER).workers().await.unwrap_or(known),
            None => self.workers().await?,
        };
        self.recent().workers = Some((Instant::now(), workers.clone()));
        Ok(workers)
    }
}
