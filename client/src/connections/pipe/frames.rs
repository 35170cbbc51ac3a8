//! The outgoing side of a pipe: a frame each time that the transport asks for one.
//!
//! A frame has what is in the queue, except plain writes that wait for company (`held.rs`).

use super::callers::{self, Company, News};
use super::calls::{Call, Frame, WriteCall};
use super::held::{Held, Trip, UnderWay};
use super::joined::Joiner;
use super::queue::{Pipe, Queued};
use crate::limits::{FRAME_BYTES_MAX, FRAME_CALLS_MAX, PIPE_QUEUE_CALLS_MAX};
use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use tokio::time::{Instant, Sleep};

/// The stream of frames to one server.
pub(super) struct Frames {
    pipe: Arc<Pipe>,
    /// Calls out of the queue, for this frame and the next ones.
    calls: VecDeque<Queued>,
    /// The callers of so many of them were seen to wait while this frame was made.
    wanted: usize,
    held: Held<Queued>,
    under_way: UnderWay,
    /// No plain write of the next frame waits.
    is_open: bool,
    /// Ends when the first of the writes that wait has waited for long enough.
    alarm: Option<Pin<Box<Sleep>>>,
    /// Ready callers were let ahead of the next frame.
    gave_way: bool,
}

/// A frame that is being made.
struct Draft {
    /// The calls. They get their numbers at the end.
    calls: Vec<(u64, Call)>,
    /// The caller of each call, and what leaves with it.
    callers: Vec<(callers::Place, Company)>,
}

/// Where a call goes.
enum Place {
    /// It becomes part of the call at this place of the frame.
    With(usize),
    /// It is a call of its own. Other writes to this tablet may join it.
    Own(Option<u64>),
    /// It waits with others to this tablet.
    Later(u64),
}

impl Frames {
    pub(super) fn new(pipe: &Arc<Pipe>) -> Self {
        Self {
            pipe: Arc::clone(pipe),
            calls: VecDeque::new(),
            wanted: 0,
            held: Held::default(),
            under_way: UnderWay::default(),
            is_open: false,
            alarm: None,
            gave_way: false,
        }
    }

    /// Whether a call waits for its frame and others may join it any moment.
    fn has_company(&mut self) -> bool {
        if !self.calls.is_empty() {
            return false;
        }
        let state = self.pipe.state();
        let is_crowded = state.callers.len() > 1 || self.pipe.is_crowded.load(Ordering::Relaxed);
        let has_company = is_crowded && !state.queue.is_empty();
        drop(state);
        has_company || self.are_held_free()
    }

    /// Whether writes wait for nothing any more.
    fn are_held_free(&mut self) -> bool {
        !self.held.is_empty() && self.held.are_free(Instant::now(), &mut self.under_way)
    }

    /// Takes what is in the queue. None when nothing is left and nothing follows.
    fn poll_calls(&mut self, context: &mut Context<'_>) -> Poll<Option<()>> {
        loop {
            if self.are_held_free() {
                self.release();
            }
            if self.calls.len() >= FRAME_CALLS_MAX {
                return Poll::Ready(Some(()));
            }
            let mut state = self.pipe.state();
            if self.calls.is_empty() {
                // Nothing is moved under the lock that all callers need.
                std::mem::swap(&mut self.calls, &mut state.queue);
            } else {
                self.calls.append(&mut state.queue);
            }
            if !self.calls.is_empty() {
                return Poll::Ready(Some(()));
            }
            if self.pipe.is_closed() {
                drop(state);
                self.release();
                return Poll::Ready((!self.calls.is_empty()).then_some(()));
            }
            state.writer = Some(context.waker().clone());
            state.waits_for_answers = !self.held.is_empty();
            drop(state);
            // An answer may have come just before the queue knew that somebody waits for it.
            if !self.are_held_free() {
                ready!(self.poll_alarm(context));
            }
        }
    }

