//! What a stream of subscriptions should have, and what its server knows of that. It decides which request comes next.
//!
//! Changes of the same subscription become one, and many subscriptions share a request.

use super::relay_event::RelayEvent;
use crate::error::Error;
use crate::limits::ROOMS_PER_REQUEST;
use bytes::Bytes;
use ebla_kernel::room::selector::Selector;
use ebla_proto::error::ApiError;
use ebla_proto::room::selector_to_wire;
use ebla_proto::v1;
use prost::Message as _;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, OnceLock};

/// What is wanted of one subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Want {
    /// It stands for so many listeners of a room.
    Listeners(u32),
    /// It is one subscriber. Most have no state.
    One { state: Option<Arc<[u8]>>, has_presence: bool },
    /// Only for what the server was told: it has refused the request, and may have carried out a part of it.
    Unknown,
}

/// Where the caller that waits for some subscriptions finds the first refusal.
pub(super) type Refusal = Arc<OnceLock<Error>>;

#[derive(Default, Debug)]
pub(super) struct Wishes {
    known: HashMap<Selector, Wish>,
    /// Those that the next requests name.
    changed: BTreeSet<Selector>,
    /// Those of a request that was refused: one of them may be the reason, so each goes alone.
    alone: VecDeque<Selector>,
    /// The requests that are not answered yet: what they join, and their bytes.
    open: HashMap<u64, (Vec<Selector>, usize)>,
    open_bytes: usize,
    /// The most of those bytes, if the stream shares its connection.
    pub(super) credit: Option<usize>,
    next_id: u64,
    /// The greatest id that was answered, or lost with its stream.
    answered: u64,
    /// Its value when the reader had last handled all events: `handled <= answered <= next_id`.
    pub(super) handled: u64,
    /// The next request is a barrier. It names no room, so its answer waits for no leader.
    wants_barrier: bool,
    /// The server of the stream, while there is one.
    pub(super) address: Option<String>,
    /// A message may come for a subscription whose gap has not been told.
    owes_warning: bool,
}

#[derive(Default, Debug)]
struct Wish {
    want: Option<Want>,
    /// What the server was told last.
    told: Option<Want>,
    /// What it has last accepted.
    accepted: Option<Want>,
    /// The request by which the stream joins. Answers to earlier ones are about a former stay.
    asked: Option<u64>,
    /// The latest request that names it, until that is answered.
    unanswered: Option<u64>,
    is_joined: bool,
    /// It was in effect on a stream that has broken.
    has_gap: bool,
    refusal: Option<Refusal>,
}

impl Wishes {
    /// Says what is wanted now; none to leave. Tells whether its messages come already.
    pub(super) fn set(&mut self, selector: Selector, want: Option<Want>, refusal: Option<&Refusal>) -> bool {
        let wish = self.known.entry(selector.clone()).or_default();
        wish.has_gap &= want.is_some();
        (wish.want, wish.refusal) = (want, refusal.cloned());
        let is_joined = wish.is_joined;
        if wish.want.is_none() && wish.told.is_none() {
            // No server has heard of it. While none can be reached, no request would remove it.
            self.known.remove(&selector);
            self.changed.remove(&selector);
        } else {
            self.changed.insert(selector);
        }
        is_joined
    }

    /// Whether the server has confirmed what is wanted of a subscription, or nothing is.
    pub(super) fn is_settled(&self, selector: &Selector) -> bool {
        let is_settled = |wish: &Wish| {
            wish.want.is_none() || wish.is_joined && wish.want == wish.told && wish.unanswered.is_none()
        };
        self.known.get(selector).is_none_or(is_settled)
    }

    /// Whether a subscription is in no request that has yet to be sent.
    pub(super) fn is_sent(&self, selector: &Selector) -> bool {
        !self.changed.contains(selector) && !self.alone.contains(selector)
    }

    /// The id of the latest request.
    pub(super) fn last_id(&self) -> u64 {
        self.next_id
    }

    /// Whether all requests up to this one are answered, or lost with their stream.
    pub(super) fn has_answers_up_to(&self, id: u64) -> bool {
        self.open.keys().all(|open| *open > id)
    }

    /// Asks for a barrier, and gives its id. Without a stream, no message is in flight.
    pub(super) fn barrier(&mut self) -> Option<u64> {
        self.wants_barrier = self.address.is_some();
        self.wants_barrier.then_some(self.next_id + 1)
    }

    /// The reader has handled all events. Tells whether that may complete a barrier.
    pub(super) fn note_handled(&mut self) -> bool {
        std::mem::replace(&mut self.handled, self.answered) < self.answered
    }

