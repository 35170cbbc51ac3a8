//! Plain writes of several callers to one tablet, which leave as one batch.
//!
//! Most of what a write costs is its way through the servers, not its rows. So plain writes that wait for the
//! same frame of a [`crate::pipe`] become one batch, which goes by the token of the first:
//!
//! | The batch | Each of its callers |
//! |---|---|
//! | has an outcome | gets it, with the results of its own rows |
//! | is refused: nothing was written | writes again, alone: the reason may lie in the rows of others |
//! | may have run, but has no answer | asks how it ended, and writes again, alone, if it never ran and never will |
//!
//! - A batch is sent once. So callers that hear different things of it never write the same row twice.
//! - A caller that writes again takes a new token, also the first one: others may still ask for the batch.
//! - A key comes once into a batch. So each write stays a version of its own, and writes of one key keep their
//!   order.
//! - A write joins no batch that stands before an earlier get of its key, a scan, or a write that joins none.

use crate::limits::{WRITES_JOINED_BYTES_MAX, WRITES_JOINED_MAX, WRITES_JOINED_TIMEOUT_MS};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Token;
use ebla_kernel::shape::log::{LogKey, Offset, appended_key};
use ebla_proto::v1;
use ebla_proto::v1::write_op::Op;
use hashbrown::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

/// What a caller and the frame agree on: whether its write became part of a batch. The first of them to say so
/// decides.
#[derive(Clone, Default, Debug)]
pub(crate) struct Fate(Arc<OnceLock<Option<Part>>>);

/// The place of a write in a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    /// Names the batch.
    pub(crate) token: Token,
    /// The first operation of the write there.
    pub(crate) first: u16,
}

impl Fate {
    /// The write's place in a batch, if it has one. After this call it joins none.
    pub(crate) fn part(&self) -> Option<Part> {
        *self.0.get_or_init(|| None)
    }

    /// False if the caller no longer waits for its call.
    fn join(&self, part: Part) -> bool {
        self.0.set(Some(part)).is_ok()
    }
}

/// A write that may join others.
#[derive(Clone, Debug)]
pub(crate) struct Joinable {
    /// The tablet that all rows of a batch must lie in.
    pub(crate) tablet_id: u64,
    /// Names the write.
    pub(crate) token: Token,
    pub(crate) fate: Fate,
}

/// Whether a write can share the fate of others: nothing of it depends on what a row has.
pub(crate) fn is_plain(request: &v1::WriteRequest) -> bool {
    let is_plain = |op: &v1::WriteOp| {
        op.condition.is_none() && matches!(op.op, Some(Op::Set(_) | Op::Delete(_) | Op::Append(_)))
    };
    request.ops.len() <= WRITES_JOINED_MAX / 2 && request.ops.iter().all(is_plain)
}

/// The batches of one frame that take further writes, one for each tablet.
#[derive(Default, Debug)]
pub(crate) struct Joiner {
    open: HashMap<u64, Open>,
    /// Keys of gets since the first of these batches began.
    read: HashSet<Bytes>,
}

#[derive(Debug)]
struct Open {
    /// Its place in the frame.
    at: usize,
    /// The first write.
    joinable: Joinable,
    bytes: usize,
    /// None until another write asks to join.
    keys: Option<HashSet<Bytes>>,
    /// The longest time that a caller gave. The batch has the shortest.
    timeout_ms_max: u64,
    /// Whether another write has joined the first.
    is_joined: bool,
}

impl Joiner {
    /// Writes behind this place join none before it.
    pub(crate) fn close(&mut self) {
        self.open.clear();
        self.read.clear();
    }

    /// Notes a get: later writes of its key stay behind it.
    pub(crate) fn note_get(&mut self, key: &Bytes) {
        if !self.open.is_empty() {
            self.read.insert(key.clone());
        }
    }

    /// Begins a batch with a write whose place in the frame is `at`.
    pub(crate) fn begin(&mut self, at: usize, write: &v1::WriteRequest, joinable: Joinable, bytes: usize) {
        if bytes >= WRITES_JOINED_BYTES_MAX {
            self.open.remove(&joinable.tablet_id);
            return;
        }
        let (keys, timeout_ms_max) = (None, write.timeout_ms);
        self.open
            .insert(joinable.tablet_id, Open { at, joinable, bytes, keys, timeout_ms_max, is_joined: false });
    }

