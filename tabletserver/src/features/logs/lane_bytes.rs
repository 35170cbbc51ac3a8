//! How many bytes the messages of a lane take, and up to where they are too many.
//!
//! Messages are counted once, in pieces of about a sixty-fourth of the limit. A piece is deleted as a whole,
//! so a full lane has a little less than the limit. Its newest piece always stays.
//!
//! A row of the lane notes the count from time to time. The next leader of the tablet continues from there:
//!
//! ```text
//! row   := deleted · counted · too old · limit (8 BE) · piece*
//! piece := offset of the last message · bytes (8 BE) · when it expires, in milliseconds since 1970 (8 BE)
//! ```
//!
//! The first three are offsets: up to where messages are deleted, counted, and to be deleted.

use super::limits::{LANE_NOTE_BYTES, LANE_NOTE_PARTS, LANE_PIECES, LANE_QUIET_MS};
use super::read::deleted_in;
use bytes::{BufMut as _, Bytes, BytesMut};
use ebla_kernel::shape::log::{OFFSET_BYTES, Offset};
use std::collections::VecDeque;

const NUMBER_BYTES: usize = size_of::<u64>();
const PIECE_BYTES: usize = OFFSET_BYTES + 2 * NUMBER_BYTES;

/// Messages that follow each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Piece {
    /// The last of them.
    pub last: Offset,
    /// What they take.
    pub bytes: u64,
    /// When the last of them expires, in milliseconds since 1970; the greatest number for never.
    pub ends_ms: u64,
}

/// The messages of one lane.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct LaneBytes {
    pieces: VecDeque<Piece>,
    newest: Offset,
    /// All messages up to here are counted.
    pub upto: Offset,
    /// All messages up to here are deleted ...
    pub deleted: Offset,
    /// ... and those up to here are to be.
    pub too_old: Offset,
    /// Bytes that the row of the lane does not know.
    unnoted: u64,
}

impl LaneBytes {
    /// Continues from the row of a lane that may take `bytes_max`. Pieces for another limit do not count:
    /// they may be too large to be deleted as a whole.
    pub fn of_row(row: &[u8], bytes_max: u64) -> Self {
        let deleted = deleted_in(row);
        let counted = || {
            let (upto, rest) = take_offset(row.get(OFFSET_BYTES..)?)?;
            let (too_old, rest) = take_offset(rest)?;
            let (limit, rest) = take_number(rest)?;
            let pieces = rest.chunks(PIECE_BYTES).map(|piece| {
                let (last, rest) = take_offset(piece)?;
                let (bytes, rest) = take_number(rest)?;
                Some(Piece { last, bytes, ends_ms: take_number(rest)?.0 })
            });
            let pieces = pieces.collect::<Option<VecDeque<Piece>>>()?;
            (limit == bytes_max).then_some(Self { pieces, newest: upto, upto, deleted, too_old, unnoted: 0 })
        };
        counted().unwrap_or(Self { upto: deleted, deleted, too_old: deleted, ..Self::default() })
    }

    /// The row of the lane once everything up to `deleted` is deleted.
    pub fn to_row(&self, deleted: Offset, bytes_max: u64) -> Bytes {
        let mut row =
            BytesMut::with_capacity(3 * OFFSET_BYTES + NUMBER_BYTES + self.pieces.len() * PIECE_BYTES);
        [deleted, self.upto, self.too_old].iter().for_each(|offset| row.put_slice(&offset.to_bytes()));
        row.put_u64(bytes_max);
        for piece in &self.pieces {
            row.put_slice(&piece.last.to_bytes());
            row.put_u64(piece.bytes);
            row.put_u64(piece.ends_ms);
        }
        row.freeze()
    }

    /// Its row is written.
    pub fn noted(&mut self) {
        self.unnoted = 0;
    }

    /// Whether its row lacks so much that it is worth a write.
    pub fn is_to_be_noted(&self) -> bool {
        self.unnoted >= LANE_NOTE_BYTES.max(self.bytes() / LANE_NOTE_PARTS)
    }

    /// Counts the next message of a lane that may take `bytes_max`.
    pub fn add(&mut self, message: Piece, bytes_max: u64) {
        self.newest = message.last;
        self.unnoted += message.bytes;
        match self.pieces.back_mut().filter(|piece| piece.bytes < bytes_max / LANE_PIECES) {
            Some(piece) => {
                piece.last = message.last;
                piece.bytes += message.bytes;
                piece.ends_ms = piece.ends_ms.max(message.ends_ms);
            }
            None => self.pieces.push_back(message),
        }
        let mut bytes = self.bytes();
        while bytes > bytes_max
            && self.pieces.len() > 1
            && let Some(oldest) = self.pieces.pop_front()
        {
            bytes -= oldest.bytes;
            self.too_old = oldest.last;
        }
    }

