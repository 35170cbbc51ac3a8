//! What makes the parts, hidden tables and holds agree with the definitions. Any worker may do it, also twice.

use super::generation::{Generation, is_wanted, parts_of};
use super::hidden::{follow_all, follow_source};
use super::part::{Part, PartId, later};
use crate::definition::{Feed, Kind, Spec};
use crate::limits::{HOLD_MARGIN_MS, PART_BYTES, PARTS_MAX, REPLACED_KEPT_MS};
use ebla_client::v1;
use ebla_kernel::definition::{FEED, Hold};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::{FEEDS_TABLE, REDO_TABLES, SECRETS_TABLE, is_feed_table, is_system_name};
use std::collections::{BTreeMap, HashSet};

type Tables<'a> = BTreeMap<&'a str, &'a v1::Table>;

#[derive(Debug)]
pub(crate) enum Chore<'a> {
    /// Sets or removes the hold of a table.
    Hold(&'a v1::Table, Option<Hold>),
    /// Creates the parts of the newest generation.
    Create(&'a Feed),
    /// Asks for a new generation.
    Rebuild(&'a Feed),
    /// The same for another policy.
    Upgrade(&'a Feed),
    /// Removes the rows of a generation.
    Remove(&'a [Part]),
    DropTable(&'a str),
    /// Gives a hidden table other guarantees.
    Reconfigure(v1::ReconfigureTableRequest),
    /// Changes its other settings.
    Change(v1::ChangeTableRequest),
}

/// The `tables`, with their `feeds`, must have been read after the `parts`.
pub(crate) fn chores<'a>(
    tables: &'a [v1::TableSummary],
    feeds: &'a [Feed],
    parts: &'a [Part],
    now: Hlc,
) -> Vec<Chore<'a>> {
    let (mut chores, mut by_table) = (Vec::new(), BTreeMap::<u32, Vec<&Feed>>::new());
    feeds.iter().for_each(|feed| by_table.entry(feed.table.id).or_default().push(feed));
    let of_table = |id: u32| by_table.get(&id).map_or(&[][..], Vec::as_slice);
    let used: HashSet<_> = parts
        .iter()
        .map(|part| part.id)
        .chain(feeds.iter().map(PartId::first_of))
        .map(PartId::sink_table)
        .collect();
    let by_name: Tables<'_> =
        tables.iter().flat_map(|summary| &summary.table).map(|table| (&*table.name, table)).collect();
    chores.extend(setting_changes(&by_name, feeds));
    // These may have a feed of a newer release.
    let mut foreign = HashSet::new();
    for (table, bytes) in tables.iter().filter_map(|summary| Some((summary.table.as_ref()?, summary.bytes))) {
        if table
            .definitions
            .iter()
            .any(|definition| definition.kind == FEED && Spec::decode(&definition.content).is_none())
        {
            foreign.insert(table.id);
        } else if is_feed_table(&table.name) && table.name != FEEDS_TABLE && !used.contains(&table.name) {
            chores.push(Chore::DropTable(&table.name));
        } else if table.restoring_job_id == 0 {
            chores.extend(
                hold_change(table, of_table(table.id), parts, now).map(|hold| Chore::Hold(table, hold)),
            );
            let own = of_table(table.id);
            chores.extend(own.iter().filter_map(|feed| next_generation((feed, own), parts, bytes, &by_name)));
        }
    }
    for copies in parts
        .chunk_by(|a, b| (a.id.table, a.id.feed, a.id.generation) == (b.id.table, b.id.feed, b.id.generation))
    {
        let id = copies[0].id;
        let feed = of_table(id.table).iter().find(|feed| feed.spec.id == id.feed);
        let kept_ms =
            if feed.is_some_and(|feed| feed.spec.sink == Kind::View) { REPLACED_KEPT_MS } else { 0 };
        let is_idle = copies.iter().all(|copy| later(copy.claim_ends, 1 + kept_ms) < now);
        if is_idle
            && !foreign.contains(&id.table)
            && feed.is_none_or(|feed| !is_wanted(feed, parts, id.generation))
        {
            chores.push(Chore::Remove(copies));
        }
    }
    chores
}

fn setting_changes<'a>(tables: &Tables<'a>, feeds: &[Feed]) -> Vec<Chore<'a>> {
    let sink =
        |feed: &Feed| Some(follow_source(tables.get(&*PartId::first_of(feed).sink_table())?, &feed.table));
    let mut chores: Vec<_> = feeds.iter().filter_map(sink).flatten().collect();
    let mut specs: Vec<_> =
        tables.values().filter(|table| !is_system_name(&table.name)).filter_map(|table| table.spec).collect();
    let shared = REDO_TABLES.into_iter().chain([FEEDS_TABLE]).filter_map(|name| tables.get(name));
    chores.extend(shared.filter_map(|table| follow_all(table, &specs)));
    if let Some(secrets) = tables.get(SECRETS_TABLE) {
        // They cannot be rebuilt, so they never get fewer copies.
        let replicas = secrets.spec.unwrap_or_default().replicas;
        specs.retain(|spec| spec.replicas > replicas);
        chores.extend(follow_all(secrets, &specs));
    }
    chores
}

/// `all` are the feeds of its table.
fn next_generation<'a>(
    (feed, all): (&'a Feed, &[&Feed]),
    parts: &[Part],
    bytes: u64,
    tables: &Tables<'_>,
) -> Option<Chore<'a>> {
    let Some(newest) = Generation::newest(feed, parts) else {
        // The claims of its last generation, or of a cancelled migration, must have ended: they write the same table (f2).
        let is_rival = |Part { id, .. }: &Part| {
            id.table == feed.table.id
                && (id.feed == feed.spec.id || all.iter().all(|other| other.spec.id != id.feed))
        };
        return (feed.spec.sink != Kind::Migration || !parts.iter().any(is_rival))
            .then_some(Chore::Create(feed));
    };
    let sink = tables.get(&*PartId::first_of(feed).sink_table());
    let is_lost = feed.spec.sink != Kind::Search && sink.is_none();
    // Release 0.3.0 made every sink strict. No query reads that of a migration.
    let has_other_policy = feed.spec.sink != Kind::Migration
        && newest.is_live()
        && sink.is_some_and(|sink| sink.spec.unwrap_or_default().policy != feed.table_spec().policy);
    let has_grown = feed.spec.sink != Kind::Migration
        && newest.is_live()
        && parts_by_size(feed, bytes) >= 2 * newest.parts().count();
    (newest.is_broken() || is_lost || has_grown)
        .then_some(Chore::Rebuild(feed))
        .or(has_other_policy.then_some(Chore::Upgrade(feed)))
}

