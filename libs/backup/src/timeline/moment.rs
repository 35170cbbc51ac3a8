//! A moment of a timeline: the last backup before it, and the files of the rounds in between.
//!
//! That backup may lie in an ancestor, whose tables had other ids.

use super::{Head, Heads};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::manifest::{Manifest, TableEntry};
use crate::repository::Repository;
use crate::settings::TableSettings;
use crate::table_keys::KeyPlaces;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{End, Round, RoundFile, Stalls, TableImage, TableKind};
use std::collections::BTreeMap;

/// Everything that a restore to a timestamp reads.
#[derive(Debug)]
pub struct Moment {
    /// The timestamp.
    pub ts: Hlc,
    /// Set if the timeline ends there.
    pub end: Option<End>,
    /// The backup to begin with.
    pub base: Manifest,
    /// Where the first round begins.
    pub since: Hlc,
    /// The tables of that time, by their ids in the timeline.
    pub tables: BTreeMap<TableId, MomentTable>,
    /// The tables that were unavailable, and so have the rows of an earlier time.
    pub stalled: Stalls,
    /// Each with its timeline.
    files: Vec<(String, RoundFile)>,
}

/// A table of a [`Moment`].
#[derive(Debug)]
pub struct MomentTable {
    /// Its name and settings.
    pub image: TableImage,
    /// Its id in the backup. None if it is in memory, or if the rounds have all its versions.
    pub base: Option<TableId>,
    /// Whether the backup and the rounds have all its rows.
    is_whole: bool,
    /// The cluster and the oid that name its keys.
    keys_at: (String, TableId),
    /// The places of its files, and its id in each.
    files: Vec<(usize, TableId)>,
}

/// A file of a [`Moment`].
#[derive(Clone, Debug)]
pub struct MomentFile {
    /// The timeline that has it.
    pub timeline: String,
    /// The file.
    pub file: RoundFile,
    /// Each table's id in the file and in the moment, and the timestamp up to which the backup has its versions.
    pub tables: Vec<(TableId, TableId, Hlc)>,
}

/// A table as a backup without its rows would describe it.
#[must_use]
pub fn table_entry(id: TableId, image: &TableImage) -> TableEntry {
    TableEntry {
        id: id.0,
        name: image.name.clone(),
        since_ts: 0,
        encrypted: image.keys.is_some(),
        settings: TableSettings::of_image(image),
        missing_servers: Vec::new(),
        parts: Vec::new(),
    }
}

impl Moment {
    fn new(base: Manifest, ts: Hlc) -> Result<Self, BackupError> {
        let mut tables = BTreeMap::new();
        for entry in &base.tables {
            // A backup does not say how many keys a table had.
            let has_keys = base.timeline.as_ref().is_none_or(|of| !of.without_keys.contains(&entry.id));
            let image =
                entry.settings.image(entry.name.clone(), entry.encrypted.then_some(has_keys.into()))?;
            let (id, keys_at) = (TableId(entry.id), (base.cluster_id.clone(), entry.oid()));
            let base = (image.spec.kind == TableKind::Durable).then_some(id);
            tables.insert(id, MomentTable { image, base, is_whole: true, keys_at, files: Vec::new() });
        }
        let since = Hlc(base.timeline.as_ref().map_or(base.ts, |of| of.since_ts));
        Ok(Self { ts, end: None, base, since, tables, stalled: Stalls::new(), files: Vec::new() })
    }

    fn take(&mut self, cluster_id: &str, round: Round) {
        // A table that comes back within the round is not exported in full.
        let mut dropped = BTreeMap::new();
        for change in round.changes.into_iter().filter(|change| change.ts <= self.ts) {
            let known = self.tables.remove(&change.table).or_else(|| dropped.remove(&change.table));
            let Some(image) = change.image else {
                dropped.extend(known.map(|known| (change.table, known)));
                continue;
            };
            let keys_at = (cluster_id.to_owned(), image.definitions.oid().unwrap_or(change.table));
            let table = match known {
                Some(known) => MomentTable { image, keys_at, ..known },
                None => {
                    let is_whole = image.spec.kind == TableKind::Memory;
                    MomentTable { image, base: None, is_whole, keys_at, files: Vec::new() }
                }
            };
            self.tables.insert(change.table, table);
        }
        for id in &round.full {
            if let Some(table) = self.tables.get_mut(id) {
                (table.base, table.is_whole, table.files) = (None, true, Vec::new());
            }
        }
        for file in round.files {
            for id in &file.tables {
                if let Some(table) = self.tables.get_mut(id) {
                    table.files.push((self.files.len(), *id));
                }
            }
            self.files.push((round.timeline.clone(), file));
        }
        self.stalled = round.stalled;
        self.end = round.end.filter(|_| round.ts == self.ts);
    }

