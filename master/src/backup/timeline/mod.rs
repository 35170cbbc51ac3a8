//! The shell of continuous backups and standbys. [`ebla_kernel::meta`] has their rules.
//!
//! One task runs for each term that this master leads. It takes *turns*: a source stores a round, and a standby publishes
//! a batch of rounds. The metadata says where a turn stands, so that the next master continues it.
//!
//! | File | What it holds |
//! |---|---|
//! | `source.rs`, `export.rs` | the turn of a source; its calls to the leaders |
//! | `follower.rs`, `batch.rs` | the turn of a standby; what a batch of rounds needs before it is applied |
//! | `rebuild.rs`, `rejoin.rs` | a standby restores all its tables; it changes to a related timeline |
//! | `copies.rs`, `progress.rs` | how many copies its tables get; whether it gets on |
//! | `fork.rs` | what a source tells its operator about a fork |
//! | `replay.rs` | lets servers stage and replay files |
//! | `requests.rs`, `moment.rs` | the requests of operators; the backup or moment that a restore takes |
//! | `stalls.rs` | the rounds go on without unavailable tables |
//! | `status.rs` | the lag and its cause; the end of the hold |
//! | `calls.rs` | connections to the servers |
//! | `limits.rs` | every bound with its reason |

mod batch;
mod calls;
mod copies;
mod export;
mod follower;
mod fork;
mod limits;
mod moment;
mod progress;
mod rebuild;
mod rejoin;
mod replay;
mod requests;
mod source;
mod stalls;
mod status;

pub(crate) use calls::publication;
pub(super) use copies::{restored_replicas, to_restore};
pub(crate) use moment::{WantedMoment, choose_restored, find};
pub(super) use replay::replay_moment;
pub(crate) use requests::{create, demote, end_with, note_loss, promote, start};
pub(crate) use status::{status, warnings};

use crate::service::Shared;
use ebla_backup::BackupError;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::{Command, Rejection, Reply, SourceStep, Stalls, StandbyStep};
use ebla_proto::error::{ApiError, Reason};
use follower::Follower;
use limits::{RETRY_PAUSE_MAX, RETRY_PAUSE_MIN, ROUND_EVERY, SLOW_STEP};
use source::Source;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// What the task shares with the services.
#[derive(Default)]
pub(super) struct Timelines {
    known: Mutex<Known>,
    woken: Notify,
    /// Held while a head is written.
    head: tokio::sync::Mutex<()>,
    clients: calls::Clients,
    /// Grows while a standby gets on.
    progress: ebla_backup::Moved,
}

/// What this master has learnt in its term.
#[derive(Default)]
struct Known {
    /// Whether a source waits for servers that export.
    is_exporting: bool,
    /// When a turn or an export last succeeded.
    succeeded: Option<Instant>,
    /// The tables that the last round of a standby's source has left out.
    stalled: Stalls,
    /// Why the last turn has failed, or what the present one waits for.
    waits_for: Option<String>,
    /// Somebody waits for a round that reaches this timestamp.
    wanted: Hlc,
    /// A timeline, and the warning about another cluster that has forked from it.
    forked: Option<(String, String)>,
    rejoin: rejoin::Attempt,
    /// What a standby has shown before a publication that the servers do not know yet.
    unannounced: Option<Hlc>,
    /// When the last turn of a standby began that has found no further round.
    drained: Option<Instant>,
    /// When the first and the last of the turns have failed since the last good one.
    failed: Option<(Instant, Instant)>,
    /// The count of [`Timelines::progress`], and since when it has stood there.
    progressed: Option<(u64, Instant)>,
    /// The head that a standby has read last. It names the source, even when the target is gone.
    followed: Option<ebla_backup::timeline::Head>,
    /// When the last promotion was asked for.
    asked: Option<progress::Asked>,
    /// A promotion whose call has returned without a result, and when.
    unanswered: Option<(progress::Asked, Instant)>,
}

impl Timelines {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the next turn begin at once.
    pub(super) fn wake(&self) {
        self.woken.notify_one();
    }

    fn note(&self, waits_for: impl Into<String>) {
        self.known().waits_for = Some(waits_for.into());
    }

