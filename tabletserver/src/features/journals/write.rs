//! The way of a write to a table whose every copy takes writes: into the journal of the copy here, and to
//! others if its level asks for them.

use crate::limits::FRAME_PAGE_WORK;
use crate::request::read::{CacheUse, Files, crdt_row};
use crate::request::{CheckedWrite, Node, undecided};
use crate::storage::store::Unread;
use crate::tablet::journal_state::copy::{CopyJournal, Open, Taken, Untaken};
use crate::tablet::journal_state::limits;
use crate::tablet::journal_state::ways::Purpose;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Pos, Seq, Writer};
use ebla_kernel::journal::copy::{FoldedRows, Refusal, Request};
use ebla_kernel::journal::operation::OpId;
use ebla_kernel::op::{AckLevel, Action, Committed, Op, OpResult, Token, fits};
use ebla_kernel::tablet::Refusal as TabletRefusal;
use ebla_proto::convert::{committed_to_wire, route_key};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The operation that a write with this token has become.
fn written_as(journal: &CopyJournal, token: Token) -> Option<OpId> {
    journal.with(|open: &mut Open| open.tokens.get(token).or(open.journal.written(token))).flatten()
}

fn is_range_delete(op: &Op) -> bool {
    matches!(op.action, Action::DeleteRange { .. })
}

impl Node {
    /// Runs a write at the copy here.
    ///
    /// # Errors
    /// As the API says of `Write`; nothing was written.
    pub async fn write_alone(&self, write: CheckedWrite) -> Result<v1::WriteResponse, ApiError> {
        let began = Instant::now();
        let written = self.write_to_journal(&write).await;
        let took = began.elapsed();
        self.meters.write_ended(took, written.as_ref().err().map(|error| error.reason));
        self.heat.history.note_write(took);
        written
    }

    /// Tells how a write ended, as far as the copy here knows. Another one may have it: then that is unknown,
    /// and no copy can refuse the write for all of them.
    ///
    /// # Errors
    /// When no copy of the tablet is here.
    pub fn outcome_alone(
        &self,
        table: &TableInfo,
        key: &[u8],
        token: Token,
    ) -> Result<v1::GetOutcomeResponse, ApiError> {
        let tablet = self.replica_of(table, key)?;
        let id = tablet.journal().and_then(|journal| written_as(journal, token));
        let outcome = if id.is_some() { v1::WriteOutcome::Committed } else { v1::WriteOutcome::Unknown };
        let (epoch, seq) = id.map_or((0, 0), |id| (id.writer.0, id.seq.0));
        let ts = id.map_or(0, |_| Hlc::new(token.issued_ms, 0).0);
        Ok(v1::GetOutcomeResponse { outcome: outcome as i32, ts, epoch, seq, results: Vec::new() })
    }

    /// The outcome of an earlier try of a write, if the copy here knows one.
    pub(crate) async fn earlier_try_alone(
        &self,
        write: &CheckedWrite,
    ) -> Result<Option<v1::WriteResponse>, ApiError> {
        let tablet = self.replica_of(&write.table, route_key(&write.ops))?;
        let Some(journal) = tablet.journal() else { return Ok(None) };
        let Some(id) = written_as(journal, write.token) else { return Ok(None) };
        let taken = self.known(journal, write, id)?;
        Ok(Some(self.acknowledge(write, (&tablet, journal), taken).await))
    }

    async fn write_to_journal(&self, write: &CheckedWrite) -> Result<v1::WriteResponse, ApiError> {
        if self.disk.backpressure.is_on()
            && let Some(delay) =
                self.delay_of(&*self.replica_of(&write.table, route_key(&write.ops))?, write)?
        {
            delay.pass().await;
        }
        match self.take_alone(write).await {
            Ok((tablet, journal, taken)) => Ok(self.acknowledge(write, (&tablet, &journal), taken).await),
            Err(refusal) => Box::pin(self.earlier_try_alone(write)).await.ok().flatten().ok_or(refusal),
        }
    }

    /// Waits until a write in the journal has reached its level, or time is up.
    async fn acknowledge(
        &self,
        write: &CheckedWrite,
        (tablet, journal): (&TabletHandle, &CopyJournal),
        taken: Taken,
    ) -> v1::WriteResponse {
        let Taken { id, stamp, results, durable } = taken;
        let left = Duration::from_millis(write.deadline.ms_since(self.clock.tick()));
        if !matches!(tokio::time::timeout(left, durable).await, Ok(Ok(()))) {
            // The server stops and may have it on disk, or the disk hangs or is full.
            return undecided(v1::WriteOutcome::Unknown, write.token);
        }
        let level = match write.level {
            AckLevel::Copies(copies) if copies > 1 => {
                if !self.spread(journal, id, copies, write).await {
                    // The write stays in the journal, because others may have seen it. A retry waits again.
                    return undecided(v1::WriteOutcome::Unknown, write.token);
                }
                write.level
            }
            AckLevel::Copies(_) | AckLevel::Local | AckLevel::Leader | AckLevel::InSync => AckLevel::Local,
        };
        response(tablet, write, id, stamp, level, results)
    }

