//! The writes that only one timeline has: those after its fork.

use super::stock::Stock;
use crate::error::BackupError;
use crate::manifest::Manifest;
use crate::repository::Repository;
use crate::timeline::{Head, Heads};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{End, Round};
use ebla_proto::convert::time_text;
use std::collections::{BTreeMap, BTreeSet};

/// What an operator has said about writes that a command would destroy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// Nothing, so the command fails.
    Refused,
    /// `--accept-loss`.
    Accepted,
}

/// Names some writes for people.
pub(super) fn describe(tables: &[String], after: Option<Hlc>) -> String {
    let tables = if tables.is_empty() { "its tables".to_owned() } else { tables.join(", ") };
    let after = after.map(|ts| format!(" after {}", time_text(ts.ms()))).unwrap_or_default();
    format!("the writes to {tables}{after}")
}

/// The names of the tables of `base`, by their ids in the timeline. The backup may be one of its parent.
fn table_names(base: &Manifest, head: &Head) -> BTreeMap<TableId, String> {
    let is_of_parent = base.timeline.as_ref().is_some_and(|of| head.parent.as_ref() == Some(&of.id));
    let inherited: Option<BTreeMap<TableId, TableId>> =
        head.inherited_ids().filter(|_| is_of_parent).map(BTreeMap::from_iter);
    let id_here = |id: TableId| match &inherited {
        Some(ids) => ids.get(&id).copied(),
        None => (base.cluster_id == head.cluster_id).then_some(id),
    };
    base.tables.iter().filter_map(|table| Some((id_here(TableId(table.id))?, table.name.clone()))).collect()
}

impl Repository {
    /// The names of the tables that have changed in (`from`, `until`]; none if a round is damaged or gone.
    pub(super) async fn changed_tables(
        &self,
        timeline: &str,
        (from, until): (Hlc, Hlc),
        mut names: BTreeMap<TableId, String>,
    ) -> Result<Option<Vec<String>>, BackupError> {
        let mut changed = BTreeSet::<TableId>::new();
        let note = |round: Round| {
            changed.extend(round.files.iter().flat_map(|file| &file.tables));
            changed.extend(round.changes.iter().map(|change| change.table));
            names.extend(
                round.changes.into_iter().filter_map(|change| Some((change.table, change.image?.name))),
            );
            Ok(())
        };
        match self.each_round(timeline, (from, until), note).await {
            Err(BackupError::Damaged(_)) => return Ok(None),
            read => read?,
        }
        let name = |id: TableId| names.remove(&id).unwrap_or_else(|| format!("table {}", id.0));
        Ok(Some(changed.into_iter().map(name).collect::<BTreeSet<_>>().into_iter().collect()))
    }

    /// The last round of a timeline that has no child and has ended; none if it is damaged or gone.
    pub(super) async fn final_round(&self, heads: &Heads, head: &Head) -> Result<Option<Round>, BackupError> {
        if !head.ended || heads.children(&head.id).next().is_some() {
            return Ok(None);
        }
        let Some(since) = self.round_starts(&head.id, None, None).await?.pop() else { return Ok(None) };
        match self.stored_round(&head.id, since).await {
            Err(BackupError::Damaged(_)) => Ok(None),
            round => Ok(Some(round?).filter(|round| round.ts.0 >= head.checkpoint_ts)),
        }
    }

    /// Names the writes that may exist nowhere but in this timeline; none if there are none.
    pub(super) async fn last_copy(&self, stock: &Stock, head: &Head) -> Result<Option<String>, BackupError> {
        let (heads, id) = (&stock.heads, &head.id);
        let Some(base) = stock.needs(id).backups.first().and_then(|base| stock.inventory.manifest(base))
        else {
            // Nothing can be restored from it, unless a backup that cannot be read is its base.
            return Ok(stock.inventory.unreadable_since("").map(|_| describe(&[], None)));
        };
        let is_continued = |round: Round| match round.end {
            // Its schedule was removed, and its cluster has kept the tables.
            None => true,
            Some(End { successor }) => {
                successor.is_some_and(|it| stock.has_backup_after(&it.to_string(), round.ts.0))
            }
        };
        if self.final_round(heads, head).await?.is_some_and(is_continued) {
            return Ok(None);
        }
        let others =
            heads.all().into_iter().filter(|other| other.id != *id && stock.has_whole_base(&other.id));
        let Some(fork) = others.filter_map(|other| heads.shared_until(id, &other.id)).max() else {
            return Ok(Some(describe(&[], None)));
        };
        let last = self.round_starts(id, Some(Hlc(head.checkpoint_ts)), None).await?.pop();
        // A backup that is newer than the last round may have writes to any table.
        let until = last.map_or(Hlc(head.checkpoint_ts), Hlc::next).max(Hlc(base.ts));
        Ok(match self.changed_tables(id, (fork, until), table_names(base, head)).await? {
            Some(tables) if tables.is_empty() => None,
            tables => Some(describe(&tables.unwrap_or_default(), Some(fork))),
        })
    }
}
