//! The pending operations on one row, folded so that a read takes the same time however many there are.

use crate::protocol::{Op, Value};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Overlay {
    /// Pending operations up to the last set or delete. While there is one, `value` hides the synced row.
    pub(crate) hiding: i64,
    pub(crate) value: Option<Value>,
    /// Pending adds behind those, and their sum.
    pub(crate) adds: i64,
    pub(crate) delta: i64,
}

impl Overlay {
    /// Takes a new operation.
    pub(crate) fn push(&mut self, op: &Op) {
        let value = match op {
            Op::Set { value, .. } => Some(Value::Bytes(value.0.clone())),
            Op::Delete { .. } => None,
            Op::Add { delta, .. } => return self.add(1, delta.0),
        };
        *self = Self {
            hiding: self.hiding.saturating_add(self.adds).saturating_add(1),
            value,
            adds: 0,
            delta: 0,
        };
    }

    /// Drops the oldest operation, which is `op`.
    pub(crate) fn pop(&mut self, op: &Op) {
        if self.hiding > 0 {
            self.hiding -= 1;
        } else if let Op::Add { delta, .. } = op {
            self.add(-1, delta.0.wrapping_neg());
        }
    }

    fn add(&mut self, adds: i64, delta: i64) {
        (self.adds, self.delta) = (self.adds.saturating_add(adds), self.delta.wrapping_add(delta));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.hiding == 0 && self.adds == 0
    }

    /// What a read shows.
    pub(crate) fn over(self, synced: Option<Value>) -> Option<Value> {
        match if self.hiding > 0 { self.value } else { synced } {
            None => (self.adds > 0).then_some(Value::Counter(self.delta)),
            Some(Value::Counter(count)) => Some(Value::Counter(count.wrapping_add(self.delta))),
            bytes @ Some(Value::Bytes(_)) => bytes,
        }
    }
}
