//! Deletes the oldest messages of lanes that take more bytes than their table allows.
//!
//! The leader of a tablet reads each message once, to count its bytes. It reads at the closed timestamp, so
//! no message can appear among those that are counted. One write deletes messages and sets the row that says
//! up to where. So a consumer group learns of its gap, also if the server fails in between.
//!
//! The same row has the count of its lane. So a server keeps only the lanes in memory that had messages
//! lately, and a new leader reads only what the row does not know.

use super::lane_bytes::{LaneBytes, Piece};
use super::limits::{
    LANE_LOOK_BACK_MS, LANE_PACKED, TRIM_EVERY, TRIM_PAUSE, TRIM_REST, TRIM_REST_MAX, TRIM_ROWS, TRIM_STEP,
};
use super::read::lane_row;
use crate::limits::SCAN_PAGE_WORK;
use crate::request::read::{At, Files, Partial, Rows, SCAN_PAGE, ScanOptions, TabletRead, from_file};
use crate::request::{Node, store_error};
use crate::storage::store::pins::PinKind;
use crate::storage::store::scan::{Order, PageLimits, Row};
use crate::storage::store::user_key;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::definition::Definitions;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TabletId;
use ebla_kernel::key::successor;
use ebla_kernel::op::{Action, Body, Cause};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::log::{self, LogKey, Offset, Part};
use ebla_proto::error::ApiError;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;
use tracing::debug;

/// Only the next key, unless many that have expired lie before it.
const FIRST: PageLimits = PageLimits { rows_max: 1, bytes_max: usize::MAX, work_max: SCAN_PAGE_WORK };

/// What one write deletes.
const BATCH: PageLimits = PageLimits { rows_max: TRIM_ROWS, bytes_max: usize::MAX, work_max: SCAN_PAGE_WORK };

/// Keeps the lanes that are led here within their limit.
pub struct Trimmer {
    node: Arc<Node>,
    tablets: HashMap<TabletId, Counts>,
}

/// What is known of the lanes of a tablet.
struct Counts {
    /// Bytes that the messages of one lane may take.
    bytes_max: u64,
    /// A lane without a later message is not too large ...
    upto: Hlc,
    /// ... once each lane was looked at.
    is_complete: bool,
    /// Those that had messages lately, by what the keys of their messages begin with.
    lanes: BTreeMap<Bytes, LaneBytes>,
}

impl Counts {
    /// What is known at first. Lanes that had their last message before `upto` are judged by their files.
    fn new(bytes_max: u64, upto: Hlc) -> Self {
        Self { bytes_max, upto, is_complete: false, lanes: BTreeMap::new() }
    }
}

/// A tablet whose lanes have a limit.
struct Limited {
    tablet: Arc<TabletHandle>,
    table: Arc<TableInfo>,
    bytes_max: u64,
    keep_ms: Option<u64>,
}

