//! The one loop that runs a statement again. Each attempt resolves its names and binds anew.
//!
//! The statement's timeout bounds the loop. A statement that leaves the fast path enters it again under the governor.

use super::Session;
use super::prepared::Prepared;
use crate::catalog::settings::PARTIAL;
use crate::error::{Cause, Failure, Result};
use crate::governor::scratch;
use crate::limits::{DEFINITION_RETRIES, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN};
use crate::parse::Command;
use crate::run::answer::Answer;
use crate::run::fast_path::gives_up;
use crate::run::statement::Idle;
use crate::run::transaction::locks::Start;
use ebla_client::Hlc;
use futures::FutureExt as _;
use std::time::Duration;
use tokio::time::Instant;

/// Why a statement may run again.
#[derive(Clone, Copy)]
enum Retry {
    /// A write has met another one.
    Conflict,
    Deadlock,
    /// Its table was locked or altered since it began.
    Altered,
    /// A definition has overtaken a query or another definition.
    Overtaken,
}

#[derive(PartialEq, Debug)]
enum Next {
    /// Runs again at once, and keeps its locks.
    Repeat,
    /// The same, after a random part of this time.
    Pause(Duration),
    /// Releases its locks first.
    Restart,
    /// Leaves the fast path.
    Plan,
    GiveUp,
}

#[derive(Default)]
pub(super) struct Attempt {
    /// Whether it locks its rows. Outside of a transaction, a single write tries without locks first.
    pub(super) locks: bool,
    is_fast: bool,
    pause: Duration,
    overtaken: usize,
    was_altered: bool,
}

impl Attempt {
    fn advance(&mut self, reason: Retry) -> Next {
        match reason {
            Retry::Conflict if !self.locks => {
                self.locks = true;
                Next::Repeat
            }
            // The cached table may be the cause.
            Retry::Conflict | Retry::Altered | Retry::Overtaken if self.is_fast => Next::Plan,
            Retry::Conflict => {
                self.pause = (2 * self.pause).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
                Next::Pause(self.pause)
            }
            // From the second time on its locks keep the next table lock out, so that it does not starve.
            Retry::Altered if std::mem::replace(&mut self.was_altered, true) => Next::Repeat,
            Retry::Deadlock | Retry::Altered => Next::Restart,
            Retry::Overtaken => {
                self.overtaken += 1;
                if self.overtaken > DEFINITION_RETRIES { Next::GiveUp } else { Next::Repeat }
            }
        }
    }
}

impl Session {
    pub(super) async fn run_attempts(&mut self, prepared: &Prepared, idle: Idle) -> Result<Answer> {
        let (command, mut locker, instant) =
            (prepared.statement.command(), self.locker(idle), Instant::now());
        let locks = self.state.transaction.is_some()
            || !matches!(command, Command::Write(_) | Command::CopyFrom { .. });
        self.current.attempt =
            Attempt { locks, is_fast: self.current.fast_path.is_some(), ..Attempt::default() };
        let can_restart =
            command.query().is_some() || matches!(command, Command::Write(_) | Command::Compound(_));
        let answer = loop {
            locker.start = can_restart.then(|| Start { instant, seen: locker.clock.observe(Hlc::MIN) });
            let failure = match self.dispatch(prepared, &locker).await {
                Ok(answer) => break Ok(answer),
                Err(failure) => failure,
            };
            let Some(reason) = self.reason_to_retry(command, &failure).await else { break Err(failure) };
            match self.current.attempt.advance(reason) {
                Next::Repeat => {}
                Next::Pause(pause) => tokio::time::sleep(pause.mul_f64(rand::random())).await,
                Next::Restart => locker.locks.release_after(locker.statement - 1).boxed().await,
                Next::Plan => break Err(gives_up()),
                Next::GiveUp => break Err(failure),
            }
            scratch::remove_constants(usize::MAX);
            // `COPY` keeps its rows with their defaults, and a definition may create its sequences again.
            if !matches!(command, Command::CopyFrom { .. } | Command::Define(_)) {
                self.state.caller.backend.rewind().boxed().await;
            }
        };
        if self.state.transaction.is_none() {
            locker.locks.release_after(0).await;
        } else if answer.is_err() && self.savepoint_count() > 0 {
            // The transaction may go on after `ROLLBACK TO`.
            self.begin().ensure_snapshot().await?;
        }
        answer
    }

    async fn reason_to_retry(&self, command: &Command, failure: &Failure) -> Option<Retry> {
        let is_alone = self.state.transaction.is_none();
        let is_atomic = is_alone && !self.state.settings().is_on(PARTIAL);
        match (command, failure.cause) {
            _ if command.is_commit() || self.current.progress.may_have_defined => None,
            (Command::CopyFrom { .. }, _) if self.current.copied.is_none() => None,
            (Command::CopyFrom { .. }, Cause::Conflict) if !self.current.attempt.locks => {
                Some(Retry::Conflict)
            }
            (Command::Write(_), Cause::Conflict) => is_atomic.then_some(Retry::Conflict),
            (Command::Define(_), Cause::Conflict) => is_alone.then_some(Retry::Overtaken),
            (_, Cause::Conflict | Cause::SnapshotTooOld) => {
                self.may_restart(command).then_some(Retry::Overtaken)
            }
            (_, Cause::NeedsLocks) => Some(Retry::Conflict),
            (_, Cause::Altered) => Some(Retry::Altered),
            (_, Cause::Deadlock) if is_atomic => {
                (!self.state.caller.backend.has_advisory_locks().await).then_some(Retry::Deadlock)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_escalate_within_their_bounds() {
        let mut fast = Attempt { is_fast: true, ..Attempt::default() };
        let reasons = [Retry::Conflict, Retry::Deadlock, Retry::Conflict, Retry::Altered];
        assert_eq!(reasons.map(|it| fast.advance(it)), [Next::Repeat, Next::Restart, Next::Plan, Next::Plan]);
        let mut planned = Attempt::default();
        let [_, first, .., last] = [Retry::Conflict; 20].map(|it| planned.advance(it));
        assert_eq!([first, last], [RETRY_PAUSE_MIN, RETRY_PAUSE_MAX].map(Next::Pause));
        assert_eq!([Retry::Altered; 2].map(|it| planned.advance(it)), [Next::Restart, Next::Repeat]);
        let [.., last, beyond] = [Retry::Overtaken; DEFINITION_RETRIES + 1].map(|it| planned.advance(it));
        assert_eq!([last, beyond], [Next::Repeat, Next::GiveUp]);
    }
}