    /// Reads what the write looks at, and hands it to the journal, until the rows stand still in between.
    async fn take_alone(
        &self,
        write: &CheckedWrite,
    ) -> Result<(Arc<TabletHandle>, Arc<CopyJournal>, Taken), ApiError> {
        let mut files = Files::NotRead;
        loop {
            if self.stopping.load(Ordering::Relaxed) {
                let hint = "this server is stopping; nothing was written: try another copy";
                return Err(ApiError::new(Reason::Draining, hint));
            }
            let tablet = self.replica_of(&write.table, route_key(&write.ops))?;
            // Until its journal is open, the child of a split does not know the tokens of its parent.
            let open = tablet.journal().map(|journal| (journal, journal.at()));
            if matches!(open, Some((_, Some(_)))) && !fits(&write.ops, &tablet.range) {
                let hint = format!(
                    "a batch is atomic within one tablet, and some of its rows are outside of tablet {}: \
                     split the batch by tablet; nothing was written",
                    tablet.id.0
                );
                return Err(ApiError::new(Reason::BatchSpansTablets, hint).with("tablet", tablet.id.0));
            }
            self.admit(&tablet, write)?;
            let untaken = match open {
                Some((journal, Some(at))) => {
                    let Some(read) = self.read_folded(&tablet, &write.ops, at, files)? else {
                        Box::pin(self.preload_ranges(write)).await?;
                        files = Files::Read;
                        continue;
                    };
                    let request = Request {
                        ops: write.ops.clone(),
                        token: Some(write.token),
                        now: self.time_alone(),
                        writer: Writer(rand::random()),
                    };
                    if self.clock.tick() >= write.deadline {
                        return Err(self.refusal(&tablet, TabletRefusal::Busy));
                    }
                    match journal.take(&request, &read) {
                        Ok(taken) => {
                            self.note_writes(&tablet, &write.ops);
                            tablet.load.note_batches(&write.ops, write.calls as usize);
                            let journal = Arc::clone(journal);
                            return Ok((tablet, journal, taken));
                        }
                        Err(Untaken::Refused(Refusal::Known(id))) => {
                            let journal = Arc::clone(journal);
                            let taken = self.known(&journal, write, id)?;
                            return Ok((tablet, journal, taken));
                        }
                        Err(untaken) => untaken,
                    }
                }
                Some((_, None)) | None => Untaken::NotOpen,
            };
            match untaken {
                Untaken::Refused(Refusal::ReadAgain) => {}
                Untaken::NotOpen => tokio::time::sleep(Duration::from_millis(5)).await,
                Untaken::Full => return Err(full()),
                Untaken::TooOld => return Err(self.refusal(&tablet, TabletRefusal::TokenTooOld)),
                Untaken::Refused(refusal) => return Err(refused(&refusal)),
            }
            if self.clock.tick() >= write.deadline {
                let hint =
                    "this copy of the tablet accepts no writes yet; nothing was written: try another copy";
                return Err(ApiError::new(Reason::Unavailable, hint).with("tablet", tablet.id.0));
            }
        }
    }

    /// Lets another thread read the files and dead rows of the ranges, so that [`Self::read_folded`] finds cached blocks
    /// and dead ranges. That read stays on the runtime, because any fold during a thread hop would outdate it.
    async fn preload_ranges(&self, write: &CheckedWrite) -> Result<(), ApiError> {
        let tablet = self.replica_of(&write.table, route_key(&write.ops))?;
        let deletes: Vec<Op> = write.ops.iter().filter(|op| is_range_delete(op)).cloned().collect();
        self.evidence_anywhere(&tablet, &deletes).await.map(drop)
    }

    /// The rows and ranges that operations look at, as of an entry of the log. With `Files::NotRead`, none if the
    /// ranges need a file or a long scan.
    fn read_folded(
        &self,
        tablet: &TabletHandle,
        ops: &[Op],
        at: LogEnd,
        files: Files,
    ) -> Result<Option<FoldedRows>, ApiError> {
        let (rows, mut work_left) =
            (self.reader.unchecked(tablet, at.ts, Files::Read).with_cache(CacheUse::Bypass), FRAME_PAGE_WORK);
        let mut read = FoldedRows { as_of: at.pos.seq, ..FoldedRows::default() };
        for op in ops {
            match &op.action {
                Action::Add { key, .. } => {
                    if !read.rows.contains_key(key) {
                        read.rows.insert(key.clone(), crdt_row(rows.version(key)?.as_ref())?);
                    }
                }
                Action::DeleteRange { from, to } => {
                    match self.reader.unchecked(tablet, at.ts, files).keys_to_delete(
                        from,
                        to.as_ref(),
                        &mut work_left,
                    ) {
                        Err(Unread::InFile) => return Ok(None),
                        keys => read.ranges.push(keys?),
                    }
                }
                Action::Set { .. } | Action::Delete { .. } | Action::Append { .. } | Action::Room { .. } => {}
            }
        }
        Ok(Some(read))
    }

