//! Writes: batches, their options, and tries under one token until the outcome is known.
//!
//! Once a write has left, it may run even if no answer comes. From then on a try only ever
//! ends as an outcome: an answer to a later try under the same token, what `GetOutcome` says
//! (it fences the token, so that it is final), or [`Outcome::Unknown`].
//!
//! A batch whose rows lie in several tablets continues as a commit, under the same token.
//!
//! Where every copy takes writes, a set or delete is repeated at any of them. An add is repeated only where
//! it may have run, because another copy would count it again.

use super::found::ConditionalRows;
use super::outcome::{Committed, Outcome, Ticket};
use super::session::SessionToken;
use crate::client::{Client, Internal};
use crate::connections::{
    BatchPart, Call, Deadline, EncodedWrite, Failure, Scope, WriteCall, expect_write, stream_commit,
    ticket_key,
};
use crate::error::Error;
use crate::limits::COPY_SILENCE_MAX;
use crate::retries::{TableKey, Tries, Unanswered, refuse_in_dry_run};
use bytes::Bytes;
use ebla_kernel::client_lease::LeaseId;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{AckLevel, Action, Cause, Condition, Op, Token, check_batch};
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_proto::clock::whole_ms;
use ebla_proto::definition::spans_groups;
use ebla_proto::error::Reason;
use ebla_proto::{convert, v1};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// Operations that take effect together or not at all.
///
/// ```no_run
/// use ebla_client::{Action, Batch, Bytes, Cause, Client, Condition, Error, Reason, WriteOptions};
///
/// /// Takes the place `to` if nobody has it, and gives up `from`, which must still be ours.
/// async fn change_places(client: &Client, from: &str, to: &str, who: &str) -> Result<bool, Error> {
///     let key = |name: &str| Bytes::copy_from_slice(name.as_bytes());
///     let take = Action::Set { key: key(to), value: key(who), ttl_ms: None };
///     let give_up = Action::Delete { key: key(from), cause: Cause::Deleted };
///     let batch = Batch::new()
///         .op(Some(Condition::Absent), take)
///         .op(Some(Condition::ValueIs(key(who))), give_up);
///     match client.write("places", batch, WriteOptions::default()).await {
///         Ok(outcome) => outcome.committed().map(|_| true),
///         Err(error) if error.reason() == Reason::ConditionFailed => Ok(false),
///         Err(error) => Err(error),
///     }
/// }
/// ```
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Batch {
    pub(crate) ops: Vec<Op>,
    id: Option<BatchId>,
    lease: Option<LeaseId>,
}

/// How its caller has named a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BatchId {
    Token(Token),
    Undated(u128),
}

impl BatchId {
    fn token(self) -> Option<Token> {
        match self {
            Self::Token(token) => Some(token),
            Self::Undated(_) => None,
        }
    }
}

impl Batch {
    /// A batch without operations.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds any operation.
    #[must_use]
    pub fn op(mut self, condition: Option<Condition>, action: Action) -> Self {
        self.ops.push(Op { condition, action: action.normalized() });
        self
    }

    /// Sets a row.
    #[must_use]
    pub fn set(self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.op(None, Action::Set { key: key.into(), value: value.into(), ttl_ms: None })
    }

    /// Sets a row that reads as deleted when `ttl` has passed; counted in whole milliseconds,
    /// at least one.
    #[must_use]
    pub fn set_with_ttl(self, key: impl Into<Bytes>, value: impl Into<Bytes>, ttl: Duration) -> Self {
        let ttl_ms = whole_ms(ttl).max(1);
        self.op(None, Action::Set { key: key.into(), value: value.into(), ttl_ms: Some(ttl_ms) })
    }

    /// Deletes a row; no error when there is none.
    #[must_use]
    pub fn delete(self, key: impl Into<Bytes>) -> Self {
        self.op(None, Action::Delete { key: key.into(), cause: Cause::Deleted })
    }

    /// Adds to a counter; a missing row counts as 0.
    #[must_use]
    pub fn add(self, key: impl Into<Bytes>, delta: i64) -> Self {
        self.op(None, Action::Add { key: key.into(), delta, ttl_ms: None })
    }

