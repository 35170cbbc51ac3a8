//! Bounds of lines between servers, each with its reason.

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
