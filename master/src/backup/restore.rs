//! A restore, from its record to the opening of its tables.

use super::contents::{Contents, older_base};
use super::history::history_ts;
use super::holds::Holding;
use super::orders::{Heard, Orders};
use super::servers::{Sight, cluster_id, connected, import, probe};
use super::settings::{leader_zone, reserve_names, spec};
use super::{Stop, keys, open, related, step, timeline};
use crate::limits::{BACKUP_PLAN_EVERY, BACKUP_SCRATCH, RESTORE_SERVERS_PATIENCE};
use crate::placement::{Candidate, place, too_few_zones};
use crate::service::Shared;
use async_trait::async_trait;
use ebla_backup::limits::RESTORE_CORE_PARTS;
use ebla_backup::{
    BackupError, Crew, Held, Manifest, Pace, Rate, Repository, Scratch, TableEntry, Totals, Worker,
    boundaries,
};
use ebla_failpoints::failpoint;
use ebla_kernel::backup::import::{ImportOrder, RestoreRun};
use ebla_kernel::backup::site::{Map, map_of};
use ebla_kernel::backup::{Ended, Standing};
use ebla_kernel::definition::{
    AS_OF, DECLARED, Definition, GROWS, LEASE, MirrorState, OID, PENDING, READ_ONLY, REWRITTEN, SNAPSHOT,
    TABLE, UNLINKED, WATCH,
};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{JobId, ReplicaId, TableId};
use ebla_kernel::limits::{CLOCK_OFFSET_MS_MAX, PRE_SPLIT_TABLETS_MAX};
use ebla_kernel::meta::{
    ClusterVersion, Command, Duty, Job, JobKind, NewTable, NewTablet, Rejection, Reply, RestoreJob,
    RestoreStep, RestoredReplica, Table, WrappedKey, cut_ranges,
};
use ebla_kernel::name_history::NameHistory;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::cut::{CutRule, cuts};
use ebla_proto::error::Reason;
use ebla_proto::v1::{ImportRequest, ImportResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Takes a restore from where it stands to its end.
pub(super) async fn run(shared: &Shared, job: &Job, restore: &RestoreJob) -> Result<(), Stop> {
    let repository = open(&restore.wish.url).await?;
    let holding = Holding::take(shared, &repository, job).await;
    let (created, contents) = prepare(shared, job, restore.clone(), &repository).await?;
    let newest = &contents.newest;
    set_leader_zones(shared, &created, newest).await?;
    set_definitions(shared, &created, &contents).await?;
    fill(shared, job, &created, &contents).await?;
    holding.release().await;
    failpoint!("restore.activate");
    change(shared, job, RestoreStep::Activate { time_ms: shared.now_ms() }).await?;
    failpoint!("restore.done");
    Ok(())
}

/// Brings the rows of the backup, and then those of the rounds, into the tables.
pub(super) async fn fill(
    shared: &Shared,
    job: &Job,
    created: &RestoreJob,
    contents: &Contents,
) -> Result<(), Stop> {
    let is_imported = |table: &TableId| {
        shared
            .raft
            .view()
            .state()
            .table(*table)
            .and_then(Table::mirror_state)
            .is_some_and(|it| it != MirrorState::Importing)
    };
    if !created.tables.iter().any(is_imported) {
        import_all(shared, job, created, contents).await?;
    }
    if let Some(moment) = &contents.moment {
        if !created.tables.iter().any(is_imported) {
            change(shared, job, RestoreStep::Imported).await?;
        }
        timeline::replay_moment(shared, job.id, created, moment).await.map_err(Stop::Failed)?;
    }
    Ok(())
}

/// Checks the backup and creates the tables, unless they exist. A restore to a moment passes over damaged backups.
async fn prepare(
    shared: &Shared,
    job: &Job,
    mut restore: RestoreJob,
    repository: &Repository,
) -> Result<(RestoreJob, Contents), Stop> {
    loop {
        let contents = Contents::read(shared, repository, job.id, &restore.wish).await?;
        if !restore.tables.is_empty() {
            return Ok((restore, contents));
        }
        let keys = keys::bring(shared, repository, &restore, &contents).await?;
        let Some((damaged, damage)) = check(shared, job, &restore, repository, &contents.chain).await? else {
            failpoint!("restore.create");
            return Ok((create(shared, job, &restore, &contents.newest, keys).await?, contents));
        };
        let Some(backup) = older_base(shared, repository, (job.id, &restore.wish), damaged).await? else {
            return Err(Stop::Failed(damage));
        };
        warn!(job = %job.id, damage, backup, "a restore begins with an older backup");
        restore = restore_of(change(shared, job, RestoreStep::FallBack { backup }).await?)?;
    }
}

async fn change(shared: &Shared, job: &Job, step_to: RestoreStep) -> Result<Job, Stop> {
    step(shared, Command::ChangeRestore { job: job.id, attempt: job.attempt, step: step_to }).await
}

/// Finds what is wrong before anything is touched. Gives the timestamp of a damaged backup, and its damage.
pub(super) async fn check(
    shared: &Shared,
    job: &Job,
    restore: &RestoreJob,
    repository: &Repository,
    chain: &[Manifest],
) -> Result<Option<(Hlc, String)>, Stop> {
    let wish = &restore.wish;
    let ahead_ms = wish.ts.ms().saturating_sub(shared.now_ms());
    if ahead_ms > CLOCK_OFFSET_MS_MAX {
        let ahead = humantime::format_duration(Duration::from_millis(ahead_ms));
        let why = format!(
            "the backup's time is {ahead} ahead of this cluster's: correct the clocks or wait until then, \
             and try again"
        );
        return Err(Stop::Failed(why));
    }
    // A chain of release 0.2.0 or older may have several keys.
    let mut key_ids: BTreeSet<&str> = chain.iter().map(Manifest::key_id).collect();
    if key_ids.len() > 1 {
        key_ids.remove("");
    }
    for key_id in key_ids {
        repository.key(key_id)?;
        probe(shared, repository, &wish.url, key_id, Sight::Reads(&wish.backup))
            .await
            .map_err(Stop::Failed)?;
    }
    let dir = shared.backups.scratch.join(BACKUP_SCRATCH).join(job.id.0.to_string());
    let scratch = Scratch::make(dir.clone())
        .map_err(|error| Stop::Failed(format!("cannot create {}: {error}", dir.display())))?;
    let held = match wish.rate_bytes {
        0 => Held::Core(Crew::default(), RESTORE_CORE_PARTS),
        rate_bytes => Held::Rate(Arc::new(Rate::new(rate_bytes))),
    };
    let pace =
        Checking { held, shared, job: job.id, checked: AtomicU64::new(0), total: totals(chain).stored_bytes };
    pace.tell();
    for manifest in chain {
        match repository.check(manifest, &scratch.0, &pace).await {
            Err(BackupError::Damaged(damage)) => return Ok(Some((Hlc(manifest.ts), damage))),
            checked => checked?,
        }
    }
    info!(job = %job.id, backup = wish.backup, checked = pace.total, "the files of the backup are intact");
    Ok(None)
}

fn totals(chain: &[Manifest]) -> Totals {
    chain.iter().map(Manifest::totals).sum()
}

/// The pace of a check, which tells how far it is.
struct Checking<'a> {
    held: Held,
    shared: &'a Shared,
    job: JobId,
    checked: AtomicU64,
    total: u64,
}

