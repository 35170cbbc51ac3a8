//! Counts the buffered writes of a transaction in the memory of its worker.

use crate::error::{Result, failure};
use crate::governor::memory::Charge;
use crate::governor::{self, lock};
use ebla_client::Reason;
use std::sync::{Arc, Mutex};

/// A transaction shares it with its running statement, so it lasts until the commit ends.
#[derive(Clone, Default)]
pub(crate) struct WriteMemory(Arc<Mutex<Option<Charge>>>);

impl WriteMemory {
    /// Sets the total.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<()> {
        let mut charge = lock(&self.0);
        let charge = charge.get_or_insert_with(|| Charge::to(&governor::memory().of_worker()));
        charge.resize(bytes).map_err(|_| {
            let hint = "the worker has no memory left for these writes: change fewer rows at once, or raise its --memory";
            failure(Reason::LimitReached, "53200", hint)
        })
    }

    pub(crate) fn shrink_to(&self, bytes: usize) {
        if let Some(charge) = &mut *lock(&self.0) {
            _ = charge.resize(bytes.min(charge.bytes()));
        }
    }
}
