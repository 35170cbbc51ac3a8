//! What the rows of a consumer group say.

use super::groups::GroupId;
use super::read::deleted;
use crate::request::read::{FIRST_ROW, Rows, ScanOptions, body_to_wire};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Version;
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

/// The newest version of a row, also above the timestamp of `rows`; none if there is no such row.
pub(super) fn newest_row(rows: Rows<'_>, key: &Bytes) -> Result<Option<Version>, ApiError> {
    rows.live(key, rows.as_of(Hlc::MAX).version(key)?)
}

/// The first message of a lane behind `after`.
pub(super) fn oldest(
    rows: Rows<'_>,
    topic: &[u8],
    lane: u16,
    after: Offset,
) -> Result<Option<Offset>, ApiError> {
    let Some(range) = log::messages(topic, lane, after, Offset::end_of(rows.at)) else { return Ok(None) };
    let page = rows.page(range, ScanOptions::KEYS, &FIRST_ROW)?;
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

/// Reads them.
pub(super) fn known_lane(
    rows: Rows<'_>,
    id: &GroupId,
    lane: u16,
    expired: Offset,
) -> Result<KnownLane, ApiError> {
    let GroupId { topic, group, .. } = id;
    let read = |key| newest_row(rows, &key).map(|row| row.map(|row| (row.ts, body_to_wire(row.body))));
    let (row, value) = read(log::key(topic, lane, Part::Groups, group))?.unzip();
    let place = value.as_ref().and_then(place);
    let deleted = deleted(rows, topic, lane)?;
    let after = place.unwrap_or_default().offset.max(deleted);
    let oldest = oldest(rows, topic, lane, after)?;
    let mut told = vec![Input::lane(lane, place, oldest, (Offset::end_of(rows.at), expired.max(deleted)))];
    // Retries are written with their place. Release 0.2.0 may have written a later place without them.
    let retries = read(log::retries_key(topic, lane, group))?.filter(|(ts, _)| Some(*ts) == row);
    let retries = retries.and_then(|(_, value)| Retries::decode(&value));
    told.extend(retries.map(|retries| Input::Retries { lane, retries }));
    let settings = read(log::key(topic, lane, Part::Settings, group))?;
    let tries_max = settings.and_then(|(_, value)| tries_max(&value));
    told.extend(tries_max.map(|tries_max| Input::TriesMax { lane, tries_max }));
    Ok(KnownLane { lane, row, deleted, told })
}
