//! Bounds of requests in progress, each with its reason.

use std::time::Duration;

/// The budget until the server sets one: two of the longest values.
pub(super) const BYTES_DEFAULT: usize = 16 << 20;

/// Bytes of requests that one connection may have in progress beside the budget. So a client with few short calls
/// takes no lock, and never waits for a bulk load.
pub(super) const ALLOWANCE_BYTES: usize = 256 << 10;

/// How long a reservation counts while other requests wait: once for the upload, and once more until the answer. It is
/// half of the default timeout, so a commit outlasts those that wait for its locks.
pub(super) const LEASE: Duration = Duration::from_secs(5);

/// How long it counts until its task notices it. A pipe whose client reads no answers is not polled.
pub(super) const CLAIM_WITHIN: Duration = Duration::from_millis(500);

/// How often leases are checked while requests wait.
pub(super) const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);

/// While other requests wait, an upload must bring so many bytes in each [`UPLOAD_PATIENCE`].
pub(super) const UPLOAD_BYTES_MIN: usize = 64 << 10;

/// Longer than a garbage collection of the client, or a few retransmissions.
pub(super) const UPLOAD_PATIENCE: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 2 });
