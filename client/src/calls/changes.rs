//! What feeds ask of tablet servers: the difference between two timestamps, bounded writes, and wrapped keys.

use crate::client::Client;
use crate::connections::channel::Lane;
use crate::error::Error;
use crate::limits::FRAGMENT_OUTPUT_BYTES_MAX;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Op;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1::change_service_client::ChangeServiceClient;
use ebla_proto::{convert, v1};

impl Client {
    fn change_service(&self, address: &str, lane: Lane) -> Result<ChangeServiceClient<Line>, Error> {
        Ok(ChangeServiceClient::new(self.channels().get(address, lane)?)
            .max_decoding_message_size(FRAGMENT_OUTPUT_BYTES_MAX))
    }

    /// The first rows of a range that differ between two timestamps.
    ///
    /// # Errors
    /// As [`Self::scan`], and `WATCH_TOO_OLD` or `WRITE_LOST`.
    #[doc(hidden)]
    pub async fn read_changes(
        &self,
        request: &v1::ReadChangesRequest,
    ) -> Result<v1::ReadChangesResponse, Error> {
        let call = |address: String| async move {
            Ok(self.change_service(&address, Lane::Scans)?.read_changes(request.clone()).await?.into_inner())
        };
        self.at_leader(&request.table, &request.from, call).await
    }

    /// Writes a batch within one tablet, at a timestamp above `after` and at most `until`. Gives that timestamp.
    ///
    /// # Errors
    /// As [`Self::write`], and `CLAIM_ENDED`. The batch may still take effect, within its bounds.
    #[doc(hidden)]
    pub async fn write_within(
        &self,
        table: &str,
        ops: &[Op],
        (after, until): (Hlc, Hlc),
    ) -> Result<Hlc, Error> {
        let token = Some(convert::token_to_wire(self.shared.new_token()));
        let call = |address: String| {
            let ops = ops.iter().cloned().map(convert::op_to_wire).collect();
            let write = Some(v1::WriteRequest {
                table: table.to_owned(),
                ops,
                token: token.clone(),
                ..Default::default()
            });
            async move {
                let request = v1::WriteWithinRequest { write, after_ts: after.0, until_ts: until.0 };
                let written = self.change_service(&address, Lane::Calls)?.write_within(request).await?;
                let written = written.into_inner().write.unwrap_or_default();
                match written.outcome() {
                    v1::WriteOutcome::Committed => Ok(Hlc(written.ts)),
                    v1::WriteOutcome::Reverted => Err(Error::new(
                        Reason::Reverted,
                        "too few copies confirmed a write: see `ebla status`",
                    )),
                    // The token makes the next try safe.
                    _ => Err(Error::new(
                        Reason::Unavailable,
                        "the outcome of a write is unknown: see `ebla status`",
                    )),
                }
            }
        };
        // If this machine's clock is wrong, the caller's next try gets a token with the cluster's time.
        self.at_leader(table, convert::route_key(ops), call).await.inspect_err(|error| {
            self.shared.learns_time(error);
        })
    }

    /// The first key of a table, wrapped by a master key; none if the table is not encrypted.
    ///
    /// # Errors
    /// As [`Self::get`].
    #[doc(hidden)]
    pub async fn wrapped_key(&self, table: &str) -> Result<Option<v1::WrappedKey>, Error> {
        let call = |address: String| async move {
            let request = v1::GetWrappedKeyRequest { table: table.to_owned() };
            Ok(self.change_service(&address, Lane::Calls)?.get_wrapped_key(request).await?.into_inner().key)
        };
        self.at_leader(table, &Bytes::new(), call).await
    }
}
