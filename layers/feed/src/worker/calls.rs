//! What callers and queries ask of a worker's feeds. A call to another worker carries the caller's token.

use super::feeds::{Feeds, Held};
use crate::cluster::Cluster as _;
use crate::control::{find, pick};
use crate::definition::{Feed, Kind};
use crate::limits::{CLAIM_MS, EXAMPLES_MAX, LOOK_EVERY, RETRY_AFTER, STEP_EVERY_MIN, WAKING_CHANGES};
use crate::pure::{Generation, Part, describe, later};
use crate::{Result, lock};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::feed_service_client::FeedServiceClient;
use ebla_client::{Client, Error, Hlc, Reason, Scan, v1};
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::Token;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A page of keys, and the log position at which it was read.
type WrittenKeys = (Vec<Bytes>, Option<Token>);

impl Feeds {
    /// The feeds of the tables that `caller` may read or operate.
    ///
    /// # Errors
    /// What masters and scans report.
    pub async fn list(&self, caller: &Client) -> Result<Vec<v1::Feed>> {
        let (feeds, (parts, now)) = (
            Feed::listed(&caller.admin().list_tables(Default::default()).await?),
            self.current_parts().await?,
        );
        let mut listed = Vec::new();
        for feed in feeds {
            let may = async |or_operate| match caller
                .internal()
                .check_read(&feed.table.name, &KeyRange::all(), or_operate)
                .await
            {
                Err(error) if error.reason() == Reason::PermissionDenied => Ok(false),
                checked => checked.map(|()| true),
            };
            let mut described = describe(&feed, &parts, now);
            if described.skipped > 0 && !may(false).await? {
                // A reason may quote a value.
                described.skipped_rows.iter_mut().for_each(|row| row.why.clear());
            }
            listed.extend(may(true).await?.then_some(described));
        }
        Ok(listed)
    }

    /// Waits until the newest generation of a feed has every write that was acknowledged before, in every copy that
    /// answers queries. Gives that timestamp.
    ///
    /// # Errors
    /// `FEED_BEHIND`, `FEED_NOT_FOUND` and `PERMISSION_DENIED`.
    pub async fn wait(&self, caller: &Client, name: &str, patience: Duration) -> Result<Hlc> {
        let feed = find(caller, name).await?;
        caller.internal().check_read(&feed.table.name, &KeyRange::all(), true).await?;
        let ts = self.after_all_writes(&feed).await?;
        let is_done = |parts: &[Part], now| {
            let lags =
                |copy: &Part| copy.is_held(now) && copy.progress.is_live && copy.progress.checkpoint < ts;
            Generation::newest(&feed, parts)
                .is_some_and(|newest| newest.has_reached(ts) && !newest.copies().iter().any(lags))
        };
        if !self.create_parts(&feed).await.unwrap_or(false) {
            self.news.notify_waiters();
        }
        self.wait_until(caller, &feed, (ts, patience), is_done).await?;
        self.current_parts().await.map(|_| ts)
    }

    /// `Client::now` leaves out a leader that is far ahead. A migration would lose its last writes (q5).
    async fn after_all_writes(&self, feed: &Feed) -> Result<Hlc> {
        let (client, table) = (self.client().await?, &feed.table.name);
        let mut latest = client.now(table).await?;
        if feed.spec.sink == Kind::Migration {
            for tablet in client.internal().tablet_ranges(table, &KeyRange::all()).await? {
                latest = latest.max(
                    client
                        .count(table, Scan::range(tablet.start().clone(), successor(tablet.start())))
                        .await?
                        .ts,
                );
            }
        }
        Ok(latest)
    }

    /// Waits until the generation that answers queries has every write up to `ts`. Gives the parts of the feed, and the
    /// timestamp at which they were read.
    ///
    /// # Errors
    /// `FEED_BEHIND`.
    pub async fn reach(
        &self,
        caller: &Client,
        feed: &Feed,
        ts: Hlc,
        patience: Duration,
    ) -> Result<(Vec<Part>, Hlc)> {
        let is_done = |parts: &[Part], _| {
            Generation::serving(feed, parts).is_some_and(|serving| serving.has_reached(ts))
        };
        self.wait_until(caller, feed, (ts, patience), is_done).await
    }

