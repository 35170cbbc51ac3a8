//! The bounds that all gateways share, each with its reason.

use std::time::Duration;

/// Connections above the limit at a port for health checks. Many others must arrive before a probe is evicted.
pub const PROBES_MAX: usize = 32;

/// How long one of them stays open. Prometheus waits as long for a scrape.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause after `accept` fails, usually because too many files are open.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long a write may block. The data that waits for the peer stays in memory meanwhile.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A budget counts memory in units of this size, so that most chunks of a body need no new reservation.
pub const BUDGET_UNIT_BYTES: usize = 4 * 1024;

/// Access tokens that have a cached client. The least recently used ones are evicted.
pub const ACCOUNTS_MAX: usize = 1_000;

/// How long an unused client stays in the cache.
pub const ACCOUNT_IDLE: Duration = Duration::from_secs(5 * 60);

/// How often the token of open connections is checked. Each check counts for its rate limit.
pub const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Timeout of a call to the cluster.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Calls in flight on one connection. Google's clients expect at least 100.
pub const STREAMS_MAX: u32 = 1_024;

/// Bytes that a client may send ahead, for one call and for its connection.
pub const WINDOW_BYTES: u32 = 2 << 20;

/// How often an idle connection is checked. A dead peer would otherwise keep its slot.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// Bytes of all long requests in flight. Decoded, they take about three times as much.
pub const REQUESTS_BYTES_MAX: usize = 256 << 20;

/// How long the body of a request may take. A stalled one would keep its memory.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// A gRPC request up to this size needs no part of the budget.
pub const SHORT_BYTES: usize = 64 << 10;
