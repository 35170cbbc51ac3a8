//! The standby's side of a continuous backup: batches, their publication, and promotion (rules y8 to y13).
//!
//! ```text
//!   Create* ──▶ (servers stage the files) ──▶ Begin ──▶ (leaders log the versions) ──▶ Publish
//! ```
//!
//! Every table of users is a [`Mirror`]. New storage has a hidden name until its batch is published.

use super::archive::{Batch, Fork, Standby, StandbyStep, TableImage};
use super::backup::NewTable;
use super::job::{self, JobEnd};
use super::keys::{self, WrappedKey};
use super::reconfigure;
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::role::TableRole;
use super::rounds::{self, is_local};
use super::spec::{TableKind, TableSpec, hidden_mirror_name};
use super::state::{State, Table};
use super::tables::{Opens, drop_tables, insert_new, new_tables_fit};
use crate::definition::{
    DIALECT, Definition, GROUPS, HASHED, MIRROR, Mirror, MirrorState, REPLAYED, REWRITTEN, TABLE,
};
use crate::hlc::Hlc;
use crate::ids::{JobId, Lineage, TableId};
use crate::mutated;
use std::collections::BTreeMap;

const STALE: Rejection = Rejection::StaleDefinition;

impl State {
    /// The tables that a standby serves, by their ids in the rounds.
    #[must_use]
    pub fn mirrors(&self) -> BTreeMap<TableId, &Table> {
        let named = self.tables().filter(|table| table.role() == TableRole::User);
        named.filter_map(|table| Some((table.definitions.mirror()?.source, table))).collect()
    }

    /// The storage that a standby has not published yet.
    pub fn hidden_mirrors(&self) -> impl Iterator<Item = &Table> {
        self.tables()
            .filter(|table| table.role() == TableRole::System && table.definitions.mirror().is_some())
    }

    /// A mirror that has lost writes.
    #[must_use]
    pub fn damaged_mirror(&self) -> Option<&Table> {
        self.mirrors().into_values().find(|table| table.is_damaged())
    }

    /// A mirror that may have lost writes is closed (y10). A source that is demoting exports it in full instead.
    pub(super) fn damage_mirror(&mut self, id: TableId, changes: &mut Changes) {
        let durable = self.table(id).filter(|table| table.spec.kind == TableKind::Durable);
        if let Some(mirror) = durable.and_then(|table| table.definitions.mirror())
            && matches!(mirror.state, MirrorState::Filling | MirrorState::Following)
            && !mutated!(archive OwnLossIgnored)
        {
            self.set_mirror(id, Mirror { state: MirrorState::Damaged, ..mirror }, changes);
        }
    }

    /// Makes a mirror an ordinary table.
    pub(super) fn end_mirror(&mut self, id: TableId, time_ms: u64, changes: &mut Changes) {
        let replayed = Definition::new(TABLE, REPLAYED, Hlc::new(time_ms + 1, 0).0.to_be_bytes().to_vec());
        self.store_definition(id, (Definition::new(TABLE, MIRROR, ""), true), changes);
        self.store_definition(id, (replayed, false), changes);
    }
}

impl Table {
    /// What it is doing, if it is a mirror.
    #[must_use]
    pub fn mirror_state(&self) -> Option<MirrorState> {
        self.definitions.mirror().map(|mirror| mirror.state)
    }

    /// Whether it is a mirror that has lost writes.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.mirror_state() == Some(MirrorState::Damaged)
    }
}

impl TableImage {
    /// The definitions that storage needs from its first row on.
    pub fn fixed_definitions(&self) -> impl Iterator<Item = &Definition> {
        [GROUPS, DIALECT, HASHED].into_iter().filter_map(|name| self.definitions.get(TABLE, name))
    }
}

fn standby(state: &mut State) -> Result<&mut Standby, Rejection> {
    state.archive.standby.as_mut().ok_or(STALE)
}