    /// Adds to a counter. If that creates the counter, it expires when `ttl` has passed. Later adds do not extend it.
    #[must_use]
    pub fn add_with_ttl(self, key: impl Into<Bytes>, delta: i64, ttl: Duration) -> Self {
        self.op(None, Action::Add { key: key.into(), delta, ttl_ms: Some(whole_ms(ttl).max(1)) })
    }

    /// Gives the write a token that the caller has chosen. Target again with the same token, also by another client, the
    /// write takes effect once, and the answer is that of the first time. Servers remember a token for five minutes
    /// after its `issued_ms`. Then the write fails with `TOKEN_TOO_OLD`.
    #[must_use]
    pub fn token(self, token: Token) -> Self {
        Self { id: Some(BatchId::Token(token)), ..self }
    }

    /// Names the write, for callers who do not know when it was tried first. Target again within a minute with the same
    /// name, it takes effect once. A table with the shape `crdt` refuses that, because its rows need the time.
    #[must_use]
    pub fn name(self, name: u128) -> Self {
        Self { id: Some(BatchId::Undated(name)), ..self }
    }

    /// Attaches the rows that it sets to a [lease](Client::lease). They are deleted when the lease ends, unless they were written
    /// again. The batch may only set rows without a time to live, and delete rows.
    #[must_use]
    pub fn lease(self, lease: LeaseId) -> Self {
        Self { lease: Some(lease), ..self }
    }

    /// Refuses a token, a name or a lease where the batch is not one write.
    pub(crate) fn check_unnamed(&self) -> Result<(), Error> {
        if self.lease.is_some() {
            return Err(Error::new(
                Reason::BadRequest,
                "only `write` takes a batch with a lease: write it separately",
            ));
        }
        let hint = "only `write` takes a batch with a token or a name: leave it out, or give the transaction the token";
        self.id.map_or(Ok(()), |_| Err(Error::new(Reason::BadRequest, hint)))
    }

    /// How many operations there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }
}

/// How a write is to be acknowledged.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct WriteOptions {
    /// The level to wait for; the table's own when none.
    pub ack: Option<AckLevel>,
}

/// How one try of a write ended without an outcome.
enum NoOutcome {
    /// It has certainly not run and will not.
    Refused(Error),
    /// It may have run.
    Lost(Error),
}

/// Who has chosen the token of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TokenOwner {
    /// It may choose another token for a write that has never run.
    Client,
    /// It sends the write again under the same token.
    Caller,
}

/// A write that the servers are asked for, until its outcome is known.
struct PendingWrite {
    write: Arc<EncodedWrite>,
    ticket: Ticket,
    /// Whether it may become part of a batch with writes of others.
    may_join: bool,
    /// Whether it may do so in this try.
    is_joining: bool,
    /// Its place in the batch that its token names, if that is one with writes of others.
    part: Option<BatchPart>,
    /// The refusal that has made a commit of it.
    spans_tablets: Option<Box<Error>>,
}

impl PendingWrite {
    fn new(write: EncodedWrite, ticket: Ticket, owner: TokenOwner) -> Self {
        let may_join = owner == TokenOwner::Client && write.is_plain;
        Self { write: Arc::new(write), ticket, may_join, is_joining: false, part: None, spans_tablets: None }
    }

    /// The next try. `tablet_id` is known if the leader alone takes the write.
    fn call(&mut self, tablet_id: Option<u64>, timeout_ms: u64) -> Call {
        if self.write.scope == Scope::Transaction {
            return Call::commit(&self.write, self.ticket.token, timeout_ms);
        }
        let joins_at = tablet_id.filter(|_| self.may_join);
        self.is_joining = joins_at.is_some();
        if self.is_joining && !self.write.fate.is_open() {
            // An earlier try may still wait in a pipe.
            self.write = Arc::new(self.write.for_another_try());
        }
        let (write, token) = (Arc::clone(&self.write), self.ticket.token);
        Call::Write(WriteCall { write, token, timeout_ms, joins_at, others: Vec::new() })
    }

