//! The life of a table's storage, command by command.

use super::*;
use crate::ddl::Outcome;
use crate::definition::PROTECTED;
use crate::ids::{DdlId, ServerId};
use crate::meta::{
    BackupWish, ClusterId, Command, Duty, JobEnd, KeyChange, NewTablet, Origin, RegisterServer, Reply,
    TableEdit, TableSpec, Wish, WrappedKey, apply, decode_snapshot, draft_name, encode_snapshot,
};
use crate::range::KeyRange;

struct Cluster(State);

impl Cluster {
    fn of(version: ClusterVersion) -> Self {
        let mut cluster = Self(State::default());
        cluster.run(Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() });
        cluster.run(Command::Finalize { version });
        cluster.run(Command::RegisterServer(RegisterServer::first(1, "a:1")));
        cluster
    }

    fn run(&mut self, command: Command) -> Reply {
        let index = self.0.applied + 1;
        let reply = apply(&mut self.0, index, command).0;
        assert_eq!(decode_snapshot(&encode_snapshot(&self.0)).as_ref(), Ok(&self.0));
        reply
    }

    /// An encrypted table, whose key tells its time.
    fn create(&mut self, name: &str, time_ms: u64, first: Option<Definition>) -> TableId {
        let reply = self.run(Command::CreateDefinedTable {
            name: name.to_owned(),
            spec: Box::new(TableSpec { replicas: 1, min_in_sync: 1, ..TableSpec::default() }),
            shape: Shape::Rows,
            tablets: vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }],
            time_ms,
            key: Some(WrappedKey { number: 1, master: "m".to_owned(), bytes: vec![7], created_ms: time_ms }),
            definitions: first.into_iter().collect(),
        });
        let Reply::Created(table, _) = reply else { panic!("{reply:?}") };
        table.id
    }

    fn edit(&mut self, edits: &[(TableId, Option<&str>)], time_ms: u64) -> Reply {
        let edit = |(table, name): &(_, Option<&str>)| TableEdit {
            table: *table,
            name: name.map(str::to_owned),
            definitions: Vec::new(),
        };
        self.run(Command::EditTables { edits: edits.iter().map(edit).collect(), time_ms })
    }

    fn rewrite(&mut self, old: TableId, time_ms: u64) -> TableId {
        let replaces = Definition::new(TABLE, REPLACES, old.0.to_be_bytes().to_vec());
        let new = self.create(&draft_name("t", time_ms), time_ms - 1, Some(replaces));
        assert_eq!(self.edit(&[(new, Some("t")), (old, None)], time_ms), Reply::Done);
        new
    }

    fn tables_at(&self, ms: u64) -> Vec<(u32, &str)> {
        self.0.tables().filter_map(|it| Some((it.id.0, self.0.name_at(it, Hlc::new(ms, 0))?))).collect()
    }

    fn named_ms(&self, id: TableId) -> u64 {
        self.0.tables[&id].definitions.named_at().ms()
    }
}

#[test]
fn each_moment_has_one_storage_of_a_table_or_none() {
    let mut cluster = Cluster::of(ClusterVersion::FIFTH);
    let first = cluster.create("t", 10, None);
    let second = cluster.rewrite(first, 20);
    cluster.edit(&[(second, Some("u"))], 30);
    cluster.edit(&[(second, None)], 40);
    assert_eq!(cluster.0.dropped_table("u").map(Table::oid), Some(first));
    assert_eq!(cluster.0.dropped_table("t"), None);
    cluster.edit(&[(second, Some("v"))], 50);
    let seen = [10, 20, 21, 31, 41, 51].map(|ms| cluster.tables_at(ms));
    assert_eq!(seen, [vec![], vec![(1, "t")], vec![(2, "t")], vec![(2, "u")], vec![], vec![(2, "v")]]);
    assert!(matches!(cluster.edit(&[(first, Some("t"))], 60), Reply::Rejected(Rejection::TableExists(_))));
}

