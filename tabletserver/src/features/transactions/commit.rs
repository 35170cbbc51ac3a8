//! A client's commit: runs its coordinator, and puts the outcome into words of the wire.

use super::Transactions;
use super::attach::Attached;
use super::catalog::{Catalog, table_despite_mark};
use super::constraints::violation;
use super::message::{Answered, MapView};
use super::request::{self, FIRST_CHECK};
use super::rows::unread;
use crate::request::{Node, check_not_leased, check_token, stopping, undecided, widen_session};
use crate::tablet::routes::Routes;
use ebla_kernel::client_lease::LEASES_TABLE;
use ebla_kernel::definition::{LEASE, MARK};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Lineage, Pos, TableId, TabletId, Tick};
use ebla_kernel::limits::BATCH_OPS_MAX;
use ebla_kernel::meta::REDO_TABLES;
use ebla_kernel::op::{Committed, OpResult, Token};
use ebla_kernel::range::KeyRange;
use ebla_kernel::sequence::Reject;
use ebla_kernel::tablet::{Answer, Refusal};
use ebla_kernel::transaction::{
    Address, AttemptId, Call, Coordinator, Method, Owner, Part, Reply, Round, Step, Transaction,
};
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::{convert, v1};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::SemaphorePermit;

impl Node {
    /// Runs a client's commit. If the future is dropped, its rows stay locked until timeouts release them.
    ///
    /// # Errors
    /// As the API says of `Commit`; this call has written nothing.
    pub async fn commit(
        self: &Arc<Self>,
        caller: &Caller,
        request: v1::CommitRequest,
    ) -> Result<v1::CommitResponse, ApiError> {
        request::check_rights(caller, &request.parts)?;
        Transactions::of(self).commit(request, None).await
    }
}

impl Transactions {
    /// Runs a commit of the server itself.
    ///
    /// # Errors
    /// As [`Node::commit`].
    pub async fn commit_own(&self, request: v1::CommitRequest) -> Result<v1::CommitResponse, ApiError> {
        self.coordinate(request, false).await
    }

    /// A streamed commit has a `slot`, and leaves the share of the memory to the others.
    pub(super) async fn commit(
        &self,
        mut request: v1::CommitRequest,
        slot: Option<SemaphorePermit<'_>>,
    ) -> Result<v1::CommitResponse, ApiError> {
        // Only the server writes that table, so that no attachment names a row that its caller may not delete.
        if request.parts.iter().any(|part| part.table == LEASES_TABLE) {
            return Err(request::bad_request(
                "table ebla.leases belongs to the system: use a table of yours",
            ));
        }
        let (nowait, attached) = (request.nowait, Attached::to(&self.node, &mut request)?);
        let mut response = self.coordinate(request, slot.is_some()).await.map_err(|error| {
            if nowait && [MARK, LEASE].into_iter().any(|fact| error.metadata.contains_key(fact)) {
                ApiError { reason: Reason::Locked, ..error }
            } else {
                error
            }
        });
        if let Some(attached) = attached {
            response = attached.hide(response);
        }
        self.state.usage.count(&response);
        self.node.meters.count_refusal(response)
    }

