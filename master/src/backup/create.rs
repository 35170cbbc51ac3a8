//! A backup, from its record to its manifest.

use super::history::check_no_loss;
use super::journals::deliver;
use super::orders::{Heard, Orders};
use super::revisions::{check_no_gap, table_at};
use super::servers::{Sight, cluster_id, connected, export, probe, release};
use super::{Stop, keys, open, outage, step};
use crate::limits::{BACKUP_MANIFEST_TRIES, BACKUP_PLAN_EVERY, BACKUP_SIGN_TIMEOUT};
use crate::liveness::Counted;
use crate::service::{Shared, clock_warnings};
use ebla_backup::limits::SIGN_EVERY;
use ebla_backup::{
    ALGORITHM, BackupError, BaseOf, CreatedBy, Encryption, Manifest, Parent, Part, Repository, SEALED_FORMAT,
    Sign, TableEntry, TableSettings, check_manifest, format_of,
};
use ebla_failpoints::failpoint;
use ebla_kernel::backup::run::{BackupRun, DonePart, Order, PartId};
use ebla_kernel::backup::site::map_of;
use ebla_kernel::backup::{Ended, Standing};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::limits::{BACKUP_PATIENCE_MS, CLOCK_OFFSET_MS_MAX};
use ebla_kernel::meta::{
    BackupJob, BackupStep, ClusterVersion, Command, Job, JobKind, TableKind, TableRole, Totals,
    encode_snapshot_without_keys,
};
use ebla_kernel::plan::Size;
use ebla_kernel::range::KeyRange;
use ebla_proto::v1::ExportRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tracing::info;

/// Takes a backup from where it stands to its end.
pub(super) async fn run(shared: &Shared, job: &Job, backup: &BackupJob) -> Result<(), Stop> {
    let repository = open(&backup.wish.url).await?;
    repository.key(&backup.wish.key_id)?;
    make(shared, job, backup, &repository).await
}

/// Removes what a backup that came to nothing has left.
pub(super) async fn clear(repository: &Repository, backup: &str) {
    let cleared = async { repository.delete(&repository.prove_unfinished(backup).await?).await };
    if let Err(error) = cleared.await {
        info!(backup, %error, "cannot remove the files of a failed backup: use `ebla backup prune`");
    }
}

async fn make(shared: &Shared, job: &Job, backup: &BackupJob, repository: &Repository) -> Result<(), Stop> {
    if backup.committed
        && let Some(manifest) = repository.manifest_if_there(&backup.wish.backup).await?
    {
        // The master that wrote the manifest did not finish: files that it does not name may still be there.
        put_manifest(repository, &manifest).await?;
        return finish(shared, job).await;
    }
    let mut life = Life::new(shared, job, backup);
    // Nothing lies at the target without it.
    life.say(repository).await?;
    if !backup.committed {
        let probed = probe(shared, repository, &backup.wish.url, &backup.wish.key_id, Sight::Writes).await;
        probed.map_err(Stop::Failed)?;
    }
    failpoint!("backup.choose");
    let (ts, ref backup) = life.during(repository, choose(shared, job, backup)).await?;
    failpoint!("backup.export");
    let exported = match backup.committed {
        true => None,
        false => Some(export_all(shared, job, backup, repository, &mut life, ts).await?),
    };
    let mut parts = repository.parts(&backup.wish.backup).await?;
    // What was given up may be there, and may be about to be removed.
    parts.retain(|part| exported.as_ref().is_none_or(|exported| exported.contains(&part.name)));
    let backup = &apply_restarts(backup, &mut parts);
    let parts = chosen(backup, parts)?;
    let manifest = manifest(shared, job, backup, ts, parts)?;
    // After a step of the clock, the earlier names of two tables can be equal. No restore would accept that.
    check_manifest(&manifest)?;
    let totals = totals(&manifest);
    let snapshot = encode_snapshot_without_keys(&shared.raft.view().state());
    repository.put_metadata(&manifest.id, manifest.key_id(), snapshot).await?;
    failpoint!("backup.commit");
    change(shared, job, BackupStep::Commit { totals }).await?;
    keys::put(shared, repository, &manifest).await?;
    failpoint!("backup.manifest");
    put_manifest(repository, &manifest).await?;
    finish(shared, job).await
}

async fn finish(shared: &Shared, job: &Job) -> Result<(), Stop> {
    failpoint!("backup.finish");
    change(shared, job, BackupStep::Finish { time_ms: shared.now_ms() }).await?;
    shared.backups.timelines.wake();
    failpoint!("backup.done");
    Ok(())
}

/// What is said at the target as long as the backup is being made.
struct Life {
    backup: String,
    sign: Sign,
    said: Instant,
}

