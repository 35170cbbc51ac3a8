//! Counts how the jobs of a run ended.

use ebla_kernel::meta::{Changes, JobKind, JobState, State};

/// How wishes ended, for tests that check whether the world does anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Wishes {
    /// Splits that were committed.
    pub splits: u64,
    /// Merges that were committed.
    pub merges: u64,
    /// Copies that took the place of others.
    pub moves: u64,
    /// Changes of R and D that took effect.
    pub reconfigurations: u64,
    /// Jobs that came to nothing.
    pub aborts: u64,
    /// Copies that count as lost because they had diverged from their leaders.
    pub forsaken: u64,
}

impl Wishes {
    pub(super) fn count(&mut self, state: &State, changes: &Changes) {
        for job in changes.jobs.iter().filter_map(|id| state.job(*id)) {
            match (job.state, &job.kind) {
                (JobState::Running, _) => {}
                (JobState::Done, JobKind::Split(_)) => self.splits += 1,
                (JobState::Done, JobKind::Move(_)) => self.moves += 1,
                (JobState::Done, JobKind::Merge(_)) => self.merges += 1,
                (JobState::Done, JobKind::Reconfigure(_)) => self.reconfigurations += 1,
                // No operator wishes for one here.
                (JobState::Done, JobKind::Backup(_) | JobKind::Restore(_) | JobKind::Transfer(_)) => {}
                (JobState::Failed | JobState::Cancelled, _) => self.aborts += 1,
            }
        }
    }
}
