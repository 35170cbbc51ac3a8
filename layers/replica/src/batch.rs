//! The operations of one write.

use crate::bug::Bug;
use crate::protocol::{Base, Blob, Decimal, Op, Value};
use crate::{Error, Result};

/// Operations that take effect together or not at all, on the device and in the table.
///
/// A set or delete depends on the value that the replica shows when it is written. If the table has another value
/// by then, the batch becomes a conflict.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Batch {
    pub(crate) drafts: Vec<Draft>,
}

/// An operation before the replica has seen its row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Draft {
    pub(crate) op: Op,
    /// None: what the replica shows.
    base: Option<Base>,
}

impl Batch {
    /// A batch without operations.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a row.
    #[must_use]
    pub fn set(self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        self.op(Op::Set { key: Blob(key.into()), value: Blob(value.into()), base: Base::Any })
    }

    /// Deletes a row.
    #[must_use]
    pub fn delete(self, key: impl Into<Vec<u8>>) -> Self {
        self.op(Op::Delete { key: Blob(key.into()), base: Base::Any })
    }

    /// Adds to a counter. A missing row counts as 0. Adds of several replicas never conflict.
    #[must_use]
    pub fn add(self, key: impl Into<Vec<u8>>, delta: i64) -> Self {
        self.op(Op::Add { key: Blob(key.into()), delta: Decimal(delta) })
    }

    /// Lets the last operation replace any value.
    #[must_use]
    pub fn overwrite(self) -> Self {
        self.with_base(Base::Any)
    }

    /// Lets the last operation depend on an earlier value, such as the one that filled a form.
    #[must_use]
    pub fn based_on(self, value: Option<Value>) -> Self {
        self.with_base(Base::Seen(value))
    }

    pub(crate) fn op(mut self, op: Op) -> Self {
        self.drafts.push(Draft { op, base: None });
        self
    }

    fn with_base(mut self, base: Base) -> Self {
        if let Some(last) = self.drafts.last_mut() {
            last.base = Some(base);
        }
        self
    }
}

impl Draft {
    /// The operation for the outbox, when the replica shows this value.
    pub(crate) fn finish(mut self, shown: Option<Value>) -> Result<Op> {
        match (&mut self.op, shown) {
            _ if Bug::BlindWrite.is_seeded() => {}
            (Op::Set { base, .. } | Op::Delete { base, .. }, shown) => {
                *base = self.base.unwrap_or(Base::Seen(shown))
            }
            (Op::Add { key, .. }, Some(Value::Bytes(_))) => {
                let key = String::from_utf8_lossy(&key.0);
                return Err(Error::new(
                    "NOT_A_COUNTER",
                    format!("the key {key:?} holds no counter: delete it first"),
                ));
            }
            (Op::Add { delta, .. }, Some(Value::Counter(count))) if count.checked_add(delta.0).is_none() => {
                return Err(Error::new("COUNTER_OVERFLOW", "the sum does not fit 64 bits: add less"));
            }
            (Op::Add { .. }, Some(Value::Counter(_)) | None) => {}
        }
        Ok(self.op)
    }
}
