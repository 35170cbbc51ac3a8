//! The turn of a source: it opens a round, lets the servers export it, commits it, and stores its manifest (y4).

use super::super::journals;
use super::super::keys::{StoredKeys, put_changed};
use super::super::open;
use super::super::request::key_id;
use super::super::servers::cluster_id;
use super::export::{Exported, SentRoster, export};
use super::limits::{CHECKPOINT_EVERY, HEADS_READ_EVERY, RETRY_PAUSE_MIN, ROUND_EVERY};
use super::{Wait, calls, fork, new_id, of_source, propose, stalls};
use crate::service::Shared;
use ebla_backup::timeline::Head;
use ebla_backup::{BackupError, Repository};
use ebla_failpoints::failpoint;
use ebla_kernel::backup::limits::IDLE_ROUND_MS;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::{ClusterVersion, Round, SourceStep, State};
use ebla_proto::access::Mode;
use std::time::{Duration, Instant};
use tracing::{info, warn};

const SLOW_TARGET: &str = "the target answers slowly or not at all";

/// What a source knows of its target and its servers.
#[derive(Default)]
pub(super) struct Source {
    /// With the rounds that were stored since it was written, and when that was.
    head: Option<(Head, Instant)>,
    keys: StoredKeys,
    heads_read: Option<Instant>,
    roster: Option<SentRoster>,
}

/// The timeline as the metadata has it now.
struct Standing {
    url: String,
    since: Hlc,
    unsent: Option<Round>,
    is_demoting: bool,
    is_encrypted: bool,
    /// Without its rounds.
    head: Head,
}

impl Standing {
    fn of(shared: &Shared) -> Result<Self, Wait> {
        let cluster_id = cluster_id(shared);
        let state = shared.raft.view().state();
        let timeline = state.archive().timeline.as_ref().ok_or(Wait::Stale)?;
        let schedule = state.schedules().find(|schedule| schedule.url == timeline.url).ok_or(Wait::Stale)?;
        let mut head = Head::new(cluster_id, timeline, schedule);
        head.requires_tokens = shared.access.gate.mode() == Mode::Required;
        Ok(Self {
            url: timeline.url.clone(),
            since: timeline.since,
            unsent: state.archive().unsent.clone(),
            is_demoting: timeline.demotion.is_some(),
            is_encrypted: !schedule.key_id.is_empty(),
            head,
        })
    }

    /// The target has all rounds up to here.
    fn stored(&self) -> Hlc {
        self.unsent
            .as_ref()
            .filter(|round| round.timeline == self.head.id)
            .map_or(self.since, |round| round.since)
    }
}

impl Source {
    /// Gives the time from the start of this turn to that of the next.
    pub(super) async fn turn(&mut self, shared: &Shared) -> Result<Duration, Wait> {
        let (standing, timelines) = (Standing::of(shared)?, &shared.backups.timelines);
        let repository = &timelines.during(SLOW_TARGET, open(&standing.url)).await?;
        timelines.during(SLOW_TARGET, self.check_target(shared, repository, &standing)).await?;
        let key = key_id(repository, standing.is_encrypted)?;
        if self.head.as_mut().is_some_and(|(head, _)| head.use_key(&key, standing.stored(), standing.since)) {
            timelines.during(SLOW_TARGET, self.write_head(shared, repository)).await?;
        }
        let lacks_tables = stalls::take_back(shared).await?;
        if standing.unsent.is_none() {
            if standing.is_demoting {
                fold_journals(shared).await?;
            }
            match propose(shared, of_source(shared, SourceStep::Open)).await {
                Err(Wait::Stale) => {
                    return Err(Wait::For(
                        "a migration is being committed: check that a worker runs".to_owned(),
                    ));
                }
                opened => opened?,
            };
            let Exported { ts, files, is_quiet } = export(shared, &mut self.roster, &key).await?;
            let wanted = timelines.known().wanted;
            if files.is_empty() && !is_due(&shared.raft.view().state(), wanted) {
                return Ok(ROUND_EVERY);
            }
            // A backup with a new key may have begun meanwhile. The rounds that follow it must need no other.
            if standing.is_encrypted && key_id(&open(&standing.url).await?, true)? != key {
                return Err(Wait::Stale);
            }
            failpoint!("round.commit");
            propose(shared, of_source(shared, SourceStep::Commit { ts, files, is_quiet })).await?;
        }
        timelines.during(SLOW_TARGET, self.store(shared, repository, &key)).await?;
        Ok(if standing.is_demoting && !lacks_tables || standing.unsent.is_some() {
            RETRY_PAUSE_MIN
        } else {
            ROUND_EVERY
        })
    }

