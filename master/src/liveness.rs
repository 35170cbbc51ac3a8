//! Which tablet servers are alive and what they report: the leading master's memory.
//!
//! Nothing here is stored or replicated. A new leader counts silence from the moment it led, and knows
//! nothing but how far the files of servers were durable when it led before. Reports of tablets that are gone
//! go with them, so the memory is bounded by the metadata.

use crate::clock;
use crate::limits::{
    ARRIVALS_PER_SERVER_MAX, DAMAGED_END_PACE, HUNG_SILENCE_MAX, SETTLE_POLL, SUSPECT_SILENCE, UP_SILENCE,
};
use crate::refused_servers::{Refused, Stranger};
use crate::slowness::Slowness;
use ebla_kernel::allocator::{Allocator, Condition, Disk, Member};
use ebla_kernel::clocks::{Astray, Clocks};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, ReplicaId, ServerId, TabletId, Tick};
use ebla_kernel::meta::{Server, State, Tablet, Wish};
use ebla_kernel::pace::Word;
use ebla_proto::clock::said;
use ebla_proto::convert::time_text;
use ebla_proto::split::Copied;
use ebla_proto::v1::{
    ArrivalReport, FilesReached, Heartbeat, Protection, ServerClock, ServerState, TabletReport,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// What the leader remembers of one server.
#[derive(Clone, Copy, Debug)]
struct Seen {
    heard: Instant,
    connected: bool,
    stopping: bool,
    disk: Disk,
    protection: Protection,
    /// For how long its disk had hung when it spoke last, in milliseconds.
    disk_hangs_ms: u64,
    /// Writes in its loss ledger.
    lost_writes: u64,
}

impl Seen {
    /// Whether the disk hangs after so much silence. A disk that pauses for a moment does not. One that hangs
    /// stops the server, which falls silent and connects again. A server that stays silent has ended.
    fn disk_hangs(&self, silence: Duration) -> bool {
        let hung = Duration::from_millis(self.disk_hangs_ms);
        !hung.is_zero() && hung + silence >= UP_SILENCE && silence < HUNG_SILENCE_MAX
    }
}

/// What a server said of one tablet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Report {
    server: ServerId,
    serving: Epoch,
    rows: u64,
    bytes: u64,
    requests: u64,
    /// Until then a copy may return that has left and did not hand over everything.
    awaits_until_ms: u64,
}

/// Why a tablet is not merged yet: a copy that has left it may return with writes that only it has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct AwaitsCopy {
    tablet: TabletId,
    until_ms: u64,
}

impl fmt::Display for AwaitsCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tablet, until) = (self.tablet.0, time_text(self.until_ms));
        write!(
            f,
            "a copy of tablet {tablet} has left, and may still have writes that no other copy has: try again in a few seconds. If its server is gone, the tablet can be merged after {until}"
        )
    }
}

impl Report {
    fn counted(&self) -> Counted {
        Counted { server: self.server, bytes: self.bytes, requests: self.requests }
    }
}

/// What is known of a tablet that the plan needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Counted {
    /// Whose word it is.
    pub server: ServerId,
    pub bytes: u64,
    /// Requests since the copy was opened there.
    pub requests: u64,
}

/// Health of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Health {
    pub state: ServerState,
    pub silent: Duration,
    pub connected: bool,
    pub disk: Disk,
    /// Whether its disk hangs, as far as it could say.
    pub disk_hangs: bool,
    /// Writes in its loss ledger.
    pub lost_writes: u64,
    pub protection: Protection,
}

/// Size of one tablet as last reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Size {
    pub rows: u64,
    pub bytes: u64,
}

/// Writes of one copy that are not folded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Unfolded {
    pub writes: u64,
    /// When the first of them was written, milliseconds since 1970.
    pub since_ms: u64,
}

