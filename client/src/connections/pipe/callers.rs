//! The callers that wait at one pipe. Each has a place, where it finds its answer.
//!
//! A place is free again when its call has ended *and* its caller has taken the answer or given up. So the number of a
//! call names its place, and an answer needs no lookup.

use super::answers::CallResult;
use super::held::Trip;
use ebla_proto::v1::pipe_answer::Answer;
use slab::Slab;
use std::task::Waker;

/// Calls that have the same place one after the other differ in so many low bits of their numbers. So an answer that
/// comes twice seldom reaches another caller.
const TURN_BITS: u32 = u8::BITS;

/// The place of a caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place(usize);

/// The callers of a pipe.
#[derive(Default, Debug)]
pub(super) struct Callers {
    places: Slab<Caller>,
    turn: u8,
}

#[derive(Debug)]
struct Caller {
    stage: Stage,
    waker: Option<Waker>,
    has_given_up: bool,
    /// What its call takes of the pipe's capacity.
    units: u32,
}

#[derive(Debug)]
enum Stage {
    /// No frame has taken the call.
    Unsent,
    /// It has left under this number.
    Sent(u64, Company),
    /// It has left as a part of another call.
    Joined,
    Ended(CallResult),
}

/// What leaves with a call.
#[derive(Default, Debug)]
pub(super) struct Company {
    /// For plain writes.
    pub(super) trip: Option<Trip>,
    /// Callers whose writes became part of the call.
    pub(super) others: Vec<Place>,
}

/// What is to be done, once the lock of the callers is free.
#[derive(Default, Debug)]
#[must_use = "callers would wait for ever"]
pub(super) struct News {
    pub(super) wakers: Vec<Waker>,
    /// Capacity of the pipe that is free again.
    pub(super) units: usize,
}

