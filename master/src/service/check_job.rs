//! Dry runs. Each runs the code of its call, up to the first command that the metadata would accept.

use super::access::Tokens;
use super::leaving_servers::obstacle;
use super::{Shared, backup, balancer, dead_servers, drop_table, job, merge, moves, tables, transfer};
use crate::backup::create_backup;
use crate::controller::Events;
use ebla_kernel::access::Grant;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::State;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::check_job_request::Job;
use ebla_proto::v1::{CheckJobRequest, CheckJobResponse};
use std::collections::BTreeSet;

/// Refuses what the call would be refused for, and changes nothing.
pub(super) async fn check_job(
    shared: &Shared,
    events: &Events,
    caller: &Caller,
    request: CheckJobRequest,
) -> Result<CheckJobResponse, ApiError> {
    shared.confirm_leading().await?;
    let unnamed = || ApiError::new(Reason::BadRequest, "the request names no job: name the call to check");
    let job = request.job.ok_or_else(unnamed)?;
    let (raft, mut accepted) = shared.raft.rehearsal();
    let rehearsing = Shared { raft, ..shared.clone() };
    let after = tokio::select! {
        ended = Box::pin(run(&rehearsing, events, caller, job.clone())) => ended.map(|()| None)?,
        after = accepted.recv() => after,
    };
    Ok(CheckJobResponse { warnings: after.map(|after| warnings(shared, &after, &job)).unwrap_or_default() })
}

/// What an operator should know about the state `after` a change.
fn warnings(shared: &Shared, after: &State, job: &Job) -> Vec<String> {
    match job {
        Job::SetServerDuty(wanted) => {
            let server = after.server(ServerId(wanted.server_id));
            Vec::from_iter(server.and_then(|server| obstacle(shared, after, server)))
        }
        Job::CreateToken(wanted) => {
            let grants: Vec<Grant> = wanted.rights.iter().filter_map(|right| right.parse().ok()).collect();
            let of_rows =
                grants.iter().filter(|grant| grant.actions().any(|action| !action.is_about_rooms()));
            let tables: BTreeSet<&str> = of_rows.filter_map(Grant::table).map(|(name, _)| name).collect();
            let missing = tables.into_iter().filter(|name| after.table_named(name).is_none());
            missing
                .map(|name| {
                    format!("there is no table {name} yet: create it, or check the name in the rights")
                })
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Makes the call. Of one that acts before it proposes a command, only the checks run.
async fn run(shared: &Shared, events: &Events, caller: &Caller, job: Job) -> Result<(), ApiError> {
    let tokens = Tokens { shared: shared.clone() };
    let check = |wish| Ok(shared.raft.view().state().check_job(&wish).map(drop)?);
    match job {
        Job::MoveTablet(wanted) => check(moves::wish(shared, wanted)?),
        Job::MergeTablets(wanted) => check(merge::wish(shared, wanted)?),
        Job::CreateTable(wanted) => tables::create(shared, wanted).await.map(drop),
        Job::ChangeTable(wanted) => tables::change(shared, wanted).await.map(drop),
        Job::DropTable(wanted) => drop_table::droppable(shared, caller, &wanted).await.map(drop),
        Job::TransferLeader(wanted) => transfer::check(shared, events, wanted).await,
        Job::CancelJob(wanted) => job::cancel(shared, wanted).await.map(drop),
        Job::SetServerDuty(wanted) => moves::set_duty(shared, wanted).await.map(drop),
        Job::ForgetServer(wanted) => dead_servers::forget(shared, wanted).await.map(drop),
        Job::PauseBalancer(wanted) => balancer::pause(shared, wanted).await.map(drop),
        Job::CreateBackup(wanted) => create_backup(shared, wanted, false).await.map(drop),
        Job::RestoreBackup(wanted) => backup::begin_restore(shared, wanted).await.map(drop),
        Job::SetBackupSchedule(wanted) => backup::set_schedule(shared, wanted).await.map(drop),
        Job::RemoveBackupSchedule(wanted) => backup::remove_schedule(shared, wanted).await.map(drop),
        Job::CreateToken(wanted) => tokens.create(wanted).await.map(drop),
        Job::RevokeToken(wanted) => tokens.revoke(wanted).await.map(drop),
        Job::RotateToken(wanted) => tokens.rotate(wanted).await.map(drop),
    }
}