impl Checking<'_> {
    /// The check is the first half of a restore.
    fn tell(&self) {
        let checked = self.checked.load(Ordering::Relaxed).min(self.total);
        self.shared.backups.note(self.job, (checked, self.total.saturating_mul(2)), None);
    }
}

#[async_trait]
impl Pace for Checking<'_> {
    async fn wait(&self, bytes: usize) {
        self.held.wait(bytes).await;
        self.checked.fetch_add(bytes as u64, Ordering::Relaxed);
        self.tell();
    }

    fn worker(&self) -> Worker {
        self.held.worker()
    }
}

/// Creates the tables, cut as they were. Clients can neither read nor write them yet.
pub(super) async fn create(
    shared: &Shared,
    job: &Job,
    restore: &RestoreJob,
    newest: &Manifest,
    keys: Vec<Vec<WrappedKey>>,
) -> Result<RestoreJob, Stop> {
    let mut tables = Vec::new();
    for (source, name) in &restore.wish.tables {
        let entry = newest.tables.iter().find(|entry| entry.id == source.0);
        let entry = entry.ok_or_else(|| Stop::Failed(format!("the backup has no table {}", source.0)))?;
        let mut table =
            placed_table(shared, restore.wish.replicas, entry, name).await.map_err(Stop::Failed)?;
        join_empty_tablets(&mut table.tablets, &KeyRange::prefix(prefix_of(shared, job.id)));
        tables.push(table);
    }
    restore_of(change(shared, job, RestoreStep::create(tables, keys)).await?)
}

