//! What the buffered writes of a transaction make of the rows of one table. Only the commit judges their conditions.

use crate::calls::{Cell, Row, Value};
use crate::error::Error;
use crate::ranges::Scan;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Action;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::Reason;
use std::collections::BTreeMap;

#[derive(Default, Debug)]
pub(super) struct WriteSet {
    rows: BTreeMap<Bytes, Written>,
    /// Range deletes. The entries of `rows` in them are later.
    deleted: Vec<KeyRange>,
}

#[derive(Debug)]
struct Written {
    base: Base,
    /// The sum of the adds since then.
    added: Option<i128>,
}

#[derive(PartialEq, Eq, Debug)]
enum Base {
    Stored,
    Deleted,
    Set(Bytes),
}

impl Written {
    fn is_live(&self) -> bool {
        self.base != Base::Deleted || self.added.is_some()
    }

    fn over(&self, key: &[u8], stored: Option<Value>) -> Result<Option<Value>, Error> {
        let base = match &self.base {
            Base::Stored => stored,
            Base::Deleted => None,
            Base::Set(value) => Some(Value::Bytes(value.clone())),
        };
        let Some(added) = self.added else { return Ok(base) };
        let refuse = |reason, why| {
            Error::new(reason, format!("the transaction adds to row \"{}\", {why}", key.escape_ascii()))
        };
        match base.unwrap_or(Value::Counter(0)) {
            Value::Bytes(_) => Err(refuse(Reason::NotACounter, "which is no counter: delete the row first")),
            Value::Counter(count) => i64::try_from(i128::from(count) + added)
                .map(|sum| Some(Value::Counter(sum)))
                .map_err(|_| refuse(Reason::CounterOverflow, "which would overflow: add less")),
        }
    }
}

impl WriteSet {
    /// Notes an action. The commit refuses those that this ignores.
    pub(super) fn note(&mut self, action: &Action) {
        match action {
            Action::Set { key, value, .. } => {
                self.rows.insert(key.clone(), Written { base: Base::Set(value.clone()), added: None });
            }
            Action::Delete { key, .. } => {
                self.rows.insert(key.clone(), Written { base: Base::Deleted, added: None });
            }
            Action::Add { key, delta, .. } => {
                let base = if self.deletes(key) { Base::Deleted } else { Base::Stored };
                let row = self.rows.entry(key.clone()).or_insert(Written { base, added: None });
                *row.added.get_or_insert(0) += i128::from(*delta);
            }
            Action::DeleteRange { from, to } => {
                let Ok(range) = KeyRange::new(from.clone(), to.clone()) else { return };
                self.rows.retain(|key, _| !range.contains(key));
                self.deleted.push(range);
            }
            Action::Append { .. } | Action::Room { .. } => {}
        }
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = KeyRange> {
        self.rows.keys().map(|key| KeyRange::only(key)).chain(self.deleted.iter().cloned())
    }

    fn deletes(&self, key: &[u8]) -> bool {
        self.deleted.iter().any(|range| range.contains(key))
    }

    /// Whether the stored row no longer matters.
    pub(super) fn hides(&self, key: &[u8]) -> bool {
        self.rows.get(key).map_or_else(|| self.deletes(key), |row| row.base != Base::Stored)
    }

    /// The most stored rows that it hides in `range`; none for any number.
    pub(super) fn hidden_max(&self, range: &KeyRange) -> Option<u64> {
        let is_bounded = !self.deleted.iter().any(|deleted| deleted.overlaps(range));
        is_bounded.then(|| self.within(range).count() as u64)
    }

    fn within(&self, range: &KeyRange) -> impl Iterator<Item = (&Bytes, &Written)> {
        self.rows.range::<Bytes, _>(range.start()..).take_while(|(key, _)| range.contains(key))
    }

    /// The result of a get.
    pub(super) fn over_cell(&self, key: &[u8], stored: Option<Cell>) -> Result<Option<Cell>, Error> {
        let Some(row) = self.rows.get(key) else { return Ok(stored.filter(|_| !self.deletes(key))) };
        let expires_ms =
            stored.as_ref().filter(|_| row.base == Base::Stored).and_then(|cell| cell.expires_ms);
        Ok(row.over(key, stored.map(|cell| cell.value))?.map(|value| Cell {
            value,
            ts: Hlc::MIN,
            expires_ms,
        }))
    }

    /// The result of a scan of `range`, before its limit. `stored` has no hidden row.
    pub(super) fn over_rows(
        &self,
        scan: &Scan,
        range: &KeyRange,
        stored: Vec<Row>,
    ) -> Result<Vec<Row>, Error> {
        let mut rows: BTreeMap<Bytes, Row> = stored.into_iter().map(|row| (row.key.clone(), row)).collect();
        for (key, written) in self.within(range) {
            let (stored, expires_ms) =
                rows.remove(key).map_or((None, None), |row| (Some(row.value), row.expires_ms));
            let value = if scan.keys_only {
                written.is_live().then(|| Value::Bytes(Bytes::new()))
            } else {
                written.over(key, stored)?
            };
            rows.extend(
                value.map(|value| (key.clone(), Row { key: key.clone(), value, ts: Hlc::MIN, expires_ms })),
            );
        }
        Ok(if scan.reverse { rows.into_values().rev().collect() } else { rows.into_values().collect() })
    }
}
