//! The memory of one statement, within that of its worker.

use datafusion::common::{Result, resources_err};
use datafusion::execution::memory_pool::{
    FairSpillPool, GreedyMemoryPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use std::fmt;
use std::sync::Arc;

/// An operator gets memory only if both pools have it.
#[derive(Debug)]
pub(crate) struct StatementPool {
    pub(crate) own: FairSpillPool,
    pub(crate) worker: Arc<GreedyMemoryPool>,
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
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        self.own.shrink(reservation, bytes);
        self.worker.shrink(reservation, bytes);
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        let is_sort = reservation.consumer().name().starts_with("ExternalSorter[");
        let step = reservation.size()..reservation.size() + bytes;
        if is_sort && step.start > 0 && self.run_bytes.is_some_and(|run_bytes| step.contains(&run_bytes)) {
            return resources_err!("the run of a sort is full");
        }
        self.worker.try_grow(reservation, bytes)?;
        self.own.try_grow(reservation, bytes).inspect_err(|_| self.worker.shrink(reservation, bytes))
    }

    fn reserved(&self) -> usize {
        self.own.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.own.memory_limit()
    }
}
