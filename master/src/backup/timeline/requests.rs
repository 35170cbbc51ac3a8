//! The requests of operators. Each can be repeated, and waits a while for its result.

use super::super::open;
use super::super::request::{one_url, replicas};
use super::super::servers::cluster_id;
use super::limits::{CALL_PATIENCE, FRESH_ROUND_PATIENCE, RETRY_PAUSE_MIN, TARGET_PATIENCE};
use super::{calls, new_id, of_source, of_standby, progress, rejoin, stalls, status};
use crate::service::Shared;
use ebla_backup::Loss;
use ebla_backup::timeline::{Head, Heads};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::ServerId;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_kernel::meta::{
    Archive, ClusterId, Command, Demotion, JobKind, Rejection, Reply, Schedule, SourceStep, Standby,
    StandbyStep, State, TableRole,
};
use ebla_proto::access::Mode;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{CreateStandbyRequest, PromoteRequest, StandbyState};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

fn archive<T>(shared: &Shared, look: impl FnOnce(&Archive) -> T) -> T {
    look(shared.raft.view().state().archive())
}

/// Waits until the metadata `has` something, but no longer than `patience`.
async fn until(shared: &Shared, patience: Duration, has: impl Fn(&State) -> bool) {
    let began = Instant::now();
    while !has(&shared.raft.view().state()) && began.elapsed() < patience {
        sleep(RETRY_PAUSE_MIN).await;
    }
}

/// Proposes a step, and wakes the task. False if the metadata did not allow it yet.
async fn try_step(shared: &Shared, command: Command) -> Result<bool, ApiError> {
    let reply = shared.raft.propose(command).await.map_err(|why| shared.no_answer(why))?;
    shared.backups.timelines.wake();
    match reply {
        Reply::Rejected(Rejection::StaleDefinition) => Ok(false),
        Reply::Rejected(rejection) => Err(rejection.into()),
        _ => Ok(true),
    }
}

/// Sets a continuous schedule. It waits until the timeline is at the target, and its first backup has a timestamp.
/// A small cluster can be restored when it returns.
pub(crate) async fn start(shared: &Shared, schedule: Schedule) -> Result<(), ApiError> {
    let url = schedule.url.clone();
    try_step(shared, of_source(shared, SourceStep::Start { schedule, timeline: new_id(shared) })).await?;
    let has_begun = |state: &State| {
        let past = state.schedules().find(|schedule| schedule.url == url).map(|schedule| &schedule.past);
        let is_chosen = state.backup_running().is_some_and(
            |job| matches!(&job.kind, JobKind::Backup(it) if it.ts.is_some() && it.wish.url == url),
        );
        let is_stored = state.archive().timeline.as_ref().is_some_and(|it| it.since > it.began);
        past.is_none_or(|past| past.failures > 0 || is_stored && (is_chosen || past.last.is_some()))
    };
    until(shared, CALL_PATIENCE, has_begun).await;
    let can_restore = |state: &State| {
        let past = state.schedules().find(|schedule| schedule.url == url).map(|schedule| &schedule.past);
        let is_covered = |(_, ts): &(String, Hlc)| status::stored(state) >= Some(*ts);
        past.is_none_or(|past| past.failures > 0 || past.last.as_ref().is_some_and(is_covered))
    };
    until(shared, FRESH_ROUND_PATIENCE, can_restore).await;
    Ok(())
}

/// Waits a while until the target has the writes up to `ts`, or all that were acknowledged.
pub(super) async fn await_round(shared: &Shared, ts: Option<Hlc>) {
    let present = Hlc::new(shared.now_ms() + CLOCK_OFFSET_MS_MAX, 0);
    let Some(ts) = Some(ts.unwrap_or(present)).filter(|ts| *ts <= present) else { return };
    let timelines = &shared.backups.timelines;
    let wanted = timelines.known().wanted.max(ts);
    timelines.known().wanted = wanted;
    let began = Instant::now();
    while status::stored(&shared.raft.view().state()).is_some_and(|stored| stored < ts)
        && began.elapsed() < FRESH_ROUND_PATIENCE
    {
        if shared.now_ms() > ts.ms() {
            timelines.wake();
        }
        sleep(RETRY_PAUSE_MIN).await;
    }
}

/// Runs the `removal` of a schedule. If that is the continuous one, its timeline gets a last round and ends.
pub(crate) async fn end_with(
    shared: &Shared,
    url: &str,
    removal: impl Future<Output = Result<(), ApiError>>,
) -> Result<(), ApiError> {
    let Some(id) =
        archive(shared, |it| it.timeline.as_ref().filter(|it| it.url == url).map(|it| it.id.clone()))
    else {
        return removal.await;
    };
    await_round(shared, None).await;
    removal.await?;
    let mark = async {
        let _alone = shared.backups.timelines.head.lock().await;
        let repository = open(url).await?;
        let Some(mut head) = repository.head(&id).await? else { return Ok(()) };
        head.ended = true;
        repository.put_head(&head).await
    };
    if !matches!(timeout(TARGET_PATIENCE, mark).await, Ok(Ok(()))) {
        warn!(timeline = id, url, "cannot mark a timeline as ended: the target still shows it as open");
    }
    Ok(())
}