impl Life {
    fn new(shared: &Shared, job: &Job, backup: &BackupJob) -> Self {
        let sign = Sign::new(cluster_id(shared), job.id.0, backup.wish.by.clone(), job.started_ms);
        Self { backup: backup.wish.backup.clone(), sign, said: Instant::now() }
    }

    async fn say(&mut self, repository: &Repository) -> Result<(), BackupError> {
        repository.put_sign(&self.backup, &self.sign).await?;
        self.said = Instant::now();
        Ok(())
    }

    /// Writes signs of life until `work` ends.
    async fn during<T>(&mut self, repository: &Repository, work: impl Future<Output = T>) -> T {
        let signs = async {
            loop {
                tokio::time::sleep(SIGN_EVERY).await;
                self.go_on(repository).await;
            }
        };
        tokio::select! {
            result = work => result,
            never = signs => never,
        }
    }

    /// Writes the next sign of life when it is time; after a failure it retries a little later.
    async fn go_on(&mut self, repository: &Repository) {
        if self.said.elapsed() < SIGN_EVERY {
            return;
        }
        let said = tokio::time::timeout(BACKUP_SIGN_TIMEOUT, self.say(repository)).await;
        if !matches!(said, Ok(Ok(()))) {
            info!(backup = self.backup, "cannot write a sign of life to the target");
            self.said = Instant::now();
        }
    }
}

async fn change(shared: &Shared, job: &Job, step_to: BackupStep) -> Result<Job, Stop> {
    step(shared, Command::ChangeBackup { job: job.id, attempt: job.attempt, step: step_to }).await
}

/// The timestamp of the backup, and its record with the final list of tables. The timestamp is chosen only
/// now that the record holds the garbage floors. Every server was asked for its clock since the backup was
/// asked for, and one that could not be asked is no further ahead than clocks may be: everything that was
/// acknowledged before is below it.
async fn choose(shared: &Shared, job: &Job, backup: &BackupJob) -> Result<(Hlc, BackupJob), Stop> {
    let (mut backup, began) = (backup.clone(), Instant::now());
    let postpone = |why: String| {
        if began.elapsed() > Duration::from_millis(BACKUP_PATIENCE_MS) {
            return Err(Stop::Failed(why));
        }
        shared.backups.note(job.id, (0, 0), Some(&why));
        Ok(())
    };
    loop {
        // One of an earlier time has its timestamp from the start: it is not to have what is folded later.
        if let Some(ts) = backup.ts {
            // Another master may have chosen it, who knew a later time.
            wait_past(shared, ts).await;
            return Ok((ts, backup));
        }
        // What is folded later is not in the backup, so copies first deliver their journals. The record names the
        // servers that did not: a master that continues the backup cannot find them any more.
        let missing = deliver(shared, job.id, &backup).await?;
        let ts = present(shared).await?;
        if let Err(why) = check_tables(shared, &backup, ts).await {
            postpone(why)?;
            continue;
        }
        let JobKind::Backup(chosen) = change(shared, job, BackupStep::choose(ts, missing)).await?.kind else {
            return Err(Stop::Elsewhere);
        };
        match chosen.ts {
            Some(_) => backup = chosen,
            None => postpone("tables are being dropped: back up at a later time".to_owned())?,
        }
    }
}

async fn wait_past(shared: &Shared, ts: Hlc) {
    while let ahead_ms @ 1.. = (ts.ms() + 1).saturating_sub(shared.now_ms()) {
        tokio::time::sleep(Duration::from_millis(ahead_ms.min(CLOCK_OFFSET_MS_MAX))).await;
    }
}

/// A timestamp above all acknowledged writes.
async fn present(shared: &Shared) -> Result<Hlc, Stop> {
    let ahead = shared.liveness.clocks_too_far_ahead();
    if !ahead.is_empty() {
        return Err(Stop::Failed(clock_warnings::differ(shared, &ahead)));
    }
    let ts = Hlc::new(shared.now_ms() + CLOCK_OFFSET_MS_MAX, 0);
    // `ebla backup create` returns when it sees the timestamp. What its user does next must not be in the backup.
    wait_past(shared, ts).await;
    Ok(ts)
}

async fn check_tables(shared: &Shared, backup: &BackupJob, ts: Hlc) -> Result<(), String> {
    // A migration holds this lock from the choice of its time until its definitions are committed.
    let _no_migration = shared.naming.lock().await;
    let state = shared.raft.view().state();
    let wanted = state.backup_tables(backup, ts);
    check_no_gap(&state, ts, |table| state.backs_up_all() || wanted.iter().any(|(id, _)| *id == table))?;
    let mut tables = wanted.iter().filter_map(|(id, _)| state.table(*id));
    tables.try_for_each(|table| table_at(&state, table, ts).map(drop))
}

