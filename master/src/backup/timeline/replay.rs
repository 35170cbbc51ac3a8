//! Lets tablet servers stage and replay the files of rounds.

use super::super::servers::{cluster_id, connected};
use super::limits::{BATCH_BYTES_MAX, CALL_FILES_MAX, REPLAY_PATIENCE, STAGE_SILENCE};
use super::progress::SILENT_TARGET;
use super::{Wait, calls, pause_after};
use crate::service::Shared;
use ebla_backup::timeline::{Moment, MomentFile, since_of};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{JobId, ServerId, TableId};
use ebla_kernel::meta::{Batch, RestoreJob, StagedFile, Standby};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{ReplayRequest, ReplayResponse, ReplayedFile, ReplayedTable};
use futures::future::try_join_all;
use futures::{StreamExt as _, stream};
use std::collections::BTreeMap;
use std::time::Instant;

fn no_server() -> ApiError {
    ApiError::new(Reason::Unavailable, "no tablet server is connected: start one with `ebla tabletserver`")
}

fn to_wire(MomentFile { timeline, file, tables }: MomentFile) -> ReplayedFile {
    let table = |(there, here, after): (TableId, TableId, Hlc)| ReplayedTable {
        source_table_id: there.0,
        table_id: here.0,
        after_ts: after.0,
    };
    ReplayedFile { timeline, file: Some(file.into()), tables: tables.into_iter().map(table).collect() }
}

async fn call(shared: &Shared, server: ServerId, request: ReplayRequest) -> Result<(), ApiError> {
    let (only_stages, mut last) = (request.only_stages, (0, Instant::now()));
    let is_last = |said: &ReplayResponse| {
        if said.bytes > last.0 {
            shared.backups.timelines.progress.add(said.bytes - last.0);
            last = (said.bytes, Instant::now());
        }
        if only_stages && !said.done && last.1.elapsed() > STAGE_SILENCE {
            return Err(ApiError::new(Reason::Unavailable, SILENT_TARGET));
        }
        Ok(said.done)
    };
    calls::stream(shared, server, |mut client| async move { client.replay(request).await }, is_last)
        .await
        .map(drop)
}

/// Makes one call to each server, with the files of a batch that `servers` gives it.
async fn call_all(
    shared: &Shared,
    (standby, batch): (&Standby, &Batch),
    only_stages: bool,
    servers: impl Fn(&StagedFile) -> Vec<ServerId>,
) -> Result<(), Wait> {
    let mut by_server = BTreeMap::<_, Vec<_>>::new();
    for staged in &batch.files {
        let tables = staged.tables.iter().map(|(there, here)| (*there, *here, Hlc::MIN)).collect();
        let file =
            to_wire(MomentFile { timeline: standby.timeline.clone(), file: staged.file.clone(), tables });
        let servers = Some(servers(staged)).filter(|servers| !servers.is_empty()).ok_or_else(no_server)?;
        servers.into_iter().for_each(|server| by_server.entry(server).or_default().push(file.clone()));
    }
    let (cluster_id, target) = (cluster_id(shared), standby.schedule.url.clone());
    let request = ReplayRequest {
        cluster_id,
        target,
        files: Vec::new(),
        ts: batch.ts.0,
        complete_ts: standby.applied.0,
        only_stages,
        prefix: bytes::Bytes::new(),
    };
    let calls = by_server
        .into_iter()
        .map(|(server, files)| call(shared, server, ReplayRequest { files, ..request.clone() }));
    try_join_all(calls).await?;
    Ok(())
}

/// Puts each file on as many servers as its tables need for a write (y12).
pub(super) async fn stage(shared: &Shared, standby: &Standby, batch: &mut Batch) -> Result<(), Wait> {
    let servers: Vec<ServerId> = connected(shared).into_iter().collect();
    let first = rand::random_range(0..servers.len().max(1));
    for (place, staged) in batch.files.iter_mut().enumerate() {
        let state = shared.raft.view().state();
        let copies =
            staged.tables.iter().filter_map(|(_, here)| Some(state.table(*here)?.spec.min_in_sync)).max();
        let copies = usize::from(copies.unwrap_or(1)).min(servers.len());
        staged.holders = servers.iter().cycle().skip(first + place).take(copies).copied().collect();
    }
    call_all(shared, (standby, batch), true, |staged| staged.holders.clone()).await
}

