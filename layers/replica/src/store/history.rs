//! The keys of settled writes. If the table loses such writes, their rows become conflicts (o11).

use super::rows::synced;
use super::{Transaction, to_json};
use crate::Result;
use crate::bug::Bug;
use crate::limits::HISTORY_OPS_MAX;
use crate::loss::{Loss, LostRow};
use crate::protocol::{Blob, Op};
use rusqlite::OptionalExtension as _;
use std::collections::BTreeMap;

/// A lost row whose write is not in the history gets a conflict above this number, which no write reaches.
pub(super) const UNLISTED: u64 = 1_000_000_000_000;

const LOST: &str = "the table has lost this synced write, as after a restore: keep mine to write it again";

impl Transaction<'_> {
    /// Records an operation that the table has applied.
    pub(super) fn remember(&mut self, number: u64, op: &Op) -> Result<()> {
        let delta = match op {
            Op::Add { delta, .. } => Some(delta.0),
            Op::Set { .. } | Op::Delete { .. } => None,
        };
        self.execute("INSERT INTO history VALUES (?, ?, ?)", (number, op.key(), delta)).map(drop)
    }

    pub(super) fn trim_history(&mut self) -> Result<()> {
        let trim = "DELETE FROM history WHERE rowid <= (SELECT max(rowid) FROM history) - ? RETURNING number";
        for number in self.sqlite.prepare_cached(trim)?.query_map([HISTORY_OPS_MAX], |row| row.get(0))? {
            self.head.history_from = self.head.history_from.max(Some(number?));
        }
        Ok(())
    }

    /// Makes conflicts of lost writes, before the saved rows replace theirs.
    pub(super) fn rescue(&mut self, loss: Loss) -> Result<()> {
        let is_listed = self.head.history_from <= Some(loss.kept()) || Bug::HistoryTrusted.is_seeded();
        let lost = self.take_history(loss.kept())?;
        // A row belongs to the conflict of its last write.
        let mut writes: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        for (key, (number, added)) in &lost {
            writes.entry(*number).or_default().push((key.clone(), added.filter(|_| is_listed)));
        }
        if !is_listed {
            let last = "SELECT max(ifnull(max(number), 0), ?) FROM conflicts";
            let last: u64 = self.sqlite.query_row(last, [UNLISTED], |row| row.get(0))?;
            let changed = "SELECT key FROM saved JOIN synced USING (key) WHERE saved.value IS NOT synced.value ORDER BY 1";
            let mut changed = self.sqlite.prepare(changed)?;
            let keys: Vec<Vec<u8>> = changed.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;
            let unlisted = keys.into_iter().filter(|key| !lost.contains_key(key));
            writes.extend((last + 1..).zip(unlisted.map(|key| vec![(key, None)])));
        }
        for (number, rows) in writes {
            let mut ops = Vec::new();
            for (key, added) in rows {
                ops.extend(loss.repair(self.lost_row(key, added)?));
            }
            if !ops.is_empty() {
                self.add_conflict(number, ("lost", LOST), &to_json(&ops))?;
            }
        }
        Ok(())
    }

    /// Removes the writes above a number. Returns for each key its last write, and its sum if it had only adds.
    fn take_history(&self, above: u64) -> Result<LostKeys> {
        let mut lost = LostKeys::new();
        let mut take =
            self.sqlite.prepare("DELETE FROM history WHERE number > ? RETURNING number, key, delta")?;
        for op in take.query_map([above], |row| row.try_into())? {
            let (number, key, delta): (u64, Vec<u8>, Option<i64>) = op?;
            let (last, added) = lost.entry(key).or_insert((number, Some(0)));
            *last = number.max(*last);
            *added = added.zip(delta).map(|(sum, delta)| sum.wrapping_add(delta));
        }
        Ok(lost)
    }

    fn lost_row(&self, key: Vec<u8>, added: Option<i64>) -> Result<LostRow> {
        let mine = synced(self.sqlite, &key)?;
        let mut saved = self.sqlite.prepare_cached("SELECT value FROM saved WHERE key = ?")?;
        let theirs = saved.query_row([&key], |row| row.get(0)).optional()?.unwrap_or_else(|| mine.clone());
        Ok(LostRow { key: Blob(key), mine, theirs, added })
    }
}

type LostKeys = BTreeMap<Vec<u8>, (u64, Option<i64>)>;
