//! Reports of requests to the slow log and to the history of latencies.

use super::node::Node;
use super::read::Files;
use crate::host::slow_log::SlowRequest;
use crate::storage::store::scan::Page;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TabletId;
use ebla_proto::v1;
use std::time::{Duration, Instant};

impl Node {
    /// Notes how long a get has waited, for `files` or for other requests, and tells of it if that was too long.
    pub(super) fn note_slow_get(&self, request: &v1::GetRequest, took: Duration, files: Files) {
        self.heat.history.note_read(took);
        if !self.slow.is_slow(took) {
            return;
        }
        let (routes, table) = (self.routes.now(), request.table.as_str());
        let tablet = routes.table(table).and_then(|table| routes.tablet_of(table.id, &request.key));
        let tablet = tablet.map_or_else(TabletId::default, |tablet| TabletId(tablet.id));
        let read = (files == Files::Read).then_some(took);
        self.slow.tell(&SlowRequest { call: "get", table, tablet, took, read, ..SlowRequest::default() });
    }

    /// Tells of a page of a scan if it took too long since `began`; `wait` is the part before it was read.
    pub fn note_slow_page<R>(&self, tablet: &TabletHandle, began: Instant, wait: Duration, page: &Page<R>) {
        let took = began.elapsed();
        if !self.slow.is_slow(took) {
            return;
        }
        let request = SlowRequest {
            call: "scan",
            took,
            wait: Some(wait),
            read: Some(took.saturating_sub(wait)),
            rows: Some(page.count),
            versions: Some(page.work as u64),
            tombstones: Some(page.tombstones),
            ..SlowRequest::default()
        };
        self.tell_slow(tablet, request);
    }

    /// Tells of a write that took too long. `ts` is its timestamp, 0 if it has none.
    pub(super) fn tell_slow_write(
        &self,
        tablet: &TabletHandle,
        (began, read): (Instant, Duration),
        took: Duration,
        ts: u64,
    ) {
        // It got its timestamp when it got its place among all writes.
        let queue = (ts > 0).then(|| {
            let now_ms = self.clock.now_ms();
            let since = Duration::from_millis(now_ms.saturating_sub(Hlc(ts).ms()));
            took.saturating_sub(since).saturating_sub(read)
        });
        let request = SlowRequest {
            call: "write",
            took,
            read: Some(read),
            queue,
            sync: Some(self.slow.syncs.longest_since(began)),
            apply: Some(self.slow.applies.longest_since(began)),
            ..SlowRequest::default()
        };
        self.tell_slow(tablet, request);
    }

    fn tell_slow(&self, tablet: &TabletHandle, request: SlowRequest<'_>) {
        let routes = self.routes.now();
        let table = routes.table_of(tablet.table).map_or("", |table| table.table.name.as_str());
        self.slow.tell(&SlowRequest { table, tablet: tablet.id, ..request });
    }
}
