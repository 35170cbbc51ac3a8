//! Backups and restores as the masters record them: one job each, its steps, their guards.
//!
//! ```text
//!   backup    StartJob ── Choose T ── Commit ──▶ (the manifest) ── Finish ──▶ done
//!   restore   StartJob ── Create ── Restored* ── Activate ──▶ done
//! ```
//!
//! - The record of a backup holds the garbage floors from the moment it is there: none of its tables
//!   forgets what is above its safe point. Only then is T chosen.
//! - A backup of all tables lists them again when T is chosen. It needs another T if a table was purged since.
//! - Copies that take writes locally deliver them before T is chosen. The choice names the servers
//!   that did not: their writes are not in the backup, and any master that continues it must say so.
//! - One backup at a time. `Commit` is its commit point: a job that is cancelled before it never
//!   writes a manifest, and files without a manifest are no backup.
//! - The tables of a restore exist from `Create` on, closed to clients. Each of their copies imports
//!   its own rows, and the *ledger* lists the copies that have. `Activate` waits for all of them, also
//!   for a copy that was added late, and then opens all tables at once.
//! - Failure and cancellation drop the tables: a restore is whole or was never there.
//!
//! [`crate::backup`] decides which copy exports which range, and which copies still import rows.

use super::cluster_version::ClusterVersion;
use super::drill_record::Drill;
use super::job::{Job, JobKind, JobState};
use super::keys::{self, WrappedKey};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::role::TableRole;
use super::schedule;
use super::spec::{TableSpec, check_table_name, is_hidden_mirror, scratch_name};
use super::state::{State, Table};
use super::tables::{Opens, drop_tables, insert_new, new_tables_fit};
use super::tablet_changes::NewTablet;
use super::totals::Totals;
use crate::backup::import::is_whole;
use crate::backup::site::map_of;
use crate::definition::{Mirror, MirrorState};
use crate::hlc::Hlc;
use crate::ids::{Attempt, JobId, ReplicaId, ServerId, TableId, TabletId};
use crate::limits::{BACKUP_ATTEMPTS_MAX, BACKUP_TEXT_BYTES_MAX};
use crate::mutated;
use crate::shape::Shape;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeMap, BTreeSet};

/// Servers whose copies may have writes that a backup lacks, by table.
pub type MissingServers = BTreeMap<TableId, BTreeSet<ServerId>>;

/// The tables of a new backup, and its target.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct BackupWish {
    /// Its name at the target.
    pub backup: String,
    /// URL of the target; no credentials.
    pub url: String,
    /// The tables, each with the timestamp above which its versions go in, the least for all.
    pub tables: Vec<(TableId, Hlc)>,
    /// The backup that it adds to, and its timestamp.
    pub parent: Option<(String, Hlc)>,
    /// The timestamp that it is of; none: of when it begins.
    pub at: Option<Hlc>,
    /// No garbage floor of its tables passes this while the job runs.
    pub safe: Hlc,
    /// Bytes per second that each server may read for it; 0: as servers see fit.
    pub rate_bytes: u64,
    /// Names the key that its files are encrypted with; empty: they are not.
    pub key_id: String,
    /// Who asked for it.
    pub by: String,
    /// Whether the schedule of the same target did.
    pub scheduled: bool,
}

/// A backup that is under way or has ended.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct BackupJob {
    /// What was asked for.
    pub wish: BackupWish,
    /// Its timestamp, once chosen.
    pub ts: Option<Hlc>,
    /// Whether it is past its commit point: its manifest is being written, or is there.
    pub committed: bool,
    /// How much it holds, once committed.
    pub totals: Totals,
    /// Servers that had not delivered everything when its timestamp was chosen. Release 0.1.0 does not know
    /// it, so snapshots name it beside the rest.
    #[borsh(skip)]
    pub missing: MissingServers,
}

/// A step of a backup.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum BackupStep {
    /// It is of this timestamp.
    Choose {
        /// T.
        ts: Hlc,
    },
    /// Everything is at the target; the manifest comes next.
    Commit {
        /// What there is.
        totals: Totals,
    },
    /// The manifest is there.
    Finish {
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// As `Choose`, and it lacks writes of these servers. Since format 13.
    ChooseWithout {
        /// T.
        ts: Hlc,
        /// Which.
        missing: MissingServers,
    },
}

