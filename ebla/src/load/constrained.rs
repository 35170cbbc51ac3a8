//! Writes rows that servers may refuse one by one. A refused batch is bisected, earlier lines first.
//!
//! A table that refers to itself gets its parents before their children, and each cycle in one batch.

use super::chunk::Loaded;
use super::existing::{KEY_EXISTS, Table};
use super::limits::{GROUP_BYTES, GROUP_ROWS, ROW_OVERHEAD_BYTES, WINDOW_BYTES};
use super::row::LoadedRow;
use super::{Chunks, End, Loading, Written, action, end_of, unreadable};
use bytes::Bytes;
use ebla_client::{Batch, Condition, Error, Reason, Value};
use ebla_proto::clock::wall_ms;
use ebla_sql::{LoadTarget, RowLinks, sqlstate};
use petgraph::graph::{DiGraph, NodeIndex};
use std::collections::{HashMap, HashSet};

const FOREIGN_KEY_VIOLATION: &str = "23503";

/// The indexes of rows that are written together or not at all. Several rows form a cycle.
type Unit = Vec<usize>;

pub(super) fn links(target: &LoadTarget, row: &LoadedRow) -> RowLinks {
    match &row.value {
        Value::Bytes(value) => target.links(&row.key, value),
        Value::Counter(_) => RowLinks::default(),
    }
}

/// Writes units in their order, and tells how each row ended. Nothing is written after a failure.
pub(super) async fn write(table: &Table, rows: &[Loaded], units: &[Unit]) -> Vec<End> {
    let mut ends = vec![End::Skipped; rows.len()];
    let mut stack: Vec<_> = batches(rows, units).into_iter().rev().map(<[Unit]>::to_vec).collect();
    while let Some(mut units) = stack.pop() {
        let places = units.concat();
        let Some(first) = places.first().map(|place| &rows[*place].row) else { continue };
        let batch = places.iter().fold(Batch::new(), |batch, place| {
            let row = &rows[*place].row;
            batch.op((row.is_new || !table.replaces).then_some(Condition::Absent), action(row, wall_ms()))
        });
        let result = table.to.write_atomically(batch, &first.key).await;
        if !table.replaces && result.as_ref().is_err_and(|error| error.reason() == Reason::ConditionFailed) {
            let free = table.compare(rows, places.clone(), &mut ends).await;
            if places.iter().any(|place| matches!(ends[*place], End::Failed(_))) {
                break;
            }
            if free.len() < places.len() {
                units.iter_mut().for_each(|unit| unit.retain(|place| matches!(ends[*place], End::Skipped)));
                units.retain(|unit| !unit.is_empty());
                stack.push(units);
                continue;
            }
        }
        let end = match result {
            Err(error) if is_about_rows(&error) && units.len() > 1 => {
                let later = units.split_off(units.len() / 2);
                stack.extend([later, units]);
                continue;
            }
            Err(error) if is_about_rows(&error) => rejection(&error, first, places.len()),
            result => end_of(result),
        };
        places.into_iter().for_each(|place| ends[place] = end.clone());
        if matches!(end, End::Failed(_)) {
            break;
        }
    }
    ends
}

/// Cuts units into batches of bounded size. A repeated key begins a new one.
fn batches<'a>(rows: &[Loaded], units: &'a [Unit]) -> Vec<&'a [Unit]> {
    let (mut batches, mut start, mut bytes, mut keys) = (Vec::new(), 0, 0, HashSet::<&Bytes>::new());
    for (at, unit) in units.iter().enumerate() {
        let own = unit.iter().map(|place| &rows[*place].row);
        if keys.len() >= GROUP_ROWS || bytes >= GROUP_BYTES || own.clone().any(|row| keys.contains(&row.key))
        {
            batches.push(&units[start..at]);
            (start, bytes) = (at, 0);
            keys.clear();
        }
        bytes += own.clone().map(LoadedRow::bytes).sum::<usize>();
        keys.extend(own.map(|row| &row.key));
    }
    batches.extend((start < units.len()).then(|| &units[start..]));
    batches
}

/// Whether a part of the refused batch may be accepted. `QUERY_FAILED` comes from the expression of a constraint.
fn is_about_rows(error: &Error) -> bool {
    matches!(
        error.reason(),
        Reason::ConstraintViolated
            | Reason::QueryFailed
            | Reason::ConditionFailed
            | Reason::SchemaMismatch
            | Reason::BadRequest
            | Reason::BatchSpansTablets
    )
}