/// Lets the outermost tablets of the `restored` keys reach to the ends of the table.
fn join_empty_tablets(tablets: &mut Vec<NewTablet>, restored: &KeyRange) {
    tablets.retain(|tablet| tablet.range.overlaps(restored));
    let cuts: Vec<_> = tablets.iter().skip(1).map(|tablet| tablet.range.start().clone()).collect();
    let ranges = KeyRange::cut_at(&cuts).expect("the tablets are in key order");
    tablets.iter_mut().zip(ranges).for_each(|(tablet, range)| tablet.range = range);
}

fn restore_of(job: Job) -> Result<RestoreJob, Stop> {
    match job.kind {
        JobKind::Restore(restore) => Ok(restore),
        JobKind::Split(_)
        | JobKind::Merge(_)
        | JobKind::Move(_)
        | JobKind::Backup(_)
        | JobKind::Transfer(_)
        | JobKind::Reconfigure(_) => Err(Stop::Elsewhere),
    }
}

/// Gives the new tables their leader zones. A master that continues the restore repeats it.
async fn set_leader_zones(shared: &Shared, restore: &RestoreJob, newest: &Manifest) -> Result<(), Stop> {
    for (table, (source, _)) in restore.tables.iter().zip(&restore.wish.tables) {
        let entry = newest.tables.iter().find(|entry| entry.id == source.0);
        let Some(zone) = entry.and_then(leader_zone) else { continue };
        match shared.raft.propose(Command::SetLeaderZone { table: *table, zone: zone.to_owned() }).await {
            Ok(Reply::Changed(_)) => {}
            Ok(Reply::Rejected(rejection)) => return Err(Stop::Failed(rejection.to_string())),
            Ok(_) | Err(_) => return Err(Stop::Elsewhere),
        }
    }
    Ok(())
}

/// Gives the new tables the definitions that they lack yet.
async fn set_definitions(shared: &Shared, restore: &RestoreJob, contents: &Contents) -> Result<(), Stop> {
    let Contents { chain, newest, .. } = contents;
    let _reserved = match reserve_names(shared, newest, &restore.wish.tables, &restore.tables).await {
        Err(error) if error.reason == Reason::TableExists => return Err(Stop::Failed(error.message)),
        reserved => reserved.map_err(|_| Stop::Elsewhere)?,
    };
    let needs_linking = related::needs_linking(&shared.raft.view().state(), &restore.wish.tables);
    let needs_catching_up = related::needs_catching_up(&shared.raft.view().state(), &restore.wish.tables);
    for (table, (source, name)) in restore.tables.iter().zip(&restore.wish.tables) {
        let Some(entry) = newest.tables.iter().find(|entry| entry.id == source.0) else { continue };
        let mut definitions = entry.settings.definitions();
        for name in [LEASE, PENDING, OID] {
            definitions.remove(TABLE, name);
        }
        // The readers of the original table have not read this one.
        definitions.retain(|it| ![WATCH, SNAPSHOT].contains(&&*it.kind));
        if restore.wish.replicas.is_some() {
            definitions.remove(TABLE, GROWS);
            definitions.remove(TABLE, DECLARED);
        }
        let history = contents
            .in_backup(*source)
            .and_then(|id| history_ts(chain, id, entry.settings.retention_ms))
            .filter(|ts| *ts > definitions.rewritten_at());
        if let Some(ts) = history {
            definitions.set(Definition::new(TABLE, REWRITTEN, ts.0.to_be_bytes().to_vec()));
        }
        // Such a table is read-only only while it is being dropped, and nobody drops the restored one.
        if definitions.dialect().is_some() {
            definitions.remove(TABLE, READ_ONLY);
        }
        if definitions.read_only().is_none() && needs_linking(name, &definitions) {
            definitions.set(Definition::new(TABLE, READ_ONLY, UNLINKED));
        }
        if definitions.as_of_ms().is_none() && needs_catching_up(name, &definitions) {
            definitions.set(Definition::new(TABLE, AS_OF, restore.wish.ts.ms().to_be_bytes().to_vec()));
        }
        if let Some(names) = NameHistory::of(&entry.name, &definitions).continued(name, shared.now_ms())
            && shared.raft.view().state().cluster_version() >= ClusterVersion::SIXTH
        {
            definitions.set(names);
        }
        for definition in definitions.iter().cloned() {
            match shared.raft.propose(Command::Define { table: *table, definition, removes: false }).await {
                // An earlier attempt has set it.
                Ok(Reply::Changed(_) | Reply::Rejected(Rejection::StaleDefinition)) => {}
                Ok(Reply::Rejected(rejection)) => return Err(Stop::Failed(rejection.to_string())),
                Ok(_) | Err(_) => return Err(Stop::Elsewhere),
            }
        }
    }
    Ok(())
}

