//! Plain writes of several callers to one tablet, which leave as one batch.
//!
//! Most of what a write costs is its way through the servers, not its rows. So plain writes that wait for the
//! same frame of a [`crate::connections::pipe`] become one batch, which goes by the token of the first:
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

use super::calls::{BatchPart, KeyHash, WriteCall};
use crate::limits::{WRITES_JOINED_BYTES_MAX, WRITES_JOINED_MAX, WRITES_JOINED_TIMEOUT_MS};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::shape::log::{LogKey, Offset, appended_key};
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// The batches of one frame that take further writes, one for each tablet.
#[derive(Default, Debug)]
pub(crate) struct Joiner {
    open: HashMap<u64, Open>,
    /// Keys of gets since the first of these batches began.
    read: HashSet<KeyHash>,
}

#[derive(Debug)]
struct Open {
    /// Its place in the frame.
    at: usize,
    bytes: usize,
    ops: usize,
    /// None until another write asks to join.
    keys: Option<HashSet<KeyHash>>,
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
    pub(crate) fn note_get(&mut self, key: KeyHash) {
        if !self.open.is_empty() {
            self.read.insert(key);
        }
    }

    /// Begins a batch with a write whose place in the frame is `at`.
    pub(crate) fn begin(&mut self, at: usize, call: &WriteCall, bytes: usize) {
        let Some(tablet_id) = call.joins_at else { return };
        if bytes >= WRITES_JOINED_BYTES_MAX {
            self.open.remove(&tablet_id);
            return;
        }
        let (ops, timeout_ms_max) = (call.write.count, call.timeout_ms);
        self.open.insert(tablet_id, Open { at, bytes, ops, keys: None, timeout_ms_max, is_joined: false });
    }

