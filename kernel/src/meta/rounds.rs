//! The source's side of a continuous backup: its rounds, and the history of its tables (rules y1 to y7, y11 and y14).
//!
//! ```text
//!   Open T ──▶ (servers export) ──▶ Commit ──▶ (the manifest) ──▶ Stored ──▶ Open T' ...
//! ```
//!
//! A round in which nothing has happened needs no commit: the next `Open` only moves its end.

use super::archive::{
    Archive, DatedImage, Demotion, End, Fork, Gap, Round, RoundFile, SourceStep, Stall, Stalls, Standby,
    TableImage, Timeline,
};
use super::cluster_version::ClusterVersion;
use super::job::{self, JobEnd, JobKind};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::role::TableRole;
use super::schedule::{self, Schedule, SchedulePast};
use super::spec::{TableKind, TableSpec, retired_of};
use super::state::{State, Table};
use crate::backup::limits::{HISTORY_BYTES_MAX, HISTORY_CHANGES_MAX, HOLD_STEP_MS};
use crate::definition::{Definition, HOLD, LEASE, Mirror, MirrorState, OID, SET_BY_MASTERS, SNAPSHOT, TABLE};
use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::mutated;
use crate::reader_hold::ReaderHold;
use crate::shape::Shape;
use std::collections::BTreeSet;

impl Timeline {
    /// A timeline whose first round begins at `since`, with the tables of `state`.
    pub(super) fn new(state: &State, (id, url): (String, String), since: Hlc, fork: Option<Fork>) -> Self {
        let images = state.tables().filter_map(|table| Some((table.id, state.image_of(table)?.hash())));
        let known: std::collections::BTreeMap<_, _> = images.collect();
        Self {
            id,
            url,
            fork,
            began: since,
            since,
            opened: since,
            is_open: false,
            held: Some(since),
            exported: known.keys().copied().collect(),
            known,
            broken: BTreeSet::new(),
            loss: None,
            history: Vec::new(),
            gaps: Vec::new(),
            backup_since: None,
            demotion: None,
            stalled: Stalls::new(),
        }
    }

    /// The changes of tables that belong to the open round.
    pub fn changes(&self) -> impl Iterator<Item = &DatedImage> {
        self.history.iter().take_while(|change| change.ts <= self.opened)
    }

    /// Whether the open round has all versions of a table, because no earlier round has them.
    #[must_use]
    pub fn is_full(&self, table: TableId) -> bool {
        !self.exported.contains(&table) && !mutated!(archive ImportIgnored) || self.broken.contains(&table)
    }

    /// Whether the open round leaves a table out (y14).
    #[must_use]
    pub fn leaves_out(&self, table: TableId) -> bool {
        self.stalled.contains_key(&table) && !self.broken.contains(&table)
    }

    /// Whether a round that is not committed yet reads this storage.
    pub(super) fn needs(&self, table: TableId) -> bool {
        let is_named =
            self.exported.contains(&table) || self.history.iter().any(|change| change.table == table);
        is_named && !self.leaves_out(table)
    }

    /// Cancels the open round, and makes the next one a gap.
    fn note_gap(&mut self, reason: String) {
        self.is_open &= mutated!(archive LossDuringRound);
        self.loss.get_or_insert(reason);
    }

    /// Keeps only the last change of each table if there are too many.
    fn bound_history(&mut self) {
        let bytes = |change: &DatedImage| -> usize {
            change.image.iter().flat_map(|image| image.definitions.iter()).map(Definition::size).sum()
        };
        let is_long = self.history.len() > HISTORY_CHANGES_MAX.max(2 * self.known.len());
        if is_long || self.history.iter().map(bytes).sum::<usize>() > HISTORY_BYTES_MAX {
            let mut seen = BTreeSet::new();
            self.history.reverse();
            self.history.retain(|change| {
                seen.insert(change.table) && (change.image.is_some() || self.exported.contains(&change.table))
            });
            self.history.reverse();
            self.gaps.clear();
            self.note_gap("the tables changed too often while the target was behind".to_owned());
        }
    }
}

impl TableImage {
    /// Its settings with its shape.
    #[must_use]
    pub fn shaped_spec(&self) -> TableSpec {
        TableSpec { shape: self.shape, ..self.spec.clone() }
    }

    fn hash(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&borsh::to_vec(self).expect("writing to a vector does not fail"))
    }
}

