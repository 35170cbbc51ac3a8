//! What feeds ask of tablet servers: the difference between two timestamps, bounded writes, and wrapped keys.

use crate::client::{Client, Internal};
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::FRAGMENT_OUTPUT_BYTES_MAX;
use crate::retries::{ServedBy, TableKey};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Op;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1::change_service_client::ChangeServiceClient;
use ebla_proto::{convert, v1};

impl Internal<&Client> {
    /// The first rows of a range that differ between two timestamps.
    ///
    /// # Errors
    /// As [`Client::scan`], and `WATCH_TOO_OLD` or `WRITE_LOST`.
    pub async fn read_changes(
        self,
        request: &v1::ReadChangesRequest,
    ) -> Result<v1::ReadChangesResponse, Error> {
        let call = |line| async { changes(line).read_changes(request.clone()).await };
        self.at_leader(&request.table, &request.from, Lane::Scans, call).await
    }

    /// Writes a batch within one tablet, at a timestamp above `after` and at most `until`. Gives that timestamp.
    ///
    /// # Errors
    /// As [`Client::write`], and `CLAIM_ENDED`. The batch may still take effect, within its bounds.
    pub async fn write_within(
        self,
        table: &str,
        ops: &[Op],
        (after, until): (Hlc, Hlc),
    ) -> Result<Hlc, Error> {
        let token = Some(convert::token_to_wire(self.shared.new_token()));
        let call = |line| async {
            let (table, ops) = (table.to_owned(), ops.iter().cloned().map(convert::op_to_wire).collect());
            let write = Some(v1::WriteRequest { table, ops, token: token.clone(), ..Default::default() });
            let request = v1::WriteWithinRequest { write, after_ts: after.0, until_ts: until.0 };
            let written = changes(line).write_within(request).await?.into_inner().write.unwrap_or_default();
            let (reason, hint) = match written.outcome() {
                v1::WriteOutcome::Committed => return Ok(Hlc(written.ts)),
                v1::WriteOutcome::Reverted => (Reason::Reverted, "too few copies confirmed a write"),
                // The token makes the next try safe.
                _ => (Reason::Unavailable, "the outcome of a write is unknown"),
            };
            Err(Error::new(reason, format!("{hint}: see `ebla status`")))
        };
        let row = TableKey { table, key: convert::route_key(ops) };
        // If this machine's clock is wrong, the caller's next try gets a token with the cluster's time.
        self.at_server(row, ServedBy::Leader, Lane::Calls, call).await.inspect_err(|error| {
            self.shared.learns_time(error);
        })
    }

    /// The first key of a table, wrapped by a master key; none if the table is not encrypted.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn wrapped_key(self, table: &str) -> Result<Option<v1::WrappedKey>, Error> {
        let request = v1::GetWrappedKeyRequest { table: table.to_owned() };
        let call = |line| async { changes(line).get_wrapped_key(request.clone()).await };
        Ok(self.at_leader(table, &Bytes::new(), Lane::Calls, call).await?.key)
    }
}

fn changes(line: Line) -> ChangeServiceClient<Line> {
    ChangeServiceClient::new(line).max_decoding_message_size(FRAGMENT_OUTPUT_BYTES_MAX)
}
