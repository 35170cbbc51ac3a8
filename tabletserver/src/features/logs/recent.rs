//! The newest messages of a topic, as the log of the tablet brought them. A consumer that keeps up gets its
//! messages from here, without a read of the store.

use super::limits::{RECENT_BYTES, RECENT_MESSAGE_BYTES};
use super::read::{Found, LanePage};
use crate::storage::store::scan::PageLimits;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Body;
use ebla_kernel::shape::log::{Message, Offset};
use std::collections::{HashMap, VecDeque};

/// Some messages of all lanes.
#[derive(Default)]
pub(super) struct Recent {
    /// Every message above this offset is here, up to the last one that was added.
    above: Offset,
    lanes: HashMap<u16, VecDeque<Kept>>,
    /// The lane of each message, oldest first.
    order: VecDeque<u16>,
    bytes: usize,
}

struct Kept {
    found: Found,
    expires_ms: Option<u64>,
    bytes: usize,
}

impl Recent {
    /// Nothing yet; the next message that is added is the first one above this offset.
    pub fn above(above: Offset) -> Self {
        Self { above, ..Self::default() }
    }

    /// Adds the next message in the order of the log.
    pub fn add(&mut self, lane: u16, offset: Offset, body: &Body, expires_ms: Option<u64>) {
        let message = match body {
            Body::Value(value) => Message::decode(value),
            // Reads of the store open it.
            Body::Sealed(_) => return self.forget(offset),
            Body::Tombstone(_) | Body::Counter(_) => None,
        };
        let Some(Message { routing_key, value }) = message else { return };
        let bytes = RECENT_MESSAGE_BYTES + routing_key.len() + value.len();
        if bytes > RECENT_BYTES {
            return self.forget(offset);
        }
        // A part of an entry would keep the whole entry in memory.
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let message = Message { routing_key: copy(&routing_key), value: copy(&value) };
        let found = Found { offset, message };
        self.lanes.entry(lane).or_default().push_back(Kept { found, expires_ms, bytes });
        self.order.push_back(lane);
        self.bytes += bytes;
        while self.bytes > RECENT_BYTES {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let Some(lane) = self.order.pop_front() else { return };
        let Some(kept) = self.lanes.get_mut(&lane) else { return };
        // Each lane may have had all messages once.
        if kept.len() < kept.capacity() / 4 {
            kept.shrink_to(2 * kept.len());
        }
        if let Some(Kept { found, bytes, .. }) = kept.pop_front() {
            self.above = self.above.max(found.offset);
            self.bytes -= bytes;
        }
    }

    /// A message is not kept, so nothing below it is complete.
    fn forget(&mut self, offset: Offset) {
        *self = Self::above(self.above.max(offset));
    }

    /// The messages of a lane behind `after`, as a read at `at` finds them; none if some may be missing here.
    pub fn page(&self, lane: u16, after: Offset, at: Hlc, limits: &PageLimits) -> Option<LanePage> {
        if after < self.above {
            return None;
        }
        let (mut page, mut bytes) = (LanePage { messages: Vec::new(), next: None }, 0);
        let Some(kept) = self.lanes.get(&lane) else { return Some(page) };
        let first = kept.partition_point(|kept| kept.found.offset <= after);
        let is_live = |kept: &&Kept| kept.expires_ms.is_none_or(|expires_ms| expires_ms > at.ms());
        for kept in kept.range(first..).filter(is_live) {
            bytes += kept.bytes;
            let is_full = page.messages.len() >= limits.rows_max || bytes > limits.bytes_max;
            if is_full && !page.messages.is_empty() {
                page.next = Some(kept.found.offset);
                break;
            }
            page.messages.push(kept.found.clone());
        }
        Some(page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: PageLimits = PageLimits { rows_max: 3, bytes_max: usize::MAX, work_max: usize::MAX };

    fn offset(ts: u64) -> Offset {
        Offset { ts: Hlc::new(ts, 0), place: 0 }
    }

    fn body(value: &[u8]) -> Body {
        let message = Message { routing_key: Bytes::new(), value: Bytes::copy_from_slice(value) };
        Body::Value(message.encode().unwrap())
    }

    /// The times of a page, and where it continues.
    fn page(recent: &Recent, after: u64, at: u64) -> Option<(Vec<u64>, Option<Offset>)> {
        let page = recent.page(7, offset(after), Hlc::new(at, 0), &LIMITS)?;
        Some((page.messages.iter().map(|found| found.offset.ts.ms()).collect(), page.next))
    }

    #[test]
    fn a_page_has_all_live_messages_or_says_where_it_ends() {
        let mut recent = Recent::above(offset(10));
        for ts in 11..=15 {
            recent.add(7, offset(ts), &body(b"a"), (ts == 12).then_some(20));
        }
        recent.add(8, offset(16), &body(b"b"), None);
        assert_eq!(page(&recent, 10, 16), Some((vec![11, 12, 13], Some(offset(14)))));
        assert_eq!(page(&recent, 10, 20), Some((vec![11, 13, 14], Some(offset(15)))));
        assert_eq!(page(&recent, 13, 16), Some((vec![14, 15], None)));
        assert_eq!(page(&recent, 15, 16), Some((Vec::new(), None)));
        assert_eq!(page(&recent, 9, 16), None, "older ones may be in the store");
    }

    #[test]
    fn what_is_not_kept_is_read_from_the_store() {
        let mut recent = Recent::above(offset(10));
        let half = vec![b'a'; RECENT_BYTES / 2 - RECENT_MESSAGE_BYTES];
        (11..=13).for_each(|ts| recent.add(7, offset(ts), &body(&half), None));
        assert_eq!((page(&recent, 10, 13), page(&recent, 11, 13)), (None, Some((vec![12, 13], None))));
        recent.add(8, offset(14), &Body::Sealed(Bytes::new()), None);
        assert_eq!((page(&recent, 13, 14), page(&recent, 14, 14)), (None, Some((Vec::new(), None))));
        recent.add(7, offset(15), &body(&vec![b'a'; RECENT_BYTES]), None);
        assert_eq!((page(&recent, 14, 15), page(&recent, 15, 15)), (None, Some((Vec::new(), None))));
    }

    #[test]
    fn a_lane_frees_the_space_of_its_burst() {
        let mut recent = Recent::default();
        for ts in 0..4_000_u16 {
            recent.add(ts / 2_000, offset(ts.into()), &body(b"a"), None);
        }
        assert!(recent.lanes[&0].capacity() < 8);
    }
}
