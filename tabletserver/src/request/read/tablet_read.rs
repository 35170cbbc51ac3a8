//! A read of one tablet at one timestamp. Its types force these steps, in this order:
//!
//! 1. [`Node::begin_read`] chooses the timestamp, finds the tablet, notes its epoch and pins the versions.
//! 2. [`PendingRead::reach`] waits for earlier writes and prepares.
//! 3. [`TabletRead::run`] lends the [`Rows`] to a closure.
//! 4. Before it gives the closure's result back, it checks that the versions were still there, and that the copy may
//!    still answer. Only this check makes a [`Stamp`].
//!
//! A read at a closed timestamp has nothing to wait for, and begins with [`TabletRead::at_closed`].

use super::file_reads::from_file;
use super::position::REPLICATION_POLL;
use super::rows::{ReadResult, Rows, ScanOptions};
use crate::request::{Node, store_error};
use crate::storage::store::page_rows::LentRows;
use crate::storage::store::pins::{PinKind, ReadPin};
use crate::storage::store::scan::{Order, Page, PageLimits, Scanner};
use crate::storage::store::short_scan::Files;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Seq};
use ebla_kernel::range::KeyRange;
use ebla_proto::error::ApiError;
use ebla_proto::v1::SessionToken;
use futures::future::try_join_all;
use std::sync::Arc;

/// The timestamp that a read asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// One above everything that this server has answered. On a standby, the last one that is published.
    Present,
    Exactly(Hlc),
}

impl At {
    /// What the `at_ts` of a request means.
    pub fn from_wire(at_ts: u64) -> Self {
        if at_ts == 0 { Self::Present } else { Self::Exactly(Hlc(at_ts)) }
    }
}

/// What a read asks for. It reads the tablet in which its range begins.
pub struct ReadSpec<'a> {
    pub range: &'a KeyRange,
    pub order: Order,
    pub at: At,
    /// Revocable if the client sets the pace of the read.
    pub pin: PinKind,
}

impl<'a> ReadSpec<'a> {
    /// A short read in key order.
    pub fn new(range: &'a KeyRange, at: At) -> Self {
        Self { range, order: Order::Forward, at, pin: PinKind::Firm }
    }
}

/// Which copy may answer a read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Served {
    /// The leader, while it holds its lease. Only it knows that no write can still get an earlier timestamp. A server
    /// that has reached no master also answers from its other copies, up to their closed timestamps.
    ByLeader,
    /// Any copy, because the timestamp is closed: no leader can add or drop a version up to it.
    ByAnyCopy,
}

/// A read that has its tablet and its pin. Earlier writes may not be in the store yet.
pub struct PendingRead(TabletRead);

/// The result of [`PendingRead::try_reach`].
pub enum Reach {
    Reached(TabletRead),
    Waits(PendingRead),
}

/// A read whose versions are all in the store.
pub struct TabletRead {
    pub node: Arc<Node>,
    pub table: Arc<TableInfo>,
    pub tablet: Arc<TabletHandle>,
    /// The part of the asked range that lies in the tablet.
    pub range: KeyRange,
    at: Hlc,
    served: Served,
    /// From before the read: a later epoch may have lost what it sees (x2). None unless the copy leads.
    epoch: Option<Epoch>,
    /// No position is named above this one.
    position_max: Seq,
    /// None only between [`Self::unpin`] and [`Self::pin_again`].
    pin: Option<ReadPin>,
}

/// The proof that a read was checked, with what its answer says about itself.
#[derive(Clone, Copy)]
pub struct Stamp {
    pub at: Hlc,
    /// 0 unless the copy leads.
    pub epoch: Epoch,
    /// The entries that the read depends on (`position.rs`). None unless the copy leads.
    pub position: Option<SessionToken>,
    /// Whether no failover can drop them.
    pub is_replicated: bool,
    upto: Seq,
}

impl Stamp {
    /// The position for an answer that no further page of its tablet follows. That needs none if it is safe.
    pub fn unreplicated_position(&self) -> Option<SessionToken> {
        self.position.filter(|_| !self.is_replicated)
    }
}

/// The result of a read, after its checks.
pub struct Stamped<T> {
    pub value: T,
    pub stamp: Stamp,
}

impl Node {
    /// Step 1.
    pub fn begin_read(
        self: &Arc<Self>,
        table: Arc<TableInfo>,
        spec: ReadSpec<'_>,
    ) -> Result<PendingRead, ApiError> {
        let at = match spec.at {
            At::Present => self.present_of(&table)?,
            At::Exactly(at) => at,
        };
        // The tablet comes before the pin. Another server keeps other versions, so only the right one may refuse `at`.
        let tablet = self.locate_at(&table, spec.range, spec.order, at)?;
        let pin = self.pin_as(&table, spec.pin, at)?;
        Ok(PendingRead::new(TabletRead::at_closed(self, table, tablet, at, pin), spec.range))
    }
}

