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
//! once.

use super::crdt_scan;
use super::scan::{Rows, Scan, is_alone};
use super::scan_messages::nothing_left;
use crate::limits;
use crate::request::{FRAME_PAGE, Node, from_file, store_error};
use crate::store::scan::{Page, ScanSpec};
use crate::store::short_scan::{Files, ShortScan};
use crate::store::{Store, StoreError};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Tasks that read a page of a pipe from memory at once, for each core. A heartbeat waits for no more than these.
const PAGE_TASKS_PER_CORE: usize = 4;

/// Turns of the tasks that read a page from memory.
struct PageTurns(Semaphore);

impl Default for PageTurns {
    fn default() -> Self {
        Self(Semaphore::new(PAGE_TASKS_PER_CORE * crate::machine::cores()))
    }
}

/// Reads a page from memory once it is its turn.
pub async fn in_turn<T>(node: &Node, read: impl FnOnce() -> T) -> T {
    let turns = node.extensions.get::<PageTurns>();
    let _turn = turns.0.acquire().await;
    // Sockets and timers come first. They may also tell that the client has left.
    tokio::task::yield_now().await;
    read()
}

/// What scans may still do in the task that reads a frame.
pub struct AtOnce {
    versions_left: usize,
}

impl Default for AtOnce {
    fn default() -> Self {
        Self { versions_left: limits::FRAME_VERSIONS }
    }
}

/// What became of a scan in the task that reads a frame.
pub enum Taken {
    /// The bytes of its answer.
    Answered(Bytes),
    /// It has to wait for writes in flight, and may then come back.
    Early(Box<Prepared>),
    /// It needs a task of its own. It may be prepared already.
    Waits(Option<Box<Prepared>>),
}

/// A scan with its timestamp, and what to read of which tablet.
pub struct Prepared {
    scan: Scan,
    tablet: Arc<TabletHandle>,
    spec: ScanSpec,
    began: Instant,
    /// How long it has waited for writes; none as long as some may be in flight.
    wait: Option<Duration>,
    /// Something that the page needs was not in memory.
    needs_file: bool,
}

impl Prepared {
    /// Checks the request; none when there is nothing left to read.
    fn new(node: &Arc<Node>, request: &v1::ScanRequest) -> Result<Option<Self>, ApiError> {
        let Some(mut scan) = Scan::new(Arc::clone(node), request)? else { return Ok(None) };
        let (tablet, spec) = scan.begin()?;
        Ok(Some(Self { scan, tablet, spec, began: Instant::now(), wait: None, needs_file: false }))
    }

    /// Waits for the writes before it, in order to [come back](AtOnce::come_back). That takes as long as its client
    /// reads nothing, so the scan holds no garbage back meanwhile.
    ///
    /// # Errors
    /// As the API says of `Scan`.
    pub async fn wait_for_writes(&mut self, node: &Node) -> Result<(), ApiError> {
        self.reach(node).await?;
        self.scan.unpin();
        Ok(())
    }

    /// Waits until every write up to its timestamp is in the store.
    async fn reach(&mut self, node: &Node) -> Result<(), ApiError> {
        if self.wait.is_none() {
            node.reach(&self.tablet, &self.spec.range, self.scan.at).await?;
            self.wait = Some(self.began.elapsed());
        }
        Ok(())
    }

    fn read(&self, store: &dyn Store, files: Files) -> Result<Page<Rows>, StoreError> {
        let tombstones = self.tablet.overlay.tombstones.load();
        self.scan.read(&ShortScan { store, tombstones: &tombstones, spec: &self.spec, files })
    }

    fn needs_replication(&self, page: &Page<Rows>) -> bool {
        self.scan.needs_replication(&self.tablet, &self.spec, page)
    }

    fn answer(self, node: &Node, page: Page<Rows>) -> Result<Bytes, ApiError> {
        node.note_slow_page(&self.tablet, self.began, self.wait.unwrap_or_default(), &page);
        self.scan.only_answer(&self.tablet, &self.spec, page)
    }
}

