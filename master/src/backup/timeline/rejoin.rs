//! A cluster leaves its timeline for a related one (y13).
//!
//! The request tries the proof first, so that a source with a damaged timeline keeps taking writes. The proof that
//! counts follows its last round. If that one fails, the cluster stays a standby of its own timeline.

use super::super::open;
use super::limits::{EARLY_PROOF_PATIENCE, RETRY_PAUSE_MIN, TARGET_PATIENCE};
use super::{Wait, of_standby, propose, status};
use crate::limits::BACKUP_SCRATCH;
use crate::service::Shared;
use ebla_backup::timeline::Head;
use ebla_backup::{Loss, Rejoin, RejoinWish, Repository, Scratch};
use ebla_kernel::meta::{Standby, StandbyStep, State, TableRole};
use ebla_proto::error::{ApiError, Reason};
use std::time::Instant;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// What this master knows of a rejoin. Each part names the next timeline. After a failover the command asks again.
#[derive(Default)]
pub(super) struct Attempt {
    accepts_loss: Option<String>,
    /// The URL that the request has named, and the head of the present timeline if that target lacks it.
    target: Option<(String, String, Option<Head>)>,
    /// Until a request has reported it.
    refusal: Option<(String, ApiError)>,
}

/// The head of the timeline that a standby follows, as it was last read or as its own target has it.
pub(super) async fn followed_head(shared: &Shared, standby: &Standby) -> Option<Head> {
    let known = shared.backups.timelines.known().followed.clone().filter(|head| head.id == standby.timeline);
    if known.is_some() {
        return known;
    }
    let read = async { open(&standby.schedule.url).await?.head(&standby.timeline).await };
    timeout(TARGET_PATIENCE, read).await.ok()?.ok()?
}

/// Says where `next` is. The cluster keeps its own target until it drops its tables.
pub(super) fn aim(shared: &Shared, next: &str, url: &str, elsewhere: Option<Head>) {
    shared.backups.timelines.known().rejoin.target = Some((next.to_owned(), url.to_owned(), elsewhere));
}

fn target(shared: &Shared, next: &str) -> Option<(String, Option<Head>)> {
    let (timeline, url, elsewhere) = shared.backups.timelines.known().rejoin.target.clone()?;
    (timeline == next).then_some((url, elsewhere))
}

/// Refuses a rejoin to `next` that is known to be unsafe.
pub(super) async fn check(
    shared: &Shared,
    repository: &Repository,
    next: &str,
    loss: Loss,
) -> Result<(), ApiError> {
    let refused = refusal(shared, next);
    if loss == Loss::Refused {
        refused?;
    }
    if let Ok(proof) = timeout(EARLY_PROOF_PATIENCE, prove(shared, repository, next, loss)).await {
        proof?;
    }
    shared.backups.timelines.known().rejoin.accepts_loss = (loss == Loss::Accepted).then(|| next.to_owned());
    Ok(())
}

/// Waits a while for the first backup of a promoted cluster. Without one, its timeline depends on its parent's.
pub(super) async fn await_first_backup(shared: &Shared) {
    let is_due = |state: &State| {
        let timeline = state.archive().timeline.as_ref().filter(|it| it.demotion.is_none());
        let schedule = state.schedules().find(|it| timeline.is_some_and(|timeline| timeline.url == it.url));
        schedule.is_some_and(|it| it.past.last.is_none() && it.past.failures == 0)
    };
    let began = Instant::now();
    while is_due(&shared.raft.view().state()) && began.elapsed() < EARLY_PROOF_PATIENCE {
        sleep(RETRY_PAUSE_MIN).await;
    }
}

/// Fails once if the rejoin to `next` was given up.
pub(super) fn refusal(shared: &Shared, next: &str) -> Result<(), ApiError> {
    let refusal = shared.backups.timelines.known().rejoin.refusal.take();
    refusal.filter(|(timeline, _)| timeline == next).map_or(Ok(()), |(_, error)| Err(error))
}

/// Drops all tables and follows `next` from scratch, or gives the rejoin up.
pub(super) async fn join(shared: &Shared, standby: &Standby, next: &str) -> Result<(), Wait> {
    let url = target(shared, next).map_or_else(|| standby.schedule.url.clone(), |(url, _)| url);
    let repository = &open(&url).await?;
    let timelines = &shared.backups.timelines;
    let is_accepted = timelines.known().rejoin.accepts_loss.as_deref() == Some(next);
    let proof = prove(shared, repository, next, if is_accepted { Loss::Accepted } else { Loss::Refused });
    let step = match timelines.during("the rejoin checks that the target can restore the tables", proof).await
    {
        Ok(proof) => proof.into_step(&url, standby.replicas),
        Err(mut error) if matches!(error.reason, Reason::BadRequest | Reason::WrongCluster) => {
            warn!(timeline = next, error = error.message, "a rejoin is given up");
            error.message += ". The cluster serves reads; `ebla standby promote --force` lets it take writes";
            timelines.known().rejoin.refusal = Some((next.to_owned(), error));
            StandbyStep::Rejoin { timeline: standby.timeline.clone(), replicas: None }
        }
        Err(error) => return Err(error.into()),
    };
    propose(shared, of_standby(shared, step)).await?;
    timelines.known().rejoin.accepts_loss = None;
    Ok(())
}

async fn prove(shared: &Shared, repository: &Repository, next: &str, loss: Loss) -> Result<Rejoin, ApiError> {
    let changed = || ApiError::new(Reason::Unavailable, "the role of this cluster has changed: try again");
    let mut wish = wish(&shared.raft.view().state(), next, loss).ok_or_else(changed)?;
    wish.elsewhere = target(shared, next).and_then(|(_, elsewhere)| elsewhere);
    let dir = shared.backups.scratch.join(BACKUP_SCRATCH).join(format!("rejoin-{:x}", rand::random::<u64>()));
    let scratch = Scratch::make(dir.clone()).map_err(|error| {
        ApiError::new(Reason::Internal, format!("cannot create {}: {error}", dir.display()))
    })?;
    repository.prove_rejoin(&wish, &scratch.0).await
}

fn wish(state: &State, next: &str, loss: Loss) -> Option<RejoinWish> {
    let (present, until) = match (&state.archive().timeline, &state.archive().standby) {
        (Some(timeline), _) => (timeline.id.clone(), status::stored(state)?),
        (None, standby) => standby.as_ref().map(|it| (it.timeline.clone(), it.applied))?,
    };
    let tables = state.tables().filter(|table| table.role() == TableRole::User);
    let tables =
        tables.map(|it| (it.definitions.mirror().map_or(it.id, |mirror| mirror.source), it.name.clone()));
    Some(RejoinWish {
        present,
        elsewhere: None,
        until,
        tables: tables.collect(),
        next: next.to_owned(),
        loss,
    })
}