/// Takes a standby a step further.
pub(super) fn step(
    state: &mut State,
    step: StandbyStep,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    match step {
        StandbyStep::Join { schedule, timeline, replicas, lost } => {
            clear(state, &timeline, time_ms, changes)?;
            // Far from the lineages of other clusters, so that their session and watch tokens fit no tablet here.
            state.next.lineage = state.next.lineage.max(Lineage(time_ms.saturating_mul(1_000)));
            let (applied, defined) = (Hlc::MIN, state.applied);
            let (end, begun, rejoins) = (None, None, None);
            state.archive.standby =
                Some(Standby { schedule, timeline, replicas, applied, defined, end, begun, rejoins, lost });
            changes.schedules = true;
        }
        StandbyStep::Rejoin { timeline, replicas } => {
            let standby = standby(state)?;
            standby.rejoins = Some(timeline).filter(|timeline| *timeline != standby.timeline);
            standby.replicas = replicas.or(standby.replicas);
        }
        StandbyStep::Inherit(schedule) => standby(state)?.schedule = schedule,
        StandbyStep::Create { source, table, image, keys } => {
            return create(state, (source, table), &image, keys, changes);
        }
        StandbyStep::SetKeys { table, keys } => {
            standby(state)?;
            keys::check(&keys, 1)?;
            state.table(table).filter(|table| table.encrypted).ok_or(STALE)?;
            state.keys.set(table, keys, state.applied);
            changes.tables.insert(table);
        }
        StandbyStep::Damage(tables) => tables.into_iter().for_each(|table| state.note_loss(table, changes)),
        StandbyStep::Discard => {
            standby(state)?;
            discard(state, time_ms, changes);
        }
        StandbyStep::Begin(batch) => begin(state, batch, changes)?,
        StandbyStep::Publish { ts } => publish(state, ts, changes)?,
        StandbyStep::Switch { timeline, inherited } => switch(state, timeline, &inherited, changes)?,
        StandbyStep::Promote { timeline, force, accepts_loss } => {
            promote(state, timeline, (force, accepts_loss), time_ms, changes)?;
        }
    }
    Ok(Reply::Done)
}

/// Makes sure that a cluster which joins `timeline` has no tables (y13).
fn clear(state: &mut State, timeline: &str, time_ms: u64, changes: &mut Changes) -> Result<(), Rejection> {
    let tables = state.user_tables();
    match (&state.archive.standby, tables.first()) {
        (Some(standby), _) if standby.rejoins.as_deref() != Some(timeline) => return Err(STALE),
        (None, Some(table)) => return Err(Rejection::TableExists(Box::new(state.tables[table].clone()))),
        (None, None) if state.archive.timeline.is_some() => {
            let why = "this cluster has a continuous schedule: remove it with `ebla backup schedule remove`";
            return Err(Rejection::BadDefinition(why));
        }
        (Some(_), _) | (None, None) => {}
    }
    discard(state, time_ms, changes);
    if !mutated!(archive RejoinKeepsRows) {
        remove(state, &tables, time_ms, changes);
    }
    Ok(())
}

/// Cancels the restores of a standby, and drops its hidden storage. A begun batch that needs it cannot be published.
fn discard(state: &mut State, time_ms: u64, changes: &mut Changes) {
    for job in state.archive.restores.keys().copied().collect::<Vec<JobId>>() {
        // It is listed only while it runs.
        let _ = job::end(state, job, None, JobEnd::Cancelled, time_ms, changes);
    }
    let hidden: Vec<_> = state.hidden_mirrors().map(|table| table.id).collect();
    remove(state, &hidden, 0, changes);
}

fn remove(state: &mut State, tables: &[TableId], time_ms: u64, changes: &mut Changes) {
    for table in tables.iter().filter_map(|id| state.table(*id).cloned()).collect::<Vec<_>>() {
        state.free_name(&table, time_ms);
        state.table_dropped_ms = state.table_dropped_ms.max(time_ms);
    }
    drop_tables(state, tables, changes);
    reconfigure::forget_dropped(state, changes);
}

fn create(
    state: &mut State,
    (source, NewTable { spec, tablets }): (TableId, NewTable),
    image: &TableImage,
    keys: Option<Vec<WrappedKey>>,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    standby(state)?;
    let (name, spec) = (hidden_mirror_name(source), TableSpec { shape: image.shape, ..spec });
    new_tables_fit(state, std::iter::once((&*name, &spec, &tablets[..])))?;
    if let Some(keys) = &keys {
        keys::check(keys, 1)?;
        state.keys.check_room(keys.len())?;
    }
    let (table, tablets) = insert_new(state, name, spec, tablets, Opens::At(0), changes);
    let id = table.id;
    if let Some(keys) = keys {
        keys::encrypt(state, table, keys);
    }
    for definition in image.fixed_definitions() {
        state.store_definition(id, (definition.clone(), false), changes);
    }
    state.set_mirror(id, Mirror { source, since: Hlc::MIN, state: MirrorState::Filling }, changes);
    Ok(Reply::Created(state.tables[&id].clone(), tablets))
}

