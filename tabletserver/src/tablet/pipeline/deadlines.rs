//! When the cores want to be called again, and so how long the thread of the sequencer may sleep.

use super::limits::{DEADLINES_SEEN_MS, HURRY_MS, SEQUENCER_HURRY_MS, SEQUENCER_IDLE_MS, SEQUENCER_TIMER_MS};
use crate::host::id_map::IdMap;
use ebla_kernel::ids::{TabletId, Tick};

/// The deadlines of all cores that have one. A look at all of them touches no core.
#[derive(Default)]
pub(super) struct Deadlines {
    of: IdMap<TabletId, Tick>,
    /// When they were last looked at.
    seen: Tick,
    /// The first one that was not due then.
    next: Option<Tick>,
    /// Until then they are looked at often.
    hurry_until: Tick,
}

impl Deadlines {
    /// Notes when a core wants to be called again.
    pub(super) fn note(&mut self, id: TabletId, deadline: Option<Tick>) {
        match deadline {
            Some(at) => self.of.insert(id, at),
            None => self.of.remove(&id),
        };
    }

    /// Looks often for a while: tablets have just taken another's place, and their copies on other servers appear
    /// any moment.
    pub(super) fn hurry(&mut self, now: Tick) {
        self.hurry_until = now.plus_ms(HURRY_MS);
    }

    /// The cores that are due. None shortly after the last look: a busy sequencer has thousands of rounds in a
    /// second, and many tablets with deadlines.
    pub(super) fn due(&mut self, now: Tick) -> Vec<TabletId> {
        if now.ms_since(self.seen) < DEADLINES_SEEN_MS && now >= self.hurry_until {
            return Vec::new();
        }
        self.seen = now;
        self.next = self.of.values().copied().filter(|at| *at > now).min();
        self.of.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect()
    }

    /// The next look must not be later than this.
    pub(super) fn latest_look(&self, now: Tick) -> Tick {
        now.plus_ms(match (self.of.is_empty(), now < self.hurry_until) {
            (true, _) => SEQUENCER_IDLE_MS,
            (false, true) => SEQUENCER_HURRY_MS,
            (false, false) => SEQUENCER_TIMER_MS,
        })
    }

    /// When to look next.
    pub(super) fn next_look(&self, now: Tick) -> Tick {
        let wanted = self.next.map(|at| at.max(self.seen.plus_ms(DEADLINES_SEEN_MS)));
        let latest = self.latest_look(now);
        wanted.map_or(latest, |wanted| wanted.min(latest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Tick = Tick(1_000);

    #[test]
    fn the_next_look_is_at_the_first_deadline_and_not_too_soon() {
        let mut deadlines = Deadlines::default();
        assert_eq!(deadlines.next_look(NOW), NOW.plus_ms(SEQUENCER_IDLE_MS));
        deadlines.note(TabletId(1), Some(NOW.plus_ms(12)));
        deadlines.note(TabletId(2), Some(NOW.plus_ms(13)));
        assert_eq!(deadlines.next_look(NOW), NOW.plus_ms(SEQUENCER_TIMER_MS), "they were not looked at yet");
        assert_eq!((deadlines.due(NOW), deadlines.next_look(NOW)), (vec![], NOW.plus_ms(12)));

        let now = NOW.plus_ms(12);
        assert_eq!(deadlines.due(now), [TabletId(1)]);
        deadlines.note(TabletId(1), None);
        assert_eq!(deadlines.due(now.plus_ms(1)), []);
        assert_eq!(deadlines.next_look(now), now.plus_ms(DEADLINES_SEEN_MS));
        assert_eq!(deadlines.due(now.plus_ms(DEADLINES_SEEN_MS)), [TabletId(2)]);
    }

    #[test]
    fn in_a_hurry_each_look_counts() {
        let mut deadlines = Deadlines::default();
        deadlines.note(TabletId(1), Some(NOW.plus_ms(1)));
        deadlines.hurry(NOW);
        assert_eq!((deadlines.due(NOW), deadlines.next_look(NOW)), (vec![], NOW.plus_ms(SEQUENCER_HURRY_MS)));
        assert_eq!(deadlines.due(NOW.plus_ms(1)), [TabletId(1)]);
    }
}
