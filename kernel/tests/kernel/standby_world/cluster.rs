//! A cluster: the real metadata, three servers with skewed clocks and old maps, and the events of their tablets.

use super::log::{Log, Rows, Version, change, rows};
use super::masters::Export;
use super::target::{Line, Moment, schema};
use bytes::Bytes;
use ebla_kernel::backup::mirror::retention_now;
use ebla_kernel::backup::round::Roster;
use ebla_kernel::definition::{Mirror, MirrorState};
use ebla_kernel::entry::{Payload, Replayed, WriteRecord};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Pos, ServerId, TableId, TabletId};
use ebla_kernel::meta::{
    Appointment, ClusterId, ClusterVersion, Command, NewTable, NewTablet, Origin, RegisterServer, Reply,
    State, SuccessionCommit, Table, TableRole, TableSpec, Tablet, UncleanRecovery, Wish, apply,
};
use ebla_kernel::op::{AckLevel, Token};
use ebla_kernel::range::KeyRange;
use ebla_kernel::splitmix::SplitMix64;
use ebla_kernel::transaction::Record;
use std::collections::BTreeMap;
use std::rc::Rc;

pub const SKEW_MS: usize = 60;
const RETENTION_MS: u64 = 70;
const KEYS: u8 = 4;

pub struct Server {
    skew_ms: u64,
    pub clock: Hlc,
    pub map: Rc<State>,
    /// On its way to the server.
    next_map: Rc<State>,
}

pub struct Cluster {
    random: SplitMix64,
    pub now_ms: u64,
    pub state: State,
    pub master_skew_ms: u64,
    /// The open round in the memory of the leading master.
    pub export: Option<Export>,
    /// The first orders of its last round.
    pub roster: Option<Roster>,
    /// The versions that were sent to each table, with the end of their batch. They may arrive again at any time.
    pub sent: BTreeMap<TableId, Vec<(Hlc, Vec<Version>)>>,
    pub servers: BTreeMap<ServerId, Server>,
    pub logs: BTreeMap<TabletId, Log>,
    /// The last timeline that it has written.
    pub line: String,
}

pub fn new_table() -> NewTable {
    let spec = TableSpec { replicas: 3, min_in_sync: 2, retention_ms: RETENTION_MS, ..TableSpec::default() };
    NewTable {
        spec,
        tablets: vec![NewTablet { range: KeyRange::all(), servers: (1..=3).map(ServerId).collect() }],
    }
}

impl Cluster {
    pub fn new(id: ClusterId, seed: u64) -> Self {
        let mut cluster = Self {
            random: SplitMix64(seed),
            now_ms: 0,
            state: State::default(),
            master_skew_ms: 0,
            export: None,
            roster: None,
            sent: BTreeMap::new(),
            servers: BTreeMap::new(),
            logs: BTreeMap::new(),
            line: String::new(),
        };
        cluster.propose(Command::InitCluster { cluster_id: id, masters: BTreeMap::new() });
        cluster.propose(Command::Finalize { version: ClusterVersion::FIFTH });
        for number in 1..=3 {
            cluster.propose(Command::RegisterServer(RegisterServer::first(number, &format!("a:{number}"))));
            let skew_ms = cluster.below(SKEW_MS) as u64;
            let (clock, map, next_map) = (Hlc::MIN, Rc::default(), Rc::default());
            cluster.servers.insert(ServerId(number), Server { skew_ms, clock, map, next_map });
        }
        cluster
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.random.draw() as usize % bound
    }

