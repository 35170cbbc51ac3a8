//! Bounds of lines, each with its reason.

use std::time::Duration;

/// Silence of a client after which its line counts as lost: as with HTTP/2, which gives an answer 20 seconds.
pub const LINE_SILENCE_MAX: Duration = Duration::from_secs(30);