    pub(super) async fn coordinate(
        &self,
        request: v1::CommitRequest,
        is_admitted: bool,
    ) -> Result<v1::CommitResponse, ApiError> {
        let (node, v1::CommitRequest { parts, token, ack, timeout_ms, owner, nowait, is_batch, lease: _ }) =
            (&self.node, request);
        request::check_available(node)?;
        let ids: Vec<_> =
            parts.iter().filter(|part| part.table_id != 0).map(|part| TableId(part.table_id)).collect();
        let ops = parts.iter().map(|part| part.ops.len()).sum();
        let mut catalog = Catalog::of(node);
        let marks = parts.iter().find_map(request::decision).map_or(Ok(()), |marks| catalog.decide(marks));
        let schemas = marks.clone().and_then(|()| request::check_schemas(&catalog, &parts));
        let (parts, level) = (request::parts(parts)?, convert::ack(ack.as_ref())?);
        let _buffered = (!is_admitted).then(|| self.state.usage.buffer(parts.values())).transpose()?;
        let given = convert::token(token.as_ref())?.map(|token| check_token(token, node)).transpose()?;
        let made = node.tokens.make(&node.clock);
        let owner = match &owner {
            Some(secret) => request::owner(Some(secret))?,
            None => Owner::coordinator((made.client as u64).wrapping_add(made.seq)),
        };
        // A map without the marks may also lack a draft.
        let home = home_of(node, &parts).map_err(|error| marks.err().unwrap_or(error))?;
        let (token, deadline) = (given.unwrap_or(made), node.deadline(timeout_ms));
        let routes = node.routes.now();
        if let Some((given, table)) = given.zip(home.as_ref().and_then(|home| routes.table_of(home.table))) {
            node.check_not_replayed(table, given)?;
        }
        let mut commit = Commit {
            transactions: self,
            routes: &routes,
            catalog: &catalog,
            token,
            deadline,
            written: Vec::new(),
            refused_by: TabletId(0),
        };
        let outcome = match schemas.and_then(|()| request::place(&catalog, parts, &ids, level)) {
            Ok(tables) => {
                // Only the right to write allows that.
                let may_break_locks = is_batch && tables.values().all(|part| part.checks.is_empty());
                let coordinator = |tables| {
                    let coordinator =
                        Coordinator::new(Transaction { token, owner, tables }, deadline).with_nowait(nowait);
                    if may_break_locks { coordinator.for_batch(node.clock.tick()) } else { coordinator }
                };
                commit.run_constrained(tables, coordinator).await
            }
            Err(error) => Err(error),
        };
        let mut answer = match (outcome, home) {
            // After these two, the caller sends the same token again.
            (Err(error), Some(home))
                if given.is_some() && !matches!(error.reason, Reason::Overloaded | Reason::Draining) =>
            {
                Box::pin(commit.earlier_try(home)).await?.ok_or(error)?
            }
            (outcome, _) => outcome?,
        };
        if let Answer::Committed(committed) = &mut answer
            && committed.results.len() >= BATCH_OPS_MAX.min(ops)
        {
            // The home logs the results of one batch, which may include entries of constraints.
            committed.results.resize(ops, OpResult::Done);
        }
        commit.response(answer)
    }
}

/// The first written key.
fn home_of(node: &Node, parts: &BTreeMap<String, Part>) -> Result<Option<Address>, ApiError> {
    let Some((name, part)) = parts.iter().find(|(_, part)| part.indexes.first() == Some(&0)) else {
        return Ok(None);
    };
    Ok(Some(Address { table: table_despite_mark(node, name)?.id, key: part.key() }))
}

/// A commit in progress.
struct Commit<'a> {
    transactions: &'a Transactions,
    /// The map whose constraints it keeps.
    routes: &'a Routes,
    catalog: &'a Catalog<'a>,
    token: Token,
    deadline: Tick,
    /// The prepares of the present attempt that have changes, and then the home's write.
    written: Vec<Written>,
    /// The last tablet that has refused a call.
    refused_by: TabletId,
}

/// Where a part stands in its log.
struct Written {
    table: TableId,
    span: KeyRange,
    tablet: TabletId,
    lineage: Lineage,
    pos: Pos,
}

impl Written {
    fn session(&self, ts: Hlc) -> v1::SessionToken {
        v1::SessionToken { lineage: self.lineage.0, epoch: self.pos.epoch.0, seq: self.pos.seq.0, ts: ts.0 }
    }
}