struct Inner {
    since: Instant,
    servers: BTreeMap<ServerId, Seen>,
    reports: BTreeMap<TabletId, Report>,
    /// Tablets whose reports have changed since the last `take_reported`; none before the first call, which
    /// returns all.
    reported: Option<BTreeSet<TabletId>>,
    /// Copies that hold another history than their leaders.
    diverged: BTreeSet<(TabletId, ServerId)>,
    /// Tablets with copies for which an operator has to decide, as their leaders report.
    doubtful: BTreeSet<TabletId>,
    /// Copies that have writes which are not folded, as their servers said last.
    unfolded: BTreeMap<(TabletId, ServerId), Unfolded>,
    /// Servers that have met damage in their data files, and what it was.
    damaged: BTreeMap<ServerId, String>,
    /// The last server that the masters let end because of damage, and when.
    ending: Option<(ServerId, Instant)>,
    /// By the last heartbeat of each server.
    arrivals: BTreeMap<ServerId, BTreeMap<ReplicaId, Copied>>,
    clocks: Clocks,
    /// Servers that have seen newer metadata, by their directories, and when each last came.
    refused: BTreeMap<u64, (Instant, Refused)>,
    /// The last server of another cluster, and when it came.
    stranger: Option<(Instant, Stranger)>,
    /// What each server said last of its own files. It stays true in later terms.
    files: BTreeMap<ServerId, FilesReached>,
    /// Tablets of which some copy has taken a batch that a split could make fail. That stays true too.
    batched: BTreeSet<TabletId>,
}

/// The leading master's memory of its servers.
pub(crate) struct Liveness {
    inner: Mutex<Inner>,
    start: Instant,
    pub slowness: Slowness,
}

