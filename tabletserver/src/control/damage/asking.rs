//! Asks the masters whether this server may give up its damaged files. That needs no session.

use super::limits;
use crate::control::master_link::{Masters, connect};
use crate::limits::{MASTER_CONNECT_TIMEOUT, MASTER_RETRY_PAUSE};
use ebla_proto::error::ApiError;
use ebla_proto::v1::server_control_service_client::ServerControlServiceClient;
use ebla_proto::v1::{BeginAnewAnswer, MayBeginAnewRequest, MayBeginAnewResponse};
use ebla_tls::Transport;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

/// Asks until the leading master gives a final answer, or until `patience` ends: other servers may have to
/// notice first that this one has gone. A server that can do nothing without the answer has endless patience,
/// and logs from time to time what it waits for.
///
/// # Errors
/// Why the files must stay.
pub(super) async fn ask_masters(
    transport: &Transport,
    masters: &Masters,
    request: &MayBeginAnewRequest,
    patience: Option<Duration>,
) -> Result<MayBeginAnewResponse, String> {
    let (mut known, begun) = (masters.known(), Instant::now());
    let mut told = begun;
    loop {
        let why = match ask_leader(transport, &mut known, request).await {
            Ok(response) => match response.answer() {
                BeginAnewAnswer::Yes => return Ok(response),
                BeginAnewAnswer::No | BeginAnewAnswer::Unspecified => return Err(response.reason),
                BeginAnewAnswer::NotYet => response.reason,
            },
            Err(why) => why,
        };
        if patience.is_some_and(|patience| begun.elapsed() >= patience) {
            return Err(why);
        }
        if told.elapsed() >= limits::TELL_EVERY {
            warn!(
                reason = %why,
                "the server does not serve: its files are damaged, and it waits until the masters say \
                 whether other copies have all rows"
            );
            told = Instant::now();
        }
        sleep(MASTER_RETRY_PAUSE).await;
    }
}

/// Asks each of the `known` masters once, until one that leads has answered. Others may name it: then it is
/// known at the next call.
///
/// # Errors
/// What the last of them said.
pub(super) async fn ask_leader(
    transport: &Transport,
    known: &mut Vec<String>,
    request: &MayBeginAnewRequest,
) -> Result<MayBeginAnewResponse, String> {
    let mut why = "no master is known".to_owned();
    for address in known.clone() {
        let asked = timeout(MASTER_CONNECT_TIMEOUT, ask(transport, &address, request));
        why = match asked.await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => {
                let leader = error.metadata.get("leader").filter(|leader| !leader.is_empty());
                known.extend(leader.filter(|leader| !known.contains(leader)).cloned());
                format!("no answer from the master at {address}: {error}")
            }
            Err(_) => format!("no answer from the master at {address}"),
        };
    }
    Err(why)
}

async fn ask(
    transport: &Transport,
    address: &str,
    request: &MayBeginAnewRequest,
) -> Result<MayBeginAnewResponse, ApiError> {
    let line = connect(transport, address).await.map_err(|status| ApiError::from_status(&status))?;
    let asked = ServerControlServiceClient::new(line).may_begin_anew(request.clone()).await;
    Ok(asked.map_err(|status| ApiError::from_status(&status))?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_that_needs_the_answer_waits_for_a_master() {
        let place = tempfile::tempdir().unwrap();
        let (transport, masters) = (Transport::default(), Masters::new(Vec::new(), place.path()));
        let request = MayBeginAnewRequest::default();
        let why = ask_masters(&transport, &masters, &request, Some(Duration::ZERO)).await.unwrap_err();
        assert_eq!(why, "no master is known");
        let waiting = ask_masters(&transport, &masters, &request, None);
        assert!(timeout(2 * MASTER_RETRY_PAUSE, waiting).await.is_err());
    }
}
