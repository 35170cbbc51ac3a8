//! Changes of a table's settings and definitions, and their undo log, as plain data. `alter.rs` uses them.

use super::spec::{TableChange, TableSpec};
use crate::definition::Definition;
use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::limits::{REVISIONS_BYTES_MAX, REVISIONS_MAX};
use crate::shape::{KeepChange, Shape};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;

/// A change of one table.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum Alteration {
    /// As the command `ChangeTable`.
    Settings(TableChange),
    /// As `ChangeKeep`.
    Keep(KeepChange),
    /// As `SetLeaderZone`.
    LeaderZone(String),
    /// As `Define`.
    Define {
        /// The new content, with the version that it replaces; 0 for none.
        definition: Definition,
        /// Whether to remove it instead.
        removes: bool,
    },
}

/// One table's part in a change of several.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct TableEdit {
    /// Which.
    pub table: TableId,
    /// Its name afterwards; none to drop it.
    pub name: Option<String>,
    /// As in [`Alteration::Define`].
    pub definitions: Vec<(Definition, bool)>,
}

/// What a table had before one change.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Revision {
    pub(super) table: TableId,
    /// The time of the change, in milliseconds since 1970.
    pub(super) until_ms: u64,
    pub(super) spec: TableSpec,
    /// A stored spec lacks its shape.
    pub(super) shape: Shape,
    pub(super) leader_zone: String,
    /// The definition that changed. Its version is 0 if it did not exist.
    pub(super) definition: Option<Definition>,
    /// The old name, if the change was a rename.
    pub(super) name: Option<String>,
}

/// The recent revisions of all tables.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Revisions {
    /// In the order of the changes.
    pub(super) kept: Vec<Revision>,
    /// The time of each table's last change that cannot be undone.
    pub(super) discarded_ms: BTreeMap<TableId, u64>,
}

impl Revisions {
    /// The name that a table had at `ts`, if it was renamed since.
    pub(super) fn name_at(&self, table: TableId, ts: Hlc) -> Option<&str> {
        let later =
            self.kept.iter().rev().filter(|it| it.table == table).take_while(|it| it.until_ms >= ts.ms());
        later.filter_map(|it| it.name.as_deref()).last()
    }

    /// Discards the revisions that are not needed, and the oldest ones above the limits.
    pub(super) fn trim(&mut self, is_needed: impl Fn(&Revision) -> bool) {
        let size = |revision: &Revision| revision.definition.as_ref().map_or(0, Definition::size);
        let (mut count, mut bytes) = (self.kept.len(), self.kept.iter().map(size).sum::<usize>());
        self.kept.retain(|revision| {
            let stays = count <= REVISIONS_MAX && bytes <= REVISIONS_BYTES_MAX && is_needed(revision);
            if !stays {
                (count, bytes) = (count - 1, bytes - size(revision));
                let discarded_ms = self.discarded_ms.entry(revision.table).or_default();
                *discarded_ms = revision.until_ms.max(*discarded_ms);
            }
            stays
        });
    }
}
