//! Every write in the surviving log is what its operations give on the rows before it, as if
//! what was reverted had never been: conditions held, counters added up, ranges emptied. A
//! second, naive sequencer that trusts nothing. The changes of transactions are taken as they are; `atomic` judges them.

use super::{End, Invariant};
use crate::oracle::{Asked, Operation, reverted, writer};
use bytes::Bytes;
use ebla_kernel::entry::{Payload, WriteRecord};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Pos, TabletId};
use ebla_kernel::op::{Action, Body, Cause, Change, Condition, Op, OpResult, Token};
use ebla_kernel::range::KeyRange;
use ebla_kernel::room::row::RoomRow;
use ebla_kernel::shape::log::{Offset, appended_key};
use std::collections::BTreeMap;

/// Nothing to remember.
#[derive(Debug)]
pub struct Semantics;

/// Newest version of each row, tombstones included.
type Newest = BTreeMap<Bytes, (Hlc, Body)>;

impl Invariant for Semantics {
    fn name(&self) -> &'static str {
        "writes are what their operations give"
    }

    fn finish(&self, end: &End<'_>) -> Result<(), String> {
        let operations = by_token(&end.history.operations);
        let ends: BTreeMap<TabletId, Pos> =
            end.truths.iter().map(|truth| (truth.fate.tablet, truth.fate.end)).collect();
        let mut expiries = BTreeMap::new();
        ends.into_iter().try_for_each(|ended| replay_all(end, &operations, &mut expiries, ended).map(drop))
    }
}

/// Every write of a tablet's log that ends here, behind those of all that it was merged of.
fn replay_all(
    all: &End<'_>,
    operations: &BTreeMap<Token, &[Op]>,
    expiries: &mut BTreeMap<(Bytes, Hlc), u64>,
    (tablet, end): (TabletId, Pos),
) -> Result<Newest, String> {
    let (oracle, mut rows) = (all.oracle, Newest::new());
    for (parent, seal) in oracle.merged(tablet) {
        let range = oracle.range(*parent);
        let older = replay_all(all, operations, expiries, (*parent, *seal))?;
        rows.extend(older.into_iter().filter(|(key, _)| range.contains(key)));
    }
    let log = oracle.story(tablet).lineage(end);
    let reverted = reverted(&log);
    for entry in log.into_iter().filter(|entry| !reverted.contains(&entry.pos)) {
        if writer(entry).is_some_and(|token| all.history.transactions.contains_key(&token)) {
            for change in entry.changes() {
                let Change::Put { key, body, expires_ms } = change else { continue };
                rows.insert(key.clone(), (entry.version_ts(), body.clone()));
                expiries.extend(expires_ms.map(|ms| ((key.clone(), entry.version_ts()), ms)));
            }
            continue;
        }
        let Payload::Write(write) = &entry.payload else { continue };
        for own in entry.writes() {
            rows.retain(|key, (ts, _)| expiries.get(&(key.clone(), *ts)).is_none_or(|ms| *ms > own.ts.ms()));
            let asked = own.token.and_then(|token| operations.get(&token));
            let ops = asked.ok_or_else(|| format!("{entry:?} was asked by nobody"))?;
            let write = WriteRecord { changes: own.changes.to_vec(), ..write.clone() };
            replay(&oracle.range_at(tablet, entry.seq()), &mut rows, own.ts, &write, ops)
                .map_err(|why| format!("{tablet} {entry:?} of {ops:?}: {why}"))?;
        }
    }
    Ok(rows)
}

fn by_token(operations: &[Operation]) -> BTreeMap<Token, &[Op]> {
    operations
        .iter()
        .filter_map(|operation| match &operation.asked {
            Asked::Write { ops, token, .. } => Some((*token, &ops[..])),
            Asked::Get { .. } | Asked::Snapshot { .. } | Asked::Bounded { .. } | Asked::InSession { .. } => {
                None
            }
        })
        .collect()
}

