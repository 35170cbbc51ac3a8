//! I21: a transaction is in the surviving logs wholly or not at all, and its client was told which. A committed one is
//! what its operations give at its commit timestamp, where all its reads and checks hold.
//!
//! Those that prove their locks exclude each other (n12 to n14), and none reads from before a table lock that it follows (n6).
//!
//! After an unclean election it may be partial. Then the loss ledger has each aborted part of a commit (x18).

use super::semantics::replay;
use super::{End, Invariant, key_of};
use crate::oracle::{Outcome, Read, Submitted, writer};
use crate::store::{Rows, rows_at};
use bytes::Bytes;
use ebla_kernel::entry::{Entry, Payload, WriteRecord};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{Action, Body, Change, Token, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::{Decision, Record, Test};
use std::collections::{BTreeMap, BTreeSet};

/// Nothing to remember.
#[derive(Debug)]
pub struct Atomic;

/// What the surviving logs have of one transaction.
#[derive(Debug, Default)]
struct Traces<'a> {
    decision: Option<&'a WriteRecord>,
    times: BTreeSet<Hlc>,
    changes: Vec<Change>,
}

impl Invariant for Atomic {
    fn name(&self) -> &'static str {
        "I21 transactions are atomic"
    }

    fn finish(&self, end: &End<'_>) -> Result<(), String> {
        if !end.owes_transactions() {
            return check_ledger(end);
        }
        let mut traces: BTreeMap<Token, Traces<'_>> = BTreeMap::new();
        for (range, entry) in end.standing() {
            if let Some(token) = writer(entry) {
                traces.entry(token).or_default().add(range, entry);
            }
        }
        let rows: Rows = end.truths.iter().flat_map(|truth| truth.rows.clone()).collect();
        let committed = end
            .history
            .transactions
            .iter()
            .filter_map(|(token, it)| Some((*traces.get(token)?.times.first()?, it)));
        check_exclusion(
            committed.filter(|(_, it)| it.part.checks.iter().any(|check| check.grant().is_some())).collect(),
        )?;
        end.history.transactions.iter().try_for_each(|(token, submitted)| {
            let traces = traces.remove(token).unwrap_or_default();
            traces.judge(&rows, submitted).map_err(|why| format!("{why}: {token} {submitted:?} {traces:?}"))
        })
    }
}

impl<'a> Traces<'a> {
    fn add(&mut self, range: &KeyRange, entry: &'a Entry) {
        if let Payload::Write(write) = &entry.payload {
            self.decision = Some(write);
        }
        self.times.insert(entry.version_ts());
        let is_inside = |change: &&Change| key_of(change).is_some_and(|key| range.contains(key));
        self.changes.extend(entry.changes().iter().filter(is_inside).cloned());
    }

    fn judge(&self, rows: &Rows, submitted: &Submitted) -> Result<(), String> {
        let mut locked = submitted.reads.iter().filter(|read| read.is_locked).flat_map(|read| &read.rows);
        let stands =
            |(key, row): (&Bytes, &Version)| rows.get(key).and_then(|all| all.get(&row.ts)) == Some(row);
        require(locked.all(stands), "a lock returned a version that was lost")?;
        let told = submitted.ended.as_ref().map(|(_, outcome)| outcome);
        let (Some(decision), Some(&ts)) = (self.decision, self.times.first()) else {
            require(self.times.is_empty(), "a part stands without its decision")?;
            return require(!matches!(told, Some(Outcome::Committed(_))), "an acknowledged commit is lost");
        };
        require(told != Some(&Outcome::Reverted), "a refused commit stands")?;
        require(self.times.len() == 1, "its versions have different timestamps")?;
        if let Some(Outcome::Committed(told)) = told {
            require(
                (told.ts, &told.results) == (ts, &decision.results),
                "its client was told something else",
            )?;
        }
        let keys: BTreeSet<_> = self.changes.iter().map(key_of).collect();
        require(keys.len() == self.changes.len(), "a part is applied twice")?;
        require(self.expires_from(ts, submitted), "a TTL does not count from the commit timestamp")?;
        let before = |span: &KeyRange| live(rows_at(rows, span, ts.prev()), ts);
        for read in &submitted.reads {
            require(before(&read.span) == live(read.rows.clone(), read.at), "a read is stale at the commit")?;
        }
        for check in submitted.part.checks.iter().filter(|check| check.index.is_some()) {
            require(before(&check.span).is_empty() == (check.test == Test::Empty), "a check does not hold")?;
        }
        let whole = WriteRecord { changes: self.changes.clone(), ..decision.clone() };
        replay(&KeyRange::all(), &mut before(&KeyRange::all()), ts, &whole, &submitted.part.ops)
    }

    fn expires_from(&self, ts: Hlc, submitted: &Submitted) -> bool {
        self.changes.iter().all(|change| {
            let Change::Put { key, body: Body::Value(value), expires_ms } = change.clone() else {
                return true;
            };
            let set = Action::Set { key, value, ttl_ms: expires_ms.map(|ms| ms.saturating_sub(ts.ms())) };
            submitted.part.ops.iter().any(|op| op.action == set)
        })
    }
}

/// Each holder of a lock has taken it above the commit of the one before, and has read above that too.
fn check_exclusion(mut holders: Vec<(Hlc, &Submitted)>) -> Result<(), String> {
    holders.sort_by_key(|(ts, _)| *ts);
    for (place, (ts, earlier)) in holders.iter().enumerate() {
        for lock in earlier.reads.iter().filter(|read| read.is_locked) {
            let is_same = |read: &Read| read.is_locked && read.span.overlaps(&lock.span);
            for (_, later) in &holders[place + 1..] {
                let Some(first) = later.reads.iter().position(is_same) else { continue };
                // Only a table lock makes a statement run again.
                let from = if lock.span.only_key().is_some() { first } else { 0 };
                let is_stale = |read: &Read| read.at < *ts && (!read.is_locked || is_same(read));
                if later.reads[from..].iter().any(is_stale) {
                    return Err(format!(
                        "a lock has not excluded: {earlier:?} commits at {ts}, and then {later:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

fn live(rows: BTreeMap<Bytes, Version>, at: Hlc) -> BTreeMap<Bytes, (Hlc, Body)> {
    rows.into_iter().filter(|(_, row)| row.is_live(at)).map(|(key, row)| (key, (row.ts, row.body))).collect()
}

/// No prepare aborts in silence whose home has reported a commit.
fn check_ledger(end: &End<'_>) -> Result<(), String> {
    let mut open = BTreeMap::new();
    for (_, entry) in end.standing() {
        if let Payload::Transaction(Record::Prepare(prepare)) = &entry.payload {
            open.insert(prepare.id.ts, prepare);
        }
        if let Payload::Transaction(Record::Resolve { prepare, committed: None, .. }) = &entry.payload
            && let Some(prepare) = open.remove(prepare).filter(|prepare| !prepare.changes.is_empty())
            && matches!(end.history.decisions.get(&prepare.id), Some(Decision::Committed(_)))
            && !end.history.lost_prepares.contains(&prepare.id)
        {
            return Err(format!("a part of a commit is lost in silence: {prepare:?}"));
        }
    }
    Ok(())
}
