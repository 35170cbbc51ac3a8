//! The way to the sequencer, and which thread runs its rounds.
//!
//! To wake a thread costs more than a short round. So a thread that brings a short input runs the round itself if
//! the sequencer is free. Every other input waits in a channel for the sequencer's own thread, which also keeps the
//! timers. Invariants:
//!
//! - One thread at a time has the sequencer. No other thread than its own ever waits for it.
//! - No input passes an earlier one: inputs leave the channels only while the sequencer is taken, and a courier
//!   runs no round while one waits there.
//! - While the log syncs, single writes queue in the channel and wake no thread. The round after the sync takes them
//!   all. The writes of separate clients therefore share one round, and one message to each follower. Between
//!   syncs, a busy sequencer lets them queue until the runtime has polled all ready connections.
//! - A courier waits for no disk. If its round may need a higher bound of the clock, it runs none.

use super::departures::SentNotes;
use super::messages::{Control, Request, Requests, SubmitError};
use crate::limits;
use crate::storage::error::Error;
use crossbeam::channel::{SendError, Sender};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;
use tokio::runtime::Handle;

/// Until when single writes wait in the channel, so that they share a round.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Gathering {
    /// The end of the log's sync.
    Sync,
    /// The runtime has polled the connections that are ready.
    ReadyTasks,
}

/// What threads do with a sequencer.
pub trait Rounds: Send {
    /// The round of its own thread: does everything that waits or is due. False when nothing may follow.
    fn round(&mut self) -> bool;

    /// The round of a courier that brings requests.
    fn round_for_requests(&mut self, requests: Requests);

    /// The round of a courier that brings anything else.
    fn round_for(&mut self, control: Control);

    /// Whether it takes requests now, and has their timestamps without a sync.
    fn takes_requests_at_once(&self) -> bool;

    /// Until when these requests wait for others, if they do.
    fn gathers(&self, requests: &Requests) -> Option<Gathering>;

    /// Says how long its thread may sleep if no input comes.
    fn begin_rest(&mut self) -> Duration;

    /// Whether a courier has left work for which the thread would not wake up in time.
    fn needs_its_thread(&self) -> bool;
}

/// A channel to the sequencer's thread. That thread cannot sleep on the channels themselves: to wait for one without
/// taking its input, it would spin and yield first, which takes milliseconds on a busy machine.
pub struct Inlet<T> {
    channel: Sender<T>,
    thread: Arc<OnceLock<Thread>>,
}

impl<T> Inlet<T> {
    /// Lets an input wait, and wakes the thread.
    ///
    /// # Errors
    /// When the sequencer has ended.
    pub fn send(&self, input: T) -> Result<(), SendError<T>> {
        self.channel.send(input)?;
        self.wake();
        Ok(())
    }

    /// Whether no input waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.channel.is_empty()
    }

    fn wake(&self) {
        // A thread that has not begun looks at its inputs first.
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }
}

impl<T> Clone for Inlet<T> {
    fn clone(&self) -> Self {
        Self { channel: self.channel.clone(), thread: Arc::clone(&self.thread) }
    }
}

/// The way in, for all other threads and tasks.
#[derive(Clone)]
pub struct SequencerHandle {
    /// Requests. Their number is bounded, not that of messages.
    pub requests: Inlet<Requests>,
    /// Completions and orders; bounded by the groups and tablets there are.
    pub control: Inlet<Control>,
    /// What has left for other servers.
    pub sent: SentNotes,
    places: Arc<AtomicUsize>,
    /// The sequencer between two rounds; none before its thread begins, and after it has ended.
    seat: Arc<Mutex<Option<Box<dyn Rounds>>>>,
}

impl SequencerHandle {
    /// The way to a sequencer that has the other ends.
    #[must_use]
    pub fn new(requests: Sender<Requests>, control: Sender<Control>) -> Self {
        let requests = Inlet { channel: requests, thread: Arc::default() };
        let control = Inlet { channel: control, thread: Arc::clone(&requests.thread) };
        Self { requests, control, sent: SentNotes::default(), places: Arc::default(), seat: Arc::default() }
    }

    /// Takes places for requests in the queue.
    pub(super) fn admit(&self, requests: Vec<Request>) -> Result<Requests, SubmitError> {
        Requests::new(requests, &self.places).ok_or(SubmitError::Full)
    }

    /// Hands requests over without waiting. The sequencer takes all of them before it hands a group to the log.
    pub(super) fn submit(&self, requests: Requests) -> Result<(), SubmitError> {
        if self.places.load(Ordering::Relaxed) <= limits::COURIER_STEPS_MAX
            && let Ok(seat) = self.seat.try_lock()
            && let Some(until) = seat.as_ref().and_then(|sequencer| sequencer.gathers(&requests))
        {
            // Somebody is already bound to take those that wait.
            if until == Gathering::ReadyTasks && self.requests.is_empty() {
                self.run_round_after_ready_tasks();
            }
            // The seat is held meanwhile, so the sync cannot end unnoticed.
            return self.requests.channel.send(requests).map_err(|_| SubmitError::Stopped);
        }
        let is_next = |sequencer: &dyn Rounds| self.requests.is_empty() && sequencer.takes_requests_at_once();
        let round = |sequencer: &mut dyn Rounds, requests| sequencer.round_for_requests(requests);
        let left = self.deliver(requests.steps(), requests, is_next, round);
        left.map_or(Ok(()), |requests| self.requests.send(requests).map_err(|_| SubmitError::Stopped))
    }