/// Runs operations on `rows` at a timestamp, and compares that with what was written.
pub(super) fn replay(
    range: &KeyRange,
    rows: &mut Newest,
    at: Hlc,
    write: &WriteRecord,
    ops: &[Op],
) -> Result<(), String> {
    let before = rows.clone();
    let results: Result<Vec<OpResult>, String> =
        ops.iter().enumerate().map(|(place, op)| run((place, op), range, rows, at)).collect();
    let results = results?;
    if results != write.results {
        return Err(format!("it should have given {results:?}"));
    }
    let put: BTreeMap<&Bytes, &Body> = write
        .changes
        .iter()
        .filter_map(|change| match change {
            Change::Put { key, body, .. } => Some((key, body)),
            Change::RangeTombstone { .. } => None,
        })
        .collect();
    for (key, (ts, body)) in rows.iter().filter(|(_, (ts, _))| *ts == at) {
        if put.get(key) != Some(&body) {
            return Err(format!("it should have put {key:?} = {body:?} at {ts}"));
        }
    }
    for (key, body) in put {
        // A tombstone over a row that was dead already is no harm.
        let known = rows.get(key).is_some_and(|(ts, _)| *ts == at);
        let dead = before.get(key).is_none_or(|(_, body)| matches!(body, Body::Tombstone(_)));
        let harmless = dead && matches!(body, Body::Tombstone(_));
        if !known && !harmless {
            return Err(format!("it should not have put {key:?}"));
        }
        rows.insert(key.clone(), (at, body.clone()));
    }
    Ok(())
}

fn run((place, op): (usize, &Op), range: &KeyRange, rows: &mut Newest, ts: Hlc) -> Result<OpResult, String> {
    if let (Some(condition), Some(key)) = (&op.condition, op.action.key())
        && !holds(condition, live(rows, key))
    {
        return Err(format!("the condition {condition:?} does not hold"));
    }
    match &op.action {
        Action::Set { key, value, .. } => {
            rows.insert(key.clone(), (ts, Body::Value(value.clone())));
        }
        Action::Delete { key, cause } => {
            rows.insert(key.clone(), (ts, Body::Tombstone(*cause)));
        }
        Action::Add { key, delta, .. } => {
            let sum = match live(rows, key) {
                None => *delta,
                Some((_, Body::Counter(value))) => value + delta,
                Some((_, Body::Value(_) | Body::Tombstone(_) | Body::Sealed(_))) => {
                    return Err("the row is no counter".into());
                }
            };
            rows.insert(key.clone(), (ts, Body::Counter(sum)));
            return Ok(OpResult::Counter(sum));
        }
        Action::Append { route, value, .. } => {
            let place = u16::try_from(place).map_err(|_| "a batch of too many operations")?;
            let key = appended_key(route, Offset { ts, place });
            rows.insert(key, (ts, Body::Value(value.clone())));
        }
        Action::Room { key, change, runs } => {
            let mut room = RoomRow::of(live(rows, key).map(|(_, body)| body));
            if room.change(*change, runs) {
                rows.insert(key.clone(), (ts, room.into_body()));
            }
        }
        Action::DeleteRange { from, to } => {
            let asked = KeyRange::new(from.clone(), to.clone()).map_err(|_| "an inverted range")?;
            let Some(range) = asked.intersect(range) else { return Ok(OpResult::Done) };
            let gone = rows
                .iter_mut()
                .filter(|(key, (_, body))| range.contains(key) && !matches!(body, Body::Tombstone(_)));
            gone.for_each(|(_, version)| *version = (ts, Body::Tombstone(Cause::Deleted)));
        }
    }
    Ok(OpResult::Done)
}

fn live<'a>(rows: &'a Newest, key: &Bytes) -> Option<&'a (Hlc, Body)> {
    rows.get(key).filter(|(_, body)| !matches!(body, Body::Tombstone(_)))
}

fn holds(condition: &Condition, live: Option<&(Hlc, Body)>) -> bool {
    match (condition, live) {
        (Condition::Absent, live) => live.is_none(),
        (Condition::TsIs(expected) | Condition::NewestIs(expected), Some((ts, _))) => ts == expected,
        (Condition::NotAfter(expected), live) => live.is_none_or(|(ts, _)| ts <= expected),
        (Condition::ValueIs(expected), Some((_, Body::Value(value)))) => value == expected,
        (Condition::ValueIs(expected), Some((_, Body::Counter(value)))) => {
            value.to_be_bytes()[..] == expected[..]
        }
        (Condition::ValueIs(_), Some((_, Body::Tombstone(_) | Body::Sealed(_)))) => false,
        (Condition::TsIs(_) | Condition::NewestIs(_) | Condition::ValueIs(_), None) => false,
    }
}
