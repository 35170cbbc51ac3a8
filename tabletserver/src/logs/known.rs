//! What the rows of a consumer group say.

use super::groups::GroupId;
use super::read::{deleted, scan};
use crate::request::{Node, store_error};
use crate::store::scan::{Order, PageLimits, Projection};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Body;
use ebla_kernel::shape::group::{Input, Place, Retries};
use ebla_kernel::shape::log::{self, LogKey, Offset, Part};
use ebla_proto::error::ApiError;

/// The place of a group as its row has it.
pub(super) fn place(row: &Bytes) -> Option<Place> {
    let (tries, offset) = row.split_last()?;
    Some(Place { offset: Offset::from_bytes(offset)?, tries: *tries })
}

/// The row of a place.
pub(super) fn place_row(place: Place) -> Bytes {
    [&place.offset.to_bytes()[..], &[place.tries]].concat().into()
}

/// The number of tries in the row with the settings of a group.
pub(super) fn tries_max(row: &[u8]) -> Option<u8> {
    row.first().copied()
}

/// The version and the value of a row; none if there is no such row.
///
/// # Errors
/// When the store cannot be read, or the row not opened.
pub(super) fn newest_row(
    node: &Node,
    tablet: &TabletHandle,
    key: &Bytes,
    at: Hlc,
) -> Result<Option<(Hlc, Bytes)>, ApiError> {
    let version = node.reader.newest(tablet, key).map_err(store_error)?;
    let Some(version) = version.filter(|version| version.is_live(at.max(version.ts))) else {
        return Ok(None);
    };
    let value = match node.keys.open(tablet.table, key, version.body)? {
        Body::Value(value) => value,
        Body::Tombstone(_) | Body::Counter(_) | Body::Sealed(_) => Bytes::new(),
    };
    Ok(Some((version.ts, value)))
}

/// The first message of a lane behind `after`, as of `at`.
///
/// # Errors
/// When the store cannot be read.
pub(super) fn oldest(
    node: &Node,
    tablet: &TabletHandle,
    (topic, lane): (&[u8], u16),
    (after, at): (Offset, Hlc),
) -> Result<Option<Offset>, ApiError> {
    const ONE: PageLimits = PageLimits { rows_max: 1, bytes_max: usize::MAX, work_max: usize::MAX };
    let Some(range) = log::messages(topic, lane, after, Offset::end_of(at)) else { return Ok(None) };
    let page = scan(node, tablet, (range, at, Order::Forward), Projection::Keys, &ONE)?;
    Ok(page.rows.first().and_then(|row| LogKey::of(&row.key)?.offset()))
}

/// What the rows say of a lane.
pub(super) struct KnownLane {
    pub lane: u16,
    /// Version of the group's row.
    pub row: Option<Hlc>,
    /// Up to where messages were deleted.
    pub deleted: Offset,
    /// The same for the core.
    pub told: Vec<Input>,
}

/// Reads them, as of `at`.
///
/// # Errors
/// When the store cannot be read, or a row not opened.
pub(super) fn known_lane(
    node: &Node,
    tablet: &TabletHandle,
    id: &GroupId,
    (lane, at, expired): (u16, Hlc, Offset),
) -> Result<KnownLane, ApiError> {
    let GroupId { topic, group, .. } = id;
    let read = |key| newest_row(node, tablet, &key, at);
    let (row, value) = read(log::key(topic, lane, Part::Groups, group))?.unzip();
    let place = value.as_ref().and_then(place);
    let deleted = deleted(node, tablet, (&topic[..], lane), at)?;
    let after = place.unwrap_or_default().offset.max(deleted);
    let oldest = oldest(node, tablet, (&topic[..], lane), (after, at))?;
    let mut told = vec![Input::lane(lane, place, oldest, (Offset::end_of(at), expired.max(deleted)))];
    // Retries are written with their place. Release 0.2.0 may have written a later place without them.
    let retries = read(log::retries_key(topic, lane, group))?.filter(|(ts, _)| Some(*ts) == row);
    let retries = retries.and_then(|(_, value)| Retries::decode(&value));
    told.extend(retries.map(|retries| Input::Retries { lane, retries }));
    let settings = read(log::key(topic, lane, Part::Settings, group))?;
    let tries_max = settings.and_then(|(_, value)| tries_max(&value));
    told.extend(tries_max.map(|tries_max| Input::TriesMax { lane, tries_max }));
    Ok(KnownLane { lane, row, deleted, told })
}