impl Liveness {
    pub fn new() -> Self {
        let since = Instant::now();
        let inner = Inner {
            since,
            servers: BTreeMap::new(),
            reports: BTreeMap::new(),
            reported: None,
            diverged: BTreeSet::new(),
            doubtful: BTreeSet::new(),
            unfolded: BTreeMap::new(),
            damaged: BTreeMap::new(),
            ending: None,
            arrivals: BTreeMap::new(),
            clocks: Clocks::default(),
            refused: BTreeMap::new(),
            stranger: None,
            files: BTreeMap::new(),
            batched: BTreeSet::new(),
        };
        Self { inner: Mutex::new(inner), start: since, slowness: Slowness::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets everything: a new term begins.
    pub fn reset(&self) {
        self.slowness.reset();
        let mut inner = self.lock();
        inner.since = Instant::now();
        inner.servers.clear();
        inner.reports.clear();
        inner.reported = None;
        inner.diverged.clear();
        inner.doubtful.clear();
        inner.unfolded.clear();
        inner.damaged.clear();
        inner.ending = None;
        inner.arrivals.clear();
        inner.clocks = Clocks::default();
        inner.refused.clear();
    }

    fn tick(&self) -> Tick {
        clock::tick_since(self.start)
    }

    /// Takes what a server says of its clocks when its session begins; what it is to be told of time.
    /// Where no server runs yet, that waits until most of `servers` servers have spoken.
    pub async fn begin_clock(
        &self,
        server: ServerId,
        clock: Option<&ServerClock>,
        servers: impl Fn() -> usize,
    ) -> Option<Word> {
        let (clock, said_at) = (said(clock?), self.tick());
        loop {
            {
                // A new term forgets all clocks, so this one is noted again.
                let (servers, mut inner) = (servers(), self.lock());
                inner.clocks.hear(said_at, server, clock);
                let word = inner.clocks.begin(self.tick(), clock::wall_ms(), servers);
                if word.is_some() {
                    return word;
                }
            }
            tokio::time::sleep(SETTLE_POLL).await;
        }
    }

    /// Notes the clocks of a server, and returns the time of the cluster for it. Both happen under one lock:
    /// a new term, which forgets all clocks, must not leave only the clock of this machine.
    pub fn hear_clock(&self, server: ServerId, clock: Option<&ServerClock>) -> Option<Word> {
        let (clock, now, wall_ms) = (said(clock?), self.tick(), clock::wall_ms());
        let mut inner = self.lock();
        inner.clocks.hear(now, server, clock);
        Some(inner.clocks.word(now, wall_ms))
    }

    /// The cluster's time.
    pub fn now(&self) -> Hlc {
        self.lock().clocks.now(self.tick(), clock::wall_ms())
    }

    /// The same in milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.now().ms()
    }

    /// Wall clocks that are further from the cluster's time than they may be.
    pub fn clocks_astray(&self) -> Vec<Astray> {
        self.lock().clocks.astray(self.tick(), clock::wall_ms())
    }

    /// Servers that issue timestamps which are too far ahead for the others.
    pub fn clocks_too_far_ahead(&self) -> Vec<Astray> {
        self.lock().clocks.too_far_ahead(self.tick(), clock::wall_ms())
    }

    /// Notes a server that the masters refused because it has seen newer metadata. Returns whether that is
    /// news.
    pub fn refused(&self, directory: u64, server: &Refused) -> bool {
        let mut inner = self.lock();
        inner.refused.retain(|_, (heard, _)| heard.elapsed() < SUSPECT_SILENCE);
        inner.refused.insert(directory, (Instant::now(), server.clone())).is_none()
    }

    /// Notes a server of another cluster. Returns whether it is the first one of that cluster for a while.
    pub fn note_stranger(&self, stranger: Stranger) -> bool {
        let cluster = stranger.cluster;
        let before = self.lock().stranger.replace((Instant::now(), stranger));
        before.is_none_or(|(heard, known)| known.cluster != cluster || heard.elapsed() >= SUSPECT_SILENCE)
    }

    /// A server of another cluster that still tries to register.
    pub fn stranger(&self) -> Option<Stranger> {
        let last = self.lock().stranger.clone();
        last.filter(|(heard, _)| heard.elapsed() < SUSPECT_SILENCE).map(|(_, stranger)| stranger)
    }

    /// Servers that were refused and still try.
    pub fn all_refused(&self) -> Vec<Refused> {
        let inner = self.lock();
        let present = inner.refused.values().filter(|(heard, _)| heard.elapsed() < SUSPECT_SILENCE);
        present.map(|(_, server)| server.clone()).collect()
    }

    /// A server says how far its files are durable.
    pub fn note_files(&self, server: ServerId, said: Option<FilesReached>) {
        if let Some(said) = said {
            self.lock().files.insert(server, said);
        }
    }

    /// The last report of a server about its files, perhaps from an earlier run.
    pub fn files_of(&self, server: ServerId) -> Option<FilesReached> {
        self.lock().files.get(&server).copied()
    }

    /// A server does not start because of damage, and asks whether its tablets can do without it.
    pub fn note_damage(&self, server: ServerId, damage: &str) {
        self.lock().damaged.insert(server, damage.to_owned());
    }

    pub fn opened(&self, server: ServerId) {
        let mut inner = self.lock();
        let seen = Seen {
            heard: Instant::now(),
            connected: true,
            stopping: false,
            // A server that was full a moment ago must not get copies before its first heartbeat.
            disk: inner.servers.get(&server).map(|before| before.disk).unwrap_or_default(),
            protection: Protection::default(),
            // Its first orders may stop it before it speaks.
            disk_hangs_ms: inner.servers.get(&server).map_or(0, |before| before.disk_hangs_ms),
            lost_writes: 0,
        };
        inner.servers.insert(server, seen);
        // If there still is damage, the next heartbeat names it.
        inner.damaged.remove(&server);
        // The first heartbeat of a session names every tablet.
        inner.reports.retain(|_, report| report.server != server);
        inner.diverged.retain(|(_, at)| *at != server);
        inner.unfolded.retain(|(_, at), _| *at != server);
        inner.refused.retain(|_, (_, refused)| refused.server != server.0);
    }

    pub fn closed(&self, server: ServerId) {
        let mut inner = self.lock();
        inner.arrivals.remove(&server);
        inner.damaged.remove(&server);
        inner.clocks.gone(server);
        if let Some(seen) = inner.servers.get_mut(&server) {
            seen.connected = false;
        }
    }

    /// Takes a heartbeat; reports of tablets that `state` does not have on this server are
    /// ignored.
    pub fn heartbeat(&self, state: &State, server: ServerId, heartbeat: &Heartbeat) {
        self.slowness.heartbeat(state, server, heartbeat);
        let mut inner = self.lock();
        let Some(seen) = inner.servers.get_mut(&server) else { return };
        seen.heard = Instant::now();
        seen.stopping = heartbeat.draining;
        seen.disk = Disk { bytes: heartbeat.disk_bytes, bytes_free: heartbeat.disk_bytes_free };
        seen.protection = heartbeat.protection.unwrap_or_default();
        seen.disk_hangs_ms = heartbeat.disk_hangs_ms;
        seen.lost_writes = heartbeat.lost_writes;
        if !heartbeat.damage.is_empty() && !inner.damaged.contains_key(&server) {
            inner.damaged.insert(server, heartbeat.damage.clone());
        }
        for report in &heartbeat.tablets {
            inner.report(state, server, report);
        }
        let received = |arrival: &ArrivalReport| {
            let copied = Copied { bytes: arrival.bytes, bytes_total: arrival.bytes_total, waits_for: None };
            (ReplicaId(arrival.replica_id), copied)
        };
        let arrivals = heartbeat.arrivals.iter().take(ARRIVALS_PER_SERVER_MAX).map(received);
        inner.arrivals.insert(server, arrivals.collect());
    }

    /// How much of a copy on `server` has come in, while it does.
    pub fn copied(&self, server: ServerId, replica: ReplicaId) -> Option<Copied> {
        self.lock().arrivals.get(&server)?.get(&replica).cloned()
    }

    /// The wish to merge two tablets: the copies of the one with fewer bytes go to the others.
    ///
    /// # Errors
    /// While one of them awaits a copy.
    pub fn merge_of(&self, one: TabletId, other: TabletId) -> Result<Wish, AwaitsCopy> {
        let now_ms = self.now_ms();
        let awaits = |tablet| {
            let until_ms = self.lock().reports.get(&tablet).map_or(0, |report| report.awaits_until_ms);
            (until_ms > now_ms).then_some(AwaitsCopy { tablet, until_ms })
        };
        if let Some(awaits) = [one, other].into_iter().find_map(awaits) {
            return Err(awaits);
        }
        let bytes = |tablet| self.size(tablet).bytes;
        let (stays, comes) = if bytes(one) < bytes(other) { (other, one) } else { (one, other) };
        Ok(Wish::Merge { stays, comes })
    }

    /// Forgets tablets that are gone.
    pub fn forget<'a>(&self, tablets: impl Iterator<Item = &'a TabletId>) {
        let gone: BTreeSet<&TabletId> = tablets.collect();
        let mut inner = self.lock();
        for tablet in &gone {
            inner.reports.remove(tablet);
            inner.doubtful.remove(tablet);
            inner.batched.remove(tablet);
            if let Some(reported) = &mut inner.reported {
                reported.remove(tablet);
            }
        }
        inner.diverged.retain(|(tablet, _)| !gone.contains(tablet));
        inner.unfolded.retain(|(tablet, _), _| !gone.contains(tablet));
    }

