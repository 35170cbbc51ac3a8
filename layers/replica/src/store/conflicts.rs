//! Lists, merges and resolves conflicts.

use super::history::UNLISTED;
use super::rows::{overlay, synced};
use super::{Store, Transaction, from_json, to_json};
use crate::bug::Bug;
use crate::limits::CHANGE_KEYS_MAX;
use crate::merge::{Merger, Refused};
use crate::protocol::{Base, Blob, Op, Value};
use crate::{Batch, Conflict, ConflictRow, Error, Keep, Result};
use rusqlite::{Connection, OptionalExtension as _, TransactionBehavior};
use std::collections::{HashMap, HashSet};

const OLDEST_FIRST: &str = "SELECT number, reason, message, ops FROM conflicts ORDER BY number <= ?, number";

impl Store {
    pub(crate) fn conflicts(&self) -> Result<Vec<Conflict>> {
        let mut statement = self.sqlite.prepare_cached(OLDEST_FIRST)?;
        let conflicts = statement.query_and_then([UNLISTED], |row| {
            let (number, reason, message, ops): (_, _, _, String) = row.try_into()?;
            let rows =
                from_json::<Vec<Op>>(&ops)?.into_iter().map(|op| self.compare(op)).collect::<Result<_>>()?;
            Ok(Conflict { number, reason, message, rows })
        });
        conflicts?.collect()
    }

    /// Records the table's values that the program is given (o12). This is no change to notify of.
    pub(crate) fn show(&mut self, conflicts: &[Conflict]) -> Result<()> {
        let is_new =
            |row: &&ConflictRow| seen(&self.sqlite, &row.key).ok().flatten().as_ref() != Some(&row.theirs);
        let rows: Vec<_> = conflicts.iter().flat_map(|conflict| &conflict.rows).filter(is_new).collect();
        if rows.is_empty() {
            return Ok(());
        }
        let transaction = self.sqlite.transaction_with_behavior(TransactionBehavior::Immediate)?;
        for row in rows {
            see(&transaction, &row.key, row.theirs.as_ref())?;
        }
        Ok(transaction.commit()?)
    }

    fn compare(&self, op: Op) -> Result<ConflictRow> {
        let theirs = synced(&self.sqlite, op.key())?;
        let (key, base, mine, delta) = match op {
            Op::Set { key, value, base } => (key, base, Some(Value::Bytes(value.0)), None),
            Op::Delete { key, base } => (key, base, None, None),
            Op::Add { key, delta } => (key, Base::Any, None, Some(delta.0)),
        };
        let base = match base {
            Base::Any => None,
            Base::Seen(value) => value,
        };
        Ok(ConflictRow { key: key.0, base, mine, delta, theirs })
    }
}

