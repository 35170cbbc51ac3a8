//! The memory of one statement, within that of its worker.
//!
//! Sorts, groups and joins reserve memory in a [`StatementPool`], and spill or fail at its limit. An [`Account`] counts
//! that memory and all other. Its limit is higher by [`WORKING_BYTES`], because operators that spill fill their pool.

use super::checkpoint;
use crate::limits::{UNCOUNTED_BYTES, WORKING_BYTES};
use datafusion::common::{Result, resources_err};
use datafusion::execution::memory_pool::{
    FairSpillPool, GreedyMemoryPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) fn exhausted() -> ebla_pgtypes::Error {
    let hint = "the statement needs more memory than it may use: use fewer or smaller values, or raise --query-memory";
    ebla_pgtypes::Error::new("53200", hint)
}

/// The memory that a statement or a worker holds.
#[derive(Debug)]
pub(crate) struct Account {
    used: AtomicUsize,
    limit: usize,
    /// The account of a statement is a part of its worker's.
    worker: Option<Arc<Account>>,
}

impl Account {
    pub(crate) fn new(pool_bytes: usize, worker: Option<Arc<Self>>) -> Arc<Self> {
        Self::with_limit(pool_bytes.saturating_add(WORKING_BYTES), worker)
    }

    pub(crate) fn with_limit(limit: usize, worker: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), limit, worker })
    }

    /// For the expressions of a fragment or a feed.
    pub(crate) fn standalone() -> Arc<Self> {
        Self::new(0, None)
    }

    pub(crate) fn of_worker(self: Arc<Self>) -> Arc<Self> {
        self.worker.clone().unwrap_or(self)
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub(crate) fn free(&self) -> usize {
        self.limit.saturating_sub(self.used())
    }

    fn check(&self, bytes: usize) -> ebla_pgtypes::Result<()> {
        if bytes > self.free() {
            return Err(exhausted());
        }
        if self.worker.as_ref().is_some_and(|worker| bytes > worker.free()) {
            let hint = "the statements of the worker have used up its memory: try again, or raise --memory";
            return Err(ebla_pgtypes::Error::new("53200", hint));
        }
        Ok(())
    }

    fn add(&self, bytes: usize) {
        self.used.fetch_add(bytes, Relaxed);
        self.worker.iter().for_each(|worker| worker.add(bytes));
    }

    fn remove(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Relaxed);
        self.worker.iter().for_each(|worker| worker.remove(bytes));
    }
}

/// Memory that counts in an account until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    account: Arc<Account>,
    bytes: usize,
}

impl Charge {
    pub(crate) fn to(account: &Arc<Account>) -> Self {
        Self { account: Arc::clone(account), bytes: 0 }
    }

    pub(crate) fn of(bytes: usize, account: &Arc<Account>) -> ebla_pgtypes::Result<Self> {
        let mut charge = Self::to(account);
        charge.resize(bytes).map(|()| charge)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Fails unless it could be resized to `bytes`. A small charge always can, so that small statements always run.
    pub(crate) fn check(&self, bytes: usize) -> ebla_pgtypes::Result<()> {
        if bytes <= UNCOUNTED_BYTES { Ok(()) } else { self.account.check(bytes.saturating_sub(self.bytes)) }
    }

    pub(crate) fn resize(&mut self, bytes: usize) -> ebla_pgtypes::Result<()> {
        self.check(bytes)?;
        if bytes > self.bytes {
            self.account.add(bytes - self.bytes);
        } else if bytes < self.bytes {
            self.account.remove(self.bytes - bytes);
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.account.remove(self.bytes);
    }
}

/// An operator gets memory only if both pools have it.
#[derive(Debug)]
pub(crate) struct StatementPool {
    pub(crate) own: FairSpillPool,
    pub(crate) worker: Arc<GreedyMemoryPool>,
    pub(crate) account: Arc<Account>,
    /// The input at which a sort spills; none if it cannot.
    pub(crate) run_bytes: Option<usize>,
}

impl fmt::Display for StatementPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.own.fmt(f)
    }
}

impl MemoryPool for StatementPool {
    fn name(&self) -> &str {
        "statement"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.own.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.own.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, bytes: usize) {
        self.own.grow(reservation, bytes);
        self.worker.grow(reservation, bytes);
        self.account.add(bytes);
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        self.own.shrink(reservation, bytes);
        self.worker.shrink(reservation, bytes);
        self.account.remove(bytes);
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        // A sort merges and spills for a long time without reading or returning a batch.
        checkpoint()?;
        let is_sort = reservation.consumer().name().starts_with("ExternalSorter[");
        let step = reservation.size()..reservation.size() + bytes;
        if is_sort && step.start > 0 && self.run_bytes.is_some_and(|run_bytes| step.contains(&run_bytes)) {
            return resources_err!("the run of a sort is full");
        }
        self.worker.try_grow(reservation, bytes)?;
        self.own.try_grow(reservation, bytes).inspect_err(|_| self.worker.shrink(reservation, bytes))?;
        self.account.add(bytes);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.own.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.own.memory_limit()
    }
}
