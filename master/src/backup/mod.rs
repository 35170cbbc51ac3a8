//! The shell of backups and restores: carries out what [`ebla_kernel::backup`] plans.
//!
//! One task looks at the metadata of the leading master, and runs one task for each backup, restore and schedule.
//! It never waits for a target itself, so a silent target stops only the tasks that use it.
//! Nothing in memory here is needed: the target has the finished parts of a backup, the
//! metadata has the ledger of a restore, so that another master continues where this one stopped.
//! The end of a job ends its task, and with it the streams to the servers that work at it.
//!
//! | File | What it holds |
//! |---|---|
//! | `request.rs` | checks a request of an operator or a schedule, and starts the job |
//! | `create.rs`, `restore.rs` | a backup and a restore, from the record of the job to its end |
//! | `tables.rs` | which storage a backup reads |
//! | `contents.rs` | what a restore reads: a backup, or a moment of a timeline |
//! | `drill/` | restores that are compared with the cluster |
//! | `timeline/` | continuous backups and standbys |
//! | `settings.rs` | the settings of restored tables, and what differs from the backup |
//! | `related.rs` | the sequences and foreign keys of restored tables |
//! | `revisions.rs` | the settings and definitions of a table at an earlier time |
//! | `history.rs` | which tables are exported in full; whether a table has lost writes |
//! | `journals.rs` | asks copies to deliver the writes that they have taken locally |
//! | `keys.rs` | keys of encrypted tables at targets |
//! | `orders.rs` | the orders to servers that are under way for a job |
//! | `servers.rs` | calls to tablet servers |
//! | `outage.rs` | a stuck backup gives way to the next one; which tables are unavailable |
//! | `schedule.rs` | starts scheduled backups |
//! | `retention.rs`, `holds.rs` | deletes old backups; keeps other clusters from deleting what a restore reads |

mod contents;
mod create;
pub(crate) mod drill;
mod history;
mod holds;
mod journals;
mod keys;
mod orders;
mod outage;
mod related;
mod request;
mod restore;
pub(crate) mod retention;
mod revisions;
mod schedule;
mod servers;
mod settings;
mod tables;
pub(crate) mod timeline;

pub(crate) use keys::{note_destruction, remove_from_targets};
pub(crate) use outage::lacking_tables;
pub(crate) use request::{Restoring, create_backup, key_of, one_url, restore_backup};
pub(crate) use revisions::alter_table;
pub(crate) use schedule::{schedule_to_wire, wire_schedule};

use crate::clock;
use crate::limits::{BACKUP_LOOK_EVERY, BACKUP_STEP_TIMEOUT};
use crate::service::Shared;
use ebla_backup::{BackupError, Location, Repository};
use ebla_kernel::ids::{JobId, Tick};
use ebla_kernel::meta::{Command, Job, JobEnd, JobKind, JobState, Reply, RestoreJob};
use ebla_proto::split::Copied;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tracing::{info, warn};

/// What the leading master knows of the backups and restores under way.
pub(crate) struct Backups {
    /// With the time at which the job last moved bytes.
    progress: Mutex<BTreeMap<JobId, (Copied, Instant)>>,
    /// For files that are checked. The code that uses it clears it.
    scratch: PathBuf,
    start: Instant,
    /// Tells of a new job.
    begun: Notify,
    /// The last backup whose caller has accepted that it lacks writes. Another master does not know that, and fails it.
    may_be_partial: tokio::sync::Mutex<Option<JobId>>,
    timelines: timeline::Timelines,
    retention: retention::Faults,
    destroyed: keys::Destroyed,
}

/// Why a job comes to nothing here.
enum Stop {
    /// For good. The job keeps the error.
    Failed(String),
    /// Another master continues it, or an operator has ended it.
    Elsewhere,
}

impl From<ebla_failpoints::Failed> for Stop {
    fn from(failed: ebla_failpoints::Failed) -> Self {
        Self::Failed(failed.to_string())
    }
}

