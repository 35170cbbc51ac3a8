//! Where the versions of consecutive rounds go on a standby. A table that comes in full needs new storage (y10).

use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::meta::{Batch, Round, StagedFile, State, TableImage};
use crate::mutated;
use std::collections::BTreeMap;

/// The rounds of a batch. Its maps name tables by their ids in the rounds.
#[derive(Debug)]
pub struct BatchPlan<'a> {
    rounds: &'a [Round],
    /// The last image of each table that changes; none for a drop.
    pub images: BTreeMap<TableId, Option<&'a TableImage>>,
    /// The start of the last round that has a table in full.
    full: BTreeMap<TableId, Hlc>,
    /// The storage that the standby serves.
    mirrors: BTreeMap<TableId, TableId>,
}

impl<'a> BatchPlan<'a> {
    /// For rounds that continue what the standby has published.
    #[must_use]
    pub fn new(state: &State, rounds: &'a [Round]) -> Self {
        let (mut images, mut full) = (BTreeMap::new(), BTreeMap::new());
        for round in rounds {
            images.extend(round.changes.iter().map(|change| (change.table, change.image.as_ref())));
            full.extend(round.full.iter().map(|table| (*table, round.since)));
        }
        let mirrors = state.mirrors().into_iter().map(|(source, table)| (source, table.id)).collect();
        Self { rounds, images, full, mirrors }
    }

    /// Whether the rounds have all versions of a table.
    #[must_use]
    pub fn is_full(&self, source: TableId) -> bool {
        self.full.contains_key(&source)
    }

    /// The storage in which a table continues, if there is any.
    #[must_use]
    pub fn kept_storage(&self, source: TableId) -> Option<TableId> {
        self.mirrors
            .get(&source)
            .copied()
            .filter(|_| !self.is_full(source) || mutated!(archive ReplacedInPlace))
    }

    /// The files that `batch` needs, once its changes name the storage of all [`Self::images`]. None is staged yet.
    #[must_use]
    pub fn files(&self, batch: &Batch) -> Vec<StagedFile> {
        let storage = |source: &TableId| match batch.changes.get(source) {
            Some(change) => change.as_ref().map(|(id, _)| *id),
            None => self.mirrors.get(source).copied(),
        };
        let mut files = Vec::new();
        for round in self.rounds {
            let is_wanted =
                |source: &&TableId| self.full.get(*source).is_none_or(|since| *since <= round.since);
            for file in &round.files {
                let wanted = file.tables.iter().filter(is_wanted);
                let tables: Vec<_> = wanted.filter_map(|source| Some((*source, storage(source)?))).collect();
                if !tables.is_empty() {
                    files.push(StagedFile { file: file.clone(), tables, holders: Vec::new() });
                }
            }
        }
        files
    }
}
