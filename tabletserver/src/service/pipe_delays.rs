//! The writes of one pipe that wait because compaction or copies are behind. Those of a tablet keep their order, and
//! the pipe's reads go on.

use crate::host::backpressure::limits::CREDIT_LOOK_EVERY;
use crate::host::backpressure::{overloaded, patience};
use crate::host::id_map::IdMap;
use crate::host::intake::Reservation;
use crate::request::{CreditWait, Node, PlacedWrite};
use ebla_kernel::ids::{TabletId, Tick};
use ebla_kernel::meta::TableKind;
use ebla_proto::error::ApiError;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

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

/// Writes that wait for replication credit. Each tablet has its own queue, so it holds up no other one.
#[derive(Default)]
pub(super) struct CreditQueues {
    tablets: IdMap<TabletId, VecDeque<(CreditWait, PipedWrite)>>,
    /// None while no write waits.
    alarm: Option<Pin<Box<Sleep>>>,
}

impl CreditQueues {
    /// Whether `write` has to wait, for credit or behind others.
    pub(super) fn holds_up(&self, node: &Node, write: &PlacedWrite) -> bool {
        node.lacks_credit(&write.tablet)
            || self.alarm.is_some() && self.tablets.contains_key(&write.tablet.id)
    }

    /// Lets a write wait. Poll afterwards.
    pub(super) fn push(&mut self, node: &Node, piped: PipedWrite) {
        let wait = node.begin_credit_wait(&piped.write.ops, piped.write.deadline);
        self.tablets.entry(piped.write.tablet.id).or_default().push_back((wait, piped));
        self.alarm.get_or_insert_with(|| Box::pin(sleep(CREDIT_LOOK_EVERY)));
    }

    /// Some writes whose wait has ended, each with its credit or its refusal. Poll until it is pending.
    pub(super) fn poll_ended(
        &mut self,
        node: &Node,
        context: &mut Context<'_>,
    ) -> Poll<Vec<(PipedWrite, Result<(), ApiError>)>> {
        let Some(alarm) = &mut self.alarm else { return Poll::Pending };
        ready!(alarm.as_mut().poll(context));
        let mut ended = Vec::new();
        self.tablets.retain(|_, queue| {
            while let Some(result) =
                queue.front().and_then(|(wait, piped)| node.try_credit(&piped.write.tablet, wait))
            {
                ended.extend(queue.pop_front().map(|(_, piped)| (piped, result)));
            }
            !queue.is_empty()
        });
        self.alarm = (!self.tablets.is_empty()).then(|| Box::pin(sleep(CREDIT_LOOK_EVERY)));
        Poll::Ready(ended)
    }
}
