//! Tickets name the receipts of calls. Connections pass them on, so a slot has only as many receipts as it has had writers at a time.

use crate::edit::Ticket;
use crate::limits::FREE_TICKETS_MAX;
use crate::store::keys::Slot;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Which calls of a table have receipts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Receipts {
    /// All writes.
    Full,
    /// All writes, but long replies are not kept.
    Small,
    /// As [`Self::Small`], only for calls with a blocking pop.
    OnlyPops,
}

/// The tickets that no connection holds, by slot.
#[derive(Debug)]
pub struct Tickets {
    free: Mutex<BTreeSet<(u16, Ticket)>>,
    random: fn() -> [u64; 2],
}

impl Tickets {
    /// Whoever can guess a result of `random` can read the replies in its receipts.
    #[must_use]
    pub const fn new(random: fn() -> [u64; 2]) -> Self {
        Self { free: Mutex::new(BTreeSet::new()), random }
    }

    fn free(&self) -> MutexGuard<'_, BTreeSet<(u16, Ticket)>> {
        self.free.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, slot: u16) -> (u16, Ticket) {
        let mut free = self.free();
        let found = free.range((slot, Ticket::default())..).next().copied().filter(|found| found.0 == slot);
        let taken = found.unwrap_or_else(|| (slot, Ticket { connection: (self.random)(), number: 0 }));
        free.remove(&taken);
        taken
    }
}

/// The ticket of a connection. It keeps it while it writes to the same slot.
#[derive(Debug)]
pub(crate) struct Lease {
    pub receipts: Receipts,
    tickets: &'static Tickets,
    held: Option<(u16, Ticket)>,
}

impl Lease {
    pub(crate) fn new(tickets: &'static Tickets, receipts: Receipts) -> Self {
        Self { receipts, tickets, held: None }
    }

    /// The ticket for a new call. Nobody may ask for the outcome of the last one afterwards.
    pub(crate) fn issue(&mut self, Slot(slot): Slot) -> Ticket {
        if self.held.is_some_and(|(held, _)| held != slot) {
            self.release();
        }
        let (_, ticket) = self.held.get_or_insert_with(|| self.tickets.take(slot));
        ticket.number += 1;
        *ticket
    }

    /// Moves its ticket to a new lease.
    pub(crate) fn split_off(&mut self) -> Self {
        Self { receipts: self.receipts, tickets: self.tickets, held: self.held.take() }
    }

    fn release(&mut self) {
        let Some(held) = self.held.take() else { return };
        let mut free = self.tickets.free();
        if free.len() < FREE_TICKETS_MAX {
            free.insert(held);
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.release();
    }
}