impl Callers {
    /// How many there are, with those that have not taken their answers yet.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn add(&mut self, units: u32, waker: Waker) -> Place {
        Place(self.places.insert(Caller {
            stage: Stage::Unsent,
            waker: Some(waker),
            has_given_up: false,
            units,
        }))
    }

    /// Takes the answer, and frees the place. Without an answer, `waker` hears of it later.
    pub(super) fn take_answer(&mut self, Place(at): Place, waker: &Waker) -> Option<CallResult> {
        let caller = &mut self.places[at];
        if !matches!(caller.stage, Stage::Ended(_)) {
            caller.waker = Some(waker.clone());
            return None;
        }
        match self.places.remove(at).stage {
            Stage::Ended(result) => Some(result),
            Stage::Unsent | Stage::Sent(..) | Stage::Joined => None,
        }
    }

    /// The caller is not woken until it has looked for its answer again.
    pub(super) fn mute(&mut self, Place(at): Place) {
        self.places[at].waker = None;
    }

    /// The caller no longer waits. The server may still work on its call.
    pub(super) fn give_up(&mut self, Place(at): Place) {
        let caller = &mut self.places[at];
        caller.has_given_up = true;
        if matches!(caller.stage, Stage::Ended(_)) {
            self.places.remove(at);
        }
    }

    /// Frees the place of a call that has not left, if its caller has given up. Then the call must not be sent.
    pub(super) fn forget_if_given_up(&mut self, Place(at): Place, news: &mut News) -> bool {
        let has_given_up = self.places[at].has_given_up;
        if has_given_up {
            news.units += self.places.remove(at).units as usize;
        }
        has_given_up
    }

    /// Notes that a call leaves; gives its number.
    pub(super) fn send(&mut self, Place(at): Place, company: Company) -> u64 {
        for Place(other) in &company.others {
            self.places[*other].stage = Stage::Joined;
        }
        self.turn = self.turn.wrapping_add(1);
        let id = (at as u64) << TURN_BITS | u64::from(self.turn);
        self.places[at].stage = Stage::Sent(id, company);
        id
    }

    /// Tells the callers of the call `id` how it has ended, if any wait for that.
    pub(super) fn answer(&mut self, id: u64, mut result: CallResult, news: &mut News) {
        let at = usize::try_from(id >> TURN_BITS).unwrap_or(usize::MAX);
        let Some(Caller { stage: Stage::Sent(sent, company), .. }) = self.places.get_mut(at) else { return };
        if *sent != id {
            return;
        }
        // The trip ends here: callers who are told may ask again at once.
        let Company { others, .. } = std::mem::take(company);
        if let (Ok(Answer::Write(write)), [_, ..]) = (&mut result, &others[..]) {
            // No row of a common batch has a result, and each caller would get those of all. None reads the token.
            (write.results, write.token) = (Vec::new(), None);
        }
        for other in others {
            self.tell(other, result.clone(), news);
        }
        self.tell(Place(at), result, news);
    }

    /// Tells one caller how its call has ended.
    pub(super) fn tell(&mut self, Place(at): Place, result: CallResult, news: &mut News) {
        let caller = &mut self.places[at];
        news.units += caller.units as usize;
        if caller.has_given_up {
            self.places.remove(at);
            return;
        }
        caller.stage = Stage::Ended(result);
        news.wakers.extend(caller.waker.take());
    }

    /// Ends all calls that have not left.
    pub(super) fn end_unsent(&mut self, result: &CallResult, news: &mut News) {
        let is_unsent =
            |(at, caller): (usize, &Caller)| matches!(caller.stage, Stage::Unsent).then_some(Place(at));
        for place in self.places.iter().filter_map(is_unsent).collect::<Vec<_>>() {
            self.tell(place, result.clone(), news);
        }
    }

    /// Ends all calls that have left.
    pub(super) fn end_sent(&mut self, result: &CallResult, news: &mut News) {
        let number = |(_, caller): (usize, &Caller)| match caller.stage {
            Stage::Sent(id, _) => Some(id),
            Stage::Unsent | Stage::Joined | Stage::Ended(_) => None,
        };
        for id in self.places.iter().filter_map(number).collect::<Vec<_>>() {
            self.answer(id, result.clone(), news);
        }
    }

    /// Wakes all that wait. Gives memory back that a burst of calls has taken.
    pub(super) fn wake_all(&mut self, news: &mut News) {
        news.wakers.extend(self.places.iter_mut().filter_map(|(_, caller)| caller.waker.take()));
        if self.places.len() < self.places.capacity() / 16 {
            self.places.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_proto::v1::{GetResponse, WriteResponse, WriteResult};

    fn found(ts: u64) -> Answer {
        Answer::Get(GetResponse { ts, ..GetResponse::default() })
    }

    fn answer_of(callers: &mut Callers, place: Place) -> Option<Answer> {
        callers.take_answer(place, Waker::noop()).map(Result::unwrap)
    }

    #[test]
    fn an_answer_that_comes_twice_or_unasked_reaches_nobody() {
        let (mut callers, mut news) = (Callers::default(), News::default());
        let first = callers.add(1, Waker::noop().clone());
        let id = callers.send(first, Company::default());
        callers.answer(id, Ok(found(1)), &mut news);
        callers.answer(id, Ok(found(2)), &mut news);
        assert_eq!(answer_of(&mut callers, first), Some(found(1)));

        let second = callers.add(1, Waker::noop().clone());
        assert_eq!(second, first);
        callers.send(second, Company::default());
        [id, 0, u64::MAX].into_iter().for_each(|id| callers.answer(id, Ok(found(3)), &mut news));
        assert_eq!((answer_of(&mut callers, second), news.units), (None, 1));
    }

    #[test]
    fn a_call_keeps_place_and_capacity_after_its_caller_has_given_up() {
        let (mut callers, mut news) = (Callers::default(), News::default());
        let (sent, unsent) = (callers.add(3, Waker::noop().clone()), callers.add(4, Waker::noop().clone()));
        let id = callers.send(sent, Company::default());
        assert!(!callers.forget_if_given_up(unsent, &mut news));
        [sent, unsent].into_iter().for_each(|place| callers.give_up(place));
        assert!(callers.forget_if_given_up(unsent, &mut news));
        assert_eq!((callers.len(), news.units), (1, 4));
        callers.answer(id, Ok(found(1)), &mut news);
        assert_eq!((callers.len(), news.units, news.wakers.len()), (0, 7, 0));
    }

    #[test]
    fn callers_of_one_batch_get_its_answer_also_when_the_first_has_given_up() {
        let (mut callers, mut news) = (Callers::default(), News::default());
        let [first, second, third] = [(); 3].map(|()| callers.add(1, Waker::noop().clone()));
        let id = callers.send(first, Company { trip: None, others: vec![second, third] });
        callers.give_up(first);
        let written = WriteResponse { ts: 7, ..WriteResponse::default() };
        let whole = WriteResponse { results: vec![WriteResult::default(); 3], ..written.clone() };
        callers.answer(id, Ok(Answer::Write(whole)), &mut news);
        for place in [second, third] {
            assert_eq!(answer_of(&mut callers, place), Some(Answer::Write(written.clone())));
        }
        assert_eq!((callers.len(), news.units, news.wakers.len()), (0, 3, 2));
    }
}
