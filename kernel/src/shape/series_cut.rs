//! Where tablets of a series table are cut.
//!
//! All runs of a chunk stay together: a reader must see them to tell which point is the youngest. A cut that
//! is wanted within a chunk moves to its beginning. A cut that is to halve the load goes between slots, each
//! of which has its share of the present at all times.

use super::series::{chunk_at, spreads};
use crate::plan::{LoadCut, LoadSample, cut_load};
use crate::range::KeyRange;
use bytes::{Bytes, BytesMut};

/// The cut nearest below a wanted one, or there.
#[must_use]
pub fn fitting(wanted: &Bytes) -> Bytes {
    let spreads = spreads();
    match chunk_at(wanted) {
        // Each server that is asked for them must have all.
        _ if wanted != spreads.start() && spreads.contains(wanted) => {
            spreads.end().cloned().unwrap_or_default()
        }
        Some(end) => wanted.slice(..end),
        None => wanted.clone(),
    }
}

/// The first cut behind the chunk in which a key lies; none for a key that lies in no chunk.
#[must_use]
pub fn behind(key: &Bytes) -> Option<Bytes> {
    if spreads().contains(key) {
        return None;
    }
    let number = chunk_at(key)? - 1;
    let mut next = BytesMut::from(&key[..=number]);
    next[number] = next[number].checked_add(1)?;
    Some(next.freeze())
}

/// Cuts a tablet's load between slots, or between series where one slot has most of it.
#[must_use]
pub fn cut_load_by_slot(sample: LoadSample, range: &KeyRange, parts: usize) -> LoadCut {
    let slots =
        |keys: &[Bytes]| keys.iter().filter(|key| !key.is_empty()).map(|key| key.slice(..1)).collect();
    let by_slot = LoadSample { older: slots(&sample.older), younger: slots(&sample.younger) };
    // The first slot of a tablet may begin in the one before it, too.
    let all = KeyRange::new(range.start().slice(..range.start().len().min(1)), range.end().cloned());
    let by_series = cut_load(sample, range, parts);
    let hot = matches!(by_series, LoadCut::HotKey { .. });
    match cut_load(by_slot, &all.unwrap_or_default(), parts) {
        LoadCut::At(cuts) if !hot => {
            let mut cuts: Vec<Bytes> = cuts.into_iter().filter_map(|cut| between_slots(&cut)).collect();
            cuts.retain(|cut| range.contains(cut) && cut != range.start());
            cuts.dedup();
            if cuts.is_empty() { by_series } else { LoadCut::At(cuts) }
        }
        LoadCut::At(_) | LoadCut::HotKey { .. } | LoadCut::Wandering | LoadCut::Crossed | LoadCut::TooFew => {
            by_series
        }
    }
}

/// A cut behind the key of a slot is one before the next slot.
fn between_slots(cut: &Bytes) -> Option<Bytes> {
    match cut[..] {
        [slot] => Some(Bytes::copy_from_slice(&[slot])),
        [slot, ..] => slot.checked_add(1).map(|next| Bytes::copy_from_slice(&[next])),
        [] => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Hlc;
    use crate::shape::log::{Offset, appended_key};
    use crate::shape::series::{Chunk, chunk_prefix, route};

    const CHUNK: Chunk = Chunk { block: 2_969, number: 7 };

    #[test]
    fn no_cut_goes_through_a_chunk() {
        let route = route(5, b"cpu", CHUNK);
        let run = appended_key(&route, Offset { ts: Hlc(9), place: 1 });
        let begin = chunk_prefix(5, b"cpu", CHUNK);
        // Large tablets are cut at keys that no run has.
        let between = [run.slice(..run.len() - 4), [&run[..], b"\x80"].concat().into()];
        for wanted in [&run, &route, &begin, &between[0], &between[1]] {
            assert_eq!(fitting(wanted), begin);
        }
        let spread = crate::shape::spread::spread_route(b"cpu", 2);
        assert_eq!((fitting(&spread), behind(&spread)), (Bytes::from_static(b"\0\0\0\0\x01"), None));
        for whole in [&b"\x40"[..], b"", b"\x05\0\0\x0b\x99cpu"] {
            assert_eq!(fitting(&Bytes::copy_from_slice(whole)), whole);
        }
    }

    #[test]
    fn load_is_cut_between_slots() {
        let sample = |slots: std::ops::Range<u8>| {
            let key = |at: u8| route(slots.start + at % slots.len() as u8, &[b'a' + at % 26], CHUNK);
            let keys = || (0..200).map(key).collect::<Vec<Bytes>>();
            LoadSample { older: keys(), younger: keys() }
        };
        let LoadCut::At(cuts) = cut_load_by_slot(sample(0..100), &KeyRange::all(), 2) else {
            panic!("no cut")
        };
        assert_eq!(cuts.len(), 1);
        assert!(cuts[0].len() == 1 && (45..55).contains(&cuts[0][0]), "{cuts:?}");
        // A tablet of one slot is cut between its series.
        let one = KeyRange::prefix(Bytes::from_static(&[7]));
        let LoadCut::At(cuts) = cut_load_by_slot(sample(7..8), &one, 2) else { panic!("no cut") };
        assert!(cuts[0].len() > 5, "{cuts:?}");
        let hot = LoadSample {
            older: vec![route(7, b"cpu", CHUNK); 200],
            younger: vec![route(7, b"cpu", CHUNK); 200],
        };
        assert!(matches!(cut_load_by_slot(hot, &KeyRange::all(), 2), LoadCut::HotKey { .. }));
    }
}
