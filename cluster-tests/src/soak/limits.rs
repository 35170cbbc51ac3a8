//! The periods and tolerances of the soak test, each with its reason.

use super::verdict::{Rule, Trend};
use ebla_kernel::limits::TOKEN_WINDOW_MS;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The master truncates its log several times in a run.
pub const MASTER_FLAGS: [&str; 2] = ["--snapshot-entries", "50"];

/// The least memory, so that the caches fill early. A server remembers 16 flushes of a tablet, so with more frequent ones it
/// would trim its logs later. It purges no files of a log below 128 MiB.
pub const SERVER_FLAGS: [&str; 6] = ["--memory", "32MiB", "--flush-interval", "20s", "--log-max", "128MiB"];

/// The retention of all tables. Most versions are garbage at the next pass.
pub const RETENTION: &str = "5s";

/// A schedule holds versions for up to two of its periods.
pub const SCHEDULE_FLAGS: &str = "--every 15s --full-every 60s --keep 2";

/// The pause of a slow reader. It outlasts the retention, and the cache receives as much as its limit meanwhile.
pub const READER_PAUSE: Duration = Duration::from_secs(25);

/// Long enough that a busy machine fails no call.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A server frees some state only when the writes stop, and must survive that.
pub const FINAL_REST: Duration = Duration::from_secs(3);

/// Factors of the rates. A load takes one step at a time, so higher ones would change little.
pub const SCALES: RangeInclusive<f64> = 0.01..=100.0;

/// Gives several samples between two flushes.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(3);

/// Progress is printed twice a minute.
pub const REPORT_EVERY_SAMPLES: u64 = 10;

/// CPU time is averaged over a minute. So each value includes a garbage pass and a full backup.
pub const CPU_WINDOW_SAMPLES: usize = 20;

/// Write tokens and the logs of in-memory tables grow for the token window, which no flag shortens. The next flush trims
/// the logs. The ceiling is over twice the sum of these, `--memory` and the buffers of connections.
pub const MEMORY: Rule = Rule {
    name: "memory (MiB)",
    ceiling: 320.0,
    trend: Some(Trend {
        warm_up_s: TOKEN_WINDOW_MS as f64 / 1e3 + 60.0,
        period_s: 60.0,
        slack: 8.0,
        share: 0.1,
    }),
};

/// Files other than the log. Garbage waits for a pass, which comes once a minute, and then for a compaction.
pub const DISK: Rule = Rule {
    name: "disk (MiB)",
    ceiling: f64::INFINITY,
    trend: Some(Trend { warm_up_s: 180.0, period_s: 120.0, slack: 8.0, share: 0.25 }),
};

/// The write-ahead log takes many minutes to reach `--log-max`, and may exceed it by 256 MiB.
pub const LOG: Rule = Rule { name: "log (MiB)", ceiling: 384.0, trend: None };

/// Pools grow in a burst, and shrink slowly.
pub const THREADS: Rule = Rule {
    name: "threads",
    ceiling: f64::INFINITY,
    trend: Some(Trend { warm_up_s: 60.0, period_s: 30.0, slack: 16.0, share: 0.0 }),
};

/// The number of data files and connections varies about as much.
pub const DESCRIPTORS: Rule = Rule { name: "descriptors", ..THREADS };

/// The speed of a shared machine drifts by a third.
pub const CPU: Rule = Rule {
    name: "CPU per operation (µs)",
    ceiling: f64::INFINITY,
    trend: Some(Trend { warm_up_s: 180.0, period_s: 60.0, slack: 10.0, share: 0.4 }),
};

/// The admin token of the cluster.
pub const SECRET: &str = "5f1c0a7e9b3d4c2a8e6f7d1b0c9a4e355f1c0a7e9b3d4c2a8e6f7d1b0c9a4e35";

/// How often the greedy token overloads the cluster: once in each window of the CPU time.
pub const OVERLOADS_PER_S: f64 = 1.0 / 60.0;

/// The size to which the disk of the new server shrinks before it is filled, so that the filling takes little memory.
pub const NEWCOMER_FULL_DISK: &str = "768m";

/// What stays free of it: less than the seventh that the allocator wants, and more than the twelfth that sets need.
pub const NEWCOMER_FREE_BYTES: u64 = 100 << 20;

/// The time for each stage of the new server: three times what an idle cluster may take.
pub const NEWCOMER_PATIENCE: Duration = Duration::from_secs(180);

/// The balancer does not move a copy again for so long. So a disk that has space again gets its copies back only then.
pub const MOVE_COOLDOWN: Duration = Duration::from_secs(600);
