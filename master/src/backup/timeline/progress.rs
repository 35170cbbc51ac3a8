//! Whether a standby gets on. No deadline ends its reads of the target, so a slow line only delays it.
//!
//! A promotion waits while bytes arrive or are applied, and goes ahead after a silence.

use super::limits::{POLL_EVERY, PROMOTION_RESUMED_WITHIN, STEP_PATIENCE, TARGET_PATIENCE};
use super::{Timelines, Wait};
use crate::service::Shared;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_kernel::meta::State;
use std::time::{Duration, Instant};

pub(super) const SILENT_TARGET: &str = "the target does not answer: check the network";

/// When a promotion was asked for. It outlasts one call, because its caller repeats that.
#[derive(Clone, Copy)]
pub(super) struct Asked {
    pub at: Instant,
    pub at_ms: u64,
}

impl Asked {
    /// Whether the rounds up to `ts` have all writes that were acknowledged before.
    pub(super) fn is_met(self, ts: Hlc) -> bool {
        ts.ms() > self.at_ms + CLOCK_OFFSET_MS_MAX
    }

    /// Whether the batch (`since`, `ts`] must end, so that the promotion waits for no later round.
    pub(super) fn ends_batch(self, since: Hlc, ts: Hlc) -> bool {
        self.is_met(ts) && !self.is_met(since)
    }
}

impl Timelines {
    /// Counts what the target sends for `work` as progress.
    pub(in crate::backup) async fn listen<T>(&self, work: impl Future<Output = T>) -> T {
        self.progress.hear(work).await
    }

    /// For how long nothing has moved. Whoever wants to know asks often.
    fn silence(&self) -> Duration {
        let (count, mut known) = (self.progress.get(), self.known());
        known.progressed.take_if(|(seen, _)| *seen != count);
        known.progressed.get_or_insert_with(|| (count, Instant::now())).1.elapsed()
    }

    /// Begins the call of a promotion, or continues that of the last call.
    pub(super) fn ask(&self, now_ms: u64) -> Asked {
        let mut known = self.known();
        let resumed = known.unanswered.take().filter(|(_, left)| left.elapsed() < PROMOTION_RESUMED_WITHIN);
        let asked = resumed.map_or(Asked { at: Instant::now(), at_ms: now_ms }, |(asked, _)| asked);
        known.asked = Some(asked);
        asked
    }
}

/// Whether the servers apply a batch or restore tables, which may pause for an election.
fn is_at_work(state: &State) -> bool {
    let archive = state.archive();
    !archive.restores.is_empty() || archive.standby.as_ref().is_some_and(|it| it.begun.is_some())
}

/// Whether nothing has moved for so long, `since` a promotion was asked for, that it need not wait.
pub(super) fn is_stalled(shared: &Shared, since: Instant) -> bool {
    let patience = if is_at_work(&shared.raft.view().state()) { STEP_PATIENCE } else { TARGET_PATIENCE };
    shared.backups.timelines.silence().min(since.elapsed()) >= patience
}

/// Runs the turn of a standby. It ends early if an operator changes what the cluster follows.
pub(super) async fn watch<T>(
    shared: &Shared,
    turn: impl Future<Output = Result<T, Wait>>,
) -> Result<T, Wait> {
    let (timelines, began) = (&shared.backups.timelines, Instant::now());
    let followed = || {
        let state = shared.raft.view().state();
        state.archive().standby.as_ref().map(|it| (it.schedule.url.clone(), it.rejoins.clone()))
    };
    let (first, mut turn) = (followed(), std::pin::pin!(timelines.listen(turn)));
    timelines.progress.add(1);
    loop {
        if let Ok(done) = tokio::time::timeout(POLL_EVERY, &mut turn).await {
            return done;
        }
        let is_silent = timelines.silence() >= TARGET_PATIENCE && !is_at_work(&shared.raft.view().state());
        let (has_changed, mut known) = (followed() != first, timelines.known());
        // A promotion tries a new connection before it gives the target up.
        if has_changed || is_silent && known.asked.is_some_and(|asked| asked.at > began) {
            known.unannounced = None;
            return Err(Wait::Stale);
        }
        if is_silent {
            known.waits_for = Some(SILENT_TARGET.to_owned());
        } else {
            known.waits_for.take_if(|cause| cause == SILENT_TARGET);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_ends_only_the_batch_that_passes_it() {
        let asked = Asked { at: Instant::now(), at_ms: 50_000 };
        let ends = |since_ms, ms| asked.ends_batch(Hlc::new(since_ms, 0), Hlc::new(ms, 0));
        assert!(!ends(10_000, 50_000 + CLOCK_OFFSET_MS_MAX));
        assert!(ends(10_000, 60_000));
        assert!(!ends(60_000, 70_000), "a promotion that was refused must not slow the standby down");
    }
}
