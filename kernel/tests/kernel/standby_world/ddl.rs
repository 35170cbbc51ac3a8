//! Changes of tables in a source. Each tells the oracle what the table is from its date on.

use super::cluster::{Cluster, new_table};
use super::target::{Line, Named, schema};
use ebla_kernel::ddl::{DdlCommit, Outcome};
use ebla_kernel::definition::Definition;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{DdlId, TableId};
use ebla_kernel::meta::{Alteration, Command, NewTable, Reply, Table, TableEdit, TableRole, draft_name};

const NAMES: [&str; 3] = ["a", "b", "c"];
const COMMIT: DdlCommit = DdlCommit { id: DdlId(7), opened: Some(Hlc(1)) };

fn next_schema(table: &Table) -> Definition {
    let version = table.definitions.get("schema", "s").map_or(0, |it| it.version);
    Definition {
        version,
        ..Definition::new("schema", "s", (schema(&table.definitions) + 1).to_be_bytes().to_vec())
    }
}

pub fn edit(table: TableId, name: Option<&str>) -> TableEdit {
    TableEdit { table, name: name.map(str::to_owned), definitions: Vec::new() }
}

pub fn create_table(name: String, time_ms: u64) -> Command {
    let NewTable { spec, tablets } = new_table();
    Command::create_table((name, time_ms), spec, tablets, None)
}

impl Cluster {
    /// A standby must refuse all of these, or it no longer equals its source.
    pub fn change_tables(&mut self, line: &mut Line) {
        let (name, time_ms) = (NAMES[self.below(NAMES.len())], self.time_ms());
        let edit_tables = |edits| Command::EditTables { edits, time_ms };
        let create = |name| create_table(name, time_ms);
        // The oracle of a timeline knows only the rows of its own drafts.
        let own_draft = draft_name(&self.line, 1);
        let draft = self.state.tables().find(|table| table.role() == TableRole::Draft).cloned();
        let other = self.user_tables().find(|table| table.name != name).cloned();
        let command = match (self.state.table_named(name).cloned(), self.below(8), draft, other) {
            (_, 0..4, Some(draft), _) if draft.name != own_draft => edit_tables(vec![edit(draft.id, None)]),
            (None, _, Some(draft), _) if draft.name == own_draft => {
                edit_tables(vec![edit(draft.id, Some(name))])
            }
            (None, 0..3, None, _) => create(own_draft),
            (None, ..) => create(name.to_owned()),
            (Some(table), 0, ..) => Command::DropTable { table: table.id, time_ms },
            (Some(table), 1, ..) => edit_tables(vec![edit(table.id, None)]),
            (Some(table), 2, _, Some(other)) => {
                edit_tables(vec![edit(table.id, Some(&other.name)), edit(other.id, Some(name))])
            }
            (Some(table), 3 | 4, ..) => {
                let edits = vec![TableEdit {
                    definitions: vec![(next_schema(&table), false)],
                    ..edit(table.id, Some(name))
                }];
                Command::PrepareTables { commit: COMMIT, edits, time_ms }
            }
            (Some(table), ..) => {
                let alteration = Alteration::Define { definition: next_schema(&table), removes: false };
                Command::AlterTable { table: table.id, alteration, time_ms }
            }
        };
        self.change_catalog(command, line);
    }

    pub fn change_catalog(&mut self, command: Command, line: &mut Line) {
        let before = self.catalog();
        if let Some(Reply::Created(_, tablets)) = self.propose(command) {
            self.appoint(&self.state.tablet(tablets[0]).unwrap().clone());
        }
        let (after, date) = (self.catalog(), Hlc::new(self.state.archive().dated_ms + 1, 0));
        line.changes.extend(before.iter().filter(|it| !after.contains(it)).map(|(id, _)| (date, *id, None)));
        line.changes
            .extend(after.into_iter().filter(|it| !before.contains(it)).map(|(id, it)| (date, id, Some(it))));
    }

    fn catalog(&self) -> Vec<(TableId, Named)> {
        self.user_tables().map(|it| (it.id, (it.name.clone(), schema(&it.definitions)))).collect()
    }

    /// Commits the write of a migration, or resolves its mark. For the oracle, the schema changes with the write.
    pub fn migrate(&mut self, line: &mut Line) -> Option<()> {
        let table = self.state.marks().next()?.0.clone();
        let next = Some((table.name.clone(), schema(&table.definitions) + 1));
        if let Some((ts, ..)) = line.changes.iter().find(|it| it.1 == table.id && it.2 == next) {
            let outcome = Outcome::Committed(*ts);
            return self
                .propose(Command::ResolveTables { commit: COMMIT, outcome, time_ms: self.time_ms() })
                .map(drop);
        }
        let tablet = self.state.tablet_at(table.id, &[])?.clone();
        self.hear(tablet.leader?.server);
        let ts = self.write(&tablet, schema(&table.definitions) + 1);
        self.replicate(&tablet, Some(line));
        line.changes.push((ts, table.id, next));
        Some(())
    }

    pub fn purge_table(&mut self) {
        if let Some(table) = self.state.next_purge(self.time_ms(), |_| false) {
            self.propose(Command::EditTables { edits: vec![edit(table, None)], time_ms: self.time_ms() });
        }
    }
}