/// Asks servers for part after part until they cover everything; the names of those that do.
async fn export_all(
    shared: &Shared,
    job: &Job,
    backup: &BackupJob,
    repository: &Repository,
    life: &mut Life,
    ts: Hlc,
) -> Result<BTreeSet<String>, Stop> {
    let mut parts = repository.parts(&backup.wish.backup).await?;
    let backup = &apply_restarts(backup, &mut parts);
    let done: Vec<DonePart> = parts.iter().filter_map(done_part).collect();
    // A part that was done before a loss is good. A master that takes over cannot tell which ones were.
    let check = |table, range: &KeyRange, since| {
        let oldest = if since == Hlc::MIN { ts } else { since };
        check_no_loss(&shared.raft.view().state(), table, range, oldest).map_err(Stop::Failed)
    };
    backup.wish.tables.iter().try_for_each(|(table, since)| check(*table, &KeyRange::all(), *since))?;
    // Unused names: another master may have ordered parts, and may have lost them.
    let first = PartId(u64::from(rand::random::<u32>()) << 32);
    let now = || shared.backups.now();
    let mut run = BackupRun::new(now(), backup.wish.tables.iter().copied(), &done, first);
    run.set_in_memory(tables_in_memory(shared));
    let mut orders = Orders::new();
    loop {
        release(shared, &run.take_exported(), ts);
        match run.standing(now()) {
            Standing::Done => return Ok(run.parts().map(part_name).collect()),
            Standing::GivenUp(why) => return Err(Stop::Failed(why)),
            Standing::Running => {}
        }
        for order in plan(shared, &mut run) {
            let (request, shared) = (request(shared, backup, ts, &order), shared.clone());
            orders
                .begin(order.part, |note| async move { export(&shared, order.server, request, note).await });
        }
        let progress = run.progress();
        shared.backups.note(job.id, (progress.done, progress.total), run.waits_for(now()));
        match orders.hear(BACKUP_PLAN_EVERY).await {
            Heard::Ended(part, ended) => {
                if let Some(order) = run.running().find(|order| order.part == part) {
                    check(order.table, &order.range, order.since)?;
                }
                run.ended(now(), part, ended.map_or_else(|ended| ended, |_| Ended::Done));
            }
            Heard::Bytes(part, bytes) => run.wrote(now(), part, bytes),
            Heard::Nothing => {}
        }
        orders.keep(&run.running().map(|order| order.part).collect());
        life.go_on(repository).await;
    }
}

/// A full part shows that the export of its table has started again in full. Removes the incremental parts of such
/// tables, and returns the job as it continues.
fn apply_restarts(backup: &BackupJob, parts: &mut Vec<Part>) -> BackupJob {
    let full: BTreeSet<u32> = parts.iter().filter(|part| part.since_ts == 0).map(|part| part.table).collect();
    parts.retain(|part| part.since_ts == 0 || !full.contains(&part.table));
    let mut backup = backup.clone();
    for (_, since) in backup.wish.tables.iter_mut().filter(|(table, _)| full.contains(&table.0)) {
        *since = Hlc::MIN;
    }
    backup
}

fn tables_in_memory(shared: &Shared) -> BTreeSet<TableId> {
    let state = shared.raft.view().state();
    state.tables().filter(|table| table.spec.kind == TableKind::Memory).map(|table| table.id).collect()
}

fn plan(shared: &Shared, run: &mut BackupRun) -> Vec<Order> {
    let usable = connected(shared);
    let size = |counted: Counted| Size { bytes: counted.bytes, requests: counted.requests };
    let sizes = shared.liveness.counted().into_iter().map(|(id, counted)| (id, size(counted))).collect();
    let tables: Vec<TableId> = run.tables().collect();
    let map = map_of(&shared.raft.view().state(), tables, &sizes);
    run.plan(shared.backups.now(), &map, &usable)
}

fn request(shared: &Shared, backup: &BackupJob, ts: Hlc, order: &Order) -> ExportRequest {
    ExportRequest {
        cluster_id: cluster_id(shared),
        target: backup.wish.url.clone(),
        backup_id: backup.wish.backup.clone(),
        part: part_name(order.part),
        table_id: order.table.0,
        tablet_id: order.tablet.0,
        start: order.range.start().clone(),
        end: order.range.end().cloned().unwrap_or_default(),
        since_ts: order.since.0,
        ts: ts.0,
        rate_bytes: backup.wish.rate_bytes,
        key_id: backup.wish.key_id.clone(),
    }
}