    async fn wait_until(
        &self,
        caller: &Client,
        feed: &Feed,
        (ts, patience): (Hlc, Duration),
        is_done: impl Fn(&[Part], Hlc) -> bool,
    ) -> Result<(Vec<Part>, Hlc)> {
        let (began, mut hurried) = (Instant::now(), Vec::new());
        loop {
            let stepped = self.stepped.notified();
            let (parts, now) = self.parts_at(feed, None).await?;
            if is_done(&parts, now) {
                return Ok((parts, now));
            }
            let current = self.client().await?.internal().cached_table(&feed.table.name).await?;
            let current = Feed::all(&current).find(|current| current.spec.id == feed.spec.id);
            let is_settled = began.elapsed() > RETRY_AFTER;
            if current.is_none() && is_settled {
                find(self.client().await?, &feed.name()).await?;
            }
            let is_paused = current.as_ref().is_some_and(|current| current.spec.paused) && is_settled;
            // A worker has given the part up, and no other one has taken it.
            let has_failed = began.elapsed() > 2 * Duration::from_millis(CLAIM_MS)
                && Generation::newest(feed, &parts).is_some_and(|newest| {
                    newest.leading().any(|copy| !copy.error.is_empty() && !copy.is_held(now))
                });
            if began.elapsed() >= patience || is_paused || has_failed {
                self.key(feed).await?;
                return Err(Self::behind(current.as_ref().unwrap_or(feed), &parts, now));
            }
            for copy in parts.iter().filter(|copy| copy.is_held(now) && copy.progress.checkpoint < ts) {
                if !hurried.contains(&(copy.id, copy.holder.clone())) {
                    hurried.push((copy.id, copy.holder.clone()));
                    self.hurry_holder(caller, copy)?;
                }
            }
            timeout((began.elapsed() / 8).clamp(STEP_EVERY_MIN / 5, LOOK_EVERY / 2), stepped).await.ok();
        }
    }

    /// The error for a reader that cannot wait for a feed any longer. It names no row.
    #[must_use]
    pub fn behind(feed: &Feed, parts: &[Part], now: Hlc) -> Error {
        let v1::Feed { name, state, lag_ms, error, .. } = describe(feed, parts, now);
        let is_attended = Generation::newest(feed, parts)
            .is_some_and(|newest| newest.parts().all(|copies| copies.iter().any(|copy| copy.is_held(now))));
        let why = match state.as_str() {
            "paused" => format!("is paused: run `ebla feed resume {name}`"),
            _ if !error.is_empty() => format!("fails: see `ebla feed describe {name}`"),
            _ if !is_attended => "has a part that no worker holds: see `ebla worker list`".to_owned(),
            "building" => format!("is being built: run `ebla feed wait {name}`"),
            _ => {
                format!("is {lag_ms} ms behind, or its holder does not answer: try again, or raise --timeout")
            }
        };
        Error::new(Reason::FeedBehind, format!("feed {name:?} {why}"))
    }

