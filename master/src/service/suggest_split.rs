//! Asks a tablet server where a tablet that it leads could be split.

use crate::limits::SUGGEST_SPLIT_TIMEOUT;
use crate::raft::transport::endpoint;
use ebla_kernel::ids::TabletId;
use ebla_kernel::plan::Measure;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::split_service_client::SplitServiceClient;
use ebla_proto::v1::{SuggestSplitRequest, SuggestSplitResponse};
use ebla_tls::Transport;
use tokio::time::timeout;

/// Keys that cut a tablet into parts of about the same size or load, or why there are none.
/// None if the server does not serve the tablet: it may not have heard of its appointment yet.
pub(crate) async fn suggest_split(
    (transport, address): (&Transport, &str),
    tablet: TabletId,
    parts: u32,
    by: Measure,
) -> Result<Option<SuggestSplitResponse>, String> {
    let ask = async {
        let endpoint = endpoint(address).map_err(|error| error.to_string())?;
        let line = transport.connect(&endpoint).await.map_err(|error| error.to_string())?;
        let by_load = by == Measure::Load;
        let request = SuggestSplitRequest { tablet_id: tablet.0, parts, by_load };
        match SplitServiceClient::new(line).suggest_split(request).await {
            Ok(answer) => Ok(Some(answer.into_inner())),
            Err(status) if ApiError::from_status(&status).reason == Reason::NotLeader => Ok(None),
            Err(status) => Err(status.message().to_owned()),
        }
    };
    let late = |_| format!("the server at {address} found no split keys within {SUGGEST_SPLIT_TIMEOUT:?}");
    timeout(SUGGEST_SPLIT_TIMEOUT, ask).await.map_err(late)?
}
