//! Bounds for the replacement of damaged files, each with its reason.

use std::time::Duration;

/// How long a server with damaged files waits until the masters say that others have everything, if it can
/// serve without their answer: they notice within seconds that it has gone.
pub const ALLOWED_WITHIN: Duration = Duration::from_secs(30);

/// How often a server that waits longer logs the reason: people find it in the last lines.
pub const TELL_EVERY: Duration = Duration::from_secs(30);

/// How often a running server looks whether it has met damaged files.
pub const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How often it asks the masters whether its tablets can do without it.
pub const ASK_EVERY: Duration = Duration::from_secs(60);
