//! Claims parts, and paces their steps.

use super::feeds::{Feeds, Held};
use crate::claim::Claim;
use crate::definition::{Feed, Kind};
use crate::holder::advance;
use crate::limits::{
    HEARTBEAT_MS, LOOK_EVERY, REST_AFTER, RESTING_MS_MAX, RESTING_PARTS, RESTING_POLLS, RETRY_AFTER,
    STEP_EVERY_MIN, STEP_MS, STEP_TIME_PER_TABLET,
};
use crate::pure::{Part, PartId, Placement, describe, is_wanted, later, parts_of};
use crate::remote::read_parts;
use crate::sink::{Opener, Opening};
use crate::{Result, lock};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Hlc, Reason, v1};
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_proto::clock::whole_ms;
use futures::future::ready;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The state of the loop that claims parts.
#[derive(Default)]
struct Claiming {
    tasks: JoinSet<()>,
    /// The timestamp of its first look.
    began: Option<Hlc>,
    /// The parts whose files were kept last.
    kept: Option<Vec<PartId>>,
    /// The tables that have a gauge.
    gauged: BTreeSet<u32>,
}

impl Feeds {
    /// Follows the feeds that `openers` serve until `stop` is ready. Then it releases its claims.
    pub async fn run(self: Arc<Self>, openers: Vec<Arc<dyn Opener>>, stop: impl Future) {
        let mut claiming = Claiming::default();
        let claim_parts = async {
            loop {
                let news = self.news.notified();
                if let Err(error) = self.look(&openers, &mut claiming).await {
                    tracing::debug!(%error, "cannot read the parts of feeds");
                }
                let mut next_round = std::pin::pin!(timeout(self.look_interval(), news));
                loop {
                    tokio::select! {
                        _ = &mut next_round => break,
                        () = self.table_news.notified() => self.look_at_changed(&openers, &mut claiming).await.ok(),
                    };
                }
            }
        };
        tokio::select! {
            () = claim_parts => {}
            () = self.keep_up(&openers) => {}
            _ = stop => {}
        }
        lock(&self.held).values().for_each(|held| held.stop.notify_one());
        claiming.tasks.join_all().await;
    }

    /// Starts and stops the tasks of parts.
    async fn look(self: &Arc<Self>, openers: &[Arc<dyn Opener>], claiming: &mut Claiming) -> Result<()> {
        while claiming.tasks.try_join_next().is_some() {}
        let has_table =
            self.catalog().tables.iter().flat_map(|it| &it.table).any(|it| it.name == FEEDS_TABLE);
        // The chores create a dropped table again only once its parts are forgotten.
        if !has_table && self.recent_parts().0.is_empty() {
            return Ok(());
        }
        let ((parts, now), catalog) = (self.current_parts().await?, self.catalog());
        claiming.began.get_or_insert(now);
        let (mut unwanted, mut kept, mut lags) = (lock(&self.held).clone(), Vec::new(), BTreeMap::new());
        for feed in catalog.feeds.iter() {
            let lag_ms = describe(feed, &parts, now).lag_ms;
            let worst_ms = lags.entry(feed.table.id).or_insert(lag_ms);
            *worst_ms = lag_ms.max(*worst_ms);
            kept.extend(self.claim_feed(feed, (&parts, now), openers, claiming, &mut unwanted).await?);
        }
        unwanted.values().for_each(|held| held.stop.notify_one());
        kept.extend(unwanted.into_keys());
        let held = lock(&self.held).clone();
        lock(&self.unclaimed).retain(|id, _| held.contains_key(id));
        drop(held);
        claiming.publish(lags);
        claiming.keep_files(openers, kept).await;
        Ok(())
    }

    /// Claims the parts of the tables that have new feeds.
    async fn look_at_changed(
        self: &Arc<Self>,
        openers: &[Arc<dyn Opener>],
        claiming: &mut Claiming,
    ) -> Result<()> {
        let (tables, catalog) = (std::mem::take(&mut *lock(&self.changed_tables)), self.catalog());
        for table in tables {
            let (parts, now) = read_parts(self.client().await?, PartId::table_prefix(table), None).await?;
            let of_table = |(id, _): &(&PartId, _)| id.table == table;
            let mut held =
                lock(&self.held).iter().filter(of_table).map(|(id, held)| (*id, Arc::clone(held))).collect();
            for feed in catalog.feeds.iter().filter(|feed| feed.table.id == table) {
                self.claim_feed(feed, (&parts, now), openers, claiming, &mut held).await?;
            }
        }
        Ok(())
    }