impl BackupStep {
    /// Chooses the timestamp of a backup, to which these servers did not deliver everything.
    #[must_use]
    pub fn choose(ts: Hlc, missing: MissingServers) -> Self {
        if missing.is_empty() { Self::Choose { ts } } else { Self::ChooseWithout { ts, missing } }
    }
}

/// The tables to restore.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RestoreWish {
    /// The backup's name at the target.
    pub backup: String,
    /// URL of the target; no credentials.
    pub url: String,
    /// Timestamp of the backup.
    pub ts: Hlc,
    /// Tables by their ids in the backup, and the names that they get here.
    pub tables: Vec<(TableId, String)>,
    /// Copies of each tablet; none: as many as the table had.
    pub replicas: Option<u8>,
    /// Bytes per second that each server may take in; 0: as servers see fit.
    pub rate_bytes: u64,
    /// Who asked for it.
    pub by: String,
}

impl BackupWish {
    fn check(&self) -> Result<(), Rejection> {
        let parent = self.parent.as_ref().map_or("", |(parent, _)| parent);
        check_texts(&[&self.backup, &self.url, &self.by, &self.key_id, parent])
    }
}

impl RestoreWish {
    pub(super) fn check(&self) -> Result<(), Rejection> {
        check_texts(&[&self.backup, &self.url, &self.by])
    }
}

/// The request of a backup or a restore that was refused before it began.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum RefusedWish {
    /// A backup.
    Backup(BackupWish),
    /// A restore.
    Restore(RestoreWish),
}

impl RefusedWish {
    /// Whether it is small enough to be kept.
    pub(super) fn check(&self) -> Result<(), Rejection> {
        match self {
            Self::Backup(wish) => wish.check(),
            Self::Restore(wish) => wish.check(),
        }
    }

    /// The job that it did not become; which tables it would have been about is not kept.
    pub(super) fn into_kind(self) -> JobKind {
        let totals = Totals::default();
        match self {
            Self::Backup(wish) => {
                let (wish, missing) = (BackupWish { tables: Vec::new(), ..wish }, MissingServers::new());
                JobKind::Backup(BackupJob { wish, ts: None, committed: false, totals, missing })
            }
            Self::Restore(wish) => {
                let wish = RestoreWish { tables: Vec::new(), ..wish };
                JobKind::Restore(RestoreJob { wish, tables: Vec::new(), totals, drill: None })
            }
        }
    }
}

/// A restore that is under way or has ended.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RestoreJob {
    /// What was asked for.
    pub wish: RestoreWish,
    /// The tables here, in the order of the wish, once created.
    pub tables: Vec<TableId>,
    /// What was brought back so far; each row counts once, however many copies there are.
    pub totals: Totals,
    /// Set if it is a drill. Release 0.5.0 does not know it, so snapshots name it beside the rest.
    #[borsh(skip)]
    pub drill: Option<Drill>,
}

/// A step of a restore.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum RestoreStep {
    /// The backup was checked: its tables are created, and no client may use them yet.
    Create {
        /// In the order of the wish.
        tables: Vec<NewTable>,
    },
    /// Copies have taken their rows in, durable.
    Restored {
        /// Which.
        replicas: Vec<RestoredReplica>,
    },
    /// The tables open.
    Activate {
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// As `Create`, with encrypted tables among them. Since format 13.
    CreateEncrypted {
        /// In the order of the wish.
        tables: Vec<NewTable>,
        /// The keys of each, oldest first; none of one that is not encrypted.
        keys: Vec<Vec<WrappedKey>>,
    },
    /// As `CreateEncrypted`, with tables of other shapes than rows among them. Since format 13.
    CreateShaped {
        /// In the order of the wish.
        tables: Vec<NewTable>,
        /// The shape of each, which its promises do not say when they are stored.
        shapes: Vec<Shape>,
        /// The keys of each, oldest first; none of one that is not encrypted.
        keys: Vec<Vec<WrappedKey>>,
    },
    /// Every copy of a restore to a moment has the rows of the backup. Rounds follow, and no copy imports again. Since
    /// format 16.
    Imported,
    /// The backup of a restore to a moment is damaged, so it begins with an older one. Only before its tables exist.
    /// Since format 17.
    FallBack {
        /// The older backup.
        backup: String,
    },
}