    pub fn health(&self, server: ServerId) -> Health {
        self.lock().health(server)
    }

    /// What a server has reported of its storage.
    pub fn condition(&self, server: ServerId) -> Condition {
        let inner = self.lock();
        let arrivals = inner.arrivals.get(&server).into_iter().flat_map(BTreeMap::values);
        Condition {
            disk: inner.health(server).disk,
            is_damaged: inner.damaged.contains_key(&server),
            bytes_received: arrivals.map(|copied| copied.bytes).fold(0, u64::wrapping_add),
        }
    }

    /// A server as the allocator sees it.
    pub fn member(&self, server: &Server) -> Member {
        let health = self.health(server.id);
        let (is_up, is_slow) =
            (health.connected && health.state == ServerState::Up, self.slowness.is_slow(server.id));
        Member { is_up, is_slow, ..Member::new(server, self.condition(server.id)) }
    }

    /// The allocator for all servers.
    pub fn allocator(&self, state: &State) -> Allocator {
        Allocator::new(state.servers().map(|server| (server.id, self.member(server))).collect())
    }

    pub fn size(&self, tablet: TabletId) -> Size {
        let inner = self.lock();
        inner
            .reports
            .get(&tablet)
            .map_or_else(Size::default, |report| Size { rows: report.rows, bytes: report.bytes })
    }

