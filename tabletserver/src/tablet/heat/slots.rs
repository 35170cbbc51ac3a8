//! The past in slots: the requests of each minute of the last hour, and of each ten minutes of the last day.

use super::limits::HEAT_RANGES_MAX;
use ebla_kernel::heat::{KeyLoad, condense};
use std::collections::VecDeque;

/// How long slots are, and so how many there are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Grain {
    /// A minute each, for an hour.
    Minute,
    /// Ten minutes each, for a day.
    TenMinutes,
}

impl Grain {
    /// The length of a slot.
    pub fn length_ms(self) -> u64 {
        match self {
            Self::Minute => 60_000,
            Self::TenMinutes => 600_000,
        }
    }

    fn slots_max(self) -> usize {
        match self {
            Self::Minute => 60,
            Self::TenMinutes => 144,
        }
    }
}

/// The requests of some time.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Slot {
    /// Milliseconds since 1970.
    pub begin_ms: u64,
    /// How long requests were watched in it.
    pub watched_ms: u64,
    /// The requests by key.
    pub loads: Vec<KeyLoad>,
    /// Reads by class of latency. Those of the row cache are not among them.
    pub reads: Vec<u64>,
    /// Writes by class of latency.
    pub writes: Vec<u64>,
}

impl Slot {
    fn join(&mut self, more: &Self) {
        self.watched_ms += more.watched_ms;
        self.loads.extend_from_slice(&more.loads);
        self.loads = condense(std::mem::take(&mut self.loads), HEAT_RANGES_MAX);
        add_all(&mut self.reads, &more.reads);
        add_all(&mut self.writes, &more.writes);
    }
}

fn add_all(counts: &mut Vec<u64>, more: &[u64]) {
    counts.resize(counts.len().max(more.len()), 0);
    counts.iter_mut().zip(more).for_each(|(count, more)| *count += more);
}

/// Slots of both lengths, the oldest first.
#[derive(Clone, Default)]
pub struct Past {
    /// Those of the last hour.
    pub minutes: VecDeque<Slot>,
    /// Those of the last day.
    pub longer: VecDeque<Slot>,
}

impl Past {
    /// Adds what came since the last call.
    pub fn add(&mut self, slot: &Slot) {
        add(&mut self.minutes, Grain::Minute, slot);
        add(&mut self.longer, Grain::TenMinutes, slot);
    }

    /// The slots of one length that are not too old, and `last` behind them.
    pub fn with(&self, last: Option<&Slot>, grain: Grain, now_ms: u64) -> Vec<Slot> {
        let mut slots = match grain {
            Grain::Minute => self.minutes.clone(),
            Grain::TenMinutes => self.longer.clone(),
        };
        if let Some(last) = last {
            add(&mut slots, grain, last);
        }
        // A server that did not run for a while has older ones.
        let oldest_ms = now_ms.saturating_sub(grain.length_ms() * grain.slots_max() as u64);
        slots.retain(|slot| slot.begin_ms >= oldest_ms);
        slots.into()
    }
}

/// Adds a slot to older ones: to the last of them if both lie in the same minute, or ten.
fn add(slots: &mut VecDeque<Slot>, grain: Grain, slot: &Slot) {
    let begin_ms = slot.begin_ms - slot.begin_ms % grain.length_ms();
    if let Some(last) = slots.back_mut().filter(|last| last.begin_ms == begin_ms) {
        last.join(slot);
        return;
    }
    if slots.len() >= grain.slots_max() {
        slots.pop_front();
    }
    slots.push_back(Slot { begin_ms, ..slot.clone() });
}
