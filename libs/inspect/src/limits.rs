//! Bounds of what a process tells of itself, each with its reason.

use std::time::Duration;

/// Bytes of log lines that a process keeps in memory: some thousand lines, hours of a calm server.
pub const LOG_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of a file in one message: well below what every gRPC client accepts.
pub const PIECE_BYTES: usize = 1024 * 1024;

/// How often old samples of summaries are folded together. Without it they would pile up while no monitor
/// asks for metrics.
pub const UPKEEP_EVERY: Duration = Duration::from_secs(5);

/// The buckets of SQL's latency in seconds, from a read by key to the default timeout. Unlike the quantiles of a
/// summary, they add up over workers.
pub const STATEMENT_BUCKETS: [f64; 16] =
    [0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 60.0];

/// Samples of a profile in each second of a processor's work: enough for a picture of a minute, and below a
/// percent of that work.
pub const SAMPLES_PER_SECOND: i32 = 99;

/// Longest profile. Its samples stay in memory until it ends.
pub const PROFILE_MAX: Duration = Duration::from_secs(300);

/// How long a profile may look up the names of functions: half of what a client waits after the last sample.
pub const NAMES_WITHIN: Duration = Duration::from_secs(30);

/// How often a profile checks whether its caller still waits.
pub const PROFILE_LOOK_EVERY: Duration = Duration::from_millis(100);