fn begin(state: &mut State, batch: Batch, changes: &mut Changes) -> Result<(), Rejection> {
    let exists = batch.changes.values().flatten().all(|(id, _)| state.table(*id).is_some());
    let standby = standby(state)?;
    let follows = match batch.since {
        Some(since) => {
            (since == standby.applied || mutated!(archive RoundSkipped)) && standby.begun.is_none()
        }
        None => batch.ts >= standby.applied,
    };
    if !follows || !exists || standby.rejoins.is_some() {
        return Err(STALE);
    }
    standby.begun = Some(batch.clone());
    if mutated!(archive DefinitionsEarly) {
        redefine(state, batch, changes);
    }
    Ok(())
}

fn publish(state: &mut State, ts: Hlc, changes: &mut Changes) -> Result<(), Rejection> {
    let begun = state.archive.standby.as_ref().and_then(|standby| standby.begun.as_ref());
    let begun = begun.filter(|batch| batch.ts == ts).ok_or(STALE)?;
    let mut published = begun.changes.values().flatten().map(|(id, _)| state.table(*id));
    if published.any(|table| table.is_none_or(Table::is_damaged)) {
        return Err(STALE);
    }
    let (index, standby) = (state.applied, standby(state)?);
    let batch = standby.begun.take().ok_or(STALE)?;
    (standby.applied, standby.end) = (ts, batch.end);
    if !batch.changes.is_empty() || batch.since.is_none() {
        standby.defined = index;
        changes.schedules = true;
        redefine(state, batch, changes);
    }
    Ok(())
}

/// Makes the tables those of the end of a batch.
fn redefine(state: &mut State, batch: Batch, changes: &mut Changes) {
    let is_replaced = |(source, table): &(TableId, &Table)| match batch.changes.get(source) {
        Some(change) => change.as_ref().is_none_or(|(id, _)| *id != table.id),
        None => batch.since.is_none(),
    };
    let replaced: Vec<_> =
        state.mirrors().into_iter().filter(is_replaced).map(|(_, table)| table.id).collect();
    // A change takes effect after its time.
    let time_ms = batch.ts.ms().saturating_sub(1);
    remove(state, &replaced, time_ms, changes);
    let mut renamed = Vec::new();
    for (source, (id, image)) in batch.changes.into_iter().filter_map(|(source, it)| Some((source, it?))) {
        let Some(old) = state.table(id).cloned() else { continue };
        if old.name != image.name {
            state.free_name(&old, time_ms);
            state.rename_table(id, image.name.clone());
            renamed.push(id);
        }
        take_image(state, &old, image, time_ms, changes);
        state.set_mirror(id, Mirror { source, since: batch.ts, state: MirrorState::Following }, changes);
    }
    // Clients follow a table by its name.
    changes.all |= !renamed.is_empty();
    for id in renamed {
        // The source may have rewritten it, so it does not count as a new table.
        let history = state.table(id).and_then(Table::name_history);
        state.date_name(id, history, time_ms);
    }
}

/// Gives storage the settings and definitions of an image. Its guarantees change only by a job.
fn take_image(state: &mut State, old: &Table, image: TableImage, time_ms: u64, changes: &mut Changes) {
    let keeps_history = |it: &Definition| {
        it.kind == TABLE
            && it.name == REWRITTEN
            && old.definitions.rewritten_at() > image.definitions.rewritten_at()
    };
    let is_shared = |it: &&Definition| !is_local(it) && !keeps_history(it);
    for gone in old.definitions.iter().filter(is_shared) {
        if image.definitions.get(&gone.kind, &gone.name).is_none() {
            state.store_definition(old.id, (gone.clone(), true), changes);
        }
    }
    for new in image.definitions.iter().filter(is_shared) {
        if old.definitions.get(&new.kind, &new.name).is_none_or(|present| present.bytes != new.bytes) {
            state.store_definition(old.id, (new.clone(), false), changes);
        }
    }
    let TableSpec { replicas, min_in_sync, ack, retention_ms, policy, .. } = old.spec;
    let spec = TableSpec { replicas, min_in_sync, ack, retention_ms, ..image.shaped_spec() };
    let Some(table) = state.tables.get_mut(&old.id) else { return };
    table.spec = if spec.check().is_ok() { spec } else { TableSpec { policy, ..spec } };
    table.leader_zone = image.leader_zone;
    if old.role() != TableRole::User {
        table.created_ms = time_ms;
    }
    // No revision undoes this, so a later backup cannot reach back across it.
    state.revisions.discarded_ms.insert(old.id, time_ms);
}

