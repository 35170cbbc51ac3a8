//! A journal's knowledge of other copies, and its messages on their way to them.
//!
//! A copy sends again what the answers do not name.

use super::limits;
use bytes::Bytes;
use ebla_kernel::ids::{OpSeq, ReplicaId, Writer};
use ebla_kernel::journal::copy::Journal;
use ebla_kernel::journal::operation::{Known, OpId, Operation};
use std::collections::BTreeMap;
use std::time::Instant;

/// What a message is for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Purpose {
    /// The receiver leads, and is to fold operations.
    Fold,
    /// The receiver is to keep operations on its disk.
    Keep,
    /// The receiver is asked something.
    Ask,
}

/// What is known of other copies, and what is on its way to them.
#[derive(Default)]
pub(crate) struct Ways {
    last: u64,
    ways: BTreeMap<(ReplicaId, Purpose), Way>,
    /// Messages whose answer has not come.
    asked: BTreeMap<u64, Asked>,
    /// Arrival of the last operation that all copies were told of at once.
    told: u64,
}

/// The operations on their way to a copy.
#[derive(Default)]
struct Way {
    /// Arrival of the last one that was sent, and of the last one that was answered.
    sent: u64,
    answered: u64,
    /// What the copy has said that it knows.
    known: Known,
    /// When the last message left, while an answer is missing.
    since: Option<Instant>,
    /// When the copy did not take what was sent.
    refused: Option<Instant>,
    /// When it last said what it knows.
    told: Option<Instant>,
}

/// A message that waits for its answer.
struct Asked {
    of: (ReplicaId, Purpose),
    arrival: u64,
    at: Instant,
}

impl Ways {
    /// Names the next message, which has the operations up to `arrival`.
    pub(crate) fn number(&mut self, of: (ReplicaId, Purpose), arrival: u64) -> u64 {
        self.last += 1;
        self.asked.retain(|_, asked| asked.at.elapsed() < 4 * limits::ANSWER_PATIENCE);
        self.asked.insert(self.last, Asked { of, arrival, at: Instant::now() });
        self.last
    }

    /// The number of the last message that wants an answer.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Whether the message of this number was answered, or counts as lost.
    pub(crate) fn is_answered(&self, number: u64) -> bool {
        !self.asked.contains_key(&number)
    }

    /// Whether this journal has everything that a copy had when it was last asked.
    pub(crate) fn has_all_of(&self, copy: ReplicaId, journal: &Journal) -> bool {
        let has = |(writer, seq): (&Writer, &OpSeq)| journal.knows(OpId { writer: *writer, seq: *seq });
        self.ways.get(&(copy, Purpose::Ask)).is_some_and(|way| way.known.iter().all(has))
    }

    /// How many other copies keep an operation, as far as they have said.
    pub(crate) fn keepers(&self, id: OpId) -> usize {
        let keeps = |(key, way): &(&(ReplicaId, Purpose), &Way)| key.1 == Purpose::Keep && way.knows(id);
        self.ways.iter().filter(keeps).count()
    }

    /// Forgets what was sent to copies that lead no more.
    pub(crate) fn forget_leaders(&mut self, but: ReplicaId) {
        self.ways.retain(|(copy, purpose), _| *purpose != Purpose::Fold || *copy == but);
    }

    /// A message could not be sent.
    pub(crate) fn forget(&mut self, number: u64) {
        self.asked.remove(&number);
    }

    /// The next operations for a copy, with the arrival of the last one, and whether more is to come.
    pub(crate) fn next(&mut self, of: (ReplicaId, Purpose), journal: &Journal) -> (Vec<Bytes>, u64, bool) {
        let way = self.ways.entry(of).or_default();
        // An epoch that begins knows nothing of what its leader heard before.
        let is_old = way.told.is_some_and(|told| told.elapsed() >= limits::SAID_AGAIN_AFTER);
        if is_old && of.1 == Purpose::Fold {
            *way = Way::default();
        }
        let operations = way.next(journal);
        (operations, way.sent, way.since.is_some() || way.refused.is_some())
    }

    /// What all copies are to be told at once: what clients wrote here since the last time. Nothing while much
    /// is not folded.
    pub(crate) fn news(&mut self, journal: &Journal) -> Vec<Bytes> {
        if journal.len() > limits::TOLD_MAX {
            return Vec::new();
        }
        let news: Vec<(u64, &Operation)> = journal.own_since(self.told).collect();
        let bytes: usize = news.iter().map(|(_, operation)| operation.bytes()).sum();
        if bytes > limits::TOLD_BYTES_MAX {
            return Vec::new();
        }
        self.told = news.last().map_or(self.told, |(arrival, _)| *arrival);
        news.into_iter().map(|(_, operation)| Bytes::from(operation.encode())).collect()
    }

    /// Notes what a copy knows, as its answer to a message says.
    pub(crate) fn take_answer(&mut self, number: u64, known: Known, journal: &Journal) {
        let Some(Asked { of, arrival, .. }) = self.asked.remove(&number) else { return };
        let way = self.ways.entry(of).or_default();
        // It may have been forgotten what was sent.
        way.answered = way.answered.max(arrival.min(way.sent));
        (way.known, way.told) = (known, Some(Instant::now()));
        way.since = way.since.filter(|_| way.answered < way.sent).map(|_| Instant::now());
        if way.lacks(0, journal) || way.lacks(arrival, journal) {
            // Too much waits there, or something before it is missing.
            (way.sent, way.answered, way.since) = (0, 0, None);
            way.refused = Some(Instant::now());
        }
    }
}