    /// After a try: whether the write became part of a batch, and goes by its token. It does so once.
    ///
    /// Its next try must wait until it has left the batch, or knows that the batch has run. Otherwise it could run alone
    /// under the token of all.
    fn has_joined(&mut self) -> bool {
        if !std::mem::take(&mut self.is_joining) {
            return false;
        }
        let Some(part) = self.write.fate.part() else { return false };
        (self.part, self.may_join, self.ticket.token) = (Some(part), false, part.token);
        true
    }

    /// Continues alone, under a new token: the batch never ran and never will, and others may still ask for it.
    fn leave_batch(&mut self, token: Token) {
        (self.part, self.ticket.token) = (None, token);
    }

    /// Continues as a commit if only constraints or the ends of tablets were in its way. In a table without
    /// transactions, that first refusal stands.
    fn fall_back(&mut self, refusal: Error, shape: Shape) -> Result<(), Error> {
        if refusal.reason() == Reason::WrongShape {
            return Err(self.spans_tablets.take().map_or(refusal, |first| *first));
        }
        let is_split = self.write.scope == Scope::Table && shape == Shape::Rows && refusal.spans_tablets();
        if !is_split
            && (refusal.reason() != Reason::NeedsTransaction || self.write.scope == Scope::Transaction)
        {
            return Err(refusal);
        }
        (self.write, self.spans_tablets) = (Arc::new(self.write.to_commit()), Some(Box::new(refusal)));
        Ok(())
    }

    /// With it, its caller asks for the outcome.
    fn ticket(&self) -> Ticket {
        let mut ticket = self.ticket.clone();
        if let Some(part) = self.part {
            ticket.key = ticket_key(&ticket.key, part.first);
        }
        ticket
    }

    /// What an outcome says of this write.
    fn own(&self, outcome: Outcome) -> Outcome {
        match (outcome, self.part) {
            (Outcome::Committed(mut committed), Some(part)) => {
                committed.place = part.first;
                // None of its operations is a counter.
                committed.counters = vec![None; self.write.count];
                Outcome::Committed(committed)
            }
            (Outcome::Unknown(_), Some(_)) => Outcome::Unknown(self.ticket()),
            (outcome, _) => outcome,
        }
    }
}

impl Client {
    /// Writes a batch. It is atomic: over several tablets it becomes a transaction, which costs more than
    /// [`Self::write_split`]. A delete range that is alone deletes the rows of the tablet in which it
    /// begins; see [`Self::delete_range`].
    ///
    /// # Errors
    /// A definite error: nothing was written. What may have been written is an outcome. `BATCH_SPANS_TABLETS`
    /// for several row groups, and for several tablets of a table without transactions.
    pub async fn write(&self, table: &str, batch: Batch, options: WriteOptions) -> Result<Outcome, Error> {
        let conditional = ConditionalRows::of_batch(table, &batch.ops);
        let written = match batch.id {
            _ if batch.lease.is_some() => Box::pin(self.write_leased(table, batch, options)).await,
            Some(BatchId::Undated(name)) => {
                Box::pin(self.write_undated(table, batch.ops, options, name)).await
            }
            id => self.write_ops(table, batch.ops, options, id.and_then(BatchId::token), Scope::Table).await,
        };
        conditional.explain(self, written).await
    }

    /// Writes a batch that has a [lease](Batch::lease). That takes a commit.
    async fn write_leased(&self, table: &str, batch: Batch, options: WriteOptions) -> Result<Outcome, Error> {
        check_batch(&batch.ops)?;
        let key = convert::route_key(&batch.ops).clone();
        let ops = batch.ops.into_iter().map(convert::op_to_wire).collect();
        let request = v1::CommitRequest {
            parts: vec![v1::CommitPart { table: table.to_owned(), ops, ..Default::default() }],
            ack: options.ack.map(convert::ack_to_wire),
            lease: batch.lease.map(|lease| lease.to_string()).unwrap_or_default(),
            ..Default::default()
        };
        let commit = |token, owner| {
            let ticket = Ticket { token, table: table.to_owned(), key: key.clone() };
            self.write_until_known(EncodedWrite::commit(request), ticket, owner)
        };
        match batch.id {
            None => commit(self.shared.new_token(), TokenOwner::Client).await,
            Some(BatchId::Token(token)) => commit(token, TokenOwner::Caller).await,
            Some(BatchId::Undated(name)) => {
                self.once_under(name, TableKey { table, key: &key }, |token| {
                    commit(token, TokenOwner::Caller)
                })
                .await
            }
        }
    }

