//! What a statement knows of its session and its transaction.

use super::cursor::Cursors;
use super::effects::Backend;
use super::named::NamedStatements;
use super::transaction::locks::Clock;
use crate::catalog::settings::{Settings, Shared};
use ebla_pgtypes::Context;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Whether a session is in a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Status {
    /// Autocommit: each statement is its own transaction.
    Idle,
    /// After `BEGIN`.
    Open,
    /// After an error in a transaction. Only a rollback continues.
    Failed,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    pub(crate) settings: Arc<Shared>,
    pub(crate) clock: Clock,
    pub(crate) cursors: Cursors,
    pub(crate) statements: NamedStatements,
    pub(crate) backend: Arc<Backend>,
    /// What `now()` returns: the time of `BEGIN`, or else of the first statement. It is derived from that statement's
    /// timestamp, because the worker's wall clock may be wrong.
    pub(crate) transaction_us: Arc<OnceLock<i64>>,
    /// The time from the start of the transaction to that of the statement.
    pub(crate) age: Duration,
}

impl Caller {
    /// The context of a statement that began with these settings, and reads at this time.
    pub(crate) fn context(&self, settings: &Settings, read_us: i64) -> Context {
        let (now, age_us) = match settings.at() {
            0 => (self.began_us(read_us), self.age.as_micros() as i64),
            _ => (read_us, 0),
        };
        Context {
            style: settings.style().clone(),
            transaction_us: Some(now),
            statement_us: Some(now + age_us),
            session: Some(Arc::clone(&self.settings) as _),
            interrupt: crate::governor::interrupt(),
            ..Context::default()
        }
    }

    /// The first call fixes the time of the transaction.
    pub(crate) fn began_us(&self, read_us: i64) -> i64 {
        // Timestamps have whole milliseconds. With a fraction, it could precede the last transaction.
        *self.transaction_us.get_or_init(|| read_us - self.age.as_millis() as i64 * 1_000)
    }

    /// For a statement that is only described. It does not fix the time of the transaction.
    pub(crate) fn describing(&self) -> Self {
        Self { transaction_us: Arc::new(OnceLock::clone(&self.transaction_us)), ..self.clone() }
    }
}