impl RestoreStep {
    /// Creates tables of any shape, each with its keys.
    #[must_use]
    pub fn create(tables: Vec<NewTable>, keys: Vec<Vec<WrappedKey>>) -> Self {
        let shapes: Vec<Shape> = tables.iter().map(|table| table.spec.shape).collect();
        if !shapes.iter().all(|shape| shape.is_rows()) {
            return Self::CreateShaped { tables, shapes, keys };
        }
        if keys.iter().all(Vec::is_empty) {
            Self::Create { tables }
        } else {
            Self::CreateEncrypted { tables, keys }
        }
    }
}

/// A table that a restore makes; its name is in the wish.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct NewTable {
    /// Its promises.
    pub spec: TableSpec,
    /// Its tablets in key order, placed.
    pub tablets: Vec<NewTablet>,
}

/// A copy that has its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RestoredReplica {
    /// Of which tablet.
    pub tablet: TabletId,
    /// Which.
    pub replica: ReplicaId,
    /// Rows in it at the backup's timestamp.
    pub rows: u64,
    /// Bytes of keys and values of its versions.
    pub bytes: u64,
}

/// Which copies of the tables of a restore have their rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Ledger {
    /// The copies.
    pub replicas: BTreeSet<ReplicaId>,
    /// Tablets whose rows are counted in the totals.
    counted: BTreeSet<TabletId>,
}

impl State {
    /// The backup under way.
    #[must_use]
    pub fn backup_running(&self) -> Option<&Job> {
        self.jobs_running().find(|job| matches!(job.kind, JobKind::Backup(_)))
    }

    /// The tables that the running backup has if it chooses `ts`, as in [`BackupWish::tables`].
    #[must_use]
    pub fn backup_tables(&self, backup: &BackupJob, ts: Hlc) -> Vec<(TableId, Hlc)> {
        let is_retired =
            |table: &Table| table.role() == TableRole::Retired && self.name_at(table, ts).is_none();
        if !self.backs_up_all {
            // A table that was rewritten meanwhile is exported in full. A schedule skips one that was dropped.
            let follow = |&(id, since): &(TableId, Hlc)| {
                let Some(old) = self.table(id).filter(|table| is_retired(table)) else {
                    return Some((id, since));
                };
                let new = self.storage_at(old.oid(), ts).map(|new| (new.id, Hlc::MIN));
                new.or((!backup.wish.scheduled).then_some((id, since)))
            };
            return backup.wish.tables.iter().filter_map(follow).collect();
        }
        let existing = self.tables().filter(|table| self.name_at(table, ts).is_some());
        let mut tables: BTreeMap<_, _> = existing.map(|table| (table.id, Hlc::MIN)).collect();
        let stays = |(id, _): &(TableId, Hlc)| self.table(*id).is_some_and(|table| !is_retired(table));
        tables.extend(backup.wish.tables.iter().copied().filter(stays));
        tables.into_iter().collect()
    }

    /// Whether the running backup is of the whole cluster.
    #[must_use]
    pub fn backs_up_all(&self) -> bool {
        self.backs_up_all
    }

    /// All but system tables and unfinished restores.
    pub fn tables_for_backups(&self) -> impl Iterator<Item = &Table> {
        self.tables().filter(|table| table.role() == TableRole::User && table.restoring.is_none())
    }

    /// Backups and restores that ended, oldest first; the last some.
    pub fn backup_attempts(&self) -> impl Iterator<Item = &Job> {
        self.attempts.values()
    }

    /// Which copies of the tables of a restore have their rows.
    #[must_use]
    pub fn ledger(&self, job: JobId) -> Option<&Ledger> {
        self.ledgers.get(&job)
    }

    /// Keeps the result of a backup or a restore for audits. The oldest results are deleted.
    pub(super) fn note_attempt(&mut self, job: &Job) {
        let mut job = job.clone();
        match &mut job.kind {
            JobKind::Backup(backup) => {
                backup.wish.tables.clear();
                backup.missing.clear();
            }
            JobKind::Restore(_) => {}
            JobKind::Split(_)
            | JobKind::Merge(_)
            | JobKind::Move(_)
            | JobKind::Transfer(_)
            | JobKind::Reconfigure(_) => return,
        }
        schedule::note(self, &job);
        self.note_drill(&job);
        self.ledgers.remove(&job.id);
        self.archive.restores.remove(&job.id);
        self.archive.prefixes.remove(&job.id);
        self.attempts.insert(job.id, job);
        while self.attempts.len() > BACKUP_ATTEMPTS_MAX {
            self.attempts.pop_first();
        }
    }

