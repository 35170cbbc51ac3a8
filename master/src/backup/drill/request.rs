//! Starts the drill of an operator or a schedule. It takes what a restore without options takes.

use super::super::request::{manifest_of, one_url, restored};
use super::super::servers::cluster_id;
use super::super::{open, timeline};
use crate::limits::{BACKUP_SCHEDULE_EVERY, BACKUP_STEP_TIMEOUT};
use crate::service::Shared;
use crate::service::answers::unexpected;
use ebla_backup::timeline::{Found, Wanted};
use ebla_backup::{Inventory, Manifest, Repository, TableEntry};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{
    ClusterVersion, Command, Drill, DrillStep, Job, Origin, Rejection, Reply, RestoreWish, Skip, is_namespace,
};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::DrillBackupRequest;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// Begins the drill of an operator. Also gives warnings about what the restore takes.
pub(crate) async fn drill_backup(
    shared: &Shared,
    mut request: DrillBackupRequest,
) -> Result<(Job, Vec<String>), ApiError> {
    shared.confirm_leading().await?;
    let scheduled: Vec<String> = {
        let state = shared.raft.view().state();
        if state.refuses_writes() {
            return Err(Rejection::Standby.into());
        }
        if state.cluster_version() < ClusterVersion::SIXTH {
            return Err(Rejection::NeedsVersion(ClusterVersion::SIXTH).into());
        }
        state.schedules().map(|schedule| schedule.url.clone()).collect()
    };
    request.url = match (request.url.as_str(), &scheduled[..]) {
        ("", [only]) => only.clone(),
        ("", all) => {
            let hint = format!("the cluster has {} backup schedules: name a target with --from", all.len());
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        (url, _) => one_url(url)?,
    };
    let begun = begin(shared, &request, Origin::Operator).await;
    if let Err(error) = &begun {
        // A mistake in the request says nothing about the backups.
        let is_known = scheduled.contains(&request.url)
            || shared.raft.view().state().archive().drills.contains_key(&request.url);
        if error.reason == Reason::Corrupt || is_known && error.reason != Reason::TableNotFound {
            refuse(shared, request, error).await;
        }
    }
    begun
}

/// The task that begins the drills of the schedule at `url`. Never returns.
pub(in crate::backup) async fn run_schedule(shared: Shared, url: String) {
    loop {
        sleep(BACKUP_SCHEDULE_EVERY).await;
        let due = {
            let (now_ms, state) = (shared.now_ms(), shared.raft.view().state());
            state.schedules().find(|it| it.url == url && state.is_drill_due(it, now_ms)).cloned()
        };
        let Some(schedule) = due else { continue };
        let (rate_bytes, by) = (schedule.rate_bytes, schedule.by);
        let request = DrillBackupRequest { url: url.clone(), tables: Vec::new(), rate_bytes, by };
        let begun = timeout(BACKUP_STEP_TIMEOUT, begin(&shared, &request, Origin::Automatic)).await;
        let late =
            |_| Err(ApiError::new(Reason::Unavailable, "the target answers too slowly: check the network"));
        if let Err(error) = begun.unwrap_or_else(late) {
            warn!(url, error = error.message, "a scheduled drill did not start");
            refuse(&shared, request, &error).await;
        }
    }
}

/// Sets the interval of the drills of a schedule; 0 for none.
pub(crate) async fn set_interval(shared: &Shared, url: &str, every_ms: u64) -> Result<(), ApiError> {
    if shared.raft.view().state().drill_every_ms(url) != every_ms {
        propose(shared, url, DrillStep::Schedule(every_ms)).await?;
    }
    Ok(())
}

async fn propose(shared: &Shared, url: &str, step: DrillStep) -> Result<Reply, ApiError> {
    shared
        .propose(Command::ChangeDrill { url: url.to_owned(), step: Box::new(step), time_ms: shared.now_ms() })
        .await
}

/// Records a failure for `ebla status`, unless another drill runs.
async fn refuse(shared: &Shared, request: DrillBackupRequest, error: &ApiError) {
    if error.reason != Reason::JobConflict {
        let step = DrillStep::Refuse { error: error.message.clone(), scope: request.tables };
        // The next leading master tries again.
        let _ = propose(shared, &request.url, step).await;
    }
}

async fn begin(
    shared: &Shared,
    request: &DrillBackupRequest,
    origin: Origin,
) -> Result<(Job, Vec<String>), ApiError> {
    let repository = open(&request.url).await?;
    let (found, warnings, inventory) =
        timeline::find(shared, &repository, &request.url, Wanted::Newest).await?;
    let (manifest, timeline) = match found {
        Found::Moment(timeline, moment) => (moment.manifest(), Some(timeline)),
        Found::Backup(id) => (manifest_of(&repository, &id).await?, None),
    };

    check_choice(shared, (&repository, &inventory), &manifest, timeline.as_deref()).await?;
    let mut tables = restored(&manifest, &request.tables, "")?;
    let mut drill = Drill { scope: request.tables.clone(), ..Drill::default() };
    {
        // If the cluster has the keys of a table, the target must have them too.
        let state = shared.raft.view().state();
        let by_oid = state.keys_by_oid();
        let lacks_keys = |id: u32| {
            let entry = manifest.tables.iter().find(|entry| entry.id == id && entry.encrypted);
            entry.is_some_and(|entry| {
                let keys = state.keyring().of(TableId(id)).or_else(|| by_oid.get(&entry.oid()).copied());
                keys.is_none_or(<[_]>::is_empty)
            })
        };
        for (id, name) in tables.extract_if(.., |(id, _)| lacks_keys(id.0)) {
            drill.skipped.insert(name, state.table(id).map_or(Skip::Purged, |_| Skip::KeysDestroyed));
        }
    }
    tables.retain(|(_, name)| !is_namespace(name));
    let wish = RestoreWish {
        backup: manifest.id,
        url: request.url.clone(),
        ts: Hlc(manifest.ts),
        tables,
        replicas: None,
        rate_bytes: request.rate_bytes,
        by: request.by.clone(),
    };
    match propose(shared, &request.url, DrillStep::Start { wish, timeline, drill, origin }).await? {
        Reply::Job(job) => {
            shared.backups.begun.notify_one();
            Ok((*job, warnings))
        }
        other => Err(unexpected(&other)),
    }
}

/// The tables whose files an error names.
pub(super) fn named_in<'a>(why: &'a str, chain: &'a [Manifest]) -> impl Iterator<Item = &'a TableEntry> {
    let tables =
        chain.iter().filter(|manifest| why.contains(&manifest.id)).flat_map(|manifest| &manifest.tables);
    tables
        .filter(|table| table.parts.iter().flat_map(|part| &part.files).any(|file| why.contains(&file.name)))
}

/// Only this cluster's tables can be compared. A restore may pass over a damaged backup, but a drill reports it.
async fn check_choice(
    shared: &Shared,
    (repository, inventory): (&Repository, &Inventory),
    base: &Manifest,
    timeline: Option<&str>,
) -> Result<(), ApiError> {
    let own = cluster_id(shared);
    if let Some((id, error)) = inventory.unreadable_since(&base.id) {
        return Err(ApiError::new(ApiError::from(error).reason, format!("cannot read backup {id}: {error}")));
    }
    if let Some(newest) =
        inventory.newest_by_cluster().get(own.as_str()).filter(|newest| newest.id != base.id)
    {
        let chain = repository.chain(&newest.id).await?;
        for manifest in &chain {
            repository.check_presence(manifest).await.map_err(ApiError::from).map_err(|mut error| {
                let table = named_in(&error.message, &chain).next().map(|table| table.name.clone());
                error.message.insert_str(
                    0,
                    &table.map(|it| format!("cannot restore table {it}: ")).unwrap_or_default(),
                );
                error
            })?;
        }
    }
    let source = match timeline {
        Some(id) => repository.heads().await?.get(id)?.cluster_id.clone(),
        None => base.cluster_id.clone(),
    };
    if source == own {
        return Ok(());
    }
    let hint = format!("the newest data at the target is from cluster {source}: run the drill there");
    Err(ApiError::new(Reason::WrongCluster, hint))
}
