//! Packs the chunks of the series that this server leads, some time after they have ended.
//!
//! Each chunk is looked at twice: soon, when it may have many runs, and a day later, when it may have late
//! ones. Later points stay as they were written. The packer reads at the closed timestamp, so nothing can
//! appear among the runs any more. One write replaces exactly those that it read
//! (`ebla_kernel::shape::pack`).
//!
//! The last points of a tablet that rests are packed, too: its leader closes a later timestamp, because reads
//! at the old one would soon be before the retention of the table.
//!
//! On its rounds it also lets old blocks be deleted (`old_blocks.rs`).

use super::limits::{PACK_AT_ONCE, PACK_EVERY, PACK_KEYS_BYTES, PACK_PAUSE};
use super::old_blocks::OldBlocks;
use super::walk::{ChunkRuns, Walk};
use crate::request::Node;
use crate::request::read::{At, Partial, Rows};
use crate::storage::store::pins::PinKind;
use crate::storage::store::scan::Row;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::ids::TabletId;
use ebla_kernel::limits::{PACKED_LATE_MS, PACKED_SOON_MS};
use ebla_kernel::op::{Action, Body, Cause};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::pack::{Capacity, Packed, Read, is_due, pack};
use ebla_kernel::shape::run::MalformedRun;
use ebla_kernel::shape::series::{Blocks, Chunk, Names, RunKey, Selection};
use ebla_proto::error::ApiError;
use futures::future::try_join_all;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tracing::{debug, warn};

/// Packs what is led here.
pub struct Packer {
    node: Arc<Node>,
    places: HashMap<TabletId, Place>,
    old_blocks: OldBlocks,
}

/// The next chunks of a tablet to check: for the first time, and a day later.
#[derive(Clone, Copy)]
struct Place {
    soon: Chunk,
    late: Chunk,
}

/// A run that takes the place of others, and how long it stays.
struct Ready {
    packed: Packed,
    ttl_ms: Option<u64>,
}