/// Applies a batch. A server that has no staged copy of a file fetches it again.
pub(super) async fn apply(
    shared: &Shared,
    standby: &Standby,
    batch: &Batch,
    attempt: usize,
) -> Result<(), Wait> {
    let connected = connected(shared);
    let server = |staged: &StagedFile| {
        let holders: Vec<_> = staged.holders.iter().filter(|holder| connected.contains(holder)).collect();
        let usable = if holders.is_empty() { connected.iter().collect() } else { holders };
        usable.into_iter().cycle().skip(attempt).take(1).copied().collect()
    };
    call_all(shared, (standby, batch), false, server).await
}

/// Applies the rounds of a restore to a moment, on all servers at once.
pub(crate) async fn replay_moment(
    shared: &Shared,
    job: JobId,
    restore: &RestoreJob,
    moment: &Moment,
) -> Result<(), String> {
    let here: BTreeMap<TableId, TableId> =
        restore.wish.tables.iter().map(|(source, _)| *source).zip(restore.tables.iter().copied()).collect();
    let mut portions: Vec<(Vec<ReplayedFile>, u64)> = Vec::new();
    for mut file in moment.files(here.keys().copied()) {
        file.tables.iter_mut().for_each(|(_, table, _)| *table = here[table]);
        if portions
            .last()
            .is_none_or(|(files, bytes)| files.len() >= CALL_FILES_MAX || *bytes >= BATCH_BYTES_MAX)
        {
            portions.push(Default::default());
        }
        if let Some((files, bytes)) = portions.last_mut() {
            *bytes += file.file.stored_bytes;
            files.push(to_wire(file));
        }
    }
    // The check and the import of the backup have counted its bytes twice.
    let mut done = shared.backups.progress(job).map_or(0, |so_far| so_far.bytes_total);
    let total = done + portions.iter().map(|(_, bytes)| bytes).sum::<u64>();
    let (cluster_id, target) = (cluster_id(shared), restore.wish.url.clone());
    let prefix = super::super::restore::prefix_of(shared, job);
    let request = &ReplayRequest { cluster_id, target, ts: moment.ts.0, prefix, ..Default::default() };
    let replays: Vec<_> = portions
        .into_iter()
        .enumerate()
        .map(|(place, (files, bytes))| async move {
            replay_portion(shared, job, place, ReplayRequest { files, ..request.clone() })
                .await
                .map(|()| bytes)
        })
        .collect();
    shared.settle().await;
    let mut replays = stream::iter(replays).buffer_unordered(connected(shared).len().max(1));
    loop {
        shared.backups.note(job, (done, total), None);
        let Some(bytes) = replays.next().await else { return Ok(()) };
        done += bytes?;
    }
}

/// Tries one server after the other.
async fn replay_portion(
    shared: &Shared,
    job: JobId,
    mut place: usize,
    request: ReplayRequest,
) -> Result<(), String> {
    let mut failing_since = None;
    loop {
        let replayed = match connected(shared).iter().cycle().nth(place).copied() {
            Some(server) => call(shared, server, request.clone()).await,
            None => Err(no_server()),
        };
        let Err(error) = replayed else { return Ok(()) };
        let since = *failing_since.get_or_insert_with(Instant::now);
        if matches!(error.reason, Reason::Corrupt | Reason::BackupTarget | Reason::BadRequest)
            || since.elapsed() > REPLAY_PATIENCE
        {
            let mut files = request.files.iter().filter_map(|it| it.file.as_ref());
            let damaged =
                files.find(|file| error.message.contains(&file.name)).and_then(|file| since_of(&file.name));
            let hint = damaged.map(|since| format!("; --at {} restores the time before that round", since.0));
            return Err(error.message + &hint.unwrap_or_default());
        }
        let so_far = shared.backups.progress(job).map_or((0, 0), |so_far| (so_far.bytes, so_far.bytes_total));
        shared.backups.note(job, so_far, Some(&error.message));
        tokio::time::sleep(pause_after(since)).await;
        place += 1;
    }
}