    /// Whether a tablet has taken a batch that its table would refuse after a split.
    pub fn has_batches(&self, tablet: TabletId) -> bool {
        self.lock().batched.contains(&tablet)
    }

    /// The last report about every tablet.
    pub fn counted(&self) -> BTreeMap<TabletId, Counted> {
        self.lock().reports.iter().map(|(id, report)| (*id, report.counted())).collect()
    }

    /// The last reports about tablets with news since the last call.
    pub fn take_reported(&self) -> BTreeMap<TabletId, Counted> {
        let mut inner = self.lock();
        match inner.reported.replace(BTreeSet::new()) {
            Some(ids) => {
                let known = |id: TabletId| Some((id, inner.reports.get(&id)?.counted()));
                ids.into_iter().filter_map(known).collect()
            }
            None => inner.reports.iter().map(|(id, report)| (*id, report.counted())).collect(),
        }
    }

    /// Servers that report another history of a tablet than its leader has.
    pub fn diverged(&self, tablet: &Tablet) -> Vec<ServerId> {
        let inner = self.lock();
        let said = |server: &ServerId| inner.diverged.contains(&(tablet.id, *server));
        let replicas = tablet.replicas.iter().filter(|replica| !replica.lost);
        replicas.map(|replica| replica.server).filter(said).collect()
    }

    /// How many copies hold another history than their leaders.
    pub fn diverged_count(&self) -> usize {
        self.lock().diverged.len()
    }

    /// Notes copies that have left their servers. A connected server delivers what its copy alone had. One
    /// that is offline still has it.
    pub fn left(&self, replicas: &BTreeSet<(TabletId, ServerId)>) {
        let mut inner = self.lock();
        for replica in replicas {
            if inner.servers.get(&replica.1).is_some_and(|seen| seen.connected) {
                inner.unfolded.remove(replica);
            }
        }
    }

    /// Servers whose copies of a tablet have writes that are not folded.
    pub fn unfolded(&self, state: &State, tablet: TabletId) -> Vec<(ServerId, Unfolded)> {
        let inner = self.lock();
        let copies = inner.unfolded.range((tablet, ServerId(0))..=(tablet, ServerId(u64::MAX)));
        let copies = copies.filter(|((_, server), _)| state.server(*server).is_some());
        copies.map(|((_, server), unfolded)| (*server, *unfolded)).collect()
    }

    /// Tablets of which some copy has a write from before `since_ms` that is not folded. Servers that the
    /// cluster was told to forget do not count.
    pub fn long_unfolded(&self, state: &State, since_ms: u64) -> BTreeSet<TabletId> {
        let inner = self.lock();
        let old = inner.unfolded.iter().filter(|((_, server), unfolded)| {
            unfolded.since_ms < since_ms && state.server(*server).is_some()
        });
        old.map(|((tablet, _), _)| *tablet).collect()
    }

    /// Tablets of which a copy may have writes that are not folded: it takes them alone, and its server has said
    /// nothing for so long.
    pub fn long_silent(&self, state: &State, silence: Duration) -> BTreeSet<TabletId> {
        let inner = self.lock();
        let mut tablets = BTreeSet::new();
        for server in state.servers().filter(|server| inner.health(server.id).silent >= silence) {
            let may_write = |tablet: &&Tablet| {
                let is_crdt = state.table(tablet.table).is_some_and(|table| table.spec.shape.is_crdt());
                is_crdt && tablet.replica_on(server.id).is_some_and(|replica| !replica.lost)
            };
            tablets.extend(state.tablets_on(server.id).filter(may_write).map(|tablet| tablet.id));
        }
        tablets
    }

    /// Tablets with copies that differ without a majority, or that cannot be read.
    pub fn doubtful(&self) -> BTreeSet<TabletId> {
        self.lock().doubtful.clone()
    }