    pub(super) fn are_wanted(&self) -> bool {
        self.known.values().any(|wish| wish.want.is_some())
    }

    pub(super) fn is_idle(&self) -> bool {
        (self.changed.is_empty() && self.alone.is_empty() && !self.wants_barrier) || !self.has_credit(0)
    }

    fn has_credit(&self, spent: usize) -> bool {
        self.credit.is_none_or(|credit| self.open_bytes + spent < credit)
    }

    /// The subscriptions of the next request.
    fn take_changed(&mut self) -> Vec<Selector> {
        let (mut selectors, mut bytes) = (Vec::new(), 0);
        while selectors.len() < ROOMS_PER_REQUEST
            && self.has_credit(bytes)
            && let Some(selector) = self.changed.pop_first()
        {
            if let Some(Want::One { state: Some(state), .. }) =
                self.known.get(&selector).and_then(|wish| wish.want.as_ref())
            {
                bytes += state.len();
            }
            bytes += selectors.push_mut(selector).bytes();
        }
        if self.changed.is_empty() {
            // An empty tree keeps its last node.
            self.changed = BTreeSet::new();
        }
        selectors
    }

    /// The next request; none when what has changed makes no difference.
    pub(super) fn request(&mut self) -> Option<v1::SubscribeRequest> {
        let id = self.next_id + 1;
        let (mut request, mut joined) = (v1::SubscribeRequest { id, ..Default::default() }, Vec::new());
        if !std::mem::take(&mut self.wants_barrier) {
            for selector in self.alone.pop_front().map_or_else(|| self.take_changed(), |alone| vec![alone]) {
                let Some(wish) = self.known.get_mut(&selector) else { continue };
                if wish.want != wish.told {
                    add_to(&mut request, &selector, wish.want.as_ref());
                    (wish.told, wish.unanswered) = (wish.want.clone(), Some(id));
                    wish.asked.get_or_insert(id);
                    joined.extend(wish.want.is_some().then(|| selector.clone()));
                }
                if wish.want.is_none() {
                    self.known.remove(&selector);
                }
            }
            if joined.is_empty() && request.leave.is_empty() && request.unsubscribe.is_empty() {
                return None;
            }
        }
        self.next_id = id;
        self.open_bytes += request.encoded_len();
        self.open.insert(id, (joined, request.encoded_len()));
        Some(request)
    }

    /// What an answer says of the subscriptions of its request.
    pub(super) fn hear(&mut self, answer: v1::SubscribeAnswer) -> Vec<RelayEvent> {
        let Some((mut selectors, bytes)) = self.open.remove(&answer.id) else { return Vec::new() };
        self.answered = self.answered.max(answer.id);
        self.open_bytes -= bytes;
        self.open.shrink_to(2 * self.open.len());
        // Others were left since.
        selectors.retain(|it| {
            self.known.get(it).is_some_and(|wish| wish.asked.is_some_and(|asked| asked <= answer.id))
        });
        match answer.error {
            None => self.accepted(answer.id, selectors),
            Some(error) => self.refused(selectors, &Error::from_api(ApiError::from(error))),
        }
    }

    fn accepted(&mut self, id: u64, selectors: Vec<Selector>) -> Vec<RelayEvent> {
        let mut missed = Vec::new();
        for selector in &selectors {
            let wish = self.known.get_mut(selector).expect("only known ones are left");
            (wish.is_joined, wish.unanswered) = (true, wish.unanswered.filter(|latest| *latest > id));
            if wish.unanswered.is_none() {
                wish.accepted.clone_from(&wish.told);
            }
            missed.extend(std::mem::take(&mut wish.has_gap).then(|| selector.clone()));
        }
        let events = [
            (!selectors.is_empty()).then_some(RelayEvent::Joined(selectors)),
            (!missed.is_empty()).then_some(RelayEvent::Missed(missed)),
        ];
        events.into_iter().flatten().collect()
    }

    fn refused(&mut self, selectors: Vec<Selector>, error: &Error) -> Vec<RelayEvent> {
        let (is_one_of_many, mut events) = (selectors.len() > 1, Vec::new());
        for selector in selectors {
            let wish = self.known.get_mut(&selector).expect("only known ones are left");
            // A subscription that was in effect outlasts an outage.
            if error.is_worth_a_retry() && (wish.has_gap || wish.is_joined) && wish.want.is_some() {
                wish.told = Some(Want::Unknown);
                self.changed.insert(selector);
            } else if is_one_of_many && !error.is_worth_a_retry() && wish.want.is_some() {
                (wish.told, wish.asked) = (Some(Want::Unknown), None);
                self.alone.push_back(selector);
            } else if wish.is_joined
                && wish.want.is_some()
                && wish.accepted.is_some()
                && wish.want != wish.accepted
                && wish.refusal.is_some()
            {
                // A new state was refused, and the subscription stays as it was.
                wish.refusal.take().inspect(|refusal| drop(refusal.set(error.clone())));
                wish.want.clone_from(&wish.accepted);
                wish.told.clone_from(&wish.accepted);
                wish.unanswered = None;
            } else {
                let event =
                    if wish.has_gap || wish.is_joined { RelayEvent::Ended } else { RelayEvent::Refused };
                wish.refusal.take().inspect(|refusal| drop(refusal.set(error.clone())));
                // A server that did not answer in time may have joined it: it is left for certain.
                self.set(selector.clone(), None, None);
                events.push(event(selector, error.clone()));
            }
        }
        events
    }

