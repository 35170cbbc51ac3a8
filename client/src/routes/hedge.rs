//! Which copy gets a read that any copy may answer, and when a second copy gets it too: a *hedged* read.
//!
//! The client remembers the last latency of each slow server, and asks such a server last. Slow is relative to the
//! fastest copy, so a client that is far from all copies uses all of them. A *probe* repeats a read at a slow server
//! in the background, and so notices its recovery. Hedges and probes share one budget, which reads earn.
//!
//! This file sends nothing and reads no clock: `calls/get.rs` does.

use crate::limits::{
    COPY_READ_TIMEOUT, HEDGE_READ_AFTER, HEDGES_SAVED_MAX, READS_PER_HEDGE, SLOW_FORGOTTEN_AFTER,
    SLOW_PROBE_EVERY,
};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The slow servers and the budget of a client. All callers of a gateway share them.
#[derive(Debug)]
pub(crate) struct Hedging(Mutex<State>);

#[derive(Debug)]
struct State {
    /// By address.
    slow: HashMap<String, SlowServer>,
    /// Reads that no extra request has used up.
    credit: u32,
}

#[derive(Debug)]
struct SlowServer {
    /// At least [`HEDGE_READ_AFTER`].
    latency: Duration,
    probe_at: Instant,
}

/// How to run one read.
pub(crate) struct ReadPlan {
    /// In the order in which they are asked.
    pub(crate) copies: Vec<String>,
    pub(crate) hedge_after: Duration,
    /// The slow copy to probe. The budget has paid for it.
    pub(crate) probe: Option<String>,
}

impl Default for Hedging {
    /// Begins with one hedge, for a command that makes one read.
    fn default() -> Self {
        Self(Mutex::new(State { slow: HashMap::new(), credit: READS_PER_HEDGE }))
    }
}

impl Hedging {
    /// Plans a read. Those of `copies` that are not slow keep their order.
    pub(crate) fn plan(&self, mut copies: Vec<String>, now: Instant) -> ReadPlan {
        let mut state = self.state();
        state.credit = (state.credit + 1).min(HEDGES_SAVED_MAX * READS_PER_HEDGE);
        let best = copies.iter().map(|copy| state.latency(copy)).min().unwrap_or_default();
        let hedge_after = (best * 2).clamp(HEDGE_READ_AFTER, COPY_READ_TIMEOUT);
        copies.sort_by_key(|copy| Some(state.latency(copy)).filter(|latency| *latency >= hedge_after));
        let probe = state.take_probe(copies.get(1..).unwrap_or_default(), hedge_after, now);
        ReadPlan { copies, hedge_after, probe }
    }

    /// Takes a hedge from the budget, if that has one.
    pub(crate) fn take_hedge(&self) -> bool {
        let mut state = self.state();
        let Some(left) = state.credit.checked_sub(READS_PER_HEDGE) else { return false };
        state.credit = left;
        true
    }

    /// A server has answered a read.
    pub(crate) fn note_answer(&self, address: &str, latency: Duration, now: Instant) {
        self.state().set_latency(address, latency, now);
    }

    /// A server has not answered a read within `waited`.
    pub(crate) fn note_silence(&self, address: &str, waited: Duration, now: Instant) {
        let mut state = self.state();
        if waited > state.latency(address) {
            state.set_latency(address, waited, now);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn latency(&self, address: &str) -> Duration {
        self.slow.get(address).map_or(Duration::ZERO, |server| server.latency)
    }

    fn set_latency(&mut self, address: &str, latency: Duration, now: Instant) {
        let server = SlowServer { latency, probe_at: now + SLOW_PROBE_EVERY };
        if latency < HEDGE_READ_AFTER {
            self.slow.remove(address);
        } else if self.slow.insert(address.to_owned(), server).is_none() {
            self.slow.retain(|_, known| now < known.probe_at + SLOW_FORGOTTEN_AFTER);
        }
    }

    /// The slow copy whose probe is most overdue. Probes leave one hedge in the budget.
    fn take_probe(&mut self, copies: &[String], slow_from: Duration, now: Instant) -> Option<String> {
        if self.credit < 2 * READS_PER_HEDGE {
            return None;
        }
        let known = copies.iter().filter_map(|copy| Some((copy, self.slow.get(copy)?)));
        let due = known.filter(|(_, server)| server.latency >= slow_from && server.probe_at <= now);
        let address = due.min_by_key(|(_, server)| server.probe_at)?.0.clone();
        self.slow.get_mut(&address)?.probe_at = now + COPY_READ_TIMEOUT;
        self.credit -= READS_PER_HEDGE;
        Some(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READS: usize = 3_000;

    #[derive(Default, Debug)]
    struct Counts {
        /// By the copy that was asked first.
        reads: [usize; 3],
        extra: usize,
        /// Reads that took 300 ms or more.
        slow: usize,
    }

    /// Makes reads one by one, in simulated time. `latency_ms` takes the numbers of the read and of the copy.
    fn run(latency_ms: impl Fn(usize, usize) -> u64) -> Counts {
        let (hedging, mut counts, mut now) = (Hedging::default(), Counts::default(), Instant::now());
        for read in 0..READS {
            let plan = hedging.plan((read..read + 3).map(|copy| (copy % 3).to_string()).collect(), now);
            let ask = |copy: &str| {
                let latency = Duration::from_millis(latency_ms(read, copy.parse().unwrap()));
                hedging.note_answer(copy, latency, now);
                latency
            };
            let mut took = ask(&plan.copies[0]);
            if took >= plan.hedge_after && hedging.take_hedge() {
                took = took.min(plan.hedge_after + ask(&plan.copies[1]));
                counts.extra += 1;
            }
            counts.extra += usize::from(plan.probe.as_deref().map(ask).is_some());
            counts.reads[plan.copies[0].parse::<usize>().unwrap()] += 1;
            counts.slow += usize::from(took >= Duration::from_millis(300));
            now += took;
        }
        assert!(counts.extra <= READS / 20, "{counts:?}");
        counts
    }

    #[test]
    fn a_slow_copy_is_avoided_until_it_recovers() {
        let slow = run(|_, copy| if copy == 1 { 300 } else { 1 });
        assert_eq!((slow.slow, slow.reads[1]), (0, 1));
        let recovered = run(|read, copy| if copy == 1 && read < 100 { 300 } else { 1 });
        assert!(recovered.reads[1] > READS / 4, "{recovered:?}");
    }

    #[test]
    fn slow_is_relative_to_the_fastest_copy() {
        for latency_ms in [1, 100, 700] {
            let even = run(|_, _| latency_ms);
            assert!(even.extra <= 1 && even.reads.iter().all(|reads| *reads > READS / 4), "{even:?}");
        }
        assert!(run(|_, copy| if copy == 1 { 400 } else { 100 }).slow <= 1);
    }

    #[test]
    fn hedges_hide_rare_stalls_and_stay_within_their_budget() {
        let stalls = |every: usize| {
            run(|read, copy| if read.is_multiple_of(every) && copy == read % 3 { 300 } else { 9 })
        };
        assert_eq!(stalls(100).slow, 0);
        assert!(stalls(2).slow > 0);
    }
}