/// Tells the timeline or the standby that a server was started with `--accept-loss`.
pub(crate) async fn note_loss(shared: &Shared, server: ServerId) -> Result<(), ApiError> {
    if archive(shared, |it| it.timeline.is_none() && it.standby.is_none() && it.restores.is_empty()) {
        return Ok(());
    }
    let tables: BTreeSet<_> =
        shared.raft.view().state().tablets_on(server).map(|tablet| tablet.table).collect();
    let noted = try_step(shared, of_standby(shared, StandbyStep::Damage(tables.into_iter().collect()))).await;
    // After this error the server registers again.
    noted.map(drop).map_err(|error| ApiError::new(Reason::Unavailable, error.message))
}

/// `ebla standby create`. It returns once the cluster has left its former role; the restore follows.
pub(crate) async fn create(shared: &Shared, request: CreateStandbyRequest) -> Result<(), ApiError> {
    shared.confirm_leading().await?;
    let (url, replicas, own) = (one_url(&request.url)?, replicas(request.replicas)?, cluster_id(shared));
    let repository = open(&url).await?;
    let mut heads = repository.heads().await?;
    let Archive { timeline, standby, .. } = archive(shared, Clone::clone);
    let joins = match (&timeline, &standby) {
        (Some(timeline), _) => timeline.demotion.as_ref().and_then(|demotion| demotion.rejoins.clone()),
        (None, standby) => {
            standby.as_ref().map(|it| it.rejoins.clone().unwrap_or_else(|| it.timeline.clone()))
        }
    };
    // A standby only leaves a timeline that has an heir.
    let stays = joins
        .as_ref()
        .filter(|id| heads.get(id).is_ok() && (!request.rejoin || heads.heirs(id).next().is_none()));
    let present = timeline.as_ref().map(|it| &it.id).or(standby.as_ref().map(|it| &it.timeline));
    // A rejoin never goes back to an ancestor, although the new timeline may not be at the target yet.
    let is_past = |head: &Head| present.is_some_and(|id| heads.lineage(id).any(|it| it == head.id));
    let head = match (request.timeline.as_str(), stays) {
        ("", None) => {
            repository
                .newest_timeline(&heads, |head| {
                    head.cluster_id != own && !is_past(head) && Some(&head.id) != joins.as_ref()
                })
                .await?
        }
        ("", Some(id)) => heads.get(id)?,
        (id, _) => heads.get(id)?,
    };
    let head = &head.clone();
    refuse_open(shared, head)?;
    let stranded = standby.as_ref().filter(|it| heads.get(&it.timeline).is_err());
    let elsewhere = if let Some(it) = stranded { rejoin::followed_head(shared, it).await } else { None };
    // Nothing tells whether the timelines are related, so the proof asks for --accept-loss.
    let is_unknown = stranded.is_some() && elsewhere.is_none();
    heads.remember(elsewhere.clone());
    let id = head.id.clone();
    if head.cluster_id == own && joins.as_ref() != Some(&id) {
        return Err(ApiError::new(
            Reason::WrongCluster,
            format!("timeline {id} is this cluster's own: choose that of another one"),
        ));
    }
    let command = match present.filter(|_| request.rejoin || joins.as_ref() == Some(&id)) {
        None if standby.is_some() => return Err(follows_another(head)),
        None => of_standby(
            shared,
            StandbyStep::Join { schedule: head.schedule.at(&url), timeline: id, replicas, lost: None },
        ),
        Some(present)
            if !is_unknown
                && let Some(refusal) = refuse_rejoin(&heads, present, head, timeline.is_some()) =>
        {
            return Err(refusal);
        }
        Some(_) if standby.is_some() => of_standby(shared, StandbyStep::Rejoin { timeline: id, replicas }),
        Some(_) => {
            let replicas = replicas.or_else(|| shared.raft.view().state().standby_replicas());
            of_source(shared, SourceStep::Demote(Demotion { successor: None, rejoins: Some(id), replicas }))
        }
    };
    if request.rejoin && present.is_some_and(|present| *present != head.id) {
        rejoin::aim(shared, &head.id, &url, elsewhere);
        rejoin::await_first_backup(shared).await;
        await_round(shared, None).await;
        let loss = if request.accept_loss { Loss::Accepted } else { Loss::Refused };
        rejoin::check(shared, &repository, &head.id, loss).await?;
    }
    if standby.is_some_and(|it| it.timeline == head.id && it.schedule.url != url) {
        move_target(shared, head.schedule.at(&url)).await?;
    }
    let began = Instant::now();
    match try_step(shared, command).await {
        Ok(true) => {}
        Ok(false) if timeline.is_some_and(|it| it.demotion.is_some()) => {}
        Ok(false) => return Err(is_migrating()),
        Err(error) if error.reason == Reason::TableExists => {
            return Err(has_tables(shared, &error, request.rejoin));
        }
        Err(error) => return Err(error),
    }
    info!(timeline = head.id, url, "this cluster becomes a standby");
    let has_joined = |state: &State| state.archive().standby.as_ref().is_some_and(|it| it.rejoins.is_none());
    until(shared, CALL_PATIENCE.saturating_sub(began.elapsed()), has_joined).await;
    rejoin::refusal(shared, &head.id)
}