    /// Comes before the messages of a frame. The first ones of a new stream can overtake the answers to its requests.
    pub(super) fn warning(&mut self) -> Option<RelayEvent> {
        if !std::mem::take(&mut self.owes_warning) {
            return None;
        }
        let missed: Vec<_> =
            self.known.iter().filter(|(_, wish)| wish.has_gap).map(|(it, _)| it.clone()).collect();
        (!missed.is_empty()).then_some(RelayEvent::Missed(missed))
    }

    /// The stream has broken. Gives the subscriptions that were in effect.
    pub(super) fn lose(&mut self) -> Vec<Selector> {
        // This also ends a barrier that was not sent yet.
        self.next_id += 1;
        (self.answered, self.wants_barrier, self.address) = (self.next_id, false, None);
        (self.alone, self.open, self.open_bytes) = (VecDeque::new(), HashMap::new(), 0);
        self.known.retain(|_, wish| wish.want.is_some());
        self.changed = self.known.keys().cloned().collect();
        let mut joined = Vec::new();
        for (selector, wish) in &mut self.known {
            (wish.told, wish.asked, wish.unanswered) = (None, None, None);
            if std::mem::take(&mut wish.is_joined) {
                wish.has_gap = true;
                joined.push(selector.clone());
            }
        }
        self.owes_warning = true;
        joined
    }
}