    pub fn pick<T>(&mut self, mut items: Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.swap_remove(self.below(items.len())))
    }

    pub fn time_ms(&self) -> u64 {
        self.now_ms + self.master_skew_ms
    }

    /// Applies a command by way of its bytes. None if it is rejected.
    pub fn propose(&mut self, command: Command) -> Option<Reply> {
        let (index, command) = (self.state.applied() + 1, Command::decode(&command.encode()).unwrap());
        let (reply, changes) = apply(&mut self.state, index, command);
        self.logs.retain(|id, _| self.state.tablet(*id).is_some());
        for id in changes.tablets.iter().filter(|id| self.state.tablet(**id).is_some()) {
            self.logs.entry(*id).or_default();
        }
        let is_rejected = matches!(reply, Reply::Rejected(_));
        assert!(!is_rejected || changes.is_empty(), "{reply:?} has changed {changes:?}");
        (!is_rejected).then_some(reply)
    }

    pub fn user_tables(&self) -> impl Iterator<Item = &Table> {
        self.state.tables().filter(|table| table.role() == TableRole::User)
    }

    /// The timestamp at which a mirror is read, if it can be.
    fn published(&self, mirror: Option<Mirror>) -> Option<Hlc> {
        mirror.filter(|it| it.state == MirrorState::Following)?;
        Some(self.state.archive().standby.as_ref()?.applied)
    }

    /// What clients read now. Damaged tables are closed.
    pub fn read(&self) -> Moment {
        let rows = |table: &Table| -> Rows {
            let ts =
                self.published(table.definitions.mirror().filter(|it| it.is_replayed())).unwrap_or(Hlc::MAX);
            self.state.tablets_of(table.id).flat_map(|it| rows(&self.logs[&it.id].stored(), ts)).collect()
        };
        let open = self.user_tables().filter(|table| !table.is_damaged());
        open.map(|it| (it.name.clone(), (schema(&it.definitions), rows(it)))).collect()
    }

    pub fn log(&mut self, tablet: &Tablet) -> &mut Log {
        self.logs.get_mut(&tablet.id).expect("every tablet has a log")
    }

    pub fn server(&mut self, id: ServerId) -> &mut Server {
        self.servers.get_mut(&id).expect("servers stay")
    }

    pub fn issue(&mut self, id: ServerId, above: Hlc) -> Hlc {
        let (now_ms, server) = (self.now_ms, self.server(id));
        server.clock = server.clock.max(above).next().max(Hlc::new(now_ms + server.skew_ms, 0));
        server.clock
    }

    /// A server gets the present map.
    pub fn hear(&mut self, id: ServerId) {
        self.send_map(id);
        self.receive_map(id);
    }

    pub fn send_map(&mut self, id: ServerId) {
        if self.servers[&id].next_map.version() != self.state.version() {
            self.server(id).next_map = Rc::new(self.state.clone());
        }
    }

    /// A server gets the last map that was sent to it.
    pub fn receive_map(&mut self, id: ServerId) {
        let server = self.server(id);
        server.map = Rc::clone(&server.next_map);
        server.clock = server.clock.max(server.map.defined_at());
    }

    pub fn append(&mut self, tablet: &Tablet, above: Hlc, payload: Payload) -> Hlc {
        let end = self.log(tablet).end();
        let ts = self.issue(tablet.leader.expect("only leaders append").server, above.max(end.ts));
        self.log(tablet).entries.push(end.follow(tablet.epoch, ts, payload));
        ts
    }

    fn draw_key(&mut self, tablet: &Tablet) -> u8 {
        self.pick((0..KEYS).filter(|key| tablet.range.contains(&[*key])).collect())
            .expect("every range has a key")
    }

    /// The schema of a table in the map of a leader, if that takes writes to it.
    pub fn writable(&self, tablet: &Tablet) -> Option<i64> {
        let table = self.servers[&tablet.leader?.server].map.table(tablet.table)?;
        (table.role().takes_user_writes() && table.mirror_state().is_none())
            .then(|| schema(&table.definitions))
    }

    pub fn write(&mut self, tablet: &Tablet, schema: i64) -> Hlc {
        let changes = vec![change((self.draw_key(tablet), Hlc::MIN, schema))];
        let record = WriteRecord { token: None, level: AckLevel::Copies(2), changes, results: Vec::new() };
        self.append(tablet, Hlc::MIN, Payload::Write(record))
    }

    /// Prepares a write, decides it at any server, or resolves it.
    pub fn transact(&mut self, tablet: &Tablet, leader: ServerId) {
        match (self.log(tablet).open_prepare(), self.writable(tablet)) {
            (None, Some(schema)) if self.log(tablet).prepare.is_none() => {
                let version = (self.draw_key(tablet), self.issue(leader, Hlc::MIN), schema);
                self.log(tablet).prepare = Some((version, None));
            }
            (None, _) => {}
            (Some((version, None)), _) => {
                let home = ServerId(1 + self.below(3) as u64);
                self.log(tablet).prepare = Some((version, Some(self.issue(home, version.1))));
            }
            (Some((version, Some(ts))), _) => {
                let (token, changes) = (Token { issued_ms: 0, client: 0, seq: 0 }, vec![change(version)]);
                let resolve = Record::Resolve { prepare: version.1, token, committed: Some(ts), changes };
                self.append(tablet, ts, Payload::Transaction(resolve));
            }
        }
    }

    /// A leader of a standby gets versions of the batch that ends at `ts`.
    pub fn deliver(&mut self, tablet: &Tablet, (ts, versions): (Hlc, Vec<Version>)) {
        let mirror = self.state.table(tablet.table).unwrap().definitions.mirror();
        if mirror.is_some_and(|it| it.takes_rounds(self.published(mirror), ts)) {
            let own = versions.into_iter().filter(|it| tablet.range.contains(&[it.0]));
            let (changes, stamps) = own.map(|it| (change(it), it.1)).unzip();
            self.append(tablet, ts, Payload::Apply(Replayed { complete: ts, changes, stamps }));
        }
    }

    pub fn replicate(&mut self, tablet: &Tablet, line: Option<&mut Line>) {
        let acknowledged = self.log(tablet).replicate();
        if let Some(line) = line {
            line.writes.extend(acknowledged.into_iter().map(|version| (tablet.table, version, Hlc::MAX)));
        }
    }

    pub fn depose(&mut self, tablet: &Tablet) {
        self.propose(Command::Recover { tablets: vec![(tablet.id, tablet.epoch)] });
        let tail = self.log(tablet).tail().len();
        let (kept, log) = (self.below(tail + 1), self.log(tablet));
        log.entries.truncate(log.safe + kept);
    }

    /// Any copy becomes the leader. It has the present map by then.
    pub fn appoint(&mut self, tablet: &Tablet) {
        if !tablet.recovering {
            self.depose(tablet);
        }
        let replica = &tablet.replicas[self.below(3)];
        let appointment = Appointment {
            tablet: tablet.id,
            epoch: self.state.tablet(tablet.id).unwrap().epoch,
            replica: replica.id,
            incarnation: self.state.server(replica.server).unwrap().incarnation,
            ts: Hlc::new(self.time_ms(), 0),
            degraded: false,
            follows: Pos::ZERO,
            has_all: true,
        };
        self.propose(Command::Appoint { appointments: vec![appointment] });
        self.hear(replica.server);
        self.issue(replica.server, self.state.leader_floor());
    }

    /// An unclean recovery loses all versions of a key, and the prepare.
    pub fn lose(&mut self, tablet: &Tablet, line: Option<&mut Line>) {
        let asked = UncleanRecovery { tablet: tablet.id, epoch: tablet.epoch, keeps: tablet.in_sync.clone() };
        self.propose(Command::RecoverUnclean { tablets: vec![asked], time_ms: self.time_ms() });
        let (key, log) = (self.draw_key(tablet), self.log(tablet));
        log.purge();
        log.base.retain(|version| version.0 != key);
        log.prepare = None;
        let (Some(timeline), Some(line)) = (&self.state.archive().timeline, line) else { return };
        line.excused.insert(timeline.since);
        for (_, _, until) in line.writes.iter_mut().filter(|it| it.0 == tablet.table && it.1.0 == key) {
            *until = timeline.since.min(*until);
        }
    }

    pub fn split(&mut self, tablet: &Tablet) {
        let (key, time_ms, log) = (self.draw_key(tablet), self.time_ms(), self.log(tablet));
        if key == 0 || !log.tail().is_empty() || log.prepare.is_some() {
            return;
        }
        let (stored, seal, floor) = (log.stored(), log.end(), log.floor);
        let wish = Wish::Split { tablet: tablet.id, at: vec![Bytes::from(vec![key])] };
        let started = self.propose(Command::StartJob { wish, origin: Origin::Operator, time_ms });
        let (Some(Reply::Job(job)), Some(leader)) = (started, tablet.leader) else { return };
        let ready = tablet.replicas.iter().map(|replica| (replica.id, replica.generation)).collect();
        let commits = vec![SuccessionCommit {
            tablet: tablet.id,
            attempt: job.attempt,
            epoch: tablet.epoch,
            seal,
            ready,
        }];
        self.propose(Command::CommitSuccession {
            proposer: (leader.server, leader.incarnation),
            commits,
            time_ms,
        });
        for id in self.state.successors(tablet.id).expect("the split is committed") {
            let range = &self.state.tablet(id).unwrap().range;
            let base = stored.iter().filter(|it| range.contains(&[it.0])).copied().collect();
            self.logs.insert(id, Log { base, start: seal, floor, ..Log::default() });
        }
    }

    /// Raises the floor as far as the map allows. The leader's own map counts if it has the table and a hold.
    pub fn collect_garbage(&mut self, tablet: &Tablet, leader: ServerId) {
        let Server { skew_ms, map, .. } = &self.servers[&leader];
        let has_hold = map.archive().timeline.as_ref().is_some_and(|it| it.held.is_some());
        let map = if has_hold && map.table(tablet.table).is_some() { &**map } else { &self.state };
        let clock = Hlc::new(self.now_ms + skew_ms, 0);
        let has_history = map.table(tablet.table).unwrap().role().has_history();
        let holds = map.backup_holds(clock.ms()).into_iter();
        let held =
            holds.filter(|it| it.tables.as_ref().map_or(has_history, |ids| ids.contains(&tablet.table)));
        let mirror = self.state.table(tablet.table).unwrap().definitions.mirror();
        let now_ms = retention_now(mirror, self.published(mirror), clock).ms();
        let floor = held.map(|hold| hold.ts).fold(Hlc::new(now_ms.saturating_sub(RETENTION_MS), 0), Hlc::min);
        if self.log(tablet).tail().is_empty() {
            self.log(tablet).collect_garbage(floor);
        }
    }
}
