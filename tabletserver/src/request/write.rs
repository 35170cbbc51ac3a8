//! The way of a write, from top to bottom. Refusals are in `refusal.rs`, and those of retries in `retry.rs`.
//!
//! 1. [`Node::check_write`]: the request against the limits, its table, level and token.
//! 2. [`Node::place_write`]: the tablet of its first row takes it. When other tablets are about to
//!    take that tablet's place, the write waits for them (`successor.rs`).
//! 3. [`Node::run_write`]: reads what conditions and counters need, and asks the sequencer. A plain
//!    write of a stream needs neither, so `service/pipe.rs` submits it without a task of its own.
//! 4. [`Node::answer_write`]: counts the write and puts the answer into words of the wire.

use super::constrained::check_plain;
use super::node::Node;
use super::refusal;
use super::retry::Refused;
use crate::host::backpressure::Delay;
use crate::storage::store::memory_tables::Reserved;
use crate::tablet::checked::Checked;
use crate::tablet::heat::Counts;
use crate::tablet::hooks::check_values;
use crate::tablet::pipeline::{Ask, Reply, Request};
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Tick;
use ebla_kernel::limits::TOKEN_CLOCK_SLACK_MS;
use ebla_kernel::meta::{Rejection, TableRole};
use ebla_kernel::op::{self, AckLevel, Action, Op, Token};
use ebla_kernel::sealing::Sealer;
use ebla_kernel::sequence::{Evidence, Reject};
use ebla_kernel::shape::Shape;
use ebla_kernel::tablet::{Answer, Patience, Refusal};
use ebla_proto::convert::{self, route_key};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// A write within the limits that has no tablet yet.
pub struct CheckedWrite {
    /// Its table.
    pub table: Arc<TableInfo>,
    /// Its operations.
    pub ops: Vec<Op>,
    /// How many copies to wait for.
    pub level: AckLevel,
    /// Its name.
    pub token: Token,
    /// When to stop waiting.
    pub deadline: Tick,
    /// For how many calls of a client it stands.
    pub calls: u32,
    /// Makes a new schema wait for it.
    pub checked: Checked,
}

/// Where a write goes now.
pub enum Place {
    /// To its tablet, which takes it.
    Here(PlacedWrite),
    /// Nowhere yet: another tablet is about to serve its first row here.
    Awaited(CheckedWrite),
    /// To the journal of the copy here: every copy of its table takes writes.
    Alone(CheckedWrite),
}

/// A write that its tablet takes.
pub struct PlacedWrite {
    /// The tablet of its first row.
    pub tablet: Arc<TabletHandle>,
    /// Its operations, within the limits.
    pub ops: Vec<Op>,
    /// How many copies to wait for.
    pub level: AckLevel,
    /// Its name.
    pub token: Token,
    /// When to stop waiting.
    pub deadline: Tick,
    /// What it takes of a table in memory, reserved until it is answered.
    pub memory: Option<Reserved>,
    /// Seals what the log gets of an encrypted table. A write without values needs none.
    pub sealer: Option<Sealer>,
    /// How long it waits first, because compaction is behind.
    pub delay: Option<Delay>,
    /// The greatest timestamp that it may get.
    pub until: Option<Hlc>,
    /// What it does when a transaction holds one of its rows.
    pub patience: Patience,
    /// Makes a new schema wait for it.
    pub checked: Checked,
}

/// A write at the sequencer, with the parts that its answer needs.
pub struct SubmittedWrite {
    pub(super) tablet: Arc<TabletHandle>,
    token: Token,
    pub(super) began: Instant,
    /// How long it took to read what its conditions need.
    pub(super) read: Duration,
    _memory: Option<Reserved>,
}

impl Node {
    /// Runs a client's write from its request to its answer.
    ///
    /// # Errors
    /// As the API says of `Write`; nothing was written.
    pub async fn write(&self, request: v1::WriteRequest) -> Result<v1::WriteResponse, ApiError> {
        match self.check_write(request) {
            Ok(write) => self.write_checked(write).await,
            Err(refused) => Box::pin(self.answer_refused(refused)).await,
        }
    }