impl Trimmer {
    /// The trimmer of a server.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, tablets: HashMap::new() }
    }

    /// Runs for ever.
    pub async fn run(mut self) {
        let mut pause = TRIM_EVERY;
        loop {
            tokio::time::sleep(pause).await;
            let began = Instant::now();
            let led = self.led();
            let ids: HashSet<TabletId> = led.iter().map(|limited| limited.tablet.id).collect();
            self.tablets.retain(|id, _| ids.contains(id));
            for limited in led {
                if !self.node.routes.confirms(&limited.table) {
                    continue;
                }
                if let Err(error) = self.look_at(&limited).await {
                    debug!(tablet = %limited.tablet.id, %error, "old messages are deleted in a later round");
                }
            }
            pause = (began.elapsed() * TRIM_REST).clamp(TRIM_EVERY, TRIM_REST_MAX);
        }
    }

    fn led(&self) -> Vec<Limited> {
        let (directory, routes) = (self.node.directory.load_full(), self.node.routes.now());
        let led = directory.tablets().filter(|tablet| tablet.serving().is_some() && !tablet.is_sealed());
        let limited = led.filter_map(|tablet| {
            let table = routes.table_of(tablet.table).filter(|table| table.mirror.is_none())?;
            let Shape::Log { keep_bytes, keep_ms, .. } = table.shape else { return None };
            let keep_bytes = table.definitions.lane_limit(keep_bytes, self.node.clock.now_ms());
            let (tablet, table) = (Arc::clone(tablet), Arc::clone(table));
            Some(Limited { tablet, table, bytes_max: keep_bytes?, keep_ms })
        });
        limited.collect()
    }

    /// Counts the new messages of a tablet, and deletes old ones where they are too many.
    async fn look_at(&mut self, limited: &Limited) -> Result<(), ApiError> {
        let (tablet, bytes_max) = (&limited.tablet, limited.bytes_max);
        let known = self.tablets.get(&tablet.id).filter(|counts| counts.bytes_max == bytes_max);
        if known.is_some_and(|counts| counts.is_complete && counts.upto >= tablet.applied_ts()) {
            return Ok(());
        }
        let read =
            Arc::new(self.node.begin_closed_read(&limited.table, tablet, At::Present, PinKind::Firm).await?);
        let at = read.at();
        let mut counts = resume(self.tablets.remove(&tablet.id), bytes_max, &limited.table.definitions, at);
        let mut rest = Some(tablet.range.clone());
        while let Some(range) = rest {
            let (look, read_now) = (Look { counts, counted: Vec::new() }, Arc::clone(&read));
            let looked = from_file(move || read_now.run(Files::Read, |rows| look.run(rows, &range)));
            let Partial { found: look, next } = looked.await??.value;
            (counts, rest) = (look.counts, next.and_then(|next| Order::Forward.rest(&tablet.range, &next)));
            for prefix in look.counted {
                let Some(lane) = counts.lanes.get_mut(&prefix) else { continue };
                if let Err(error) = self.trim(limited, &read, &prefix, lane).await {
                    // What was counted stays known.
                    self.tablets.insert(limited.tablet.id, counts);
                    return Err(error);
                }
                if lane.upto >= Offset::end_of(at) && lane.is_quiet(self.node.clock.now_ms()) {
                    counts.lanes.remove(&prefix);
                }
            }
            if rest.is_some() {
                tokio::time::sleep(TRIM_PAUSE).await;
            }
        }
        // Of some lanes nothing is stored any more.
        let now_ms = self.node.clock.now_ms();
        counts.lanes.retain(|_, lane| !lane.is_quiet(now_ms));
        (counts.upto, counts.is_complete) = (at, true);
        self.tablets.insert(tablet.id, counts);
        Ok(())
    }

    /// Deletes what is too old of a lane, and notes its count.
    async fn trim(
        &self,
        limited: &Limited,
        read: &Arc<TabletRead>,
        prefix: &Bytes,
        lane: &mut LaneBytes,
    ) -> Result<(), ApiError> {
        let Some(LogKey { topic, lane: number, .. }) = LogKey::of(prefix) else { return Ok(()) };
        while let Some(range) = log::messages(&topic, number, lane.deleted, lane.too_old) {
            let read = Arc::clone(read);
            let page =
                from_file(move || read.run(Files::Read, |rows| rows.page(range, ScanOptions::KEYS, &BATCH)));
            let page = page.await??.value;
            let deleted = page.next.and_then(|next| offset(&next)).map_or(lane.too_old, Offset::prev);
            if !page.rows.is_empty() {
                let row = lane.to_row(deleted, limited.bytes_max);
                self.write(limited, &topic, number, page.rows, row).await?;
                lane.noted();
            }
            lane.deleted = deleted;
        }
        if lane.is_to_be_noted() {
            let row = lane.to_row(lane.deleted, limited.bytes_max);
            self.write(limited, &topic, number, Vec::new(), row).await?;
            lane.noted();
        }
        Ok(())
    }

    /// Deletes messages of a lane, and writes its row.
    async fn write(
        &self,
        limited: &Limited,
        topic: &Bytes,
        number: u16,
        messages: Vec<Row>,
        row: Bytes,
    ) -> Result<(), ApiError> {
        let count = messages.len() as u64;
        let delete = |row: Row| Action::Delete { key: row.key, cause: Cause::Deleted };
        let note = Action::Set {
            key: log::prefix(topic, number, Part::Trimmed),
            value: row,
            // From then on the messages would have expired, and groups are told so.
            ttl_ms: limited.keep_ms,
        };
        let actions = messages.into_iter().map(delete).chain([note]).collect();
        self.node.write_own(&limited.tablet, &limited.table, actions).await?;
        metrics::counter!("ebla_log_trimmed_total").increment(count);
        Ok(())
    }
}

