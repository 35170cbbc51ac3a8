//! The masters are the real metadata core. The ordinary commit is one atomic step, which the simulator checks elsewhere.

use bytes::Bytes;
use ebla_kernel::ddl::{DdlCommit, Gate, Outcome, Secret, commit_floor};
use ebla_kernel::definition::{Definition, HOLD, TABLE};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{DdlId, ServerId, TableId};
use ebla_kernel::meta::{
    ClusterId, ClusterVersion, Command, NewTablet, RegisterServer, Reply, State, Table, TableEdit, TableSpec,
    apply, draft_name,
};
use ebla_kernel::op::{Action, Condition, Op};
use ebla_kernel::range::KeyRange;
use ebla_kernel::splitmix::SplitMix64;
use std::collections::BTreeMap;

const ID: DdlId = DdlId(7);
const SECRET: Secret = [7; 16];
const OLD: TableId = TableId(1);
const DRAFT: TableId = TableId(2);
const BEGIN_MS: u64 = 1_000;
const SKEW_MS: u64 = 20;
const STEPS: usize = 60;

/// The next step of the worker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Open,
    Prepare,
    Confirm { version: u64, marked_ms: u64 },
    Decide { version: u64 },
    Resolve(Outcome),
    Forget,
    Gone,
}

struct Clock {
    skew_ms: u64,
    last: Hlc,
}

impl Clock {
    fn issue(&mut self, now_ms: u64) -> Hlc {
        self.last = self.last.next().max(Hlc::new(now_ms + self.skew_ms, 0));
        self.last
    }
}

pub struct World {
    random: SplitMix64,
    now_ms: u64,
    masters: State,
    masters_skew_ms: u64,
    /// The map of the leader of `t`, and its clock.
    leader: (State, Clock),
    /// That of the leader of `log` and of the decision row.
    home: Clock,
    row: Option<(Hlc, Bytes)>,
    commit: DdlCommit,
    /// Whether a draft replaces `t`.
    rewrites: bool,
    worker: Step,
    /// What the masters' recovery has found, and has yet to propose.
    recovered: Option<Outcome>,
    written: Option<Hlc>,
    /// The last snapshot that has seen the old definitions.
    old_read: Hlc,
}