    /// Servers that have met damage in their data files, or do not start because of it, and what it was.
    pub fn damaged(&self) -> BTreeMap<ServerId, String> {
        self.lock().damaged.clone()
    }

    /// Whether a server has met damage in its data files, or does not start because of it.
    pub fn has_damage(&self, server: ServerId) -> bool {
        self.lock().damaged.contains_key(&server)
    }

    /// Lets one server at a time end because of damage. Returns whether this one may.
    pub fn lets_end(&self, server: ServerId) -> bool {
        let mut inner = self.lock();
        let is_free = |(other, at): (ServerId, Instant)| other == server || at.elapsed() >= DAMAGED_END_PACE;
        let lets_end = inner.ending.is_none_or(is_free);
        if lets_end {
            inner.ending = Some((server, Instant::now()));
        }
        lets_end
    }

    /// How many of `tablets` the leaders of their present epochs report as served.
    pub fn count_reported<'a>(&self, tablets: impl Iterator<Item = &'a Tablet>) -> usize {
        let inner = self.lock();
        tablets.filter(|tablet| inner.is_reported(tablet)).count()
    }

    /// How many of `tablets` have a leader that is alive, as far as is known, and so many live
    /// copies in sync that it can hold its lease.
    pub fn count_serving<'a>(&self, state: &State, tablets: impl Iterator<Item = &'a Tablet>) -> usize {
        let inner = self.lock();
        let mut alive: BTreeMap<ServerId, bool> = BTreeMap::new();
        let mut is_alive = |server: ServerId| *alive.entry(server).or_insert_with(|| inner.is_alive(server));
        let serving = tablets.filter(|tablet| {
            let leader = tablet.leader.filter(|leader| state.is_current(leader));
            let in_sync: Vec<_> = tablet.in_sync_replicas().collect();
            let live = in_sync.iter().filter(|replica| !replica.lost && is_alive(replica.server)).count();
            live >= in_sync.len().min(state.min_in_sync(tablet))
                && leader.is_some_and(|leader| is_alive(leader.server))
        });
        serving.count()
    }
}

impl Inner {
    fn report(&mut self, state: &State, server: ServerId, report: &TabletReport) {
        let id = TabletId(report.tablet_id);
        let Some(tablet) = state.tablet(id).filter(|tablet| tablet.replica_on(server).is_some()) else {
            return;
        };
        let is_diverged = tablet.replicas.iter().any(|replica| replica.id.0 == report.diverged_replica_id);
        if is_diverged {
            self.diverged.insert((id, server));
        } else {
            self.diverged.remove(&(id, server));
        }
        let unfolded = Unfolded { writes: report.unfolded_writes, since_ms: report.unfolded_since_ms };
        if unfolded.writes > 0 {
            self.unfolded.insert((id, server), unfolded);
        } else {
            self.unfolded.remove(&(id, server));
        }
        self.batched.extend(report.has_batches.then_some(id));
        // Of several copies the leader's word counts, and after it that of the last leader.
        let leads = tablet.leader.is_some_and(|leader| leader.server == server);
        if !leads && self.reports.get(&id).is_some_and(|known| known.server != server) {
            return;
        }
        if leads && !report.doubtful_replica_ids.is_empty() {
            self.doubtful.insert(id);
        } else if leads {
            self.doubtful.remove(&id);
        }
        let serving = Epoch(report.serving_epoch);
        let (rows, bytes, requests) = (report.rows_estimate, report.bytes, report.requests);
        let awaits_until_ms = report.awaits_copies_until_ms;
        let report = Report { server, serving, rows, bytes, requests, awaits_until_ms };
        if self.reports.insert(id, report) != Some(report)
            && let Some(reported) = &mut self.reported
        {
            reported.insert(id);
        }
    }

    fn is_reported(&self, tablet: &Tablet) -> bool {
        let Some(leader) = tablet.leader else { return false };
        self.reports
            .get(&tablet.id)
            .is_some_and(|report| report.server == leader.server && report.serving == tablet.epoch)
    }

    fn is_alive(&self, server: ServerId) -> bool {
        match self.health(server).state {
            ServerState::Up | ServerState::Draining => true,
            ServerState::Suspect | ServerState::Down | ServerState::Unspecified => false,
        }
    }