/// As `new_table`; servers that are known and away for a moment are waited for.
async fn placed_table(
    shared: &Shared,
    replicas: Option<u8>,
    entry: &TableEntry,
    name: &str,
) -> Result<NewTable, String> {
    let until = Instant::now() + RESTORE_SERVERS_PATIENCE;
    loop {
        let replicas = timeline::restored_replicas(shared, entry, replicas);
        let made = new_table(&shared.candidates(), replicas, entry, name);
        let replicas = replicas.unwrap_or(entry.settings.replicas);
        let stay = shared.raft.view().state().servers().filter(|server| server.duty == Duty::Serves).count();
        if made.is_ok() || stay < usize::from(replicas) || Instant::now() >= until {
            return made;
        }
        tokio::time::sleep(BACKUP_PLAN_EVERY).await;
    }
}

/// Places a table, cut as its parts are.
pub(super) fn new_table(
    candidates: &[Candidate],
    replicas: Option<u8>,
    entry: &TableEntry,
    name: &str,
) -> Result<NewTable, String> {
    let spec = spec(entry, replicas)?;
    let mut keys = boundaries(&entry.parts);
    let definitions = entry.settings.definitions();
    if definitions.groups().is_some() {
        keys = cuts(CutRule::of(spec.shape, &definitions), &KeyRange::all(), &keys);
    }
    keys.truncate(PRE_SPLIT_TABLETS_MAX - 1);
    let ranges = cut_ranges(&keys).map_err(|error| error.to_string())?;
    let home = leader_zone(entry).unwrap_or_default();
    let placed = place((name, &spec), ranges.len(), home, candidates).ok_or_else(|| {
        format!(
            "table {name} needs {} tablet servers, one for each copy, and {} are up: start more, or restore with --replicas {}",
            spec.replicas,
            candidates.len(),
            candidates.len().max(1)
        )
    })?;
    if let Some(zones) = too_few_zones(&spec, candidates) {
        return Err(format!(
            "table {name} needs servers in {} zones, one for each copy, and those that are up are in \
             {zones}: give servers their --zone, or restore with --replicas {zones}",
            spec.replicas
        ));
    }
    let tablets = ranges.into_iter().zip(placed).map(|(range, servers)| NewTablet { range, servers });
    Ok(NewTable { spec, tablets: tablets.collect() })
}