    /// Steps 2 to 4.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn write_checked(&self, write: CheckedWrite) -> Result<v1::WriteResponse, ApiError> {
        let place = match self.place_write(write) {
            Ok(Place::Here(write)) => Ok(write),
            Ok(Place::Awaited(write)) => self.place_at_successor(write).await,
            Ok(Place::Alone(write)) => return self.write_alone(write).await,
            Err(refused) => Err(refused),
        };
        match place {
            Ok(write) => {
                let credit = self.await_credit(&write.tablet, &write.ops, write.deadline).await;
                self.meters.count_refusal(credit)?;
                self.run_write(write).await
            }
            Err(refused) => Box::pin(self.answer_refused(refused)).await,
        }
    }

    /// Step 1: the request against the limits and what its table allows.
    ///
    /// # Errors
    /// As the API says of `Write`; nothing was written.
    pub fn check_write(&self, request: v1::WriteRequest) -> Result<CheckedWrite, Refused> {
        if !TableRole::of(&request.table).takes_user_writes() {
            let hint = format!("table {} belongs to the system: write to a table of yours", request.table);
            return Err(ApiError::new(Reason::BadRequest, hint).into());
        }
        ebla_proto::definition::refuse_namespace(&request.table)?;
        let write = self.check_any_write(request)?;
        if let Err(error) = check_writable(&write.table).and_then(|()| check_plain(&write.table, &write.ops))
        {
            return Err(self.refuse(write, error));
        }
        crate::tablet::hidden::check(&write.table.definitions, &write.ops)?;
        Ok(write)
    }

    /// The same, also for tables that only feeds write.
    #[inline]
    pub(super) fn check_any_write(&self, request: v1::WriteRequest) -> Result<CheckedWrite, Refused> {
        let write = self.check_request(request)?;
        let values = check_values(&self.extensions, &write.table, &write.ops);
        match values.and_then(|()| check_level(write.level, &write.table)) {
            Ok(_) => Ok(write),
            Err(error) => Err(self.refuse(write, error)),
        }
    }

    /// The checks that do not depend on settings which can change.
    #[inline]
    fn check_request(&self, request: v1::WriteRequest) -> Result<CheckedWrite, ApiError> {
        if self.stopping.load(Ordering::Relaxed) {
            return Err(refusal::stopping());
        }
        let calls = calls_in(&request);
        self.meters.write(calls);
        let checked = self.routes.checked.enter();
        let table = self.table(&request.table)?;
        check_shape(&request.ops, &table)?;
        let ops = match table.shape {
            Shape::Series { .. } => self.point_ops(request.ops, &table)?,
            Shape::Rows | Shape::Log { .. } | Shape::Crdt { .. } | Shape::Dialect => {
                let mut ops = convert::ops(request.ops, table.shape)?;
                set_ttls(&mut ops, &table)?;
                ops
            }
        };
        check_not_large(&ops)?;
        check_groups(&ops, calls, &table)?;
        let level = convert::ack(request.ack.as_ref())?.unwrap_or(table.ack);
        if table.shape.is_crdt() && ops.iter().any(|op| op.condition.is_some()) {
            return Err(refusal::needs_order(&table));
        }
        let token = match convert::token(request.token.as_ref())? {
            Some(token) => self.check_not_replayed(&table, token).and_then(|()| check_token(token, self))?,
            // Before the server has registered, its clock stands still.
            None => Token { issued_ms: self.time_alone().ms(), ..self.tokens.make(&self.clock) },
        };
        Ok(CheckedWrite {
            table,
            ops,
            level,
            token,
            deadline: self.deadline(request.timeout_ms),
            calls,
            checked,
        })
    }

    /// Step 2: finds the tablet of a write and lets the write in.
    ///
    /// # Errors
    /// `NOT_LEADER` or `UNAVAILABLE`, or the reason for which disk, memory or tablet do not take it;
    /// nothing was written.
    pub fn place_write(&self, write: CheckedWrite) -> Result<Place, Refused> {
        if write.table.shape.is_crdt() {
            return Ok(Place::Alone(write));
        }
        let tablet = match self.locate(&write.table, route_key(&write.ops)) {
            Ok(tablet) => tablet,
            Err(_) if self.awaits_successor(&write.table, route_key(&write.ops)) => {
                return Ok(Place::Awaited(write));
            }
            Err(error) => return Err(error.into()),
        };
        // The core would refuse it too, but answer a retry as if it had not been a transaction.
        let is_batch = write.ops.len() > 1 && write.calls <= 1 && write.table.shape == Shape::Rows;
        if is_batch && !op::fits(&write.ops, &tablet.range) {
            return Err(self.refuse(write, self.refusal(&tablet, Refusal::OutOfRange)));
        }
        let sealer = self.keys.sealer(&write.table)?;
        let memory = match self.admit(&tablet, &write) {
            Ok(memory) => memory,
            Err(error) => return Err(self.refuse(write, error)),
        };
        let delay = self.delay_of(&tablet, &write)?;
        self.note_writes(&tablet, &write.ops);
        if write.ops.len() > 1 && write.table.shape == Shape::Rows {
            tablet.load.note_batches(&write.ops, write.calls as usize);
        }
        let CheckedWrite { table: _, ops, level, token, deadline, calls, checked } = write;
        Ok(Place::Here(PlacedWrite {
            tablet,
            ops,
            level,
            token,
            deadline,
            memory,
            sealer,
            delay,
            until: None,
            patience: if calls > 1 { Patience::Fails } else { Patience::Waits },
            checked,
        }))
    }

    /// Counts the operations of a write for reports of busy tablets and keys.
    pub(crate) fn note_writes(&self, tablet: &TabletHandle, ops: &[Op]) {
        for op in ops {
            let (key, bytes) = match &op.action {
                Action::Set { key, value, .. } => (key, key.len() + value.len()),
                Action::Delete { key, .. } | Action::Room { key, .. } => (key, key.len()),
                Action::Add { key, .. } => (key, key.len() + size_of::<i64>()),
                Action::DeleteRange { from, .. } => (from, from.len()),
                // A lane, not a row: its messages have keys that rise.
                Action::Append { route, value, .. } => (route, route.len() + value.len()),
            };
            self.heat.note(tablet, key, Counts::write(bytes));
        }
    }

    /// Steps 3 and 4: runs a write to its end.
    ///
    /// # Errors
    /// As the API says of `Write`; nothing was written.
    pub async fn run_write(&self, mut write: PlacedWrite) -> Result<v1::WriteResponse, ApiError> {
        if let Some(delay) = write.delay.take() {
            Box::pin(delay.pass()).await;
        }
        let (began, mut read) = (Instant::now(), Duration::ZERO);
        let answer = self.sequence(&write, &mut read).await;
        let PlacedWrite { tablet, token, memory, .. } = write;
        self.answer_write(&SubmittedWrite { tablet, token, began, read, _memory: memory }, answer)
    }

    /// Runs a write of the server itself, at a tablet that it leads.
    ///
    /// # Errors
    /// As [`Self::run_write`]; `UNAVAILABLE` if it is not known that the write took effect.
    pub async fn write_own(
        &self,
        tablet: &Arc<TabletHandle>,
        table: &TableInfo,
        actions: Vec<Action>,
    ) -> Result<(), ApiError> {
        let ops = actions.into_iter().map(|action| Op { condition: None, action }).collect();
        let write = PlacedWrite {
            sealer: self.keys.sealer(table)?,
            ..PlacedWrite::own(self, Arc::clone(tablet), ops)
        };
        if self.run_write(write).await?.outcome() == v1::WriteOutcome::Committed {
            return Ok(());
        }
        let hint = "it is not known whether a write of the server took effect: the server retries it later";
        Err(ApiError::new(Reason::Unavailable, hint))
    }

    /// Asks the sequencer, and reads again as often as it finds the evidence too old. Adds up how long it
    /// `read`.
    async fn sequence(&self, write: &PlacedWrite, read: &mut Duration) -> Result<Answer, ApiError> {
        let PlacedWrite {
            tablet,
            ops,
            level,
            token,
            deadline,
            memory: _,
            sealer,
            delay: _,
            until,
            patience,
            checked: _,
        } = write;
        let patience = patience.since(self.clock.tick());
        loop {
            let began = Instant::now();
            let evidence = Evidence { until: *until, ..self.evidence_anywhere(tablet, ops).await? };
            *read += began.elapsed();
            let (ops, sealer) = (ops.clone(), sealer.clone());
            let ask = Ask::Write { ops, level: *level, token: Some(*token), evidence, sealer, patience };
            match self.ask(tablet.id, ask, *deadline).await? {
                Answer::Refused(Refusal::Rejected(Reject::ReadAgain)) if self.clock.tick() < *deadline => {}
                answer => return Ok(answer),
            }
        }
    }

    /// Step 4: counts a write that has its answer, and says it in words of the wire.
    ///
    /// # Errors
    /// When the write was refused; nothing was written.
    pub fn answer_write(
        &self,
        write: &SubmittedWrite,
        answer: Result<Answer, ApiError>,
    ) -> Result<v1::WriteResponse, ApiError> {
        let response = answer.and_then(|answer| self.write_response(&write.tablet, answer, write.token));
        let ended = response.as_ref().map(|response| response.ts).map_err(|error| error.reason);
        self.note_write_ended(&write.tablet, (write.began, write.read), ended);
        response
    }

    /// Tells the metrics and the slow log of a write: when it began, how long it read, and its timestamp or failure.
    pub fn note_write_ended(
        &self,
        tablet: &TabletHandle,
        (began, read): (Instant, Duration),
        ended: Result<u64, Reason>,
    ) {
        let took = began.elapsed();
        self.meters.write_ended(took, ended.err());
        self.heat.history.note_write(took);
        if self.slow.is_slow(took) {
            self.tell_slow_write(tablet, (began, read), took, ended.unwrap_or(0));
        }
    }

    /// What the core said of a write, for the wire.
    pub(super) fn write_response(
        &self,
        tablet: &TabletHandle,
        answer: Answer,
        token: Token,
    ) -> Result<v1::WriteResponse, ApiError> {
        match answer {
            Answer::Committed(mut committed) => {
                if !self.keys.open_results(&mut committed.results)
                    && let Some(table) = self.routes.look().table_of(tablet.table)
                {
                    self.keys.check(table)?;
                }
                let session = v1::SessionToken {
                    lineage: tablet.ancestry.lineage.0,
                    epoch: committed.pos.epoch.0,
                    seq: committed.pos.seq.0,
                    ts: committed.ts.0,
                };
                let response = convert::committed_to_wire(committed, Some(token));
                Ok(v1::WriteResponse { session: Some(session), tablet_id: tablet.id.0, ..response })
            }
            Answer::Reverted => Ok(undecided(v1::WriteOutcome::Reverted, token)),
            Answer::Unknown | Answer::Reached | Answer::Transaction(_) => {
                Ok(undecided(v1::WriteOutcome::Unknown, token))
            }
            Answer::Refused(refusal) => Err(self.refusal(tablet, refusal)),
        }
    }

    /// Tells how a write ended, fencing its token when it was never seen.
    ///
    /// # Errors
    /// As the API says of `GetOutcome`.
    pub async fn outcome(&self, request: &v1::GetOutcomeRequest) -> Result<v1::GetOutcomeResponse, ApiError> {
        let hint = "give the token that the write returned";
        let token =
            convert::token(request.token.as_ref())?.ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?;
        // The key of a range delete is empty if it begins with the table.
        if !request.key.is_empty() {
            op::check_key(&request.key)?;
        }
        let table = self.table(&request.table)?;
        if table.is_replayed() {
            return Err(Rejection::Standby.into());
        }
        self.check_not_replayed(&table, token)?;
        if table.shape.is_crdt() {
            return self.outcome_alone(&table, &request.key, token);
        }
        let tablet = self.locate(&table, &request.key)?;
        let answer = self.ask(tablet.id, Ask::GetOutcome { token }, self.deadline(0)).await?;
        let response = self.write_response(&tablet, answer, token)?;
        Ok(v1::GetOutcomeResponse {
            outcome: response.outcome,
            ts: response.ts,
            epoch: response.epoch,
            seq: response.seq,
            results: response.results,
        })
    }
}

