//! The statements that change a session: transactions and settings.
//!
//! A transaction collects its writes at the worker. Before `COMMIT` the tablets have only its row locks, so `ROLLBACK`
//! and a lost connection have nothing to undo.
//!
//! Outside of `BEGIN`, the statements of one message or pipeline share `now()` and local settings, and an error undoes
//! their settings. They have a [`Transaction`] only while they need one.

use crate::catalog::settings::{Saved, Settings};
use crate::error::{Failure, Result, bad_query, failure, refuse_if};
use crate::limits::{SAVEPOINT_BYTES_MAX, SAVEPOINTS_MAX};
use crate::parse::{Command, Control, folded};
use crate::run::answer::Answer;
use crate::run::caller::{Caller, Status};
use crate::run::effects::Mark;
use crate::run::effects::channels::Request;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::locks::Locks;
use crate::run::transaction::memory::WriteMemory;
use crate::run::transaction::read_set::Reads;
use crate::run::transaction::snapshot::Snapshot;
use datafusion::sql::sqlparser::ast::{DiscardObject, Ident};
use ebla_client::{Hlc, Reason};
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use std::sync::Arc;
use std::time::Instant;

/// What has begun a transaction. It can only advance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Block {
    /// A message or pipeline that has not written. It ends without a commit.
    #[default]
    Reading,
    /// One that has.
    Writing,
    /// `BEGIN`.
    Explicit,
}

#[derive(Clone, Default)]
pub(crate) struct Transaction {
    pub(crate) block: Block,
    pub(crate) changes: Arc<Changes>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) memory: WriteMemory,
    /// A rollback to a savepoint keeps them, because the caller has seen the rows.
    pub(crate) reads: Arc<Reads>,
    /// Its queries and writes that are not rolled back. Each lock has the number of the one that took it.
    pub(crate) statements: u64,
    pub(crate) has_failed: bool,
    /// Whether a statement has run outside of the fast path.
    pub(crate) has_planned: bool,
    /// The timestamp of its first query, even if that fails.
    snapshot: Arc<Snapshot>,
    pub(super) savepoints: Vec<Savepoint>,
}

#[derive(Clone)]
pub(super) struct Savepoint {
    name: String,
    changes: Arc<Changes>,
    statements: u64,
    settings: Saved,
    effects: Mark,
}

/// What outlasts a statement.
#[derive(Clone, Default)]
pub(crate) struct State {
    pub(crate) caller: Caller,
    /// None while a statement commits by itself.
    pub(crate) transaction: Option<Transaction>,
    /// What each transaction begins with: a draft of the temporary tables.
    pub(crate) temporary: Arc<Changes>,
    /// When the transaction began, whether it is implicit or not.
    began: Option<Instant>,
    /// Whether the advisory locks of the session are yet to be released.
    pub(crate) is_discarded: bool,
}

impl State {
    pub(crate) fn status(&self) -> Status {
        self.transaction
            .as_ref()
            .map_or(Status::Idle, |open| if open.has_failed { Status::Failed } else { Status::Open })
    }

    pub(crate) fn block(&self) -> Option<Block> {
        self.transaction.as_ref().map(|open| open.block)
    }

    pub(crate) fn settings(&self) -> Settings {
        self.caller.settings.current()
    }

    /// What only this session sees.
    pub(crate) fn changes(&self) -> &Arc<Changes> {
        self.transaction.as_ref().map_or(&self.temporary, |open| &open.changes)
    }

