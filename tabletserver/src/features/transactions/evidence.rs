//! Reads what the core needs to validate a part.
//!
//! The core remembers recent writes only briefly, so a long read can be too old when it ends. The log then tells which
//! spans were written meanwhile, and only those are read again. Writes of other rows cannot starve a commit.

use super::limits::{CATCH_UP_BYTES, INLINE_READS_MAX};
use crate::request::Node;
use crate::request::read::{Files, ReadResult, Rows, from_file};
use crate::storage::store::summary::SummarySpec;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::{TabletHandle, entries};
use bytes::Bytes;
use ebla_kernel::ids::{Seq, Tick};
use ebla_kernel::op::{Body, Change, Condition, Version};
use ebla_kernel::range::{KeyRange, RangeSet};
use ebla_kernel::sequence::{Evidence, needs_evidence};
use ebla_kernel::transaction::{Check, Found, Part, Test};
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;

/// What the store has of the rows of a part.
pub(super) struct Reads<'a> {
    node: &'a Node,
    table: &'a TableInfo,
    tablet: &'a Arc<TabletHandle>,
    part: &'a Part,
    deadline: Tick,
    /// For its operations.
    pub evidence: Evidence,
    /// For its checks.
    pub found: Vec<Found>,
}

impl<'a> Reads<'a> {
    pub async fn of(
        node: &'a Node,
        table: &'a TableInfo,
        tablet: &'a Arc<TabletHandle>,
        part: &'a Part,
        deadline: Tick,
    ) -> Result<Self, ApiError> {
        let found = vec![Found::Row(None); part.checks.len()];
        let mut reads = Self { node, table, tablet, part, deadline, evidence: Evidence::default(), found };
        reads.read(tablet.applied_seq(), |_| true).await?;
        Ok(reads)
    }

    /// Reads again what has been written since.
    pub async fn catch_up(&mut self) -> Result<(), ApiError> {
        let upto = self.tablet.applied_seq();
        let written = self.written(upto).await;
        self.read(upto, |span| written.as_ref().is_none_or(|written| written.overlaps(span))).await
    }

    /// The keys of the part that the entries after the evidence write; none if the log cannot tell.
    async fn written(&self, upto: Seq) -> Option<RangeSet> {
        let wanted = RangeSet::new(self.part.locks().map(|lock| lock.span).collect());
        let span = |change: &Change| match change {
            Change::Put { key, .. } => KeyRange::only(key),
            Change::RangeTombstone { from, to } => {
                KeyRange::new(from.clone(), to.clone()).unwrap_or_default()
            }
        };
        let (oplog, mut done, mut written) =
            (self.node.journals.disk().oplog(), self.evidence.as_of, Vec::new());
        while done < upto {
            let entries = entries(oplog, self.tablet, (done.next(), upto), CATCH_UP_BYTES).await.ok()?;
            done = entries.last()?.entry.seq();
            let changes = entries.iter().flat_map(|logged| logged.entry.changes());
            written.extend(changes.map(span).filter(|span| wanted.overlaps(span)));
        }
        Some(RangeSet::new(written))
    }

    /// Reads the stale spans. The store has every entry up to `as_of`.
    async fn read(&mut self, as_of: Seq, is_stale: impl Fn(&KeyRange) -> bool) -> Result<(), ApiError> {
        let (node, tablet, part, mut slow) = (self.node, self.tablet, self.part, Vec::new());
        for (index, check) in part.checks.iter().enumerate() {
            if check.grant().is_some() || !is_stale(&check.span) || has_changed(check, &self.found[index]) {
                continue;
            }
            let key = check.span.only_key().filter(|_| index < INLINE_READS_MAX);
            match key.and_then(|key| node.reader.newest(tablet, Files::NotRead).version(key).ok()) {
                Some(newest) => self.keep(index, row(tablet, check, newest))?,
                None => slow.push((index, check.clone())),
            }
        }
        if !slow.is_empty() {
            Box::pin(self.read_files(slow)).await?;
        }
        if needs_evidence(&part.ops) && part.ops.iter().any(|op| is_stale(&op.action.span())) {
            self.evidence = Box::pin(node.evidence_anywhere(tablet, &part.ops)).await?;
        }
        self.evidence.as_of = as_of;
        Ok(())
    }

    async fn read_files(&mut self, checks: Vec<(usize, Check)>) -> Result<(), ApiError> {
        let (reader, tablet) = (self.node.reader.clone(), Arc::clone(self.tablet));
        let (skips_hidden, deadline) = (self.table.definitions.hides_rows(), self.deadline);
        let read = move |(index, check)| {
            if reader.clock.tick() > deadline {
                let hint = "the reads could not be validated in time; nothing was written: read fewer rows";
                return Err(ApiError::new(Reason::TimedOut, hint));
            }
            Ok((index, find(reader.newest(&tablet, Files::Read), &check, skips_hidden)?))
        };
        let all: Result<Vec<_>, _> = from_file(move || checks.into_iter().map(read).collect()).await?;
        all?.into_iter().try_for_each(|(index, found)| self.keep(index, found))
    }

    fn keep(&mut self, index: usize, mut found: Found) -> Result<(), ApiError> {
        if let Found::Row(Some(Version { body, .. })) = &mut found {
            *body = self.node.keys.open(self.table.id, self.part.checks[index].span.start(), body.clone())?;
        }
        self.found[index] = found;
        Ok(())
    }
}

/// Whether a range is known to have changed since its snapshot. Later writes cannot alter that.
fn has_changed(check: &Check, found: &Found) -> bool {
    matches!((&check.test, found), (Test::Unchanged { at, .. }, Found::Range { newest, .. }) if newest > at)
}

fn find(rows: Rows<'_>, check: &Check, skips_hidden: bool) -> ReadResult<Found> {
    if let Some(key) = check.span.only_key() {
        return Ok(row(rows.tablet, check, rows.version(key)?));
    }
    let snapshot = if let Test::Unchanged { at, .. } = check.test { Some(at) } else { None };
    let (table, now) = (rows.tablet.table, rows.reader.clock.now());
    rows.summary(&SummarySpec { table, range: &check.span, snapshot, now, skips_hidden })
}

/// A row for a check. It keeps its value only if the check compares that.
fn row(tablet: &TabletHandle, check: &Check, mut newest: Option<Version>) -> Found {
    if let Some(Version { body: body @ (Body::Value(_) | Body::Sealed(_)), .. }) = &mut newest
        && !matches!(check.test, Test::Holds(Condition::ValueIs(_)))
    {
        *body = Body::Value(Bytes::new());
    }
    Found::Row(newest.or_else(|| tablet.deletion(check.span.start())))
}