impl Commit<'_> {
    fn writes_redo_record(&self, parts: &BTreeMap<TableId, Part>, id: &[u8]) -> bool {
        let redo = REDO_TABLES.iter().filter_map(|name| parts.get(&self.routes.table(name)?.id));
        redo.flat_map(|part| &part.ops).any(|op| op.action.route_key().starts_with(id))
    }

    /// Runs it with what the constraints of its tables need, and again if an old row has changed meanwhile.
    async fn run_constrained(
        &mut self,
        parts: BTreeMap<TableId, Part>,
        coordinator: impl Fn(BTreeMap<TableId, Part>) -> Coordinator<ApiError>,
    ) -> Result<Answer, ApiError> {
        let (transactions, catalog, mut tables) = (self.transactions, self.catalog, Vec::new());
        for (id, _) in parts.iter().filter(|(_, part)| !part.ops.is_empty()) {
            let table = catalog.preview(*id).or(self.routes.table_of(*id)).ok_or_else(unread)?;
            check_not_leased(table, |mark| self.writes_redo_record(&parts, &mark.bytes))?;
            tables.extend(table.definitions.constraints().next().map(|_| &**table));
        }
        if tables.is_empty() {
            return self.run(&mut coordinator(parts)).await;
        }
        while transactions.node.clock.tick() < self.deadline {
            let derived =
                Box::pin(transactions.constrain(parts.clone(), (catalog, &tables), self.deadline)).await?;
            let answer = Box::pin(self.run(&mut coordinator(derived.parts))).await?;
            let Answer::Refused(Refusal::Rejected(Reject::ConditionFailed { op, .. })) = &answer else {
                return Ok(answer);
            };
            match derived.sources.get(op) {
                Some(Some((table, claim))) => return Err(violation(catalog, (table, claim))),
                Some(None) => {}
                None => return Ok(answer),
            }
        }
        Ok(Answer::Refused(Refusal::AttemptEnded))
    }

    async fn run(&mut self, coordinator: &mut Coordinator<ApiError>) -> Result<Answer, ApiError> {
        let (transactions, mut answers) = (self.transactions, Vec::new());
        loop {
            let now = transactions.node.clock.tick();
            let step = coordinator.step(now, &|table, key| transactions.tablet_end(table, key), answers);
            answers = match step {
                Step::Send(round) => self.send(round).await,
                Step::Pause(_) if transactions.node.stopping.load(Ordering::Relaxed) => {
                    return Err(stopping());
                }
                Step::Pause(until) => {
                    tokio::time::sleep(Duration::from_millis(until.ms_since(now))).await;
                    Vec::new()
                }
                // As an error, it makes the caller look for an earlier try, which may have met fewer tablets.
                Step::Done(Ok(Answer::Refused(refusal @ Refusal::TooManyParts))) => {
                    return Err(self.refusal(refusal));
                }
                Step::Done(outcome) => return outcome,
            };
        }
    }

    async fn send(&mut self, Round { calls, deadline, notices }: Round) -> Vec<Result<Answer, ApiError>> {
        let (transactions, map) =
            (self.transactions, MapView { version: self.routes.version, decides: self.catalog.decides });
        if !notices.is_empty() {
            // They abort the prepares.
            self.written.clear();
            transactions.deliver_notices(notices);
        }
        // Most rounds have one call, which needs no list of futures.
        let calls = match <[Call; 1]>::try_from(calls) {
            Ok([call]) => {
                let (table, span) = (call.to.table, written_span(&call));
                return vec![
                    transactions
                        .deliver(call, map, deadline)
                        .await
                        .map(|answered| self.note(table, span, answered)),
                ];
            }
            Err(calls) => calls,
        };
        let spans: Vec<_> = calls.iter().map(|call| (call.to.table, written_span(call))).collect();
        let answers = join_all(calls.into_iter().map(|call| transactions.deliver(call, map, deadline))).await;
        spans
            .into_iter()
            .zip(answers)
            .map(|((table, span), answered)| Ok(self.note(table, span, answered?)))
            .collect()
    }

    /// Keeps what the response needs of an answer.
    fn note(&mut self, table: TableId, span: Option<KeyRange>, answered: Answered) -> Answer {
        let Answered { answer, tablet, lineage } = answered;
        let mut write = |span: Option<KeyRange>, pos| {
            self.written.extend(span.map(|span| Written { table, span, tablet, lineage, pos }))
        };
        match &answer {
            Answer::Committed(committed) => write(span, committed.pos),
            Answer::Transaction(reply) => {
                if let Reply::Prepared(vote) = &**reply {
                    write(span, Pos::new(vote.prepare.epoch, vote.seq));
                }
            }
            Answer::Refused(_) => self.refused_by = tablet,
            Answer::Reverted | Answer::Unknown | Answer::Reached => {}
        }
        answer
    }

    /// The outcome of an earlier try, which may have passed the check that has refused this one. The end of an attempt
    /// looks the token up without fencing it.
    async fn earlier_try(&mut self, home: Address) -> Result<Option<Answer>, ApiError> {
        let attempt = AttemptId { ts: Hlc::MIN, epoch: Epoch(0), token: self.token, home: home.clone() };
        let calls = vec![Call { to: home, owner: Owner::default(), method: Method::End(attempt) }];
        let answer = self
            .send(Round { calls, deadline: self.deadline, notices: Vec::new() })
            .await
            .pop()
            .transpose()?;
        Ok(answer.filter(|answer| !matches!(answer, Answer::Transaction(_))))
    }

    fn response(&self, answer: Answer) -> Result<v1::CommitResponse, ApiError> {
        let write = match answer {
            Answer::Committed(committed) => return Ok(self.committed(committed)),
            Answer::Refused(refusal) => return Err(self.refusal(refusal)),
            Answer::Reverted => undecided(v1::WriteOutcome::Reverted, self.token),
            Answer::Unknown | Answer::Reached => undecided(v1::WriteOutcome::Unknown, self.token),
            Answer::Transaction(reply) => {
                let Reply::Valid(Hlc(ts)) = *reply else { return self.response(Answer::Unknown) };
                v1::WriteResponse { outcome: v1::WriteOutcome::Committed as i32, ts, ..Default::default() }
            }
        };
        Ok(v1::CommitResponse { write: Some(write), sessions: Vec::new() })
    }

    fn committed(&self, mut committed: Committed) -> v1::CommitResponse {
        let (node, ts, home) = (&self.transactions.node, committed.ts, self.written.last());
        // An error would deny the commit, so a counter is left out if its keys are missing here.
        node.keys.open_results(&mut committed.results);
        let write = v1::WriteResponse {
            session: home.map(|home| home.session(ts)),
            tablet_id: home.map_or(0, |home| home.tablet.0),
            ..convert::committed_to_wire(committed, Some(self.token))
        };
        let routes = node.routes.look();
        let session = |part: &Written| {
            let table = routes.table_of(part.table)?.table.name.clone();
            Some(v1::CommitSession {
                table,
                span: Some(convert::span_to_wire(&part.span)),
                session: Some(part.session(ts)),
            })
        };
        let write = match home.and_then(|home| routes.table_of(home.table)) {
            Some(table) => widen_session(write, table),
            None => write,
        };
        v1::CommitResponse { write: Some(write), sessions: self.written.iter().filter_map(session).collect() }
    }

    fn refusal(&self, refusal: Refusal) -> ApiError {
        if let Refusal::Rejected(Reject::ConditionFailed { op: index @ FIRST_CHECK.., actual }) = refusal {
            let check = index - FIRST_CHECK;
            let hint =
                format!("check {check} does not hold; nothing was written: read the rows and decide again");
            let error = ApiError::new(Reason::ConditionFailed, hint).with("check", check);
            return actual.into_iter().fold(error, |error, ts| error.with("actual_ts", ts.0));
        }
        // The coordinator has tried until its deadline, so the client gains nothing from another route.
        let is_late = matches!(
            refusal,
            Refusal::NotLeader | Refusal::Retired | Refusal::OutOfRange | Refusal::Rejected(Reject::TooLate)
        );
        self.transactions
            .node
            .refusal_of(self.refused_by, if is_late { Refusal::AttemptEnded } else { refusal })
    }
}

/// The keys that a call writes lie in this span. The outcome of an earlier try counts for the home key.
fn written_span(call: &Call) -> Option<KeyRange> {
    match call.method.part() {
        Some(part) => part.ops.iter().map(|op| op.action.span()).reduce(|hull, span| hull.hull(&span)),
        None => Some(KeyRange::only(&call.to.key)),
    }
}
