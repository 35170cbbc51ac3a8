//! All I/O of a holder and of its sink. The simulation implements it too, and so runs the code that workers run.

use crate::Result;
use crate::pure::Part;
use bytes::Bytes;
use ebla_client::{Hlc, Row, v1};
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_kernel::op::{Action, Cause, Condition, Op};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::Token;
use futures::stream::BoxStream;

/// Some of the rows that differ between two timestamps. Both versions have their key.
pub(crate) struct Page {
    /// The first key of the next page; none at the end of the table.
    pub end: Option<Bytes>,
    pub changes: Vec<v1::ChangedRow>,
    pub seen: Option<Token>,
    pub schema_version: u64,
}

#[async_trait::async_trait]
pub(crate) trait Cluster: Send + Sync {
    /// An estimate of the cluster's time. Only progress depends on it.
    fn now(&self) -> Hlc;

    /// A timestamp above every acknowledged write of a table.
    async fn latest(&self, table: &str) -> Result<Hlc>;

    /// The pages of `keys`, in order. `request` names the table and the timestamps.
    fn changes(
        &self,
        request: v1::ReadChangesRequest,
        keys: KeyRange,
        seen: Option<Token>,
    ) -> BoxStream<'static, Result<Page>>;

    /// The log positions of `keys` at a timestamp. Fails with `WRITE_LOST` if those that were `seen` are lost.
    async fn positions(
        &self,
        table: &str,
        keys: KeyRange,
        at: Hlc,
        seen: Option<Token>,
    ) -> Result<Option<Token>>;

    /// Writes operations on distinct keys, above the first bound and at most at the second. They are atomic only in
    /// `ebla.feeds`. Gives the greatest timestamp. The time to live of a set is its absolute expiry.
    async fn write(&self, table: &str, ops: Vec<Op>, bounds: (Hlc, Hlc)) -> Result<Hlc>;

    /// Writes the row of an idle part above `after`. It may wait for those of other parts.
    async fn heartbeat(&self, op: Op, after: Hlc) -> Result<Hlc> {
        self.write(FEEDS_TABLE, vec![op], (after, Hlc::MAX)).await
    }

    async fn get(&self, table: &str, keys: Vec<Bytes>, at: Hlc) -> Result<Vec<Option<Bytes>>>;

    fn scan(
        &self,
        table: &str,
        keys: &KeyRange,
        at: Hlc,
        limit: Option<u64>,
    ) -> BoxStream<'static, Result<Row>>;
}

pub(crate) fn set(key: Bytes, value: Bytes, expires_ms: u64) -> Op {
    Op { condition: None, action: Action::Set { key, value, ttl_ms: Some(expires_ms).filter(|ms| *ms > 0) } }
}

pub(crate) fn delete(key: Bytes) -> Op {
    Op { condition: None, action: Action::Delete { key, cause: Cause::Deleted } }
}

/// Writes the row of a part, unless it has changed since it was read.
pub(crate) fn store(part: &Part) -> Op {
    let condition = if part.ts == Hlc::MIN { Condition::Absent } else { Condition::TsIs(part.ts) };
    Op { condition: Some(condition), ..set(part.id.to_string().into(), part.encode(), 0) }
}

/// Deletes it on the same condition.
pub(crate) fn remove(part: &Part) -> Op {
    Op { condition: Some(Condition::TsIs(part.ts)), ..delete(part.id.to_string().into()) }
}

pub(crate) fn key_of(op: &Op) -> &Bytes {
    ebla_proto::convert::route_key(std::slice::from_ref(op))
}

pub(crate) fn value_bytes(op: &Op) -> usize {
    if let Action::Set { value, .. } = &op.action { value.len() } else { 0 }
}
