//! Whether the copies of a tablet hold the same rows, as the server that leads it reports.

use crate::admin::Admin;
use crate::connections::{Deadline, Lane, in_time};
use crate::error::Error;
use crate::limits::MESSAGE_BYTES_MAX;
use ebla_proto::v1;
use ebla_proto::v1::verify_service_client::VerifyServiceClient;
use futures::stream::{BoxStream, StreamExt as _};

impl Admin {
    /// Lets every copy of a tablet read its rows, and compares the results. The cluster replaces a copy that
    /// the majority contradicts, unless the request forbids it. The stream reports the progress, and its last
    /// item has the copies. The comparison ends when the stream is dropped.
    ///
    /// # Errors
    /// `TABLET_NOT_FOUND`, `TABLET_RETIRED`, `TABLE_RESTORING`, `BAD_REQUEST` for a choice of the copy that
    /// leads, `UNAVAILABLE` and what the server reports, also later in the stream.
    pub async fn verify_tablet(
        &self,
        request: v1::VerifyTabletRequest,
    ) -> Result<BoxStream<'static, Result<v1::VerifyTabletResponse, Error>>, Error> {
        self.ask_leader("the comparison", |deadline| self.verify_once(request, deadline)).await
    }

    async fn verify_once(
        &self,
        request: v1::VerifyTabletRequest,
        deadline: Deadline,
    ) -> Result<BoxStream<'static, Result<v1::VerifyTabletResponse, Error>>, Error> {
        let server = self.leader_of(request.tablet_id).await?;
        let channel = self.client.channels().get(&server.address, Lane::Calls)?;
        let mut verify = VerifyServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let answers = in_time("the comparison", deadline, verify.verify_tablet(request)).await?.into_inner();
        Ok(answers.map(|answer| answer.map_err(Error::from)).boxed())
    }
}