fn switch(
    state: &mut State,
    timeline: String,
    inherited: &[(TableId, TableId)],
    changes: &mut Changes,
) -> Result<(), Rejection> {
    let ids: BTreeMap<_, _> = inherited.iter().copied().collect();
    let renumber = |(source, table): (TableId, &Table)| {
        Some((table.id, Mirror { source: *ids.get(&source)?, ..table.definitions.mirror()? }))
    };
    let mirrors: Vec<_> = state.mirrors().into_iter().map(renumber).collect::<Option<_>>().ok_or(STALE)?;
    let standby = standby(state)?;
    standby.end.take().ok_or(STALE)?;
    standby.timeline = timeline;
    mirrors.into_iter().for_each(|(id, mirror)| state.set_mirror(id, mirror, changes));
    Ok(())
}

fn promote(
    state: &mut State,
    id: String,
    (force, accepts_loss): (bool, bool),
    time_ms: u64,
    changes: &mut Changes,
) -> Result<(), Rejection> {
    let Some(standby) = state.archive.standby.clone() else {
        return resume(state, id, force, time_ms, changes);
    };
    let is_successor = standby.end.is_some_and(|end| {
        end.successor.is_some() && (end.successor == state.cluster_id || mutated!(archive AnyStandbyPromotes))
    });
    if !is_successor && !force {
        return Err(Rejection::NotSuccessor);
    }
    let is_finished = standby.begun.is_none() || mutated!(archive HalfRoundStays);
    let is_whole = is_finished && standby.applied > Hlc::MIN && state.damaged_mirror().is_none();
    if !is_whole && !accepts_loss {
        return Err(Rejection::StandbyIncomplete);
    }
    discard(state, time_ms, changes);
    let inherited: Vec<_> = state.mirrors().into_iter().map(|(source, table)| (source, table.id)).collect();
    let time_ms = time_ms.max(standby.begun.map_or(standby.applied, |batch| batch.ts).ms());
    state.user_tables().into_iter().for_each(|table| state.end_mirror(table, time_ms, changes));
    let since = if is_whole { standby.applied } else { Hlc::new(time_ms + 1, 0) };
    let fork = Fork { parent: standby.timeline, inherited: is_whole.then_some(inherited) };
    let url = standby.schedule.url.clone();
    state.archive.standby = None;
    state.schedules.insert(url.clone(), standby.schedule);
    rounds::begin(state, (id, url), since, Some(fork), changes);
    Ok(())
}

/// Takes a demotion back. If its last round is committed, the successor may see that, so the timeline forks.
fn resume(
    state: &mut State,
    id: String,
    force: bool,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<(), Rejection> {
    let timeline =
        state.archive.timeline.as_mut().filter(|timeline| timeline.demotion.is_some()).ok_or(STALE)?;
    if !force {
        return Err(Rejection::NotSuccessor);
    }
    (timeline.demotion, timeline.is_open) = (None, false);
    let (parent, url, since, is_whole) =
        (timeline.id.clone(), timeline.url.clone(), timeline.since, timeline.broken.is_empty());
    let tables = state.user_tables();
    tables.iter().for_each(|table| state.end_mirror(*table, time_ms, changes));
    if state.archive.unsent.as_ref().is_some_and(|round| round.end.is_some())
        && !mutated!(archive SharedTimeline)
    {
        let inherited = is_whole.then(|| tables.into_iter().map(|table| (table, table)).collect());
        rounds::begin(state, (id, url), since, Some(Fork { parent, inherited }), changes);
    }
    Ok(())
}
