//! A coordinator's call at the leader of its key. A part gets the checks of every write, by this server's map.

use super::Transactions;
use super::catalog::check_shape;
use super::evidence::Reads;
use super::message::{Answered, MapView};
use crate::request::{CheckedWrite, check_not_leased, check_writable};
use crate::storage::store::memory_tables::Reserved;
use crate::storage::store::pins::PinKind;
use crate::tablet::checked::Checked;
use crate::tablet::hooks::check_values;
use crate::tablet::pipeline::{Ask, CoreCall};
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::definition::{CONSTRAINTS, STALE_ENTRIES, TABLE};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Tick;
use ebla_kernel::meta::TableKind;
use ebla_kernel::sequence::Reject;
use ebla_kernel::tablet::{Answer, Refusal};
use ebla_kernel::transaction::{Address, AttemptId, Call, Lock, Method, Part, Test};
use ebla_proto::definition::marked;
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

impl Transactions {
    /// Runs a call at a tablet that serves here. An error says that it has not run.
    pub(super) async fn lead(
        &self,
        tablet: &Arc<TabletHandle>,
        call: &Call,
        map: MapView,
        deadline: Tick,
    ) -> Result<Answered, ApiError> {
        let _checked = self.node.routes.checked.enter();
        let table = self.table_of(call, map).filter(|table| tablet.serves_by(table.map_version));
        let Some(table) = table.filter(|_| !self.node.stopping.load(Ordering::Relaxed)) else {
            return Ok(Answered::NO_LEADER);
        };
        check_shape(&table)?;
        check_kind(&table, tablet, &call.method)?;
        let table = if call.method.part().is_some() { pass_gate(table, map)? } else { table };
        if call.method.part().is_some_and(|part| !part.ops.is_empty()) {
            // A coordinator that knows of the redo record has checked it.
            check_not_leased(&table, |pending| pending.version <= map.version)?;
            check_derived(&table, map.version)?;
        }
        if let Method::Prepare(_, part) = &call.method {
            self.state.usage.hold_prepare(&self.node, part.bytes()).await?;
        } else if let Method::Lock(locks) | Method::Seize(locks) = &call.method {
            self.state.usage.hold_for_commit(&self.node, locks.iter().map(Lock::bytes).sum()).await?;
        }
        let answer = match call.method.part() {
            Some(part) => {
                let admitted = self.admit((&table, tablet), &call.method, deadline).await;
                let _memory = admitted.map_err(|error| renumber(part, error))?;
                self.sequence((&table, tablet), (call, part), deadline).await?
            }
            None => Box::pin(self.node.call_core(tablet, call.clone(), deadline)).await?,
        };
        Ok(Answered { answer, tablet: tablet.id, lineage: tablet.ancestry.lineage })
    }

    /// The table of a call, once the map has the marks that it decides, and every table that its record names. A missing
    /// one would count as dropped.
    fn table_of(&self, call: &Call, map: MapView) -> Option<Arc<TableInfo>> {
        let routes = self.node.routes.look();
        let lacks = |address: &Address| routes.table_of(address.table).is_none();
        let is_behind = map.decides.is_some_and(|version| routes.version < version)
            || matches!(&call.method, Method::Prepare(attempt, _) if lacks(&attempt.home))
            || matches!(&call.method, Method::Commit { votes, .. } if votes.iter().any(|vote| lacks(&vote.prepare.address)));
        routes.table_of(call.to.table).filter(|_| !is_behind).cloned()
    }

    /// Checks the operations of a part, and waits if compaction or copies are behind. Gives their memory in an in-memory table.
    async fn admit(
        &self,
        (table, tablet): (&Arc<TableInfo>, &TabletHandle),
        method: &Method,
        deadline: Tick,
    ) -> Result<Option<Reserved>, ApiError> {
        let (Method::Prepare(AttemptId { token, .. }, part) | Method::Commit { token, part, .. }) = method
        else {
            return Ok(None);
        };
        if part.ops.is_empty() {
            return Ok(None);
        }
        let node = &self.node;
        node.meters.write(1);
        check_writable(table)?;
        check_values(&node.extensions, table, &part.ops)?;
        crate::tablet::hidden::check(&table.definitions, &part.ops)?;
        let (table, ops, checked) = (Arc::clone(table), part.ops.clone(), Checked::default());
        let write =
            CheckedWrite { table, ops, level: part.level, token: *token, deadline, calls: 1, checked };
        let memory = node.admit(tablet, &write)?;
        if let Some(delay) = node.delay_of(tablet, &write)? {
            Box::pin(delay.pass()).await;
        }
        node.await_credit(tablet, &part.ops, deadline).await?;
        node.note_writes(tablet, &part.ops);
        tablet.load.note_batch(&part.ops, &part.checks);
        Ok(memory)
    }

