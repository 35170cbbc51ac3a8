//! Subscriptions to rooms between the wire and the kernel.

use crate::error::{ApiError, Reason};
use crate::v1;
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_kernel::room::BadRoom;
use ebla_kernel::room::interests::Interest;
use ebla_kernel::room::selector::Selector;

impl From<BadRoom> for ApiError {
    fn from(error: BadRoom) -> Self {
        Self::new(Reason::BadRequest, error.to_string())
    }
}

/// What a subscription selects. It is not checked yet.
#[must_use]
pub fn selector_of(wire: &v1::RoomSubscription) -> Selector {
    let group = (!wire.group.is_empty()).then(|| wire.group.as_str().into());
    Selector { name: wire.room.clone(), is_prefix: wire.prefix, group }
}

/// A subscription without a state or presence.
#[must_use]
pub fn selector_to_wire(selector: &Selector) -> v1::RoomSubscription {
    let group = selector.group.as_deref().unwrap_or_default().to_owned();
    v1::RoomSubscription {
        room: selector.name.clone(),
        prefix: selector.is_prefix,
        group,
        ..Default::default()
    }
}

/// An interest of another server with its count, or none for its removal. It shares no bytes with its frame.
#[must_use]
pub fn interest_of(wire: v1::RoomInterest) -> (Interest, Option<u32>) {
    let subscription = wire.subscription.unwrap_or_default();
    let selector = selector_of(&subscription);
    let interest =
        if subscription.presence { Interest::Presence(selector.name) } else { Interest::Messages(selector) };
    (interest.copied(), (wire.count > 0).then_some(wire.count))
}

/// The inverse of [`interest_of`].
#[must_use]
pub fn interest_to_wire(interest: &Interest, count: u32) -> v1::RoomInterest {
    let subscription = match interest {
        Interest::Messages(selector) => selector_to_wire(selector),
        Interest::Presence(room) => {
            v1::RoomSubscription { room: room.clone(), presence: true, ..Default::default() }
        }
    };
    v1::RoomInterest { subscription: Some(subscription), count }
}

/// The names of some rooms; none if the range is inverted.
#[must_use]
pub fn range_of(wire: v1::RoomRange) -> Option<KeyRange> {
    KeyRange::new(wire.start, Some(wire.end).filter(|end| !end.is_empty())).ok()
}

/// The inverse of [`range_of`].
#[must_use]
pub fn range_to_wire(range: &KeyRange) -> v1::RoomRange {
    v1::RoomRange { start: range.start().clone(), end: range.end().map_or_else(Bytes::new, Bytes::clone) }
}