    /// The place in the frame of the batch that `write` has become part of. None if it needs one of its own.
    /// `frame` gives the write at a place.
    pub(crate) fn join<'a>(
        &mut self,
        write: &mut v1::WriteRequest,
        (joinable, bytes): (&Joinable, usize),
        frame: impl FnOnce(usize) -> Option<&'a mut v1::WriteRequest>,
    ) -> Option<usize> {
        let open = self.open.get_mut(&joinable.tablet_id)?;
        let whole = frame(open.at)?;
        let taken = open.keys.get_or_insert_with(|| keys(whole).cloned().collect());
        let timeout_ms = whole.timeout_ms.min(write.timeout_ms);
        let timeout_ms_max = open.timeout_ms_max.max(write.timeout_ms);
        let fits = whole.table == write.table
            && whole.ack == write.ack
            // Of a short time, little may be lost.
            && timeout_ms_max - timeout_ms <= WRITES_JOINED_TIMEOUT_MS.min(timeout_ms / 10)
            && whole.ops.len() + write.ops.len() <= WRITES_JOINED_MAX
            && open.bytes + bytes <= WRITES_JOINED_BYTES_MAX
            && !keys(write).any(|key| taken.contains(key) || self.read.contains(key));
        if !fits {
            return None;
        }
        let (token, first) = (open.joinable.token, u16::try_from(whole.ops.len()).ok()?);
        if !open.is_joined && !open.joinable.fate.join(Part { token, first: 0 }) {
            return None;
        }
        open.is_joined = true;
        if !joinable.fate.join(Part { token, first }) {
            return None;
        }
        taken.extend(keys(write).cloned());
        open.bytes += bytes;
        open.timeout_ms_max = timeout_ms_max;
        whole.timeout_ms = timeout_ms;
        whole.ops.append(&mut write.ops);
        whole.calls = whole.calls.max(1) + 1;
        Some(open.at)
    }
}

/// The rows that a write names. Messages get keys of their own.
fn keys(write: &v1::WriteRequest) -> impl Iterator<Item = &Bytes> {
    write.ops.iter().filter_map(|op| match &op.op {
        Some(Op::Set(set)) => Some(&set.key),
        Some(Op::Delete(delete)) => Some(&delete.key),
        _ => None,
    })
}

/// The key of a ticket for a write that begins at operation `first` of a batch. If it appended messages, the key
/// says so: their offsets depend on it.
pub(crate) fn ticket_key(key: &Bytes, first: u16) -> Bytes {
    match LogKey::of(key).and_then(|key| key.offset()) {
        Some(Offset { ts: Hlc(u64::MAX), .. }) if first > 0 => {
            appended_key(key, Offset { ts: Hlc(u64::MAX), place: first })
        }
        _ => key.clone(),
    }
}

