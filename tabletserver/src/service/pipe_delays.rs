//! The writes of one pipe that wait because of backpressure. They keep their order, and the pipe's reads go on.

use crate::host::backpressure::{overloaded, patience};
use crate::host::intake::Reservation;
use crate::request::PlacedWrite;
use ebla_kernel::ids::Tick;
use ebla_kernel::meta::TableKind;
use ebla_proto::error::ApiError;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// A write of a pipe.
pub(super) struct PipedWrite {
    /// The client's number for it.
    pub(super) call: u64,
    pub(super) write: PlacedWrite,
    /// Its length on the wire.
    pub(super) bytes: usize,
    /// That of its frame.
    pub(super) reservation: Option<Arc<Reservation>>,
}

/// Waiting writes, each with the time at which it may continue. These times rise.
#[derive(Default)]
pub(super) struct Delays {
    waiting: VecDeque<(Instant, PipedWrite)>,
    alarm: Option<Pin<Box<Sleep>>>,
}

impl Delays {
    /// Whether `write` has to wait, for its own delay or behind others.
    pub(super) fn holds_up(&self, write: &PlacedWrite) -> bool {
        write.delay.is_some() || !self.waiting.is_empty() && write.tablet.kind == TableKind::Durable
    }

    /// Lets a write wait.
    ///
    /// # Errors
    /// `OVERLOADED` if the writes before it wait longer than it can.
    pub(super) fn push(&mut self, piped: PipedWrite, now: Tick) -> Result<(), ApiError> {
        let before = self.waiting.back().map(|(until, _)| *until);
        let timeout = Duration::from_millis(piped.write.deadline.ms_since(now));
        if before > Some(Instant::now() + patience(timeout)) {
            return Err(overloaded());
        }
        let own = piped.write.delay.as_ref().map(|delay| delay.until);
        self.waiting.push_back((own.max(before).unwrap_or_else(Instant::now), piped));
        Ok(())
    }

    /// The next write that has waited for long enough. Without writes it is pending, and sets no alarm.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<PipedWrite> {
        let Some(&(until, _)) = self.waiting.front() else { return Poll::Pending };
        if until > Instant::now() {
            let alarm = self.alarm.get_or_insert_with(|| Box::pin(sleep_until(until)));
            if alarm.deadline() != until {
                alarm.as_mut().reset(until);
            }
            ready!(alarm.as_mut().poll(context));
        }
        let (_, mut piped) = self.waiting.pop_front().expect("it was there just now");
        piped.write.delay = None;
        Poll::Ready(piped)
    }
}
