//! Splits: one tablet retires, several take its place, and no row moves.

use super::job::{JobKind, Wish};
use super::rejection::Rejection;
use super::state::{State, Tablet};
use super::succession::{Succession, present};
use crate::ids::{ReplicaId, TabletId};
use crate::limits::{KEY_BYTES_MAX, SPLIT_CHILDREN_MAX, TABLETS_MAX};
use crate::range::KeyRange;
use crate::shape::Shape;
use crate::shape::cut::{CutRule, cut_at, cut_within};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;

/// A key at which a tablet cannot be cut.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BadSplitPoint {
    /// The tablet.
    pub tablet: TabletId,
    /// Its keys.
    pub range: KeyRange,
    /// The key that is refused.
    pub key: Bytes,
    /// Whether the rows around the key belong together, as those of a lane do.
    pub is_within: bool,
}

impl fmt::Display for BadSplitPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tablet, range, key, is_within } = self;
        if *is_within {
            return write!(
                f,
                "tablet {} cannot be split at the key \"{}\": its rows there belong together, such as a row \
                 group or a lane of a log: name another key",
                tablet.0,
                key.escape_ascii()
            );
        }
        match range.contains(key) && key != range.start() {
            true => write!(f, "tablet {} cannot be split at the key \"{}\": ", tablet.0, key.escape_ascii())?,
            false => {
                write!(
                    f,
                    "the key \"{}\" is not strictly inside of tablet {} with the keys \"{range}\": ",
                    key.escape_ascii(),
                    tablet.0
                )?;
            }
        }
        write!(f, "split keys must be strictly inside the tablet, sorted, and at most {KEY_BYTES_MAX} bytes")
    }
}

impl std::error::Error for BadSplitPoint {}

/// Checks that `keys` cut a tablet into parts that all hold a key.
///
/// # Errors
/// The first key that does not.
pub fn check_split_keys(tablet: TabletId, range: &KeyRange, keys: &[Bytes]) -> Result<(), BadSplitPoint> {
    let mut below = range.start();
    for key in keys {
        if !range.contains(key) || key <= below || key.len() > KEY_BYTES_MAX {
            return Err(BadSplitPoint { tablet, range: range.clone(), key: key.clone(), is_within: false });
        }
        below = key;
    }
    Ok(())
}

/// The keys at which a tablet is split when an operator asks for `wanted`. A key that has no allowed place nearby
/// stays, so that the check names it.
#[must_use]
pub fn split_keys(rule: CutRule<'_>, range: &KeyRange, mut wanted: Vec<Bytes>) -> Vec<Bytes> {
    // Rows are cut where the caller says, or not at all.
    if !rule.is_free() {
        wanted = wanted.into_iter().map(|key| cut_within(rule, range, &key).unwrap_or(key)).collect();
        wanted.dedup();
    }
    wanted
}

/// A wish whose cuts are where the shape of the table allows them.
pub(super) fn fitting(state: &State, wish: Wish) -> Wish {
    match wish {
        Wish::Split { tablet, at } => {
            let Some(known) = state.tablet(tablet) else { return Wish::Split { tablet, at } };
            Wish::Split { tablet, at: split_keys(rule_of(state, known), &known.range, at) }
        }
        Wish::Backup(_)
        | Wish::BackupAll(_)
        | Wish::Restore(_)
        | Wish::RestoreMoment(..)
        | Wish::RestorePrefix { .. }
        | Wish::Move { .. }
        | Wish::Merge { .. } => wish,
    }
}

fn rule_of<'a>(state: &'a State, tablet: &Tablet) -> CutRule<'a> {
    let table = state.table(tablet.table);
    table.map_or(Shape::Rows.into(), |table| CutRule::of(table.spec.shape, &table.definitions))
}