    fn health(&self, server: ServerId) -> Health {
        let seen = self.servers.get(&server);
        let silent = seen.map_or(self.since, |seen| seen.heard).elapsed();
        let connected = seen.is_some_and(|seen| seen.connected);
        let stopping = seen.is_some_and(|seen| seen.stopping);
        let state = match (stopping, connected) {
            (true, true) => ServerState::Draining,
            // It said that it would stop, and then it went.
            (true, false) => ServerState::Down,
            (false, _) if silent < UP_SILENCE => ServerState::Up,
            (false, _) if silent < SUSPECT_SILENCE => ServerState::Suspect,
            (false, _) => ServerState::Down,
        };
        Health {
            state,
            silent,
            connected,
            disk: seen.map(|seen| seen.disk).unwrap_or_default(),
            disk_hangs: seen.is_some_and(|seen| seen.disk_hangs(silent)),
            lost_writes: seen.map_or(0, |seen| seen.lost_writes),
            protection: seen.map(|seen| seen.protection).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ebla_kernel::meta::{ClusterId, Command, NewTablet, RegisterServer, TableSpec, apply, cut_ranges};
    use ebla_kernel::op::AckLevel;
    use ebla_kernel::shape::Shape;

    /// One server with two tablets.
    fn state() -> (State, Vec<TabletId>) {
        let mut state = State::default();
        apply(&mut state, 1, Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() });
        apply(&mut state, 2, Command::RegisterServer(RegisterServer::first(1, "host:1")));
        let ranges = cut_ranges(&[Bytes::from_static(b"m")]).unwrap();
        let tablets = ranges.into_iter().map(|range| NewTablet { range, servers: vec![ServerId(1)] });
        let (name, spec, tablets) = ("t".to_owned(), TableSpec::default(), tablets.collect());
        apply(&mut state, 3, Command::CreateTable { name, spec, tablets, time_ms: 1 });
        let ids = state.tablets().map(|tablet| tablet.id).collect();
        (state, ids)
    }

    #[test]
    fn what_is_known_of_files_outlives_a_term_and_damage_ends_with_the_next_session() {
        let (liveness, server) = (Liveness::new(), ServerId(1));
        let said = FilesReached { incarnation: 5, log_bytes: 800, ..FilesReached::default() };
        liveness.note_files(server, Some(said));
        liveness.note_files(server, None);
        liveness.note_damage(server, "the log ends early");
        assert_eq!(liveness.damaged().get(&server).map(String::as_str), Some("the log ends early"));
        assert!(liveness.has_damage(server));
        liveness.opened(server);
        assert!(liveness.damaged().is_empty() && !liveness.has_damage(server));
        liveness.reset();
        assert_eq!(liveness.files_of(server), Some(said));
    }

    #[test]
    fn a_disk_that_hangs_stops_its_server_and_a_pause_is_no_fault() {
        let ((state, _), liveness, server) = (state(), Liveness::new(), ServerId(1));
        let says = |disk_hangs_ms| {
            let heartbeat = Heartbeat { disk_hangs_ms, ..Heartbeat::default() };
            liveness.heartbeat(&state, server, &heartbeat);
            liveness.health(server).disk_hangs
        };
        liveness.opened(server);
        assert!(!says(0) && !says(600));
        liveness.lock().servers.get_mut(&server).unwrap().heard -= UP_SILENCE;
        assert!(liveness.health(server).disk_hangs, "it said so, and then nothing");
        assert!(says(5_000));
        let seen = liveness.lock().servers[&server];
        assert!(!seen.disk_hangs(HUNG_SILENCE_MAX), "its process has ended");
        liveness.closed(server);
        liveness.opened(server);
        assert!(liveness.health(server).disk_hangs, "its new session has said nothing yet");
        assert!(!says(0));
    }

    #[test]
    fn a_copy_that_moved_away_has_no_writes_and_one_that_is_offline_keeps_them() {
        let ((state, ids), liveness, server) = (state(), Liveness::new(), ServerId(1));
        let report = |tablet: &TabletId| TabletReport {
            tablet_id: tablet.0,
            unfolded_writes: 3,
            unfolded_since_ms: 7,
            ..TabletReport::default()
        };
        liveness.opened(server);
        let heartbeat = Heartbeat { tablets: ids.iter().map(report).collect(), ..Heartbeat::default() };
        liveness.heartbeat(&state, server, &heartbeat);
        assert_eq!(liveness.long_unfolded(&state, 8), ids.iter().copied().collect());
        assert!(liveness.long_unfolded(&state, 7).is_empty());
        liveness.left(&BTreeSet::from([(ids[0], server)]));
        assert!(liveness.unfolded(&state, ids[0]).is_empty());
        liveness.closed(server);
        liveness.left(&BTreeSet::from([(ids[1], server)]));
        let kept = Unfolded { writes: 3, since_ms: 7 };
        assert_eq!(liveness.unfolded(&state, ids[1]), [(server, kept)]);
        assert!(liveness.long_unfolded(&State::default(), 8).is_empty(), "its server was forgotten");
    }

    #[test]
    fn a_copy_that_is_cut_off_may_have_writes() {
        let ((mut state, _), liveness, server) = (state(), Liveness::new(), ServerId(1));
        let spec = TableSpec { shape: Shape::CRDT, ack: AckLevel::Local, ..TableSpec::default() };
        let tablet = NewTablet { range: cut_ranges(&[]).unwrap().remove(0), servers: vec![server] };
        let (name, tablets) = ("carts".to_owned(), vec![tablet]);
        apply(&mut state, 4, Command::CreateTable { name, spec, tablets, time_ms: 1 });
        let carts = state.table_named("carts").unwrap().id;
        liveness.opened(server);
        assert!(liveness.long_silent(&state, UP_SILENCE).is_empty());
        liveness.lock().servers.get_mut(&server).unwrap().heard -= UP_SILENCE;
        let silent = liveness.long_silent(&state, UP_SILENCE);
        assert_eq!(silent, state.tablets_of(carts).map(|tablet| tablet.id).collect());
    }

    #[test]
    fn tablets_are_merged_when_no_copy_may_return_to_them() {
        let ((state, ids), liveness) = (state(), Liveness::new());
        liveness.opened(ServerId(1));
        let may_merge = |awaits_copies_until_ms: u64| {
            let tablet_id = ids[1].0;
            let report = TabletReport { tablet_id, awaits_copies_until_ms, ..TabletReport::default() };
            let heartbeat = Heartbeat { tablets: vec![report], ..Heartbeat::default() };
            liveness.heartbeat(&state, ServerId(1), &heartbeat);
            liveness.merge_of(ids[0], ids[1]).is_ok()
        };
        assert_eq!([0, 1, u64::MAX].map(may_merge), [true, true, false]);
    }

    #[test]
    fn only_news_of_tablets_is_taken() {
        let ((state, ids), liveness) = (state(), Liveness::new());
        let report = |tablet: TabletId, bytes| {
            let report = TabletReport { tablet_id: tablet.0, bytes, ..TabletReport::default() };
            let heartbeat = Heartbeat { tablets: vec![report], ..Heartbeat::default() };
            liveness.heartbeat(&state, ServerId(1), &heartbeat);
        };
        let news = || {
            let reported = liveness.take_reported().into_iter();
            reported.map(|(id, counted)| (id, counted.bytes)).collect::<Vec<_>>()
        };
        liveness.opened(ServerId(1));
        ids.iter().for_each(|id| report(*id, 5));
        assert_eq!(news(), [(ids[0], 5), (ids[1], 5)], "at first all are news");
        report(ids[0], 5);
        report(ids[1], 6);
        assert_eq!(news(), [(ids[1], 6)]);
        report(ids[0], 7);
        liveness.forget(ids[..1].iter());
        assert!(news().is_empty());
        liveness.reset();
        liveness.opened(ServerId(1));
        report(ids[1], 6);
        assert_eq!(news(), [(ids[1], 6)], "another term begins anew");
    }
}