/// One walk through the lanes of a tablet.
struct Look {
    counts: Counts,
    /// Lanes that were counted on the way.
    counted: Vec<Bytes>,
}

impl Look {
    /// Counts messages for a short time.
    fn run(mut self, rows: Rows<'_>, range: &KeyRange) -> Result<Partial<Self>, ApiError> {
        let (began, mut from) = (Instant::now(), range.start().clone());
        while let Some(lane) = Self::next_lane(rows, from, range.end())? {
            let is_done = self.count(rows, &lane, began)?;
            let keys = KeyRange::prefix(lane.slice(..lane.len() - 1));
            let Some(behind) = keys.end().cloned() else { break };
            from = if is_done { behind } else { lane };
            if began.elapsed() >= TRIM_STEP {
                return Ok(Partial { found: self, next: Some(from) });
            }
        }
        Ok(Partial { found: self, next: None })
    }

    /// What the messages of the first lane from `from` on begin with. A lane may begin with many deleted
    /// messages: one stored key of them is enough.
    fn next_lane(rows: Rows<'_>, mut from: Bytes, end: Option<&Bytes>) -> Result<Option<Bytes>, ApiError> {
        while let Ok(range) = KeyRange::new(from, end.cloned()) {
            let mut cursor = rows.reader.store.cursor(rows.tablet.table, &range).map_err(store_error)?;
            cursor.seek_first();
            let Some(stored) = cursor.stored_key().map_err(store_error)? else { break };
            let row = user_key(stored).map_err(store_error)?;
            match LogKey::of(&row) {
                Some(key) => return Ok(Some(log::prefix(&key.topic, key.lane, Part::Messages))),
                None => from = successor(&row),
            }
        }
        Ok(None)
    }

    /// Counts the new messages of a lane. False if the time was too short for all of them.
    fn count(&mut self, rows: Rows<'_>, prefix: &Bytes, began: Instant) -> Result<bool, ApiError> {
        let Some(LogKey { topic, lane: number, .. }) = LogKey::of(prefix) else { return Ok(true) };
        let (end, bytes_max) = (Offset::end_of(rows.at), self.counts.bytes_max);
        let known = self.counts.lanes.remove(prefix);
        if known.is_none() && !self.may_be_too_large(rows, &topic, number)? {
            return Ok(true);
        }
        let mut lane = match known {
            Some(lane) => lane,
            None => {
                let row = lane_row(rows, &topic, number)?;
                LaneBytes::of_row(&row, bytes_max)
            }
        };
        lane.expire(rows.reader.clock.now_ms());
        while let Some(range) = log::messages(&topic, number, lane.upto, end) {
            let page = rows.stored_page(range, ScanOptions::ROWS, &SCAN_PAGE)?;
            for row in &page.rows {
                let Some(last) = offset(&row.key) else { continue };
                let bytes = row.body.as_ref().map_or(0, Body::bytes) as u64;
                lane.add(Piece { last, bytes, ends_ms: row.expires_ms.unwrap_or(u64::MAX) }, bytes_max);
            }
            lane.upto = page.next.and_then(|next| offset(&next)).map_or(end, Offset::prev);
            if began.elapsed() >= TRIM_STEP {
                break;
            }
        }
        let is_done = lane.upto >= end;
        self.counts.lanes.insert(prefix.clone(), lane);
        self.counted.push(prefix.clone());
        Ok(is_done)
    }

