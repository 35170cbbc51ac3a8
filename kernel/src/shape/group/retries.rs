//! The failed messages of a lane, as they are stored beside the place of a group.

use crate::shape::log::{OFFSET_BYTES, Offset};
use bytes::Bytes;
use std::collections::BTreeMap;

/// What is known of a message that has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mark {
    /// It has failed so often, at least once.
    Tried(u8),
    /// It is a dead letter, and is not delivered again. Earlier messages are not acknowledged yet.
    Dead,
}

/// The failures behind the place of a group in one lane.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Retries {
    /// The messages that have failed.
    pub marks: BTreeMap<Offset, Mark>,
    /// Messages up to here are *isolated*: a consumer gets one of them only while it has no other message.
    pub isolated_upto: Offset,
}

impl Retries {
    /// Whether the lane needs no row for them.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// How often a message has failed that is no dead letter.
    pub(super) fn tries(&self, offset: Offset) -> u8 {
        match self.marks.get(&offset) {
            Some(Mark::Tried(tries)) => *tries,
            Some(Mark::Dead) | None => 0,
        }
    }

    pub(super) fn is_dead(&self, offset: Offset) -> bool {
        self.marks.get(&offset) == Some(&Mark::Dead)
    }

    /// The dead letters, in order.
    pub(super) fn dead(&self) -> impl DoubleEndedIterator<Item = Offset> {
        self.marks.iter().filter(|(_, mark)| **mark == Mark::Dead).map(|(offset, _)| *offset)
    }

    /// Forgets the messages up to a place.
    pub(super) fn pass(&mut self, place: Offset) {
        self.marks.retain(|offset, _| *offset > place);
        if self.isolated_upto <= place {
            self.isolated_upto = Offset::FIRST;
        }
    }

    /// The value of their row. A dead letter has 0 tries there.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut row = self.isolated_upto.to_bytes().to_vec();
        for offset in self.marks.keys() {
            row.extend(offset.to_bytes());
            row.push(self.tries(*offset));
        }
        row.into()
    }

    /// Reads the value of a row; none if it is malformed.
    #[must_use]
    pub fn decode(row: &[u8]) -> Option<Self> {
        let (isolated_upto, marks) = row.split_at_checked(OFFSET_BYTES)?;
        let mark = |bytes: &[u8]| {
            let (tries, offset) = bytes.split_last()?;
            Some((Offset::from_bytes(offset)?, if *tries == 0 { Mark::Dead } else { Mark::Tried(*tries) }))
        };
        let marks = marks.chunks(OFFSET_BYTES + 1).map(mark).collect::<Option<_>>()?;
        Some(Self { marks, isolated_upto: Offset::from_bytes(isolated_upto)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Hlc;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn retries_come_back_and_garbage_is_refused(
            marks in proptest::collection::vec(any::<(u64, u16, u8)>(), 0..5),
            upto in any::<u64>(),
            garbage in proptest::collection::vec(any::<u8>(), 0..40),
        ) {
            let mark = |(ts, place, tries)| {
                (Offset { ts: Hlc(ts), place }, if tries < 99 { Mark::Dead } else { Mark::Tried(tries) })
            };
            let marks = marks.into_iter().map(mark).collect();
            let retries = Retries { marks, isolated_upto: Offset::end_of(Hlc(upto)) };
            prop_assert_eq!(Retries::decode(&retries.encode()), Some(retries));
            prop_assert_eq!(Retries::decode(&garbage).is_some(), garbage.len() % 11 == 10);
        }
    }
}
