//! The masters are the real metadata core. Each step takes a millisecond, and takes effect after it.

use ebla_kernel::definition::{Definition, LEASE, REPLACES, TABLE};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{JobId, ServerId, TableId};
use ebla_kernel::meta::{
    Alteration, BackupWish, ClusterId, ClusterVersion, Command, JobEnd, NewTablet, Origin, RegisterServer,
    Reply, State, Table, TableChange, TableEdit, TableSpec, Wish, WrappedKey, apply, draft_name,
};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::splitmix::SplitMix64;
use std::collections::BTreeMap;

const NAMES: [&str; 3] = ["a", "b", "c"];
const STEPS: u64 = 150;
const RETENTION_MS: u64 = 30;

/// What users were told of a table.
struct Promised {
    key: Vec<u8>,
    split_load: u64,
}

pub struct World {
    random: SplitMix64,
    now_ms: u64,
    masters: State,
    /// By oid.
    promised: BTreeMap<TableId, Promised>,
    /// The storage of each name, for each millisecond so far.
    history: Vec<[Option<TableId>; NAMES.len()]>,
    /// Storage that was dropped for its retention, and when.
    dropped: BTreeMap<TableId, u64>,
    /// The leased table and its draft.
    rewrite: Option<(Table, TableId)>,
    rewrites: u64,
    /// The running backup, its timestamp, and its table at that time.
    backup: Option<(JobId, Hlc, Table)>,
    /// The name with which a watch was opened, and its storage.
    stream: Option<(&'static str, TableId)>,
}

fn edit(table: TableId, name: Option<&str>) -> TableEdit {
    TableEdit { table, name: name.map(str::to_owned), definitions: Vec::new() }
}

fn lease() -> Definition {
    Definition::new(TABLE, LEASE, "worker")
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            random: SplitMix64(seed),
            now_ms: 0,
            masters: State::default(),
            promised: BTreeMap::new(),
            history: Vec::new(),
            dropped: BTreeMap::new(),
            rewrite: None,
            rewrites: 0,
            backup: None,
            stream: None,
        };
        world.propose(Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() });
        world.propose(Command::Finalize { version: ClusterVersion::FIFTH });
        world.propose(Command::RegisterServer(RegisterServer::first(1, "a:1")));
        world
    }

    /// Gives the number of rewrites, or the rule that is broken.
    pub fn run(mut self) -> Result<u64, String> {
        while self.now_ms < STEPS {
            self.history.push(NAMES.map(|name| self.masters.table_named(name).map(|table| table.id)));
            let name = self.draw_name();
            match self.masters.table_named(name).cloned() {
                Some(table) => self.use_table(name, &table)?,
                None => self.use_free_name(name),
            }
            if let Some(table) = self.masters.next_purge(self.now_ms, |_| false) {
                self.edit_tables(vec![edit(table, None)]);
            }
            self.check_tables()?;
            self.check_reads()?;
            self.now_ms += 1;
        }
        Ok(self.rewrites)
    }

    fn draw_name(&mut self) -> &'static str {
        NAMES[self.random.draw() as usize % NAMES.len()]
    }

    fn propose(&mut self, command: Command) -> Reply {
        let index = self.masters.applied() + 1;
        apply(&mut self.masters, index, command).0
    }

    /// As the masters do, it waits for leases.
    fn edit_tables(&mut self, edits: Vec<TableEdit>) -> bool {
        !edits.iter().any(|edit| edit.must_wait(&self.masters))
            && self.propose(Command::EditTables { edits, time_ms: self.now_ms }) == Reply::Done
    }

    /// An encrypted table, whose key tells its time.
    fn create(&mut self, name: String, spec: TableSpec, first: Option<Definition>) -> (TableId, Vec<u8>) {
        let (time_ms, key) = (self.now_ms, self.now_ms.to_be_bytes().to_vec());
        let reply = self.propose(Command::CreateDefinedTable {
            name,
            spec: Box::new(spec),
            shape: Shape::Rows,
            tablets: vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }],
            time_ms,
            key: Some(WrappedKey {
                number: 1,
                master: "m".to_owned(),
                bytes: key.clone(),
                created_ms: time_ms,
            }),
            definitions: first.into_iter().collect(),
        });
        let Reply::Created(table, _) = reply else { panic!("{reply:?}") };
        (table.id, key)
    }

    fn use_free_name(&mut self, name: &str) {
        let former = self.draw_name();
        match (self.random.draw() % 3, self.masters.dropped_table(former), self.masters.table_named(former)) {
            (0, Some(table), _) | (1, _, Some(table)) => {
                let id = table.id;
                if self.edit_tables(vec![edit(id, Some(name))]) {
                    self.dropped.remove(&id);
                }
            }
            _ => {
                let spec = TableSpec { retention_ms: RETENTION_MS, ..TableSpec::default() };
                let split_load = spec.split_load;
                let (id, key) = self.create(name.to_owned(), spec, None);
                self.promised.insert(id, Promised { key, split_load });
            }
        }
    }

    fn use_table(&mut self, name: &'static str, table: &Table) -> Result<(), String> {
        let time_ms = self.now_ms;
        match self.random.draw() % 12 {
            0..3 => self.step_rewrite(table),
            3 | 4 => self.step_backup(table),
            5 => self.stream = Some((name, table.id)),
            6 => return self.write(name, table.id),
            7 => {
                let other = self.draw_name();
                if let Some(id) = self.masters.table_named(other).map(|it| it.id) {
                    self.edit_tables(vec![edit(table.id, Some(other)), edit(id, Some(name))]);
                }
            }
            8 if self.edit_tables(vec![edit(table.id, None)]) => _ = self.dropped.insert(table.id, time_ms),
            9 if !table.is_being_altered() => {
                _ = self.propose(Command::DropTable { table: table.id, time_ms })
            }
            10 | 11 if !table.is_being_altered() => {
                let split_load = 1_000 + time_ms;
                let alteration =
                    Alteration::Settings(TableChange { split_load: Some(split_load), ..Default::default() });
                let reply = self.propose(Command::AlterTable { table: table.id, alteration, time_ms });
                assert!(matches!(reply, Reply::Changed(_)), "{reply:?}");
                self.promised.entry(table.oid()).and_modify(|it| it.split_load = split_load);
            }
            _ => {}
        }
        Ok(())
    }

    /// Takes the lease and copies the settings, or else publishes that copy.
    fn step_rewrite(&mut self, table: &Table) {
        if let Some((old, draft)) = self.rewrite.take() {
            let release = TableEdit { definitions: vec![(lease(), true)], ..edit(old.id, None) };
            self.rewrites += u64::from(self.edit_tables(vec![release, edit(draft, Some(&old.name))]));
            return;
        }
        self.propose(Command::Define { table: table.id, definition: lease(), removes: false });
        let replaces = Definition::new(TABLE, REPLACES, table.id.0.to_be_bytes().to_vec());
        let (draft, _) =
            self.create(draft_name(&table.name, self.now_ms), table.spec.clone(), Some(replaces));
        self.rewrite = Some((table.clone(), draft));
    }

    fn step_backup(&mut self, table: &Table) {
        let (time_ms, at) = (self.now_ms, Hlc::new(self.now_ms, 0));
        if let Some((job, ..)) = self.backup.take() {
            let end = JobEnd::Failed { error: String::new() };
            self.propose(Command::EndJob { job, attempt: None, end, time_ms });
            return;
        }
        let wish = Wish::Backup(Box::new(BackupWish {
            backup: format!("b{time_ms}"),
            url: "file:///b".to_owned(),
            tables: vec![(table.id, Hlc::MIN)],
            parent: None,
            at: Some(at),
            safe: at,
            rate_bytes: 0,
            key_id: String::new(),
            by: String::new(),
            scheduled: false,
        }));
        let reply = self.propose(Command::StartJob { wish, origin: Origin::Operator, time_ms });
        let Reply::Job(job) = reply else { panic!("{reply:?}") };
        self.backup = Some((job.id, at, table.clone()));
    }

    /// A client writes a row, and the stream of that storage checks its name before the delivery.
    fn write(&mut self, name: &str, storage: TableId) -> Result<(), String> {
        let Some((opened, _)) = self.stream.filter(|(_, id)| *id == storage) else { return Ok(()) };
        if !storage.is_still_named(self.masters.table_named(opened).map(|table| table.id)) {
            self.stream = None;
        } else if opened != name {
            return Err(format!("n4: a watch of {opened} delivers a row of {name}"));
        }
        Ok(())
    }

    fn check_tables(&self) -> Result<(), String> {
        let is_kept = |(_, time_ms): &(&TableId, &u64)| self.now_ms < **time_ms + RETENTION_MS;
        if let Some((id, _)) =
            self.dropped.iter().filter(is_kept).find(|(id, _)| self.masters.table(**id).is_none())
        {
            return Err(format!("n2: table {id} cannot return"));
        }
        if let Some((_, at, then)) = &self.backup {
            let found =
                self.masters.table(then.id).and_then(|it| self.masters.revisions().undo(it.clone(), *at));
            if found.is_none_or(|found| found.name != then.name || found.spec != then.spec) {
                return Err(format!("n2: the backup at {at:?} has lost table {}", then.name));
            }
        }
        for table in NAMES.into_iter().filter_map(|name| self.masters.table_named(name)) {
            let promised = &self.promised[&table.oid()];
            if self.masters.keyring().of(table.id).is_none_or(|keys| keys[0].bytes != promised.key) {
                return Err(format!("n1: table {} has another key", table.name));
            }
            if table.spec.split_load != promised.split_load {
                return Err(format!("n5: table {} has lost a change of its settings", table.name));
            }
        }
        Ok(())
    }

    /// Reads each name at each timestamp so far.
    fn check_reads(&self) -> Result<(), String> {
        for (index, name) in NAMES.into_iter().enumerate() {
            let Some(table) = self.masters.table_named(name) else { continue };
            for (ms, names) in (0..).zip(&self.history) {
                let is_served =
                    table.definitions.is_named_at(Hlc::new(ms, 0), || Hlc::new(self.now_ms + 1, 0));
                if is_served && names[index].is_some_and(|then| then != table.id) {
                    return Err(format!("n3: a read of {name} at {ms} ms gets storage {}", table.id));
                }
            }
        }
        Ok(())
    }
}