impl CheckedWrite {
    /// A write of the server itself, at the level of its table. No schema applies to it.
    pub fn own(node: &Node, table: Arc<TableInfo>, ops: Vec<Op>) -> Self {
        let (level, token, deadline) = (table.ack, node.tokens.make(&node.clock), node.deadline(0));
        Self { table, ops, level, token, deadline, calls: 1, checked: Checked::default() }
    }
}

impl PlacedWrite {
    /// A write of the server itself, which neither waits for copies nor passes admission. It needs a sealer if it writes
    /// values of an encrypted table.
    pub fn own(node: &Node, tablet: Arc<TabletHandle>, ops: Vec<Op>) -> Self {
        Self {
            tablet,
            ops,
            level: AckLevel::Leader,
            token: node.tokens.make(&node.clock),
            deadline: node.deadline(0),
            memory: None,
            sealer: None,
            delay: None,
            until: None,
            patience: Patience::Waits,
            checked: Checked::default(),
        }
    }

    /// Step 3 of a write that needs no evidence: what goes to the sequencer, and what stays here
    /// until `reply` brings the answer.
    #[must_use]
    pub fn into_request(self, reply: Reply) -> (Request, SubmittedWrite) {
        let Self { tablet, ops, level, token, deadline, memory, sealer, delay: _, until, patience, checked } =
            self;
        let ask = Ask::Write {
            ops,
            level,
            token: Some(token),
            evidence: Evidence { until, ..Evidence::default() },
            sealer,
            patience,
        };
        let request = Request { tablet: tablet.id, ask, deadline, reply, checked };
        let (began, read) = (Instant::now(), Duration::ZERO);
        (request, SubmittedWrite { tablet, token, began, read, _memory: memory })
    }
}

