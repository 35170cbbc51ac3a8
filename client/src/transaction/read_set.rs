//! The reads that a commit validates.

use crate::client::{Client, Internal};
use crate::connections::Deadline;
use crate::error::Error;
use crate::limits::READ_SET_BYTES_MAX;
use crate::retries::{ServedBy, Tries};
use bytes::Bytes;
use ebla_kernel::constraint::has_only_entries;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::limits::READ_SPANS_MAX;
use ebla_proto::convert::span_to_wire;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::span_check::Test;
use std::collections::{BTreeMap, BTreeSet};

/// The reads of a transaction, for layers that call [`Client::commit`] themselves.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct ReadSet {
    tables: BTreeMap<String, BTreeSet<Read>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Read {
    pub(super) span: KeyRange,
    /// The timestamp of the row that it found. That test survives a failover.
    pub(super) version: Option<Hlc>,
    /// Its timestamp, and at most the epoch that served it. A read without them cannot be joined.
    pub(super) snapshot: Option<(Hlc, u64)>,
}

impl Read {
    /// One read that covers all of them.
    fn covering(reads: &[Self]) -> Option<Self> {
        let span = reads.iter().map(|read| read.span.clone()).reduce(|all, span| all.hull(&span))?;
        let snapshots = reads.iter().filter_map(|read| read.snapshot);
        let snapshot = snapshots.reduce(|a, b| (a.0.min(b.0), a.1.min(b.1)));
        Some(Self { span, version: None, snapshot })
    }

    pub(super) fn to_wire(&self) -> v1::SpanCheck {
        let unchanged =
            self.snapshot.map(|(at, epoch)| Test::UnchangedSince(v1::SnapshotRead { ts: at.0, epoch }));
        let test = self.version.map(|ts| Test::IfTs(ts.0)).or(unchanged);
        v1::SpanCheck { span: Some(span_to_wire(&self.span)), test }
    }
}

impl ReadSet {
    /// Whether nothing is noted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Notes a row that was found with the timestamp `ts`.
    pub fn note_row(&mut self, table: &str, key: impl Into<Bytes>, ts: Hlc) {
        self.note(table, Read { span: KeyRange::only(&key.into()), version: Some(ts), snapshot: None });
    }

    /// Notes a range **before** it is read at `at`. A failover after this call makes the commit conflict.
    ///
    /// # Errors
    /// As [`Client::route`], also if a tablet of the range has no leader in time.
    pub async fn note_range(
        &mut self,
        client: &Client,
        table: &str,
        range: KeyRange,
        at: Hlc,
    ) -> Result<(), Error> {
        for (span, epoch) in client.epochs(table, &range, &range).await? {
            self.note(table, Read { span, version: None, snapshot: Some((at, epoch)) });
        }
        Ok(())
    }

    pub(super) fn note(&mut self, table: &str, read: Read) {
        self.tables.entry(table.to_owned()).or_default().insert(read);
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = (&str, KeyRange)> {
        self.tables.iter().flat_map(|(table, reads)| reads.iter().map(|read| (&table[..], read.span.clone())))
    }

    /// The reads as parts of a commit. Above 10,000 spans, the ranges in each tablet are joined, as far as the caller
    /// may read the keys between them.
    pub async fn into_parts(self, client: &Client) -> Vec<v1::CommitPart> {
        self.parts(client).await
    }

    pub(super) async fn parts(&self, client: &Client) -> Vec<v1::CommitPart> {
        let count: usize = self.tables.values().map(BTreeSet::len).sum();
        let bytes: usize = self.tables.values().flatten().map(|read| read.span.bytes()).sum();
        let mut parts = Vec::with_capacity(self.tables.len());
        for (table, reads) in &self.tables {
            let reads = if count > READ_SPANS_MAX || bytes > READ_SET_BYTES_MAX {
                Box::pin(join(client, table, reads)).await.iter().map(Read::to_wire).collect()
            } else {
                reads.iter().map(Read::to_wire).collect()
            };
            parts.push(v1::CommitPart { table: table.clone(), reads, ..v1::CommitPart::default() });
        }
        parts
    }
}

impl Internal<&mut ReadSet> {
    /// Notes the parts of these ranges that `noted` has. That lets a read learn its extent while it runs.
    pub fn note_parts(self, noted: &ReadSet, ranges: &[KeyRange]) {
        for (table, reads) in &noted.tables {
            for read in reads {
                for span in ranges.iter().filter_map(|range| range.intersect(&read.span)) {
                    self.0.note(table, Read { span, ..read.clone() });
                }
            }
        }
    }
}

/// Joins the reads of each tablet. It halves a group until the caller may read all between its ends.
async fn join(client: &Client, table: &str, reads: &BTreeSet<Read>) -> Vec<Read> {
    let (joinable, mut joined): (Vec<_>, Vec<_>) =
        reads.iter().cloned().partition(|read| read.snapshot.is_some());
    // A leader ignores the entries in a range that also has rows.
    let group =
        |read: &Read| (client.routes().tablet_id(table, read.span.start()), has_only_entries(&read.span));
    let mut groups: Vec<&[Read]> = joinable.chunk_by(|a, b| group(a) == group(b)).collect();
    while let Some(group) = groups.pop() {
        let Some(all) = Read::covering(group).filter(|_| group.len() > 1) else {
            joined.extend_from_slice(group);
            continue;
        };
        match Internal(client).check_read(table, &all.span, false).await {
            Err(error) if error.reason() == Reason::PermissionDenied => {
                groups.extend(group.chunks(group.len().div_ceil(2)));
            }
            // The commit checks the right again.
            Ok(()) | Err(_) => joined.push(all),
        }
    }
    joined
}

impl Client {
    /// The pieces of `range`, each with at most the epoch that serves a later read (x2). It waits until the tablets of
    /// `needed` have leaders. Another tablet without one has the epoch 0, so a read of it conflicts.
    pub(super) async fn epochs(
        &self,
        table: &str,
        range: &KeyRange,
        needed: &KeyRange,
    ) -> Result<Vec<(KeyRange, u64)>, Error> {
        let mut tries = Tries::new(Deadline::after(self.timeout), ServedBy::Leader);
        loop {
            tries.began = tokio::time::Instant::now();
            self.route(table, range.start()).await?;
            let epochs = self.routes().epochs(table, range);
            if !epochs.iter().any(|(span, epoch)| *epoch == 0 && span.overlaps(needed)) {
                return Ok(epochs);
            }
            let hint = format!("a tablet of table {table:?} has no leader now: see `ebla status`");
            self.before_next_try(table, &mut tries, Ok(Error::new(Reason::Unavailable, hint))).await?;
        }
    }
}