impl Way {
    fn knows(&self, id: OpId) -> bool {
        self.known.get(&id.writer).is_some_and(|known| id.seq <= *known)
    }

    /// Whether the copy has answered and did not take the operation of this arrival, or the next one after it
    /// that is still here.
    fn lacks(&self, arrival: u64, journal: &Journal) -> bool {
        let next = journal.since(arrival.saturating_sub(1)).next();
        next.is_some_and(|(arrival, operation)| arrival <= self.answered && !self.knows(operation.id))
    }

    /// The next operations for the copy, as many as fit a message.
    fn next(&mut self, journal: &Journal) -> Vec<Bytes> {
        if self.since.is_some_and(|since| since.elapsed() >= limits::ANSWER_PATIENCE) {
            (self.sent, self.answered, self.since) = (0, 0, None);
        }
        let (mut bytes, mut operations) = (0, Vec::new());
        let rests = self.refused.is_some_and(|refused| refused.elapsed() < limits::RETRY_PAUSE);
        if rests || self.sent - self.answered >= limits::UNDER_WAY_MAX {
            return operations;
        }
        self.refused = None;
        for (arrival, operation) in journal.since(self.sent) {
            if bytes >= limits::MESSAGE_BYTES {
                break;
            }
            self.sent = arrival;
            if !self.knows(operation.id) {
                let encoded = Bytes::from(operation.encode());
                bytes += encoded.len();
                operations.push(encoded);
            }
        }
        if !operations.is_empty() {
            self.since = Some(Instant::now());
        } else if self.since.is_none() {
            self.answered = self.sent;
        }
        operations
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::Seq;
    use ebla_kernel::journal::copy::{FoldedRows, Request};
    use ebla_kernel::journal::marks::Marks;
    use ebla_kernel::op::{Action, Cause, Op};
    use ebla_kernel::range::KeyRange;

    fn journal(writes: u64) -> Journal {
        let mut journal = Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new());
        for key in 0..writes {
            let key = Bytes::copy_from_slice(&key.to_be_bytes());
            let action = Action::Delete { key, cause: Cause::Deleted };
            let ops = vec![Op { condition: None, action }];
            let request = Request { ops, token: None, now: Hlc(9), writer: Writer(7) };
            journal.take(&request, &FoldedRows::default()).unwrap();
        }
        journal
    }

    fn heard(upto: u64) -> Known {
        Known::from([(Writer(7), OpSeq(upto))])
    }

    #[test]
    fn what_an_answer_does_not_name_is_sent_again() {
        let (journal, of) = (journal(3), (ReplicaId(2), Purpose::Fold));
        let mut ways = Ways::default();
        assert_eq!(ways.ways.entry(of).or_default().next(&journal).len(), 3);
        assert_eq!(ways.ways.entry(of).or_default().next(&journal).len(), 0);
        let number = ways.number(of, 3);
        ways.take_answer(number, Known::new(), &journal);
        assert!(ways.is_answered(number));
        assert_eq!(ways.ways.entry(of).or_default().next(&journal).len(), 0);
        std::thread::sleep(limits::RETRY_PAUSE);
        assert_eq!(ways.ways.entry(of).or_default().next(&journal).len(), 3);
        let number = ways.number(of, 3);
        ways.take_answer(number, heard(3), &journal);
        assert_eq!(ways.ways.entry(of).or_default().next(&journal).len(), 0);
        // A leader that was not heard of this is told again.
        ways.forget_leaders(ReplicaId(3));
        assert_eq!(ways.ways.entry(of).or_default().next(&journal).len(), 3);
    }

    #[test]
    fn what_a_full_leader_has_not_taken_is_sent_again() {
        let (journal, of) = (journal(4), (ReplicaId(2), Purpose::Fold));
        let mut ways = Ways::default();
        assert_eq!(ways.next(of, &journal).0.len(), 4);
        let number = ways.number(of, 4);
        ways.take_answer(number, heard(2), &journal);
        std::thread::sleep(limits::RETRY_PAUSE);
        assert_eq!(ways.next(of, &journal).0.len(), 2);
    }

    #[test]
    fn copies_are_told_once_of_what_is_written_here_if_it_is_little() {
        let (few, many) = (journal(2), journal(limits::TOLD_MAX as u64 + 1));
        let mut ways = Ways::default();
        assert_eq!([ways.news(&few).len(), ways.news(&few).len()], [2, 0]);
        assert_eq!(Ways::default().news(&many).len(), 0);
        let mut other = Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new());
        for operation in few.operations() {
            other.accept(operation, Seq(0));
        }
        assert_eq!((other.len(), Ways::default().news(&other).len()), (2, 0), "their own copy tells of them");
    }

    #[test]
    fn only_copies_that_keep_an_operation_count_for_its_level() {
        let journal = journal(2);
        let mut ways = Ways::default();
        for (copy, purpose, upto) in [(2, Purpose::Fold, 2), (3, Purpose::Keep, 2), (4, Purpose::Keep, 1)] {
            let number = ways.number((ReplicaId(copy), purpose), 2);
            ways.take_answer(number, heard(upto), &journal);
        }
        let keepers = |seq| ways.keepers(OpId { writer: Writer(7), seq: OpSeq(seq) });
        assert_eq!((keepers(1), keepers(2)), (2, 1));
    }
}
