//! Decides who polls a line: its own task, or its only caller. That caller writes its frame and reads its answer
//! itself, and wakes no other task.
//!
//! A caller may stop polling its call at any time. So it gets only the next wake-up of the line, and the task gets the
//! later ones. A line wakes up at least with each heartbeat.

use crate::limits::LINE_POLLS_MAX;
use futures::FutureExt as _;
use futures::future::{BoxFuture, poll_fn};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

#[derive(Default)]
pub(super) struct Driver(Mutex<State>);

#[derive(Default)]
struct State {
    /// None while somebody polls it, and if the pipe has no running line.
    line: Option<BoxFuture<'static, ()>>,
    /// The line was woken since its last poll began.
    is_due: bool,
    caller: Option<Waker>,
    /// None once the task has ended.
    task: Option<Waker>,
}

impl Driver {
    /// The line's own task. Dropping it drops the line.
    pub(super) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        line: impl Future<Output = T> + Send + 'static,
    ) -> T {
        // A panic of the line comes out here too, and not in a caller.
        let (line, mut end) = line.remote_handle();
        let (mut line, _running) = (Some(line.boxed()), Running(self));
        poll_fn(|context| {
            let mut state = self.state();
            state.task = Some(context.waker().clone());
            if line.is_some() {
                (state.line, state.is_due) = (line.take(), true);
            }
            self.poll_while_due(state, None);
            end.poll_unpin(context)
        })
        .await
    }

    /// Polls the line for its only caller, who also gets its next wake-up. `writer` waits for that caller's call.
    pub(super) fn poll_for(self: &Arc<Self>, caller: &Waker, writer: Option<Waker>) {
        if let Some(writer) = writer {
            self.state().caller = Some(Waker::noop().clone());
            writer.wake();
        }
        self.poll_while_due(self.state(), Some(caller));
    }

    /// Gives the line back to its task.
    pub(super) fn release(&self) {
        let mut state = self.state();
        state.caller = None;
        notify(state);
    }

    fn poll_while_due<'a>(self: &'a Arc<Self>, mut state: MutexGuard<'a, State>, caller: Option<&Waker>) {
        state.caller = None;
        for _ in 0..LINE_POLLS_MAX {
            if !state.is_due {
                state.caller = caller.cloned();
                return;
            }
            let Some(mut line) = state.line.take() else { return };
            state.is_due = false;
            drop(state);
            let polled = line.poll_unpin(&mut Context::from_waker(&Arc::clone(self).into()));
            state = self.state();
            if polled == Poll::Ready(()) || state.task.is_none() {
                // Dropping the line wakes it, which needs the lock.
                return drop(state);
            }
            state.line = Some(line);
        }
        notify(state);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Wakes somebody if the line is due and nobody polls it.
fn notify(mut state: MutexGuard<'_, State>) {
    if state.is_due && state.line.is_some() {
        let waker = state.caller.take().or_else(|| state.task.clone());
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Wake for Driver {
    fn wake(self: Arc<Self>) {
        let mut state = self.state();
        state.is_due = true;
        notify(state);
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Driver").finish_non_exhaustive()
    }
}

struct Running<'a>(&'a Driver);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let _unlocked = std::mem::take(&mut *self.0.state());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
    use tokio::task::{JoinHandle, yield_now};

    /// A line that echoes numbers, and has a lone caller who never reacts.
    async fn echo() -> (Arc<Driver>, UnboundedSender<u8>, UnboundedReceiver<u8>, JoinHandle<()>) {
        let ((input, mut calls), (answers, output)) = (unbounded_channel(), unbounded_channel());
        let line = async move {
            while let Some(number) = calls.recv().await {
                assert_ne!(number, 0);
                answers.send(number).unwrap();
            }
        };
        let driver = Arc::<Driver>::default();
        let own = Arc::clone(&driver);
        let task = tokio::spawn(async move { own.run(line).await });
        yield_now().await;
        driver.poll_for(Waker::noop(), None);
        (driver, input, output, task)
    }

    #[tokio::test]
    async fn a_lone_caller_runs_the_line_and_its_task_does_not() {
        let (driver, input, mut output, _task) = echo().await;
        input.send(1).unwrap();
        yield_now().await;
        assert!(output.is_empty());
        driver.poll_for(Waker::noop(), None);
        assert_eq!(output.try_recv(), Ok(1));
    }

    #[tokio::test]
    async fn the_task_does_what_a_caller_has_left() {
        let (driver, input, mut output, _task) = echo().await;
        input.send(1).unwrap();
        driver.release();
        assert_eq!(output.recv().await, Some(1));

        driver.poll_for(Waker::noop(), None);
        input.send(2).unwrap();
        driver.wake_by_ref();
        assert_eq!(output.recv().await, Some(2));
    }

    #[tokio::test]
    async fn the_line_ends_with_its_task_and_panics_only_there() {
        let (_driver, _input, mut output, task) = echo().await;
        task.abort();
        assert_eq!(output.recv().await, None);

        let (driver, input, _output, task) = echo().await;
        input.send(0).unwrap();
        driver.poll_for(Waker::noop(), None);
        assert!(task.await.unwrap_err().is_panic());
    }
}
