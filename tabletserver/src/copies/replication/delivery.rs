//! Delivers writes of a copy that has left this server to the leader that folds them (`crate::features::journals`).

use super::link::connect_peer;
use crate::request::Node;
use ebla_kernel::ids::ServerId;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::bootstrap_service_client::BootstrapServiceClient;
use tonic::Status;

/// Offers operations to the leader of a tablet, or tells it that a copy is finished. The greeting is added here.
///
/// # Errors
/// When it cannot be reached, or does not lead.
pub async fn deliver(
    node: &Node,
    leader: ServerId,
    request: v1::HandOverRequest,
) -> Result<v1::HandOverResponse, ApiError> {
    let not_yet = |hint| ApiError::new(Reason::Unavailable, hint);
    let own = node.peers.identity().ok_or_else(|| not_yet("this server has not registered yet"))?;
    let request = v1::HandOverRequest { greeting: Some(own.greeting(leader)), ..request };
    let offer = async {
        let channel = connect_peer(node, leader).await?;
        BootstrapServiceClient::new(channel).hand_over(request).await
    };
    let answer = offer.await.map_err(|status: Status| ApiError::from_status(&status))?;
    Ok(answer.into_inner())
}