    /// What backups lack: their records do not say it when they are stored.
    pub(super) fn missing_in_backups(&self) -> BTreeMap<JobId, MissingServers> {
        let missing = |job: &Job| match &job.kind {
            JobKind::Backup(backup) if !backup.missing.is_empty() => Some((job.id, backup.missing.clone())),
            JobKind::Backup(_)
            | JobKind::Split(_)
            | JobKind::Merge(_)
            | JobKind::Move(_)
            | JobKind::Restore(_)
            | JobKind::Transfer(_)
            | JobKind::Reconfigure(_) => None,
        };
        self.jobs.values().filter_map(missing).collect()
    }

    /// Tells the records of backups what these lack, after decoding.
    pub(super) fn set_missing_in_backups(&mut self, missing: BTreeMap<JobId, MissingServers>) {
        for (id, missing) in missing {
            if let Some(Job { kind: JobKind::Backup(backup), .. }) = self.jobs.get_mut(&id) {
                backup.missing = missing;
            }
        }
    }
}

/// The guard of a backup's start.
pub(super) fn plan_backup(
    state: &mut State,
    wish: BackupWish,
    backs_up_all: bool,
    time_ms: u64,
) -> Result<JobKind, Rejection> {
    wish.check()?;
    if let Some(job) = state.backup_running() {
        return Err(Rejection::BackupRuns(Box::new(job.clone())));
    }
    for (id, _) in &wish.tables {
        let table = state.table(*id).ok_or(Rejection::NoTable(*id))?;
        if table.restoring.is_some() {
            return Err(Rejection::TableRestoring(Box::new(table.clone())));
        }
    }
    schedule::note_start(state, &wish, time_ms);
    state.backs_up_all = backs_up_all;
    // A standby that waits at a damaged round continues after an operator's backup, too.
    let counts = wish.scheduled || wish.at.is_none() && state.cluster_version() >= ClusterVersion::SIXTH;
    if let Some(timeline) = &mut state.archive.timeline {
        let is_base = backs_up_all && counts && wish.url == timeline.url;
        timeline.backup_since = is_base.then_some(timeline.since);
    }
    let totals = Totals { tables: wish.tables.len() as u64, ..Totals::default() };
    let missing = MissingServers::new();
    Ok(JobKind::Backup(BackupJob { ts: wish.at, wish, committed: false, totals, missing }))
}

/// The guard of a restore's start: its names are free.
pub(super) fn plan_restore(state: &State, wish: RestoreWish) -> Result<JobKind, Rejection> {
    wish.check()?;
    let mut names = BTreeSet::new();
    for (_, name) in &wish.tables {
        if !is_hidden_mirror(name) || state.archive.standby.is_none() {
            check_table_name(name).map_err(Rejection::BadTable)?;
        }
        state
            .check_namespace_of(name, |parent| wish.tables.iter().any(|it| it.1 == parent).then_some(true))?;
        if let Some(table) = state.table_named(name) {
            return Err(Rejection::TableExists(Box::new(table.clone())));
        }
        if !names.insert(name) {
            return Err(Rejection::NameTwice(name.clone()));
        }
        if let Some(job) = state.restoring_as(name) {
            return Err(Rejection::JobRuns(Box::new(job.clone())));
        }
    }
    let totals = Totals { tables: wish.tables.len() as u64, ..Totals::default() };
    Ok(JobKind::Restore(RestoreJob { wish, tables: Vec::new(), totals, drill: None }))
}

impl State {
    /// The restore under way that is to make a table of this name.
    fn restoring_as(&self, name: &str) -> Option<&Job> {
        self.jobs_running().find(|job| match &job.kind {
            JobKind::Restore(restore) => {
                restore.drill.is_none() && restore.wish.tables.iter().any(|(_, wanted)| wanted == name)
            }
            JobKind::Split(_)
            | JobKind::Merge(_)
            | JobKind::Move(_)
            | JobKind::Backup(_)
            | JobKind::Transfer(_)
            | JobKind::Reconfigure(_) => false,
        })
    }
}

pub(super) fn check_texts(texts: &[&str]) -> Result<(), Rejection> {
    let is_long = texts.iter().any(|text| text.len() > BACKUP_TEXT_BYTES_MAX);
    if is_long { Err(Rejection::BackupTextTooLong) } else { Ok(()) }
}

