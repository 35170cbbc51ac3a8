//! Bounds of links and lines between servers, each with its reason.

use std::time::Duration;

/// How long it may take to open a line, after which frames travel by gRPC: as long as to connect. Tests also run on
/// machines that are busy.
pub const OPENING_MAX: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 2 });

/// Silence after which the server that has opened a line gives it up: as with HTTP/2, where it asks after two
/// seconds and waits two more for the answer.
pub const OPENED_SILENCE_MAX: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 4 });

/// The same for the other server, which has as much patience with HTTP/2: a new connection tells it that the old
/// one is lost.
pub const TAKEN_SILENCE_MAX: Duration = Duration::from_secs(30);

/// A stream of fewer bytes leaves whatever is in flight. It delays the others of a slow link by milliseconds.
pub const SHORT_STREAM_BYTES: usize = 16 << 10;

/// The least part of a long stream that leaves at once.
pub const STREAM_PART_BYTES_MIN: usize = 4 * SHORT_STREAM_BYTES;

/// A link has about so much time's worth of long streams in flight. It is more than a round trip with a sync, and well
/// below the second after which a leader probes a copy again.
pub const WINDOW_TIME: Duration = Duration::from_millis(400);

/// The window of an idle link. It doubles with each round trip.
pub const WINDOW_BYTES_MIN: usize = 256 << 10;

/// How long entries without an answer count as in flight. The streams that wait behind lost ones must still arrive
/// before their copies leave the in-sync set.
pub const FLIGHT_TIME_MAX: Duration = Duration::from_secs(1);

/// How often a link with a full window looks for such entries.
pub const WINDOW_LOOK_EVERY: Duration = Duration::from_millis(100);