#[test]
fn a_name_is_dated_when_other_storage_takes_it() {
    let mut cluster = Cluster::of(ClusterVersion::FIFTH);
    let (a, b) = (cluster.create("a", 10, None), cluster.create("b", 10, None));
    cluster.edit(&[(a, None)], 20);
    cluster.edit(&[(a, Some("a"))], 30);
    assert_eq!([a, b].map(|id| cluster.named_ms(id)), [0, 0]);
    cluster.edit(&[(a, Some("b")), (b, Some("a"))], 40);
    assert_eq!([a, b].map(|id| cluster.named_ms(id)), [41, 41]);
    cluster.run(Command::DropTable { table: b, time_ms: 50 });
    let again = cluster.create("a", 60, None);
    assert_eq!((cluster.0.table(b), cluster.named_ms(again)), (None, 51));
}

#[test]
fn all_storage_of_a_table_shares_its_keys_and_its_protection() {
    let mut cluster = Cluster::of(ClusterVersion::FIFTH);
    let (first, other) = (cluster.create("t", 10, None), cluster.create("other", 10, None));
    let second = cluster.rewrite(first, 20);
    assert_eq!(cluster.0.keys.of(second), cluster.0.keys.of(first));
    assert_eq!(Vec::from_iter(cluster.0.keys_by_oid().into_keys()), [first, other]);
    let destroy = Command::ChangeKeys { table: first, change: KeyChange::Destroy };
    let protection = Definition::new(TABLE, PROTECTED, "");
    cluster.run(Command::Define { table: second, definition: protection.clone(), removes: false });
    let definition = Definition { version: cluster.0.applied, ..protection };
    assert_eq!(cluster.run(destroy.clone()), Reply::Rejected(Rejection::TableProtected("t".to_owned())));
    cluster.run(Command::Define { table: second, definition, removes: true });
    cluster.run(destroy);
    assert_eq!([first, second, other].map(|id| cluster.0.keys.of(id).unwrap().len()), [0, 0, 1]);
}

#[test]
fn a_purge_waits_for_the_retention_and_for_the_running_backup() {
    let mut cluster = Cluster::of(ClusterVersion::FIFTH);
    let (kept, held) = (cluster.create("kept", 10, None), cluster.create("held", 10, None));
    let wish = BackupWish {
        backup: "b".to_owned(),
        url: "file:///b".to_owned(),
        tables: vec![(held, Hlc::MIN)],
        parent: None,
        at: Some(Hlc::new(15, 0)),
        safe: Hlc::new(15, 0),
        rate_bytes: 0,
        key_id: String::new(),
        by: String::new(),
        scheduled: false,
    };
    let start =
        Command::StartJob { wish: Wish::Backup(Box::new(wish)), origin: Origin::Operator, time_ms: 16 };
    let Reply::Job(job) = cluster.run(start) else { panic!("no job") };
    cluster.run(Command::DropTable { table: held, time_ms: 20 });
    cluster.edit(&[(kept, None)], 30);
    cluster.edit(&[(held, None)], 31);
    let next = |cluster: &Cluster, now_ms| cluster.0.next_purge(now_ms, |_| false);
    assert_eq!([29, 30].map(|ms| next(&cluster, RETENTION_MS_DEFAULT + ms)), [None, Some(kept)]);
    assert_eq!(cluster.0.next_purge(40, |_| true), None, "a full disk ends no chance to undrop");
    let end = JobEnd::Failed { error: String::new() };
    cluster.run(Command::EndJob { job: job.id, attempt: None, end, time_ms: 50 });
    assert_eq!((next(&cluster, 50), cluster.0.table_dropped_ms), (Some(held), 0));
    cluster.edit(&[(held, None)], 60);
    assert_eq!((cluster.0.table(held), cluster.0.table_dropped_ms), (None, 20));
}

#[test]
fn a_dropped_table_is_the_last_to_be_purged_early() {
    let mut cluster = Cluster::of(ClusterVersion::SIXTH);
    let (dropped, replaced) = (cluster.create("a", 10, None), cluster.create("b", 10, None));
    cluster.edit(&[(dropped, None)], 20);
    let live = cluster.rewrite(replaced, 30);
    assert_eq!(cluster.0.next_purge(40, |_| true), Some(replaced));
    cluster.edit(&[(live, None)], 40);
    cluster.run(Command::SetDuty { server: ServerId(1), duty: Duty::Leaves });
    assert_eq!(cluster.0.next_purge(50, |_| false), Some(replaced));
    cluster.edit(&[(replaced, None)], 50);
    assert_eq!(cluster.0.next_purge(60, |_| false), None);
}

