//! Decides which messages of a subscriber have `rejoined`: the first one of each room after a gap.
//!
//! The rooms below a prefix are not known in advance. So a prefix keeps its gap, and the rooms that have reported it
//! are remembered. A gap can be reported too often, but never too seldom.

use ebla_client::Bytes;
use std::collections::HashSet;

/// Bounds the memory for a prefix with ever new rooms. Beyond it, each room reports its gap once more.
const REPORTED_ROOMS_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct Gaps {
    /// The rooms whose gap is not reported yet.
    rooms: HashSet<Bytes>,
    /// The prefixes that have had a gap.
    prefixes: HashSet<Bytes>,
    /// The rooms below them that have reported the latest one.
    reported: HashSet<Box<[u8]>>,
}

impl Gaps {
    pub(crate) fn note(&mut self, rooms: &[Bytes], prefixes: &[Bytes]) {
        // A name is a part of its frame, which must not stay in memory.
        let copy = |name: &Bytes| Bytes::copy_from_slice(name);
        self.rooms.extend(rooms.iter().map(copy));
        if !prefixes.is_empty() {
            let prefixes = prefixes.iter().map(copy).collect();
            self.reported.retain(|room| !is_below(room, &prefixes));
            self.prefixes.extend(prefixes);
        }
    }

    /// Whether the next message of this room must report a gap.
    pub(crate) fn take(&mut self, room: &[u8]) -> bool {
        let has_prefix_gap = is_below(room, &self.prefixes) && !self.reported.contains(room);
        if has_prefix_gap {
            if self.reported.len() >= REPORTED_ROOMS_MAX {
                self.reported.clear();
            }
            self.reported.insert(room.into());
        }
        self.rooms.remove(room) || has_prefix_gap
    }
}

fn is_below(room: &[u8], prefixes: &HashSet<Bytes>) -> bool {
    (0..room.len()).any(|end| room[end] == b'/' && prefixes.contains(&room[..=end]))
}
