//! Sends a commit to the leader of its home key. Its tries are those of a write, so only a fence makes a refusal
//! definite after a lost answer (x14).

use crate::calls::{Outcome, Ticket, TokenOwner, key_of};
use crate::client::{Client, Internal};
use crate::connections::{EncodedWrite, Lane};
use crate::error::Error;
use crate::retries::TableKey;
use bytes::Bytes;
use ebla_proto::error::Reason;
use ebla_proto::v1::transaction_service_client::TransactionServiceClient;
use ebla_proto::v1::write_op::Op;
use ebla_proto::{convert, v1};

impl Client {
    /// Commits a transaction that the caller has assembled, within the client's timeout. A token in the request works
    /// as in [`Batch::token`](crate::Batch::token).
    ///
    /// # Errors
    /// As [`Self::write`]: nothing was written. `CONFLICT` if a read is out of date; `DEADLOCK` or `LOCKED` if other
    /// transactions hold its rows.
    pub async fn commit(&self, request: v1::CommitRequest) -> Result<Outcome, Error> {
        let ticket = Internal(self).ticket_of(&request)?;
        let expires = |op: &v1::WriteOp| matches!(op.op, Some(Op::Add(v1::AddOp { ttl_ms: 1.., .. })));
        if request.parts.iter().flat_map(|part| &part.ops).any(expires) {
            Box::pin(Internal(self).require_version_6("counters with a time to live")).await?;
        }
        let owner = if request.token.is_some() { TokenOwner::Caller } else { TokenOwner::Client };
        self.write_until_known(EncodedWrite::commit(request), ticket, owner).await
    }
}

impl Internal<&Client> {
    /// The ticket for the outcome of a commit. Its token is new unless the request has one.
    ///
    /// # Errors
    /// `BAD_REQUEST` if the request is empty.
    pub fn ticket_of(self, request: &v1::CommitRequest) -> Result<Ticket, Error> {
        let Some((table, key)) = written_keys(request).chain(checked_keys(request)).next() else {
            let hint = "the transaction is empty: give at least one set, delete, add or check";
            return Err(Error::new(Reason::BadRequest, hint));
        };
        let token = convert::token(request.token.as_ref())?.unwrap_or_else(|| self.shared.new_token());
        Ok(Ticket { token, table: table.to_owned(), key: key.clone() })
    }

    /// As [`Client::commit`], under a name as in [`crate::Batch::name`].
    ///
    /// # Errors
    /// As [`Client::commit`].
    pub async fn commit_undated(self, request: v1::CommitRequest, name: u128) -> Result<Outcome, Error> {
        let home = written_keys(&request).next().map(|(table, key)| (table.to_owned(), key.clone()));
        let Some((table, key)) = home else { return self.commit(request).await };
        let commit =
            |token| self.commit(v1::CommitRequest { token: Some(convert::token_to_wire(token)), ..request });
        self.once_under(name, TableKey { table: &table, key: &key }, commit).await
    }

    /// A page of the newest entries of a constraint.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn read_entries(
        self,
        request: &v1::ReadEntriesRequest,
    ) -> Result<v1::ReadEntriesResponse, Error> {
        let call = |line| async { TransactionServiceClient::new(line).read_entries(request.clone()).await };
        self.at_leader(&request.table, &request.from, Lane::Calls, call).await
    }
}

/// The table and first key of each operation.
pub(super) fn written_keys(request: &v1::CommitRequest) -> impl Iterator<Item = (&str, &Bytes)> {
    request.parts.iter().flat_map(|part| part.ops.iter().filter_map(key_of).map(|key| (&part.table[..], key)))
}

/// The same of each check and read.
pub(super) fn checked_keys(request: &v1::CommitRequest) -> impl Iterator<Item = (&str, &Bytes)> {
    request.parts.iter().flat_map(|part| {
        let spans = part.checks.iter().chain(&part.reads).filter_map(|check| check.span.as_ref());
        spans.map(|span| (&part.table[..], &span.key))
    })
}