/// The operation of the batch at which the write of a ticket begins.
pub(crate) fn first_of_ticket(key: &Bytes) -> u16 {
    match LogKey::of(key).and_then(|key| key.offset()) {
        Some(Offset { ts: Hlc(u64::MAX), place }) if place != u16::MAX => place,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::op::{Action, Cause, Condition};
    use ebla_kernel::shape::log;
    use ebla_proto::convert;

    fn write(key: &'static str, condition: Option<Condition>) -> v1::WriteRequest {
        let action = Action::Set { key: Bytes::from(key), value: Bytes::from("v"), ttl_ms: None };
        let ops = vec![convert::op_to_wire(ebla_kernel::op::Op { condition, action })];
        v1::WriteRequest { table: "t".into(), ops, timeout_ms: 1_000, ..v1::WriteRequest::default() }
    }

    /// A write to a tablet, named by a number.
    fn joinable(tablet_id: u64, seq: u64) -> Joinable {
        Joinable { tablet_id, token: Token { issued_ms: 1, client: 1, seq }, fate: Fate::default() }
    }

    /// Puts writes into a frame; returns it with the batch and the place there of each write.
    fn frame(writes: Vec<(u64, v1::WriteRequest)>) -> (Vec<v1::WriteRequest>, Vec<Option<(u64, u16)>>) {
        let (mut joiner, mut frame, mut fates) = (Joiner::default(), Vec::new(), Vec::new());
        for (seq, (tablet_id, mut write)) in (0..).zip(writes) {
            let joinable = joinable(tablet_id, seq);
            fates.push(joinable.fate.clone());
            if joiner.join(&mut write, (&joinable, 10), |at| frame.get_mut(at)).is_none() {
                joiner.begin(frame.len(), &write, joinable, 10);
                frame.push(write);
            }
        }
        let place = |fate: &Fate| fate.part().map(|part| (part.token.seq, part.first));
        let places = fates.iter().map(place).collect();
        (frame, places)
    }

    fn lengths(frame: &[v1::WriteRequest]) -> Vec<usize> {
        frame.iter().map(|write| write.ops.len()).collect()
    }

    #[test]
    fn writes_of_a_tablet_become_one_batch_and_each_knows_its_place() {
        let (frame, places) = frame(vec![
            (1, write("a", None)),
            (2, write("x", None)),
            (1, write("b", None)),
            (1, write("c", None)),
        ]);
        assert_eq!((lengths(&frame), frame[0].calls), (vec![3, 1], 3));
        assert_eq!(places, [Some((0, 0)), None, Some((0, 1)), Some((0, 2))]);
    }

    #[test]
    fn a_key_comes_once_into_a_batch_and_later_writes_follow_the_last_one() {
        let (frame, places) = frame(vec![
            (1, write("a", None)),
            (1, write("b", None)),
            (1, write("a", None)),
            (1, write("b", None)),
        ]);
        assert_eq!(lengths(&frame), [2, 2]);
        assert_eq!(places, [Some((0, 0)), Some((0, 1)), Some((2, 0)), Some((2, 1))]);
    }

    #[test]
    fn no_caller_loses_much_of_its_time_to_others() {
        let write = |key, timeout_ms| (1, v1::WriteRequest { timeout_ms, ..write(key, None) });
        // Each is close to the one before it.
        let (long, _) = frame(vec![write("a", 5_000), write("b", 4_940), write("c", 4_880)]);
        assert_eq!((lengths(&long), long[0].timeout_ms), (vec![2, 1], 4_940));
        let (short, _) = frame(vec![write("a", 50), write("b", 10)]);
        assert_eq!(lengths(&short), [1, 1]);
    }

    #[test]
    fn a_write_stays_behind_a_get_of_its_key() {
        let (mut joiner, mut frame) = (Joiner::default(), [write("a", None)]);
        joiner.begin(0, &frame[0], joinable(1, 0), 10);
        joiner.note_get(&Bytes::from("b"));
        for (key, joins) in [("b", false), ("c", true)] {
            let joinable = joinable(1, 1);
            let joined = joiner.join(&mut write(key, None), (&joinable, 10), |at| frame.get_mut(at));
            assert_eq!(joined.is_some(), joins, "{key}");
        }
    }

    #[test]
    fn a_write_whose_caller_has_gone_joins_none() {
        let (mut joiner, gone) = (Joiner::default(), joinable(1, 1));
        let mut frame = [write("a", None)];
        joiner.begin(0, &frame[0], joinable(1, 0), 10);
        assert!(gone.fate.part().is_none(), "it looks, and finds that it is alone");
        let joined = joiner.join(&mut write("b", None), (&gone, 10), |at| frame.get_mut(at));
        assert_eq!((joined, frame[0].ops.len()), (None, 1));
    }

    #[test]
    fn writes_that_depend_on_rows_stay_alone() {
        assert!(is_plain(&write("a", None)));
        assert!(!is_plain(&write("a", Some(Condition::Absent))));
        let delete = Action::Delete { key: Bytes::from("a"), cause: Cause::Deleted };
        let add = Action::Add { key: Bytes::from("a"), delta: 1 };
        let alone = |action| v1::WriteRequest {
            ops: vec![convert::op_to_wire(ebla_kernel::op::Op { condition: None, action })],
            ..v1::WriteRequest::default()
        };
        assert_eq!([delete, add].map(|action| is_plain(&alone(action))), [true, false]);
    }

    #[test]
    fn a_ticket_of_messages_knows_their_place() {
        let route = log::route(b"paid", 7);
        for first in [0, 1, 60] {
            assert_eq!(first_of_ticket(&ticket_key(&route, first)), first);
        }
        let key = Bytes::from("an ordinary key");
        assert_eq!((ticket_key(&key, 5), first_of_ticket(&key)), (key.clone(), 0));
    }
}
