//! Gives a table another R, D, default level or retention, and tells how far that job is.

use super::Shared;
use super::answers::{no_table, unexpected};
use super::tables::{propose_change, refuse_system_table};
use crate::placement::too_few_zones;
use ebla_kernel::definition::{DECLARED, Definition, FORMER_RETENTION, GROWS, TABLE};
use ebla_kernel::limits::RETENTION_MS_DEFAULT;
use ebla_kernel::meta::{
    Alteration, Command, GuaranteeChange, Job, PROGRESS_IN_SYNC, ReconfigureJob, Replica, Reply, State,
    Table, TableSpec, is_namespace, lies_in,
};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::reconfigure::{guarantee_change, guarantees_to_wire};
use ebla_proto::v1::{ReconfigureTableRequest, ReconfigureTableResponse};

/// Starts the job, or only says what it would do. A request that repeats the job under way gets that job.
pub(super) async fn reconfigure(
    shared: &Shared,
    request: ReconfigureTableRequest,
) -> Result<ReconfigureTableResponse, ApiError> {
    refuse_system_table(&request.name)?;
    let change = guarantee_change(&request)?;
    shared.confirm_leading().await?;
    shared.settle().await;
    let (table, change, plan, mut response) = {
        let state = shared.raft.view().state();
        let table = state.table_named(&request.name).cloned().ok_or_else(|| no_table(&request.name))?;
        check_namespace(&state, &table.name, change)?;
        let change = table.spec.complete(change);
        let plan = state.plan_reconfiguration(table.id, change)?;
        let mut response = described(shared, &state, &plan);
        let same = state.reconfigurations().find(|(_, job)| (job.table, job.to) == (plan.table, plan.to));
        match same {
            Some((job, _)) => response.job_id = job.id.0,
            None => state.check_reconfiguration(table.id)?,
        }
        (table, change, plan, response)
    };
    if response.job_id == 0 {
        check_servers(shared, &table, &plan)?;
    }
    if request.dry_run {
        return Ok(response);
    }
    let (present, _no_lease) = super::leases::unleased(shared, &request.name).await?;
    if response.job_id == 0 {
        if plan.to.retention_ms < plan.from.retention_ms {
            propose_change(shared, &present, former_retention(&present, shared.now_ms())).await?;
        }
        let command = Command::StartReconfiguration { table: table.id, change, time_ms: shared.now_ms() };
        match shared.propose(command).await? {
            Reply::Job(job) => response.job_id = job.id.0,
            other => return Err(unexpected(&other)),
        }
    }
    // Growth would undo a number of copies that has been named, or a D below the default.
    let is_lower = change.min_in_sync.is_some_and(|it| it < TableSpec::default_min_in_sync(plan.to.replicas));
    let grows = present.definitions.get(TABLE, GROWS);
    if let Some(definition) = grows.filter(|_| change.replicas.is_some() || is_lower).cloned() {
        let removal = Alteration::Define { definition, removes: true };
        propose_change(shared, &present, removal).await.map_err(ApiError::indefinite)?;
    }
    // What is named here also holds in the cluster to which the table returns.
    let removes = change.replicas.is_some();
    let declared =
        if removes { present.definitions.get(TABLE, DECLARED).cloned() } else { present.redeclared(change) };
    if let Some(definition) = declared {
        propose_change(shared, &present, Alteration::Define { definition, removes })
            .await
            .map_err(ApiError::indefinite)?;
    }
    Ok(response)
}

/// Keeps the old versions of the present retention for an hour, or for that retention if it is shorter.
fn former_retention(table: &Table, now_ms: u64) -> Alteration {
    let former_ms = table.definitions.collected_after_ms(table.spec.retention_ms, now_ms);
    let content = [now_ms + former_ms.min(RETENTION_MS_DEFAULT), former_ms].map(u64::to_be_bytes).concat();
    let version = table.definitions.get(TABLE, FORMER_RETENTION).map_or(0, |present| present.version);
    let definition = Definition { version, ..Definition::new(TABLE, FORMER_RETENTION, content) };
    Alteration::Define { definition, removes: false }
}