    /// Makes sure that the target has the timeline, and no more of it than the metadata knows.
    async fn check_target(
        &mut self,
        shared: &Shared,
        repository: &Repository,
        standing: &Standing,
    ) -> Result<(), Wait> {
        let id = &standing.head.id;
        // Every turn, because a directory that is not mounted would take writes.
        let is_adopted = self.head.as_ref().is_some_and(|(head, _)| head.id == *id);
        let read = if is_adopted { repository.any_head(id).await } else { repository.head(id).await };
        let found = match read {
            Err(BackupError::Damaged(_)) if is_adopted => return self.write_head(shared, repository).await,
            // Only the head knew the gaps.
            Err(BackupError::Damaged(why)) => return Err(restart(shared, id, &why).await),
            found => found?,
        };
        if found.is_none() && standing.stored().0 > standing.head.began_ts {
            return Err(Wait::For(format!(
                "{} lacks timeline {id}: bring the target back, or begin anew with `ebla backup schedule remove` and `set`",
                standing.url
            )));
        }
        if !is_adopted || found.is_none() {
            let head = adopt(shared, repository, standing, found).await?;
            *self = Self { head: Some((head, Instant::now())), ..Self::default() };
            self.write_head(shared, repository).await?;
        }
        let Head { schedule, requires_tokens, .. } = &standing.head;
        if let Some((head, _)) = &mut self.head
            && (head.schedule != *schedule || head.requires_tokens != *requires_tokens)
        {
            (head.schedule, head.requires_tokens) = (schedule.clone(), *requires_tokens);
            self.write_head(shared, repository).await?;
        }
        if self.heads_read.is_none_or(|at| at.elapsed() >= HEADS_READ_EVERY) {
            self.heads_read = Some(Instant::now());
            // A damaged head of another timeline must not stop this one.
            if let Err(error) = look_at_others(shared, repository, &standing.head).await {
                info!(url = standing.url, %error, "cannot look at the other timelines of the target");
            }
        }
        Ok(())
    }

    async fn write_head(&mut self, shared: &Shared, repository: &Repository) -> Result<(), Wait> {
        let Some((head, _)) = self.head.take() else { return Ok(()) };
        let _alone = shared.backups.timelines.head.lock().await;
        shared
            .raft
            .view()
            .state()
            .archive()
            .timeline
            .as_ref()
            .filter(|it| it.id == head.id)
            .ok_or(Wait::Stale)?;
        repository.put_head(&head).await?;
        self.head = Some((head, Instant::now()));
        Ok(())
    }

    /// Stores the manifest of the committed round, after the keys that its values need.
    async fn store(&mut self, shared: &Shared, repository: &Repository, key_id: &str) -> Result<(), Wait> {
        let round = shared.raft.view().state().archive().unsent.clone().ok_or(Wait::Stale)?;
        put_changed(shared, repository, &mut self.keys).await?;
        failpoint!("round.manifest");
        let is_sealed = shared.raft.view().state().cluster_version() >= ClusterVersion::SIXTH;
        repository.put_round(&round, if is_sealed { key_id } else { "" }).await?;
        if let Some((head, written)) = self.head.as_mut().filter(|(head, _)| head.id == round.timeline) {
            head.advance(round.ts, &round.gaps);
            head.ended = round.end.is_some();
            if head.ended || written.elapsed() >= CHECKPOINT_EVERY {
                self.write_head(shared, repository).await?;
            }
        }
        propose(shared, of_source(shared, SourceStep::Stored { ts: round.ts })).await?;
        if round.end.is_some() {
            calls::announce(shared).await;
        }
        Ok(())
    }
}

