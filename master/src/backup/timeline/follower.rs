//! The turn of a standby: it reads the next rounds, stages their files, applies them, and publishes them.

use super::super::open;
use super::batch::Following;
use super::limits::{
    BATCH_BYTES_MAX, BATCH_ROUNDS_MAX, HEADS_READ_EVERY, OVERDUE_LOOK_EVERY, OVERDUE_MS, POLL_EVERY,
};
use super::{Wait, calls, copies, of_standby, propose, rejoin, replay, stalls};
use crate::service::Shared;
use ebla_backup::timeline::Head;
use ebla_backup::{BackupError, Repository};
use ebla_failpoints::failpoint;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{
    Batch, Command, GuaranteeChange, Guarantees, Round, Standby, StandbyStep, Table, TableKind,
};
use ebla_proto::convert::time_text;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// What a standby knows beside its metadata.
#[derive(Default)]
pub(super) struct Follower {
    /// With the time at which it was read.
    head: Option<(Head, Instant)>,
    /// Why no round comes, and when that was looked up.
    overdue: Option<(String, Instant)>,
    /// Counts failed attempts at a batch, so that another holder of its files gets a turn.
    attempts: usize,
    /// A batch up to here has failed. Its rounds are taken one by one, so that the good ones are applied.
    doubtful: Hlc,
    /// The end of the round whose stalled tables the status shows.
    stalls_at: Hlc,
    /// The guarantees that tables are to have, until a job has given them.
    guarantees: BTreeMap<TableId, Guarantees>,
}

impl Follower {
    /// What a standby waits for although its turns succeed.
    pub(super) fn cause(&self) -> Option<String> {
        self.overdue.as_ref().map(|(cause, _)| cause.clone())
    }

    /// Gives the time from the start of this turn to that of the next.
    pub(super) async fn turn(&mut self, shared: &Shared) -> Result<Duration, Wait> {
        shared.settle().await;
        let (standby, needs_rebuild) = {
            let state = shared.raft.view().state();
            let standby = state.archive().standby.clone().ok_or(Wait::Stale)?;
            let mut begun = standby.begun.iter().flat_map(|batch| batch.changes.values().flatten());
            let replaces_all = standby.begun.as_ref().is_some_and(|batch| batch.since.is_none());
            let is_damaged = state.damaged_mirror().is_some() && !replaces_all
                || begun.any(|(id, _)| state.table(*id).is_none_or(Table::is_damaged));
            drop(begun);
            let is_empty = standby.applied == Hlc::MIN && standby.begun.is_none();
            (standby, is_damaged || is_empty || !state.archive().restores.is_empty())
        };
        // A batch that has begun needs no target.
        let mut damage = None;
        if let Some(batch) = standby.begun.as_ref().filter(|_| !needs_rebuild && standby.rejoins.is_none()) {
            match self.finish(shared, &standby, batch).await {
                Err(Wait::Damage(cause)) => damage = Some(cause),
                finished => return finished.map(|()| Duration::ZERO),
            }
        }
        if let Some(timeline) = &standby.rejoins {
            return rejoin::join(shared, &standby, timeline).await.map(|()| Duration::ZERO);
        }
        let repository = &open(&standby.schedule.url).await?;
        let head = &self.head(shared, repository, &standby).await?;
        let following = Following { shared, repository, standby: &standby, head };
        if !needs_rebuild && damage.is_none() {
            match self.follow(&following).await {
                Err(Wait::Damage(cause)) => damage = Some(cause),
                followed => return followed,
            }
        }
        self.overdue = None;
        let batch = copies::fit(shared, following.rebuild(damage).await?);
        propose(shared, of_standby(shared, StandbyStep::Begin(batch))).await.map(|_| Duration::ZERO)
    }

    async fn head(
        &mut self,
        shared: &Shared,
        repository: &Repository,
        standby: &Standby,
    ) -> Result<Head, Wait> {
        let is_fresh = |(head, read): &&(Head, Instant)| {
            head.id == standby.timeline && read.elapsed() < HEADS_READ_EVERY
        };
        if let Some((head, _)) = self.head.as_ref().filter(is_fresh) {
            return Ok(head.clone());
        }
        let (id, url) = (&standby.timeline, &standby.schedule.url);
        let missing = || {
            Wait::For(format!(
                "{url} lacks timeline {id}: bring the target back, or see `ebla backup timelines`"
            ))
        };
        let head = match repository.head(id).await {
            Ok(Some(head)) => head,
            // Its rounds are still worth applying.
            Ok(None) | Err(BackupError::Damaged(_)) => {
                let head =
                    repository.for_restore().await.ok().and_then(|(heads, ..)| heads.get(id).ok().cloned());
                return Ok(self.head.insert((head.ok_or_else(missing)?, Instant::now())).0.clone());
            }
            Err(error) => return Err(error.into()),
        };
        shared.backups.timelines.known().followed = Some(head.clone());
        if head.schedule != (&standby.schedule).into() {
            propose(shared, of_standby(shared, StandbyStep::Inherit(head.schedule.at(url)))).await?;
        }
        Ok(self.head.insert((head, Instant::now())).0.clone())
    }