impl AtOnce {
    /// Whether a scan of the frame has taken time here.
    pub fn has_looked(&self) -> bool {
        self.versions_left < limits::FRAME_VERSIONS
    }

    /// The versions at which a read may still look. None if it must leave this task.
    pub fn budget(&mut self, node: &Node) -> Option<&mut usize> {
        // After a pause the clock has to sync its next bound first.
        (self.versions_left > 0 && node.clock.restarts_above(node.clock.now()))
            .then_some(&mut self.versions_left)
    }

    /// Reads a page, unless something has to be waited for.
    ///
    /// # Errors
    /// As the API says of `Scan`.
    pub fn page(&mut self, node: &Arc<Node>, request: &v1::ScanRequest) -> Result<Taken, ApiError> {
        if self.budget(node).is_none() || is_alone(node, request) {
            return Ok(Taken::Waits(None));
        }
        let Some(prepared) = Prepared::new(node, request)? else {
            return Ok(Taken::Answered(nothing_left()));
        };
        if !node.has_reached(&prepared.tablet, &prepared.spec.range, prepared.scan.at)? {
            return Ok(Taken::Early(Box::new(prepared)));
        }
        self.read(node, Prepared { wait: Some(Duration::ZERO), ..prepared })
    }

    /// The same of a scan that has waited for writes. One that has waited for too long begins again.
    ///
    /// # Errors
    /// As the API says of `Scan`.
    pub fn come_back(&mut self, node: &Node, mut prepared: Box<Prepared>) -> Result<Taken, ApiError> {
        if !prepared.scan.pin_again() {
            return Ok(Taken::Waits(None));
        }
        if self.versions_left == 0 {
            return Ok(Taken::Waits(Some(prepared)));
        }
        self.read(node, *prepared)
    }

    fn read(&mut self, node: &Node, prepared: Prepared) -> Result<Taken, ApiError> {
        let page = prepared.read(&*node.reader.store, Files::NotRead);
        // How far a page came that failed is not known.
        let versions = page.as_ref().map_or(FRAME_PAGE.work_max, |page| page.work);
        self.versions_left = self.versions_left.saturating_sub(versions);
        match page {
            Ok(page) if prepared.needs_replication(&page) => Ok(Taken::Waits(Some(Box::new(prepared)))),
            Ok(page) => prepared.answer(node, page).map(Taken::Answered),
            // An error that says more than "not in memory" comes again where the page is read next.
            Err(_) => Ok(Taken::Waits(Some(Box::new(Prepared { needs_file: true, ..prepared })))),
        }
    }
}

/// Reads a page and waits for what it needs; gives the bytes of the answer.
///
/// # Errors
/// As the API says of `Scan`.
pub async fn page(
    node: &Arc<Node>,
    request: &v1::ScanRequest,
    prepared: Option<Box<Prepared>>,
) -> Result<Bytes, ApiError> {
    if is_alone(node, request) {
        return crdt_scan::page(node, request).await;
    }
    let prepared = match prepared {
        Some(prepared) => Some(*prepared),
        None => Prepared::new(node, request)?,
    };
    let Some(mut prepared) = prepared else { return Ok(nothing_left()) };
    prepared.reach(node).await?;
    let in_memory = if prepared.needs_file {
        None
    } else {
        in_turn(node, || prepared.read(&*node.reader.store, Files::NotRead).ok()).await
    };
    let (page, prepared) = if let Some(page) = in_memory {
        (page, prepared)
    } else {
        let store = Arc::clone(&node.reader.store);
        let read = move || prepared.read(&*store, Files::Read).map(|page| (page, prepared));
        from_file(read).await?.map_err(store_error)?
    };
    if prepared.needs_replication(&page) {
        node.await_replication(&prepared.scan.table, &prepared.tablet, prepared.scan.at).await?;
    }
    prepared.answer(node, page)
}