    /// Ready when a write has waited for long enough.
    fn poll_alarm(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(until) = self.held.until() else { return Poll::Pending };
        let alarm = self.alarm.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(until)));
        if alarm.deadline() != until {
            alarm.as_mut().reset(until);
        }
        alarm.as_mut().poll(context)
    }

    /// Puts writes that have waited before all others. None of this frame waits again.
    fn release(&mut self) {
        (self.is_open, self.wanted) = (true, 0);
        for write in self.held.take().into_iter().rev() {
            self.calls.push_front(write);
        }
    }

    /// Drops calls whose callers have given up, among those that the next frame may take.
    fn drop_unwanted(&mut self) {
        let (mut state, mut news) = (self.pipe.state(), News::default());
        if state.has_ended {
            self.calls.clear();
        }
        let mut at = 0;
        while let Some(queued) = self.calls.get(at).filter(|_| at < FRAME_CALLS_MAX) {
            if state.callers.forget_if_given_up(queued.place, &mut news) {
                self.calls.remove(at);
            } else {
                at += 1;
            }
        }
        self.wanted = at;
        self.pipe.pass_on(state, news);
    }

    /// The next call whose caller still waits.
    fn next_call(&mut self) -> Option<Queued> {
        if self.wanted == 0 && !self.calls.is_empty() {
            self.drop_unwanted();
        }
        self.wanted = self.wanted.saturating_sub(1);
        self.calls.pop_front()
    }

    /// As many calls as fit a frame.
    fn next_frame(&mut self) -> Frame {
        let most = self.calls.len().min(FRAME_CALLS_MAX);
        let mut frame = Draft { calls: Vec::with_capacity(most), callers: Vec::with_capacity(most) };
        let (mut joiner, mut bytes) = (Joiner::default(), 0);
        self.wanted = 0;
        while frame.calls.len() < FRAME_CALLS_MAX
            && let Some(queued) = self.next_call()
        {
            if bytes + queued.bytes > FRAME_BYTES_MAX && !frame.calls.is_empty() {
                self.calls.push_front(queued);
                break;
            }
            if queued.joins_none() && !self.held.is_empty() {
                self.calls.push_front(queued);
                self.release();
                continue;
            }
            match self.place(&queued, &mut joiner, &mut frame.calls) {
                Place::With(at) => {
                    bytes += queued.bytes;
                    let (_, Company { trip, others }) = &mut frame.callers[at];
                    trip.iter_mut().for_each(Trip::add_write);
                    others.push(queued.place);
                }
                Place::Own(tablet_id) => {
                    bytes += queued.bytes;
                    let trip = tablet_id.map(|tablet_id| self.under_way.begin(tablet_id));
                    frame.callers.push((queued.place, Company { trip, others: Vec::new() }));
                    frame.calls.push((0, queued.call));
                }
                Place::Later(tablet_id) => {
                    let bytes = queued.bytes;
                    if self.held.put(tablet_id, queued, bytes, &mut self.under_way) {
                        self.release();
                    }
                }
            }
        }
        if self.calls.is_empty() {
            self.calls.shrink_to(PIPE_QUEUE_CALLS_MAX);
        }
        self.is_open = !self.calls.is_empty() && self.is_open;
        self.number(frame)
    }

    /// Gives the calls of a frame their numbers. No call leaves if no answer follows.
    fn number(&self, Draft { mut calls, callers }: Draft) -> Frame {
        let mut state = self.pipe.state();
        if state.has_ended {
            return Frame::default();
        }
        for ((id, _), (place, company)) in calls.iter_mut().zip(callers) {
            *id = state.callers.send(place, company);
        }
        Frame(calls)
    }

    /// Finds the place of a call. A write becomes part of an earlier one of the frame, if both may be.
    fn place(&self, queued: &Queued, joiner: &mut Joiner, frame: &mut [(u64, Call)]) -> Place {
        let end = frame.len();
        let (write, tablet_id) = match &queued.call {
            Call::Write(write @ WriteCall { joins_at: Some(tablet_id), .. }) => (write, *tablet_id),
            Call::Get(_, key) => {
                joiner.note_get(*key);
                return Place::Own(None);
            }
            Call::Write(_)
            | Call::Scan(_)
            | Call::Edit(_)
            | Call::Commit(_)
            | Call::Lock(_)
            | Call::Spans(_) => {
                joiner.close();
                return Place::Own(None);
            }
        };
        if !self.is_open {
            return Place::Later(tablet_id);
        }
        if let Some(at) = joiner.join(write, queued.bytes, move |at| frame.get_mut(at).and_then(write_of)) {
            return Place::With(at);
        }
        joiner.begin(end, write, queued.bytes);
        Place::Own(Some(tablet_id))
    }
}

fn write_of((_, call): &mut (u64, Call)) -> Option<&mut WriteCall> {
    match call {
        Call::Write(write) => Some(write),
        Call::Get(..) | Call::Scan(_) | Call::Edit(_) | Call::Commit(_) | Call::Lock(_) | Call::Spans(_) => {
            None
        }
    }
}

