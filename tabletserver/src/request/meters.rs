//! Metrics of requests: their number, duration and failures.
//!
//! Handles are looked up once; counting is an atomic addition. No key stands in a label.

use ebla_proto::error::{ApiError, Reason};
use metrics::{Counter, Histogram};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The request metrics of a server.
pub struct Meters {
    gets: Counter,
    writes: Counter,
    scans: Counter,
    leases_lost: Counter,
    memory_refused: Counter,
    write_seconds: Histogram,
    /// By [`Reason`]; each appears with its first refusal.
    refused: [OnceLock<Counter>; Reason::COUNT],
    /// Odd if a request has arrived since the last call of [`Self::activity`]. Most requests only read it.
    activity: AtomicU64,
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            gets: metrics::counter!("ebla_kv_requests_total", "call" => "get"),
            writes: metrics::counter!("ebla_kv_requests_total", "call" => "write"),
            scans: metrics::counter!("ebla_kv_requests_total", "call" => "scan"),
            memory_refused: metrics::counter!("ebla_memory_refused_writes_total"),
            leases_lost: metrics::counter!("ebla_lease_refused_total"),
            write_seconds: metrics::histogram!("ebla_kv_write_seconds"),
            refused: [const { OnceLock::new() }; Reason::COUNT],
            activity: AtomicU64::new(0),
        }
    }
}

impl Meters {
    /// Counts a get.
    pub fn get(&self) {
        self.gets.increment(1);
        self.note_activity();
    }

    /// Counts a write that arrived, which may stand for several calls.
    pub fn write(&self, calls: u32) {
        self.writes.increment(u64::from(calls));
        self.note_activity();
    }

    /// Counts an answer that was not given because the lease had ended.
    pub fn lease_lost(&self) {
        self.leases_lost.increment(1);
    }

    /// Counts a write that did not fit into a table in memory.
    pub fn memory_refused(&self) {
        self.memory_refused.increment(1);
    }

    /// Counts a scan of one stream.
    pub fn scan(&self) {
        self.scans.increment(1);
        self.note_activity();
    }

    /// Counts the scan of a fragment. It is no activity, because fragments need not yield to each other.
    pub fn fragment(&self) {
        self.scans.increment(1);
    }

    /// A number that differs between two calls if a request has arrived in between.
    pub fn activity(&self) -> u64 {
        let seen = self.activity.load(Relaxed).next_multiple_of(2);
        self.activity.fetch_max(seen, Relaxed);
        seen
    }

    fn note_activity(&self) {
        if self.activity.load(Relaxed).is_multiple_of(2) {
            self.activity.fetch_or(1, Relaxed);
        }
    }

    /// Notes how long a write took from request to answer, and why it was refused if it was.
    pub fn write_ended(&self, time: Duration, refused: Option<Reason>) {
        self.write_seconds.record(time.as_secs_f64());
        if let Some(reason) = refused {
            self.refused(reason);
        }
    }

    /// Counts a request if it was refused, and passes on what its client is told.
    ///
    /// # Errors
    /// Those of `result`.
    pub fn count_refusal<T>(&self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        result.inspect_err(|error| self.refused(error.reason))
    }

    fn refused(&self, reason: Reason) {
        let counter = || metrics::counter!("ebla_kv_refused_total", "reason" => reason.as_str());
        self.refused[reason as usize].get_or_init(counter).increment(1);
    }
}