/// Whether a round without versions is stored. Otherwise the next one only has a later end.
fn is_due(state: &State, wanted: Hlc) -> bool {
    let Some(timeline) = &state.archive().timeline else { return false };
    let schedule = state.schedules().find(|schedule| schedule.url == timeline.url);
    let backed_up = schedule.and_then(|schedule| schedule.past.last.as_ref()).map_or(Hlc::MIN, |(_, ts)| *ts);
    timeline.changes().next().is_some()
        || !timeline.gaps.is_empty()
        || timeline.loss.is_some()
        || timeline.demotion.is_some()
        || timeline.since < wanted.max(backed_up)
        || timeline.since == timeline.began
        || timeline.since.ms() + IDLE_ROUND_MS <= timeline.opened.ms()
}

/// The head for a master that takes a timeline over. Begins another timeline if the metadata has gone back.
async fn adopt(
    shared: &Shared,
    repository: &Repository,
    standing: &Standing,
    found: Option<Head>,
) -> Result<Head, Wait> {
    let Some(mut head) = found else { return Ok(standing.head.clone()) };
    let unsent = standing.unsent.as_ref().filter(|round| round.timeline == head.id);
    let beyond = repository.round_starts(&head.id, Some(standing.since), None).await?;
    let is_other = match unsent {
        Some(unsent) => match repository.stored_round(&head.id, unsent.since).await {
            // It is stored again.
            Err(BackupError::Damaged(_)) => false,
            round => round?.ts != unsent.ts,
        },
        None => false,
    };
    let has_ended = head.ended && unsent.is_none_or(|round| round.end.is_none());
    if is_other || has_ended || !beyond.is_empty() || head.checkpoint_ts > standing.since.0 {
        return Err(restart(shared, &head.id, "the target has rounds that the masters do not know").await);
    }
    // Restores find a damaged round themselves. The checkpoint must pass it, or no later moment could be restored.
    repository.catch_up(&mut head).await?;
    head.advance(standing.stored(), &[]);
    Ok(head)
}

/// Leaves a timeline that cannot be continued.
async fn restart(shared: &Shared, timeline: &str, cause: &str) -> Wait {
    warn!(timeline, cause, "a new timeline begins: standbys must rejoin");
    let step = SourceStep::Restart { timeline: new_id(shared) };
    propose(shared, of_source(shared, step)).await.err().unwrap_or(Wait::Stale)
}

/// Notes a fork, and marks the earlier timelines of this cluster as ended.
async fn look_at_others(shared: &Shared, repository: &Repository, own: &Head) -> Result<(), BackupError> {
    let heads = repository.heads().await?;
    let forked = fork::warning(&heads, own, shared.now_ms());
    shared.backups.timelines.known().forked = forked.map(|text| (own.id.clone(), text));
    let is_left =
        |head: &&Head| head.cluster_id == own.cluster_id && !head.ended && head.began_ts < own.began_ts;
    for mut head in heads.all().into_iter().filter(is_left).cloned().collect::<Vec<_>>() {
        head.ended = true;
        repository.put_head(&head).await?;
    }
    Ok(())
}

/// Waits until the writes that copies have taken locally are in the logs. No copy takes further ones.
async fn fold_journals(shared: &Shared) -> Result<(), Wait> {
    let tables: Vec<_> = {
        let state = shared.raft.view().state();
        state
            .mirrors()
            .into_values()
            .filter(|table| table.spec.shape.is_crdt())
            .map(|table| table.id)
            .collect()
    };
    // Servers that only hold other tables need not answer.
    let unaware = calls::announce(shared).await.filter(|_| !tables.is_empty());
    let missing = shared
        .backups
        .timelines
        .during("copies deliver their journals", journals::fold(shared, tables.into_iter()))
        .await;
    match unaware.or_else(|| missing.values().flatten().next().copied()) {
        Some(server) => Err(Wait::For(format!(
            "server {} may have writes to a crdt table that no leader has: start it, or see `ebla server declare-dead`",
            server.0
        ))),
        None => Ok(()),
    }
}