    /// Starts the tasks of one feed, and takes those that go on out of `unwanted`. Gives the parts whose files stay.
    async fn claim_feed(
        self: &Arc<Self>,
        feed: &Feed,
        (parts, now): (&[Part], Hlc),
        openers: &[Arc<dyn Opener>],
        claiming: &mut Claiming,
        unwanted: &mut BTreeMap<PartId, Arc<Held>>,
    ) -> Result<Vec<PartId>> {
        let (catalog, mut kept) = (self.catalog(), Vec::new());
        let Some(opener) = openers.iter().find(|opener| opener.opens(feed.spec.sink)) else {
            return Ok(kept);
        };
        // A standby gets the rows that its source converts.
        if feed.spec.sink == Kind::Migration && feed.is_mirrored() {
            return Ok(kept);
        }
        let placement = Placement { me: &self.address, workers: &catalog.workers, sink: feed.spec.sink, now };
        let generations = parts_of(feed, parts).chunk_by(|a, b| a.id.generation == b.id.generation);
        let wanted = generations.filter(|copies| is_wanted(feed, parts, copies[0].id.generation));
        for copies in wanted.flat_map(|copies| copies.chunk_by(|a, b| a.id.part == b.id.part)) {
            let (id, preferred) =
                (copies[0].id, placement.ranking(&copies[0]).first().map(|worker| worker.address.clone()));
            if let Some(held) = unwanted.remove(&id) {
                kept.extend((!held.is_destroyed.load(Ordering::Relaxed)).then_some(id));
                // A worker has joined or left. Only a search index is expensive to move.
                let moves = feed.spec.sink != Kind::Search
                    && preferred != held.preferred
                    && preferred.is_some_and(|other| other != self.address);
                // A build is one step, so a pause has to interrupt it.
                let is_building = held.open.get().is_some_and(|(claim, _)| !claim.part().progress.is_live);
                if moves || (is_building && feed.spec.paused != held.was_paused) {
                    held.stop.notify_one();
                }
            } else if let Some(part) = placement.choose(copies, opener.has_files(id)) {
                let held = Arc::new(Held { preferred, was_paused: feed.spec.paused, ..Held::default() });
                lock(&self.held).insert(id, Arc::clone(&held));
                claiming.tasks.spawn(Arc::clone(self).hold(
                    held,
                    Arc::clone(opener),
                    feed.clone(),
                    part.clone(),
                ));
                kept.push(id);
            } else if copies.iter().any(|copy| claiming.began.is_none_or(|began| copy.ts <= began)) {
                // Its claim may be this worker's own, from before a restart at another address.
                kept.push(id);
            }
        }
        Ok(kept)
    }

    /// The task of one part.
    async fn hold(self: Arc<Self>, held: Arc<Held>, opener: Arc<dyn Opener>, feed: Feed, part: Part) {
        let (id, name) = (part.id.any_copy(), feed.name());
        match self.claim_and_follow(&held, &*opener, feed, part).await {
            Ok(()) => {}
            Err(error) if matches!(error.reason(), Reason::ClaimEnded | Reason::TableNotFound) => {
                tracing::debug!(feed = name, %error, "a claim has ended");
                let index = held.open.get().filter(|(claim, _)| claim.feed.spec.sink == Kind::Search);
                lock(&self.unclaimed).extend(index.map(|(_, sink)| (id, Arc::clone(sink))));
            }
            Err(error) => {
                tracing::warn!(feed = name, %error, "a part of a feed has failed; it is opened again");
                // The failed sink must not answer meanwhile.
                let is_destroyed = error.reason() == Reason::KeyDestroyed;
                let pause = if is_destroyed {
                    Duration::MAX
                } else if held.open.get().is_some() {
                    RETRY_AFTER
                } else {
                    5 * RETRY_AFTER
                };
                let resting = Arc::new(Held {
                    is_destroyed: is_destroyed.into(),
                    preferred: held.preferred.clone(),
                    ..Held::default()
                });
                lock(&self.held).insert(id, Arc::clone(&resting));
                drop(held);
                timeout(pause, resting.stop.notified()).await.ok();
            }
        }
        lock(&self.held).remove(&id);
    }

    async fn claim_and_follow(&self, held: &Held, opener: &dyn Opener, feed: Feed, part: Part) -> Result<()> {
        let claim =
            Arc::new(Claim::take(Arc::clone(self.remote().await?) as _, feed, part, &self.address).await?);
        let renew = async {
            loop {
                sleep(LOOK_EVERY + Duration::from_millis(claim.spare_ms())).await;
                claim.renew().await?;
            }
        };
        let panicked =
            |_| Err(Error::new(Reason::Internal, "the sink has panicked: see the log of the worker"));
        let ended = tokio::select! {
            ended = AssertUnwindSafe(self.follow(held, opener, &claim)).catch_unwind() => ended.unwrap_or_else(panicked),
            ended = renew => ended,
            () = held.stop.notified() => Ok(()),
        };
        // Otherwise the claim expires.
        claim.release(ended.as_ref().err().filter(|error| error.reason() != Reason::ClaimEnded)).await.ok();
        ended
    }

    /// The time between the steps of an idle part, whose table has last `changed` then.
    fn heartbeat_ms(&self, feed: &Feed, changed: Instant) -> u64 {
        // Only a step finds that a degraded sink has lost writes.
        let rests = feed.spec.sink == Kind::Index
            && changed.elapsed() >= REST_AFTER
            && feed.table_spec().policy() != v1::Policy::Degraded;
        let factor =
            if rests { lock(&self.held).len().div_ceil(RESTING_PARTS).next_power_of_two() } else { 1 };
        (HEARTBEAT_MS * factor as u64).min(RESTING_MS_MAX)
    }