/// Lets one copy after the other import its rows, until all have them.
async fn import_all(
    shared: &Shared,
    job: &Job,
    restore: &RestoreJob,
    contents: &Contents,
) -> Result<(), Stop> {
    let (now, totals) = (|| shared.backups.now(), totals(&contents.chain));
    let tables = restore.tables.iter().zip(&restore.wish.tables);
    let sources: BTreeMap<TableId, TableId> =
        tables.filter_map(|(table, (source, _))| Some((*table, contents.in_backup(*source)?))).collect();
    let (mut run, mut shown) = (RestoreRun::new(now()), 0);
    let (mut imports, prefix) = (Orders::new(), prefix_of(shared, job.id));
    loop {
        let (map, ledger) = look(shared, job, restore);
        let (tablets, replicas) = map
            .values()
            .flatten()
            .fold((0, 0), |(tablets, replicas), site| (tablets + 1, replicas + site.replicas.len() as u64));
        // What servers tell of one copy goes up to about this.
        let each = (totals.bytes.midpoint(totals.stored_bytes) / tablets.max(1)).max(1);
        let taken = run.taken_bytes(ledger.len() as u64, each);
        let all = u128::from(replicas.max(1)) * u128::from(each);
        // As many bytes again as were checked.
        let stored = totals.stored_bytes;
        let part = (u128::from(stored) * u128::from(taken) / all) as u64;
        shown = part.min(stored).max(shown);
        let bytes = (stored.saturating_add(shown), stored.saturating_mul(2));
        shared.backups.note(job.id, bytes, run.waits_for(now()));
        match run.standing(now(), &map, &ledger) {
            Standing::Done => return Ok(()),
            Standing::GivenUp(why) => return Err(Stop::Failed(why)),
            Standing::Running => {}
        }
        for order in run.plan(now(), &map, &ledger, &connected(shared)) {
            let (request, shared) = (
                ImportRequest { prefix: prefix.clone(), ..request(shared, restore, &sources, &order) },
                shared.clone(),
            );
            // Rounds change the number of rows, and nobody counts them again.
            let (has_rows, counts) = (sources.contains_key(&order.table), contents.moment.is_none());
            imports.begin(order.replica, |note| async move {
                let done = if has_rows {
                    import(&shared, order.server, request, note).await?
                } else {
                    ImportResponse::default()
                };
                let (tablet, replica) = (order.tablet, order.replica);
                Ok(RestoredReplica {
                    tablet,
                    replica,
                    rows: if counts { done.rows } else { 0 },
                    bytes: done.bytes,
                })
            });
        }
        match imports.hear(BACKUP_PLAN_EVERY).await {
            Heard::Ended(replica, Ok(restored)) => {
                failpoint!("restore.ledger");
                change(shared, job, RestoreStep::Restored { replicas: vec![restored] }).await?;
                run.ended(now(), replica, Ended::Done);
            }
            Heard::Ended(replica, Err(ended)) => run.ended(now(), replica, ended),
            Heard::Bytes(replica, bytes) => run.took(now(), replica, bytes),
            Heard::Nothing => {}
        }
        imports.keep(&run.running().map(|order| order.replica).collect());
    }
}

fn look(shared: &Shared, job: &Job, restore: &RestoreJob) -> (Map, BTreeSet<ReplicaId>) {
    let state = shared.raft.view().state();
    let map = map_of(&state, restore.tables.iter().copied(), &BTreeMap::new());
    (map, state.ledger(job.id).map(|ledger| ledger.replicas.clone()).unwrap_or_default())
}

fn request(
    shared: &Shared,
    restore: &RestoreJob,
    sources: &BTreeMap<TableId, TableId>,
    order: &ImportOrder,
) -> ImportRequest {
    ImportRequest {
        cluster_id: cluster_id(shared),
        target: restore.wish.url.clone(),
        backup_id: restore.wish.backup.clone(),
        source_table_id: sources.get(&order.table).map_or(0, |source| source.0),
        table_id: order.table.0,
        tablet_id: order.tablet.0,
        replica_id: order.replica.0,
        rate_bytes: restore.wish.rate_bytes,
        ..ImportRequest::default()
    }
}

/// How the keys begin that a restore brings back; empty for all.
pub(super) fn prefix_of(shared: &Shared, job: ebla_kernel::ids::JobId) -> bytes::Bytes {
    shared.raft.view().state().archive().prefixes.get(&job).cloned().unwrap_or_default()
}