/// For how many calls a write stands. Each of them has an operation.
pub fn calls_in(request: &v1::WriteRequest) -> u32 {
    request.calls.min(u32::try_from(request.ops.len()).unwrap_or(u32::MAX)).max(1)
}

/// A log takes messages only, a series table points only, and nothing else takes them.
fn check_shape(ops: &[v1::WriteOp], table: &TableInfo) -> Result<(), ApiError> {
    let is_append = |op: &v1::WriteOp| matches!(op.op, Some(v1::write_op::Op::Append(_)));
    let is_points = |op: &v1::WriteOp| matches!(op.op, Some(v1::write_op::Op::Points(_)));
    let fits = match table.shape {
        Shape::Rows | Shape::Crdt { .. } => !ops.iter().any(|op| is_append(op) || is_points(op)),
        Shape::Log { .. } => ops.iter().all(is_append),
        Shape::Series { .. } => ops.iter().all(is_points),
        Shape::Dialect => false,
    };
    if fits { Ok(()) } else { Err(refusal::wrong_shape(table)) }
}

/// Gives rows the default time to live of their table.
///
/// # Errors
/// `WRONG_SHAPE` for a counter that cannot expire.
pub fn set_ttls(ops: &mut [Op], table: &TableInfo) -> Result<(), ApiError> {
    for Op { action, .. } in ops {
        action.default_ttl(table.ttl_ms.filter(|_| !table.definitions.hides(action.route_key())));
        if table.shape.is_crdt() && matches!(action, Action::Add { ttl_ms: Some(_), .. }) {
            let hint = "the counters of a crdt table cannot expire: leave the TTL out, or use a table with the shape rows";
            return Err(ApiError::new(Reason::WrongShape, hint));
        }
    }
    Ok(())
}