/// The job, if it is under way at this attempt.
fn running(state: &State, id: JobId, attempt: Attempt) -> Result<Job, Rejection> {
    let job = state.job(id).ok_or(Rejection::NoJob(id))?;
    if !job.is_running() {
        return Err(Rejection::JobEnded(Box::new(job.clone())));
    }
    if job.attempt != attempt {
        return Err(Rejection::StaleAttempt(Box::new(job.clone())));
    }
    Ok(job.clone())
}

/// Takes a backup a step further.
pub(super) fn step_backup(
    state: &mut State,
    id: JobId,
    attempt: Attempt,
    step: BackupStep,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let mut job = running(state, id, attempt)?;
    let JobKind::Backup(backup) = &mut job.kind else {
        return Err(Rejection::StaleAttempt(Box::new(job)));
    };
    match step {
        BackupStep::Choose { ts } => choose(state, backup, ts, MissingServers::new()),
        BackupStep::ChooseWithout { ts, missing } => choose(state, backup, ts, missing),
        BackupStep::Commit { totals } if backup.ts.is_some() => {
            (backup.committed, backup.totals) = (true, totals);
        }
        BackupStep::Finish { time_ms } if backup.committed => return finish(state, job, time_ms, changes),
        BackupStep::Commit { .. } | BackupStep::Finish { .. } => {
            return Err(Rejection::StaleAttempt(Box::new(job)));
        }
    }
    changes.jobs.insert(id);
    state.jobs.insert(id, job.clone());
    Ok(Reply::Job(Box::new(job)))
}

/// The first choice stays: writes that were delivered later have later timestamps.
fn choose(state: &State, backup: &mut BackupJob, ts: Hlc, missing: MissingServers) {
    let ts = ts.max(backup.wish.safe);
    let lacks_table = state.backs_up_all && state.table_dropped_ms >= ts.ms();
    if backup.ts.is_none() && !lacks_table {
        backup.wish.tables = state.backup_tables(backup, ts);
        backup.totals.tables = backup.wish.tables.len() as u64;
        (backup.ts, backup.missing) = (Some(ts), missing);
    }
}

/// Takes a restore a step further.
pub(super) fn step_restore(
    state: &mut State,
    id: JobId,
    attempt: Attempt,
    step: RestoreStep,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let mut job = running(state, id, attempt)?;
    let JobKind::Restore(restore) = &mut job.kind else {
        return Err(Rejection::StaleAttempt(Box::new(job)));
    };
    match step {
        RestoreStep::Create { tables } => create(state, id, restore, (tables, Vec::new()), changes)?,
        RestoreStep::CreateEncrypted { tables, keys } => {
            create(state, id, restore, (tables, keys), changes)?;
        }
        RestoreStep::CreateShaped { mut tables, shapes, keys } => {
            for (table, shape) in tables.iter_mut().zip(shapes) {
                table.spec.shape = shape;
            }
            create(state, id, restore, (tables, keys), changes)?;
        }
        RestoreStep::Restored { replicas } => {
            for replica in replicas {
                note_restored(state, id, restore, replica);
            }
        }
        RestoreStep::Imported => {
            check_imported(state, id, restore)?;
            for table in &restore.tables {
                let mirror = state.table(*table).and_then(|table| table.definitions.mirror());
                if let Some(mirror) = mirror.filter(|mirror| mirror.state == MirrorState::Importing) {
                    state.set_mirror(*table, Mirror { state: MirrorState::Filling, ..mirror }, changes);
                }
            }
        }
        RestoreStep::FallBack { backup } => {
            check_texts(&[&backup])?;
            if restore.tables.is_empty() && state.archive.restores.contains_key(&id) {
                restore.wish.backup = backup;
            }
        }
        RestoreStep::Activate { .. } if restore.drill.is_some() => return Err(Rejection::NotRestored(id)),
        RestoreStep::Activate { time_ms } => {
            activate(state, id, restore, time_ms, changes)?;
            return finish(state, job, time_ms, changes);
        }
    }
    changes.jobs.insert(id);
    state.jobs.insert(id, job.clone());
    Ok(Reply::Job(Box::new(job)))
}

pub(super) fn finish(
    state: &mut State,
    job: Job,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let id = job.id;
    state.jobs.insert(id, job);
    let job = state.finish_job(id, JobState::Done, None, time_ms, changes).ok_or(Rejection::NoJob(id))?;
    Ok(Reply::Job(Box::new(job)))
}