    /// Writes a batch that has a [name](Batch::name).
    async fn write_undated(
        &self,
        table: &str,
        ops: Vec<Op>,
        options: WriteOptions,
        name: u128,
    ) -> Result<Outcome, Error> {
        check_batch(&ops)?;
        if self.shape(table).await?.is_crdt() {
            let hint = "a write to a crdt table needs an id that holds the time of its first attempt: a \
                        UUID of version 7";
            return Err(Error::new(Reason::BadRequest, hint));
        }
        let key = &convert::route_key(&ops).clone();
        let write = |token| self.write_ops(table, ops, options, Some(token), Scope::Table);
        self.once_under(name, TableKey { table, key }, write).await
    }

    /// Checks and encodes a write, and sends it under its caller's `token`, or else under a new one.
    pub(crate) async fn write_ops(
        &self,
        table: &str,
        ops: Vec<Op>,
        options: WriteOptions,
        token: Option<Token>,
        scope: Scope,
    ) -> Result<Outcome, Error> {
        check_batch(&ops)?;
        if ops.iter().any(|op| matches!(op.action, Action::Add { ttl_ms: Some(_), .. })) {
            Box::pin(Internal(self).require_version_6("counters with a time to live")).await?;
        }
        if ops.len() > 1 {
            // A server cannot tell exactly once other writes have joined this one.
            let groups = self.routes().groups(table).unwrap_or_default();
            if RowGroups::decode(&groups).is_some_and(|groups| groups.runs_in(&ops) > 1) {
                return Err(Error::from_api(spans_groups(table)));
            }
        }
        let owner = if token.is_some() { TokenOwner::Caller } else { TokenOwner::Client };
        let token = token.unwrap_or_else(|| self.shared.new_token());
        let ticket = Ticket { token, table: table.to_owned(), key: convert::route_key(&ops).clone() };
        let mut write = EncodedWrite::new(table, options.ack, ops.into_iter().map(convert::op_to_wire))?;
        write.scope = scope;
        self.write_until_known(write, ticket, owner).await
    }

    pub(crate) async fn write_until_known(
        &self,
        write: EncodedWrite,
        ticket: Ticket,
        owner: TokenOwner,
    ) -> Result<Outcome, Error> {
        refuse_in_dry_run()?;
        let deadline = Deadline::after(self.timeout);
        let has_adds = write.has_adds;
        // A copy that waits for others is silent meanwhile.
        let waits = has_adds || write.waits_for_copies == Some(true);
        let mut tries = Tries::starting(deadline, Some(if waits { self.timeout } else { COPY_SILENCE_MAX }));
        let mut pending = PendingWrite::new(write, ticket, owner);
        let (mut may_have_run, mut is_reissued) = (false, false);
        loop {
            let answer = self.write_once(&mut pending, &mut tries).await;
            let has_joined = pending.has_joined();
            let error = match answer {
                Ok(response) => return Ok(pending.own(outcome(response, &pending.ticket)?)),
                Err(NoOutcome::Refused(error)) if has_joined => {
                    pending.leave_batch(self.shared.new_token());
                    if !error.is_worth_a_retry() || error.reason() == Reason::RateLimited {
                        // The reason may lie in the rows of others, or in their number.
                        continue;
                    }
                    error
                }
                Err(NoOutcome::Refused(error))
                    if !may_have_run
                        && owner == TokenOwner::Client
                        && (!is_reissued || error.reason() == Reason::TokenTooOld)
                        && self.shared.learns_time(&error) =>
                {
                    // Nothing ever ran under that token.
                    pending.ticket.token = self.shared.new_token();
                    if !std::mem::replace(&mut is_reissued, true) {
                        continue;
                    }
                    // A leader whose log has lost its beginning knows no token of the last seconds: later ones pass.
                    error
                }
                Err(NoOutcome::Refused(error)) if error.is_worth_a_retry() => error,
                Err(NoOutcome::Refused(error)) if deadline.waits_for_copies(&error) => error,
                Err(NoOutcome::Refused(error)) => {
                    let Err(error) = pending.fall_back(error, self.known_shape(&pending.ticket.table)) else {
                        continue;
                    };
                    if !may_have_run {
                        return Err(error);
                    }
                    let settled = Box::pin(self.settle(&pending.ticket(), error, deadline)).await;
                    return settled.map(|outcome| pending.own(outcome));
                }
                // A commit without operations changes nothing.
                Err(NoOutcome::Lost(error)) if pending.write.count == 0 => error,
                Err(NoOutcome::Lost(error)) => {
                    (may_have_run, pending.may_join) = (true, false);
                    if has_adds {
                        tries.bind();
                    }
                    error
                }
            };
            if !Box::pin(tries.again(self, &pending.ticket.table, &error)).await {
                if may_have_run {
                    return Ok(Outcome::Unknown(pending.ticket()));
                }
                return Err(Error::timed_out("the write", self.timeout, Some(&error)));
            }
            if has_joined && may_have_run {
                let Some(has_run) = Box::pin(self.settle_batch(&mut pending, &mut tries)).await else {
                    return Ok(Outcome::Unknown(pending.ticket()));
                };
                may_have_run = has_run;
            }
        }
    }