/// Each of the `calls` in a write stays within one row group, wherever tablets lie now.
fn check_groups(ops: &[Op], calls: u32, table: &TableInfo) -> Result<(), ApiError> {
    if ops.len() == 1 || table.definitions.groups().is_none_or(|groups| groups.runs_in(ops) <= calls as usize)
    {
        return Ok(());
    }
    Err(ebla_proto::definition::spans_groups(&table.table.name))
}

/// Only dialects write large rows.
#[inline]
pub fn check_not_large(ops: &[Op]) -> Result<(), ApiError> {
    // An empty range delete begins at such a key.
    let mut rows = ops.iter().filter(|op| !matches!(op.action, Action::DeleteRange { .. }));
    if rows.any(|op| ebla_kernel::key::is_large(op.action.route_key())) {
        let hint = r"keys that end with \xffebla.large\xff are reserved: use another key";
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    Ok(())
}

/// Checks that clients may write a table.
#[inline]
pub fn check_writable(table: &TableInfo) -> Result<(), ApiError> {
    super::check_no_mirror(table)?;
    let Some(hint) = table.definitions.read_only() else { return Ok(()) };
    Err(ApiError::new(Reason::ReadOnly, String::from_utf8_lossy(hint)))
}

/// Checks that a table can reach a level.
pub fn check_level(level: AckLevel, table: &TableInfo) -> Result<AckLevel, ApiError> {
    table.shape.check_ack(level).map_err(|bad| ApiError::new(Reason::BadRequest, bad.to_string()))?;
    let AckLevel::Copies(copies) = level else { return Ok(level) };
    let copies = u32::from(copies);
    let least = if table.shape.is_crdt() { 2 } else { table.min_in_sync };
    if copies > table.replicas || copies < least {
        let fitting = if least <= table.replicas {
            format!("give {least} to {}", table.replicas)
        } else {
            "it has one copy of each row, give local".to_owned()
        };
        let hint = format!("ack copies={copies} does not fit table {:?}: {fitting}", table.table.name);
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    Ok(level)
}

/// A token from the future would outlive the window in which retries are recognised.
pub fn check_token(token: Token, node: &Node) -> Result<Token, ApiError> {
    let ahead_ms = node.clock.token_ahead_ms(token.issued_ms);
    if ahead_ms > TOKEN_CLOCK_SLACK_MS {
        let hint = format!("the token was issued {ahead_ms} ms in the future: set the client's clock");
        return Err(ApiError::new(Reason::BadRequest, hint).with("now_ms", node.time_alone().ms()));
    }
    Ok(token)
}

/// The answer to a write that is committed, reverted or unknown, without anything else.
pub fn undecided(outcome: v1::WriteOutcome, token: Token) -> v1::WriteResponse {
    v1::WriteResponse {
        outcome: outcome as i32,
        token: Some(convert::token_to_wire(token)),
        ..v1::WriteResponse::default()
    }
}