    /// Asks the core, and again as often as it finds the evidence too old.
    async fn sequence(
        &self,
        (table, tablet): (&TableInfo, &Arc<TabletHandle>),
        (call, part): (&Call, &Part),
        deadline: Tick,
    ) -> Result<Answer, ApiError> {
        let (node, began) = (&self.node, Instant::now());
        let sealer = node.keys.sealer(table)?;
        // The commit follows its snapshots, and needs every tombstone above them.
        snapshots(part).max().map_or(Ok(()), |at| node.observe(at))?;
        let oldest = snapshots(part).min();
        let _pin = oldest.map(|at| node.pin_as(table, PinKind::Firm, at)).transpose()?;
        let mut reads = Reads::of(node, table, tablet, part, deadline).await?;
        let read = began.elapsed();
        loop {
            oldest.map_or(Ok(()), |at| node.check_floor(table, at))?;
            let (evidence, found) = (reads.evidence.clone(), reads.found.clone());
            let call = Box::new(CoreCall {
                call: call.clone(),
                evidence,
                found,
                sealer: sealer.clone(),
                issues_grants: false,
            });
            let answer = node.ask(tablet.id, Ask::Call(call), deadline).await?;
            if let Answer::Committed(committed) = &answer {
                node.note_write_ended(tablet, (began, read), Ok(committed.ts.0));
            }
            // An older coordinator cannot decode this refusal.
            if let Answer::Refused(refusal @ Refusal::Rejected(Reject::TooManyRangeTombstones)) = answer {
                return Err(node.refusal(tablet, refusal));
            }
            if answer != Answer::Refused(Refusal::Rejected(Reject::ReadAgain))
                || node.clock.tick() >= deadline
            {
                return Ok(answer);
            }
            Box::pin(reads.catch_up()).await?;
        }
    }
}

/// The table by which a part is checked. A coordinator with an old map must not find a parent in retired storage (n9).
fn pass_gate(table: Arc<TableInfo>, map: MapView) -> Result<Arc<TableInfo>, ApiError> {
    if !table.gate.admits(map.decides) {
        return Err(marked(&table.table.name));
    }
    let mark = map.decides.and_then(|_| table.mark());
    Ok(mark.map(|mark| Arc::new(table.preview(&mark))).unwrap_or(table))
}

fn snapshots(part: &Part) -> impl Iterator<Item = Hlc> {
    part.checks
        .iter()
        .filter_map(|check| if let Test::Unchanged { at, .. } = check.test { Some(at) } else { None })
}

/// The coordinator's map must have had the constraints of the table. A leader that is behind still has the lease (u4).
fn check_derived(table: &TableInfo, map_version: u64) -> Result<(), ApiError> {
    let is_known = |name| table.definitions.get(TABLE, name).is_none_or(|it| it.version <= map_version);
    if is_known(CONSTRAINTS) && is_known(STALE_ENTRIES) {
        return Ok(());
    }
    let hint = format!(
        "the constraints of table {:?} have changed; nothing was written: try again",
        table.table.name
    );
    Err(ApiError::new(Reason::Unavailable, hint))
}

/// A restart would lose the prepares and commit records of an in-memory table.
fn check_kind(table: &TableInfo, tablet: &TabletHandle, method: &Method) -> Result<(), ApiError> {
    if tablet.kind == TableKind::Durable || !matches!(method, Method::Begin(_) | Method::Prepare(..)) {
        return Ok(());
    }
    let hint = format!(
        "table {:?} is in memory, so a transaction with it must stay in one tablet; nothing was written: \
         use a table on disk",
        table.table.name
    );
    Err(ApiError::new(Reason::WrongShape, hint))
}

/// Names the operation of an error by its number in the whole transaction.
fn renumber(part: &Part, error: ApiError) -> ApiError {
    match error.metadata.get("op").and_then(|op| part.indexes.get(op.parse::<usize>().ok()?)) {
        Some(index) => error.with("op", index),
        None => error,
    }
}