impl PendingRead {
    fn new(read: TabletRead, asked: &KeyRange) -> Self {
        let range = asked.intersect(&read.tablet.range).expect("the tablet has the first key of the range");
        let (epoch, position_max) = (read.tablet.serving(), Seq(u64::MAX));
        Self(TabletRead { range, served: Served::ByLeader, epoch, position_max, ..read })
    }

    pub fn tablet(&self) -> &Arc<TabletHandle> {
        &self.0.tablet
    }

    pub fn range(&self) -> &KeyRange {
        &self.0.range
    }

    pub fn at(&self) -> Hlc {
        self.0.at
    }

    /// Reads another part of the same tablet.
    pub fn with_range(self, range: KeyRange) -> Self {
        assert!(self.0.tablet.range.covers(&range), "a read waits only for the writes of its own tablet");
        Self(TabletRead { range, ..self.0 })
    }

    /// Continues after a page that has named a position. True if that is of the current epoch, and so still stands.
    pub fn continue_after(&mut self, earlier: SessionToken) -> Result<bool, ApiError> {
        let read = &mut self.0;
        if read.epoch.unwrap_or_default().0 != earlier.epoch {
            return read.node.check_position(&read.table, &read.tablet, earlier).map(|()| false);
        }
        // Entries that came after the earlier page lie above the timestamp of the read.
        read.position_max = Seq(earlier.seq);
        Ok(true)
    }

    /// Step 2.
    pub async fn reach(self) -> Result<TabletRead, ApiError> {
        self.0.node.reach(&self.0.tablet, &self.0.range, self.0.at).await?;
        Ok(self.0)
    }

    /// Step 2 of a read that looks only at these spans of its tablet.
    pub async fn reach_spans(self, spans: &[KeyRange]) -> Result<TabletRead, ApiError> {
        if !self.0.has_reached(spans)? {
            try_join_all(spans.iter().map(|span| self.0.node.reach(&self.0.tablet, span, self.0.at))).await?;
        }
        Ok(self.0)
    }

    /// The same for a caller that must not wait.
    pub fn try_reach(self, spans: &[KeyRange]) -> Result<Reach, ApiError> {
        Ok(if self.0.has_reached(spans)? { Reach::Reached(self.0) } else { Reach::Waits(self) })
    }
}

impl TabletRead {
    /// A read of any copy, whose caller has seen that `at` is closed there. The pin may be older, for a read of changes.
    pub fn at_closed(
        node: &Arc<Node>,
        table: Arc<TableInfo>,
        tablet: Arc<TabletHandle>,
        at: Hlc,
        pin: ReadPin,
    ) -> Self {
        assert_eq!(tablet.table, table.id, "a read finds its tablet in its table");
        assert_eq!(pin.table(), table.id, "a pin holds only its own table");
        Self {
            node: Arc::clone(node),
            range: tablet.range.clone(),
            table,
            tablet,
            at,
            served: Served::ByAnyCopy,
            epoch: None,
            position_max: Seq(u64::MAX),
            pin: Some(pin),
        }
    }

    pub fn at(&self) -> Hlc {
        self.at
    }

    /// Steps 3 and 4.
    pub fn run<T, E: From<ApiError>>(
        &self,
        files: Files,
        read: impl FnOnce(Rows<'_>) -> Result<T, E>,
    ) -> Result<Stamped<T>, E> {
        let value = read(self.rows(files))?;
        Ok(Stamped { value, stamp: self.finish()? })
    }

    /// The same on a thread that may wait for files.
    pub async fn run_on_thread<T: Send + 'static>(
        self,
        read: impl FnOnce(Rows<'_>) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<Stamped<T>, ApiError> {
        from_file(move || self.run(Files::Read, read)).await?
    }

    /// Steps 3 and 4 for several pages of its range. It waits for files.
    pub fn with_scanner<T>(
        &self,
        options: ScanOptions,
        read: impl FnOnce(&mut CheckedScanner<'_, '_>) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let lend = |scanner: &mut Scanner<'_>| {
            Ok(read(&mut CheckedScanner { read: self, scanner, position_max: self.position_max })?)
        };
        Ok(self.rows(Files::Read).with_scanner(self.range.clone(), options, lend)?)
    }

    /// Step 4 alone, for a caller that has read further rows of the same timestamp.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE`, or as [`Node::check_serving`] and [`Node::check_replica`].
    pub fn finish(&self) -> Result<Stamp, ApiError> {
        self.finish_upto(self.position_max)
    }

