//! Deletes blocks that a table does not keep any more, although their points were written to stay longer.
//!
//! A run expires with its block, as long as the table kept blocks when the run was written. After a change to
//! a shorter time no query shows older blocks, but their runs would stay on the disk, perhaps for ever. So the
//! leader of a tablet deletes them, as one range of each slot. Each block first stays hidden for the retention
//! of the table: until then, a longer time shows its points again. While no master tells of changes nothing is
//! deleted, because the table may keep more by now.

use super::limits::OLD_BLOCKS_NEWS_MS;
use crate::request::Node;
use crate::request::read::{At, FIRST_ROW, Rows, ScanOptions};
use crate::storage::store::pins::PinKind;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{TableId, TabletId};
use ebla_kernel::op::Action;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::series::{Blocks, runs_before};
use ebla_proto::error::ApiError;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The state of the tablets that are led here.
#[derive(Default)]
pub struct OldBlocks {
    places: HashMap<TabletId, Place>,
}

#[derive(Clone, Copy)]
struct Place {
    blocks: Blocks,
    /// Since when the table is known to keep these blocks.
    since_ms: u64,
    /// Nothing is left before this block.
    first: u32,
}

impl OldBlocks {
    /// Forgets all tablets but these.
    pub fn retain(&mut self, ids: &HashSet<TabletId>) {
        self.places.retain(|id, _| ids.contains(id));
    }

    /// Deletes what a tablet still has of old blocks.
    ///
    /// # Errors
    /// When the tablet cannot be read or written now: look again later.
    pub async fn look_at(&mut self, node: &Arc<Node>, tablet: &Arc<TabletHandle>) -> Result<(), ApiError> {
        let Some((table, blocks)) = kept(node, tablet.table) else { return Ok(()) };
        let time_ms = (node.clock.now_ms(), table.collected_after_ms(node.clock.now()));
        let Some(first) = self.due(tablet.id, blocks, time_ms) else { return Ok(()) };
        let read = node.begin_closed_read(&table, tablet, At::Present, PinKind::Firm).await?;
        for range in read.run_on_thread(move |rows| find(rows, first)).await?.value {
            if kept(node, tablet.table).is_none_or(|(_, now)| now != blocks) {
                return Ok(());
            }
            let (from, to) = (range.start().clone(), range.end().cloned());
            node.write_own(tablet, &table, vec![Action::DeleteRange { from, to }]).await?;
        }
        if let Some(place) = self.places.get_mut(&tablet.id) {
            place.first = first;
        }
        Ok(())
    }

    /// The first block that stays, if a tablet may have some before it that are to be deleted now. Their last
    /// one has been hidden for the retention.
    fn due(&mut self, id: TabletId, blocks: Blocks, (now_ms, retention_ms): (u64, u64)) -> Option<u32> {
        let new = Place { blocks, since_ms: now_ms, first: 1 };
        let place = self.places.entry(id).or_insert(new);
        if place.blocks != blocks {
            *place = new;
        }
        let hidden_ms = now_ms.saturating_sub(retention_ms.saturating_add(OLD_BLOCKS_NEWS_MS));
        let first = blocks.first_kept(Hlc::new(hidden_ms, 0));
        (hidden_ms >= place.since_ms && first > place.first).then_some(first)
    }
}

/// A series table with the blocks that it keeps. None while it is restored, or no master tells of changes.
fn kept(node: &Node, id: TableId) -> Option<(Arc<TableInfo>, Blocks)> {
    let table = Arc::clone(node.routes.now().table_of(id)?);
    let is_certain = table.table.restoring_job_id == 0 && node.routes.confirms(&table);
    let blocks = Blocks::of(table.shape).filter(|_| is_certain)?;
    Some((table, blocks))
}

/// The slots that have a run in a block before `first`, with the range of all these runs.
fn find(rows: Rows<'_>, first: u32) -> Result<Vec<KeyRange>, ApiError> {
    let mut found = Vec::new();
    for slot in 0..=u8::MAX {
        let runs = runs_before(slot, first).and_then(|runs| runs.intersect(&rows.tablet.range));
        let Some(range) = runs else { continue };
        if !rows.page(range.clone(), ScanOptions::KEYS, &FIRST_ROW)?.rows.is_empty() {
            found.push(range);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instruction_tests::handle;
    use crate::request::read::Files;
    use crate::shared_by_tests::open_server;
    use crate::storage::store::Applied;
    use bytes::Bytes;
    use ebla_kernel::op::{Body, Change};
    use ebla_kernel::shape::Shape;
    use ebla_kernel::shape::log::Offset;
    use ebla_kernel::shape::series::{Chunk, RunKey};

    #[test]
    fn only_runs_that_would_stay_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let tablet = handle();
        let run = |slot, block, expires_ms| {
            let (chunk, offset) = (Chunk { block, number: 3 }, Offset::default());
            let key = RunKey { slot, series: "cpu".into(), chunk, offset }.to_key();
            Change::Put { key, body: Body::Value(Bytes::new()), expires_ms }
        };
        for change in [run(1, 7, None), run(2, 7, Some(5)), run(3, 8, None), run(4, 2, Some(20))] {
            let written = Applied { table: tablet.table, ts: Hlc(1), change: &change };
            node.reader.store.apply(&[written]).unwrap();
        }
        let found = find(node.reader.unchecked(&tablet, Hlc::new(9, 0), Files::Read), 8).unwrap();
        assert_eq!(found, [1, 4].map(|slot| runs_before(slot, 8).unwrap()));
    }

    #[test]
    fn a_block_is_hidden_for_the_retention_before_it_is_deleted() {
        let keeping = |keep_ms| {
            Blocks::of(Shape::Series { block_ms: 100_000, keep_ms: Some(keep_ms) }).expect("a series table")
        };
        let (id, retention_ms, set_ms) = (TabletId(1), 3_600_000, 10_000_000);
        let wait_ms = retention_ms + OLD_BLOCKS_NEWS_MS;
        let mut old = OldBlocks::default();
        let mut due = |keep_ms, now_ms| {
            let first = old.due(id, keeping(keep_ms), (now_ms, retention_ms));
            if let Some(first) = first {
                old.places.get_mut(&id).unwrap().first = first;
            }
            first
        };
        assert_eq!(due(1_000_000, set_ms), None);
        assert_eq!(due(1_000_000, set_ms + wait_ms - 1), None);
        assert_eq!(due(1_000_000, set_ms + wait_ms), Some(90));
        // The next block was hidden later.
        assert_eq!(due(1_000_000, set_ms + wait_ms + 99_999), None);
        assert_eq!(due(1_000_000, set_ms + wait_ms + 100_000), Some(91));
        // Each change of the time counts again.
        let changed_ms = set_ms + 2 * wait_ms;
        assert_eq!(due(500_000, changed_ms), None);
        assert_eq!(due(1_000_000, changed_ms + wait_ms), None);
        assert_eq!(due(1_000_000, changed_ms + 2 * wait_ms), Some(199));
    }
}