#[test]
fn every_kind_of_table_is_kept_from_version_6_on() {
    let hour = RETENTION_MS_DEFAULT;
    for (version, wanted) in [(ClusterVersion::FIFTH, [0, 5]), (ClusterVersion::SIXTH, [5, hour])] {
        let mut cluster = Cluster::of(version);
        let id = cluster.create("t", 10, None);
        let kept =
            [(TableKind::Memory, Shape::Rows), (TableKind::Durable, Shape::Dialect)].map(|(kind, shape)| {
                let mut table = cluster.0.tables[&id].clone();
                (table.spec.kind, table.spec.shape, table.spec.retention_ms) = (kind, shape, 5);
                cluster.0.retirement_at(&table, 0, false).until_ms
            });
        assert_eq!(kept, wanted);
    }
}

#[test]
fn a_cluster_of_version_4_keeps_nothing() {
    let mut cluster = Cluster::of(ClusterVersion::FOURTH);
    let first = cluster.create("t", 10, None);
    let second = cluster.rewrite(first, 20);
    assert_eq!(
        (cluster.0.table(first), cluster.0.tables[&second].oid(), cluster.named_ms(second)),
        (None, second, 0)
    );
}

#[test]
fn a_mark_keeps_its_table_and_both_of_its_names() {
    let mut cluster = Cluster::of(ClusterVersion::FIFTH);
    let (table, other) = (cluster.create("a", 10, None), cluster.create("other", 10, None));
    let (commit, stale) =
        (DdlCommit { id: DdlId(1), opened: None }, Reply::Rejected(Rejection::StaleDefinition));
    let prepare = |commit, table| {
        let edits = vec![TableEdit { table, name: Some("b".to_owned()), definitions: Vec::new() }];
        Command::PrepareTables { commit, edits, time_ms: 20 }
    };
    assert_eq!([(); 2].map(|()| cluster.run(prepare(commit, table))), [Reply::Done, Reply::Done]);
    for command in [
        prepare(DdlCommit { id: DdlId(2), ..commit }, table),
        prepare(DdlCommit { opened: Some(Hlc(1)), ..commit }, other),
        Command::DropTable { table, time_ms: 21 },
        Command::Define { table, definition: Definition::new(TABLE, PROTECTED, ""), removes: false },
    ] {
        assert_eq!(cluster.run(command), stale);
    }
    assert_eq!(cluster.edit(&[(table, None)], 21), stale);
    for name in ["a", "b"] {
        assert!(matches!(
            cluster.edit(&[(other, Some(name))], 21),
            Reply::Rejected(Rejection::TableExists(_))
        ));
    }
    let resolve =
        Command::ResolveTables { commit, outcome: Outcome::Committed(Hlc::new(30, 0)), time_ms: 22 };
    assert_eq!([(); 2].map(|()| cluster.run(resolve.clone())), [Reply::Done, stale]);
    assert_eq!([30, 31].map(|ms| cluster.tables_at(ms)[0].1), ["a", "b"]);
}

#[test]
fn the_decision_rows_stay_while_marks_need_them() {
    let mut cluster = Cluster::of(ClusterVersion::FIFTH);
    let (table, rows) = (cluster.create("t", 10, None), cluster.create(REDO_TABLES[0], 10, None));
    let commit = DdlCommit { id: DdlId(1), opened: Some(Hlc(1)) };
    let edits = vec![TableEdit { table, name: None, definitions: Vec::new() }];
    cluster.run(Command::PrepareTables { commit, edits, time_ms: 20 });
    let drop = Command::DropTable { table: rows, time_ms: 21 };
    for refused in [cluster.run(drop.clone()), cluster.edit(&[(rows, Some("u"))], 21)] {
        assert!(matches!(refused, Reply::Rejected(Rejection::BadDefinition(_))), "{refused:?}");
    }
    cluster.run(Command::ResolveTables { commit, outcome: Outcome::Aborted, time_ms: 22 });
    assert!(matches!(cluster.run(drop), Reply::Dropped(_)));
}

