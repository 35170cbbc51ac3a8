//! How much the holder of an access token uses of this server, beside the limits of the token.
//!
//! Each server counts for itself. A call costs one change of an atomic number for each limit, and none
//! without limits. The numbers outlive every change of the limits, which therefore counts at once, also for
//! streams that are open.

use super::limits::CONNECTION_RETRY;
use ebla_kernel::access::{Bucket, Nanos, Rate};
use ebla_kernel::meta::TokenLimits;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, Instant};

/// What one token uses.
#[derive(Default)]
pub(super) struct Usage {
    requests: Meter,
    bytes: Meter,
    /// 0 for no limit.
    connections_max: AtomicU64,
    /// Open connections of gRPC that count for the token.
    connections: AtomicU64,
    /// Open lines that do.
    lines: AtomicU64,
    /// Open WebSockets that do.
    sockets: AtomicU64,
}

/// What a connection is. A token may have as many of each kind: a client opens a line beside a connection that it
/// has already, and needs no higher limit for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Grpc,
    Line,
    Socket,
}

/// What passes in a second.
#[derive(Default)]
struct Meter {
    /// 0 for no limit.
    per_s: AtomicU64,
    /// When the bucket is full again, in nanoseconds of [`now`].
    full_at: AtomicU64,
}

/// The limit that a token has reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Reached {
    pub limit: u64,
    /// What of.
    pub what: &'static str,
    /// How long to wait.
    pub wait: Duration,
}

/// A connection that counts for a token until this is dropped.
pub(super) struct CountedConnection {
    /// Weak, because the connection of a gateway outlives many users.
    usage: Weak<Usage>,
    kind: Kind,
}

impl Usage {
    /// Takes the limits of the token. One that has changed begins with a full bucket.
    pub fn limit(&self, limits: TokenLimits) {
        self.requests.limit(limits.requests_per_s);
        self.bytes.limit(limits.bytes_per_s);
        self.connections_max.store(limits.connections, Ordering::Relaxed);
    }

    /// Whether bytes are limited.
    pub fn limits_bytes(&self) -> bool {
        self.bytes.rate().is_some()
    }

    /// Whether requests or bytes are limited.
    pub fn limits_rates(&self) -> bool {
        self.requests.rate().is_some() || self.limits_bytes()
    }

    /// Counts a call, unless the token has reached a limit. How many bytes the call brings is not known
    /// yet: it only has to wait until those before it are paid for.
    pub fn count_call(&self) -> Result<(), Reached> {
        self.count_calls(1)
    }

    /// The same of several calls that came as one: all of them or none.
    pub fn count_calls(&self, calls: u32) -> Result<(), Reached> {
        if let Some(wait) = self.wait_for_bytes() {
            let limit = self.bytes.per_s.load(Ordering::Relaxed);
            return Err(Reached { limit, what: "bytes per second", wait });
        }
        self.count_requests(calls)
    }

    /// The most calls that can pass at once.
    pub fn burst(&self) -> u32 {
        self.requests.rate().and_then(|rate| rate.0.try_into().ok()).unwrap_or(u32::MAX)
    }

    /// Counts calls whose bytes are already admitted.
    pub fn count_requests(&self, calls: u32) -> Result<(), Reached> {
        let Some(rate) = self.requests.rate() else { return Ok(()) };
        let counted = self.requests.change(|bucket, now| bucket.take(rate, calls.into(), now));
        counted.map_err(|wait| Reached { limit: rate.0, what: "requests per second", wait: duration(wait) })
    }

    /// Counts bytes that have come or gone.
    pub fn count_bytes(&self, bytes: usize) {
        if let Some(rate) = self.bytes.rate() {
            // It takes more than there is, so that this never fails.
            let _ = self.bytes.change(|bucket, now| Ok(bucket.charge(rate, bytes as u64, now)));
        }
    }

    /// How long no further byte should pass; none: it may now.
    pub fn wait_for_bytes(&self) -> Option<Duration> {
        self.bytes.rate()?;
        let bucket = Bucket { full_at: Nanos(self.bytes.full_at.load(Ordering::Relaxed)) };
        Some(bucket.wait(now())).filter(|wait| wait.0 > 0).map(duration)
    }

    /// Whether no earlier call counts against a rate any more.
    pub fn has_full_quota(&self) -> bool {
        [&self.requests, &self.bytes].iter().all(|meter| meter.full_at.load(Ordering::Relaxed) <= now().0)
    }

    /// Whether connections are limited.
    pub fn limits_connections(&self) -> bool {
        self.connections_max.load(Ordering::Relaxed) > 0
    }

    /// Counts one more connection for a token, unless it has as many of this kind as it may have.
    pub fn connect(self: &Arc<Self>, kind: Kind) -> Result<CountedConnection, Reached> {
        let counted = CountedConnection { usage: Arc::downgrade(self), kind };
        let before = self.open(kind).fetch_add(1, Ordering::Relaxed);
        let limit = self.connections_max.load(Ordering::Relaxed);
        if limit > 0 && before >= limit {
            return Err(Reached { limit, what: "connections", wait: CONNECTION_RETRY });
        }
        Ok(counted)
    }