impl futures::Stream for Frames {
    type Item = Frame;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if !std::mem::take(&mut self.gave_way) && self.has_company() {
            // Callers that were answered together ask again together. One turn of the scheduler lets all
            // that are ready into the frame. It takes no timer, and a lone caller does not wait for it.
            self.gave_way = true;
            let _ = pin!(tokio::task::yield_now()).poll(context);
            return Poll::Pending;
        }
        while let Some(()) = ready!(self.poll_calls(context)) {
            let frame = self.next_frame();
            if !frame.0.is_empty() {
                return Poll::Ready(Some(frame));
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for Frames {
    /// The transport makes no more frames.
    fn drop(&mut self) {
        self.pipe.end_frames();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Entrance, Pending, answers::not_sent};
    use super::*;
    use futures::StreamExt as _;

    /// Sets always the same row: so each write needs a call of its own.
    async fn set(pipe: Arc<Entrance>, seq: u64, may_join: bool) {
        let call = Call::Write(WriteCall::set("a", seq, may_join.then_some(1)));
        let _ = Pending::new(pipe, call).unwrap().answer().await;
    }

    /// The writes of the next frame.
    async fn sent(frames: &mut Frames) -> Vec<u64> {
        writes(frames.next().await.expect("a frame"))
    }

    fn writes(Frame(mut calls): Frame) -> Vec<u64> {
        calls.iter_mut().filter_map(write_of).map(|write| write.token.seq).collect()
    }

    /// Puts writes into the queue. Those from `alone` on cannot join others.
    async fn ask(pipe: &Arc<Entrance>, writes: std::ops::Range<u64>, alone: u64) {
        writes.for_each(|seq| drop(tokio::spawn(set(Arc::clone(pipe), seq, seq < alone))));
        tokio::task::yield_now().await;
    }

    /// A pipe whose first four writes have left. Further ones wait for their answers.
    async fn open() -> (Arc<Entrance>, Frames) {
        let pipe = Arc::new(Entrance(Arc::new(Pipe::new(Arc::default()))));
        let mut frames = Frames::new(&pipe.0);
        ask(&pipe, 0..4, 9).await;
        assert_eq!(sent(&mut frames).await, [0, 1, 2, 3]);
        (pipe, frames)
    }

    #[tokio::test]
    async fn writes_that_wait_leave_without_an_answer() {
        for is_closed in [false, true] {
            let (pipe, mut frames) = open().await;
            ask(&pipe, 4..6, 9).await;
            frames.calls.append(&mut pipe.state().queue);
            assert!(frames.next_frame().0.is_empty(), "they wait");
            if is_closed {
                pipe.close();
            }
            assert_eq!(sent(&mut frames).await, [4, 5]);
        }
    }

    #[tokio::test]
    async fn a_write_that_joins_none_stays_behind_those_that_wait() {
        let (pipe, mut frames) = open().await;
        ask(&pipe, 4..7, 6).await;
        assert_eq!(sent(&mut frames).await, [4, 5, 6]);
    }

    #[tokio::test]
    async fn no_write_passes_those_that_wait() {
        let (pipe, mut frames) = open().await;
        ask(&pipe, 4..5, 9).await;
        frames.calls.append(&mut pipe.state().queue);
        assert!(frames.next_frame().0.is_empty(), "it waits");
        // All answers come while the next write is on its way here.
        ask(&pipe, 5..6, 9).await;
        frames.calls.append(&mut pipe.state().queue);
        pipe.state().callers.end_sent(&Err(not_sent()), &mut News::default());
        assert_eq!((writes(frames.next_frame()), frames.held.is_empty()), (vec![4, 5], true));
    }

    #[tokio::test]
    async fn a_write_that_waits_does_not_leave_after_its_caller_has_given_up() {
        let (pipe, mut frames) = open().await;
        let impatient = tokio::spawn(set(Arc::clone(&pipe), 4, true));
        ask(&pipe, 5..6, 9).await;
        frames.calls.append(&mut pipe.state().queue);
        assert!(frames.next_frame().0.is_empty(), "they wait");
        impatient.abort();
        assert!(impatient.await.is_err());
        assert_eq!((sent(&mut frames).await, pipe.state().callers.len()), (vec![5], 5));
    }
}