impl Packer {
    /// The packer of a server.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, places: HashMap::new(), old_blocks: OldBlocks::default() }
    }

    /// Runs for ever.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(PACK_EVERY).await;
            let (directory, routes) = (self.node.directory.load_full(), self.node.routes.now());
            let led = directory.tablets().filter(|tablet| tablet.serving().is_some() && !tablet.is_sealed());
            let led = led.filter_map(|tablet| {
                let table = routes.table_of(tablet.table).filter(|table| table.mirror.is_none())?;
                Some((Arc::clone(tablet), Arc::clone(table), Blocks::of(table.shape)?))
            });
            let led: Vec<(Arc<TabletHandle>, Arc<TableInfo>, Blocks)> = led.collect();
            let ids: HashSet<TabletId> = led.iter().map(|(tablet, ..)| tablet.id).collect();
            self.places.retain(|id, _| ids.contains(id));
            self.old_blocks.retain(&ids);
            for (tablet, table, blocks) in led {
                if let Err(error) = self.look_at(&tablet, &table, blocks).await {
                    debug!(tablet = %tablet.id, %error, "points are packed in a later round");
                }
                if let Err(error) = self.old_blocks.look_at(&self.node, &tablet).await {
                    debug!(tablet = %tablet.id, %error, "old points are deleted in a later round");
                }
            }
        }
    }

    /// Packs the chunks that are due by now.
    async fn look_at(
        &mut self,
        tablet: &Arc<TabletHandle>,
        table: &Arc<TableInfo>,
        blocks: Blocks,
    ) -> Result<(), ApiError> {
        let now_ms = self.node.clock.now_ms();
        // The last chunk that was due before this server led the tablet may not have been packed.
        let before = |age_ms: u64| {
            let due = blocks.chunk_of(now_ms.saturating_sub(age_ms) * 1_000);
            blocks.chunk_of(blocks.start_of(due).saturating_sub(1))
        };
        let new = Place { soon: before(PACKED_SOON_MS), late: before(PACKED_LATE_MS) };
        let mut place = *self.places.entry(tablet.id).or_insert(new);
        let is_over =
            |chunk: Chunk, age_ms: u64| blocks.start_of(blocks.after(chunk)) / 1_000 + age_ms <= now_ms;
        while is_over(place.soon, PACKED_SOON_MS) {
            self.pack(tablet, table, blocks, place.soon).await?;
            place.soon = blocks.after(place.soon);
            self.places.insert(tablet.id, place);
        }
        while is_over(place.late, PACKED_LATE_MS) {
            self.pack(tablet, table, blocks, place.late).await?;
            place.late = blocks.after(place.late);
            self.places.insert(tablet.id, place);
        }
        Ok(())
    }

    /// Packs one chunk of all series of a tablet.
    async fn pack(
        &self,
        tablet: &Arc<TabletHandle>,
        table: &Arc<TableInfo>,
        blocks: Blocks,
        chunk: Chunk,
    ) -> Result<(), ApiError> {
        let mut rest = Some(tablet.range.clone());
        while let Some(range) = rest {
            let read = self.node.begin_closed_read(table, tablet, At::Present, PinKind::Firm).await?;
            let end = range.end().cloned();
            let Partial { found: ready, next } =
                read.run_on_thread(move |rows| find(rows, range, blocks, chunk)).await?.value;
            try_join_all(ready.into_iter().map(|ready| self.write(tablet, table, ready))).await?;
            rest = next.and_then(|next| KeyRange::new(next, end).ok());
            if rest.is_some() {
                tokio::time::sleep(PACK_PAUSE).await;
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        tablet: &Arc<TabletHandle>,
        table: &TableInfo,
        Ready { packed, ttl_ms }: Ready,
    ) -> Result<(), ApiError> {
        let runs = packed.merged.len() as u64;
        let delete = |key| Action::Delete { key, cause: Cause::Deleted };
        let put = Action::Set { key: packed.key, value: packed.run, ttl_ms };
        let actions = packed.merged.into_iter().map(delete).chain([put]).collect();
        self.node.write_own(tablet, table, actions).await?;
        metrics::counter!("ebla_series_packed_runs_total").increment(runs);
        Ok(())
    }
}

/// Merges what is due of a chunk.
fn find(
    rows: Rows<'_>,
    range: KeyRange,
    blocks: Blocks,
    chunk: Chunk,
) -> Result<Partial<Vec<Ready>>, ApiError> {
    let (end_us, now_ms) = (blocks.start_of(blocks.after(chunk)), rows.reader.clock.now_ms());
    let wanted = Selection { names: Names::Prefix(Bytes::new()), first: chunk, last: chunk };
    let (mut ready, mut keys_bytes) = (Vec::new(), 0);
    let next = Walk { rows, range, wanted, merging: None }.chunks(|found| {
        if is_due(end_us, found.runs.len(), now_ms) {
            let series = found.series.clone();
            keys_bytes += found.runs.len() * series.len();
            match merged(found, blocks, now_ms) {
                Ok(merged) => ready.extend(merged),
                // Queries of the series say so, too. The others are packed all the same.
                Err(error) => warn!(series = %series.escape_ascii(), %error, "cannot pack points"),
            }
        }
        Ok(ready.len() < PACK_AT_ONCE && keys_bytes < PACK_KEYS_BYTES)
    })?;
    Ok(Partial { found: ready, next })
}

fn merged(found: ChunkRuns, blocks: Blocks, now_ms: u64) -> Result<Vec<Ready>, MalformedRun> {
    // The merged run stays as long as the last of its parts would have.
    let ends_ms = found.runs.iter().map(|(_, row)| row.expires_ms.unwrap_or(u64::MAX)).max();
    let ttl_ms = match ends_ms {
        None | Some(u64::MAX) => None,
        Some(end_ms) if end_ms > now_ms => Some(end_ms - now_ms),
        Some(_) => return Ok(Vec::new()),
    };
    let read = |(key, row): (RunKey, Row)| match row.body {
        Some(Body::Value(run)) => Some(Read { key, run }),
        Some(Body::Tombstone(_) | Body::Counter(_) | Body::Sealed(_)) | None => None,
    };
    let Some(runs) = found.runs.into_iter().map(read).collect::<Option<Vec<Read>>>() else {
        return Ok(Vec::new());
    };
    let packed = pack(&runs, blocks, Capacity::default())?;
    Ok(packed.into_iter().map(|packed| Ready { packed, ttl_ms }).collect())
}