    /// Asks whether a batch has run whose answer was lost. If it has not, it never will, and the write continues
    /// alone. None if no server tells in time.
    fn settle_batch<'a>(
        &'a self,
        pending: &'a mut PendingWrite,
        tries: &'a mut Tries,
    ) -> BoxFuture<'a, Option<bool>> {
        Box::pin(async move {
            let batch = pending.ticket();
            loop {
                match self.with_timeout(tries.deadline.left()).outcome(&batch).await {
                    // Nothing runs again under that token: the next try waits for the level, and gets the place.
                    Ok(Outcome::Committed(_)) => return Some(true),
                    Ok(Outcome::Reverted) => {
                        pending.leave_batch(self.shared.new_token());
                        return Some(false);
                    }
                    Ok(Outcome::Unknown(_)) => {}
                    Err(_) => return None,
                }
                if !tries.again(self, &batch.table, &undecided()).await {
                    return None;
                }
            }
        })
    }

    /// One try: to the leader and back.
    async fn write_once(
        &self,
        pending: &mut PendingWrite,
        tries: &mut Tries,
    ) -> Result<v1::CommitResponse, NoOutcome> {
        let (deadline, ticket) = (tries.deadline, &pending.ticket);
        let Some(target) = self.target_in_time(&ticket.table, &ticket.key, tries).await else {
            return Err(NoOutcome::Refused(Error::new(Reason::TimedOut, "found no route in time")));
        };
        let mut target = target.map_err(NoOutcome::Refused)?;
        if target.silence.is_some()
            && pending.write.waits_for_copies.is_none()
            && self.waits_for_copies(&ticket.table)
        {
            target.silence = Some(self.timeout);
        }
        let call =
            pending.call(target.tablet_id, whole_ms(deadline.at.saturating_duration_since(target.at)).max(1));
        let row = TableKey { table: &pending.ticket.table, key: &pending.ticket.key };
        let result = if let (Call::Commit(head), Some(chunks)) = (&call, &pending.write.chunks) {
            let mut streamed =
                Box::pin(stream_commit(self.channels(), &target.address, head, chunks.clone()));
            Box::pin(self.while_leading(row, &target, deadline, streamed.as_mut())).await
        } else {
            self.on_pipe(row, &target, deadline, call).await
        };
        let answer = match result {
            Ok(Ok(answer)) => answer,
            Ok(Err(Failure::NotSent(error))) => return Err(NoOutcome::Refused(error)),
            Ok(Err(Failure::Lost(error))) | Err(Unanswered::Moved(error)) => {
                return Err(NoOutcome::Lost(error));
            }
            Err(Unanswered::TimedOut) => {
                return Err(NoOutcome::Lost(Error::new(Reason::TimedOut, "no answer came in time")));
            }
        };
        match expect_write(answer) {
            // Not decided there: the same token elsewhere, or later, settles it.
            Ok(v1::CommitResponse { write: Some(write), .. })
                if write.outcome == v1::WriteOutcome::Unknown as i32 =>
            {
                Err(NoOutcome::Lost(undecided()))
            }
            Ok(response) => Ok(response),
            Err(error) if error.reason() == Reason::TimedOut => Err(NoOutcome::Lost(error)),
            Err(error) => Err(NoOutcome::Refused(error)),
        }
    }

    /// Whether the copy that takes a write of `table` is silent until others have it, too.
    fn waits_for_copies(&self, table: &str) -> bool {
        let level = self.routes().spec(table).and_then(|spec| spec.ack);
        level.is_some_and(|level| level.kind == v1::AckKind::Copies as i32)
    }

    /// A later try was refused while an earlier one may have run: asks for the truth.
    fn settle<'a>(
        &'a self,
        ticket: &'a Ticket,
        refusal: Error,
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<Outcome, Error>> {
        Box::pin(async move {
            match self.with_timeout(deadline.left()).outcome(ticket).await {
                Ok(Outcome::Reverted) => Err(refusal),
                Ok(known @ (Outcome::Committed(_) | Outcome::Unknown(_))) => Ok(known),
                Err(_) => Ok(Outcome::Unknown(ticket.clone())),
            }
        })
    }

    /// Sets a row.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn set(
        &self,
        table: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Outcome, Error> {
        self.write(table, Batch::new().set(key, value), WriteOptions::default()).await
    }

    /// Sets a row that is not there yet.
    ///
    /// # Errors
    /// As [`Self::write`]; `CONDITION_FAILED` when it is there.
    pub async fn insert_if_absent(
        &self,
        table: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Outcome, Error> {
        let action = Action::Set { key: key.into(), value: value.into(), ttl_ms: None };
        self.write(table, Batch::new().op(Some(Condition::Absent), action), WriteOptions::default()).await
    }

    /// Sets a row whose newest version still has the timestamp `expected`.
    ///
    /// # Errors
    /// As [`Self::write`]; `CONDITION_FAILED` when it has another or is not there.
    pub async fn compare_and_set(
        &self,
        table: &str,
        key: impl Into<Bytes>,
        expected: Hlc,
        value: impl Into<Bytes>,
    ) -> Result<Outcome, Error> {
        let action = Action::Set { key: key.into(), value: value.into(), ttl_ms: None };
        self.write(table, Batch::new().op(Some(Condition::TsIs(expected)), action), WriteOptions::default())
            .await
    }

    /// Deletes a row; no error when there is none.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn delete(&self, table: &str, key: impl Into<Bytes>) -> Result<Outcome, Error> {
        self.write(table, Batch::new().delete(key), WriteOptions::default()).await
    }

    /// Adds to a counter; its new value is in the outcome's `counters`.
    ///
    /// # Errors
    /// As [`Self::write`]; `NOT_A_COUNTER`, `COUNTER_OVERFLOW`.
    pub async fn add(&self, table: &str, key: impl Into<Bytes>, delta: i64) -> Result<Outcome, Error> {
        self.write(table, Batch::new().add(key, delta), WriteOptions::default()).await
    }
}

impl Internal<&Client> {
    /// A token for [`Batch::token`] that no other write has.
    #[must_use]
    pub fn new_token(self) -> Token {
        self.shared.new_token()
    }
}

fn undecided() -> Error {
    Error::new(Reason::Unavailable, "the server stopped before it reported the outcome")
}

fn outcome(response: v1::CommitResponse, ticket: &Ticket) -> Result<Outcome, Error> {
    let (response, sessions) = (response.write.unwrap_or_default(), response.sessions);
    Ok(match response.outcome() {
        v1::WriteOutcome::Committed => Outcome::Committed(Committed {
            ts: Hlc(response.ts),
            epoch: response.epoch,
            seq: response.seq,
            level: convert::ack(response.level.as_ref())
                .map_err(|error| Error::from_api(error).indefinite())?,
            tablet_id: response.tablet_id,
            counters: response.results.iter().map(|result| result.counter).collect(),
            session: response.session.map(SessionToken::from_wire),
            place: 0,
            sessions,
        }),
        v1::WriteOutcome::Reverted => Outcome::Reverted,
        v1::WriteOutcome::Unknown | v1::WriteOutcome::Unspecified => Outcome::Unknown(ticket.clone()),
    })
}