    /// Names `cause` in the status once `work` is slow.
    async fn during<T>(&self, cause: &str, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        if let Ok(done) = timeout(SLOW_STEP, &mut work).await {
            return done;
        }
        self.known().waits_for.get_or_insert_with(|| cause.to_owned());
        work.await
    }
}

/// Why a turn has ended early.
#[derive(Debug)]
enum Wait {
    /// It may pass.
    For(String),
    /// Something at the target is damaged or missing. A later backup may lead past it.
    Damage(String),
    /// The metadata has changed meanwhile.
    Stale,
}

impl From<BackupError> for Wait {
    fn from(error: BackupError) -> Self {
        ApiError::from(&error).into()
    }
}

impl From<ApiError> for Wait {
    fn from(error: ApiError) -> Self {
        if error.reason == Reason::Corrupt { Self::Damage(error.message) } else { Self::For(error.message) }
    }
}

impl From<ebla_failpoints::Failed> for Wait {
    fn from(failed: ebla_failpoints::Failed) -> Self {
        Self::For(failed.to_string())
    }
}

fn of_source(shared: &Shared, step: SourceStep) -> Command {
    Command::ChangeSource { step: Box::new(step), time_ms: shared.now_ms() }
}

fn of_standby(shared: &Shared, step: StandbyStep) -> Command {
    Command::ChangeStandby { step: Box::new(step), time_ms: shared.now_ms() }
}

async fn propose(shared: &Shared, command: Command) -> Result<Reply, Wait> {
    match shared.raft.propose(command).await.map_err(|why| Wait::For(why.to_string()))? {
        Reply::Rejected(Rejection::StaleDefinition) => Err(Wait::Stale),
        Reply::Rejected(rejection) => Err(Wait::For(rejection.to_string())),
        reply => Ok(reply),
    }
}

fn new_id(shared: &Shared) -> String {
    ebla_backup::new_id(UNIX_EPOCH + Duration::from_millis(shared.now_ms()))
}

/// The pause after a step that has failed `since` then.
fn pause_after(since: Instant) -> Duration {
    (since.elapsed() / 4).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)
}

/// Runs until the master ends.
pub(crate) async fn run(shared: Shared) {
    let mut role = shared.raft.view().watch_role();
    while let Ok(term) = role.wait_for(|role| role.leading).await.map(|role| role.term) {
        tokio::select! {
            () = take_turns(&shared) => {}
            () = status::watch(&shared) => {}
            _ = role.wait_for(|role| !role.leading || role.term != term) => {}
        }
        *shared.backups.timelines.known() = Known::default();
        status::clear_metrics();
    }
}

async fn take_turns(shared: &Shared) {
    let timelines = &shared.backups.timelines;
    let (mut source, mut follower) = (Source::default(), Follower::default());
    // The state must have all commands of earlier terms.
    while shared.raft.read().await.is_err() {
        sleep(RETRY_PAUSE_MIN).await;
    }
    loop {
        let began = Instant::now();
        let (is_source, is_standby) = {
            let state = shared.raft.view().state();
            (state.archive().timeline.is_some(), state.archive().standby.is_some())
        };
        let turn = match (is_source, is_standby) {
            (true, _) => Box::pin(source.turn(shared)).await,
            (false, true) => progress::watch(shared, Box::pin(follower.turn(shared))).await,
            (false, false) => Ok(ROUND_EVERY),
        };
        let pause = match turn {
            Ok(period) => {
                let mut known = timelines.known();
                (known.waits_for, known.failed) = (follower.cause().filter(|_| is_standby), None);
                known.succeeded = Some(Instant::now());
                period.saturating_sub(began.elapsed())
            }
            Err(Wait::Stale) => RETRY_PAUSE_MIN,
            Err(Wait::For(cause) | Wait::Damage(cause)) => {
                let failed = timelines.known().failed;
                if failed.is_none() {
                    warn!(
                        cause,
                        is_standby, "the rounds of a continuous backup have stopped: the master retries"
                    );
                }
                timelines.note(cause);
                let first = failed.map_or(began, |(first, _)| first);
                timelines.known().failed = Some((first, Instant::now()));
                pause_after(first)
            }
        };
        let _ = timeout(pause, timelines.woken.notified()).await;
    }
}