    /// Gives the tables their ids in the child timeline.
    fn enter(&mut self, child: &Head) -> Result<(), BackupError> {
        let ids: BTreeMap<_, _> = child.inherited_ids().unwrap_or_default().into_iter().collect();
        let renumber = |(id, table)| Some((*ids.get(&id)?, table));
        let tables = std::mem::take(&mut self.tables).into_iter().map(renumber).collect::<Option<_>>();
        let damaged =
            || BackupError::damaged(&format!("timeline {}", child.id), "lacks a table of its parent");
        (self.tables, self.end) = (tables.ok_or_else(damaged)?, None);
        Ok(())
    }

    /// The tables as a backup at the moment would describe them, with the parts of the base.
    #[must_use]
    pub fn manifest(&self) -> Manifest {
        let entry = |(id, table): (&TableId, &MomentTable)| {
            let base = self.base.tables.iter().find(|entry| Some(TableId(entry.id)) == table.base);
            TableEntry {
                parts: base.map(|base| base.parts.clone()).unwrap_or_default(),
                ..table_entry(*id, &table.image)
            }
        };
        Manifest { ts: self.ts.0, tables: self.tables.iter().map(entry).collect(), ..self.base.clone() }
    }

    /// Where the keys of its tables are.
    #[must_use]
    pub fn key_places(&self) -> KeyPlaces {
        let encrypted = self.tables.iter().filter(|(_, table)| table.image.keys.is_some());
        encrypted.map(|(id, table)| (*id, table.keys_at.clone())).collect()
    }

    /// The files that have versions of the `wanted` tables, oldest first.
    pub fn files(&self, wanted: impl IntoIterator<Item = TableId>) -> Vec<MomentFile> {
        let mut by_file = BTreeMap::<usize, Vec<_>>::new();
        for (id, table) in wanted.into_iter().filter_map(|id| Some((id, self.tables.get(&id)?))) {
            let after = if table.base.is_some() { Hlc(self.base.ts) } else { Hlc::MIN };
            for (place, there) in &table.files {
                by_file.entry(*place).or_default().push((*there, id, after));
            }
        }
        let file = |(place, tables): (usize, _)| {
            let (timeline, file) = self.files[place].clone();
            MomentFile { timeline, file, tables }
        };
        by_file.into_iter().map(file).collect()
    }
}

impl Repository {
    /// Plans the restore of a timeline to `ts`, which [`Summary::check`](super::Summary::check) has accepted. It begins
    /// with the newest backup that is `wanted`.
    ///
    /// # Errors
    /// `NoBackup`; `Damaged` if a round is missing; as the target says.
    pub async fn moment(
        &self,
        (id, ts): (&str, Hlc),
        (heads, inventory): (&Heads, &Inventory),
        wanted: impl Fn(&Manifest) -> bool + Send,
    ) -> Result<Moment, BackupError> {
        // The timelines on the way, newest first, each with the timestamp up to which it counts.
        let (mut way, mut upto, mut base) = (Vec::new(), ts, None);
        for head in heads.ancestry(id) {
            if head.began_ts <= upto.0 {
                way.push((head, upto));
                base = inventory.bases(&head.id).into_iter().rfind(|base| base.ts <= upto.0 && wanted(base));
                upto = Hlc(head.began_ts);
            }
            if base.is_some() || head.inherited.is_none() {
                break;
            }
        }
        let base = base.ok_or_else(|| {
            BackupError::NoBackup(format!(
                "timeline {id} has no backup before that time: see `ebla backup timelines`"
            ))
        })?;
        self.check_revealed(base)?;
        let mut moment = Moment::new(base.clone(), ts)?;
        for (place, (head, upto)) in way.into_iter().rev().enumerate() {
            let since =
                if place == 0 { moment.since } else { moment.enter(head).map(|()| Hlc(head.began_ts))? };
            let take = |round| {
                moment.take(&head.cluster_id, round);
                Ok(())
            };
            self.each_round(&head.id, (since, upto), take).await?;
        }
        match moment.tables.values().find(|table| !table.is_whole) {
            None => Ok(moment),
            Some(table) => {
                let what = format!("lacks the first rows of table {}", table.image.name);
                Err(BackupError::damaged(&format!("timeline {id}"), what))
            }
        }
    }
}