/// Lets a standby read its timeline at another URL. A restore that reads the former one begins again.
async fn move_target(shared: &Shared, schedule: Schedule) -> Result<(), ApiError> {
    try_step(shared, of_standby(shared, StandbyStep::Inherit(schedule))).await?;
    if archive(shared, |it| !it.restores.is_empty()) {
        try_step(shared, of_standby(shared, StandbyStep::Discard)).await?;
    }
    Ok(())
}

/// The rows of a source that requires tokens go to an open cluster only if its operator has chosen that mode.
fn refuse_open(shared: &Shared, source: &Head) -> Result<(), ApiError> {
    if !source.requires_tokens || shared.access.is_mode_given || shared.access.gate.mode() == Mode::Required {
        return Ok(());
    }
    let hint = "the source requires access tokens, and this cluster would serve its rows to every caller: restart \
                this cluster with --auth required, or with --auth off if that is intended";
    Err(ApiError::new(Reason::BadRequest, hint))
}

/// Why a cluster cannot leave its `present` timeline for another one.
fn refuse_rejoin(
    heads: &Heads,
    present: &str,
    Head { id, cluster_id, .. }: &Head,
    is_source: bool,
) -> Option<ApiError> {
    let hint = if !heads.are_related(present, id) {
        format!(
            "timeline {id} of cluster {cluster_id} is not related to timeline {present} of this one: see `ebla backup timelines`"
        )
    } else if is_source && heads.get(present).is_err() {
        format!(
            "the target lacks timeline {present}, so this cluster cannot store its last writes: back it up elsewhere, \
             remove its schedule, drop its tables, and leave --rejoin out"
        )
    } else {
        return None;
    };
    Some(ApiError::new(Reason::WrongCluster, hint))
}

fn follows_another(head: &Head) -> ApiError {
    let hint = format!(
        "this standby follows another timeline than {}: give --rejoin to drop its tables and change",
        head.id
    );
    ApiError::new(Reason::WrongCluster, hint)
}

fn has_tables(shared: &Shared, error: &ApiError, rejoins: bool) -> ApiError {
    if rejoins {
        let hint =
            "this cluster has no timeline, so it is related to none: drop its tables, and leave --rejoin out";
        return ApiError::new(Reason::WrongCluster, hint);
    }
    let state = shared.raft.view().state();
    let table = state.tables().find(|table| table.role() == TableRole::User).map_or("", |table| &table.name);
    let message = format!(
        "this cluster has table {table}, but a standby has none of its own: drop its tables; a former source needs --rejoin"
    );
    ApiError { message, ..error.clone() }
}

fn is_migrating() -> ApiError {
    ApiError::new(
        Reason::Unavailable,
        "a transaction is altering a table; nothing was changed: try again when it has ended",
    )
}

/// `ebla standby demote`.
pub(crate) async fn demote(shared: &Shared, successor: &str) -> Result<(), ApiError> {
    shared.confirm_leading().await?;
    let own = shared.raft.view().state().cluster_id();
    let successor = Some(ClusterId::parse(successor).filter(|id| Some(*id) != own).ok_or_else(|| {
        ApiError::new(
            Reason::BadRequest,
            "--successor is the id of another cluster: `ebla standby status` there shows it",
        )
    })?);
    let (began, mut was_demoting) = (Instant::now(), false);
    loop {
        let Archive { timeline, standby, .. } = archive(shared, Clone::clone);
        match (timeline.map(|timeline| timeline.demotion), standby) {
            (None, Some(standby))
                if was_demoting || standby.end.is_some_and(|end| end.successor == successor) =>
            {
                break;
            }
            (None, Some(standby)) if follows_successor(&standby, [successor, own]).await? => break,
            (None, Some(_)) => return Err(Rejection::Standby.into()),
            (None, None) => {
                let hint = "this cluster has no timeline that a successor could follow: run `ebla backup schedule set --continuous`";
                return Err(ApiError::new(Reason::BackupNotFound, hint));
            }
            (Some(Some(demotion)), _) if demotion.successor == successor => was_demoting = true,
            (Some(_), _) if was_demoting => {
                let hint =
                    "another command has taken this demotion back, or replaced it: see `ebla standby status`";
                return Err(ApiError::new(Reason::BadRequest, hint));
            }
            (Some(_), _) => {
                let replicas = shared.raft.view().state().standby_replicas();
                let step = SourceStep::Demote(Demotion { successor, rejoins: None, replicas });
                was_demoting = try_step(shared, of_source(shared, step)).await?;
                if !was_demoting {
                    shared.backups.timelines.note(is_migrating().message);
                }
            }
        }
        if began.elapsed() >= CALL_PATIENCE {
            break;
        }
        sleep(RETRY_PAUSE_MIN).await;
    }
    calls::announce(shared).await;
    Ok(())
}