/// Whether a definition only concerns the cluster that has it.
pub(super) fn is_local(definition: &Definition) -> bool {
    let name = definition.name.as_str();
    definition.kind == SNAPSHOT
        || definition.kind == TABLE && ([HOLD, LEASE].contains(&name) || SET_BY_MASTERS.contains(&name))
}

impl State {
    /// The records of continuous backups and standbys.
    #[must_use]
    pub fn archive(&self) -> &Archive {
        &self.archive
    }

    /// What a round says of a table; none unless it is an open table of users.
    #[must_use]
    pub fn image_of(&self, table: &Table) -> Option<TableImage> {
        // The target names keys by the oid.
        let travels = |it: &&Definition| !is_local(it) || it.name == OID && table.encrypted;
        let definitions = table.definitions.iter().filter(travels);
        (table.role() == TableRole::User && table.restoring.is_none()).then(|| TableImage {
            name: table.name.clone(),
            spec: TableSpec { shape: Shape::Rows, ..table.spec.clone() },
            shape: table.spec.shape,
            leader_zone: table.leader_zone.clone(),
            definitions: definitions
                .map(|it| {
                    ReaderHold::without_position(it)
                        .unwrap_or_else(|| Definition { version: 0, ..it.clone() })
                })
                .collect(),
            keys: self.keys.of(table.id).map(|keys| keys.len() as u16),
        })
    }

    /// The tables whose rows the open round exports.
    #[must_use]
    pub fn round_tables(&self) -> BTreeSet<TableId> {
        let Some(timeline) = &self.archive.timeline else { return BTreeSet::new() };
        let named = timeline.changes().map(|change| change.table).chain(timeline.exported.iter().copied());
        named
            .filter(|id| !timeline.leaves_out(*id))
            .filter(|id| self.table(*id).is_some_and(|table| table.spec.kind == TableKind::Durable))
            .collect()
    }

    /// A server whose map has this version refuses writes for as long as the present demotion lasts (y11). 0 for none.
    #[must_use]
    pub fn demoted_version(&self) -> u64 {
        let is_demoting = self.archive.timeline.as_ref().is_some_and(|timeline| timeline.demotion.is_some());
        let version = || self.mirrors().into_values().map(|table| table.definitions.version()).max();
        is_demoting.then(version).flatten().unwrap_or(0)
    }

    /// A server passes this timestamp before it leads a tablet (y1).
    #[must_use]
    pub fn leader_floor(&self) -> Hlc {
        let timeline = self.archive.timeline.as_ref().filter(|_| !mutated!(archive LeaderBelowRound));
        timeline.map_or(Hlc::MIN, |timeline| timeline.opened)
    }

    /// A server passes this timestamp before it uses the definitions of this metadata (y5). It lies above a fork (y12).
    #[must_use]
    pub fn defined_at(&self) -> Hlc {
        let is_fork = |it: &Timeline| it.fork.is_some() && it.began.ms() == self.archive.dated_ms;
        let timeline =
            self.archive.timeline.as_ref().filter(|it| !(mutated!(archive ClockBelowFork) && is_fork(it)));
        let is_dated = timeline.is_some() && !mutated!(archive WriteBelowDefinition);
        if is_dated { Hlc::new(self.archive.dated_ms + 1, 0) } else { Hlc::MIN }
    }

    /// The time of a change of tables that is proposed at `time_ms`. It takes effect after the open round (y5).
    pub(super) fn date(&self, time_ms: u64) -> u64 {
        let timeline = self.archive.timeline.as_ref().filter(|_| !mutated!(archive DefinitionBelowRound));
        timeline.map_or(time_ms, |timeline| time_ms.max(timeline.opened.ms()).max(self.archive.dated_ms))
    }

    /// Records what a command of `time_ms` has made of the tables.
    pub(super) fn record_images(&mut self, changes: &Changes, time_ms: u64) {
        let Some(mut timeline) = self.archive.timeline.take() else { return };
        let recorded = timeline.history.len();
        for id in changes.tables.iter().chain(&changes.removed_tables).copied() {
            if self.table(id).is_none() && timeline.needs(id) {
                timeline
                    .note_gap("a dropped table was purged before its last writes were exported".to_owned());
            }
            let image = self.table(id).and_then(|table| self.image_of(table));
            let hash = image.as_ref().map(TableImage::hash);
            let former = match hash {
                Some(hash) => timeline.known.insert(id, hash),
                None => timeline.known.remove(&id),
            };
            if former != hash {
                timeline.history.push(DatedImage { ts: Hlc::new(time_ms + 1, 0), table: id, image });
            }
            self.archive.dated_ms = time_ms;
        }
        if timeline.history.len() > recorded {
            timeline.bound_history();
        }
        self.archive.timeline = Some(timeline);
    }

