//! Memory that all requests share, such as that of their bodies. A request that does not fit is refused and
//! does not wait: two requests could each hold what the other one waits for.

use crate::limits::BUDGET_UNIT_BYTES;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// An amount of memory. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget {
    free: Arc<Semaphore>,
    units: usize,
}

/// The part of a budget that one request holds. It begins as `None`, and dropping it returns the memory.
pub type Reservation = Option<OwnedSemaphorePermit>;

/// Why a reservation cannot grow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BudgetError {
    /// It exceeds the whole budget. A retry cannot succeed.
    #[error(
        "the request needs more memory than the server allows for all requests: send or read less at once"
    )]
    TooLarge,
    /// Other requests hold too much. A retry may succeed.
    #[error("too many large requests are in flight: retry later, or send or read less at once")]
    Exhausted,
}

impl Budget {
    /// A budget of `bytes`, rounded up to 4 KiB.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        let units = bytes.div_ceil(BUDGET_UNIT_BYTES);
        Self { free: Arc::new(Semaphore::new(units)), units }
    }

    /// Grows `reservation` to `bytes` in total, rounded up to 4 KiB. It never shrinks.
    ///
    /// # Errors
    /// When that does not fit. The reservation stays as it was.
    pub fn reserve(&self, reservation: &mut Reservation, bytes: usize) -> Result<(), BudgetError> {
        let units = bytes.div_ceil(BUDGET_UNIT_BYTES);
        if units > self.units {
            return Err(BudgetError::TooLarge);
        }
        let held = reservation.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = u32::try_from(units.saturating_sub(held)).map_err(|_| BudgetError::TooLarge)?;
        if more == 0 {
            return Ok(());
        }
        let more = Arc::clone(&self.free).try_acquire_many_owned(more).map_err(|_| BudgetError::Exhausted)?;
        match reservation {
            Some(held) => held.merge(more),
            None => *reservation = Some(more),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_grow_within_the_budget_and_are_returned() {
        let (budget, unit) = (Budget::new(3 * BUDGET_UNIT_BYTES), BUDGET_UNIT_BYTES);
        let (mut first, mut second) = (None, None);
        for (bytes, free) in [(0, 3), (1, 2), (unit, 2), (unit + 1, 1), (1, 1)] {
            assert_eq!(budget.reserve(&mut first, bytes), Ok(()));
            assert_eq!(budget.free.available_permits(), free, "{bytes}");
        }
        assert_eq!(budget.reserve(&mut second, 2 * unit), Err(BudgetError::Exhausted));
        assert_eq!(budget.reserve(&mut first, 3 * unit + 1), Err(BudgetError::TooLarge));
        assert_eq!(budget.free.available_permits(), 1, "a refusal changes nothing");
        drop(first);
        assert_eq!(budget.reserve(&mut second, 3 * unit), Ok(()));
    }
}