fn described(shared: &Shared, state: &State, plan: &ReconfigureJob) -> ReconfigureTableResponse {
    let mut response = ReconfigureTableResponse {
        before: Some(guarantees_to_wire(plan.from)),
        after: Some(guarantees_to_wire(plan.to)),
        ..ReconfigureTableResponse::default()
    };
    let wanted = u64::from(plan.to.replicas);
    for tablet in state.tablets_of(plan.table).filter(|_| plan.to.replicas != plan.from.replicas) {
        let copies = tablet.replicas.len() as u64;
        let added = wanted.saturating_sub(copies);
        response.copies_added += added;
        response.copies_removed += copies.saturating_sub(wanted);
        response.bytes_copied += added * shared.liveness.size(tablet.id).bytes;
    }
    response.failures_tolerated =
        state.table(plan.table).map_or(0, |table| table.spec.with(plan.to).failures_tolerated());
    response
}

/// Refuses more copies than the servers that are up can hold.
fn check_servers(shared: &Shared, table: &Table, plan: &ReconfigureJob) -> Result<(), ApiError> {
    if plan.to.replicas <= plan.from.replicas {
        return Ok(());
    }
    let (candidates, needed) = (shared.candidates(), plan.to.replicas);
    let hint = match (candidates.len(), too_few_zones(&table.spec.with(plan.to), &candidates)) {
        (up, _) if up < usize::from(needed) => format!(
            "nothing was changed: {needed} copies need {needed} tablet servers, and `ebla server list` shows {up} \
             that can take copies: start more with `ebla tabletserver`"
        ),
        (_, Some(zones)) => format!(
            "nothing was changed: table {} has --spread zone, so {needed} copies need {needed} zones, and servers \
             of {zones} are up: start a server with another --zone",
            table.name
        ),
        (_, None) => return Ok(()),
    };
    Err(ApiError::new(Reason::TooFewServers, hint))
}

/// The progress of a job under way in thousandths, and what it waits for if it is stuck.
pub(super) fn progress(shared: &Shared, state: &State, job: &Job) -> Option<(u16, String)> {
    let work = job.kind.reconfiguration().filter(|_| job.is_running())?;
    let remaining = state.remaining(work);
    let (before, share) = if work.committed { (PROGRESS_IN_SYNC, 99) } else { (0, PROGRESS_IN_SYNC) };
    let done = usize::from(share) * (remaining.total - remaining.open) / remaining.total.max(1);
    let Some(tablet) = remaining.tablet.and_then(|id| state.tablet(id)) else {
        return Some((before + share, String::new()));
    };
    let (id, up) = (tablet.id.0, shared.candidates_in(state).len());
    let is_offline = |replica: &Replica| !shared.liveness.health(replica.server).connected;
    let waits_for = if !work.committed && up < usize::from(work.to.replicas) {
        format!("{} tablet servers that take copies; `ebla server list` shows {up}", work.to.replicas)
    } else if tablet.replicas.iter().any(is_offline) {
        format!("a copy of tablet {id} that is offline: `ebla tablet describe {id}` says which")
    } else {
        String::new()
    };
    Some((before + u16::try_from(done).unwrap_or(share), waits_for))
}

/// The table that stands for a database or a schema only follows the number of copies of the tables in it.
fn check_namespace(state: &State, name: &str, change: GuaranteeChange) -> Result<(), ApiError> {
    if !is_namespace(name) {
        return Ok(());
    }
    let mut within = state.tables().filter(|table| lies_in(&table.name, name) && !is_namespace(&table.name));
    let is_of_copies = change == GuaranteeChange { replicas: change.replicas, ..GuaranteeChange::default() };
    if is_of_copies && within.all(|table| Some(table.spec.replicas) == change.replicas) {
        return Ok(());
    }
    let hint = format!(
        "{name} is a whole database or schema: change each of its tables. It takes only --replicas, once all of them have that number"
    );
    Err(ApiError::new(Reason::BadRequest, hint))
}