/// The parts of a new generation, for a table of so many bytes.
pub(crate) fn parts_wanted(feed: &Feed, bytes: u64) -> usize {
    if feed.spec.sink == Kind::View || feed.spec.undivided {
        1
    } else {
        parts_by_size(feed, bytes).max(feed.spec.parts.min(PARTS_MAX).into())
    }
}

fn parts_by_size(feed: &Feed, bytes: u64) -> usize {
    if feed.spec.sink == Kind::View { 1 } else { (1 + bytes / PART_BYTES).min(PARTS_MAX.into()) as usize }
}

/// The hold that a table should have instead of its present one (f5).
fn hold_change(table: &v1::Table, feeds: &[&Feed], parts: &[Part], now: Hlc) -> Option<Option<Hold>> {
    let (present, spec) =
        (ebla_proto::definition::definitions(table).hold(now), table.spec.unwrap_or_default());
    let ago = |ms: u64| Hlc::new(now.ms().saturating_sub(ms), 0);
    let mut needs = Vec::new();
    for feed in feeds.iter().filter(|_| spec.kind() != v1::TableKind::Memory) {
        let own = parts_of(feed, parts);
        // A copy without a worker can be built again, if another one continues.
        let is_covered = |copy: &Part| {
            !copy.is_held(now)
                && own.iter().any(|other| other.id.any_copy() == copy.id.any_copy() && other.is_held(now))
        };
        let reads = own
            .iter()
            .filter(|copy| !copy.is_broken && !is_covered(copy))
            .filter_map(|copy| copy.progress.oldest_read());
        let reads = reads.chain((!feed.spec.paused).then_some(now));
        needs.extend(
            reads
                .map(|at| Hold { at, until_ms: at.ms().saturating_add(feed.spec.hold_ms) })
                .filter(|need| need.until_ms > now.ms()),
        );
    }
    let Some(wanted) =
        needs.into_iter().reduce(|a, b| Hold { at: a.at.min(b.at), until_ms: a.until_ms.max(b.until_ms) })
    else {
        return present.map(|_| None);
    };
    // A hold cannot bring back what may have been collected.
    let floor = present.map_or(ago(spec.retention_ms / 2), |present| present.at);
    let wanted = Hold { at: wanted.at.min(ago(HOLD_MARGIN_MS)).max(floor), ..wanted };
    let period_ms = feeds
        .iter()
        .map(|feed| feed.spec.hold_ms / 2)
        .fold(HOLD_MARGIN_MS.max(spec.retention_ms / 2), u64::min);
    let is_near = |present: Hold| {
        (wanted.at.ms() - present.at.ms()).max(wanted.until_ms.abs_diff(present.until_ms)) <= period_ms
    };
    (!present.is_some_and(is_near)).then_some(Some(wanted))
}
