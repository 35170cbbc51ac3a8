//! Keeps a scan of a `crdt` table from showing a part of a batch.
//!
//! Such a scan has no timestamp. A server reads each tablet from a snapshot, which a split, a failover or a long pause
//! ends. The scan then begins again, and compares the first rows with those that it has shown. If they are the same,
//! its caller cannot tell the new scan from the old one. Otherwise it fails with `CONFLICT`.

use crate::calls::position::ReadPosition;
use crate::calls::row::{Row, Value};
use crate::error::Error;
use crate::limits::SCAN_RESTARTS_MAX;
use crate::ranges::scan::{Job, Page, PageSender, Rest, ScanStream, Wanted};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::Reason;
use futures::TryStreamExt as _;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::str::FromStr;

/// The rows that a scan has shown: their number, and a digest of their keys and versions.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Shown {
    count: u64,
    digest: u64,
}

impl Shown {
    /// Adds the next row.
    pub fn add(&mut self, row: &Row) {
        let mut hash = DefaultHasher::new();
        (self.digest, &row.key[..], row.ts.0).hash(&mut hash);
        match &row.value {
            Value::Bytes(bytes) => bytes.len().hash(&mut hash),
            Value::Counter(sum) => sum.hash(&mut hash),
        }
        *self = Self { count: self.count + 1, digest: hash.finish() };
    }

    /// The number of rows.
    #[must_use]
    pub fn count(self) -> u64 {
        self.count
    }

    /// Moves a new scan of the same range past these rows.
    ///
    /// # Errors
    /// `CONFLICT` if it begins with other rows, and those of the scan.
    pub async fn skip(self, rows: &mut ScanStream) -> Result<(), Error> {
        let mut again = Self::default();
        while again.count < self.count {
            again.add(&rows.try_next().await?.ok_or_else(Self::changed)?);
        }
        if again == self { Ok(()) } else { Err(Self::changed()) }
    }

    /// The error of a scan that cannot continue.
    #[must_use]
    pub fn changed() -> Error {
        let hint = "the scan of a crdt table has no snapshot to continue from, and its rows may have changed: discard \
                    them, and scan again, or at a timestamp";
        Error::new(Reason::Conflict, hint)
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}", self.count, self.digest)
    }
}

impl FromStr for Shown {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |(count, digest): (&str, &str)| {
            Some(Self { count: count.parse().ok()?, digest: u64::from_str_radix(digest, 16).ok()? })
        };
        text.split_once('-').and_then(parse).ok_or_else(|| "give it as the page before has".to_owned())
    }
}

/// Passes on the pages of a scan that has shown nothing yet.
pub(crate) async fn scan(job: &Job, first: Rest, out: &PageSender) -> Result<(), Error> {
    let Rest { range, left, mut deadline, .. } = first;
    let (mut shown, mut restarts) = (Shown::default(), 0);
    loop {
        let (before, position) = (shown, ReadPosition::default());
        let rest = Rest { range: range.clone(), left, at: None, deadline: deadline.take(), position };
        let Some(lost) = pass_on(job, rest, &mut shown, out).await? else { return Ok(()) };
        restarts = if shown == before { restarts + 1 } else { 0 };
        if restarts >= SCAN_RESTARTS_MAX {
            return Err(lost);
        }
    }
}

/// Reads the range from its start, and passes on what follows `shown`. Gives the error with which it has lost a snapshot.
async fn pass_on(job: &Job, rest: Rest, shown: &mut Shown, out: &PageSender) -> Result<Option<Error>, Error> {
    let range = rest.range.clone();
    let (starts, mut pages) = (tablet_starts(job, &range).await?, job.clone().stream_once(rest));
    let (mut again, mut counted) = (Shown::default(), 0);
    loop {
        let mut page = match pages.next().await {
            Err(lost) if lost.reason() == Reason::Conflict => return Ok(Some(lost)),
            page => page?,
        };
        let known = page.rows.len().min(usize::try_from(shown.count - again.count).unwrap_or(usize::MAX));
        page.rows.drain(..known).for_each(|row| again.add(&row));
        if again != *shown && (page.last || again.count == shown.count) {
            return Err(Shown::changed());
        }
        // After a merge, a batch can have rows on both sides of a place where the scan took a new snapshot.
        if page.last && !starts.is_subset(&tablet_starts(job, &range).await?) {
            return Ok(Some(Shown::changed()));
        }
        for row in &page.rows {
            shown.add(row);
            again = *shown;
        }
        counted += page.count;
        let count = match job.wanted {
            Wanted::Rows => page.rows.len() as u64,
            Wanted::Count if page.last => counted,
            Wanted::Count => 0,
        };
        let last = page.last;
        if out.send(Ok(Page { count, ..page })).await.is_err() || last {
            return Ok(None);
        }
    }
}

async fn tablet_starts(job: &Job, range: &KeyRange) -> Result<BTreeSet<Bytes>, Error> {
    let clips = job.client.clips(&job.table, range).await?;
    Ok(clips.into_iter().map(|(_, clip)| clip.start().clone()).collect())
}