/// Whether a split of the tablet makes sense.
pub(super) fn check(state: &State, id: TabletId, at: &[Bytes]) -> Result<(), Rejection> {
    let tablet = present(state, id)?;
    if at.is_empty() || at.len() >= SPLIT_CHILDREN_MAX {
        return Err(Rejection::BadSplitCount);
    }
    check_split_keys(id, &tablet.range, at).map_err(|bad| Rejection::BadSplitPoint(Box::new(bad)))?;
    let rule = rule_of(state, tablet);
    if let Some(key) = at.iter().find(|key| cut_at(rule, key) != **key) {
        let (range, key) = (tablet.range.clone(), key.clone());
        let bad = BadSplitPoint { tablet: id, range, key, is_within: true };
        return Err(Rejection::BadSplitPoint(Box::new(bad)));
    }
    if state.tablets.len() + at.len() > TABLETS_MAX {
        return Err(Rejection::LimitReached("tablets"));
    }
    Ok(())
}

/// Names the children and their copies.
pub(super) fn plan(state: &mut State, id: TabletId, at: &[Bytes]) -> Result<JobKind, Rejection> {
    let tablet = present(state, id)?;
    let held: Vec<ReplicaId> = tablet.replicas.iter().map(|replica| replica.id).collect();
    let cut = KeyRange::cut_at(at).map_err(|_| Rejection::BadSplitCount)?;
    let ranges: Vec<KeyRange> = cut.iter().filter_map(|part| part.intersect(&tablet.range)).collect();
    let mut children = Vec::with_capacity(ranges.len());
    for range in ranges {
        children.push((state.next.tablet, range));
        state.next.tablet = state.next.tablet.next();
    }
    let mut replicas: BTreeMap<ReplicaId, Vec<ReplicaId>> = BTreeMap::new();
    for replica in held {
        for _ in &children {
            replicas.entry(replica).or_default().push(state.next.replica);
            state.next.replica = state.next.replica.next();
        }
    }
    Ok(JobKind::Split(Succession { parents: vec![id], children, replicas }))
}

#[cfg(test)]
mod tests {
    use super::super::{ClusterId, Command, NewTablet, RegisterServer, Reply, TableSpec, apply};
    use super::*;
    use crate::hlc::Hlc;
    use crate::ids::ServerId;
    use crate::shape::log::{Offset, message_key};

    /// A log whose second tablet has only the third lane of a topic.
    fn state(lanes: &[Bytes]) -> State {
        let mut state = State::default();
        let init = Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() };
        let _ = apply(&mut state, 1, init);
        let _ = apply(&mut state, 2, Command::RegisterServer(RegisterServer::first(1, "h:1")));
        let ranges = KeyRange::cut_at(lanes).unwrap().into_iter();
        let tablets = ranges.map(|range| NewTablet { range, servers: vec![ServerId(1)] }).collect();
        let spec = TableSpec { shape: Shape::LOG, ..TableSpec::default() };
        let create = Command::create_table(("log".to_owned(), 1), spec, tablets, None);
        assert!(matches!(apply(&mut state, 3, create).0, Reply::Created(..)));
        state
    }

    #[test]
    fn a_split_leaves_lanes_whole() {
        let lane = |lane: u16| Bytes::from([&b"t\0"[..], &lane.to_be_bytes()].concat());
        let message = |lane| message_key(b"t", lane, Offset { ts: Hlc(7), place: 0 });
        let state = state(&[lane(3), lane(4)]);
        let try_at = |tablet, key: Bytes| {
            let tablet = TabletId(tablet);
            let Wish::Split { at, .. } = fitting(&state, Wish::Split { tablet, at: vec![key] }) else {
                panic!("it is a split")
            };
            check(&state, tablet, &at).map(|()| at)
        };
        assert_eq!(try_at(3, message(7)).unwrap(), [lane(7)]);
        assert_eq!(try_at(3, message(4)).unwrap(), [lane(5)]);
        let refused = try_at(2, message(3)).unwrap_err().to_string();
        assert!(refused.contains("tablet 2") && refused.contains("lane"), "{refused}");
        let refused = try_at(2, message(9)).unwrap_err().to_string();
        assert!(refused.contains("strictly inside"), "{refused}");
    }
}