    /// That of the open transaction, if all of its reads have one timestamp.
    pub(crate) fn snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.transaction.as_ref().filter(|_| self.settings().is_repeatable()).map(|open| &open.snapshot)
    }

    /// Notes that a statement begins which reads or writes.
    pub(crate) fn note_query(&mut self) {
        let now = Instant::now();
        self.caller.age = now - *self.began.get_or_insert(now);
        if let Some(open) = &mut self.transaction {
            open.statements += 1;
            // Unlike in PostgreSQL, a `BEGIN` after the reads of its message can still set modes. But `SERIALIZABLE`
            // must not adopt a snapshot whose reads it cannot validate.
            let is_unvalidated = |settings: Settings| settings.is_repeatable() && !settings.is_serializable();
            if open.block != Block::Reading || is_unvalidated(self.caller.settings.current()) {
                self.caller.settings.note_query();
            }
        }
    }

    pub(crate) fn begin(&mut self, block: Block) {
        self.began.get_or_insert_with(Instant::now);
        let open = self.transaction.get_or_insert_with(|| Transaction {
            changes: Arc::clone(&self.temporary),
            ..Transaction::default()
        });
        open.block = open.block.max(block);
    }

    /// Ends the transaction, whether it is implicit or not.
    pub(crate) fn end(&mut self, commits: bool) {
        self.caller.settings.end(commits);
        self.caller.backend.end_transaction(commits);
        (self.transaction, self.began, self.caller.transaction_us) = Default::default();
    }

    /// An error undoes the effects since the last savepoint, and ends an implicit transaction.
    pub(crate) fn fail(&mut self) {
        let Some(open) = self.transaction.as_mut().filter(|open| open.block == Block::Explicit) else {
            return self.end(false);
        };
        open.has_failed = true;
        self.caller.backend.roll_back(open.savepoints.last().map(|it| it.effects).unwrap_or_default());
    }

    /// Completes `COMMIT` or `ROLLBACK`. `AND CHAIN` begins a transaction with the same modes.
    pub(crate) fn finish(&mut self, commits: bool, chained: Option<Block>) -> Answer {
        let before = self.settings();
        self.end(commits);
        if let Some(block) = chained {
            self.begin(block);
            self.caller.settings.copy_modes(&before);
        }
        Answer::done(if commits { "COMMIT" } else { "ROLLBACK" })
    }

    /// A failed transaction takes only the statements that roll it back.
    pub(crate) fn admit(&self, command: &Command) -> Result<()> {
        let rolls_back =
            matches!(command, Command::Transaction(Control::Rollback { .. } | Control::RollbackTo(_)));
        if self.status() == Status::Failed && !rolls_back && !command.is_commit() {
            return Err(failure(
                Reason::BadRequest,
                "25P02",
                "the transaction has failed: end it with ROLLBACK",
            ));
        }
        Ok(())
    }

    /// `SET TRANSACTION SNAPSHOT`, at this time of the cluster.
    pub(crate) fn import_snapshot(&mut self, name: &str, now: Hlc) -> Result<()> {
        if self.transaction.as_ref().is_some_and(|open| {
            open.statements > 0 || !open.savepoints.is_empty() || open.snapshot.ts().is_some()
        }) {
            return Err(bad_query("25001", "the transaction has begun to read: set its snapshot first"));
        }
        let snapshot = self.snapshot().ok_or_else(|| {
            bad_query(
                "0A000",
                "each statement has its own snapshot: begin with ISOLATION LEVEL REPEATABLE READ",
            )
        })?;
        let is_past = |ts: &Hlc| (1..=now.ms() + CLOCK_OFFSET_MS_MAX).contains(&ts.ms());
        let Some(ts) = name.parse().ok().map(Hlc).filter(is_past) else {
            return Err(bad_query("22023", "this is no snapshot: give a result of pg_export_snapshot()"));
        };
        snapshot.offer(ts);
        self.note_query();
        // `now()` is not the time of the export.
        self.caller.began_us(now.ms().cast_signed() * 1_000);
        Ok(())
    }

    /// A session keeps no plans.
    pub(crate) fn discard(&mut self, object: DiscardObject) -> Result<&'static str> {
        if let (DiscardObject::ALL | DiscardObject::SEQUENCES, Ok(mut drawn)) =
            (object, self.caller.backend.drawn.try_lock())
        {
            *drawn = Default::default();
        }
        Ok(match object {
            DiscardObject::ALL if self.transaction.is_some() => return Err(in_transaction()),
            DiscardObject::ALL => {
                self.caller.settings.reset_all();
                self.caller.settings.end(true);
                self.caller.backend.channels.request(Request::Unlisten(None))?;
                (self.is_discarded, self.temporary) = (true, Arc::default());
                "DISCARD ALL"
            }
            DiscardObject::PLANS => "DISCARD PLANS",
            DiscardObject::SEQUENCES => "DISCARD SEQUENCES",
            DiscardObject::TEMP => {
                refuse_if(
                    self.transaction.is_some() && self.changes().draft.has_temporary(),
                    "within BEGIN, DISCARD TEMP",
                )?;
                self.temporary = Arc::default();
                "DISCARD TEMP"
            }
        })
    }

    pub(crate) fn save(&mut self, name: &Ident) -> Result<()> {
        let open = self.transaction.as_mut().ok_or_else(no_transaction)?;
        refuse_if(
            open.savepoints.len() >= SAVEPOINTS_MAX,
            &format!("a transaction with more than {SAVEPOINTS_MAX} savepoints"),
        )?;
        let replaced = open
            .savepoints
            .first()
            .zip(open.savepoints.last())
            .map(|(first, last)| last.changes.replaced_bytes - first.changes.replaced_bytes);
        if replaced > Some(SAVEPOINT_BYTES_MAX) {
            return Err(failure(
                Reason::LimitReached,
                "54000",
                "the savepoints hold too many old rows: release some",
            ));
        }
        let (changes, settings) = (Arc::clone(&open.changes), self.caller.settings.save());
        open.savepoints.push(Savepoint {
            name: folded(name),
            changes,
            statements: open.statements,
            settings,
            effects: self.caller.backend.mark(),
        });
        Ok(())
    }

    pub(crate) fn release(&mut self, name: &Ident) -> Result<()> {
        let open = self.transaction.as_mut().ok_or_else(no_transaction)?;
        self.caller.settings.release(&open.unwind(name)?.settings);
        Ok(())
    }

    pub(crate) fn restore(&mut self, name: &Ident) -> Result<()> {
        let open = self.transaction.as_mut().ok_or_else(no_transaction)?;
        let savepoint = open.unwind(name)?;
        self.caller.settings.restore(&savepoint.settings);
        (open.changes, open.has_failed) = (Arc::clone(&savepoint.changes), false);
        self.caller.backend.roll_back(savepoint.effects);
        open.statements = savepoint.statements;
        open.savepoints.push(savepoint);
        Ok(())
    }
}