fn rejection(error: &Error, first: &LoadedRow, rows: usize) -> End {
    let mut why = match error.reason() {
        Reason::ConditionFailed if !first.is_new => KEY_EXISTS,
        Reason::ConditionFailed => "its default key belongs to another row: give a key, or call setval",
        _ => error.message(),
    }
    .to_owned();
    if rows > 1 {
        why = format!("it is one of {rows} lines that depend on each other, and are refused together: {why}");
    }
    if sqlstate(error) == FOREIGN_KEY_VIOLATION { End::Orphaned(why) } else { End::Rejected(why) }
}

/// Puts each row after its parents, and after the earlier rows with one of its unique values.
fn sorted(links: &[RowLinks]) -> Vec<Unit> {
    let mut graph = DiGraph::<usize, ()>::new();
    // The search returns unrelated nodes last to first.
    let mut nodes: Vec<NodeIndex> = (0..links.len()).rev().map(|place| graph.add_node(place)).collect();
    nodes.reverse();
    let mut first_owners = HashMap::new();
    for (row, node) in links.iter().zip(&nodes).rev() {
        for key in &row.own {
            if let Some(later) = first_owners.insert(key, *node) {
                graph.add_edge(later, *node, ());
            }
        }
    }
    for (row, node) in links.iter().zip(&nodes) {
        for parent in row.parents.iter().filter_map(|key| first_owners.get(key)) {
            graph.add_edge(*node, *parent, ());
        }
    }
    let unit = |component: Vec<NodeIndex>| {
        let mut unit: Unit = component.into_iter().map(|node| graph[node]).collect();
        unit.sort_unstable();
        unit
    };
    petgraph::algo::kosaraju_scc(&graph).into_iter().map(unit).collect()
}

fn weight(loaded: &Loaded) -> usize {
    loaded.row.bytes() + ROW_OVERHEAD_BYTES
}

impl Loading<'_> {
    /// Loads a table that refers to itself, window by window.
    pub(super) async fn run_sorted(
        &mut self,
        to: &Table,
        target: &LoadTarget,
        mut chunks: Chunks,
    ) -> anyhow::Result<()> {
        let (mut window, mut bytes) = (Vec::new(), 0);
        while let Some(chunk) = chunks.recv().await {
            let mut chunk = chunk.map_err(unreadable)?;
            self.admit(&mut chunk);
            bytes += chunk.rows.iter().map(weight).sum::<usize>();
            window.extend(chunk.rows);
            if bytes >= WINDOW_BYTES {
                window = self.write_window(to, target, window, WINDOW_BYTES / 2).await?;
                bytes = window.iter().map(weight).sum::<usize>();
            }
        }
        self.write_window(to, target, window, 0).await.map(drop)
    }

    /// Returns the rows whose parents may still come, as far as they fit `room_bytes`.
    async fn write_window(
        &mut self,
        to: &Table,
        target: &LoadTarget,
        rows: Vec<Loaded>,
        mut room_bytes: usize,
    ) -> anyhow::Result<Vec<Loaded>> {
        let mut all = Vec::with_capacity(rows.len());
        for loaded in &rows {
            all.push(links(target, &loaded.row));
            tokio::task::coop::consume_budget().await;
        }
        let units = tokio::task::spawn_blocking(move || sorted(&all)).await?;
        let mut ends = write(to, &rows, &units).await;
        // A row that waits must not replace a later line of its key.
        let last_lines: HashMap<Bytes, u64> = rows.iter().map(|at| (at.row.key.clone(), at.line)).collect();
        let mut waiting = Vec::new();
        for (at, end) in rows.iter().zip(&mut ends) {
            if matches!(end, End::Orphaned(_))
                && weight(at) <= room_bytes
                && last_lines[&at.row.key] == at.line
            {
                room_bytes -= weight(at);
                waiting.push(Loaded { line: at.line, row: at.row.clone() });
                *end = End::Skipped;
            }
        }
        self.settle(Written { rows, ends, keys: Vec::new() }, &mut HashSet::new()).map(|()| waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row is its own keys and those of its parents, a letter each.
    fn order(rows: &[(&str, &str)]) -> Vec<Unit> {
        let keys =
            |letters: &str| letters.bytes().map(|letter| Bytes::from(vec![letter])).collect::<Vec<_>>();
        let links: Vec<_> =
            rows.iter().map(|&(own, parents)| RowLinks { own: keys(own), parents: keys(parents) }).collect();
        sorted(&links)
    }

    #[test]
    fn parents_and_earlier_duplicates_come_first_and_cycles_stay_together() {
        assert_eq!(order(&[("a", "c"), ("b", "bz"), ("c", "b")]), [[1], [2], [0]]);
        assert_eq!(order(&[("au", "c"), ("bu", ""), ("c", "")]), [[2], [0], [1]]);
        assert_eq!(order(&[("a", "b"), ("b", "c"), ("c", "b")]), [vec![1, 2], vec![0]]);
    }
}