    async fn follow(&self, held: &Held, opener: &dyn Opener, claim: &Arc<Claim>) -> Result<()> {
        let (client, feed) = (self.client().await?, &claim.feed);
        // It has the lock of the files.
        lock(&self.unclaimed).remove(&claim.part().id.any_copy());
        let opening = Opening {
            client: client.clone(),
            feed: feed.clone(),
            part: claim.part(),
            key: self.key(feed).await?,
        };
        let sink = opener.open(opening).await?;
        if let Some(progress) = sink.own_progress() {
            claim.update(|part| part.progress = progress).await?;
        }
        held.open.get_or_init(|| (Arc::clone(claim), Arc::clone(&sink)));
        let (mut heartbeat, mut changed) = (None, Instant::now());
        loop {
            let due = heartbeat.take();
            let (began, before) = (Instant::now(), claim.part());
            let is_paused = Feed::all(&client.internal().cached_table(&feed.table.name).await?)
                .any(|current| current.spec.id == feed.spec.id && current.spec.paused);
            if is_paused || before.is_broken {
                self.key(feed).await?;
                timeout(RETRY_AFTER, held.hurry.notified()).await.ok();
                continue;
            }
            let (had_changes, part) = (advance(claim, &*sink, due).await?, claim.part());
            self.stepped.notify_waiters();
            if had_changes {
                changed = Instant::now();
            }
            if !part.error.is_empty() {
                sleep(RETRY_AFTER).await;
            } else if claim.cluster.now() < later(part.progress.checkpoint, STEP_MS) {
                let tablets = client
                    .internal()
                    .tablet_ranges(&feed.table.name, &part.range)
                    .await
                    .map_or(1, |tablets| tablets.len() as u32);
                let interval = pace(feed.spec.sink, had_changes).max(STEP_TIME_PER_TABLET * tablets);
                let is_idle = !had_changes && part.progress.is_live && whole_ms(interval) < HEARTBEAT_MS;
                heartbeat = tokio::select! {
                    heartbeat = idle(claim, interval, self.heartbeat_ms(feed, changed)), if is_idle => heartbeat,
                    () = sleep_until(began + interval), if !is_idle => None,
                    () = held.hurry.notified() => None,
                };
                sleep_until(began + STEP_EVERY_MIN).await;
            } else if part.progress.checkpoint == before.progress.checkpoint {
                // The present of a standby stands still between its rounds.
                timeout(RETRY_AFTER, held.hurry.notified()).await.ok();
            }
        }
    }
}

/// Waits for the next heartbeat, and gives its timestamp. Meanwhile it polls the logs, which writes nothing, and returns
/// early if they may have a change.
async fn idle(claim: &Claim, interval: Duration, heartbeat_ms: u64) -> Option<Hlc> {
    claim.rest(heartbeat_ms);
    let interval = interval.max(Duration::from_millis(heartbeat_ms / (RESTING_POLLS + 1)));
    let Part { progress, range, .. } = claim.part();
    let due = progress.next_heartbeat(heartbeat_ms);
    let left_ms = due.ms().saturating_sub(claim.cluster.now().ms()).min(heartbeat_ms);
    let changed = async {
        loop {
            sleep(interval).await;
            let request = claim.request(progress.checkpoint, Hlc::MIN);
            let pages = claim.cluster.changes(request, range.clone(), progress.seen.clone());
            if !pages.all(|page| ready(page.is_ok_and(|page| page.changes.is_empty()))).await {
                return;
            }
        }
    };
    timeout(Duration::from_millis(left_ms), changed).await.is_err().then_some(due)
}

/// The time from one step to the next, while no reader waits.
fn pace(sink: Kind, is_busy: bool) -> Duration {
    Duration::from_millis(match sink {
        // Each query reads the rows that have changed since the checkpoint.
        Kind::Index if is_busy => 250,
        Kind::Search => 500,
        Kind::Index | Kind::View | Kind::Migration => 1_000,
    })
}

impl Claiming {
    /// Reports the lag by the id of the table: anyone may read metrics, so they have no names.
    fn publish(&mut self, lags: BTreeMap<u32, u64>) {
        let gone = self.gauged.iter().filter(|id| !lags.contains_key(*id)).map(|id| (id, &0));
        for (id, lag_ms) in gone.chain(&lags) {
            metrics::gauge!("ebla_feed_lag_seconds", "table_id" => id.to_string())
                .set(*lag_ms as f64 / 1_000.0);
        }
        self.gauged = lags.into_keys().collect();
    }

    async fn keep_files(&mut self, openers: &[Arc<dyn Opener>], kept: Vec<PartId>) {
        if self.kept.replace(kept.clone()).as_ref() != Some(&kept) {
            let openers = openers.to_vec();
            tokio::task::spawn_blocking(move || openers.iter().for_each(|opener| opener.keep_files(&kept)))
                .await
                .ok();
        }
    }
}
