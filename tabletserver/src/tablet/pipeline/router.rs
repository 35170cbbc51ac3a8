//! Which of a server's sequencers has a tablet.
//!
//! A hash of the tablet's id decides, so a tablet never changes its sequencer. Inputs for one tablet keep their order.
//! Inputs for different tablets have none, and the cores need none.

use super::handle::SequencerHandle;
use super::messages::{Control, Fenced, Request, SubmitError};
use ebla_kernel::ids::TabletId;
use smallvec::SmallVec;
use std::sync::Arc;
use tokio::sync::oneshot;

/// 2^64 divided by the golden ratio. It also spreads ids that are a fixed step apart, as those of one leader are.
const FIBONACCI: u64 = 0x9E37_79B9_7F4A_7C15;

/// The index of a tablet's sequencer among `count`.
pub(super) fn index_of(tablet: TabletId, count: usize) -> usize {
    (((tablet.0.wrapping_mul(FIBONACCI) >> 32) * count as u64) >> 32) as usize
}

/// An input that is about one tablet.
pub trait ForTablet {
    /// That tablet.
    fn tablet(&self) -> TabletId;
}

impl ForTablet for TabletId {
    fn tablet(&self) -> TabletId {
        *self
    }
}

impl ForTablet for Request {
    fn tablet(&self) -> TabletId {
        self.tablet
    }
}

impl ForTablet for Fenced {
    fn tablet(&self) -> TabletId {
        self.tablet
    }
}

impl<A> ForTablet for (TabletId, A) {
    fn tablet(&self) -> TabletId {
        self.0
    }
}

impl<A, B> ForTablet for (TabletId, A, B) {
    fn tablet(&self) -> TabletId {
        self.0
    }
}

/// The ways to all sequencers of a server. A message to a sequencer that has ended is dropped: the server is ending.
#[derive(Clone)]
pub struct Sequencers(Arc<[SequencerHandle]>);

impl Sequencers {
    /// How many there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// # Panics
    /// Without any sequencer.
    #[must_use]
    pub fn new(all: Vec<SequencerHandle>) -> Self {
        assert!(!all.is_empty(), "a server has a sequencer");
        Self(all.into())
    }

    /// The sequencer of a tablet.
    #[must_use]
    pub fn of(&self, tablet: TabletId) -> &SequencerHandle {
        &self.0[index_of(tablet, self.0.len())]
    }

    /// Divides inputs among their sequencers, in their order. No part is empty.
    #[must_use]
    pub fn divide<T: ForTablet>(&self, inputs: Vec<T>) -> SmallVec<(&SequencerHandle, Vec<T>), 1> {
        let index = |input: &T| index_of(input.tablet(), self.0.len());
        let Some(first) = inputs.first().map(index) else { return SmallVec::new() };
        if inputs.iter().all(|input| index(input) == first) {
            return SmallVec::from([(&self.0[first], inputs)]);
        }
        let mut parts: Vec<Vec<T>> = self.0.iter().map(|_| Vec::new()).collect();
        inputs.into_iter().for_each(|input| parts[index(&input)].push(input));
        self.0.iter().zip(parts).filter(|(_, part)| !part.is_empty()).collect()
    }

    /// Hands requests over without waiting. Each sequencer takes its part at once.
    ///
    /// # Errors
    /// `Full` or `Stopped`; nothing was done.
    pub fn submit(&self, requests: Vec<Request>) -> Result<(), SubmitError> {
        let admitted = self.divide(requests).into_iter().map(|(to, part)| Ok((to, to.admit(part)?)));
        let mut parts = admitted.collect::<Result<SmallVec<_, 1>, SubmitError>>()?.into_iter();
        parts.next().map_or(Ok(()), |(to, part)| to.submit(part))?;
        // The first part may take effect now. If another sequencer has ended, the outcome of its part is unknown.
        for (to, part) in parts {
            let _ = to.submit(part);
        }
        Ok(())
    }

    /// Sends a message about one tablet.
    pub fn send(&self, tablet: TabletId, control: Control) {
        let _ = self.of(tablet).control.send(control);
    }

    /// Sends each sequencer a message with its part of `inputs`.
    pub fn send_each<T: ForTablet>(&self, inputs: Vec<T>, control: fn(Vec<T>) -> Control) {
        for (to, part) in self.divide(inputs) {
            let _ = to.control.send(control(part));
        }
    }