    /// The timestamps from the writes of a migration up to its definitions cannot be restored (y5).
    pub(super) fn record_migration(&mut self, writes: Hlc, defined_ms: u64) {
        if let Some(timeline) = &mut self.archive.timeline {
            let reason = "a migration was being committed".to_owned();
            timeline.gaps.push(Gap { from: writes, until: Hlc::new(defined_ms, u16::MAX), reason });
        }
    }

    /// A table lacks versions that earlier rounds have, or that the next one needs (y7).
    pub(super) fn break_history(&mut self, id: TableId, cause: &str) {
        let Some(table) = self.tables.get(&id).filter(|table| table.spec.kind == TableKind::Durable) else {
            return;
        };
        if let Some(timeline) = self.archive.timeline.as_mut().filter(|timeline| timeline.needs(id))
            && !mutated!(archive LossIgnored)
        {
            timeline.broken.insert(id);
            timeline.note_gap(format!("table {} {cause}", table.name));
        }
    }

    pub(super) fn set_mirror(&mut self, table: TableId, mirror: Mirror, changes: &mut Changes) {
        self.store_definition(table, (mirror.definition(), false), changes);
    }

    /// The ids of the tables of users.
    pub(super) fn user_tables(&self) -> Vec<TableId> {
        self.tables().filter(|table| table.role() == TableRole::User).map(|table| table.id).collect()
    }
}

const STALE: Rejection = Rejection::StaleDefinition;

fn timeline(state: &mut State) -> Result<&mut Timeline, Rejection> {
    state.archive.timeline.as_mut().ok_or(STALE)
}

/// Takes a source a step further.
pub(super) fn step(
    state: &mut State,
    step: SourceStep,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    match step {
        SourceStep::Start { schedule, timeline } => start(state, schedule, timeline, time_ms, changes)?,
        SourceStep::Restart { timeline: id } => {
            let old = timeline(state)?.clone();
            let fork = Some(Fork { parent: old.id, inherited: None });
            begin(state, (id, old.url), Hlc::new(state.date(time_ms) + 1, 0), fork, changes);
            timeline(state)?.demotion = old.demotion;
            state.archive.unsent = None;
        }
        SourceStep::Open => open(state, time_ms, changes)?,
        SourceStep::Commit { ts, files, is_quiet } => commit(state, ts, files, is_quiet, changes)?,
        SourceStep::Stored { ts } => {
            let round = state.archive.unsent.take_if(|round| round.ts == ts).ok_or(STALE)?;
            let is_own =
                state.archive.timeline.as_ref().is_some_and(|timeline| timeline.id == round.timeline);
            if let Some(end) = round.end.filter(|_| is_own) {
                stand_by(state, end, time_ms, changes);
            }
        }
        SourceStep::Lose { tables } => {
            for table in tables {
                state.break_history(table, "no longer had the old versions that a round needed");
            }
        }
        SourceStep::Release => {
            // The open round goes on, or a long one would never end. Its leaders check what they still have.
            let (tables, timeline) = (state.round_tables(), timeline(state)?);
            (timeline.held, changes.schedules) = (None, true);
            // Of a full table they only check the end of the round.
            if timeline.is_open && tables.into_iter().any(|id| timeline.is_full(id)) {
                timeline.loss.get_or_insert("the hold on old versions ended during a full export".to_owned());
            }
        }
        SourceStep::Demote(demotion) => demote(state, demotion, changes)?,
        SourceStep::Stall { tables } => stall(state, &tables)?,
    }
    Ok(Reply::Done)
}