/// Creates the tables of a restore that has none yet, and gives those that have keys theirs.
fn create(
    state: &mut State,
    id: JobId,
    restore: &mut RestoreJob,
    (tables, keys): (Vec<NewTable>, Vec<Vec<WrappedKey>>),
    changes: &mut Changes,
) -> Result<(), Rejection> {
    if !restore.tables.is_empty() {
        return Ok(());
    }
    // A drill compares sealed values, so its tables need no keys that would outlive a destruction.
    let keys = if restore.drill.is_some() { Vec::new() } else { keys };
    keys.iter().try_for_each(|keys| keys::check(keys, 1))?;
    state.keys.check_room(keys.iter().map(Vec::len).sum())?;
    let name = |(source, name): &(TableId, String)| match restore.drill {
        Some(_) => scratch_name(id, *source),
        None => name.clone(),
    };
    let named = restore.wish.tables.iter().map(name).zip(tables);
    restore.tables = create_all(state, id, named.collect(), changes)?;
    for (new, keys) in restore.tables.iter().zip(keys).filter(|(_, keys)| !keys.is_empty()) {
        if let Some(table) = state.table(*new).cloned() {
            keys::encrypt(state, table, keys);
        }
    }
    if state.archive.restores.contains_key(&id) {
        for (table, (source, _)) in restore.tables.iter().zip(&restore.wish.tables) {
            state.set_mirror(
                *table,
                Mirror { source: *source, since: Hlc::MIN, state: MirrorState::Importing },
                changes,
            );
        }
    }
    state.ledgers.insert(id, Ledger::default());
    Ok(())
}

/// All tables or none.
fn create_all(
    state: &mut State,
    job: JobId,
    tables: Vec<(String, NewTable)>,
    changes: &mut Changes,
) -> Result<Vec<TableId>, Rejection> {
    new_tables_fit(state, tables.iter().map(|(name, new)| (&**name, &new.spec, &new.tablets[..])))?;
    let insert = |(name, new): (String, NewTable)| {
        insert_new(state, name, new.spec, new.tablets, Opens::After(job), changes).0.id
    };
    Ok(tables.into_iter().map(insert).collect())
}

/// A copy has its rows. One that is none of the job's tables' any more counts for nothing.
fn note_restored(state: &mut State, id: JobId, restore: &mut RestoreJob, replica: RestoredReplica) {
    let Some(tablet) = state.tablets.get(&replica.tablet) else { return };
    if !restore.tables.contains(&tablet.table) || tablet.replica(replica.replica).is_none() {
        return;
    }
    let ledger = state.ledgers.entry(id).or_default();
    ledger.replicas.insert(replica.replica);
    if ledger.counted.insert(replica.tablet) {
        restore.totals.rows += replica.rows;
        restore.totals.bytes += replica.bytes;
    }
}

/// Opens the tables, if every copy of every tablet has its rows.
fn activate(
    state: &mut State,
    id: JobId,
    restore: &RestoreJob,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<(), Rejection> {
    let states: Vec<_> =
        restore.tables.iter().filter_map(|table| state.table(*table)?.mirror_state()).collect();
    if states.is_empty() {
        check_imported(state, id, restore)?;
    } else if states.iter().any(|state| *state != MirrorState::Filling) {
        return Err(Rejection::NotRestored(id));
    }
    for table in &restore.tables {
        if let Some(table) = state.tables.get_mut(table) {
            (table.restoring, table.created_ms) = (None, time_ms);
            changes.tables.insert(table.id);
        }
        // A standby publishes its tables itself.
        if !states.is_empty() && state.archive.standby.is_none() {
            state.end_mirror(*table, time_ms, changes);
        }
    }
    Ok(())
}

fn check_imported(state: &State, id: JobId, restore: &RestoreJob) -> Result<(), Rejection> {
    let replicas = state.ledgers.get(&id).map(|ledger| &ledger.replicas);
    let map = map_of(state, restore.tables.iter().copied(), &BTreeMap::new());
    let is_whole = is_whole(&map, replicas.unwrap_or(&BTreeSet::new())) || mutated!(HalfRestoreOpens);
    if restore.tables.is_empty() || !is_whole { Err(Rejection::NotRestored(id)) } else { Ok(()) }
}

/// What a restore that ends without its effect leaves: nothing.
pub(super) fn undo_restore(state: &mut State, restore: &RestoreJob, changes: &mut Changes) {
    drop_tables(state, &restore.tables, changes);
}