    /// Whether a lane that is not known has new messages, or files that are too large.
    fn may_be_too_large(&self, rows: Rows<'_>, topic: &Bytes, number: u16) -> Result<bool, ApiError> {
        let end = Offset::end_of(rows.at);
        let new = log::messages(topic, number, Offset::end_of(self.counts.upto), end);
        if let Some(new) = new {
            let page = rows.page(new, ScanOptions { order: Order::Reverse, ..ScanOptions::KEYS }, &FIRST)?;
            if !page.rows.is_empty() || page.next.is_some() {
                return Ok(true);
            }
        }
        let all = log::messages(topic, number, Offset::FIRST, end).filter(|_| !self.counts.is_complete);
        let bytes = all.map(|all| rows.reader.store.approximate_bytes(rows.tablet.table, &all));
        Ok(bytes.is_some_and(|bytes| bytes > self.counts.bytes_max / LANE_PACKED))
    }
}

/// The offset in the key of a message.
fn offset(key: &Bytes) -> Option<Offset> {
    LogKey::of(key)?.offset()
}

/// The counts with which a look at `at` begins.
fn resume(known: Option<Counts>, bytes_max: u64, definitions: &Definitions, at: Hlc) -> Counts {
    let since_ms = at.ms().saturating_sub(LANE_LOOK_BACK_MS);
    let is_lowered_lately = definitions.grace_until_ms() > since_ms;
    match known {
        Some(counts) if counts.bytes_max == bytes_max => counts,
        None if !is_lowered_lately => Counts::new(bytes_max, Hlc::new(since_ms, 0)),
        // Under another limit, every lane may be too large.
        Some(_) | None => Counts::new(bytes_max, Hlc::MIN),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::logs::tests::{Server, message};
    use ebla_kernel::op::Change;

    #[test]
    fn a_lower_limit_reaches_quiet_lanes_after_its_grace_period() {
        use ebla_kernel::definition::{Definition, GRACE, TABLE};
        let until_ms = 3 * LANE_LOOK_BACK_MS;
        let grace = Definition::new(TABLE, GRACE, [until_ms, 2_000].map(u64::to_be_bytes).concat());
        let (lowered, at) = (Definitions::from_iter([grace]), Hlc::new(until_ms, 0));
        let limits = [until_ms - 1, until_ms].map(|now_ms| lowered.lane_limit(Some(1_000), now_ms));
        assert_eq!(limits, [Some(2_000), Some(1_000)]);
        // Neither the leader that has counted by the former limit nor a new one skips old messages.
        for known in [Some(Counts::new(2_000, at)), None] {
            assert_eq!(resume(known, 1_000, &lowered, at).upto, Hlc::MIN);
        }
        assert_eq!(resume(None, 1_000, &Definitions::default(), at).upto.ms(), 2 * LANE_LOOK_BACK_MS);
    }

    /// An idle topic costs no memory, and a new leader does not read again what a row says.
    #[test]
    fn only_new_messages_are_counted() {
        let (server, bytes_max) = (Server::new(), 1 << 20);
        let now_ms = 3 * LANE_LOOK_BACK_MS;
        let ago = |ms| Offset { ts: Hlc::new(now_ms - ms, 0), place: 0 };
        let mut known = LaneBytes::default();
        known.add(Piece { last: ago(2_000), bytes: 5_000, ends_ms: u64::MAX }, bytes_max);
        known.upto = ago(2_000);
        let (key, body) =
            (log::prefix(b"paid", 7, Part::Trimmed), Body::Value(known.to_row(Offset::FIRST, bytes_max)));
        let row = Change::Put { key, body, expires_ms: None };
        let old = message(b"old", 0, ago(2 * LANE_LOOK_BACK_MS), b"order");
        let (first, next) = (ago(3_000), ago(1_000));
        let paid = [message(b"paid", 7, first, &[b'x'; 100]), message(b"paid", 7, next, &[b'x'; 100])];
        server.put(Hlc(1), &[&[old, row][..], &paid[..]].concat());
        let look = Look { counts: Counts::new(bytes_max, ago(LANE_LOOK_BACK_MS).ts), counted: Vec::new() };
        let Partial { found: look, next } =
            look.run(server.rows(Hlc::new(now_ms, 0)), &KeyRange::all()).unwrap();
        assert_eq!((look.counted, next), (vec![log::prefix(b"paid", 7, Part::Messages)], None));
        let bytes: Vec<u64> = look.counts.lanes.values().map(LaneBytes::bytes).collect();
        assert!(matches!(bytes[..], [5_100..5_200]), "{bytes:?}");
    }
}