fn add_to(request: &mut v1::SubscribeRequest, selector: &Selector, want: Option<&Want>) {
    match want {
        None | Some(Want::Unknown) if selector.is_plain() => request.leave.push(selector.name.clone()),
        None | Some(Want::Unknown) => request.unsubscribe.push(selector_to_wire(selector)),
        Some(Want::Listeners(listeners)) => {
            request.join.push(selector.name.clone());
            request.listeners.push(*listeners);
        }
        Some(Want::One { state: None, has_presence: false }) if selector.is_plain() => {
            request.join.push(selector.name.clone())
        }
        Some(Want::One { state, has_presence }) => {
            let state = state.clone().map_or_else(Bytes::new, Bytes::from_owner);
            request.subscribe.push(v1::RoomSubscription {
                state,
                presence: *has_presence,
                ..selector_to_wire(selector)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_proto::error::Reason;

    fn room(name: &'static str) -> Selector {
        Selector::room(name.into())
    }

    fn set(wishes: &mut Wishes, name: &'static str, listeners: u32) -> bool {
        wishes.set(room(name), (listeners > 0).then_some(Want::Listeners(listeners)), None)
    }

    fn answer(id: u64, refusal: Option<Reason>) -> v1::SubscribeAnswer {
        v1::SubscribeAnswer { id, error: refusal.map(|reason| ApiError::new(reason, "no").into()) }
    }

    fn joined(events: Vec<RelayEvent>) -> Vec<Selector> {
        events
            .into_iter()
            .flat_map(|event| if let RelayEvent::Joined(rooms) = event { rooms } else { Vec::new() })
            .collect()
    }

    #[test]
    fn a_gap_is_told_before_the_next_message_and_once_the_room_is_joined_again() {
        let mut wishes = Wishes::default();
        set(&mut wishes, "joined", 1);
        let id = wishes.request().unwrap().id;
        wishes.hear(answer(id, None));
        set(&mut wishes, "wanted", 1);
        assert_eq!(wishes.lose(), [room("joined")]);
        assert!(!set(&mut wishes, "joined", 2), "a new listener waits for the next stream");
        let id = wishes.request().unwrap().id;
        assert!(matches!(wishes.warning(), Some(RelayEvent::Missed(rooms)) if rooms == [room("joined")]));
        let events = wishes.hear(answer(id, Some(Reason::Unavailable)));
        assert!(
            matches!(&events[..], [RelayEvent::Refused(it, _)] if *it == room("wanted")),
            "the other one is retried"
        );
        let again = wishes.request().unwrap();
        assert_eq!(again.join, ["joined"]);
        let events = wishes.hear(answer(again.id, None));
        assert!(
            matches!(&events[..], [RelayEvent::Joined(_), RelayEvent::Missed(rooms)] if *rooms == [room("joined")])
        );
    }

    #[test]
    fn rooms_share_a_request_and_the_last_number_counts() {
        let mut wishes = Wishes::default();
        for (name, listeners) in [("a", 1), ("b", 1), ("a", 2), ("c", 1), ("c", 0)] {
            assert!(!set(&mut wishes, name, listeners));
        }
        assert_eq!(wishes.known.len(), 2, "rooms that come and go without a server leave nothing");
        let request = wishes.request().unwrap();
        assert!(request.join == ["a", "b"] && request.listeners == [2, 1]);
        assert!(request.leave.is_empty() && wishes.is_idle(), "the server never heard of c");
        assert_eq!(joined(wishes.hear(answer(request.id, None))), [room("a"), room("b")]);
        assert!(set(&mut wishes, "a", 3), "further listeners hear everything at once");
        assert_eq!(wishes.request().unwrap().listeners, [3]);
        assert!(!wishes.is_settled(&room("a")) && wishes.is_settled(&room("b")));
    }

    #[test]
    fn a_barrier_ends_behind_its_answer_or_with_its_stream() {
        let mut wishes = Wishes::default();
        assert_eq!(wishes.barrier(), None);
        wishes.address = Some(String::new());
        set(&mut wishes, "without a leader", 1);
        let join = wishes.request().unwrap();
        let id = wishes.barrier().unwrap();
        assert!(wishes.barrier() == Some(id) && !wishes.is_idle(), "callers share it");
        assert_eq!(wishes.request(), Some(v1::SubscribeRequest { id, ..Default::default() }));
        let unsent = wishes.barrier().unwrap();
        wishes.hear(answer(id, None));
        assert!(wishes.handled < id, "the frame may have earlier messages");
        assert!(wishes.note_handled() && (id..unsent).contains(&wishes.handled));
        wishes.hear(answer(join.id, None));
        assert!(!wishes.note_handled() && wishes.handled == id);
        wishes.lose();
        assert!(wishes.note_handled() && wishes.handled >= unsent && wishes.barrier().is_none());
        wishes.address = Some(String::new());
        assert!(wishes.barrier().unwrap() > wishes.handled);
    }

    #[test]
    fn a_request_waits_for_credit() {
        let mut wishes = Wishes { credit: Some(4), ..Wishes::default() };
        for name in ["aa", "bb", "cc"] {
            set(&mut wishes, name, 1);
        }
        let first = wishes.request().unwrap();
        assert!(first.join == ["aa", "bb"] && wishes.is_idle());
        wishes.hear(answer(first.id, None));
        assert!(!wishes.is_idle());
        assert_eq!(wishes.request().unwrap().join, ["cc"]);
    }

    #[test]
    fn a_room_that_was_left_is_joined_anew() {
        let mut wishes = Wishes::default();
        set(&mut wishes, "a", 1);
        let first = wishes.request().unwrap();
        // The last listener goes and another one comes before the relay has looked.
        set(&mut wishes, "a", 0);
        set(&mut wishes, "a", 1);
        assert_eq!(wishes.request(), None);
        set(&mut wishes, "a", 0);
        assert_eq!(wishes.request().unwrap().leave, ["a"]);
        assert!(!set(&mut wishes, "a", 1));
        let second = wishes.request().unwrap();
        assert!(joined(wishes.hear(answer(first.id, None))).is_empty(), "it is about the former stay");
        assert_eq!(joined(wishes.hear(answer(second.id, None))), [room("a")]);
        wishes.lose();
        assert!(!set(&mut wishes, "a", 1), "a new stream has joined nothing");
        assert_eq!(wishes.request().unwrap().join, ["a"]);
    }

    #[test]
    fn a_room_that_is_refused_keeps_no_other_one_out() {
        let mut wishes = Wishes::default();
        for name in ["a", "forbidden", "z"] {
            set(&mut wishes, name, 1);
        }
        let all = wishes.request().unwrap();
        assert!(wishes.hear(answer(all.id, Some(Reason::PermissionDenied))).is_empty());
        let (mut heard, mut left) = (Vec::new(), Vec::new());
        while let Some(request) = wishes.request() {
            assert!(request.join.len() <= 1);
            let refusal = (request.join == ["forbidden"]).then_some(Reason::PermissionDenied);
            left.extend(request.leave);
            heard.extend(joined(wishes.hear(answer(request.id, refusal))));
        }
        assert!(heard == [room("a"), room("z")] && left == ["forbidden"]);
    }
}