    /// The answer to a retry of a write that is there: counters have the value that the copy shows now.
    fn known(&self, journal: &CopyJournal, write: &CheckedWrite, id: OpId) -> Result<Taken, ApiError> {
        let mut results = Vec::with_capacity(write.ops.len());
        for op in &write.ops {
            results.push(match &op.action {
                Action::Add { key, .. } => {
                    // After a split the counter may belong to another tablet, which may have left this server.
                    let tablet = self.replica_of(&write.table, key).ok();
                    match tablet.as_ref().and_then(|tablet| Some((tablet, tablet.journal()?))) {
                        Some((tablet, journal)) => {
                            OpResult::Counter(self.counter_alone(tablet, journal, key)?)
                        }
                        None => OpResult::Done,
                    }
                }
                Action::Set { .. }
                | Action::Delete { .. }
                | Action::DeleteRange { .. }
                | Action::Append { .. }
                | Action::Room { .. } => OpResult::Done,
            });
        }
        let (done, durable) = tokio::sync::oneshot::channel();
        // Behind the write itself, should that still be on its way.
        let tell = move || {
            let _ = done.send(());
        };
        journal.disk().write(journal.tablet, Vec::new(), Some(Box::new(tell)));
        Ok(Taken { id, stamp: Hlc::new(write.token.issued_ms, 0), results, durable })
    }

    /// Gives the write to other copies until enough of them have it on disk, or time is up. Tells whether
    /// they have.
    async fn spread(&self, journal: &CopyJournal, id: OpId, copies: u8, write: &CheckedWrite) -> bool {
        let (mut asked, mut held) = (None, 1);
        // The client has time left to try another copy.
        let now = self.clock.tick();
        let left_ms = write.deadline.ms_since(now);
        let until = now.plus_ms((left_ms / 4 * 3).max(left_ms.saturating_sub(1_000)));
        loop {
            // After a split or merge, the operation continues in the journal of the successor.
            let is_closed = journal.is_closed();
            let successor = is_closed.then(|| self.replica_of(&write.table, route_key(&write.ops)).ok());
            let successor = successor.flatten().filter(|tablet| fits(&write.ops, &tablet.range));
            let has_left = is_closed && successor.is_none();
            let journal = successor.as_ref().and_then(|it| it.journal()).map_or(journal, |it| &**it);
            let others = journal.others(self);
            let heard = journal.heard.notified();
            tokio::pin!(heard);
            heard.as_mut().enable();
            // What is folded needs not be sent any more, and others say that they have it when asked.
            let is_folded = journal.with(|open| open.journal.written(write.token).is_none()) == Some(true);
            if !is_folded {
                for other in &others {
                    journal.send(self, *other, Purpose::Keep);
                }
            } else if asked.is_none_or(|asked: Instant| asked.elapsed() >= limits::RETRY_PAUSE) {
                asked = Some(Instant::now());
                others.iter().for_each(|other| journal.ask_kept(self, *other));
            }
            let keepers = 1 + journal.with(|open| open.ways.keepers(id)).unwrap_or(0);
            held = u8::try_from(keepers).unwrap_or(u8::MAX).max(held);
            if held >= copies || has_left || self.clock.tick() >= until {
                return held >= copies;
            }
            let _ = tokio::time::timeout(limits::RETRY_PAUSE, heard).await;
        }
    }
}

fn response(
    tablet: &TabletHandle,
    write: &CheckedWrite,
    id: OpId,
    stamp: Hlc,
    level: AckLevel,
    results: Vec<OpResult>,
) -> v1::WriteResponse {
    // The writer stands where other tables have the epoch: both name who gave the write its place.
    let pos = Pos::new(Epoch(id.writer.0), Seq(id.seq.0));
    let committed = Committed { pos, ts: stamp, level, results };
    let session = v1::SessionToken {
        lineage: tablet.ancestry.lineage.0,
        epoch: id.writer.0,
        seq: id.seq.0,
        ts: stamp.0,
    };
    let response = committed_to_wire(committed, Some(write.token));
    v1::WriteResponse { session: Some(session), tablet_id: tablet.id.0, ..response }
}

fn full() -> ApiError {
    let hint = format!(
        "the journals of this server have {} MiB that no leader has folded; nothing was written: let the \
         server reach a leader of its tablets",
        limits::JOURNAL_BYTES_MAX >> 20
    );
    ApiError::new(Reason::LimitReached, hint)
}

fn refused(refusal: &Refusal) -> ApiError {
    let (reason, op) = match refusal {
        Refusal::NotACounter { op } => (Reason::NotACounter, Some(*op)),
        Refusal::CounterOverflow { op, .. } => (Reason::CounterOverflow, Some(*op)),
        Refusal::Condition { op } | Refusal::Ordered { op } | Refusal::RangeTooLong { op } => {
            (Reason::BadRequest, Some(*op))
        }
        Refusal::TooLarge { .. } => (Reason::BadRequest, None),
        Refusal::ReadAgain | Refusal::Known(_) => (Reason::Internal, None),
    };
    let error = ApiError::new(reason, format!("{refusal}; nothing was written"));
    match op {
        Some(op) => error.with("op", op),
        None => error,
    }
}
