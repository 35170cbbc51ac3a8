//! What continuous backups and standbys add to every command: a date, and the refusal of changes on a standby.

use super::archive::SourceStep;
use super::backup::RestoreStep;
use super::command::Command;
use super::job::Wish;
use super::keys::KeyChange;
use super::revisions::Alteration;
use super::role::TableRole;
use super::state::State;
use crate::ddl::Outcome;
use crate::definition::{Definition, FEED, HOLD, SNAPSHOT, TABLE};
use crate::ids::TableId;
use crate::mutated;

/// Dates a command that changes tables after the open round (y5). Gives the date.
pub(super) fn date(state: &State, command: &mut Command) -> u64 {
    if state.archive.timeline.is_none() {
        return 0;
    }
    if let Command::ResolveTables { outcome: Outcome::Committed(ts), time_ms, .. } = command
        && !mutated!(archive DefinitionBelowWrite)
    {
        *time_ms = ts.ms().max(*time_ms);
    }
    if let Command::CreateTable { time_ms, .. }
    | Command::CreateEncryptedTable { time_ms, .. }
    | Command::CreateShapedTable { time_ms, .. }
    | Command::CreateDefinedTable { time_ms, .. }
    | Command::DropTable { time_ms, .. }
    | Command::AlterTable { time_ms, .. }
    | Command::EditTables { time_ms, .. }
    | Command::PrepareTables { time_ms, .. }
    | Command::ResolveTables { time_ms, .. }
    | Command::ChangeRestore { step: RestoreStep::Activate { time_ms }, .. } = command
    {
        *time_ms = state.date(*time_ms);
        return *time_ms;
    }
    state.date(0)
}

impl State {
    /// Whether the cluster is a standby, or is demoting.
    #[must_use]
    pub fn refuses_writes(&self) -> bool {
        self.archive.standby.is_some()
            || self.archive.timeline.as_ref().is_some_and(|it| it.demotion.is_some())
    }

    /// Whether a command would make the cluster differ from its source, or would back a standby up.
    pub(super) fn is_refused_as_standby(&self, command: &Command) -> bool {
        self.refuses_writes() && self.changes_user_data(command)
    }

    fn changes_user_data(&self, command: &Command) -> bool {
        let is_served = |id: &TableId| self.table(*id).is_some_and(|table| table.role() == TableRole::User);
        match command {
            Command::CreateTable { name, .. }
            | Command::CreateEncryptedTable { name, .. }
            | Command::CreateShapedTable { name, .. }
            | Command::CreateDefinedTable { name, .. } => TableRole::of(name) != TableRole::System,
            Command::Define { table, definition, removes }
            | Command::AlterTable { table, alteration: Alteration::Define { definition, removes }, .. } => {
                is_served(table) && !self.is_of_own_feeds(*table, definition, *removes)
            }
            Command::ChangeTable { table, .. }
            | Command::DropTable { table, .. }
            | Command::ChangeKeep { table, .. }
            | Command::SetLeaderZone { table, .. }
            | Command::AlterTable { table, .. }
            | Command::ChangeKeys { table, change: KeyChange::Add(_) | KeyChange::Destroy } => {
                is_served(table)
            }
            Command::EditTables { edits, .. } => edits.iter().any(|edit| {
                is_served(&edit.table)
                    || edit.name.as_deref().is_some_and(|name| TableRole::of(name) == TableRole::User)
            }),
            Command::StartJob { wish: Wish::RestoreMoment(wish, _), .. } => {
                wish.tables.iter().any(|(_, name)| TableRole::of(name) == TableRole::User)
            }
            Command::RemoveSchedule { url } => {
                self.archive.timeline.as_ref().is_some_and(|it| it.url == *url)
            }
            other => {
                matches!(
                    other,
                    Command::PrepareTables { .. }
                        | Command::SetSchedule { .. }
                        | Command::StartJob {
                            wish: Wish::Backup(_)
                                | Wish::BackupAll(_)
                                | Wish::Restore(_)
                                | Wish::RestorePrefix { .. },
                            ..
                        }
                ) || matches!(other, Command::ChangeSource { step, .. } if matches!(**step, SourceStep::Start { .. }))
            }
        }
    }

    /// A standby builds the feeds of its tables itself. So it moves their holds, and may rebuild them. Its readers have their own snapshots.
    fn is_of_own_feeds(&self, id: TableId, definition: &Definition, removes: bool) -> bool {
        let exists =
            self.table(id).is_some_and(|table| table.definitions.get(FEED, &definition.name).is_some());
        definition.kind == SNAPSHOT
            || definition.kind == TABLE && definition.name == HOLD
            || definition.kind == FEED && exists && !removes
    }
}