impl Transaction {
    /// Whether it has neither a snapshot nor a row lock.
    pub(crate) async fn holds_nothing(&self) -> bool {
        self.snapshot.ts().is_none() && self.locks.held().await.tables().is_empty()
    }

    /// The last statement whose locks it still needs. An error releases those since the last savepoint.
    pub(crate) fn last_valid_statement(&self) -> u64 {
        if self.has_failed { self.savepoints.last().map_or(0, |it| it.statements) } else { self.statements }
    }

    /// Stops counting the writes that have failed or were rolled back.
    pub(crate) fn release_memory(&self) {
        let saved = self.savepoints.last().map_or(0, |it| it.changes.memory_with(0, 0));
        self.memory.shrink_to(self.changes.memory_with(0, 0).max(saved));
    }

    /// Takes the newest savepoint of this name, and removes the later ones.
    fn unwind(&mut self, name: &Ident) -> Result<Savepoint> {
        let place = self.savepoints.iter().rposition(|savepoint| savepoint.name == folded(name));
        place
            .and_then(|place| self.savepoints.drain(place..).next())
            .ok_or_else(|| bad_query("3B001", format!("there is no savepoint {name}: check its name")))
    }
}

pub(crate) fn no_transaction() -> Failure {
    bad_query("25P01", "there is no transaction in progress: send BEGIN first")
}

pub(crate) fn in_transaction() -> Failure {
    bad_query("25001", "there is already a transaction in progress: end it first")
}
