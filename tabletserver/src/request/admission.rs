//! Whether disk and memory take a write. A refused write was not written.

use super::node::Node;
use super::write::CheckedWrite;
use crate::host::backpressure::limits::{CREDIT_LOOK_EVERY, PACE};
use crate::host::backpressure::{Delay, patience};
use crate::storage::store::memory_tables::{Reserved, version_bytes};
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::Tick;
use ebla_kernel::key::is_large;
use ebla_kernel::limits::SEALED_OP_BYTES;
use ebla_kernel::meta::{Eviction, TableKind};
use ebla_kernel::op::Token;
use ebla_kernel::op::{Action, Op};
use ebla_kernel::room::row::ROOM_BIT_BYTES;
use ebla_kernel::shape::Shape;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::route_key;
use ebla_proto::error::{ApiError, RETRY_MS, Reason};
use std::time::Duration;

/// A write that waits for the replication credit of its tablet (`tablet/tablets/credit.rs`).
pub struct CreditWait {
    bytes: usize,
    /// When it is refused.
    until: Tick,
}

impl Node {
    /// Checks that a write fits, and reserves the memory that it takes in a table in memory.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`, `DISK_FULL`, `MEMORY_LIMIT` or `OVERLOADED`.
    pub(crate) fn admit(
        &self,
        tablet: &TabletHandle,
        write: &CheckedWrite,
    ) -> Result<Option<Reserved>, ApiError> {
        self.admit_as(tablet, write, false)
    }

    /// The same. A write that `only_shrinks` rows counts as deletes.
    pub(crate) fn admit_as(
        &self,
        tablet: &TabletHandle,
        write: &CheckedWrite,
        only_shrinks: bool,
    ) -> Result<Option<Reserved>, ApiError> {
        let ops = &write.ops;
        if !write.table.quotas.all().is_empty() {
            self.extensions.get::<super::QuotaMeters>().admit(
                &write.table,
                (ops, write.token),
                self.clock.tick(),
            )?;
        }
        if tablet.kind == TableKind::Durable {
            if write.table.shape != Shape::Dialect {
                self.disk.backpressure.bulk.note_write();
            }
            // The only rows of a dialect that expire are write tokens, which deletes have too.
            let is_token = |op: &Op| {
                write.table.shape == Shape::Dialect
                    && matches!(op.action, Action::Set { ttl_ms: Some(_), .. })
            };
            let adds_row = |op: &Op| {
                matches!(op.action, Action::Set { .. } | Action::Add { .. } | Action::Append { .. })
                    && !is_token(op)
            };
            // A write that deletes large rows may keep its progress in small ones.
            let frees_space = || {
                let large = ops.iter().filter(|op| is_large(route_key(std::slice::from_ref(op))));
                large.map(adds_row).max() == Some(false)
            };
            self.disk
                .check(!only_shrinks && ops.iter().any(adds_row))
                .or_else(|full| if frees_space() { self.disk.check(false) } else { Err(full) })?;
        }
        match tablet.kind {
            TableKind::Durable => Ok(None),
            TableKind::Memory => self.reserve_memory(tablet, write, only_shrinks).map(Some),
        }
    }