    fn run_round_after_ready_tasks(&self) {
        let Ok(runtime) = Handle::try_current() else { return self.requests.wake() };
        let sequencer = self.clone();
        runtime.spawn(async move {
            tokio::task::yield_now().await;
            sequencer.tell(1, Control::MoreToSend);
        });
    }

    /// Tells the sequencer something that takes about so many steps of cores, and no timestamp. False when the
    /// sequencer has ended.
    pub fn tell(&self, steps: usize, control: Control) -> bool {
        let left = self.deliver(steps, control, |_| true, |sequencer, control| sequencer.round_for(control));
        left.is_none_or(|control| self.control.send(control).is_ok())
    }

    /// Runs the round for an input on this thread, or gives the input back.
    fn deliver<T>(
        &self,
        steps: usize,
        input: T,
        is_next: impl FnOnce(&dyn Rounds) -> bool,
        round: impl FnOnce(&mut dyn Rounds, T),
    ) -> Option<T> {
        if steps > limits::COURIER_STEPS_MAX {
            return Some(input);
        }
        let Ok(mut seat) = self.seat.try_lock() else { return Some(input) };
        let Some(mut sequencer) = seat.take_if(|sequencer| self.control.is_empty() && is_next(&**sequencer))
        else {
            return Some(input);
        };
        // After a panic the seat stays empty, and the sequencer's thread ends the server.
        *seat = catch_unwind(AssertUnwindSafe(move || {
            round(&mut *sequencer, input);
            sequencer
        }))
        .ok();
        let is_due = seat.as_ref().is_none_or(|sequencer| sequencer.needs_its_thread());
        drop(seat);
        if is_due {
            self.control.wake();
        }
        None
    }

