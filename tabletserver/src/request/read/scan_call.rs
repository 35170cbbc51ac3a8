//! A scan that is a call in a frame: its answer is one page, whatever is left.
//!
//! The task that reads frames answers such a call itself if it has to wait for nothing:
//!
//! - no write of the tablet is in flight, and the range does not begin with a prepared row;
//! - the page is the last of its tablet, or its rows are replicated;
//! - the clock issues a timestamp without a sync;
//! - everything that the page needs is in memory;
//! - the scans for this frame of answers have looked at fewer than [`limits::FRAME_VERSIONS`] versions so far.
//!
//! So neither a file nor a long walk holds up the other calls. A scan waits for writes in a task of its own, and then
//! comes back under the same rules. So many scans that have waited together do not all take memory at once. Any other
//! page is read by a task, and by a thread that may wait where it needs a file. Only a few such tasks are runnable at
//! once. All errors are as the API says of `Scan`.

use super::crdt_scan;
use super::file_reads::{from_file, in_turn};
use super::rows::FRAME_PAGE;
use super::scan::{FrameRows, Stretch};
use super::scan_messages::nothing_left;
use super::tablet_read::{PendingRead, Reach, Stamped};
use crate::limits;
use crate::request::Node;
use crate::storage::store::Unread;
use crate::storage::store::scan::Page;
use crate::storage::store::short_scan::Files;
use bytes::Bytes;
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What scans may still do in the task that reads a frame.
pub struct FrameBudget {
    versions_left: usize,
}

impl Default for FrameBudget {
    fn default() -> Self {
        Self { versions_left: limits::FRAME_VERSIONS }
    }
}

/// What became of a scan in the task that reads a frame.
pub enum Taken {
    /// The bytes of its answer.
    Answered(Bytes),
    /// It has to wait for writes in flight, and may then come back.
    Pending(Box<PendingScan>),
    /// It needs a task of its own. It may have waited for its writes already.
    Waits(Option<Box<ReachedScan>>),
}

/// A scan that has its timestamp and its tablet.
pub struct PendingScan {
    stretch: Stretch<PendingRead>,
    began: Instant,
}

/// A scan whose versions are all in the store.
pub struct ReachedScan {
    stretch: Stretch,
    began: Instant,
    /// How long it has waited for writes.
    wait: Duration,
    /// Something that the page needs was not in memory.
    needs_file: bool,
}

impl PendingScan {
    /// Waits for the writes before it, in order to [come back](FrameBudget::come_back). That takes as long as its client
    /// reads nothing, so the scan holds no garbage back meanwhile.
    pub async fn wait_for_writes(self) -> Result<Box<ReachedScan>, ApiError> {
        let mut scan = self.reach().await?;
        scan.stretch.read.unpin();
        Ok(scan)
    }

    async fn reach(self) -> Result<Box<ReachedScan>, ApiError> {
        let (stretch, began) = (self.stretch.reach().await?, self.began);
        Ok(Box::new(ReachedScan { stretch, began, wait: began.elapsed(), needs_file: false }))
    }
}

impl ReachedScan {
    fn needs_replication(&self, page: &Stamped<Page<FrameRows>>) -> bool {
        self.stretch.scan.needs_replication(&self.stretch.read, &page.value)
    }

    fn answer(self, page: Stamped<Page<FrameRows>>) -> Result<Bytes, ApiError> {
        let read = &self.stretch.read;
        read.node.note_slow_page(&read.tablet, self.began, self.wait, &page.value);
        self.stretch.frame_answer(page)
    }
}

impl FrameBudget {
    /// Whether a scan of the frame has taken time here.
    pub fn has_looked(&self) -> bool {
        self.versions_left < limits::FRAME_VERSIONS
    }

    /// The versions at which a read may still look. None if it must leave this task.
    pub fn versions(&mut self, node: &Node) -> Option<&mut usize> {
        // After a pause the clock has to sync its next bound first.
        (self.versions_left > 0 && node.clock.restarts_above(node.clock.now()))
            .then_some(&mut self.versions_left)
    }

    /// Reads a page, unless something has to be waited for.
    pub fn page(&mut self, node: &Arc<Node>, request: &v1::ScanRequest) -> Result<Taken, ApiError> {
        let table = node.table_of_rows(&request.table)?;
        if self.versions(node).is_none() || crdt_scan::is_local(&table, request) {
            return Ok(Taken::Waits(None));
        }
        let Some(Stretch { scan, read }) = Stretch::first(node, table, request)? else {
            return Ok(Taken::Answered(nothing_left()));
        };
        let (began, range) = (Instant::now(), [read.range().clone()]);
        match read.try_reach(&range)? {
            Reach::Waits(read) => {
                Ok(Taken::Pending(Box::new(PendingScan { stretch: Stretch { scan, read }, began })))
            }
            Reach::Reached(read) => self.read(ReachedScan {
                stretch: Stretch { scan, read },
                began,
                wait: Duration::ZERO,
                needs_file: false,
            }),
        }
    }

    /// The same of a scan that has waited for writes. One that has waited for too long begins again.
    pub fn come_back(&mut self, mut scan: Box<ReachedScan>) -> Result<Taken, ApiError> {
        if !scan.stretch.read.pin_again() {
            return Ok(Taken::Waits(None));
        }
        if self.versions_left == 0 { Ok(Taken::Waits(Some(scan))) } else { self.read(*scan) }
    }

    fn read(&mut self, scan: ReachedScan) -> Result<Taken, ApiError> {
        let page = scan.stretch.frame_page(Files::NotRead);
        // How far a page came that failed is not known.
        let versions = page.as_ref().map_or(FRAME_PAGE.work_max, |page| page.value.work);
        self.versions_left = self.versions_left.saturating_sub(versions);
        match page {
            Ok(page) if scan.needs_replication(&page) => Ok(Taken::Waits(Some(Box::new(scan)))),
            Ok(page) => scan.answer(page).map(Taken::Answered),
            Err(Unread::InFile) => Ok(Taken::Waits(Some(Box::new(ReachedScan { needs_file: true, ..scan })))),
            Err(Unread::Failed(error)) => Err(error),
        }
    }
}

/// Reads a page and waits for what it needs; gives the bytes of the answer.
pub async fn page(
    node: &Arc<Node>,
    request: &v1::ScanRequest,
    reached: Option<Box<ReachedScan>>,
) -> Result<Bytes, ApiError> {
    let scan = if let Some(scan) = reached {
        scan
    } else {
        let table = node.table_of_rows(&request.table)?;
        if crdt_scan::is_local(&table, request) {
            return crdt_scan::page(node, request).await;
        }
        let Some(stretch) = Stretch::first(node, table, request)? else { return Ok(nothing_left()) };
        PendingScan { stretch, began: Instant::now() }.reach().await?
    };
    let in_memory = if scan.needs_file {
        Err(Unread::InFile)
    } else {
        in_turn(&node.extensions, || scan.stretch.frame_page(Files::NotRead)).await
    };
    let (page, scan) = match in_memory {
        Err(Unread::InFile) => from_file(move || (scan.stretch.frame_page(Files::Read), scan)).await?,
        page => (page, scan),
    };
    let mut page = page?;
    if scan.needs_replication(&page) {
        page.stamp = scan.stretch.read.await_replication(page.stamp).await?;
    }
    scan.answer(page)
}
