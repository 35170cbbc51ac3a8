//! A tablet as a list of versions, of which a prefix is on D copies.

use crate::protocol::{Base, Blob, Id, Op, Receipt, Row, Value};
use std::collections::BTreeMap;

pub(super) type Rows = BTreeMap<Vec<u8>, Value>;

#[derive(Clone, Default)]
pub(super) struct Version {
    pub(super) ts: u64,
    pub(super) rows: Rows,
    pub(super) written: BTreeMap<Vec<u8>, u64>,
    pub(super) receipts: BTreeMap<Id, Receipt>,
}

impl Version {
    /// False if the base of the operation does not hold.
    pub(super) fn apply(&mut self, op: &Op) -> bool {
        let (key, old) = (op.key().to_vec(), self.rows.get(op.key()));
        self.written.insert(key.clone(), self.ts);
        match op {
            Op::Set { base: Base::Seen(seen), .. } | Op::Delete { base: Base::Seen(seen), .. }
                if seen.as_ref() != old =>
            {
                return false;
            }
            Op::Set { value, .. } => self.rows.insert(key, Value::Bytes(value.0.clone())),
            Op::Delete { .. } => self.rows.remove(&key),
            Op::Add { delta, .. } => {
                self.rows.insert(key, Value::Counter(old.and_then(Value::as_counter).unwrap_or(0) + delta.0))
            }
        };
        true
    }

    pub(super) fn rows_after(&self, ts: u64) -> Vec<Row> {
        let newer = self.rows.iter().filter(|(key, _)| self.written[*key] > ts);
        newer.map(|(key, value)| Row::new(key.clone(), value.clone())).collect()
    }

    pub(super) fn deleted_after(&self, ts: u64) -> Vec<Blob> {
        let gone =
            self.written.iter().filter(|(key, written)| **written > ts && !self.rows.contains_key(*key));
        gone.map(|(key, _)| Blob(key.clone())).collect()
    }
}

pub(super) struct Table {
    pub(super) log: Vec<Version>,
    /// So many versions are on D copies.
    pub(super) safe: usize,
    /// A watch cannot continue below this timestamp.
    pub(super) floor: u64,
    /// The servers have restarted before this timestamp.
    pub(super) started: u64,
    /// Whether it went back to a disk snapshot, which a watch does not notice.
    pub(super) is_snapshot: bool,
    /// The rows at each timestamp, also those of versions that were lost.
    pub(super) history: Vec<Rows>,
}

impl Table {
    pub(super) fn new() -> Self {
        Self {
            log: vec![Version::default()],
            safe: 1,
            floor: 0,
            started: 0,
            is_snapshot: false,
            history: vec![Rows::new()],
        }
    }

    pub(super) fn newest(&self) -> &Version {
        self.log.last().unwrap()
    }

    pub(super) fn newest_safe(&self) -> &Version {
        &self.log[self.safe - 1]
    }

    pub(super) fn draft(&self) -> Version {
        Version { ts: self.history.len() as u64, ..self.newest().clone() }
    }

    pub(super) fn commit(&mut self, version: Version) {
        self.history.push(version.rows.clone());
        self.log.push(version);
    }

    pub(super) fn replicate(&mut self) {
        self.safe = self.log.len();
    }

    /// A failover, or a restore if fewer than the safe versions stay.
    pub(super) fn truncate(&mut self, versions: usize) {
        self.log.truncate(versions);
        self.safe = versions;
    }

    pub(super) fn at(&self, ts: u64) -> &Version {
        self.log.iter().rfind(|version| version.ts <= ts).unwrap()
    }

    /// Whether a watch notices that this timestamp belongs to another history.
    pub(super) fn breaks_at(&self, ts: u64) -> bool {
        self.at(ts).ts != ts && !self.is_snapshot
    }
}