fn is_new(table: &Table) -> bool {
    table.definitions.get("schema", "new").is_some()
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut random = SplitMix64(seed);
        let mut clock = || Clock { skew_ms: random.draw() % SKEW_MS, last: Hlc::MIN };
        let (leader, home, masters_skew_ms) = ((State::default(), clock()), clock(), clock().skew_ms);
        let mut world = Self {
            random,
            now_ms: BEGIN_MS,
            masters: State::default(),
            masters_skew_ms,
            leader,
            home,
            row: None,
            commit: DdlCommit { id: ID, opened: None },
            rewrites: seed.is_multiple_of(2),
            worker: Step::Open,
            recovered: None,
            written: None,
            old_read: Hlc::MIN,
        };
        world.propose(Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() });
        world.propose(Command::Finalize { version: ClusterVersion::FIFTH });
        world.propose(Command::RegisterServer(RegisterServer::first(1, "a:1")));
        for name in ["t".to_owned(), draft_name("t", 1)] {
            let spec = TableSpec { replicas: 1, min_in_sync: 1, ..TableSpec::default() };
            let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
            world.propose(Command::create_table((name, 1), spec, tablets, None));
        }
        world.leader.0 = world.masters.clone();
        world
    }

    /// Gives whether the commit has succeeded, or the rule that is broken.
    pub fn run(mut self) -> Result<bool, String> {
        for _ in 0..STEPS {
            self.now_ms += self.random.draw() % 2;
            match self.random.draw() % 40 {
                0..10 => self.work()?,
                10..18 => self.leader.0 = self.masters.clone(),
                18..28 => self.read()?,
                28..33 => self.move_hold(),
                33..36 => self.recover()?,
                36..39 => self.sweep(),
                _ => self.worker = Step::Gone,
            }
        }
        while self.masters.marks().next().is_some() {
            self.recover()?;
        }
        self.check_end().map(|()| self.written.is_some())
    }

    fn propose(&mut self, command: Command) -> Reply {
        let index = self.masters.applied() + 1;
        apply(&mut self.masters, index, command).0
    }

    /// The definition that a worker sets to move the hold of `t`.
    fn hold(&self) -> Definition {
        let present = self.masters.table(OLD).and_then(|table| table.definitions.get(TABLE, HOLD));
        Definition { version: present.map_or(0, |it| it.version), ..Definition::new(TABLE, HOLD, "") }
    }

    fn move_hold(&mut self) {
        self.propose(Command::Define { table: OLD, definition: self.hold(), removes: false });
    }

    /// Runs an operation on the decision row. A failed one gives the version of the row.
    fn write_row(&mut self, Op { condition, action }: Op) -> Result<Hlc, Option<Hlc>> {
        let holds = match (condition, &self.row) {
            (None, _) | (Some(Condition::Absent), None) => true,
            (Some(Condition::TsIs(wanted)), Some((ts, _))) => wanted == *ts,
            (Some(Condition::ValueIs(wanted)), Some((_, value))) => wanted == *value,
            _ => false,
        };
        if !holds {
            return Err(self.row.as_ref().map(|(ts, _)| *ts));
        }
        let ts = self.home.issue(self.now_ms);
        self.row = if let Action::Set { value, .. } = action { Some((ts, value)) } else { None };
        Ok(ts)
    }

    fn work(&mut self) -> Result<(), String> {
        self.worker = match self.worker {
            Step::Open => {
                self.commit.opened = self.write_row(ID.open(SECRET)).ok();
                Step::Prepare
            }
            Step::Prepare => self.prepare(),
            Step::Confirm { version, marked_ms } if self.leader.0.version() >= version => {
                let floor = commit_floor(marked_ms, [self.leader.1.issue(self.now_ms)]);
                self.home.last = self.home.last.max(floor);
                Step::Decide { version }
            }
            Step::Decide { version } => {
                let is_admitted = self.gate().admits(Some(version));
                self.written = is_admitted.then(|| self.write_row(ID.decide(SECRET, version)).ok()).flatten();
                // The answer may be lost.
                let answer = self.written.filter(|_| !self.random.draw().is_multiple_of(4));
                Step::Resolve(answer.map_or(Outcome::Aborted, Outcome::Committed))
            }
            Step::Resolve(requested) => {
                let outcome = self.settle(requested);
                self.resolve(outcome)?;
                Step::Forget
            }
            Step::Forget => {
                _ = self.write_row(ID.forget());
                Step::Gone
            }
            waiting @ (Step::Confirm { .. } | Step::Gone) => waiting,
        };
        Ok(())
    }

    fn prepare(&mut self) -> Step {
        let (name, new) = (Some("t".to_owned()), (Definition::new("schema", "new", ""), false));
        let edits = match self.rewrites {
            true => vec![
                TableEdit { table: OLD, name: None, definitions: Vec::new() },
                TableEdit { table: DRAFT, name, definitions: vec![new] },
            ],
            false => vec![TableEdit { table: OLD, name, definitions: vec![new, (self.hold(), false)] }],
        };
        let marked_ms = self.now_ms + self.masters_skew_ms;
        let reply = self.propose(Command::PrepareTables { commit: self.commit, edits, time_ms: marked_ms });
        assert_eq!(reply, Reply::Done);
        Step::Confirm { version: self.masters.version(), marked_ms }
    }

    fn settle(&mut self, requested: Outcome) -> Outcome {
        match self.commit.row_to_ask(requested).map(|opened| self.write_row(ID.abort(opened))) {
            None => requested,
            Some(Err(Some(ts))) => Outcome::Committed(ts),
            Some(Ok(_) | Err(None)) => Outcome::Aborted,
        }
    }

    fn resolve(&mut self, outcome: Outcome) -> Result<(), String> {
        let (has_marks, time_ms) =
            (self.masters.marks().next().is_some(), self.now_ms + self.masters_skew_ms);
        match self.propose(Command::ResolveTables { commit: self.commit, outcome, time_ms }) {
            Reply::Rejected(why) if has_marks => Err(format!("n8: the resolve was refused: {why}")),
            _ => Ok(()),
        }
    }

    /// The deadline may pass at any time.
    fn recover(&mut self) -> Result<(), String> {
        match self.recovered.take() {
            Some(outcome) => self.resolve(outcome)?,
            None if self.masters.marks().next().is_some() => {
                self.recovered = Some(self.settle(Outcome::Aborted))
            }
            None => {}
        }
        Ok(())
    }

    fn sweep(&mut self) {
        if !self.masters.marks().any(|(_, mark)| mark.needs_row()) {
            _ = self.write_row(ID.forget());
        }
    }

    fn gate(&self) -> Gate {
        self.leader.0.table(OLD).map_or(Gate::Retired, |table| Gate::of(&table.definitions))
    }

    /// A call reaches the old storage by its id, as that of a coordinator with an old map does.
    fn read(&mut self) -> Result<(), String> {
        if !self.gate().admits(None) || self.leader.0.table(OLD).is_some_and(is_new) {
            return Ok(());
        }
        self.old_read = self.leader.1.issue(self.now_ms);
        match self.written {
            Some(ts) => Err(format!("n9: the old table is served after the commit at {ts:?}")),
            None => Ok(()),
        }
    }

    fn check_end(&self) -> Result<(), String> {
        if self.masters.table_named("t").is_some_and(is_new) != self.written.is_some() {
            return Err(format!("n11: the definitions disagree with the write at {:?}", self.written));
        }
        if self.written.is_some_and(|ts| ts <= self.old_read) {
            return Err(format!(
                "n10: the snapshot {:?} has the write and the old definitions",
                self.old_read
            ));
        }
        let moments = (BEGIN_MS..self.now_ms + 2 * SKEW_MS).map(|ms| Hlc::new(ms, 0)).chain(self.written);
        for ts in moments.filter(|ts| !self.masters.tables_in_ddl_gap(*ts).contains(&OLD)) {
            let stored = self.masters.tables().find(|table| self.masters.name_at(table, ts) == Some("t"));
            let table = stored.and_then(|table| self.masters.revisions().undo(table.clone(), ts));
            if table.map(|table| is_new(&table)) != Some(self.written.is_some_and(|written| written <= ts)) {
                return Err(format!(
                    "n10: a backup at {ts:?} has a part of the commit at {:?}",
                    self.written
                ));
            }
        }
        Ok(())
    }
}
