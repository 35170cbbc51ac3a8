//! The target with its timelines, and beside each the oracle: what its source really had at every timestamp.

use super::log::{Rows, Version, Versions, rows};
use ebla_kernel::definition::Definitions;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Fork, Round, TableImage};
use std::collections::{BTreeMap, BTreeSet};

/// A violation begins with the name of its invariant.
pub type Checked = Result<(), String>;
/// The schema and the rows of each table, by name.
pub type Moment = BTreeMap<String, (i64, Rows)>;
/// The name and the schema of a table.
pub type Named = (String, i64);
pub type File = BTreeMap<TableId, Versions>;

#[derive(Default)]
pub struct Target {
    pub lines: BTreeMap<String, Line>,
    /// The name of a file is its index.
    pub files: Vec<File>,
    /// How often the rarer events have happened.
    pub counts: BTreeMap<&'static str, u64>,
}

/// A timeline.
#[derive(Default)]
pub struct Line {
    pub fork: Option<Fork>,
    pub began: Hlc,
    pub rounds: Vec<Round>,
    /// The rounds that standbys cannot read, by their start. Restores can, which stands for a later backup.
    pub missing: BTreeSet<Hlc>,
    /// Each acknowledged write, and the last timestamp before its loss.
    pub writes: Vec<(TableId, Version, Hlc)>,
    /// What a table is from a timestamp on.
    pub changes: Vec<(Hlc, TableId, Option<Named>)>,
    /// The starts of the rounds that may be a gap.
    pub excused: BTreeSet<Hlc>,
    /// Whether a cluster has left it without `--force`.
    pub is_handed_over: bool,
}

/// What a restore has read so far.
#[derive(Default)]
pub struct Restored {
    pub images: BTreeMap<TableId, TableImage>,
    pub versions: File,
}

pub fn schema(definitions: &Definitions) -> i64 {
    definitions.get("schema", "s").map_or(0, |it| i64::from_be_bytes(it.bytes[..].try_into().unwrap()))
}

impl Line {
    pub fn until(&self) -> Hlc {
        self.rounds.last().map_or(self.began, |round| round.ts)
    }

    fn catalog(&self, ts: Hlc) -> BTreeMap<TableId, &Named> {
        let last: BTreeMap<_, _> =
            self.changes.iter().filter(|it| it.0 <= ts).map(|it| (it.1, &it.2)).collect();
        last.into_iter().filter_map(|(id, table)| Some((id, table.as_ref()?))).collect()
    }

    pub fn truth(&self, ts: Hlc) -> Moment {
        let table = |(id, (name, schema)): (TableId, &Named)| {
            let kept = self.writes.iter().filter(|(table, _, until)| *table == id && ts <= *until);
            (name.clone(), (*schema, rows(&kept.map(|it| it.1).collect(), ts)))
        };
        self.catalog(ts).into_iter().map(table).collect()
    }

    /// The target must have every acknowledged write and definition.
    pub fn check_complete(&self, invariant: &str) -> Checked {
        let (until, tables) = (self.until(), self.catalog(Hlc::MAX));
        let kept =
            self.writes.iter().filter(|(table, _, until)| tables.contains_key(table) && *until == Hlc::MAX);
        match kept.map(|(_, version, _)| version.1).chain(self.changes.iter().map(|it| it.0)).max() {
            Some(ts) if ts > until => {
                Err(format!("{invariant}: the rounds end at {until}, below a change at {ts}"))
            }
            _ => Ok(()),
        }
    }
}

impl Restored {
    fn define(&mut self, round: &Round, ts: Hlc) {
        for change in round.changes.iter().filter(|change| change.ts <= ts) {
            self.images.remove(&change.table);
            self.images.extend(change.image.clone().map(|image| (change.table, image)));
        }
    }

    fn fill(&mut self, round: &Round, target: &Target) {
        self.versions.retain(|table, _| !round.full.contains(table));
        for (table, versions) in round.files.iter().flat_map(|file| target.file(&file.name)) {
            self.versions.entry(*table).or_default().extend(versions);
        }
    }

    fn moment(&self, ts: Hlc) -> Moment {
        let rows = |id| self.versions.get(id).map(|versions| rows(versions, ts)).unwrap_or_default();
        self.images.iter().map(|(id, it)| (it.name.clone(), (schema(&it.definitions), rows(id)))).collect()
    }
}

impl Target {
    pub fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    pub fn line(&mut self, id: &str) -> &mut Line {
        self.lines.get_mut(id).expect("a timeline is recorded when it begins")
    }

    pub fn file(&self, name: &str) -> &File {
        &self.files[name.parse::<usize>().unwrap()]
    }

    /// Stores a manifest, perhaps again.
    pub fn put(&mut self, round: &Round) -> Checked {
        let line = self.line(&round.timeline);
        if line.rounds.last() == Some(round) {
            return Ok(());
        }
        if round.since != line.until() || line.rounds.last().is_some_and(|last| last.end.is_some()) {
            return Err(format!("chain: the round from {} does not follow {}", round.since, line.until()));
        }
        line.rounds.push(round.clone());
        match round.gaps.iter().find(|gap| !gap.reason.contains("migration")) {
            Some(gap) if !line.excused.contains(&round.since) => {
                return Err(format!("gap: {gap:?} has no cause"));
            }
            Some(_) => self.count("gaps"),
            None => {}
        }
        self.check_restores(&round.timeline, round.since)
    }

    /// Restores the end of a round, or the start of a timeline. The first timeline starts empty.
    pub fn restore(&self, id: &str, ts: Hlc) -> Restored {
        let (line, mut restored) = (&self.lines[id], Restored::default());
        if let Some(Fork { parent, inherited }) = &line.fork {
            let mut old = self.restore(parent, line.began);
            for (there, here) in inherited.iter().flatten() {
                restored.images.extend(old.images.remove(there).map(|image| (*here, image)));
                restored.versions.extend(old.versions.remove(there).map(|versions| (*here, versions)));
            }
        }
        for round in line.rounds.iter().take_while(|round| round.ts <= ts) {
            restored.fill(round, self);
            restored.define(round, ts);
        }
        restored
    }

    /// Restores each timestamp after `since` at which a round ends, or at which either side has a change.
    pub fn check_restores(&self, id: &str, since: Hlc) -> Checked {
        let (line, mut restored) = (&self.lines[id], self.restore(id, since));
        for round in line.rounds.iter().filter(|round| round.since >= since) {
            restored.fill(round, self);
            let written = line.writes.iter().map(|it| &it.1).chain(restored.versions.values().flatten());
            let defined = line.changes.iter().map(|it| it.0).chain(round.changes.iter().map(|it| it.ts));
            let changed =
                written.map(|it| it.1).chain(defined).filter(|ts| round.since < *ts && *ts < round.ts);
            let is_whole = |ts: &Hlc| round.gaps.iter().all(|gap| !(gap.from..=gap.until).contains(ts));
            for ts in changed.filter(is_whole).chain([round.ts]).collect::<BTreeSet<_>>() {
                restored.define(round, ts);
                let (found, truth) = (restored.moment(ts), line.truth(ts));
                if found != truth {
                    return Err(format!("restore: {id} at {ts} gives {found:?}, not {truth:?}"));
                }
                if found.values().any(|(schema, rows)| rows.values().any(|row| row.2 > *schema)) {
                    return Err(format!("restore: {id} at {ts} has a row of a later schema: {found:?}"));
                }
            }
        }
        Ok(())
    }
}