    /// Forgets messages that have expired.
    pub fn expire(&mut self, now_ms: u64) {
        self.pieces.retain(|piece| piece.ends_ms > now_ms);
    }

    /// Whether it had no message for so long that its count can be forgotten.
    pub fn is_quiet(&self, now_ms: u64) -> bool {
        self.newest.ts.ms().saturating_add(LANE_QUIET_MS) < now_ms
    }

    /// The bytes of its messages.
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.bytes).sum()
    }
}

fn take_offset(bytes: &[u8]) -> Option<(Offset, &[u8])> {
    let (offset, rest) = bytes.split_at_checked(OFFSET_BYTES)?;
    Some((Offset::from_bytes(offset)?, rest))
}

fn take_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<NUMBER_BYTES>()?;
    Some((u64::from_be_bytes(*number), rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::hlc::Hlc;
    use proptest::prelude::*;

    fn message(number: u64, bytes: u64) -> Piece {
        Piece { last: Offset { ts: Hlc(number), place: 0 }, bytes, ends_ms: u64::MAX }
    }

    #[test]
    fn expired_messages_make_room() {
        let mut lane = LaneBytes::default();
        lane.add(Piece { ends_ms: 5, ..message(1, 60) }, 100);
        lane.add(Piece { ends_ms: 9, ..message(2, 40) }, 100);
        lane.expire(5);
        lane.add(message(3, 60), 100);
        assert_eq!((lane.bytes(), lane.too_old), (100, Offset::FIRST));
        lane.add(message(4, 1), 100);
        assert_eq!((lane.bytes(), lane.too_old), (61, message(2, 0).last));
        let quiet_ms = Hlc(4).ms() + LANE_QUIET_MS;
        assert_eq!([lane.is_quiet(quiet_ms), lane.is_quiet(quiet_ms + 1)], [false, true]);
    }

    #[test]
    fn a_count_goes_on_from_its_row() {
        let mut lane = LaneBytes::default();
        (1..=30).for_each(|number| lane.add(message(number, 10_000), 200_000));
        lane.upto = message(30, 0).last;
        assert!(lane.is_to_be_noted());
        let row = lane.to_row(message(7, 0).last, 200_000);
        lane.noted();
        lane.deleted = message(7, 0).last;
        assert!(!lane.is_to_be_noted());
        let mut again = LaneBytes::of_row(&row, 200_000);
        assert_eq!(again, lane);
        // So the next leader deletes the same messages.
        for number in 31..60 {
            for lane in [&mut again, &mut lane] {
                lane.add(message(number, 10_000), 200_000);
            }
            assert_eq!((again.bytes(), again.too_old), (lane.bytes(), lane.too_old));
        }
        // With another limit, and after a row that is cut off, everything left is counted.
        for (row, bytes_max) in [(&row[..], 100_000), (&row[..row.len() - 1], 200_000), (&row[..10], 200_000)]
        {
            let deleted = message(7, 0).last;
            let expected = LaneBytes { upto: deleted, deleted, too_old: deleted, ..LaneBytes::default() };
            assert_eq!(LaneBytes::of_row(row, bytes_max), expected);
        }
        assert_eq!(LaneBytes::of_row(&[], 200_000), LaneBytes::default());
    }

    proptest! {
        #[test]
        fn a_lane_is_full_and_never_too_full(
            sizes in proptest::collection::vec(1u64..400, 1..300),
            bytes_max in 1u64..10_000,
        ) {
            let mut lane = LaneBytes::default();
            for (number, bytes) in (1..).zip(&sizes) {
                lane.add(message(number, *bytes), bytes_max);
                prop_assert!(lane.pieces.len() as u64 <= 2 * LANE_PIECES + 2);
            }
            let kept = (1..).zip(&sizes).filter(|(number, _)| message(*number, 0).last > lane.too_old);
            let kept: Vec<u64> = kept.map(|(_, bytes)| *bytes).collect();
            let (bytes, newest) = (kept.iter().sum::<u64>(), *sizes.last().unwrap());
            prop_assert_eq!(bytes, lane.bytes());
            prop_assert!(bytes <= bytes_max.max(newest + bytes_max / LANE_PIECES));
            // Another message, or the rest of a piece, would not have fitted.
            let is_full = bytes + bytes_max / LANE_PIECES + 2 * 400 > bytes_max;
            prop_assert!(kept.len() == sizes.len() || is_full);
        }
    }
}
