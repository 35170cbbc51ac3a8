//! The thread that drains the insert buffer, and the wait for it.
//!
//! Only this thread writes buffered versions to the engine. So a flush that waits for them can give up. A write of its
//! own would hang for as long as the engine is stopped.

use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const NO_PANIC: &str = "no holder of this lock panics";

/// A thread that drains when it is asked to. `E` is why a drain fails.
pub(super) struct Drainer<E> {
    shared: Arc<Shared<E>>,
    thread: Option<JoinHandle<()>>,
}

/// Names a drain that begins after it was asked for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Ticket(u64);

struct Shared<E> {
    state: Mutex<State<E>>,
    changed: Condvar,
}

struct State<E> {
    asked: Ticket,
    begun: Ticket,
    ended: Ticket,
    /// Of the last drain.
    error: Option<E>,
    is_stopped: bool,
}

impl<E: Clone + Send + 'static> Drainer<E> {
    /// Starts the thread.
    ///
    /// # Errors
    /// As the system says.
    pub(super) fn start(drain: impl FnMut() -> Result<(), E> + Send + 'static) -> io::Result<Self> {
        let none = Ticket(0);
        let state = State { asked: none, begun: none, ended: none, error: None, is_stopped: false };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() });
        let served = Arc::clone(&shared);
        let thread =
            thread::Builder::new().name("ebla-insert".to_owned()).spawn(move || served.serve(drain))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Asks for a drain. All who ask before it begins share it.
    pub(super) fn ask(&self) -> Ticket {
        let mut state = self.shared.state();
        if state.asked == state.begun {
            state.asked.0 += 1;
            self.shared.changed.notify_all();
        }
        state.asked
    }

    /// How that drain or a later one has ended; none if it takes longer than `patience`.
    pub(super) fn wait(&self, ticket: Ticket, patience: Duration) -> Option<Result<(), E>> {
        assert!(self.thread.as_ref().is_some_and(|thread| !thread.is_finished()), "no drain panics");
        let is_to_come = |state: &mut State<E>| state.ended < ticket;
        let (state, _) = self
            .shared
            .changed
            .wait_timeout_while(self.shared.state(), patience, is_to_come)
            .expect(NO_PANIC);
        (state.ended >= ticket).then(|| state.error.clone().map_or(Ok(()), Err))
    }

    /// Whether the last drain has failed.
    pub(super) fn has_failed(&self) -> bool {
        self.shared.state().error.is_some()
    }
}

impl<E> Shared<E> {
    fn state(&self) -> MutexGuard<'_, State<E>> {
        self.state.lock().expect(NO_PANIC)
    }

    fn serve(&self, mut drain: impl FnMut() -> Result<(), E>) {
        loop {
            let is_idle = |state: &mut State<E>| state.asked == state.begun && !state.is_stopped;
            let mut state = self.changed.wait_while(self.state(), is_idle).expect(NO_PANIC);
            if state.is_stopped {
                return;
            }
            state.begun = state.asked;
            drop(state);
            let error = drain().err();
            let mut state = self.state();
            (state.ended, state.error) = (state.begun, error);
            self.changed.notify_all();
        }
    }
}

impl<E> Drop for Drainer<E> {
    /// Waits for the thread: the engine closes only when that has let go of it.
    fn drop(&mut self) {
        self.shared.state().is_stopped = true;
        self.shared.changed.notify_all();
        // The hook has reported a panic of the thread.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
