//! A call as its caller has it, and the alarm that the callers of a busy pipe share.
//!
//! A timer for each call would cost a tenth of a get. So a busy pipe keeps one alarm, which wakes all of its callers
//! after [`PIPE_ALARM_AFTER`] at the latest. Nearly all have their answers by then. The others go on with timers of
//! their own.

use super::answers::{CallResult, not_sent};
use super::callers::{News, Place};
use super::calls::{Call, check_length};
use super::queue::{Entrance, Pipe, Queued};
use crate::error::Error;
use crate::limits::{PIPE_ALARM_AFTER, PIPE_CALLS_WORTH_AN_ALARM, PIPE_UNIT_BYTES, PIPE_UNITS_MAX};
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, Waker};
use tokio::time::{Instant, sleep_until};

/// A call without an answer. To drop it gives up on the answer only.
#[derive(Debug)]
pub(crate) struct Pending {
    pipe: Arc<Entrance>,
    /// The call, until it is in the queue.
    call: Option<Call>,
    bytes: usize,
    /// From then on until its caller has the answer.
    place: Option<Place>,
    /// Whether its caller polls the line.
    drives: bool,
}

/// What a caller finds at its pipe.
enum Found {
    Ended(CallResult),
    /// No answer yet. Its waker hears of one, and of this alarm.
    Alarm(Option<Instant>),
}

impl Pending {
    /// A call that enters the queue when its caller begins to wait.
    ///
    /// # Errors
    /// `BAD_REQUEST` for one that is too long.
    pub(super) fn new(pipe: Arc<Entrance>, call: Call) -> Result<Self, Error> {
        let bytes = call.bytes_max();
        check_length(bytes)?;
        Ok(Self { pipe, call: Some(call), bytes, place: None, drives: false })
    }

    /// Waits for the answer without a timer, as long as the pipe's alarm rings within `times`. None if the caller has
    /// to go on with [`Self::answer`], and a timer of its own. It never waits beyond `times`.
    pub(crate) async fn answer_within(&mut self, times: RangeInclusive<Instant>) -> Option<CallResult> {
        if !self.pipe.is_on_its_runtime() {
            return None;
        }
        self.pipe.permits.try_acquire_many(self.units()).ok()?.forget();
        poll_fn(|context| match self.look(context.waker()) {
            Found::Ended(result) => Poll::Ready(Some(result)),
            Found::Alarm(Some(alarm)) if times.contains(&alarm) => Poll::Pending,
            Found::Alarm(_) => Poll::Ready(None),
        })
        .await
    }

    /// Waits for capacity and for the answer, however long that takes.
    pub(crate) async fn answer(mut self) -> CallResult {
        if self.call.is_some() {
            self.pipe.permits.acquire_many(self.units()).await.map_err(|_| not_sent())?.forget();
        }
        poll_fn(|context| match self.look(context.waker()) {
            Found::Ended(result) => Poll::Ready(result),
            Found::Alarm(_) => Poll::Pending,
        })
        .await
    }

    fn units(&self) -> u32 {
        let units = (1 + self.bytes / PIPE_UNIT_BYTES).min(PIPE_UNITS_MAX);
        u32::try_from(units).expect("the bound of units fits 32 bits")
    }

    /// The first look puts the call into the queue, with the capacity that was taken for it.
    fn look(&mut self, waker: &Waker) -> Found {
        let Some(place) = self.place else { return self.put(waker) };
        if self.drives {
            self.drive(place, waker, None);
        }
        self.take_answer(place, waker)
    }

    fn take_answer(&mut self, place: Place, waker: &Waker) -> Found {
        let mut state = self.pipe.state();
        let Some(result) = state.callers.take_answer(place, waker) else {
            let (alarm, has_company) = (state.alarm, state.callers.len() > 1);
            drop(state);
            // The others must not depend on this caller.
            if has_company && std::mem::take(&mut self.drives) {
                self.release_line();
            }
            return Found::Alarm(alarm);
        };
        self.place = None;
        Found::Ended(result)
    }