fn start(
    state: &mut State,
    schedule: Schedule,
    id: String,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<(), Rejection> {
    let url = schedule.url.clone();
    if state.archive.timeline.as_ref().is_some_and(|timeline| timeline.url != url) {
        return Err(Rejection::BadDefinition(
            "a cluster has one continuous schedule: remove the other one, or leave --continuous out",
        ));
    }
    if !schedule.tables.is_empty() {
        return Err(schedule::CONTINUOUS_HAS_ALL);
    }
    schedule::set(state, schedule, changes)?;
    if state.archive.timeline.is_none() {
        begin(state, (id, url), Hlc::new(time_ms + 1, 0), None, changes);
    }
    Ok(())
}

/// Begins a timeline at the URL of a schedule. Its first backup is due at once, and full.
pub(super) fn begin(
    state: &mut State,
    names: (String, String),
    since: Hlc,
    fork: Option<Fork>,
    changes: &mut Changes,
) {
    if let Some(schedule) = state.schedules.get_mut(&names.1) {
        schedule.past = SchedulePast::default();
    }
    state.archive.timeline = Some(Timeline::new(state, names, since, fork));
    state.archive.dated_ms = since.ms();
    changes.schedules = true;
}

fn open(state: &mut State, time_ms: u64, changes: &mut Changes) -> Result<(), Rejection> {
    let is_migrating = state.marks().any(|(_, mark)| mark.commit.opened.is_some())
        || state.tables().any(|table| table.definitions.pending().is_some());
    if is_migrating && !mutated!(archive HalfMigration)
        || state.archive.unsent.is_some() && !mutated!(archive ManifestNotRepeated)
    {
        return Err(STALE);
    }
    let present = state.archive.timeline.as_ref().ok_or(STALE)?;
    let (since, was_released) = (present.since, present.held.is_none());
    let changed = present.history.last().map_or(Hlc::MIN, |change| change.ts);
    let migrated = present.gaps.last().map_or(Hlc::MIN, |gap| gap.until.next());
    // The end of a millisecond, because some readers only learn that part of a standby's present.
    let ts = Hlc::new(
        Hlc::new(time_ms.saturating_sub(1), 0).max(present.opened.next()).max(changed).max(migrated).ms(),
        u16::MAX,
    );
    // First, so that the tables which are new in this round count.
    timeline(state)?.opened = ts;
    for id in if was_released { state.round_tables() } else { BTreeSet::new() } {
        // Leaders report what they lack of the changes. A needless full export would outlast the next hold, too.
        let is_checked = state.cluster_version >= ClusterVersion::SIXTH && !timeline(state)?.is_full(id);
        if !is_checked
            && state.tables[&id].spec.retention_ms < ts.ms().saturating_sub(since.ms()) + HOLD_STEP_MS
        {
            state.break_history(id, "lost old versions while the target was behind");
        }
    }
    // A standby creates a broken table again, so it needs the image.
    let broken = state.archive.timeline.iter().flat_map(|timeline| &timeline.broken);
    let dated =
        |id: &TableId| Some(DatedImage { ts, table: *id, image: Some(state.image_of(state.table(*id)?)?) });
    let images: Vec<_> = broken.filter_map(dated).collect();
    let timeline = timeline(state)?;
    for image in images {
        if timeline.history.iter().all(|change| change.table != image.table) {
            timeline.history.push(image);
        }
    }
    timeline.is_open = true;
    if was_released {
        // Not at `since`: the disks must get rid of what was released. Servers check what they still have.
        (timeline.held, changes.schedules) = (Some(ts), true);
    }
    Ok(())
}

fn commit(
    state: &mut State,
    ts: Hlc,
    files: Vec<RoundFile>,
    is_quiet: bool,
    changes: &mut Changes,
) -> Result<(), Rejection> {
    let tables = state.round_tables();
    let timeline = timeline(state)?;
    if !timeline.is_open || timeline.opened != ts {
        return Err(STALE);
    }
    let (since, full) = (timeline.since, tables.into_iter().filter(|id| timeline.is_full(*id)).collect());
    let mut stalled = timeline.stalled.clone();
    stalled.retain(|id, _| timeline.leaves_out(*id));
    let mut dated: Vec<_> = timeline.history.extract_if(.., |change| change.ts <= ts).collect();
    // A table appears together with its first rows.
    dated.retain(|change| timeline.exported.contains(&change.table) || !stalled.contains_key(&change.table));
    let mut gaps: Vec<_> = timeline.gaps.extract_if(.., |gap| gap.until < ts).collect();
    if let Some(reason) = timeline.loss.take().filter(|_| !mutated!(archive GapRestored)) {
        gaps = vec![Gap { from: since.next(), until: ts.prev(), reason }];
    }
    for change in &dated {
        match change.image {
            Some(_) => timeline.exported.insert(change.table),
            None => timeline.exported.remove(&change.table),
        };
    }
    timeline.stalled.retain(|id, _| {
        let is_named = timeline.known.contains_key(id) || timeline.history.iter().any(|it| it.table == *id);
        is_named && stalled.contains_key(id)
    });
    let has_all = timeline.stalled.is_empty() || mutated!(archive LastRoundLacksTable);
    let is_last = is_quiet && timeline.history.is_empty() && has_all || mutated!(archive LeaderStillWrites);
    let end =
        timeline.demotion.as_ref().filter(|_| is_last).map(|demotion| End { successor: demotion.successor });
    (timeline.since, timeline.is_open) = (ts, false);
    timeline.broken.clear();
    if timeline.held.is_some_and(|held| held.ms() + HOLD_STEP_MS <= ts.ms()) {
        (timeline.held, changes.schedules) = (Some(ts), true);
    }
    let round =
        Round { timeline: timeline.id.clone(), since, ts, files, full, changes: dated, gaps, end, stalled };
    state.archive.unsent = Some(round);
    Ok(())
}

/// Cancels the open round, whose files may have a part of these tables. A table that comes back is exported in full.
fn stall(state: &mut State, tables: &BTreeSet<TableId>) -> Result<(), Rejection> {
    let since = timeline(state)?.since;
    let stall = |id: &TableId| {
        let table = state.table(*id)?;
        let name = retired_of(&table.name).unwrap_or(&table.name).to_owned();
        Some((*id, Stall { name, since }))
    };
    let stalls: Stalls = tables.iter().filter_map(stall).collect();
    let timeline = timeline(state)?;
    timeline.broken.extend(timeline.stalled.keys());
    for (id, stall) in stalls {
        timeline.stalled.entry(id).or_insert(stall);
    }
    timeline.broken.retain(|id| !(tables.contains(id) && timeline.stalled.contains_key(id)));
    timeline.is_open = false;
    Ok(())
}

fn demote(state: &mut State, demotion: Demotion, changes: &mut Changes) -> Result<(), Rejection> {
    let is_restoring = |job: &&job::Job| matches!(job.kind, JobKind::Restore(_)) && job.drill().is_none();
    if let Some(job) = state.jobs_running().find(is_restoring) {
        return Err(Rejection::JobRuns(Box::new(job.clone())));
    }
    let is_altered = |table: &Table| table.is_being_altered() || table.definitions.pending().is_some();
    if state.tables().any(is_altered)
        || state.archive.unsent.as_ref().is_some_and(|round| round.end.is_some())
    {
        return Err(STALE);
    }
    let is_early = demotion.rejoins.is_some() && mutated!(archive RejoinDropsFirst);
    let timeline = timeline(state)?;
    // The leaders of the open round may have answered already.
    (timeline.demotion, timeline.is_open) = (Some(demotion), false);
    for id in state.user_tables() {
        state.set_mirror(id, Mirror { source: id, since: Hlc::MIN, state: MirrorState::Demoting }, changes);
    }
    if is_early {
        stand_by(state, End { successor: None }, 0, changes);
    }
    Ok(())
}

/// The last round is stored: the cluster is a standby that has applied it.
fn stand_by(state: &mut State, end: End, time_ms: u64, changes: &mut Changes) {
    let Some(Timeline { id, url, since, demotion, broken, .. }) = state.archive.timeline.take() else {
        return;
    };
    if let Some(backup) = state.backup_running().map(|job| job.id) {
        // One that is past its commit point reads no more rows.
        let _ = job::end(state, backup, None, JobEnd::Cancelled, time_ms, changes);
    }
    for id in state.user_tables() {
        let mirrored = if broken.contains(&id) { MirrorState::Damaged } else { MirrorState::Following };
        state.set_mirror(id, Mirror { source: id, since, state: mirrored }, changes);
    }
    let Demotion { rejoins, replicas, .. } = demotion.unwrap_or_default();
    state.archive.standby = state.schedules.remove(&url).map(|schedule| Standby {
        schedule,
        timeline: id,
        replicas,
        applied: since,
        defined: state.applied,
        end: Some(end),
        begun: None,
        rejoins,
        lost: None,
    });
    changes.schedules = true;
}
