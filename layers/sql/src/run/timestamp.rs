//! Chooses the timestamp at which a statement reads.

use super::Run;
use super::read::Reading;
use crate::catalog::derived::index::Index;
use crate::catalog::settings::{BOUNDED, FRESH};
use crate::error::Result;
use crate::limits::{BOUNDED_LAG_MS, GETS_AT_ONCE, SNAPSHOT_TIMEOUT};
use ebla_client::Hlc;
use ebla_client::internal::AsInternal as _;
use ebla_feed::{Feed, Generation};
use ebla_proto::clock::wall_ms;
use ebla_proto::definition::is_mirror;
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};

impl Run {
    /// Chooses a timestamp that is above every acknowledged write of its tables and its session, unless it has one.
    pub(crate) async fn choose_time(&self) -> Result<()> {
        if self.reading.at() == Hlc::MIN {
            let of_views = self.time_of_views().await?;
            let times: Vec<_> = self.tables().map(|table| self.reading.client.now(&table.name)).collect();
            let past = |now: Hlc| {
                if self.ago_ms == 0 { now } else { Hlc::new(now.ms().saturating_sub(self.ago_ms), u16::MAX) }
            };
            let (times, of_others) =
                futures::join!(try_join_all(times), Box::pin(self.time_of_later_tables()));
            let latest = times?.into_iter().chain(of_views).max().map(|now| self.observe(now.max(of_others)));
            self.reading.summary().ts = latest.map_or(0, |now| past(now).min(self.bounded(now)).0);
        }
        self.offer_snapshot(self.reading.at());
        Ok(())
    }

    /// A snapshot must also be above the writes of the tables that later statements name. A standby has one time for all.
    async fn time_of_later_tables(&self) -> Hlc {
        let tables = self.tables().filter_map(|table| table.stored.as_deref()).map(is_mirror);
        let has_mirror = tables.chain(self.views().into_iter().map(Feed::is_mirrored)).max();
        if self.snapshot.is_some()
            && has_mirror == Some(false)
            && let Ok(own) = self.engine.feeds.client().await
        {
            return own.internal().latest_clock().await.unwrap_or(Hlc::MIN);
        }
        Hlc::MIN
    }

    /// Whether a query can leave the choice to its read, unless it depends on the time.
    pub(super) fn may_defer_time(&self) -> bool {
        let reading = &self.reading;
        reading.fast_path.is_some() && reading.at() == Hlc::MIN && !reading.settings.is_repeatable()
    }

    /// Fixes `now()` by the timestamp of an answer that has come without a wait, unless it is fixed.
    pub(crate) fn begin_clock(&self) {
        if let Some(caller) = &self.caller {
            caller.began_us(caller.clock.observe(Hlc::MIN).ms().cast_signed() * 1_000);
        }
    }

    /// Whether it needs no timestamp for `now()`.
    pub(super) fn knows_now(&self) -> bool {
        self.may_defer_time() && self.caller.as_ref().is_some_and(|it| it.transaction_us.get().is_some())
    }

    /// Gives the latest timestamp that the session has seen.
    pub(super) fn observe(&self, ts: Hlc) -> Hlc {
        self.caller.as_ref().map_or(ts, |caller| caller.clock.observe(ts))
    }

    fn offer_snapshot(&self, ts: Hlc) {
        if let Some(snapshot) = self.snapshot.as_ref().filter(|_| ts > Hlc::MIN) {
            snapshot.offer(ts);
            snapshot.note_tables(self.tables().filter_map(|table| Some(table.stored.as_ref()?.id)));
        }
    }

    /// Gives its transaction a snapshot, if that needs one. If the statement has no table, any may follow.
    pub(crate) async fn ensure_snapshot(&self) -> Result<()> {
        if self.snapshot.as_ref().is_none_or(|snapshot| snapshot.ts().is_some()) {
            return Ok(());
        }
        self.choose_time().await?;
        // The transaction may never read a table that is unavailable. Its next statement chooses then.
        if self.reading.at() == Hlc::MIN
            && !self.reading.settings.is_on(BOUNDED)
            && let Ok(Ok(latest)) = tokio::time::timeout(SNAPSHOT_TIMEOUT, self.time_of_all_tables()).await
        {
            self.offer_snapshot(latest);
        }
        Ok(())
    }

    /// The timestamp of its transaction's snapshot, or else of this statement.
    pub(crate) async fn export_snapshot(&self) -> Result<Hlc> {
        let ts =
            if self.reading.at() == Hlc::MIN { self.time_of_cluster().await? } else { self.reading.at() };
        Ok(self.snapshot.as_ref().map_or(ts, |snapshot| snapshot.offer(ts)))
    }

    /// Without any table, that is the wall clock.
    pub(crate) async fn time_of_cluster(&self) -> Result<Hlc> {
        let latest = self.time_of_all_tables().await?;
        Ok(if latest == Hlc::MIN { Hlc::new(wall_ms(), 0) } else { latest })
    }

    async fn time_of_all_tables(&self) -> Result<Hlc> {
        let client = &self.reading.client;
        let listed = client.admin().list_tables(Default::default()).await?;
        let times: Vec<_> =
            listed.iter().flat_map(|it| &it.table).map(|table| client.now(&table.name)).collect();
        let times: Vec<_> = stream::iter(times).buffer_unordered(GETS_AT_ONCE).try_collect().await?;
        Ok(times.into_iter().max().unwrap_or(Hlc::MIN))
    }

    /// A timestamp above the last steps of its materialized views.
    async fn time_of_views(&self) -> Result<Option<Hlc>> {
        let (Reading { client, feeds, settings, .. }, mut latest) = (&*self.reading, None);
        for view in self.views() {
            let (_, read_at) = if settings.is_on(FRESH) {
                let now = feeds.client().await?.now(&view.table.name).await?;
                // It ends before the statement does, and says why.
                feeds.reach(client, view, now, settings.timeout().mul_f64(0.8)).await?
            } else {
                feeds.parts_or_last(view, None).await?
            };
            let ts =
                if view.is_mirrored() { feeds.client().await?.now(&view.table.name).await? } else { read_at };
            latest = latest.max(Some(ts));
        }
        Ok(latest)
    }

    /// The lowest checkpoint of its tables' indexes, if it is to read there.
    fn bounded(&self, now: Hlc) -> Hlc {
        let (parts, _) = self.engine.feeds.recent_parts();
        let indexes = self
            .tables()
            .filter(|_| self.reading.settings.is_on(BOUNDED))
            .flat_map(|table| Index::all(table));
        let checkpoints =
            indexes.filter_map(|(feed, _)| Some(Generation::serving(&feed, &parts)?.checkpoint()));
        checkpoints.filter(|checkpoint| now.ms() < checkpoint.ms() + BOUNDED_LAG_MS).min().unwrap_or(Hlc::MAX)
    }

    /// The time of its timestamp, or of the wall clock while it has none.
    pub(super) fn time_ms(&self) -> i64 {
        let at = self.reading.at();
        let ms = if at == Hlc::MIN { wall_ms().saturating_sub(self.ago_ms) } else { at.ms() };
        ms.cast_signed()
    }
}