impl Transaction<'_> {
    /// Until the program lists the conflict, it counts as having seen the rows as this update leaves them.
    pub(super) fn add_conflict(
        &mut self,
        number: u64,
        (reason, message): (&str, &str),
        ops: &str,
    ) -> Result<()> {
        self.execute("INSERT INTO conflicts VALUES (?, ?, ?, ?)", (number, reason, message, ops))?;
        self.head.conflicts = self.head.conflicts.saturating_add(1);
        let see = "INSERT OR IGNORE INTO seen VALUES (?1,
            (SELECT value FROM saved WHERE key = ?1 UNION ALL SELECT value FROM synced WHERE key = ?1))";
        from_json::<Vec<Op>>(ops)?.iter().try_for_each(|op| self.execute(see, [op.key()]).map(drop))
    }

    /// Leaves one conflict for each row (o15), and none whose values the table has (o16).
    /// `applied` has the operations that this transaction has settled without a conflict.
    pub(super) fn merge_conflicts(&mut self, applied: &[(u64, Op)]) -> Result<()> {
        let touches_all = self.touched.len() > CHANGE_KEYS_MAX;
        let may_conflict = |key: &Vec<u8>| seen(self.sqlite, key) != Ok(None);
        if self.head.conflicts == 0 || !(touches_all || self.touched.iter().any(may_conflict)) {
            return Ok(());
        }
        let Merger { mut conflicts, mut changed, .. } = self.merged(applied)?;
        let is_touched = |op: &Op| touches_all || self.touched.contains(op.key());
        let agrees = |op: &Op| synced(self.sqlite, op.key()).is_ok_and(|row| op.leaves(row.as_ref()));
        conflicts.retain(|number, Refused { ops, .. }| {
            let is_agreed = (changed.contains(number) || ops.iter().any(is_touched))
                && ops.iter().all(agrees)
                && !Bug::AgreementConflicts.is_seeded();
            changed.extend(is_agreed.then_some(*number));
            !is_agreed
        });
        for number in changed {
            match conflicts.get(&number) {
                Some(Refused { reason, message, ops }) => self.execute(
                    "REPLACE INTO conflicts VALUES (?, ?, ?, ?)",
                    (number, reason, message, to_json(ops)),
                )?,
                None => self.execute("DELETE FROM conflicts WHERE number = ?", [number])?,
            };
        }
        self.head.conflicts = conflicts.len() as u64;
        self.trim_seen()
    }

    fn merged(&self, applied: &[(u64, Op)]) -> Result<Merger> {
        let (mut merger, mut applied) = (Merger::default(), applied.iter().peekable());
        for row in self.sqlite.prepare_cached(OLDEST_FIRST)?.query_map([UNLISTED], |row| row.try_into())? {
            let (number, reason, message, ops): (u64, _, _, String) = row?;
            while let Some((_, op)) = applied.next_if(|(write, _)| (*write..=UNLISTED).contains(&number)) {
                merger.apply(op);
            }
            merger.refuse(number, Refused { reason, message, ops: from_json(&ops)? });
        }
        applied.for_each(|(_, op)| merger.apply(op));
        Ok(merger)
    }

    /// `shown` has the rows that the user decided on, if the program knows them.
    pub(crate) fn resolve(&mut self, number: u64, keep: Keep, shown: &[ConflictRow]) -> Result<()> {
        let remove = "DELETE FROM conflicts WHERE number = ? RETURNING ops";
        let ops: Option<String> =
            self.sqlite.query_row(remove, [number.cast_signed()], |row| row.get(0)).optional()?;
        let ops = ops.ok_or_else(|| {
            Error::new("RECORD_NOT_FOUND", format!("there is no conflict {number}: list the conflicts again"))
        })?;
        self.head.conflicts = self.head.conflicts.saturating_sub(1);
        match keep {
            Keep::Mine => {
                shown.iter().try_for_each(|row| see(self.sqlite, &row.key, row.theirs.as_ref()))?;
                self.repeat(from_json(&ops)?)?;
            }
            Keep::Theirs => {}
        }
        self.trim_seen()
    }

    fn trim_seen(&self) -> Result<()> {
        if self.head.conflicts == 0 {
            self.execute("DELETE FROM seen", [])?;
        }
        Ok(())
    }

    /// If a row has changed since the program saw it, the table refuses the write again (o12).
    fn repeat(&mut self, ops: Vec<Op>) -> Result<()> {
        let (mut batch, mut keys) = (Batch::new(), HashSet::new());
        let continued = self.continued(&ops)?;
        for op in ops {
            let (seen, theirs) = (seen(self.sqlite, op.key())?, synced(self.sqlite, op.key())?);
            // The later edits of a refused one will be refused too. The last of them is the user's value.
            if continued.contains(op.key()) && !op.leaves(theirs.as_ref()) {
                let last = match overlay(self.sqlite, op.key())?.value {
                    Some(value) => batch.set(op.key(), value.into_bytes()),
                    None => batch.delete(op.key()),
                };
                batch = last.based_on(seen.unwrap_or(theirs));
                keys.insert(Blob(op.key().to_vec()));
                continue;
            }
            let outdated = seen.filter(|seen| *seen != theirs && !Bug::KeepOverUnseen.is_seeded());
            batch = match &op {
                Op::Add { .. } => batch.op(op),
                Op::Set { key, base, .. } | Op::Delete { key, base } => {
                    match (keys.insert(key.clone()), *base == Base::Any, outdated) {
                        (_, true, _) => batch.op(op).overwrite(),
                        (true, false, Some(seen)) => batch.op(op).based_on(seen),
                        _ => batch.op(op),
                    }
                }
            };
        }
        self.write(batch)?;
        // A later conflict of the same row builds on this choice.
        for Blob(key) in keys {
            see(self.sqlite, &key, overlay(self.sqlite, &key)?.over(None).as_ref())?;
        }
        Ok(())
    }

    /// The rows whose first pending operation builds on the result of `ops`.
    fn continued(&self, ops: &[Op]) -> Result<HashSet<Vec<u8>>> {
        let (mut edited, mut keys) = (HashMap::new(), HashSet::new());
        for op in ops {
            let overlay = overlay(self.sqlite, op.key())?;
            if overlay.hiding > 0 && overlay.adds == 0 {
                edited.insert(op.key(), op);
            }
        }
        let mut outbox = self.sqlite.prepare_cached("SELECT ops FROM outbox ORDER BY number")?;
        let mut writes = outbox.query_map([], |row| row.get::<_, String>(0))?;
        while !edited.is_empty()
            && let Some(json) = writes.next()
        {
            for next in from_json::<Vec<Op>>(&json?)? {
                if edited.remove(next.key()).zip(next.seen()).is_some_and(|(op, seen)| op.leaves(seen)) {
                    keys.insert(next.key().to_vec());
                }
            }
        }
        Ok(keys)
    }
}

/// None if the program has not seen this row in a conflict.
fn seen(sqlite: &Connection, key: &[u8]) -> Result<Option<Option<Value>>> {
    let mut statement = sqlite.prepare_cached("SELECT value FROM seen WHERE key = ?")?;
    Ok(statement.query_row([key], |row| row.get(0)).optional()?)
}

fn see(sqlite: &Connection, key: &[u8], value: Option<&Value>) -> Result<()> {
    sqlite.prepare_cached("REPLACE INTO seen VALUES (?, ?)")?.execute((key, value))?;
    Ok(())
}
