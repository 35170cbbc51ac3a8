//! The outbox: writes enter it, are read for a push, and leave it.

use super::rows::{overlay, synced};
use super::{Head, Store, Transaction, from_json, to_json};
use crate::bug::Bug;
use crate::limits::{
    OUTBOX_BYTES_MAX, PUSH_BYTES, PUSH_WRITES_MAX, UNSETTLED_BYTES_MAX, UNSETTLED_WRITES_MAX,
    WRITE_JSON_BYTES_MAX,
};
use crate::overlay::Overlay;
use crate::position::Position;
use crate::protocol::{Id, Op, Push, PushedOp, Write, check_ops};
use crate::{Batch, Error, Result};
use rusqlite::{Connection, OptionalExtension as _};

impl Store {
    /// The next writes above the number `sent`, with their bytes. None if the replica no longer has this id.
    pub(crate) fn next_push(&mut self, id: Id, sent: u64) -> Result<Option<(Push<PushedOp>, usize)>> {
        let snapshot = self.sqlite.transaction()?;
        let Position { id: current, settled, last, after, .. } = Head::read(&snapshot)?.position;
        let (sent, last) = (sent.max(settled), last.min(settled.saturating_add(UNSETTLED_WRITES_MAX)));
        if current != Some(id) || sent >= last {
            return Ok(None);
        }
        let (mut writes, mut bytes) = (Vec::new(), 0);
        for number in (sent + 1..=last).take(PUSH_WRITES_MAX) {
            let (name, ops) = pending(&snapshot, number)?;
            writes.push(Write { number, name, ops: from_json(&ops)? });
            bytes += ops.len();
            if bytes > PUSH_BYTES {
                break;
            }
        }
        Ok(Some((Push { after: name_of(&snapshot, sent)?.unwrap_or(after), settled, writes }, bytes)))
    }
}

impl Transaction<'_> {
    /// Appends a write, and returns its number.
    pub(crate) fn write(&mut self, batch: Batch) -> Result<u64> {
        if self.settings.is_read_only() {
            return Err(Error::new("READ_ONLY", "the replica is read-only: create another one to write"));
        }
        check_ops(self.settings.prefix(), batch.drafts.iter().map(|draft| &draft.op))?;
        let (mut ops, mut bytes) = (Vec::new(), 0);
        for draft in batch.drafts {
            let mut overlay = overlay(self.sqlite, draft.op.key())?;
            let shown = overlay.clone().over(synced(self.sqlite, draft.op.key())?);
            let op = draft.finish(shown)?;
            overlay.push(&op);
            self.put_overlay(op.key(), overlay)?;
            let json = to_json(&op);
            bytes += json.len();
            if bytes > WRITE_JSON_BYTES_MAX {
                return Err(Error::bad_request(format!(
                    "the write and the values that it replaces exceed {WRITE_JSON_BYTES_MAX} bytes: \
                     write less at once, or overwrite"
                )));
            }
            ops.push(json);
        }
        self.append(&format!("[{}]", ops.join(",")))
    }

    fn append(&mut self, ops: &str) -> Result<u64> {
        self.head.outbox_bytes = self.head.outbox_bytes.saturating_add(ops.len() as u64);
        if self.head.outbox_bytes > OUTBOX_BYTES_MAX {
            let hint =
                format!("the pending writes would exceed {OUTBOX_BYTES_MAX} bytes: sync the replica first");
            return Err(Error::new("LIMIT_REACHED", hint));
        }
        let number = self.head.position.last.saturating_add(1);
        let name: u128 = if Bug::NumbersOnly.is_seeded() { number.into() } else { rand::random() };
        self.execute("INSERT INTO outbox VALUES (?, ?, ?)", (number, format!("{name:032x}"), ops))?;
        self.head.position.last = number;
        Ok(number)
    }

    /// Removes the oldest write, and returns its operations. With a reason and a message, it becomes a conflict.
    pub(crate) fn settle(&mut self, number: u64, refusal: Option<(&str, &str)>) -> Result<Vec<Op>> {
        let (_, json) = pending(self.sqlite, number)?;
        let ops: Vec<Op> = from_json(&json)?;
        for op in &ops {
            let mut overlay = overlay(self.sqlite, op.key())?;
            overlay.pop(op);
            self.put_overlay(op.key(), overlay)?;
            if refusal.is_none() {
                self.remember(number, op)?;
            }
        }
        self.execute("DELETE FROM outbox WHERE number = ?", [number])?;
        self.head.outbox_bytes = self.head.outbox_bytes.saturating_sub(json.len() as u64);
        refusal.map_or(Ok(()), |refusal| self.add_conflict(number, refusal, &json))?;
        Ok(ops)
    }

    fn put_overlay(&mut self, key: &[u8], overlay: Overlay) -> Result<()> {
        if overlay.is_empty() {
            self.execute("DELETE FROM overlays WHERE key = ?", [key])?;
        } else {
            let Overlay { hiding, adds, delta, value } = overlay;
            self.execute("REPLACE INTO overlays VALUES (?, ?, ?, ?, ?)", (key, hiding, adds, delta, value))?;
        }
        self.touch(key.to_vec());
        Ok(())
    }
}

/// Name and operations of a write that must be in the outbox.
fn pending(sqlite: &Connection, number: u64) -> Result<(String, String)> {
    let mut statement = sqlite.prepare_cached("SELECT name, ops FROM outbox WHERE number = ?")?;
    Ok(statement.query_row([number], |row| row.try_into())?)
}

/// The operations of the writes that may be in flight.
pub(super) fn oldest_ops(sqlite: &Connection) -> Result<Vec<Op>> {
    let mut statement = sqlite.prepare_cached("SELECT ops FROM outbox ORDER BY number LIMIT ?")?;
    let (mut ops, mut bytes) = (Vec::new(), 0);
    for json in statement.query_map([UNSETTLED_WRITES_MAX], |row| row.get::<_, String>(0))? {
        let json = json?;
        ops.extend(from_json::<Vec<Op>>(&json)?);
        bytes += json.len();
        if bytes > UNSETTLED_BYTES_MAX + PUSH_BYTES {
            break;
        }
    }
    Ok(ops)
}

/// The name of a write, if it is in the outbox.
pub(super) fn name_of(sqlite: &Connection, number: u64) -> Result<Option<String>> {
    let mut statement = sqlite.prepare_cached("SELECT name FROM outbox WHERE number = ?")?;
    Ok(statement.query_row([number.cast_signed()], |row| row.get(0)).optional()?)
}
