//! Tickets: whoever was let in by one connection shows it on another one.
//!
//! A ticket counts once, and for a few seconds. Knows nothing of what it is for.

use crate::limits::{self, FIRST_BYTES_TIMEOUT};
use ebla_proto::line::TICKET_BYTES;
use ebla_tls::Connection;
use ring::rand::{SecureRandom as _, SystemRandom};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use tonic::Status;

/// Random bytes, which nobody can guess.
pub type Ticket = [u8; TICKET_BYTES];

/// The tickets that count, each with its holder.
pub struct Tickets<T> {
    /// In the order of their times.
    given: Mutex<VecDeque<Given<T>>>,
}

struct Given<T> {
    ticket: Ticket,
    until: Instant,
    holder: T,
}

impl<T> Default for Tickets<T> {
    fn default() -> Self {
        Self { given: Mutex::default() }
    }
}

impl<T> Tickets<T> {
    /// Gives a ticket. When there are too many, the oldest one no longer counts. None when the system has no
    /// randomness.
    pub fn give(&self, holder: T, now: Instant) -> Option<Ticket> {
        let mut ticket = [0; TICKET_BYTES];
        SystemRandom::new().fill(&mut ticket).ok()?;
        // A TLS hand-shake begins with 0x16, and a server where TLS is optional looks at the first byte.
        ticket[0] |= 0x80;
        let mut given = self.given(now);
        if given.len() >= limits::LINE_TICKETS_MAX {
            given.pop_front();
        }
        given.push_back(Given { ticket, until: now + limits::LINE_TICKET_TIME, holder });
        Some(ticket)
    }

    /// Takes the ticket that a new connection shows first; gives its holder.
    ///
    /// # Errors
    /// When it shows none in time, or one that does not count.
    pub async fn take_from(&self, connection: &mut Connection) -> Result<T, Status> {
        let mut ticket = [0; TICKET_BYTES];
        let shown = timeout(FIRST_BYTES_TIMEOUT, connection.read_exact(&mut ticket)).await;
        let _ = shown.map_err(|_| Status::unavailable("it presents no ticket"))??;
        let holder = self.take(&ticket, Instant::now());
        holder.ok_or_else(|| Status::unavailable("its ticket is not valid"))
    }

    /// Takes a ticket back; gives its holder if it still counts.
    pub fn take(&self, ticket: &Ticket, now: Instant) -> Option<T> {
        let mut given = self.given(now);
        let at = given.iter().position(|given| given.ticket == *ticket)?;
        given.remove(at).map(|given| given.holder)
    }

    /// Those whose time is not over.
    fn given(&self, now: Instant) -> MutexGuard<'_, VecDeque<Given<T>>> {
        let mut given = self.given.lock().unwrap_or_else(PoisonError::into_inner);
        while given.front().is_some_and(|oldest| oldest.until <= now) {
            given.pop_front();
        }
        given
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_ticket_counts_once_and_for_its_time() {
        let (tickets, now) = (Tickets::default(), Instant::now());
        let [first, second] = [1, 2].map(|holder| tickets.give(holder, now).unwrap());
        let last = now + limits::LINE_TICKET_TIME - Duration::from_millis(1);
        assert_eq!(tickets.take(&second, last), Some(2));
        assert_eq!(tickets.take(&second, last), None);
        assert_eq!(tickets.take(&[0; TICKET_BYTES], last), None);
        assert_eq!(tickets.take(&first, now + limits::LINE_TICKET_TIME), None);
    }

    #[test]
    fn too_many_tickets_cost_the_oldest() {
        let (tickets, now) = (Tickets::default(), Instant::now());
        let given: Vec<Ticket> =
            (0..=limits::LINE_TICKETS_MAX).map(|holder| tickets.give(holder, now).unwrap()).collect();
        assert!(given.iter().all(|ticket| ticket[0] != 0x16), "none begins like a hand-shake");
        assert_eq!(tickets.take(&given[0], now), None);
        assert_eq!(tickets.take(&given[1], now), Some(1));
        assert_eq!(tickets.given(now).len(), limits::LINE_TICKETS_MAX - 1);
    }
}
