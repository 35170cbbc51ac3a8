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

/// The weight of a write is its bytes, and so much for each operation. A server spends about as long on either.
pub(super) const OPERATION_WEIGHT: usize = 1 << 10;

/// The weight that a token may always have in progress: a few dozen short writes.
pub(super) const WEIGHT_MIN: usize = 32 << 10;

/// The concurrency limit before its first adjustment: four frames of short writes.
pub(super) const WEIGHT_AT_FIRST: usize = 512 << 10;

/// A token counts as active for so long after a request.
pub(super) const NEIGHBOUR_MEMORY: Duration = Duration::from_secs(5);

/// The multiple of their base latency that the writes of a busy token may take. With less, the stages of the pipeline
/// would wait for each other.
pub(super) const LATENCY_FACTOR: u32 = 2;

/// A lower latency would depend on the scheduler more than on the queue.
pub(super) const LATENCY_TARGET_MIN: Duration = Duration::from_millis(5);

/// The greatest factor of one adjustment. A single latency is a noisy signal.
pub(super) const LIMIT_STEP_MAX: f64 = 1.3;

/// The requests of a probe. Their median ignores one that met an old queue, and one that met a slow sync.
pub(super) const PROBE_WRITES: usize = 5;

/// How long the result of a probe is used. Probes then take about a hundredth of the time.
pub(super) const BASE_LATENCY_LIFE: Duration = Duration::from_secs(10);

/// When no write of a token was answered for so long, its running writes stop counting.
pub(super) const PERMIT_PATIENCE: Duration = Duration::from_millis(250);