    /// The place in the frame of the batch that `call` has become part of. None if it needs one of its own.
    /// `frame` gives the write at a place.
    pub(crate) fn join<'a>(
        &mut self,
        call: &WriteCall,
        bytes: usize,
        frame: impl FnOnce(usize) -> Option<&'a mut WriteCall>,
    ) -> Option<usize> {
        let (open, write) = (self.open.get_mut(&call.joins_at?)?, &call.write);
        let whole = frame(open.at)?;
        let taken = open.keys.get_or_insert_with(|| whole.write.keys.iter().copied().collect());
        let timeout_ms = whole.timeout_ms.min(call.timeout_ms);
        let timeout_ms_max = open.timeout_ms_max.max(call.timeout_ms);
        let fits = whole.write.begins_as(write)
            // Of a short time, little may be lost.
            && timeout_ms_max - timeout_ms <= WRITES_JOINED_TIMEOUT_MS.min(timeout_ms / 10)
            && open.ops + write.count <= WRITES_JOINED_MAX
            && open.bytes + bytes <= WRITES_JOINED_BYTES_MAX
            && !write.keys.iter().any(|key| taken.contains(key) || self.read.contains(key));
        if !fits {
            return None;
        }
        let (token, first) = (whole.token, u16::try_from(open.ops).ok()?);
        if !open.is_joined && !whole.write.fate.join(BatchPart { token, first: 0 }) {
            return None;
        }
        open.is_joined = true;
        if !write.fate.join(BatchPart { token, first }) {
            return None;
        }
        taken.extend(&write.keys);
        open.bytes += bytes;
        open.ops += write.count;
        open.timeout_ms_max = timeout_ms_max;
        whole.timeout_ms = timeout_ms;
        whole.others.push(Arc::clone(write));
        Some(open.at)
    }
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
    use crate::connections::pipe::EncodedWrite;
    use ebla_kernel::op::AckLevel;
    use ebla_kernel::shape::log;

    fn set(key: &str, tablet_id: u64) -> WriteCall {
        WriteCall::set(key, 0, Some(tablet_id))
    }

    /// Puts writes into a frame, and names them by their order. Returns the frame, with the batch and the place there of
    /// each write.
    fn frame(calls: Vec<WriteCall>) -> (Vec<WriteCall>, Vec<Option<(u64, u16)>>) {
        let (mut joiner, mut frame, mut writes) = (Joiner::default(), Vec::new(), Vec::new());
        for (seq, mut call) in (0..).zip(calls) {
            call.token.seq = seq;
            writes.push(Arc::clone(&call.write));
            if joiner.join(&call, 10, |at| frame.get_mut(at)).is_none() {
                joiner.begin(frame.len(), &call, 10);
                frame.push(call);
            }
        }
        let place = |write: &Arc<EncodedWrite>| write.fate.part().map(|part| (part.token.seq, part.first));
        (frame, writes.iter().map(place).collect())
    }

    fn lengths(frame: &[WriteCall]) -> Vec<usize> {
        frame.iter().map(|call| 1 + call.others.len()).collect()
    }

    #[test]
    fn writes_of_a_tablet_become_one_batch_and_each_knows_its_place() {
        let (frame, places) = frame(vec![set("a", 1), set("x", 2), set("b", 1), set("c", 1)]);
        assert_eq!(lengths(&frame), [3, 1]);
        assert_eq!(places, [Some((0, 0)), None, Some((0, 1)), Some((0, 2))]);
    }

    #[test]
    fn a_key_comes_once_into_a_batch_and_later_writes_follow_the_last_one() {
        let (frame, places) = frame(vec![set("a", 1), set("b", 1), set("a", 1), set("b", 1)]);
        assert_eq!(lengths(&frame), [2, 2]);
        assert_eq!(places, [Some((0, 0)), Some((0, 1)), Some((2, 0)), Some((2, 1))]);
    }

    #[test]
    fn writes_of_other_tables_or_levels_share_no_batch() {
        let write = |table, ack| WriteCall {
            write: Arc::new(EncodedWrite::new(table, ack, []).unwrap()),
            ..set("", 1)
        };
        let two = Some(AckLevel::Copies(2));
        let (frame, _) = frame(vec![write("t", None), write("u", None), write("u", two), write("u", two)]);
        assert_eq!(lengths(&frame), [1, 1, 2]);
    }

    #[test]
    fn no_caller_loses_much_of_its_time_to_others() {
        let write = |key, timeout_ms| WriteCall { timeout_ms, ..set(key, 1) };
        // Each is close to the one before it.
        let (long, _) = frame(vec![write("a", 5_000), write("b", 4_940), write("c", 4_880)]);
        assert_eq!((lengths(&long), long[0].timeout_ms), (vec![2, 1], 4_940));
        let (short, _) = frame(vec![write("a", 50), write("b", 10)]);
        assert_eq!(lengths(&short), [1, 1]);
    }

    #[test]
    fn a_write_stays_behind_a_get_of_its_key() {
        let (mut joiner, mut frame) = (Joiner::default(), [set("a", 1)]);
        joiner.begin(0, &frame[0], 10);
        joiner.note_get(KeyHash::of(b"b"));
        for (key, joins) in [("b", false), ("c", true)] {
            assert_eq!(joiner.join(&set(key, 1), 10, |at| frame.get_mut(at)).is_some(), joins, "{key}");
        }
    }

    #[test]
    fn a_write_whose_caller_has_gone_joins_none_until_its_next_try() {
        let (mut joiner, mut frame, mut gone) = (Joiner::default(), [set("a", 1)], set("b", 1));
        joiner.begin(0, &frame[0], 10);
        assert!(gone.write.fate.part().is_none(), "it looks, and finds that it is alone");
        assert_eq!((joiner.join(&gone, 10, |at| frame.get_mut(at)), lengths(&frame)), (None, vec![1]));
        gone.write = Arc::new(gone.write.for_another_try());
        assert_eq!(joiner.join(&gone, 10, |at| frame.get_mut(at)), Some(0));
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