    /// How long a write has to wait because compaction is behind.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub(crate) fn delay_of(
        &self,
        tablet: &TabletHandle,
        write: &CheckedWrite,
    ) -> Result<Option<Delay>, ApiError> {
        if !self.disk.backpressure.is_on() || tablet.kind == TableKind::Memory {
            return Ok(None);
        }
        let timeout = Duration::from_millis(write.deadline.ms_since(self.clock.tick()));
        self.disk.backpressure.delay(added_bytes(&write.ops).0, timeout)
    }

    /// Whether writers of a tablet have to wait because its copies are behind. Without a lease, the core has a
    /// better reason for them.
    #[inline]
    pub(crate) fn lacks_credit(&self, tablet: &TabletHandle) -> bool {
        tablet.tail.credit.is_exhausted(|| self.clock.tick()) && tablet.may_answer(&self.leases)
    }

    /// Begins the wait of a write for that credit.
    pub(crate) fn begin_credit_wait(&self, ops: &[Op], deadline: Tick) -> CreditWait {
        metrics::counter!("ebla_replication_delayed_writes_total").increment(1);
        let now = self.clock.tick();
        let patience = patience(Duration::from_millis(deadline.ms_since(now)));
        CreditWait { bytes: added_bytes(ops).0 as usize, until: now.plus_ms(whole_ms(patience)) }
    }

    /// Takes the credit for a waiting write. None if it has to wait on, and `OVERLOADED` if it cannot.
    pub(crate) fn try_credit(
        &self,
        tablet: &TabletHandle,
        wait: &CreditWait,
    ) -> Option<Result<(), ApiError>> {
        if !self.lacks_credit(tablet) {
            tablet.tail.credit.spend(wait.bytes);
            return Some(Ok(()));
        }
        (self.clock.tick() >= wait.until).then(|| {
            let hint = format!(
                "the copies of tablet {} are behind; nothing was written: try again a little later, or write less",
                tablet.id.0
            );
            Err(ApiError::new(Reason::Overloaded, hint).with(RETRY_MS, whole_ms(PACE)))
        })
    }

    /// Waits while the copies of a tablet are behind.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub(crate) async fn await_credit(
        &self,
        tablet: &TabletHandle,
        ops: &[Op],
        deadline: Tick,
    ) -> Result<(), ApiError> {
        if !self.lacks_credit(tablet) {
            return Ok(());
        }
        let wait = self.begin_credit_wait(ops, deadline);
        loop {
            Box::pin(tokio::time::sleep(CREDIT_LOOK_EVERY)).await;
            if let Some(result) = self.try_credit(tablet, &wait) {
                return result;
            }
        }
    }

    /// Reserves memory for the rows that a write adds. Deletes continue a little above the limit: they
    /// free memory.
    fn reserve_memory(
        &self,
        tablet: &TabletHandle,
        write: &CheckedWrite,
        only_shrinks: bool,
    ) -> Result<Reserved, ApiError> {
        let CheckedWrite { table: info, ops, token, calls, .. } = write;
        let table = self.memory.tables().add(tablet.table);
        if !table.knows_limit() {
            info.configure(&table);
        }
        let is_exempt_receipt =
            |op: &Op| matches!(op.action, Action::Set { ttl_ms: Some(_), .. }) && table.exempts_receipts();
        // A tombstone frees more than it takes, so nothing is evicted for those of a dialect.
        let takes_space = |op: &&Op| {
            info.shape != Shape::Dialect
                || !(matches!(op.action, Action::Delete { .. }) || is_exempt_receipt(op))
        };
        let (bytes, adds) = added_bytes(ops.iter().filter(takes_space));
        let sealing = if info.encrypted { (ops.len() * SEALED_OP_BYTES) as u64 } else { 0 };
        // Rewrites may have used up the allowance, and then only deletes lead back below it.
        let is_exempt = !adds && info.shape == Shape::Dialect;
        let (bytes, adds) = (bytes + sealing, adds && !only_shrinks);
        let limit = table.limit().unwrap_or(u64::MAX);
        if is_exempt || !adds && table.takes_deletes() || only_shrinks && table.takes_removals() {
            return Ok(table.reserve_anyway(bytes));
        }
        // One that was named here is another at its next try, and could not keep its place. Calls that were put
        // together come alone then.
        let named_by_client = (*calls == 1 && !self.tokens.made(*token)).then_some(*token);
        // The batches of an editor share one place, so that eviction makes space for a large one.
        let of_editor =
            (info.shape == Shape::Dialect).then_some(Token { issued_ms: 0, seq: tablet.id.0, ..*token });
        if let Some(reserved) = table.reserve(named_by_client.or(of_editor), bytes) {
            return Ok(reserved);
        }
        self.meters.memory_refused();
        if bytes > limit {
            let hint = format!(
                "the write takes {bytes} bytes of memory, more than the limit of {limit} bytes of its table; \
                 nothing was written: write less at once, or raise the limit with `ebla table set` and \
                 --max-memory"
            );
            return Err(ApiError::new(Reason::MemoryLimit, hint).with("limit", limit));
        }
        if adds && table.eviction() == Eviction::None {
            let hint = format!(
                "the table is at its limit of {limit} bytes in memory on this server; nothing was written: \
                 delete rows, or use `ebla table set` with --max-memory or --eviction"
            );
            return Err(ApiError::new(Reason::MemoryLimit, hint).with("limit", limit).with("bytes", bytes));
        }
        let hint = "the server is evicting rows of the table; nothing was written: try again a little later";
        Err(ApiError::new(Reason::Overloaded, hint))
    }
}

/// What operations add to a memtable or a table in memory at most, and whether any adds more than a tombstone.
fn added_bytes<'a>(ops: impl IntoIterator<Item = &'a Op>) -> (u64, bool) {
    let (mut bytes, mut adds) = (0, false);
    for op in ops {
        let (key, value, is_row) = match &op.action {
            Action::Set { key, value, .. } | Action::Append { route: key, value, .. } => {
                (key, value.len(), true)
            }
            Action::Add { key, .. } => (key, size_of::<i64>(), true),
            Action::Delete { key, .. } => (key, 0, false),
            Action::Room { key, .. } => (key, ROOM_BIT_BYTES, true),
            Action::DeleteRange { from, to } => (from, to.as_ref().map_or(0, bytes::Bytes::len), false),
        };
        bytes += version_bytes(key.len(), value);
        adds |= is_row;
    }
    (bytes, adds)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::{open_server, set_routes};
    use crate::tablet::checked::Checked;
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::ids::{ReplicaId, TableId, TabletId};
    use ebla_proto::v1;

    #[tokio::test]
    async fn a_new_table_has_its_limit_before_the_keeper_runs() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.clock.hear(None);
        let spec = Some(v1::TableSpec { memory_bytes_max: Some(10_000), ..Default::default() });
        let tables = vec![v1::Table { id: 1, name: "t".to_owned(), spec, ..Default::default() }];
        set_routes(&node.routes, v1::RouteMap { tables, ..Default::default() });
        let blank = HandleSpec::blank(TabletId(1), TableId(1), ReplicaId(1));
        let tablet = TabletHandle::new(HandleSpec { kind: TableKind::Memory, ..blank });
        let (table, token) = (node.table("t").unwrap(), node.tokens.make(&node.clock));
        let action = Action::Set { key: "k".into(), value: vec![0_u8; 20_000].into(), ttl_ms: None };
        let (ops, level) = (vec![Op { condition: None, action }], table.ack);
        let (checked, deadline) = (Checked::default(), node.deadline(0));
        let write = CheckedWrite { table, ops, level, token, deadline, calls: 1, checked };
        assert_eq!(node.admit(&tablet, &write).err().map(|error| error.reason), Some(Reason::MemoryLimit));
    }
}
