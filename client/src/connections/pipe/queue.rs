//! One pipe: the queue of calls that its callers and its transport share.

use super::answers::{Failure, empty_answer, not_sent};
use super::callers::{Callers, News, Place};
use super::calls::{Call, WriteCall};
use super::driver::Driver;
use crate::limits::PIPE_UNITS_MAX;
use ebla_proto::v1;
use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use tokio::runtime;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

/// A pipe for those who put calls into it. It ends with the last of them: when its client is gone, or when
/// another pipe has taken its place and the calls before that have their answers.
#[derive(Debug)]
pub(super) struct Entrance(pub(super) Arc<Pipe>);

impl Deref for Entrance {
    type Target = Pipe;

    fn deref(&self) -> &Pipe {
        &self.0
    }
}

impl Drop for Entrance {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// One stream to one server, until it breaks.
#[derive(Debug)]
pub(super) struct Pipe {
    pub(super) state: Mutex<State>,
    /// Capacity for calls in flight, in units of [`crate::limits::PIPE_UNIT_BYTES`].
    pub(super) permits: Semaphore,
    /// It takes no further call. Set under the lock.
    pub(super) is_closed: AtomicBool,
    /// So many calls came that they are worth an alarm.
    pub(super) busy: Notify,
    /// Where its alarm is kept.
    pub(super) runtime: runtime::Id,
    /// The last answers that the client got, on any pipe, were not those of a lone caller.
    pub(super) is_crowded: Arc<AtomicBool>,
    /// None on a stream of gRPC.
    pub(super) driver: Option<Arc<Driver>>,
}

/// What callers and transport share. A caller takes the lock twice, and the transport a few times for each frame.
#[derive(Default, Debug)]
pub(super) struct State {
    /// Calls that no frame has taken yet. Permits bound their number.
    pub(super) queue: VecDeque<Queued>,
    pub(super) callers: Callers,
    /// Wakes what makes frames, while it waits for a call.
    pub(super) writer: Option<Waker>,
    /// It also waits for answers to writes.
    pub(super) waits_for_answers: bool,
    /// No answer follows. All callers hear of that, and their places may be free.
    pub(super) has_ended: bool,
    /// When all callers wake up.
    pub(super) alarm: Option<Instant>,
    pub(super) calls_without_alarm: usize,
    /// All calls so far.
    pub(super) calls: u64,
}

#[derive(Debug)]
pub(super) struct Queued {
    pub(super) call: Call,
    pub(super) bytes: usize,
    pub(super) place: Place,
}

impl Queued {
    /// Whether this is a write that has to leave alone.
    pub(super) fn joins_none(&self) -> bool {
        matches!(self.call, Call::Write(WriteCall { joins_at: None, .. }))
    }
}

impl Pipe {
    pub(super) fn new(is_crowded: Arc<AtomicBool>) -> Self {
        Self {
            state: Mutex::default(),
            permits: Semaphore::new(PIPE_UNITS_MAX),
            is_closed: AtomicBool::new(false),
            busy: Notify::new(),
            runtime: runtime::Handle::current().id(),
            is_crowded,
            driver: None,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Whether this thread belongs to the pipe's runtime. Another runtime may not run at all.
    pub(super) fn is_on_its_runtime(&self) -> bool {
        runtime::Handle::try_current().is_ok_and(|current| current.id() == self.runtime)
    }

    /// Whether a lone caller on this thread polls the line itself.
    pub(super) fn lets_caller_drive(&self) -> bool {
        self.driver.is_some() && !self.is_crowded.load(Ordering::Relaxed) && self.is_on_its_runtime()
    }

    /// Frees the lock, and then wakes those who have news.
    pub(super) fn pass_on(&self, state: MutexGuard<'_, State>, news: News) {
        drop(state);
        self.permits.add_permits(news.units);
        news.wakers.into_iter().for_each(Waker::wake);
    }

    /// Takes no further call, and refuses those in the queue. The stream ends once every answer is there.
    pub(super) fn close(&self) {
        let (mut state, mut news) = (self.state(), News::default());
        self.is_closed.store(true, Ordering::Relaxed);
        for queued in std::mem::take(&mut state.queue) {
            state.callers.tell(queued.place, Err(not_sent()), &mut news);
        }
        news.wakers.extend(state.writer.take());
        self.pass_on(state, news);
    }

    /// No frame follows: also refuses the calls that have left the queue, and wait for their frame.
    pub(super) fn end_frames(&self) {
        self.close();
        let (mut state, mut news) = (self.state(), News::default());
        state.callers.end_unsent(&Err(not_sent()), &mut news);
        self.pass_on(state, news);
    }

    /// No answer follows: calls that have left end with `failure`, and all others as never sent.
    pub(super) fn end_answers(&self, failure: Failure) {
        self.state().has_ended = true;
        self.end_frames();
        let (mut state, mut news) = (self.state(), News::default());
        state.callers.end_sent(&Err(failure), &mut news);
        self.pass_on(state, news);
    }

    /// Hands the answers of a frame to the callers that wait for them.
    pub(super) fn answer_all(&self, answers: impl ExactSizeIterator<Item = v1::PipeAnswer>) {
        if answers.len() == 0 {
            return;
        }
        let mut news = News { wakers: Vec::with_capacity(answers.len() + 1), units: 0 };
        let mut state = self.state();
        let is_crowded = state.callers.len() > 1;
        if self.is_crowded.load(Ordering::Relaxed) != is_crowded {
            self.is_crowded.store(is_crowded, Ordering::Relaxed);
        }
        for v1::PipeAnswer { id, answer } in answers {
            state.callers.answer(id, answer.ok_or_else(empty_answer), &mut news);
        }
        if state.waits_for_answers {
            news.wakers.extend(state.writer.take());
        }
        self.pass_on(state, news);
    }
}