fn part_name(part: PartId) -> String {
    format!("{:016x}", part.0)
}

/// A part as the plan knows it; none of another name than a plan gives.
fn done_part(part: &Part) -> Option<DonePart> {
    let id = PartId(u64::from_str_radix(&part.name, 16).ok()?);
    Some(DonePart { part: id, table: TableId(part.table), range: part.range().ok()? })
}

/// Of parts that may overlap those that the manifest names, in key order, by table.
fn chosen(backup: &BackupJob, parts: Vec<Part>) -> Result<Vec<Part>, Stop> {
    let mut chosen = Vec::new();
    for (table, _) in &backup.wish.tables {
        let ours: Vec<&Part> = parts.iter().filter(|part| part.table == table.0).collect();
        let ranges: Option<Vec<KeyRange>> = ours.iter().map(|part| part.range().ok()).collect();
        let cover = ebla_kernel::backup::cover::cover(&KeyRange::all(), &ranges.unwrap_or_default());
        if let Some(gap) = cover.gaps.first() {
            let why = format!("parts of table {} at {} are missing: {gap}", table.0, backup.wish.url);
            return Err(Stop::Failed(why));
        }
        chosen.extend(cover.chosen.into_iter().map(|place| ours[place].clone()));
    }
    Ok(chosen)
}

fn manifest(
    shared: &Shared,
    job: &Job,
    backup: &BackupJob,
    ts: Hlc,
    parts: Vec<Part>,
) -> Result<Manifest, Stop> {
    let BackupJob { wish, missing, .. } = backup;
    let mut by_table: BTreeMap<u32, Vec<Part>> = BTreeMap::new();
    parts.into_iter().for_each(|part| by_table.entry(part.table).or_default().push(part));
    let state = shared.raft.view().state();
    let mut tables = Vec::new();
    for (id, since) in &wish.tables {
        let table = state.table(*id).ok_or_else(|| keys::dropped(*id))?;
        let table = table_at(&state, table, ts).map_err(Stop::Failed)?;
        if table.role() != TableRole::User {
            return Err(keys::dropped(*id));
        }
        tables.push(TableEntry {
            id: id.0,
            name: table.name.clone(),
            since_ts: since.0,
            encrypted: table.encrypted,
            settings: TableSettings::of_table(&table),
            missing_servers: missing.get(id).into_iter().flatten().map(|server| server.0).collect(),
            parts: by_table.remove(&id.0).unwrap_or_default(),
        });
    }
    let encryption = (!wish.key_id.is_empty())
        .then(|| Encryption { algorithm: ALGORITHM.to_owned(), key_id: wish.key_id.clone() });
    let is_sealed = encryption.is_some() && state.cluster_version() >= ClusterVersion::SIXTH;
    Ok(Manifest {
        format: if is_sealed { SEALED_FORMAT } else { format_of(&tables) },
        id: wish.backup.clone(),
        cluster_id: state.cluster_id().map(|id| id.to_string()).unwrap_or_default(),
        ts: ts.0,
        parent: wish.parent.as_ref().map(|(id, ts)| Parent { id: id.clone(), ts: ts.0 }),
        encryption,
        created: CreatedBy {
            by: wish.by.clone(),
            started_ms: job.started_ms,
            ended_ms: shared.now_ms(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            scheduled: wish.scheduled,
        },
        timeline: state.archive().timeline.as_ref().and_then(|timeline| {
            let lacks_keys = |id: &u32| state.keyring().of(TableId(*id)).is_none_or(<[_]>::is_empty);
            let without_keys =
                tables.iter().filter(|it| it.encrypted).map(|it| it.id).filter(lacks_keys).collect();
            Some(BaseOf { id: timeline.id.clone(), since_ts: timeline.backup_since?.0, without_keys })
        }),
        lacks: outage::lacks(&state, backup),
        tables,
    })
}

fn totals(manifest: &Manifest) -> Totals {
    let totals = manifest.totals();
    Totals {
        tables: manifest.tables.len() as u64,
        rows: totals.rows,
        bytes: totals.bytes,
        files: totals.files,
    }
}

/// The backup is past its commit point: it is tried until it is hopeless.
async fn put_manifest(repository: &Repository, manifest: &Manifest) -> Result<(), Stop> {
    let mut tries = 1;
    loop {
        match repository.put_manifest(manifest).await {
            Ok(()) => return Ok(()),
            Err(error) if tries >= BACKUP_MANIFEST_TRIES => return Err(error.into()),
            Err(error) => info!(backup = manifest.id, %error, "cannot write the manifest: retrying"),
        }
        tokio::time::sleep(BACKUP_PLAN_EVERY * tries).await;
        tries += 1;
    }
}
