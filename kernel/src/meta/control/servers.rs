//! What the control core knows of servers beyond the metadata, and the allocator that follows from it.

use super::Control;
use crate::allocator::limits::{FULL_TARGET_PATIENCE_MS, TARGET_AVOIDED_MS, TARGET_PATIENCE_MS};
use crate::allocator::{Allocator, Condition, Fitness, LeadRank, Member, Space};
use crate::ids::{ServerId, Tick};
use crate::meta::state::{Server, State, Tablet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// The reports about servers. A master that begins to lead starts with none.
#[derive(Debug, Default)]
pub(super) struct Servers {
    conditions: BTreeMap<ServerId, Condition>,
    /// When the conditions came.
    reported: Tick,
    /// Servers that stall, or whose disk or network is slow.
    slow: BTreeSet<ServerId>,
    /// Servers that cannot read encrypted tables.
    keyless: BTreeSet<ServerId>,
    /// When each server last made progress with the copies that it builds, or had none to build.
    progressed: BTreeMap<ServerId, Tick>,
    /// Servers at which a copy was given up, and until when repairs prefer all others.
    avoided: BTreeMap<ServerId, Tick>,
    /// Built when it is first needed after a change.
    allocator: OnceLock<Allocator>,
}

impl Servers {
    /// Something that the allocator knows has changed.
    pub fn invalidate(&mut self) {
        self.allocator.take();
    }

    pub fn condition(&self, server: ServerId) -> Condition {
        self.conditions.get(&server).copied().unwrap_or_default()
    }

    pub fn note_progress(&mut self, now: Tick, server: ServerId) {
        self.progressed.insert(server, now);
    }

    pub fn avoid(&mut self, server: ServerId) {
        self.avoided.insert(server, self.reported.plus_ms(TARGET_AVOIDED_MS));
    }

    pub fn is_avoided(&self, server: ServerId) -> bool {
        self.avoided.contains_key(&server)
    }
}

impl Control {
    pub(super) fn allocator(&self, state: &State) -> &Allocator {
        let member = |server: &Server| {
            let (is_up, is_slow) =
                (self.sessions.contains_key(&server.id), self.servers.slow.contains(&server.id));
            (server.id, Member { is_up, is_slow, ..Member::new(server, self.servers.condition(server.id)) })
        };
        self.servers.allocator.get_or_init(|| Allocator::new(state.servers().map(member).collect()))
    }

    /// How well a server would lead a tablet.
    pub(super) fn lead_rank(&self, state: &State, tablet: &Tablet, server: ServerId) -> LeadRank {
        let Some(table) = state.table(tablet.table) else { return LeadRank::default() };
        let rank = self.allocator(state).lead_rank(server, &table.leader_zone);
        let cannot_read = table.encrypted && self.servers.keyless.contains(&server);
        if cannot_read { LeadRank { fitness: Fitness::Barred, ..rank } } else { rank }
    }

    /// Why the copies on their way to a server get nowhere. None if they may still arrive.
    pub(super) fn why_stuck(&self, server: ServerId) -> Option<&'static str> {
        let idle_ms =
            self.servers.progressed.get(&server).map_or(0, |at| self.servers.reported.ms_since(*at));
        if self.servers.condition(server).disk.space() == Space::Full {
            (idle_ms >= FULL_TARGET_PATIENCE_MS).then_some("has too little disk space")
        } else {
            (idle_ms >= TARGET_PATIENCE_MS).then_some("made no progress")
        }
    }

    /// These servers are slow now.
    pub(super) fn on_slow_servers(&mut self, state: &State, servers: BTreeSet<ServerId>) {
        let changed: Vec<ServerId> = self.servers.slow.symmetric_difference(&servers).copied().collect();
        self.servers.slow = servers;
        self.reconsider(state, &changed);
    }

    /// These servers cannot read encrypted tables now.
    pub(super) fn on_keys_missing(&mut self, state: &State, servers: BTreeSet<ServerId>) {
        let changed: Vec<ServerId> = self.servers.keyless.symmetric_difference(&servers).copied().collect();
        self.servers.keyless = servers;
        self.reconsider(state, &changed);
    }

    /// The servers have reported on their storage.
    pub(super) fn on_conditions(
        &mut self,
        now: Tick,
        state: &State,
        conditions: BTreeMap<ServerId, Condition>,
    ) {
        let servers = &mut self.servers;
        servers.reported = now;
        servers.avoided.retain(|_, until| *until > now);
        servers.progressed.retain(|server, _| conditions.contains_key(server));
        // The free bytes differ in nearly every report, and only their class counts.
        let class = |condition: Condition| (condition.disk.space(), condition.is_damaged);
        let mut changed = Vec::new();
        for (&server, &condition) in &conditions {
            let before = servers.condition(server);
            if self.repairs.coming(server) == 0 || condition.bytes_received != before.bytes_received {
                servers.note_progress(now, server);
            }
            servers.progressed.entry(server).or_insert(now);
            if class(condition) != class(before) {
                changed.push(server);
            } else if condition.disk.bytes != before.disk.bytes {
                servers.invalidate();
            }
        }
        servers.conditions = conditions;
        self.reconsider(state, &changed);
        let targets =
            self.servers.conditions.keys().copied().filter(|server| self.repairs.coming(*server) > 0);
        let stuck: Vec<ServerId> = targets.filter(|server| self.why_stuck(*server).is_some()).collect();
        self.dirty.extend(stuck.into_iter().flat_map(|server| self.repairs.going_to(server)));
    }

    /// These servers have become better or worse places for copies and leaders.
    fn reconsider(&mut self, state: &State, changed: &[ServerId]) {
        if !changed.is_empty() {
            self.servers.invalidate();
            self.dirty
                .extend(changed.iter().flat_map(|server| state.tablets_on(*server)).map(|tablet| tablet.id));
            self.retry_unplaced();
        }
    }
}
