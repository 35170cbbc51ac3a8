//! The steps of one part. A step can be interrupted anywhere, and this holder or the next one continues it.

use crate::Result;
use crate::bug::{Bug, is_seeded};
use crate::claim::Claim;
use crate::cluster::Page;
use crate::limits::{BATCH_BYTES, BATCH_ROWS};
use crate::pure::{Progress, Step};
use crate::sink::{Batch, Sink};
use crate::watermark;
use ebla_client::{Error, Hlc, Reason, v1};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::Token;
use ebla_proto::hooks::SCHEMA;
use futures::future::ready;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};

/// Takes one step, and tells whether it met a change. A failure is noted in the part. An error ends the claim.
/// The step of a `heartbeat` ends at that timestamp at the latest.
pub(crate) async fn advance(claim: &Claim, sink: &dyn Sink, heartbeat: Option<Hlc>) -> Result<bool> {
    claim.set_idle(heartbeat.is_some());
    let part = claim.part();
    let mut walk =
        Walk { claim, sink, range: part.range, progress: part.progress, upto: heartbeat.unwrap_or(Hlc::MAX) };
    let error = match walk.step().await {
        Ok(had_changes) => return Ok(had_changes),
        Err(error) => error,
    };
    let is_broken =
        matches!(error.reason(), Reason::WatchTooOld | Reason::WriteLost) || error.fact("oldest").is_some();
    if claim.is_in_doubt() || !(is_broken || error.is_retryable()) {
        return Err(error);
    }
    let why = if is_broken {
        "it needs data that is lost or past the retention, so it is rebuilt"
    } else {
        error.message()
    };
    tracing::warn!(feed = claim.feed.name(), %error, is_broken, "a step of a feed failed");
    claim.update(|part| (part.is_broken, part.error) = (is_broken, why.to_owned())).await.map(|()| false)
}

struct Walk<'a> {
    claim: &'a Claim,
    sink: &'a dyn Sink,
    range: KeyRange,
    progress: Progress,
    upto: Hlc,
}