impl From<BackupError> for Stop {
    fn from(error: BackupError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl Backups {
    pub fn new(scratch: PathBuf) -> Self {
        Self {
            begun: Notify::new(),
            may_be_partial: tokio::sync::Mutex::default(),
            timelines: timeline::Timelines::default(),
            retention: retention::Faults::default(),
            destroyed: keys::Destroyed::default(),
            progress: Mutex::default(),
            scratch,
            start: Instant::now(),
        }
    }

    /// How far a job is, if this master drives it.
    pub fn progress(&self, job: JobId) -> Option<Copied> {
        self.lock().get(&job).map(|(copied, _)| copied.clone())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<JobId, (Copied, Instant)>> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, job: JobId, (bytes, bytes_total): (u64, u64), waits_for: Option<&str>) {
        let (waits_for, mut progress) = (waits_for.map(str::to_owned), self.lock());
        let unmoved = progress.get(&job).filter(|(copied, _)| copied.bytes == bytes);
        let moved = unmoved.map_or_else(Instant::now, |(_, moved)| *moved);
        progress.insert(job, (Copied { bytes, bytes_total, waits_for }, moved));
    }

    fn now(&self) -> Tick {
        clock::tick_since(self.start)
    }
}

/// What has a task of its own.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    /// A backup or a restore.
    Job(JobId),
    /// The schedule with this URL.
    Schedule(String),
    /// The drills of that schedule.
    Drills(String),
}

/// Keeps one task for everything that the leading master drives. Ends with the master.
pub(crate) async fn run(shared: Shared) {
    let mut tasks = JoinSet::new();
    let mut driven: BTreeMap<Task, AbortHandle> = BTreeMap::new();
    loop {
        let wanted = if shared.role().leading { wanted(&shared) } else { BTreeSet::new() };
        for (task, handle) in driven.extract_if(.., |task, _| !wanted.contains(task)) {
            handle.abort();
            if let Task::Job(id) = task {
                tasks.spawn(clear_ended(shared.clone(), id));
            }
        }
        driven.retain(|_, handle| !handle.is_finished());
        shared.backups.lock().retain(|id, _| wanted.contains(&Task::Job(*id)));
        for task in wanted {
            driven.entry(task).or_insert_with_key(|task| match task {
                Task::Job(id) => tasks.spawn(drive(shared.clone(), *id)),
                Task::Drills(url) => tasks.spawn(drill::run_schedule(shared.clone(), url.clone())),
                Task::Schedule(url) => tasks.spawn(schedule::run(shared.clone(), url.clone())),
            });
        }
        while tasks.try_join_next().is_some() {}
        let _ = tokio::time::timeout(BACKUP_LOOK_EVERY, shared.backups.begun.notified()).await;
    }
}

fn wanted(shared: &Shared) -> BTreeSet<Task> {
    let state = shared.raft.view().state();
    let jobs = state.jobs_running().filter(|job| is_of_backups(job)).map(|job| Task::Job(job.id));
    let schedules = state.schedules().filter(|_| !state.refuses_writes());
    jobs.chain(schedules.flat_map(|it| [Task::Schedule(it.url.clone()), Task::Drills(it.url.clone())]))
        .collect()
}

/// Whether a job is a backup or a restore.
pub(crate) fn is_of_backups(job: &Job) -> bool {
    matches!(job.kind, JobKind::Backup(_) | JobKind::Restore(_))
}

/// Takes a job from where it stands to its end.
async fn drive(shared: Shared, id: JobId) {
    let Some(job) = shared.raft.view().state().job(id).cloned() else { return };
    if job.state != JobState::Running {
        return;
    }
    let done = match &job.kind {
        JobKind::Backup(backup) => create::run(&shared, &job, backup).await,
        JobKind::Restore(restore @ RestoreJob { drill: Some(drill), .. }) => {
            drill::run(&shared, &job, (restore, drill)).await
        }
        JobKind::Restore(restore) => {
            shared.backups.timelines.listen(restore::run(&shared, &job, restore)).await
        }
        JobKind::Split(_)
        | JobKind::Merge(_)
        | JobKind::Move(_)
        | JobKind::Transfer(_)
        | JobKind::Reconfigure(_) => return,
    };
    match done {
        Ok(()) => info!(job = %job.id, kind = job.kind.name(), "done"),
        Err(Stop::Elsewhere) => {}
        Err(Stop::Failed(error)) => {
            fail(&shared, &job, error).await;
            clear_ended(shared, id).await;
        }
    }
}

/// Removes the files of a backup that failed or was cancelled. It does so only if the metadata say so:
/// another master may have finished the backup.
async fn clear_ended(shared: Shared, id: JobId) {
    let wish = match shared.raft.view().state().job(id) {
        Some(Job {
            state: JobState::Cancelled | JobState::Failed, kind: JobKind::Backup(backup), ..
        }) => backup.wish.clone(),
        Some(_) | None => return,
    };
    if let Ok(repository) = open(&wish.url).await {
        // `ebla backup prune` removes what is left.
        let _ = tokio::time::timeout(BACKUP_STEP_TIMEOUT, create::clear(&repository, &wish.backup)).await;
    }
}

async fn fail(shared: &Shared, job: &Job, error: String) {
    warn!(job = %job.id, kind = job.kind.name(), error, "failed");
    let (end, time_ms) = (JobEnd::Failed { error }, shared.now_ms());
    let command = Command::EndJob { job: job.id, attempt: Some(job.attempt), end, time_ms };
    // The next leading master finds it running and tries again.
    let _ = shared.raft.propose(command).await;
}

/// Puts a step into the log; the job as it stands then.
async fn step(shared: &Shared, command: Command) -> Result<Job, Stop> {
    match shared.raft.propose(command).await {
        Ok(Reply::Job(job)) => Ok(*job),
        Ok(Reply::Rejected(rejection)) => Err(Stop::Failed(rejection.to_string())),
        Ok(_) | Err(_) => Err(Stop::Elsewhere),
    }
}

/// Opens the target of a URL.
async fn open(url: &str) -> Result<Repository, BackupError> {
    Repository::open(&Location::parse(url)?).await
}
