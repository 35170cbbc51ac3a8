//! The way to the sequencer, and which thread runs its rounds.
//!
//! To wake a thread costs more than a short round. So a thread that brings a short input runs the round itself if
//! the sequencer is free. Every other input waits in a channel for the sequencer's own thread, which also keeps the
//! timers. Invariants:
//!
//! - One thread at a time has the sequencer. No other thread than its own ever waits for it.
//! - No input passes an earlier one: inputs leave the channels only while the sequencer is taken, and a visitor
//!   runs no round while one waits there.
//! - A visitor waits for no disk. If its round may need a higher bound of the clock, it runs none.

use super::messages::{Control, Request, Requests, SubmitError};
use super::sequencer::{Rest, Sequencer};
use crate::error::Error;
use crate::limits;
use crossbeam::channel::{Select, Sender};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, PoisonError};

/// The way in, for all other threads and tasks.
#[derive(Clone)]
pub struct SequencerHandle {
    /// Requests. Their number is bounded, not that of messages.
    pub requests: Sender<Requests>,
    /// Completions and orders; bounded by the groups and tablets there are.
    pub control: Sender<Control>,
    places: Arc<AtomicUsize>,
    /// The sequencer between two rounds; none before its thread begins, and after it has ended.
    seat: Arc<Mutex<Option<Box<Sequencer>>>>,
}

impl SequencerHandle {
    /// The way to a sequencer that has the other ends.
    #[must_use]
    pub fn new(requests: Sender<Requests>, control: Sender<Control>) -> Self {
        Self { requests, control, places: Arc::default(), seat: Arc::default() }
    }

    /// Hands requests over without waiting. The sequencer takes all of them before it hands a group to the log.
    ///
    /// # Errors
    /// `Full` or `Stopped`; nothing was done.
    pub fn submit(&self, requests: Vec<Request>) -> Result<(), SubmitError> {
        let requests = Requests::new(requests, &self.places).ok_or(SubmitError::Full)?;
        let is_next = |sequencer: &Sequencer| self.requests.is_empty() && sequencer.takes_requests_at_once();
        match self.visit(requests.steps(), requests, is_next, Sequencer::round_for_requests) {
            None => Ok(()),
            Some(requests) => self.requests.send(requests).map_err(|_| SubmitError::Stopped),
        }
    }

    /// Tells the sequencer something that takes about so many steps of cores, and no timestamp. False when the
    /// sequencer has ended.
    pub fn tell(&self, steps: usize, control: Control) -> bool {
        let left = self.visit(steps, control, |_| true, Sequencer::round_for);
        left.is_none_or(|control| self.control.send(control).is_ok())
    }

    /// Runs the round for an input on this thread, or gives the input back.
    fn visit<T>(
        &self,
        steps: usize,
        input: T,
        is_next: impl FnOnce(&Sequencer) -> bool,
        round: impl FnOnce(&mut Sequencer, T),
    ) -> Option<T> {
        if steps > limits::VISIT_STEPS_MAX {
            return Some(input);
        }
        let Ok(mut seat) = self.seat.try_lock() else { return Some(input) };
        let Some(mut sequencer) = seat.take_if(|sequencer| self.control.is_empty() && is_next(sequencer))
        else {
            return Some(input);
        };
        // After a panic the seat stays empty, and the sequencer's thread ends the server.
        *seat = catch_unwind(AssertUnwindSafe(move || {
            round(&mut sequencer, input);
            sequencer
        }))
        .ok();
        let is_due = seat.as_ref().is_none_or(|sequencer| sequencer.needs_its_thread());
        drop(seat);
        if is_due {
            // Without that thread the server ends.
            let _ = self.control.send(Control::Round);
        }
        None
    }

    /// The sequencer's own thread: runs the rounds that no visitor runs, until it is told to stop.
    ///
    /// # Errors
    /// When the round of a visitor has panicked.
    pub fn run(&self, sequencer: Sequencer) -> Result<(), Error> {
        let (requests, control) = sequencer.inputs();
        let lock = || self.seat.lock().unwrap_or_else(PoisonError::into_inner);
        *lock() = Some(Box::new(sequencer));
        loop {
            let mut seat = lock();
            let mut sequencer = seat.take().ok_or_else(|| Error::Fatal { what: "sequencer".to_owned() })?;
            if !sequencer.round() {
                return Ok(());
            }
            let Rest { time, takes_requests } = sequencer.begin_rest();
            *seat = Some(sequencer);
            drop(seat);
            let mut inputs = Select::new();
            inputs.recv(&control);
            if takes_requests {
                inputs.recv(&requests);
            }
            // The next round finds out what it was.
            let _ = inputs.ready_timeout(time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::{Ask, Reply};
    use super::*;
    use crossbeam::channel;
    use ebla_kernel::ids::{TabletId, Tick};
    use tokio::sync::oneshot;

    fn requests(count: usize) -> Vec<Request> {
        let ask = || Request {
            tablet: TabletId(1),
            ask: Ask::Barrier,
            deadline: Tick(0),
            reply: Reply::Once(oneshot::channel().0),
        };
        std::iter::repeat_with(ask).take(count).collect()
    }

    #[test]
    fn requests_wait_together_and_are_bounded_one_by_one() {
        let (requests_to, waiting) = channel::unbounded();
        let sequencer = SequencerHandle::new(requests_to, channel::unbounded().0);
        assert_eq!(sequencer.submit(requests(limits::REQUESTS_WAITING_MAX - 1)), Ok(()));
        assert_eq!(sequencer.submit(requests(2)), Err(SubmitError::Full));
        assert_eq!(sequencer.submit(requests(1)), Ok(()));
        assert_eq!(waiting.recv().unwrap().all.len(), limits::REQUESTS_WAITING_MAX - 1);
        assert_eq!(sequencer.submit(requests(2)), Ok(()));
        drop(waiting);
        assert_eq!(sequencer.submit(requests(1)), Err(SubmitError::Stopped));
    }
}
