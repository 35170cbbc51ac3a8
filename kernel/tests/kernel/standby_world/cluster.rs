//! A cluster: the real metadata, three servers with skewed clocks and old maps, and the events of their tablets.

use super::log::{Log, change, rows};
use super::masters::Export;
use super::target::{Line, Moment, schema};
use bytes::Bytes;
use ebla_kernel::entry::{Payload, WriteRecord};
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
}

pub struct Cluster {
    random: SplitMix64,
    pub now_ms: u64,
    pub state: State,
    pub master_skew_ms: u64,
    /// The open round in the memory of the leading master.
    pub export: Option<Export>,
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
            servers: BTreeMap::new(),
            logs: BTreeMap::new(),
            line: String::new(),
        };
        cluster.propose(Command::InitCluster { cluster_id: id, masters: BTreeMap::new() });
        cluster.propose(Command::Finalize { version: ClusterVersion::FIFTH });
        for number in 1..=3 {
            cluster.propose(Command::RegisterServer(RegisterServer::first(number, &format!("a:{number}"))));
            let skew_ms = cluster.below(SKEW_MS) as u64;
            cluster.servers.insert(ServerId(number), Server { skew_ms, clock: Hlc::MIN, map: Rc::default() });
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

    /// What clients read at `ts`. Damaged tables are closed.
    pub fn read(&self, ts: Hlc) -> Moment {
        let rows =
            |id: TableId| self.state.tablets_of(id).flat_map(move |it| rows(&self.logs[&it.id].stored(), ts));
        let open = self.user_tables().filter(|table| !table.is_damaged());
        open.map(|it| (it.name.clone(), (schema(&it.definitions), rows(it.id).collect()))).collect()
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
        if self.servers[&id].map.version() != self.state.version() {
            self.server(id).map = Rc::new(self.state.clone());
        }
        let (defined, server) = (self.state.defined_at(), self.server(id));
        server.clock = server.clock.max(defined);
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

    /// Raises the floor as far as the present map allows.
    pub fn collect_garbage(&mut self, tablet: &Tablet, leader: ServerId) {
        let now_ms = self.now_ms + self.servers[&leader].skew_ms;
        let has_history = self.state.table(tablet.table).unwrap().role().has_history();
        let holds = self.state.backup_holds(now_ms).into_iter();
        let held =
            holds.filter(|it| it.tables.as_ref().map_or(has_history, |ids| ids.contains(&tablet.table)));
        let applied = self.state.archive().standby.as_ref().map(|standby| standby.applied);
        let floor =
            held.map(|hold| hold.ts).chain(applied).fold(Hlc::new(now_ms - RETENTION_MS, 0), Hlc::min);
        if self.log(tablet).tail().is_empty() {
            self.log(tablet).collect_garbage(floor);
        }
    }
}