    fn put(&mut self, waker: &Waker) -> Found {
        let (units, pipe, own) = (self.units(), &self.pipe, waker.clone());
        let mut state = pipe.state();
        let Some(call) = self.call.take().filter(|_| !pipe.is_closed()) else {
            drop(state);
            pipe.permits.add_permits(units as usize);
            return Found::Ended(Err(not_sent()));
        };
        let place = state.callers.add(units, own);
        self.place = Some(place);
        state.queue.push_back(Queued { call, bytes: self.bytes, place });
        state.calls += 1;
        state.calls_without_alarm += usize::from(state.alarm.is_none());
        let (alarm, writer, callers) = (state.alarm, state.writer.take(), state.callers.len());
        let is_busy = state.calls_without_alarm == PIPE_CALLS_WORTH_AN_ALARM;
        drop(state);
        if is_busy {
            pipe.busy.notify_one();
        }
        self.drives = callers == 1 && pipe.lets_caller_drive();
        if self.drives {
            self.drive(place, waker, writer);
            return self.take_answer(place, waker);
        }
        if callers == 2 {
            self.release_line();
        }
        writer.into_iter().for_each(Waker::wake);
        Found::Alarm(alarm)
    }

    fn drive(&self, place: Place, waker: &Waker, writer: Option<Waker>) {
        // A task that wakes itself goes to the end of the runtime's queue, and wakes another thread.
        self.pipe.state().callers.mute(place);
        if let Some(driver) = &self.pipe.driver {
            driver.poll_for(waker, writer);
        }
    }

    fn release_line(&self) {
        self.pipe.driver.iter().for_each(|driver| driver.release());
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(place) = self.place {
            self.pipe.state().callers.give_up(place);
        }
        if self.drives {
            self.release_line();
        }
    }
}

/// Keeps the alarm of a pipe while that is busy. It never ends.
pub(super) async fn keep_alarm(pipe: Arc<Pipe>) {
    loop {
        pipe.busy.notified().await;
        let alarm = Instant::now() + PIPE_ALARM_AFTER;
        {
            let mut state = pipe.state();
            (state.alarm, state.calls_without_alarm) = (Some(alarm), 0);
        }
        sleep_until(alarm).await;
        let (mut state, mut news) = (pipe.state(), News::default());
        state.alarm = None;
        state.callers.wake_all(&mut news);
        pipe.pass_on(state, news);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Answers, Failure};
    use super::*;
    use futures::FutureExt as _;
    use std::time::Duration;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// A pipe whose server never answers.
    fn silent() -> (Arc<Entrance>, Answers) {
        let pipe = Arc::new(Pipe::new(Arc::default()));
        let answers = Answers::new(&pipe, "the server");
        (Arc::new(Entrance(pipe)), answers)
    }

    fn get(pipe: &Arc<Entrance>) -> Pending {
        Pending::new(Arc::clone(pipe), Call::get("t", b"k", &ebla_proto::v1::GetRequest::default())).unwrap()
    }

    /// Whether a new call waits for the pipe's alarm.
    fn waits(pipe: &Arc<Entrance>, longest: Duration) -> bool {
        let now = Instant::now();
        get(pipe).answer_within(now..=now + longest).now_or_never().is_none()
    }

    #[tokio::test]
    async fn callers_of_a_busy_pipe_share_an_alarm_that_is_early_enough_for_them() {
        let (pipe, _answers) = silent();
        assert!((0..PIPE_CALLS_WORTH_AN_ALARM).all(|_| !waits(&pipe, HOUR)), "an idle pipe keeps none");
        tokio::task::yield_now().await;
        let alarm = pipe.state().alarm.expect("it is busy");
        let (mut early, mut late) = (get(&pipe), get(&pipe));
        let before = alarm - Duration::from_millis(1);
        assert!(early.answer_within(before..=before).now_or_never().is_some_and(|result| result.is_none()));
        assert!(late.answer_within(before..=before + HOUR).await.is_none());
        assert!(Instant::now() >= alarm && !waits(&pipe, HOUR));
    }

    #[test]
    fn a_caller_does_not_wait_for_the_alarm_of_another_runtime() {
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let (opener, other) = (runtime(), runtime());
        let (pipe, _answers) = opener.block_on(async { silent() });
        pipe.state().alarm = Some(Instant::now() + HOUR / 2);
        assert!(opener.block_on(async { waits(&pipe, HOUR) }));
        assert!(!other.block_on(async { waits(&pipe, HOUR) }));
    }

    #[tokio::test]
    async fn calls_that_wait_for_capacity_end_with_their_pipe() {
        let (pipe, answers) = silent();
        pipe.permits.forget_permits(PIPE_UNITS_MAX - 1);
        let calls = [(); 3].map(|()| tokio::spawn(get(&pipe).answer()));
        tokio::task::yield_now().await;
        assert_eq!(pipe.state().queue.len(), 1);
        drop(answers);
        for call in calls {
            assert!(matches!(call.await.unwrap(), Err(Failure::NotSent(_))));
        }
        assert_eq!((pipe.permits.available_permits(), pipe.state().callers.len()), (1, 0));
    }
}
