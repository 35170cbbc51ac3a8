//! The grants of an owner's locks. A commit that presents them fails if one of those locks was lost (n13).

use crate::client::{Client, Internal};
use crate::error::Error;
use crate::limits::LOCK_CALL_SPANS_MAX;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::span_to_wire;
use ebla_proto::v1::span_check::Test;
use ebla_proto::v1::{self, LockMode};
use std::collections::BTreeMap;

/// The pieces of one lock as leaders have granted them.
pub(super) type Grants = Vec<(KeyRange, u64)>;

/// By table and lock. It has nothing before cluster version 5.
#[derive(Debug, Default)]
pub(super) struct Proofs(BTreeMap<String, BTreeMap<(KeyRange, LockMode), Grants>>);

impl Proofs {
    /// The first grants of a lock stay, so that a loss shows although it was taken again (n12).
    pub(super) fn note(&mut self, table: &str, locks: impl Iterator<Item = ((KeyRange, LockMode), Grants)>) {
        let held = self.0.entry(table.to_owned()).or_default();
        for (lock, grants) in locks {
            held.entry(lock).or_insert(grants);
        }
    }

    pub(super) fn has_table(&self, table: &str) -> bool {
        self.0.get(table).is_some_and(|held| !held.is_empty())
    }

    /// Takes out those of some locks.
    pub(super) fn remove(&mut self, table: &str, spans: &[KeyRange], mode: LockMode) -> Self {
        let Some(held) = self.0.get_mut(table) else { return Self::default() };
        let removed = spans.iter().filter_map(|span| held.remove_entry(&(span.clone(), mode)));
        Self([(table.to_owned(), removed.collect())].into())
    }

    pub(super) fn remove_table(&mut self, table: &str) {
        self.0.remove(table);
    }

    /// Puts back what [`Self::remove`] has taken.
    pub(super) fn restore(&mut self, removed: Self) {
        for (table, locks) in removed.0 {
            self.note(&table, locks.into_iter());
        }
    }

    /// Each part fits a message.
    pub(super) fn parts(&self, is_wanted: impl Fn(&str, &KeyRange, LockMode) -> bool) -> Vec<v1::CommitPart> {
        let mut parts = Vec::new();
        for (table, held) in &self.0 {
            let wanted = held.iter().filter(|((span, mode), _)| is_wanted(table, span, *mode));
            let mut reads = wanted.flat_map(|(_, grants)| grants).map(|(span, grant)| {
                let test = Test::UnchangedSince(v1::SnapshotRead { ts: *grant, epoch: 0 });
                v1::SpanCheck { span: Some(span_to_wire(span)), test: Some(test) }
            });
            while let Some(first) = reads.next() {
                let reads = std::iter::once(first).chain(reads.by_ref()).take(LOCK_CALL_SPANS_MAX).collect();
                parts.push(v1::CommitPart { table: table.clone(), reads, ..Default::default() });
            }
        }
        parts
    }
}

impl Internal<&Client> {
    /// Checks [`Internal::proofs`] without a write. The locks stay.
    ///
    /// # Errors
    /// `CONFLICT` if a lock was lost, or as [`Client::commit`].
    pub async fn prove(self, parts: Vec<v1::CommitPart>) -> Result<(), Error> {
        if !parts.is_empty() {
            Box::pin(self.commit(v1::CommitRequest { parts, ..Default::default() })).await?.committed()?;
        }
        Ok(())
    }
}
