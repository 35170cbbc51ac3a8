//! An adaptive concurrency limit: the weight of writes that keeps a server busy without a long queue.
//!
//! The limit rises while writes take less than a multiple of their base latency, and falls while they take longer. The base
//! latency depends on the disks, the links and the writes themselves, so it is measured: a *probe* lowers the limit to
//! its minimum for a few writes. TCP BBR and Envoy's adaptive concurrency filter work in this way.

use super::limits::{
    BASE_LATENCY_LIFE, LATENCY_FACTOR, LATENCY_TARGET_MIN, LIMIT_STEP_MAX, PROBE_WRITES, WEIGHT_AT_FIRST,
    WEIGHT_MIN,
};
use std::time::{Duration, Instant};

/// A request whose writes were answered.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) admitted: Instant,
    pub(super) answered: Instant,
    /// The limit had held it up.
    pub(super) has_waited: bool,
}

pub(super) struct ConcurrencyLimit {
    /// The limit between probes.
    weight: usize,
    /// Requests that were admitted earlier say nothing about the present limit.
    changed: Instant,
    /// The last probe's result.
    target: Option<Target>,
    /// The latencies of the running probe.
    probe: Option<Vec<Duration>>,
}

#[derive(Clone, Copy)]
struct Target {
    latency: Duration,
    expiry: Instant,
}

impl ConcurrencyLimit {
    pub(super) fn new(now: Instant) -> Self {
        Self { weight: WEIGHT_AT_FIRST, changed: now, target: None, probe: None }
    }

    /// The weight that each token may have in progress.
    pub(super) fn weight(&self) -> usize {
        if self.probe.is_some() { WEIGHT_MIN } else { self.weight }
    }

    pub(super) fn adjust(&mut self, sample: Sample) {
        let Sample { admitted, answered: now, has_waited } = sample;
        if admitted < self.changed {
            return;
        }
        let latency = now - admitted;
        if let Some(latencies) = &mut self.probe {
            latencies.push(latency);
            if latencies.len() == PROBE_WRITES {
                latencies.sort_unstable();
                let latency = (latencies[PROBE_WRITES / 2] * LATENCY_FACTOR).max(LATENCY_TARGET_MIN);
                self.target = Some(Target { latency, expiry: now + BASE_LATENCY_LIFE });
                (self.probe, self.changed) = (None, now);
            }
            return;
        }
        // A limit that holds up nothing must not grow, and needs no probe.
        if !has_waited && self.target.is_none_or(|target| latency <= target.latency) {
            return;
        }
        self.changed = now;
        match self.target.filter(|target| now < target.expiry) {
            None => self.probe = Some(Vec::new()),
            Some(target) => {
                let step =
                    target.latency.div_duration_f64(latency).clamp(1.0 / LIMIT_STEP_MAX, LIMIT_STEP_MAX);
                #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is positive")]
                let weight = (self.weight as f64 * step) as usize;
                self.weight = weight.max(WEIGHT_MIN);
            }
        }
    }
}
