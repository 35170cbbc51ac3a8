//! Lets dialects remove their garbage. The leader walks a tablet after it was written or its table was changed, and
//! when a row becomes garbage by its age. A new leader walks once. After that, an idle tablet is not read.
//! Walks wait while the map is outdated, because the rules for garbage may have changed.

use super::dialects::{dialect_of, stopped};
use super::limits::{TIDY_EVERY, TIDY_REST_FACTOR, TIDY_WALKS_APART_MS};
use super::queue::{Call, Class};
use super::stored::{TabletRows, scope};
use super::task;
use crate::request::{Node, from_file};
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::edit::{RowEdit, Rows, Tidied};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::shape::Shape;
use ebla_proto::error::{ApiError, Reason};
use futures::future::try_join_all;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// An extension of a tablet: its last walk.
#[derive(Default)]
struct Walks(Mutex<Walk>);

#[derive(Clone, Copy, Default)]
struct Walk {
    /// The earliest start of the next one.
    next_ms: u64,
    /// The applied timestamp and the newest version of a definition at its start. None if it did not finish.
    seen: Option<(Hlc, u64)>,
    due_ms: Option<u64>,
}

impl Walks {
    fn last(&self) -> MutexGuard<'_, Walk> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Walks the tablets that are due, for ever. Tables that may evict do not wait for the long walks of others.
pub async fn keep_tidy(node: Arc<Node>) {
    tokio::join!(walk_in_turn(Arc::clone(&node), true), walk_in_turn(node, false));
}

async fn walk_in_turn(node: Arc<Node>, are_hashed: bool) {
    loop {
        tokio::time::sleep(TIDY_EVERY).await;
        let tables: Vec<_> = node
            .routes
            .now()
            .tables()
            .filter(|table| table.shape == Shape::Dialect && table.mirror.is_none())
            .cloned()
            .collect();
        for table in tables
            .iter()
            .filter(|table| table.table.restoring_job_id == 0 && table.definitions.is_hashed() == are_hashed)
        {
            let directory = node.directory.load_full();
            let here = directory.table(table.id).into_iter().flat_map(|tablets| tablets.iter());
            let led: Vec<_> = here.filter(|tablet| tablet.serving().is_some()).map(Arc::downgrade).collect();
            drop(directory);
            for tablet in led.iter().filter_map(std::sync::Weak::upgrade) {
                walk_if_due(&node, table, &tablet).await;
            }
        }
    }
}

async fn walk_if_due(node: &Arc<Node>, table: &Arc<TableInfo>, tablet: &Arc<TabletHandle>) {
    let (walks, now_ms) = (tablet.extensions.get::<Walks>(), node.clock.now_ms());
    let defined = table.definitions.iter().map(|definition| definition.version).max().unwrap_or(0);
    let seen = (tablet.applied_ts(), defined);
    let last = *walks.last();
    let has_news = last.seen != Some(seen) || last.due_ms.is_some_and(|due_ms| due_ms <= now_ms);
    // A dropped family or a stricter rule frees its space at once.
    let is_redefined = last.seen.is_some_and(|(_, before)| before != defined);
    let has_rested = is_redefined || now_ms >= last.next_ms;
    if !has_news || !has_rested || !node.routes.is_current() {
        return;
    }
    let walked = walk(node, table, tablet).await;
    let walked =
        walked.inspect_err(|error| tracing::debug!(tablet = %tablet.id, %error, "a tidy walk ended early"));
    let (seen, due_ms) = walked.map_or((None, None), |due_ms| (Some(seen), due_ms));
    let apart_ms = dialect_of(node, table).ok().and_then(|dialect| dialect.tidy_pause_ms());
    let (ended_ms, (least_ms, most_ms)) =
        (node.clock.now_ms(), apart_ms.unwrap_or(TIDY_WALKS_APART_MS).into_inner());
    let pause_ms = (ended_ms.saturating_sub(now_ms) * u64::from(TIDY_REST_FACTOR)).clamp(least_ms, most_ms);
    *walks.last() = Walk { next_ms: ended_ms + pause_ms, seen, due_ms };
}

/// Gives the time at which the next row becomes garbage.
async fn walk(
    node: &Arc<Node>,
    table: &Arc<TableInfo>,
    tablet: &Arc<TabletHandle>,
) -> Result<Option<u64>, ApiError> {
    let (mut place, mut due_ms) = (Some(Bytes::new()), None);
    while let Some(from) = place {
        node.check_serving(table, tablet, tablet.range.start())?;
        // Garbage is defined by the present rules, which may change during a long walk.
        let table = node.table(&table.table.name)?;
        let (began, parts) = (Instant::now(), (Arc::clone(node), Arc::clone(&table), Arc::clone(tablet)));
        let tidied = from_file(move || step(&parts.0, &parts.1, &parts.2, &from)).await??;
        let rest = began.elapsed() * TIDY_REST_FACTOR;
        run_all(node, (&table, tablet), tidied.edits, Class::default()).await?;
        if !node.routes.is_current() {
            return Err(ApiError::new(Reason::Unavailable, "no master confirms the rules of the table"));
        }
        (place, due_ms) = (tidied.next, due_ms.into_iter().chain(tidied.due_ms).min());
        if !tidied.is_urgent {
            tokio::time::sleep(rest).await;
        }
    }
    Ok(due_ms)
}

/// Runs the edits of a step. Tells whether all have succeeded.
pub(super) async fn run_all(
    node: &Arc<Node>,
    target: (&Arc<TableInfo>, &Arc<TabletHandle>),
    edits: Vec<Box<dyn RowEdit>>,
    class: Class,
) -> Result<bool, ApiError> {
    let mut calls = Vec::new();
    for edit in edits {
        calls.push(finish(node, target, Call { class, ..Call::of_server(node, Arc::new([edit])) }));
    }
    Ok(!try_join_all(calls).await?.contains(&false))
}

async fn finish(
    node: &Arc<Node>,
    target: (&Arc<TableInfo>, &Arc<TabletHandle>),
    call: Call,
) -> Result<bool, ApiError> {
    loop {
        let ran = task::run(node, target, Call { deadline: node.deadline(0), ..call.clone() }).await?;
        match ran.answers.first() {
            Some(Ok(answer)) if answer == Tidied::UNFINISHED => {}
            answer => return Ok(answer.is_some_and(Result::is_ok)),
        }
    }
}

fn step(node: &Node, table: &TableInfo, tablet: &TabletHandle, place: &Bytes) -> Result<Tidied, ApiError> {
    let now = node.clock.now();
    let mut stored = TabletRows::for_walk(node, tablet, now);
    let mut rows = Rows::reading(scope(table, tablet, now.ms()), &mut stored);
    Arc::clone(dialect_of(node, table)?).tidy(&mut rows, place).map_err(stopped)
}