    async fn follow(&mut self, following: &Following<'_>) -> Result<Duration, Wait> {
        let (Following { shared, standby, .. }, began) = (following, Instant::now());
        if shared.raft.view().state().hidden_mirrors().next().is_some() {
            propose(shared, of_standby(shared, StandbyStep::Discard)).await?;
        }
        self.reconfigure(shared).await;
        let rounds_max = if standby.applied < self.doubtful { 1 } else { BATCH_ROUNDS_MAX };
        let rounds = next_rounds(following, rounds_max).await?;
        let Some((count, ts, stalled)) =
            rounds.last().map(|last| (rounds.len(), last.ts, last.stalled.clone()))
        else {
            if self.stalls_at != standby.applied && stalls::recall(following).await.is_ok() {
                self.stalls_at = standby.applied;
            }
            return self.wait_for_round(following, began).await;
        };
        self.overdue = None;
        let stage = async {
            let mut batch = following.batch(rounds).await?;
            replay::stage(shared, standby, &mut batch).await.map(|()| copies::fit(shared, batch))
        };
        let batch = match stage.await {
            Err(Wait::Damage(_) | Wait::For(_)) if count > 1 => {
                self.doubtful = ts;
                return Err(Wait::Stale);
            }
            staged => staged?,
        };
        failpoint!("batch.begin");
        propose(shared, of_standby(shared, StandbyStep::Begin(batch))).await?;
        self.stalls_at = ts;
        shared.backups.timelines.known().stalled = stalled;
        Ok(Duration::ZERO)
    }

    /// Applies and publishes the batch that has begun.
    async fn finish(&mut self, shared: &Shared, standby: &Standby, batch: &Batch) -> Result<(), Wait> {
        let images = batch.changes.values().flatten();
        self.guarantees.extend(images.map(|(table, image)| (*table, image.spec.guarantees())));
        // Before the publication, because the next master or a promotion would not know the changes.
        self.reconfigure(shared).await;
        let timelines = &shared.backups.timelines;
        self.attempts += 1;
        timelines
            .during(
                "the tablet servers apply a large batch",
                replay::apply(shared, standby, batch, self.attempts - 1),
            )
            .await?;
        self.attempts = 0;
        failpoint!("batch.publish");
        // Whoever sees the new timestamp in the status can read at it.
        timelines.known().unannounced = Some(standby.applied);
        let published = propose(shared, of_standby(shared, StandbyStep::Publish { ts: batch.ts })).await;
        calls::announce(shared).await;
        timelines.known().unannounced = None;
        published.map(drop)
    }

    /// Starts the jobs that change copies and retentions. Another job may be in the way, until a later turn.
    async fn reconfigure(&mut self, shared: &Shared) {
        let mut commands = Vec::new();
        self.guarantees.retain(|table, Guarantees { replicas, min_in_sync, ack, retention_ms }| {
            let wanted = Guarantees {
                replicas: *replicas,
                min_in_sync: *min_in_sync,
                ack: *ack,
                retention_ms: *retention_ms,
            };
            let state = shared.raft.view().state();
            let differs = state.table(*table).is_some_and(|table| table.spec.guarantees() != wanted);
            let change = GuaranteeChange {
                replicas: Some(*replicas),
                min_in_sync: Some(*min_in_sync),
                ack: Some(*ack),
                retention_ms: Some(*retention_ms),
            };
            if differs
                && state.check_reconfiguration(*table).is_ok()
                && state.plan_reconfiguration(*table, change).is_ok()
            {
                commands.push((*table, change));
            }
            differs
        });
        for (table, change) in commands {
            let _ = shared
                .raft
                .propose(Command::StartReconfiguration { table, change, time_ms: shared.now_ms() })
                .await;
        }
    }