    /// Sends a message to all sequencers.
    pub fn send_all(&self, control: impl Fn() -> Control) {
        for to in self.0.iter() {
            let _ = to.control.send(control());
        }
    }

    /// Asks all sequencers, and waits for their answers; none if a sequencer has ended.
    pub async fn ask_all<T>(&self, question: impl Fn(oneshot::Sender<T>) -> Control) -> Option<Vec<T>> {
        let ask = |to: &SequencerHandle| {
            let (reply, answer) = oneshot::channel();
            let _ = to.control.send(question(reply));
            answer
        };
        let pending: Vec<_> = self.0.iter().map(ask).collect();
        let mut answers = Vec::new();
        for answer in pending {
            answers.push(answer.await.ok()?);
        }
        Some(answers)
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::{Ask, Reply, Requests};
    use super::*;
    use crate::limits::REQUESTS_WAITING_MAX;
    use crossbeam::channel::{self, Receiver};
    use ebla_kernel::ids::Tick;

    /// Tablets of the first and of the second of two sequencers.
    const FIRST: TabletId = TabletId(2);
    const SECOND: TabletId = TabletId(1);

    fn two() -> (Sequencers, Vec<Receiver<Requests>>, Vec<Receiver<Control>>) {
        let (requests, asked): (Vec<_>, _) = (0..2).map(|_| channel::unbounded()).unzip();
        let (control, told): (Vec<_>, _) = (0..2).map(|_| channel::unbounded()).unzip();
        let handles =
            requests.into_iter().zip(control).map(|(to, control)| SequencerHandle::new(to, control));
        (Sequencers::new(handles.collect()), asked, told)
    }

    /// Requests whose deadlines number them.
    fn requests(tablets: &[TabletId]) -> Vec<Request> {
        let request = |(number, tablet): (u64, &TabletId)| {
            let reply = Reply::Once(oneshot::channel().0);
            Request {
                tablet: *tablet,
                ask: Ask::Barrier,
                deadline: Tick(number),
                reply,
                checked: Default::default(),
            }
        };
        (0..).zip(tablets).map(request).collect()
    }

    #[test]
    fn tablets_spread_evenly_also_if_a_server_leads_every_nth() {
        for step in 1..=12 {
            let mut tablets = [0; 8];
            (0..400).for_each(|number| tablets[index_of(TabletId(5 + number * step), 8)] += 1);
            assert!(tablets.iter().all(|count| (40..=60).contains(count)), "every {step}: {tablets:?}");
        }
    }

    #[test]
    fn requests_of_a_tablet_keep_their_order() {
        let (sequencers, asked, _) = two();
        sequencers.submit(requests(&[SECOND, FIRST, SECOND, FIRST, SECOND])).unwrap();
        let numbers = |at: usize| -> Vec<u64> {
            asked[at].try_recv().unwrap().all.iter().map(|request| request.deadline.0).collect()
        };
        assert_eq!([numbers(0), numbers(1)], [vec![1, 3], vec![0, 2, 4]]);
    }

    #[test]
    fn a_refusal_means_that_no_sequencer_has_a_part() {
        let (sequencers, mut asked, _) = two();
        sequencers.submit(requests(&vec![SECOND; REQUESTS_WAITING_MAX])).unwrap();
        assert_eq!(sequencers.submit(requests(&[FIRST, SECOND])), Err(SubmitError::Full));
        assert!(asked[0].is_empty());

        drop(asked.pop().unwrap().try_recv());
        assert_eq!(sequencers.submit(requests(&[FIRST, SECOND])), Ok(()), "the second one has ended");
        assert_eq!(asked[0].len(), 1);
    }

    #[tokio::test]
    async fn a_question_waits_for_all_sequencers() {
        let (sequencers, _, told) = two();
        let answer = |at: usize| match told[at].try_recv() {
            Ok(Control::HandOver(reply)) => reply.send(vec![[FIRST, SECOND][at]]).unwrap(),
            _ => panic!("sequencer {at} was not asked"),
        };
        let (answers, ()) = tokio::join!(biased; sequencers.ask_all(Control::HandOver), async {
            answer(0);
            tokio::task::yield_now().await;
            answer(1);
        });
        assert_eq!(answers, Some(vec![vec![FIRST], vec![SECOND]]));
        drop(told);
        assert_eq!(sequencers.ask_all(Control::HandOver).await, None);
    }
}
