//! Named watches and snapshots, as the masters keep them.

use crate::client::Client;
use crate::error::Error;
use crate::limits::MESSAGE_BYTES_MAX;
use crate::retries::Kind;
use ebla_kernel::hlc::Hlc;
use ebla_proto::error::Reason;
use ebla_proto::v1::hold_service_client::HoldServiceClient;
use ebla_proto::v1::{self, Hold, HoldKind};

impl Client {
    /// The named watches or the snapshots that the caller may drop: those of one table, or of all.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, or `UNAVAILABLE` when no master answers.
    pub async fn holds(&self, table: Option<&str>, kind: HoldKind) -> Result<Vec<Hold>, Error> {
        let request = v1::ListHoldsRequest {
            table: table.unwrap_or_default().to_owned(),
            kind: kind.into(),
            name: String::new(),
        };
        let call = |line| async {
            HoldServiceClient::new(line)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .list_holds(request.clone())
                .await
        };
        Ok(self.at_master(Kind::Question, &mut false, call).await?.holds)
    }

    /// Drops a named watch or a snapshot. Garbage collection may then remove the versions that it has held.
    ///
    /// # Errors
    /// `HOLD_NOT_FOUND`, or as [`Self::holds`].
    pub async fn drop_hold(&self, table: &str, kind: HoldKind, name: &str) -> Result<(), Error> {
        let (request, mut lost) = (
            v1::DropHoldRequest { table: table.to_owned(), kind: kind.into(), name: name.to_owned() },
            false,
        );
        let call = |line| async { HoldServiceClient::new(line).drop_hold(request.clone()).await };
        match self.at_master(Kind::Change(self.timeout), &mut lost, call).await {
            Err(error) if lost && error.reason() == Reason::HoldNotFound => Ok(()),
            dropped => dropped.map(drop),
        }
    }

    /// Saves the position of a named watch: the timestamp of a resolved event. A position never moves back.
    ///
    /// # Errors
    /// As [`Self::drop_hold`].
    pub async fn save_watch(&self, table: &str, name: &str, resolved: Hlc) -> Result<Hold, Error> {
        let request =
            v1::MoveHoldRequest { table: table.to_owned(), name: name.to_owned(), at_ts: resolved.0 };
        let call = |line| async { HoldServiceClient::new(line).move_hold(request.clone()).await };
        Ok(self.at_master(Kind::Change(self.timeout), &mut false, call).await?.hold.unwrap_or_default())
    }

    /// Creates a hold, or returns the one that has its name.
    pub(crate) async fn create_hold(
        &self,
        request: v1::CreateHoldRequest,
    ) -> Result<v1::CreateHoldResponse, Error> {
        let call = |line| async { HoldServiceClient::new(line).create_hold(request.clone()).await };
        self.at_master(Kind::Change(self.timeout), &mut false, call).await
    }
}