    /// Continues in the child of a timeline that has ended. Otherwise looks up why a round is overdue.
    async fn wait_for_round(&mut self, following: &Following<'_>, began: Instant) -> Result<Duration, Wait> {
        let Following { shared, repository, standby, head } = following;
        let note_drained = || shared.backups.timelines.known().drained = Some(began);
        let is_awaited = {
            let known = shared.backups.timelines.known();
            known.drained < known.asked.map(|asked| asked.at)
        };
        if standby.end.is_none() {
            // Before a promotion: the target may have denied the next round by mistake, or have a backup behind a hole.
            if is_awaited && repository.check_no_hole(head, standby.applied).await? {
                repository.stored_round(&head.id, standby.applied).await?;
                return Ok(Duration::ZERO);
            }
            note_drained();
        }
        let is_overdue = shared.now_ms().saturating_sub(standby.applied.ms()) > OVERDUE_MS;
        let look_every = if is_overdue { OVERDUE_LOOK_EVERY } else { POLL_EVERY };
        if standby.end.is_none() && !is_overdue
            || !is_awaited && self.overdue.as_ref().is_some_and(|(_, at)| at.elapsed() < look_every)
        {
            return Ok(POLL_EVERY);
        }
        let heads = repository.heads().await?;
        let children: Vec<&Head> = heads.children(&head.id).collect();
        let successor = standby.end.and_then(|end| end.successor).map(|id| id.to_string());
        let continues = |child: &&&Head| {
            standby.end.is_some()
                && child.began_ts == standby.applied.0
                && (children.len() == 1 || Some(&child.cluster_id) == successor.as_ref())
        };
        if let Some((child, inherited)) =
            children.iter().find(continues).and_then(|child| Some((child, child.inherited_ids()?)))
        {
            self.overdue = None;
            return self.switch(following, child, inherited).await.map(|()| Duration::ZERO);
        }
        note_drained();
        repository.check_no_hole(head, standby.applied).await?;
        let cause = match (heads.heirs(&head.id).next(), successor) {
            (Some(next), _) => left_for(next),
            (None, Some(successor)) => {
                format!("the source is demoted: run `ebla standby promote` in cluster {successor}")
            }
            (None, None) if head.ended => {
                "the timeline has ended: see `ebla backup timelines`, or promote with --force".to_owned()
            }
            (None, None) => format!(
                "the source has stored no round since {}: see `ebla status` there, or promote with --force",
                time_text(standby.applied.ms())
            ),
        };
        self.overdue = Some((cause, Instant::now()));
        Ok(POLL_EVERY)
    }

    async fn switch(
        &mut self,
        following: &Following<'_>,
        child: &Head,
        inherited: Vec<(TableId, TableId)>,
    ) -> Result<(), Wait> {
        let Following { shared, standby, .. } = following;
        // A former source still has rows in memory, which its successor lacks.
        let in_memory: Vec<_> = {
            let state = shared.raft.view().state();
            let tables =
                state.mirrors().into_iter().filter(|(_, table)| table.spec.kind == TableKind::Memory);
            tables
                .filter_map(|(source, table)| {
                    Some((source, state.image_of(table)?, state.keyring().of(table.id).map(<[_]>::to_vec)))
                })
                .collect()
        };
        let (ts, end) = (standby.applied, standby.end);
        let mut batch = Batch { since: Some(ts), ts, files: Vec::new(), changes: BTreeMap::new(), end };
        for (source, image, keys) in in_memory {
            batch.changes.insert(source, Some((following.create(source, &image, keys).await?, image)));
        }
        let batch = copies::fit(shared, batch);
        propose(shared, of_standby(shared, StandbyStep::Begin(batch.clone()))).await?;
        self.finish(shared, standby, &batch).await?;
        propose(shared, of_standby(shared, StandbyStep::Switch { timeline: child.id.clone(), inherited }))
            .await
            .map(drop)
    }
}

/// The cause for which a timeline does not continue.
pub(super) fn left_for(Head { cluster_id, id, .. }: &Head) -> String {
    format!(
        "cluster {cluster_id} has left this timeline: follow it with `ebla standby create --rejoin --timeline {id}`"
    )
}

/// The rounds of the next batch. A failure after the first one comes again in the next turn.
async fn next_rounds(
    Following { shared, repository, standby, .. }: &Following<'_>,
    rounds_max: usize,
) -> Result<Vec<Round>, Wait> {
    let (mut rounds, mut since, mut has_ended, mut bytes) =
        (Vec::new(), standby.applied, standby.end.is_some(), 0);
    while !has_ended && rounds.len() < rounds_max && bytes < BATCH_BYTES_MAX {
        let read = repository.round(&standby.timeline, since).await.map_err(Wait::from);
        let round = match read
            .and_then(|round| round.map(|round| check_clock(shared, round.ts).map(|()| round)).transpose())
        {
            Ok(Some(round)) => round,
            Err(wait) if rounds.is_empty() => return Err(wait),
            Ok(None) | Err(_) => break,
        };
        (since, has_ended) = (round.ts, round.end.is_some());
        bytes += round.files.iter().map(|file| file.stored_bytes).sum::<u64>();
        rounds.push(round);
        let asked = shared.backups.timelines.known().asked;
        if asked.is_some_and(|asked| asked.ends_batch(standby.applied, since)) {
            break;
        }
    }
    Ok(rounds)
}

/// A standby takes no timestamp from its future.
pub(super) fn check_clock(shared: &Shared, ts: Hlc) -> Result<(), Wait> {
    match ts.ms().saturating_sub(shared.now_ms()) {
        0 => Ok(()),
        ahead_ms if ahead_ms <= ebla_kernel::limits::CLOCK_OFFSET_MS_MAX => Err(Wait::Stale),
        ahead_ms => Err(Wait::For(format!(
            "the clock of the source is {ahead_ms} ms ahead of this cluster's: correct the clocks"
        ))),
    }
}
