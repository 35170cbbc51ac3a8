//! What the parts of a scan share: its request, what is left of it, and its pages.

use crate::calls::{ReadPosition, Row};
use crate::client::Client;
use crate::connections::Deadline;
use crate::error::Error;
use crate::limits::SCAN_PAGES_AHEAD;
use crate::retries::{ServedBy, Tries};
use crate::routes::{Lookup, TabletRoute};
use bytes::Bytes;
use ebla_kernel::constraint::id_of;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::op::BadRequest;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::{non_empty, range_after};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::future::FutureExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Which rows to read, and how.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Scan {
    /// First key; empty for no lower bound.
    pub from: Bytes,
    /// First key above the range; empty for no upper bound.
    pub to: Bytes,
    /// Only keys with this prefix; narrows `from` and `to`.
    pub prefix: Bytes,
    /// Only the keys after this one, in the order of the scan: give the last key of a page to get the next page.
    pub after: Bytes,
    /// Most rows in all.
    pub limit: Option<u64>,
    /// From the last key to the first.
    pub reverse: bool,
    /// Leave the values out.
    pub keys_only: bool,
    /// Read as of this timestamp; now when none.
    pub at: Option<Hlc>,
    /// In a table with the shape `crdt`: read what so many copies of each tablet together know. With 0 or 1, the copy
    /// that answers asks no other.
    pub merged_copies: u32,
}

impl Scan {
    /// Every row of a table.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// The rows whose key begins with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self { prefix: prefix.into(), ..Self::default() }
    }

    /// The rows in `[from, to)`; an empty `to` means no upper bound.
    #[must_use]
    pub fn range(from: impl Into<Bytes>, to: impl Into<Bytes>) -> Self {
        Self { from: from.into(), to: to.into(), ..Self::default() }
    }

    /// The keys that it covers; none when prefix and range have no key in common.
    pub(crate) fn bounds(&self) -> Result<Option<KeyRange>, Error> {
        let range = KeyRange::asked(self.from.clone(), non_empty(self.to.clone()))
            .map_err(|_| BadRequest::InvertedRange)?;
        if self.limit == Some(0) {
            return Ok(None);
        }
        Ok(range_after(range.intersect(&KeyRange::prefix(self.prefix.clone())), &self.after, self.reverse)?)
    }
}

/// What a scan is to bring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wanted {
    Rows,
    Count,
}

/// What does not change during a scan.
#[derive(Clone, Debug)]
pub(crate) struct ScanJob {
    pub(crate) client: Client,
    pub(crate) table: String,
    pub(crate) scan: Scan,
    pub(crate) wanted: Wanted,
}

/// What is still to read of a scan.
#[derive(Debug)]
pub(crate) struct Rest {
    pub(crate) range: KeyRange,
    /// Rows that are still wanted.
    pub(crate) left: Option<u64>,
    /// The timestamp of the scan, once it is known.
    pub(crate) at: Option<Hlc>,
    /// When the next page must be there; the usual time from now when none.
    pub(crate) deadline: Option<Deadline>,
    /// What the rows before `range` depend on.
    pub(crate) position: ReadPosition,
}

/// Some rows of one tablet.
#[derive(Default, Debug)]
pub(crate) struct Page {
    pub(crate) rows: Vec<Row>,
    pub(crate) count: u64,
    pub(crate) ts: Hlc,
    /// None unless a server has sent the page.
    pub(crate) schema_version: Option<u64>,
    /// What its rows depend on.
    pub(crate) position: Option<v1::SessionToken>,
    /// Its server may not have waited for replication, as it does if more of the tablet follows.
    pub(crate) ends_tablet: bool,
    /// Nothing follows.
    pub(crate) last: bool,
}

pub(crate) type PageSender = mpsc::Sender<Result<Page, Error>>;

/// Pages as they come; ends what makes them when dropped.
#[derive(Debug)]
pub(crate) struct Pages {
    pub(super) pages: mpsc::Receiver<Result<Page, Error>>,
    _tasks: JoinSet<()>,
}

impl Pages {
    pub(super) fn spawn<F: Future<Output = Result<(), Error>> + Send + 'static>(
        make: impl FnOnce(PageSender) -> F,
    ) -> Self {
        let (out, pages) = mpsc::channel(SCAN_PAGES_AHEAD);
        let (making, mut tasks) = (make(out.clone()).boxed(), JoinSet::new());
        tasks.spawn(async move {
            if let Err(error) = making.await {
                // A caller that is gone needs no error.
                let _ = out.send(Err(error)).await;
            }
        });
        Self { pages, _tasks: tasks }
    }

    pub(crate) async fn next(&mut self) -> Result<Page, Error> {
        self.pages.recv().await.unwrap_or_else(|| Err(cut_short()))
    }
}

pub(super) fn cut_short() -> Error {
    Error::new(Reason::Internal, "the scan ended before its last page: report this as a bug")
}

impl ScanJob {
    /// Asks for up to `left` rows of `clip`.
    pub(crate) fn request(&self, clip: &KeyRange, left: Option<u64>, at: Option<Hlc>) -> v1::ScanRequest {
        v1::ScanRequest {
            table: self.table.clone(),
            from: clip.start().clone(),
            to: clip.end().cloned().unwrap_or_default(),
            // The bounds say the rest, but only this prefix asks for entries.
            prefix: id_of(&self.scan.prefix).map(|_| self.scan.prefix.clone()).unwrap_or_default(),
            limit: left.unwrap_or(0),
            reverse: self.scan.reverse,
            keys_only: self.scan.keys_only,
            at_ts: at.map_or(0, |at| at.0),
            resume: Bytes::new(),
            after: Bytes::new(),
            count_only: self.wanted == Wanted::Count,
            message_bytes_max: 0,
            merged_copies: self.scan.merged_copies,
        }
    }

    /// Tries of a part of the scan.
    pub(crate) fn tries(&self, deadline: Deadline) -> Tries {
        match self.scan.at {
            None => Tries::new(deadline, ServedBy::AnyCopy),
            Some(_) => Tries::new(deadline, ServedBy::Leader),
        }
    }

    /// A key of `range` for each server that leads a part of it, as far as is known.
    pub(crate) fn key_per_leader(&self, range: &KeyRange) -> Vec<Bytes> {
        self.client.routes().key_per_leader(&self.table, range)
    }

    /// The tablet in which a scan of `range` begins.
    pub(crate) async fn route(&self, range: &KeyRange, deadline: Deadline) -> Result<TabletRoute, Error> {
        let end = range.end().cloned().unwrap_or_default();
        let place = if self.scan.reverse { Lookup::Below(&end) } else { Lookup::At(range.start()) };
        self.client.router().find_route(&self.table, place, deadline).await
    }
}

/// What is left of `range` once `key` has been read.
pub(crate) fn beyond(range: &KeyRange, key: &Bytes, reverse: bool) -> Option<KeyRange> {
    let rest = if reverse {
        KeyRange::new(range.start().clone(), Some(key.clone()))
    } else {
        KeyRange::new(successor(key), range.end().cloned())
    };
    rest.ok()
}