/// Whether a standby follows a timeline of the first cluster, whose parent is of the second.
async fn follows_successor(standby: &Standby, clusters: [Option<ClusterId>; 2]) -> Result<bool, ApiError> {
    let heads = open(&standby.schedule.url).await?.heads().await?;
    Ok(heads.ancestry(&standby.timeline).take(2).map(|head| ClusterId::parse(&head.cluster_id)).eq(clusters))
}

/// `ebla standby promote`. It first lets the standby apply all rounds that it can reach (y12).
/// Gives a warning if the target may have further ones, or if they leave tables out.
pub(crate) async fn promote(
    shared: &Shared,
    PromoteRequest { force, accept_loss }: PromoteRequest,
) -> Result<Option<String>, ApiError> {
    shared.confirm_leading().await?;
    let (timelines, called) = (&shared.backups.timelines, Instant::now());
    let asked = timelines.ask(shared.now_ms());
    let (began, mut left_out) = (asked.at, None);
    timelines.wake();
    while called.elapsed() < CALL_PATIENCE {
        let (state, is_complete) = {
            let state = shared.raft.view().state();
            // With `force`, the source may outrun the standby. The end of a timeline proves nothing, because the source may
            // have taken its demotion back: the follower first looks for a child with further rounds.
            let is_complete = state
                .archive()
                .standby
                .as_ref()
                .is_none_or(|it| it.begun.is_none() && force && asked.is_met(it.applied));
            (status(shared, &state).state(), is_complete && state.damaged_mirror().is_none())
        };
        if state == StandbyState::Source {
            calls::announce(shared).await;
            // Other clusters can rejoin once the target has the new timeline.
            let is_stored =
                |state: &State| state.archive().timeline.as_ref().is_none_or(|it| it.since > it.began);
            until(shared, FRESH_ROUND_PATIENCE, |state| {
                is_stored(state) || timelines.known().failed.is_some()
            })
            .await;
            return Ok(left_out);
        }
        let (is_drained, is_stuck) = {
            let (is_stalled, known) = (progress::is_stalled(shared, began), timelines.known());
            let is_stuck = |(first, last)| last >= began && last >= first + TARGET_PATIENCE;
            (known.drained >= Some(began), is_stalled || known.failed.is_some_and(is_stuck))
        };
        if is_complete || is_drained || is_stuck {
            let followed =
                archive(shared, |it| it.standby.as_ref().map(|it| (it.timeline.clone(), it.applied)));
            let step = StandbyStep::Promote {
                timeline: new_id(shared),
                force,
                accepts_loss: accept_loss && is_stuck,
            };
            match shared.raft.propose(of_standby(shared, step)).await.map_err(|why| shared.no_answer(why))? {
                // Another batch has begun meanwhile.
                Reply::Rejected(Rejection::StandbyIncomplete) if !is_stuck => {}
                Reply::Rejected(Rejection::StaleDefinition) => {}
                Reply::Rejected(rejection) => return Err(rejection.into()),
                _ => {
                    info!(force, "this cluster is promoted, and takes writes");
                    let cause = timelines.known().waits_for.take();
                    let stalled = std::mem::take(&mut timelines.known().stalled);
                    let tables = stalls::listed(&stalled).filter(|_| followed.is_some()).map(|tables| {
                        format!("the promotion leaves out the writes to {tables}: the source could not export them")
                    });
                    let rounds = followed.filter(|_| !is_complete && !is_drained).map(|(id, ts)| {
                        let cause = cause.as_deref().unwrap_or(progress::SILENT_TARGET);
                        format!(
                            "the promotion leaves out any writes of timeline {id} after {}: {cause}",
                            ts.0
                        )
                    });
                    left_out =
                        rounds.into_iter().chain(tables).reduce(|first, second| format!("{first}; {second}"));
                    timelines.wake();
                }
            }
        }
        sleep(RETRY_PAUSE_MIN).await;
    }
    timelines.known().unanswered = Some((asked, Instant::now()));
    // The last pass may have promoted the cluster.
    Ok(left_out)
}