    /// The number of open connections of this kind.
    fn open(&self, kind: Kind) -> &AtomicU64 {
        match kind {
            Kind::Grpc => &self.connections,
            Kind::Line => &self.lines,
            Kind::Socket => &self.sockets,
        }
    }
}

impl CountedConnection {
    /// Whether the gate still knows its token or user.
    pub fn is_known(&self) -> bool {
        self.usage.strong_count() > 0
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        if let Some(usage) = self.usage.upgrade() {
            usage.open(self.kind).fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Meter {
    fn rate(&self) -> Option<Rate> {
        Some(Rate(self.per_s.load(Ordering::Relaxed))).filter(|rate| rate.0 > 0)
    }

    fn limit(&self, per_s: u64) {
        if self.per_s.swap(per_s, Ordering::Relaxed) != per_s {
            self.full_at.store(0, Ordering::Relaxed);
        }
    }

    /// Puts another bucket in the place of the present one.
    fn change(&self, change: impl Fn(Bucket, Nanos) -> Result<Bucket, Nanos>) -> Result<(), Nanos> {
        let now = now();
        let mut full_at = self.full_at.load(Ordering::Relaxed);
        loop {
            let next = change(Bucket { full_at: Nanos(full_at) }, now)?.full_at.0;
            match self.full_at.compare_exchange_weak(full_at, next, Ordering::Relaxed, Ordering::Relaxed) {
                Ok(_) => return Ok(()),
                Err(present) => full_at = present,
            }
        }
    }
}

/// Removes unneeded entries from a map that is about to grow. Called before each insertion, it takes amortized
/// constant time.
pub(super) fn sweep<K: Eq + Hash, V>(map: &mut HashMap<K, V>, is_needed: impl Fn(&V) -> bool) {
    if map.len() == map.capacity() {
        map.retain(|_, value| is_needed(value));
        map.reserve(map.len());
    }
}

/// The time since the first look at it.
fn now() -> Nanos {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Nanos(u64::try_from(START.elapsed().as_nanos()).unwrap_or(u64::MAX))
}

fn duration(time: Nanos) -> Duration {
    Duration::from_nanos(time.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(requests_per_s: u64, bytes_per_s: u64, connections: u64) -> Arc<Usage> {
        let usage = Arc::new(Usage::default());
        usage.limit(TokenLimits { requests_per_s, bytes_per_s, connections });
        usage
    }

    #[test]
    fn callers_share_one_bucket() {
        const CALLS: u64 = 10_000;
        let usage = usage(CALLS, 0, 0);
        let begin = Instant::now();
        let passed: u64 = std::thread::scope(|scope| {
            let count = || (0..CALLS).filter(|_| usage.count_call().is_ok()).count() as u64;
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(count)).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).sum()
        });
        let most = CALLS + CALLS * u64::try_from(begin.elapsed().as_millis() + 1).unwrap() / 1_000;
        assert!((CALLS..=most).contains(&passed), "{passed} of {most}");
    }

    #[test]
    fn calls_that_come_as_one_count_one_by_one() {
        let usage = usage(10, 0, 0);
        assert!(usage.count_calls(11).is_err(), "more than pass in a second");
        assert!(usage.count_calls(10).is_ok(), "a refusal takes nothing");
    }

    #[test]
    fn an_answer_is_paid_for_afterwards_and_a_new_limit_begins_anew() {
        let usage = usage(0, 1_000, 0);
        assert!(usage.count_call().is_ok());
        usage.count_bytes(11_000);
        let reached = usage.count_call().unwrap_err();
        assert_eq!((reached.limit, reached.what), (1_000, "bytes per second"));
        assert!(reached.wait > Duration::from_secs(5) && reached.wait <= Duration::from_secs(10));
        usage.limit(TokenLimits { bytes_per_s: 2_000, ..TokenLimits::default() });
        assert!(usage.count_call().is_ok());
        usage.limit(TokenLimits::default());
        usage.count_bytes(1_000_000);
        assert!(usage.count_call().is_ok() && !usage.limits_bytes());
    }

    #[test]
    fn a_connection_counts_until_it_is_gone() {
        let usage = usage(0, 0, 2);
        let connect = || usage.connect(Kind::Grpc);
        let (first, second) = (connect().unwrap(), connect().unwrap());
        assert!(first.is_known() && second.is_known());
        assert_eq!(connect().err().map(|reached| reached.limit), Some(2));
        drop(first);
        assert!(connect().is_ok());
        usage.limit(TokenLimits { connections: 1, ..TokenLimits::default() });
        assert!(connect().is_err(), "the limit is below what is open");
    }
}