    fn finish_upto(&self, position_max: Seq) -> Result<Stamp, ApiError> {
        let Self { node, table, tablet, at, .. } = self;
        let pin = self.pin.as_ref().expect("a read pins its versions again before it goes on");
        // The position comes before the check of the lease. A copy that has ceased to lead names none, and the caller
        // would take that for a replicated read.
        let upto = tablet.read_upto(*at).min(position_max);
        let (position, is_replicated) = (node.position(tablet, upto), upto <= tablet.safe_seq());
        // Both checks follow the read. A floor that was computed just before the pin may have passed it, and a leader
        // that pauses after an earlier check could return stale rows (m22).
        node.check_floor(node.routes.look().table_of(table.id).unwrap_or(table), pin.at())?;
        match self.served {
            Served::ByLeader if !node.serves_past(tablet, *at) => {
                node.check_serving(table, tablet, self.range.start())?;
                // Between two of its epochs, another leader may have cut entries that the read has seen.
                if tablet.serving() != self.epoch {
                    return Err(node.elsewhere(table, self.range.start()));
                }
            }
            Served::ByLeader | Served::ByAnyCopy => node.check_replica(tablet)?,
        }
        Ok(Stamp { at: *at, epoch: self.epoch.unwrap_or_default(), position, is_replicated, upto })
    }

    /// Whether no earlier write or prepare can still change these spans.
    pub fn has_reached(&self, spans: &[KeyRange]) -> Result<bool, ApiError> {
        spans
            .iter()
            .try_fold(true, |all, span| Ok(all && self.node.has_reached(&self.tablet, span, self.at)?))
    }

    /// Whether [`Self::await_replication`] would return at once.
    pub fn is_replicated(&self) -> bool {
        self.node.is_replicated(&self.tablet, self.tablet.applied_seq(), self.at)
    }

    /// Waits until no failover can drop what the read has seen, and checks it again. A scan does that before it returns
    /// a part of a tablet: it may continue at the next leader, and would then fail (`position.rs`).
    pub async fn await_replication(&self, stamp: Stamp) -> Result<Stamp, ApiError> {
        assert_eq!(stamp.at, self.at, "the stamp is of this read");
        let upto = self.tablet.applied_seq();
        loop {
            // The check comes second, so that the copy still led when it said that.
            let is_replicated = self.node.is_replicated(&self.tablet, upto, self.at);
            let stamp = self.finish_upto(stamp.upto)?;
            if is_replicated {
                return Ok(stamp);
            }
            tokio::time::sleep(REPLICATION_POLL).await;
        }
    }

    /// Continues in the tablet in which `range` begins. The pin stays, although the retention may have passed it.
    pub fn continue_with(self, range: &KeyRange, order: Order) -> Result<PendingRead, ApiError> {
        assert!(self.served == Served::ByLeader, "a timestamp is closed in one tablet only");
        let tablet = self.node.locate_at(&self.table, range, order, self.at)?;
        Ok(PendingRead::new(Self { tablet, ..self }, range))
    }

    /// Lets garbage collection pass the timestamp while the read waits for its client.
    pub fn unpin(&mut self) {
        self.pin = None;
    }

    /// Holds garbage collection back again. False if it has passed the timestamp meanwhile.
    pub fn pin_again(&mut self) -> bool {
        self.pin = self.node.pin_as(&self.table, PinKind::Revocable, self.at).ok();
        self.pin.is_some()
    }

    fn rows(&self, files: Files) -> Rows<'_> {
        assert!(self.pin.is_some(), "versions are pinned before they are read");
        let mut rows = self.node.reader.unchecked(&self.tablet, self.at, files);
        rows.hides_rows = self.table.definitions.hides_rows();
        rows
    }
}

/// A cursor that checks its read after each page.
pub struct CheckedScanner<'a, 'store> {
    pub read: &'a TabletRead,
    scanner: &'a mut Scanner<'store>,
    position_max: Seq,
}

impl CheckedScanner<'_, '_> {
    /// The next rows, decrypted.
    pub fn next_page(&mut self, limits: &PageLimits) -> ReadResult<Stamped<Page>> {
        let page =
            self.read.rows(Files::Read).decrypt(self.scanner.next_page(limits).map_err(store_error)?)?;
        Ok(self.stamp(page)?)
    }

    /// The same, with the rows added to `lent`. It is not for encrypted tables.
    pub fn lend_page(
        &mut self,
        limits: &PageLimits,
        lent: &mut LentRows,
    ) -> Result<Stamped<Page<()>>, ApiError> {
        assert!(!self.read.table.encrypted, "lent rows are not decrypted");
        let page = self.scanner.lend_page(limits, lent).map_err(store_error)?;
        self.stamp(page)
    }

    fn stamp<T>(&mut self, value: T) -> Result<Stamped<T>, ApiError> {
        let stamp = self.read.finish_upto(self.position_max)?;
        // Entries that come after this page lie above the timestamp of the read.
        self.position_max = stamp.upto;
        Ok(Stamped { value, stamp })
    }
}
