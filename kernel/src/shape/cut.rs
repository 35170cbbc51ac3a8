//! Where tablets of a shape can be cut: rows that belong together stay in one tablet.
//!
//! - A log is cut between lanes. So the leader of a tablet has whole lanes, with the places of consumer
//!   groups in them.
//! - A series table is cut between chunks ([`super::series_cut`]).
//! - A table with row groups is cut between them ([`super::row_groups`]). With a dialect, each cut is the prefix of a
//!   group.

use super::row_groups::RowGroups;
use super::{Shape, series_cut};
use crate::definition::Definitions;
use crate::edit::bug::{Bug, is_seeded};
use crate::range::KeyRange;
use bytes::{BufMut as _, Bytes, BytesMut};

/// Bytes between a topic and the kind of a row: the end of the topic, and the lane.
const LANE_BYTES: usize = 3;

/// Which rows of a table belong together.
#[derive(Clone, Copy, Debug)]
pub struct CutRule<'a> {
    /// Its shape.
    pub shape: Shape,
    /// Its row groups.
    pub groups: Option<RowGroups<'a>>,
}

impl<'a> CutRule<'a> {
    /// The rule of a table.
    #[must_use]
    pub fn of(shape: Shape, definitions: &'a Definitions) -> Self {
        Self { shape, groups: definitions.groups() }
    }

    /// Whether the table can be cut at any key, so that a wrong key is an error and is not moved.
    #[must_use]
    pub fn is_free(self) -> bool {
        self.shape.is_rows() && self.groups.is_none()
    }
}

impl From<Shape> for CutRule<'_> {
    fn from(shape: Shape) -> Self {
        Self { shape, groups: None }
    }
}

/// Where a table of this shape is cut that is to be cut at `wanted`: there, or at the first of the rows that
/// belong together.
#[must_use]
pub fn cut_at<'a>(rule: impl Into<CutRule<'a>>, wanted: &Bytes) -> Bytes {
    let CutRule { shape, groups } = rule.into();
    match shape {
        _ if is_seeded(Bug::SplitInsideGroup) => wanted.clone(),
        Shape::Rows | Shape::Crdt { .. } => {
            wanted.slice(..groups.and_then(|groups| groups.prefix_len(wanted)).unwrap_or(wanted.len()))
        }
        Shape::Dialect => groups.map_or_else(|| wanted.clone(), |groups| groups.prefix_near(wanted)),
        Shape::Log { .. } => lane_at(wanted).map_or_else(|| wanted.clone(), |end| wanted.slice(..end)),
        Shape::Series { .. } => series_cut::fitting(wanted),
    }
}

/// The same strictly inside of a tablet: a cut in the first rows that belong together moves behind them. None
/// when there is no such place.
#[must_use]
pub fn cut_within<'a>(rule: impl Into<CutRule<'a>>, range: &KeyRange, wanted: &Bytes) -> Option<Bytes> {
    let rule = rule.into();
    let is_inside = |key: &Bytes| range.contains(key) && key != range.start();
    let cut = cut_at(rule, wanted);
    if is_inside(&cut) { Some(cut) } else { next_cut(rule, wanted).filter(is_inside) }
}

/// The cuts of a tablet that come nearest to the wanted ones: rising, and strictly inside of its range.
#[must_use]
pub fn cuts<'a>(rule: impl Into<CutRule<'a>>, range: &KeyRange, wanted: &[Bytes]) -> Vec<Bytes> {
    let rule = rule.into();
    let mut cuts: Vec<Bytes> = wanted.iter().filter_map(|key| cut_within(rule, range, key)).collect();
    cuts.sort_unstable();
    cuts.dedup();
    cuts
}

/// The least cut above `key`, where it lies in something that stays together.
fn next_cut(rule: CutRule<'_>, key: &Bytes) -> Option<Bytes> {
    match rule.shape {
        Shape::Rows | Shape::Crdt { .. } | Shape::Dialect => {
            let group = KeyRange::prefix(key.slice(..rule.groups?.prefix_len(key)?));
            Some(cut_at(rule, group.end()?))
        }
        Shape::Log { .. } => {
            let end = lane_at(key)?;
            let lane = u16::from_be_bytes([key[end - 2], key[end - 1]]);
            let mut next = BytesMut::from(&key[..end - 2]);
            next.put_u16(lane.checked_add(1)?);
            Some(next.freeze())
        }
        Shape::Series { .. } => series_cut::behind(key),
    }
}

/// How many bytes of a key name its topic and its lane; none if it names no lane.
fn lane_at(key: &Bytes) -> Option<usize> {
    let end = key.iter().position(|byte| *byte == 0)? + LANE_BYTES;
    (end <= key.len()).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Hlc;
    use crate::shape::log::{Offset, Part, key, message_key, prefix};
    use crate::shape::series::{Chunk, chunk_prefix, route};

    const SOME: Offset = Offset { ts: Hlc(7), place: 0 };

    #[test]
    fn a_log_is_cut_between_lanes_and_between_topics() {
        let lane = |lane: u16| Bytes::from([&b"t\0"[..], &lane.to_be_bytes()].concat());
        for row in
            [message_key(b"t", 3, SOME), prefix(b"t", 3, Part::Groups), key(b"t", 3, Part::Results, b"k")]
        {
            assert_eq!(cut_at(Shape::LOG, &row), lane(3));
        }
        for between in [Bytes::from_static(b"u"), Bytes::from_static(b"t\0"), lane(3)] {
            assert_eq!(cut_at(Shape::LOG, &between), between);
        }
        assert_eq!(cut_at(Shape::Rows, &message_key(b"t", 3, SOME)), message_key(b"t", 3, SOME));
        let range = KeyRange::new(lane(3), Some(lane(6))).unwrap();
        let wanted = [3, 4, 4, 9].map(|lane| message_key(b"t", lane, SOME));
        assert_eq!(cuts(Shape::LOG, &range, &wanted), [lane(4)]);
        let last = KeyRange::new(lane(3), Some(lane(4))).unwrap();
        assert_eq!(cuts(Shape::LOG, &last, &wanted), Vec::<Bytes>::new());
        assert_eq!(cuts(Shape::Rows, &range, &wanted).len(), 2);
    }

    #[test]
    fn a_series_table_is_cut_between_chunks() {
        let chunk = |number: u8| Chunk { block: 2_969, number };
        let border = |number: u8| chunk_prefix(5, b"cpu", chunk(number));
        let range = KeyRange::new(border(3), Some(border(5))).unwrap();
        let wanted = [3, 4, 9].map(|number| route(5, b"cpu", chunk(number)));
        assert_eq!(cuts(Shape::SERIES, &range, &wanted), [border(4)]);
        let one = KeyRange::new(border(3), Some(border(4))).unwrap();
        assert_eq!(cuts(Shape::SERIES, &one, &wanted), Vec::<Bytes>::new());
    }
}