impl Walk<'_> {
    async fn step(&mut self) -> Result<bool> {
        if self.sink.table(&self.range).is_some() {
            watermark::check(self.claim).await?;
        }
        let rest = match self.progress.step.clone().filter(|_| !is_seeded(Bug::StepUnrecorded)) {
            Some(step) => self.resume(step).await?,
            None => self.begin().await?,
        };
        if let Some(rest) = rest {
            self.follow(rest).await?;
        }
        while self.sink.has_expired(self.claim, self.upto).await? {
            self.record_and_apply(None, Vec::new()).await?;
        }
        let had_changes = self.progress.step.is_some();
        if let Some((table, keys)) =
            self.sink.table(&self.range).filter(|_| had_changes || self.progress.is_check_due(self.upto))
        {
            self.progress.sink_seen = self.sink_positions(table, keys).await?;
        }
        self.progress.end_step(self.upto, self.claim.cluster.now());
        let (skipped, progress) =
            (self.sink.commit(self.claim, &self.progress).await?, self.progress.clone());
        self.claim
            .update(|part| (part.progress, part.skipped, part.error) = (progress, skipped, String::new()))
            .await?;
        Ok(had_changes)
    }

    /// Without new writes, it first asks at a timestamp that is closed already. That needs no log entry.
    async fn sink_positions(&self, table: &str, keys: KeyRange) -> Result<Option<Token>> {
        let Progress { sink_seen, step, .. } = &self.progress;
        let positions = |at| self.claim.cluster.positions(table, keys.clone(), at, sink_seen.clone());
        match sink_seen
            .as_ref()
            .and_then(Token::resolved)
            .filter(|_| step.is_none() && self.claim.part().error.is_empty())
        {
            Some(closed) => positions(closed).await,
            None => positions(self.claim.written()).await,
        }
    }

    /// Gives the keys that are left.
    async fn begin(&mut self) -> Result<Option<KeyRange>> {
        if self.progress.checkpoint == Hlc::MIN {
            self.sink.clear(self.claim).await?;
        }
        let latest = self.claim.cluster.latest(&self.claim.feed.table.name).await?;
        self.upto = match self.upto {
            Hlc::MAX => self.progress.step_end(latest),
            heartbeat => heartbeat.min(latest).max(self.progress.checkpoint),
        };
        Ok(Some(self.range.clone()))
    }

    /// Repeats the last batch, which may be incomplete (f1). Gives the keys that are left.
    async fn resume(&mut self, Step { upto, base, keys, .. }: Step) -> Result<Option<KeyRange>> {
        self.upto = upto;
        let changes = match &keys {
            _ if is_seeded(Bug::CheckpointBeforeSink) => Vec::new(),
            Some(keys) => self.pages(keys.clone()).map_ok(|page| page.changes).try_concat().await?,
            None => Vec::new(),
        };
        self.apply(Batch { changes, base, expired_by: keys.is_none().then_some(upto) }).await?;
        Ok(keys.and_then(|keys| KeyRange::new(keys.end()?.clone(), self.range.end().cloned()).ok()))
    }

    async fn follow(&mut self, rest: KeyRange) -> Result<()> {
        let (mut pages, mut changes, mut bytes) = (self.pages(rest.clone()), Vec::new(), 0);
        while let Some(page) = pages.try_next().await? {
            page.seen.into_iter().for_each(|seen| self.progress.see(seen));
            bytes += page
                .changes
                .iter()
                .flat_map(|change| change.old.iter().chain(&change.new))
                .map(|row| row.value.len())
                .sum::<usize>();
            if changes.is_empty() {
                changes = page.changes;
            } else {
                changes.extend(page.changes);
            }
            let is_full =
                changes.len() >= BATCH_ROWS || bytes >= BATCH_BYTES || page.end.as_ref() == rest.end();
            if let Some(first) = changes.first().filter(|_| is_full) {
                let keys = KeyRange::new(first.key.clone(), page.end).ok();
                self.record_and_apply(keys, std::mem::take(&mut changes)).await?;
                bytes = 0;
            }
        }
        Ok(())
    }

    async fn record_and_apply(&mut self, keys: Option<KeyRange>, changes: Vec<v1::ChangedRow>) -> Result<()> {
        self.claim.set_idle(false);
        let (base, expired_by) = (self.claim.written(), keys.is_none().then_some(self.upto));
        let began = self.progress.step.as_ref().map_or(base, |step| step.began);
        self.progress.step = Some(Step { upto: self.upto, began, base, keys });
        if self.progress.checkpoint == Hlc::MIN || self.sink.own_progress().is_none() {
            let added = changes
                .iter()
                .map(|change| i64::from(change.new.is_some()) - i64::from(change.old.is_some()));
            self.progress.rows = self.progress.rows.saturating_add_signed(added.sum());
        }
        self.claim
            .update(|part| (part.progress, part.error) = (self.progress.clone(), String::new()))
            .await?;
        metrics::counter!("ebla_feed_changes_total").increment(changes.len() as u64);
        self.apply(Batch { changes, base, expired_by }).await
    }

    /// A degraded election can drop writes of a batch. So the batch is repeated until it has met no new leader. From
    /// then on, the positions of the sink reveal a loss (f8).
    async fn apply(&mut self, batch: Batch) -> Result<()> {
        let (claim, sink) = (self.claim, self.sink);
        if sink.table(&self.range).is_some() {
            watermark::raise(claim).await?;
        }
        let is_degraded = claim.feed.table_spec().policy() == v1::Policy::Degraded;
        let Some((table, keys)) = sink.table(&self.range).filter(|_| is_degraded) else {
            return sink.apply(claim, batch).await;
        };
        loop {
            let (before, seen) = (self.progress.sink_epochs(), self.progress.sink_seen.clone());
            sink.apply(claim, batch.clone()).await?;
            self.progress.sink_seen =
                claim.cluster.positions(table, keys.clone(), claim.written(), seen).await?;
            if self.progress.sink_epochs() == before {
                return Ok(());
            }
        }
    }

    fn pages(&self, keys: KeyRange) -> BoxStream<'static, Result<Page>> {
        let schema = self.claim.feed.table.definitions.iter().find(|definition| definition.kind == SCHEMA);
        let known = schema.map_or(0, |schema| schema.version);
        let check = move |page: Page| match page.schema_version > known {
            true => Err(Error::new(
                Reason::ClaimEnded,
                "the schema has changed: the feed continues with the new one",
            )),
            false => Ok(page),
        };
        let seen = self.progress.seen.clone().filter(|_| !is_seeded(Bug::BreakIgnored));
        let pages =
            self.claim.cluster.changes(self.claim.request(self.progress.checkpoint, self.upto), keys, seen);
        pages.and_then(move |page| ready(check(page))).boxed()
    }
}
