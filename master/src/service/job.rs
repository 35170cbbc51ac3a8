//! Jobs: starts one for an operator, lists and describes them, and ends one.

use super::Shared;
use super::answers::unexpected;
use super::rights::may_see_job;
use crate::limits::{COMMITTED_JOB_TIMEOUT, SPLIT_POLL};
use ebla_kernel::ids::JobId;
use ebla_kernel::meta::{Command, Job, JobEnd, JobKind, Origin, Rejection, Reply, State, Tablet, Wish};
use ebla_proto::access::{Action, Caller};
use ebla_proto::error::ApiError;
use ebla_proto::message::last_that_fit;
use ebla_proto::split::{Copied, job_to_wire};
use ebla_proto::v1::{
    self, CancelJobRequest, CancelJobResponse, DescribeJobRequest, DescribeJobResponse, ListJobsRequest,
    ListJobsResponse,
};
use std::time::{Duration, Instant};

/// Starts a job for an operator. The group cancels an automatic job of the same tablet for it. When
/// that job is past its commit point, this waits until it has ended.
pub(super) async fn start(shared: &Shared, wish: Wish) -> Result<Job, ApiError> {
    let begun = Instant::now();
    loop {
        let command =
            Command::StartJob { wish: wish.clone(), origin: Origin::Operator, time_ms: shared.now_ms() };
        match shared.raft.propose(command).await.map_err(|why| shared.no_answer(why))? {
            Reply::Job(job) => return Ok(*job),
            Reply::Rejected(Rejection::JobCommitted(job)) if begun.elapsed() < COMMITTED_JOB_TIMEOUT => {
                wait_until_ended(shared, job.id, COMMITTED_JOB_TIMEOUT.saturating_sub(begun.elapsed())).await;
            }
            Reply::Rejected(rejection) => return Err(rejection.into()),
            other => return Err(unexpected(&other)),
        }
    }
}

/// Waits until a job is under way no longer, or for so long.
async fn wait_until_ended(shared: &Shared, id: JobId, longest: Duration) {
    let begun = Instant::now();
    let runs = || shared.raft.view().state().job(id).is_some_and(Job::is_running);
    while runs() && begun.elapsed() < longest && shared.role().leading {
        tokio::time::sleep(SPLIT_POLL).await;
    }
}

/// Every job that is remembered, or those under way.
pub(super) async fn list(
    shared: &Shared,
    caller: &Caller,
    request: &ListJobsRequest,
) -> Result<ListJobsResponse, ApiError> {
    shared.confirm_leading().await?;
    caller.check_somewhere(Action::Operate)?;
    let state = shared.raft.view().state();
    let wanted = state.jobs().filter(|job| job.is_running() || !request.running);
    let wanted = wanted.filter(|job| may_see_job(caller, &state, job));
    Ok(ListJobsResponse { jobs: listed(wanted.map(|job| shown(shared, &state, job))) })
}

/// Jobs as a list that its reader takes: the oldest of those that ended may be left out.
pub(super) fn listed(jobs: impl Iterator<Item = v1::Job>) -> Vec<v1::Job> {
    let (running, ended): (Vec<_>, Vec<_>) = jobs.partition(|job| job.state() == v1::JobState::Running);
    let mut jobs = last_that_fit(ended);
    jobs.extend(running);
    jobs.sort_unstable_by_key(|job| job.id);
    jobs
}

/// One job.
pub(super) async fn describe(
    shared: &Shared,
    request: DescribeJobRequest,
) -> Result<DescribeJobResponse, ApiError> {
    shared.confirm_leading().await?;
    let state = shared.raft.view().state();
    let job = state.job(JobId(request.id)).ok_or(Rejection::NoJob(JobId(request.id)))?;
    Ok(DescribeJobResponse { job: Some(shown(shared, &state, job)) })
}

/// The record of a job, with the progress that its server reports.
fn shown(shared: &Shared, state: &State, job: &Job) -> v1::Job {
    let copied = match &job.kind {
        JobKind::Move(_) | JobKind::Merge(_) => {
            let mut tablets = job.tablets().into_iter().filter(|_| job.is_running());
            tablets.find_map(|tablet| arriving(shared, state.tablet(tablet)?))
        }
        JobKind::Backup(_) | JobKind::Restore(_) => shared.backups.progress(job.id),
        JobKind::Split(_) | JobKind::Transfer(_) | JobKind::Reconfigure(_) => None,
    };
    let mut wire = job_to_wire(job, copied, shared.now_ms());
    if let Some((progress, waits_for)) = super::reconfigure::progress(shared, state, job) {
        (wire.progress_per_mille, wire.waits_for) = (u32::from(progress), waits_for);
    }
    wire
}

/// How far the copy of a tablet is that is on its way in.
fn arriving(shared: &Shared, tablet: &Tablet) -> Option<Copied> {
    let replica = tablet.replica(tablet.moving?.to)?;
    let copied = shared.liveness.copied(replica.server, replica.id)?;
    let source = tablet.leader.map(|leader| leader.server);
    let is_damaged = source.is_some_and(|source| shared.liveness.has_damage(source))
        && shared.liveness.doubtful().contains(&tablet.id);
    let waits_for = is_damaged.then(|| {
        let id = tablet.id.0;
        format!("rows of tablet {id} that cannot be read: `ebla tablet verify {id}` says which")
    });
    Some(Copied { waits_for, ..copied })
}

/// Ends a job that has not reached its commit point.
pub(super) async fn cancel(
    shared: &Shared,
    request: CancelJobRequest,
) -> Result<CancelJobResponse, ApiError> {
    shared.confirm_leading().await?;
    let (job, time_ms) = (JobId(request.id), shared.now_ms());
    let command = Command::EndJob { job, attempt: None, end: JobEnd::Cancelled, time_ms };
    match shared.propose(command).await? {
        Reply::Job(job) => Ok(CancelJobResponse { job: Some(job_to_wire(&job, None, time_ms)) }),
        other => Err(unexpected(&other)),
    }
}