    /// Wakes a resting part, if a query has had to read many `changes` past its checkpoint.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub async fn note_backlog(&self, caller: &Client, copy: &Part, changes: usize) -> Result<()> {
        let now = self.now().await?;
        if changes >= WAKING_CHANGES && copy.is_held(now) && later(copy.progress.checkpoint, CLAIM_MS) < now {
            self.hurry_holder(caller, copy)?;
        }
        Ok(())
    }

    fn hurry_holder(&self, caller: &Client, copy: &Part) -> Result<()> {
        let part = copy.id.any_copy().to_string();
        if copy.holder == self.address {
            self.hurry(&part);
        } else {
            let mut holder = FeedServiceClient::new(caller.internal().line_to(&copy.holder)?);
            tokio::spawn(async move {
                timeout(RETRY_AFTER, holder.hurry(v1::HurryRequest { part, ..Default::default() })).await.ok()
            });
        }
        Ok(())
    }

    /// Begins the next step of a part now, if this worker holds it.
    pub fn hurry(&self, part: &str) {
        self.held_part(part).inspect(|held| held.hurry.notify_one());
    }

    /// Reads the definitions of feeds now.
    ///
    /// # Errors
    /// What masters report.
    pub async fn reload(&self) -> Result<()> {
        // The server that tells the version of the metadata may not have heard of the change yet.
        self.refresh(true).await?;
        self.current_parts().await.map(drop)
    }

    fn held_part(&self, part: &str) -> Option<Arc<Held>> {
        lock(&self.held).iter().find(|(id, _)| id.to_string() == part).map(|(_, held)| Arc::clone(held))
    }

    /// Compares every copy of a feed with its table, or only the part that the request names.
    ///
    /// # Errors
    /// As [`Self::wait`].
    pub async fn verify(&self, caller: &Client, request: v1::VerifyRequest) -> Result<v1::VerifyResponse> {
        if !request.part.is_empty() {
            let moved = || Error::new(Reason::FeedBehind, "a part has moved to another worker: verify again");
            let (claim, sink) =
                self.held_part(&request.part).and_then(|held| held.open.get().cloned()).ok_or_else(moved)?;
            caller.internal().check_read(&claim.feed.table.name, &KeyRange::all(), false).await?;
            claim.settle().await;
            return sink.verify(&claim).await;
        }
        let feed = find(caller, &request.feed).await?;
        caller.internal().check_read(&feed.table.name, &KeyRange::all(), false).await?;
        if !feed.spec.paused {
            self.wait(caller, &request.feed, crate::control::FOREVER).await?;
        }
        let ((parts, now), mut report) = (self.parts_at(&feed, None).await?, v1::VerifyResponse::default());
        let answers = |copy: &&Part| copy.is_held(now) && copy.progress.is_live;
        let serving = Generation::serving(&feed, &parts)
            .filter(|serving| serving.parts().all(|copies| copies.iter().any(|copy| answers(&copy))));
        let copies: Vec<_> = serving
            .ok_or_else(|| Self::behind(&feed, &parts, now))?
            .copies()
            .iter()
            .filter(answers)
            .collect();
        for copy in copies {
            let request = v1::VerifyRequest { part: copy.id.any_copy().to_string(), ..request.clone() };
            let found = FeedServiceClient::new(caller.internal().line_to(&copy.holder)?)
                .verify(request)
                .await?
                .into_inner();
            (report.checked, report.differences) =
                (report.checked + found.checked, report.differences + found.differences);
            report.examples.extend(found.examples);
        }
        report.examples.truncate(EXAMPLES_MAX);
        Ok(report)
    }

    /// The feed of this name. It does not check the caller's rights.
    ///
    /// # Errors
    /// `FEED_NOT_FOUND`.
    pub async fn named(&self, name: &str) -> Result<Feed> {
        let client = self.client().await?;
        let Ok(known) = pick(&self.known(), name) else {
            return find(client, name).await;
        };
        match client
            .internal()
            .current_table(&known.table.name)
            .await
            .map(|table| Feed::all(&table).find(|feed| feed.name() == name))
        {
            Ok(Some(feed)) => Ok(feed),
            _ => find(client, name).await,
        }
    }

    /// The keys of a range that were written after the checkpoint of a part, up to now. No write at or below `at`
    /// follows.
    ///
    /// # Errors
    /// The stream fails with `WATCH_TOO_OLD` if the logs do not have them.
    pub async fn written_since(
        &self,
        feed: &Feed,
        part: &Part,
        keys: KeyRange,
        at: Hlc,
    ) -> Result<BoxStream<'static, Result<WrittenKeys>>> {
        let (table, table_id, since_ts) =
            (feed.table.name.clone(), feed.table.id, part.progress.checkpoint.0);
        let request =
            v1::ReadChangesRequest { table, table_id, since_ts, read_ts: at.0, ..Default::default() };
        let pages = self.remote().await?.changes(request, keys, part.progress.seen.clone());
        Ok(pages
            .map_ok(|page| (page.changes.into_iter().map(|change| change.key).collect(), page.seen))
            .boxed())
    }
}