#[test]
fn a_table_remembers_its_names_through_rewrites() {
    let mut cluster = Cluster::of(ClusterVersion::SIXTH);
    let first = cluster.create("t", 10, None);
    cluster.edit(&[(first, Some("old"))], 20);
    let successor = cluster.create("t", 30, None);
    let rewritten = cluster.rewrite(successor, 40);
    let names = |id| {
        let history = cluster.0.tables[&id].name_history().unwrap();
        [20, 21, 31, 41].map(|ms| history.name_before(ms).unwrap_or("-").to_owned())
    };
    assert_eq!(names(first), ["t", "old", "old", "old"]);
    assert_eq!(names(rewritten), ["-", "-", "t", "t"]);
    cluster.edit(&[(first, None)], 50);
    let interim = cluster.create("old", 60, None);
    cluster.edit(&[(interim, None), (first, Some("old"))], 70);
    let history = cluster.0.tables[&first].name_history().unwrap();
    assert_eq!([50, 65, 71].map(|ms| history.name_before(ms)), [Some("old"), Some(""), Some("old")]);
}

impl Cluster {
    /// A database with one schema and one table, which are dropped at once.
    fn dropped_shop(&mut self, time_ms: u64) -> [TableId; 3] {
        let ids = ["shop:", "shop:s:", "shop:s:t"].map(|name| self.create(name, time_ms, None));
        assert_eq!(self.edit(&ids.map(|id| (id, None)), time_ms + 1), Reply::Done);
        ids
    }

    /// Whether each of the rights to the schema, to the database and to the cluster reaches a table.
    fn reached_by(&self, id: TableId) -> [bool; 3] {
        ["shop:s:", "shop:", ""].map(|place| {
            let rights = crate::access::Rights::new(&[format!("read,operate {place}").parse().unwrap()]);
            let rows = crate::access::Object::Table(self.0.name_of_table(id), crate::access::Keys::All);
            rights.allow(crate::access::Action::Read, rows)
        })
    }
}

#[test]
fn the_next_owner_of_a_name_has_no_right_to_dropped_tables() {
    let mut cluster = Cluster::of(ClusterVersion::SIXTH);
    let [database, _, table] = cluster.dropped_shop(10);
    assert_eq!(cluster.reached_by(table), [true; 3]);
    let [.., later] = cluster.dropped_shop(20);
    assert_eq!([table, later].map(|id| cluster.reached_by(id)), [[false, false, true], [true; 3]]);
    cluster.edit(&[(database, Some("shop:"))], 30);
    assert_eq!([table, later].map(|id| cluster.reached_by(id)), [[true; 3], [false, false, true]]);
    cluster.create("shop:s:", 40, None);
    assert_eq!(cluster.reached_by(table), [false, true, true]);
}

#[test]
fn an_upgrade_supersedes_by_the_times_of_drops() {
    let mut cluster = Cluster::of(ClusterVersion::FIFTH);
    let [.., table] = cluster.dropped_shop(10);
    cluster.create("shop:", 20, None);
    cluster.run(Command::Finalize { version: ClusterVersion::SIXTH });
    assert_eq!(cluster.reached_by(table), [false, false, true]);
}

#[test]
fn a_tenant_that_fills_the_metadata_loses_its_own_dropped_tables() {
    let mut cluster = Cluster::of(ClusterVersion::SIXTH);
    let [.., table] = cluster.dropped_shop(10);
    assert_eq!(cluster.0.next_purge(u64::MAX, |_| false), Some(table), "its namespaces wait for it");
    cluster.create("greedy:", 20, None);
    cluster.create("greedy:s:", 20, None);
    let large = cluster.create("greedy:s:t", 20, None);
    cluster.edit(&[(large, None)], 30);
    assert_eq!(cluster.0.next_purge(40, |_| false), None);
    let filler = Definition::new("filler", "f", vec![0; crate::limits::DEFINITIONS_BYTES_MAX / 4 * 3]);
    cluster.0.tables.get_mut(&large).unwrap().definitions.set(filler);
    assert_eq!(cluster.0.next_purge(40, |_| false), Some(large));
}
