//! Requests of clients: their rights, their limits, and their kernel types.

use super::catalog::Catalog;
use crate::request::{
    Node, check_level, check_no_entries, check_not_large, check_right, set_ttls, span, stopping,
};
use crate::tablet::routes::TableInfo;
use ebla_kernel::definition::MARK;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{DdlId, Epoch, TableId, TabletId};
use ebla_kernel::limits::BATCH_OPS_MAX;
use ebla_kernel::meta::REDO_TABLES;
use ebla_kernel::op::{AckLevel, Condition, Op};
use ebla_kernel::shape::Shape;
use ebla_kernel::tablet::Refusal;
use ebla_kernel::transaction::limits::{
    CHECKS_BYTES_MAX, CHECKS_MAX, TRANSACTION_BYTES_MAX, TRANSACTION_OPS_MAX,
};
use ebla_kernel::transaction::{Check, Owner, Part, Test};
use ebla_proto::access::{Action, Caller};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::REQUEST_BYTES_MAX;
use ebla_proto::v1::span_check::Test as WireTest;
use ebla_proto::v1::write_op::Op as WireOp;
use ebla_proto::{convert, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The kernel numbers checks like operations, from here on.
pub(super) const FIRST_CHECK: usize = TRANSACTION_OPS_MAX;

pub(super) fn bad_request(hint: impl Into<String>) -> ApiError {
    ApiError::new(Reason::BadRequest, hint)
}

/// Refuses transactions while the server stops, or before it has joined its cluster.
pub(super) fn check_available(node: &Node) -> Result<(), ApiError> {
    if node.stopping.load(Ordering::Relaxed) {
        return Err(stopping());
    }
    if node.cluster_version.load(Ordering::Relaxed) == 0 {
        return Err(ApiError::new(
            Reason::Unavailable,
            "this server has not reached a master yet: try again",
        ));
    }
    Ok(())
}

pub(super) fn owner(secret: Option<&v1::Token>) -> Result<Owner, ApiError> {
    convert::token(secret)?
        .map(convert::lock_owner)
        .ok_or_else(|| bad_request("the locks have no owner: give a token"))
}

/// The DDL commit whose decision is all that a part contains, and the version of its marks.
pub(super) fn decision(part: &v1::CommitPart) -> Option<(DdlId, u64)> {
    let ([op], true) = (&part.ops[..], part.table == REDO_TABLES[0]) else { return None };
    let is_bare = part.checks.is_empty()
        && part.reads.is_empty()
        && part.table_id == 0
        && part.schema_version.is_none();
    DdlId::decided_by(&operation(op.clone()).ok()?).filter(|_| is_bare)
}

/// Checks the rights to all parts, before an answer can tell anything about their tables.
pub(super) fn check_rights(caller: &Caller, parts: &[v1::CommitPart]) -> Result<(), ApiError> {
    if caller.is_free() {
        return Ok(());
    }
    let parts = parts.iter().filter(|part| decision(part).is_none());
    for v1::CommitPart { table, ops, checks, reads, table_id, schema_version } in parts {
        // A grant is a secret, and stands for the right with which its lock was taken.
        let mut others = reads.iter().filter(|read| convert::grant(read).is_none()).peekable();
        let has_only_proofs =
            ops.is_empty() && checks.is_empty() && !reads.is_empty() && others.peek().is_none();
        if has_only_proofs && *table_id == 0 && schema_version.is_none() {
            continue;
        }
        caller.check_write(&v1::WriteRequest {
            table: table.clone(),
            ops: ops.clone(),
            ..Default::default()
        })?;
        // A malformed span is refused later, with its number.
        let mut spans = checks.iter().chain(others).filter_map(|check| span(check.span.as_ref()?).ok());
        spans.try_for_each(|span| check_right(caller, Action::Read, table, &span))?;
    }
    Ok(())
}

/// The parts of a commit within the limits. Their tables are yet to be looked up.
pub(super) fn parts(wire: Vec<v1::CommitPart>) -> Result<BTreeMap<String, Part>, ApiError> {
    let ops: usize = wire.iter().map(|part| part.ops.len()).sum();
    let spans: usize = wire.iter().map(|part| part.checks.len() + part.reads.len()).sum();
    if ops + spans == 0 {
        return Err(bad_request("the transaction is empty: give at least one operation or check"));
    }
    // The home logs only the results of one batch.
    if wire
        .iter()
        .flat_map(|part| &part.ops)
        .skip(BATCH_OPS_MAX)
        .any(|op| matches!(op.op, Some(WireOp::Add(_))))
    {
        return Err(bad_request(format!("an add follows {BATCH_OPS_MAX} operations: put the adds first")));
    }
    let proofs = wire.iter().flat_map(|part| &part.reads).filter_map(convert::grant).count();
    check_limit(spans - proofs, CHECKS_MAX, "reads and checks")?;
    let (mut parts, mut op_numbers, mut check_numbers) = (BTreeMap::new(), 0.., 0..);
    for v1::CommitPart { table, ops, checks, reads, table_id: _, schema_version: _ } in wire {
        let part = parts.entry(table).or_insert_with(|| Part::new(Part::SAFE));
        for (wire, number) in ops.into_iter().zip(&mut op_numbers) {
            part.push(number, operation(wire).map_err(|error| error.with("op", number))?);
        }
        for (wire, number) in checks.into_iter().zip(&mut check_numbers) {
            part.checks
                .push(check(wire, Some(FIRST_CHECK + number)).map_err(|error| error.with("check", number))?);
        }
        for wire in reads {
            part.checks.push(check(wire, None)?);
        }
    }
    check_size(parts.values().map(Part::size).sum())?;
    let compared =
        |op: &Op| if let Some(Condition::ValueIs(value)) = &op.condition { value.len() } else { 0 };
    if parts.values().flat_map(|part| &part.ops).map(compared).sum::<usize>() > REQUEST_BYTES_MAX {
        return Err(bad_request("the values of the conditions exceed 32 MiB: compare timestamps instead"));
    }
    let bytes = parts.values().flat_map(Part::reads).map(Check::bytes).sum();
    check_limit(bytes, CHECKS_BYTES_MAX, "bytes of reads and checks")?;
    Ok(parts)
}

pub(super) fn too_large() -> ApiError {
    let hint = format!(
        "the transaction exceeds {TRANSACTION_BYTES_MAX} bytes, including its constraints; nothing was written: divide it"
    );
    ApiError::new(Reason::LimitReached, hint)
}

pub(super) fn check_size(bytes: usize) -> Result<(), ApiError> {
    if bytes <= TRANSACTION_BYTES_MAX { Ok(()) } else { Err(too_large()) }
}

pub(super) fn check_limit(count: usize, limit: usize, what: &str) -> Result<(), ApiError> {
    if count <= limit {
        return Ok(());
    }
    Err(bad_request(format!("{count} {what} are above the limit of {limit}: name ranges in place of keys")))
}

/// Whether each table still has the schema that its part was made for.
pub(super) fn check_schemas(catalog: &Catalog<'_>, parts: &[v1::CommitPart]) -> Result<(), ApiError> {
    for part in parts {
        if let Some(version) = part.schema_version
            && catalog.stored(&part.table)?.schema_version != version
        {
            let hint = "a table has another schema now; nothing was written: run the transaction again";
            return Err(ApiError::new(Reason::Conflict, hint));
        }
    }
    Ok(())
}

/// Gives each part its table and its level. The tables must include those of `ids`.
pub(super) fn place(
    catalog: &Catalog<'_>,
    parts: BTreeMap<String, Part>,
    ids: &[TableId],
    asked: Option<AckLevel>,
) -> Result<BTreeMap<TableId, Part>, ApiError> {
    let writes = parts.values().any(|part| !part.ops.is_empty());
    let place = |(name, mut part): (String, Part)| {
        let table = table_of_part(catalog, &name, &part, writes)?;
        set_ttls(&mut part.ops, &table)?;
        let level = match asked {
            _ if part.ops.is_empty() => Part::SAFE,
            Some(level) => check_level(level, &table)?,
            None => table.ack.max(Part::SAFE),
        };
        Ok((table.id, Part { level, ..part }))
    };
    let placed = parts.into_iter().map(place).collect::<Result<BTreeMap<_, _>, ApiError>>()?;
    if ids.iter().all(|id| placed.contains_key(id)) {
        return Ok(placed);
    }
    let hint = "a table was dropped and created again; nothing was written: run the transaction again";
    Err(ApiError::new(Reason::Conflict, hint))
}

/// Proofs need no right. So for a part that has nothing else, no error but a mark tells whether its table exists.
fn table_of_part(
    catalog: &Catalog<'_>,
    name: &str,
    part: &Part,
    writes: bool,
) -> Result<Arc<TableInfo>, ApiError> {
    let (found, reads) = (catalog.stored(name), part.reads().count());
    if reads == part.checks.len() || found.as_ref().is_err_and(|error| error.metadata.contains_key(MARK)) {
        return found;
    }
    // A table in memory cannot prepare.
    let is_usable = found.as_ref().is_ok_and(|table| {
        !writes || table.table.spec.is_none_or(|spec| spec.kind() != v1::TableKind::Memory)
    });
    if is_usable || reads + part.ops.len() > 0 {
        found
    } else {
        Err(catalog.node.refusal_of(TabletId(0), Refusal::Conflict))
    }
}

fn operation(wire: v1::WriteOp) -> Result<Op, ApiError> {
    if matches!(wire.op, Some(WireOp::Append(_) | WireOp::Points(_))) {
        let hint = "a transaction takes no messages and no points: write them separately";
        return Err(ApiError::new(Reason::WrongShape, hint));
    }
    let mut ops = convert::ops(vec![wire], Shape::Rows)?;
    check_not_large(&ops)?;
    check_no_entries(&ops)?;
    Ok(ops.remove(0))
}

fn check(wire: v1::SpanCheck, index: Option<usize>) -> Result<Check, ApiError> {
    let grant = convert::grant(&wire).filter(|_| index.is_none());
    let span = span(&wire.span.unwrap_or_default())?;
    let test = match wire.test {
        None | Some(WireTest::Absent(false) | WireTest::Exists(false)) => {
            return Err(bad_request(
                "a check is empty: set one of absent, exists, if_ts, if_value, unchanged_since",
            ));
        }
        Some(WireTest::Absent(true)) => Test::Empty,
        Some(WireTest::UnchangedSince(read)) => {
            grant.map_or(Test::Unchanged { at: Hlc(read.ts), epoch: Epoch(read.epoch) }, Test::Granted)
        }
        Some(_) if span.only_key().is_none() => {
            return Err(bad_request("a range can only be absent or unchanged: check a single key instead"));
        }
        Some(WireTest::Exists(true)) => Test::Exists,
        Some(WireTest::IfTs(ts)) => Test::Holds(Condition::TsIs(Hlc(ts))),
        Some(WireTest::IfValue(value)) => Test::Holds(Condition::ValueIs(value)),
    };
    Ok(Check { span, test, index })
}
