//! The row that a failed condition has found. A read fetches it, so the servers check the right to see it.

use super::row::{Cell, Row};
use crate::client::Client;
use crate::error::Error;
use crate::limits::COPY_READ_TIMEOUT;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op;
use ebla_proto::error::Reason;
use ebla_proto::v1::{self, write_op::Op};

/// The operations of a request that have a condition: their number, their table and their key.
#[derive(Debug)]
pub struct ConditionalRows(Vec<(usize, String, Bytes)>);

impl ConditionalRows {
    pub(super) fn of_batch(table: &str, ops: &[op::Op]) -> Self {
        let conditional = ops.iter().enumerate().filter(|(_, op)| op.condition.is_some());
        Self(
            conditional
                .map(|(number, op)| (number, table.to_owned(), op.action.route_key().clone()))
                .collect(),
        )
    }

    /// Those of a commit.
    #[must_use]
    pub fn of_commit(request: &v1::CommitRequest) -> Self {
        let ops = request.parts.iter().flat_map(|part| part.ops.iter().map(|op| (&part.table, op)));
        let conditional = ops.enumerate().filter(|(_, (_, op))| op.condition.is_some());
        Self(
            conditional
                .filter_map(|(number, (table, op))| Some((number, table.clone(), key_of(op)?.clone())))
                .collect(),
        )
    }

    /// Gives the error of a failed condition its [`Error::found`].
    ///
    /// # Errors
    /// That of `written`.
    pub async fn explain<T>(self, client: &Client, written: Result<T, Error>) -> Result<T, Error> {
        match written {
            Err(error) if error.reason() == Reason::ConditionFailed => {
                let found = Box::pin(self.found_by(client, &error)).await;
                Err(error.with_found(found))
            }
            written => written,
        }
    }

    async fn found_by(self, client: &Client, failed: &Error) -> Option<Row> {
        let (number, ts): (usize, _) =
            (failed.fact("op")?.parse().ok()?, Hlc(failed.fact("actual_ts")?.parse().ok()?));
        let (_, table, key) = self.0.into_iter().find(|(at, ..)| *at == number)?;
        let client = client.with_timeout(client.timeout.min(COPY_READ_TIMEOUT));
        let cell = match client.get_at(&table, key.clone(), ts).await {
            // A version that is older than the retention is still the newest.
            Err(error) if error.reason() == Reason::TimestampOutOfRange => {
                client.get(&table, key.clone()).await
            }
            cell => cell,
        };
        let Cell { value, expires_ms, .. } = cell.ok()?.filter(|cell| cell.ts == ts)?;
        Some(Row { key, value, ts, expires_ms })
    }
}

/// The key that an operation writes, or the first one of its range.
pub(crate) fn key_of(op: &v1::WriteOp) -> Option<&Bytes> {
    match op.op.as_ref()? {
        Op::Set(v1::SetOp { key, .. })
        | Op::Delete(v1::DeleteOp { key })
        | Op::Add(v1::AddOp { key, .. })
        | Op::Replay(v1::ReplayOp { key, .. })
        | Op::DeleteRange(v1::DeleteRangeOp { from: key, .. }) => Some(key),
        Op::Append(_) | Op::Points(_) => None,
    }
}