    /// The sequencer's own thread: runs the rounds that no courier runs, until it is told to stop.
    ///
    /// # Errors
    /// When the round of a courier has panicked.
    pub fn run(&self, sequencer: impl Rounds + 'static) -> Result<(), Error> {
        self.control.thread.get_or_init(thread::current);
        let lock = || self.seat.lock().unwrap_or_else(PoisonError::into_inner);
        *lock() = Some(Box::new(sequencer));
        loop {
            let mut seat = lock();
            let mut sequencer = seat.take().ok_or_else(|| Error::Fatal { what: "sequencer".to_owned() })?;
            if !sequencer.round() {
                return Ok(());
            }
            let rest = sequencer.begin_rest();
            *seat = Some(sequencer);
            drop(seat);
            thread::park_timeout(rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::{Ask, Reply};
    use super::super::router::Sequencers;
    use super::*;
    use crate::instruction_tests::{TABLET, appoint, handle};
    use crate::request::Node;
    use crate::shared_by_tests::{open_sequencing_server, settings};
    use crossbeam::channel::{self, Receiver};
    use ebla_kernel::ids::{TabletId, Tick};
    use ebla_kernel::op::{AckLevel, Action, Cause, Op};
    use ebla_kernel::sequence::Evidence;
    use ebla_kernel::tablet::Patience;
    use std::path::Path;
    use tokio::sync::oneshot;

    fn requests(count: usize) -> Vec<Request> {
        let ask = || Request {
            checked: Default::default(),
            tablet: TabletId(1),
            ask: Ask::Barrier,
            deadline: Tick(0),
            reply: Reply::Once(oneshot::channel().0),
        };
        std::iter::repeat_with(ask).take(count).collect()
    }

    /// A server whose sequencer is free and has no thread. Its clock stands still, without a bound ahead.
    fn server(dir: &Path) -> Node {
        let (_opened, node, sequencer, _groups) = open_sequencing_server(&settings(dir));
        *node.sequencers.of(TABLET).seat.lock().unwrap() = Some(Box::new(sequencer));
        node
    }

    /// Submits so many requests, and tells whether they were answered at once.
    fn are_answered(node: &Node, count: usize) -> bool {
        let (mut all, (reply, mut answer)) = (requests(count), oneshot::channel());
        all[0].reply = Reply::Once(reply);
        node.sequencers.submit(all).unwrap();
        answer.try_recv().is_ok()
    }

    /// Does what the sequencer's thread does when it wakes up.
    fn wake(node: &Node) {
        assert!(node.sequencers.of(TABLET).seat.lock().unwrap().as_mut().unwrap().round());
    }

    #[test]
    fn a_courier_runs_short_rounds_that_need_no_disk() {
        let dir = tempfile::tempdir().unwrap();
        let node = server(dir.path());
        assert!(!are_answered(&node, 1), "a timestamp would need a sync");
        wake(&node);
        node.clock.extend_bound().unwrap();
        assert!(are_answered(&node, limits::COURIER_STEPS_MAX));
        assert!(!are_answered(&node, limits::COURIER_STEPS_MAX + 1));
    }

    #[test]
    fn a_courier_passes_no_input_that_waits_and_waits_for_no_round() {
        let dir = tempfile::tempdir().unwrap();
        let node = server(dir.path());
        node.clock.extend_bound().unwrap();
        let round = node.sequencers.of(TABLET).seat.lock().unwrap();
        assert!(!are_answered(&node, 1));
        drop(round);
        assert!(!are_answered(&node, 1), "the first request still waits");
        wake(&node);

        node.sequencers.of(TABLET).control.send(Control::MoreToSend).unwrap();
        assert!(node.sequencers.of(TABLET).tell(1, Control::MoreToSend) && !are_answered(&node, 1));
        assert_eq!(node.sequencers.of(TABLET).control.channel.len(), 2);
        wake(&node);
        assert!(are_answered(&node, 1));
    }

    #[test]
    fn single_writes_wait_for_the_end_of_a_sync_and_wake_nobody() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node, sequencer, groups) = open_sequencing_server(&settings(dir.path()));
        *node.sequencers.of(TABLET).seat.lock().unwrap() = Some(Box::new(sequencer));
        appoint(&node.sequencers, &handle());
        wake(&node);
        node.clock.extend_bound().unwrap();
        let syncing = groups.try_recv().expect("the epoch begins with an entry").take();

        for _ in 0..3 {
            let action = Action::Delete { key: "k".into(), cause: Cause::Deleted };
            let (ops, evidence) = (vec![Op { condition: None, action }], Evidence::default());
            let ask = Ask::Write {
                ops,
                level: AckLevel::Leader,
                token: None,
                evidence,
                sealer: None,
                patience: Patience::Waits,
            };
            let reply = Reply::Once(oneshot::channel().0);
            node.submit(vec![Request {
                tablet: TABLET,
                ask,
                deadline: node.deadline(0),
                reply,
                checked: Default::default(),
            }])
            .unwrap();
        }
        assert_eq!(node.sequencers.of(TABLET).requests.channel.len(), 3);
        let rest = node.sequencers.of(TABLET).seat.lock().unwrap().as_mut().unwrap().begin_rest();
        assert!(rest > Duration::ZERO, "its thread sleeps on");
        assert!(node.sequencers.of(TABLET).tell(1, Control::Persisted(syncing.kind(), syncing.ends())));
        assert!(node.sequencers.of(TABLET).requests.is_empty(), "the log's round has taken them");
    }

    /// A sequencer that panics at every input of a courier.
    struct Broken(Receiver<Control>);

    impl Rounds for Broken {
        fn round(&mut self) -> bool {
            self.0.try_iter().for_each(drop);
            true
        }

        fn round_for_requests(&mut self, _: Requests) {
            panic!("an invariant is broken");
        }

        fn round_for(&mut self, _: Control) {
            panic!("an invariant is broken");
        }

        fn takes_requests_at_once(&self) -> bool {
            true
        }

        fn gathers(&self, _: &Requests) -> Option<Gathering> {
            None
        }

        fn begin_rest(&mut self) -> Duration {
            Duration::from_secs(3_600)
        }

        fn needs_its_thread(&self) -> bool {
            false
        }
    }

    #[test]
    fn a_panic_in_the_round_of_a_courier_ends_the_thread_with_an_error() {
        let (control, told) = channel::unbounded();
        let handle = SequencerHandle::new(channel::unbounded().0, control);
        thread::scope(|scope| {
            let thread = scope.spawn(|| handle.run(Broken(told)));
            while handle.tell(1, Control::MoreToSend) {
                thread::sleep(Duration::from_millis(1));
            }
            assert!(matches!(thread.join().unwrap(), Err(Error::Fatal { .. })));
        });
    }

    #[test]
    fn requests_wait_together_and_are_bounded_one_by_one() {
        let (requests_to, waiting) = channel::unbounded();
        let sequencer = Sequencers::new(vec![SequencerHandle::new(requests_to, channel::unbounded().0)]);
        assert_eq!(sequencer.submit(requests(limits::REQUESTS_WAITING_MAX - 1)), Ok(()));
        assert_eq!(sequencer.submit(requests(2)), Err(SubmitError::Full));
        assert_eq!(sequencer.submit(requests(1)), Ok(()));
        assert_eq!(waiting.recv().unwrap().all.len(), limits::REQUESTS_WAITING_MAX - 1);
        assert_eq!(sequencer.submit(requests(2)), Ok(()));
        drop(waiting);
        assert_eq!(sequencer.submit(requests(1)), Err(SubmitError::Stopped));
    }
}
