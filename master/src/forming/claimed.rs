//! Whether another cluster takes this master for one of its own.
//!
//! A master that founds a cluster alone asks no other one. With an empty disk it would found a second cluster
//! at an address that clients know. But the masters of the first one call it there, and so it learns of them.

use super::ask;
use crate::error::Error;
use crate::identity::Discard;
use crate::limits::HELLO_RETRY;
use crate::service::Shared;
use ebla_proto::v1::HelloRequest;

/// Ends when a master of another cluster says that this one had another data directory there. Only a cluster
/// without tablet servers gives way: nothing is lost with it. `discard` is that of a directory which this run
/// found empty.
pub(crate) async fn until_claimed(
    shared: Shared,
    directory_id: u64,
    discard: Option<Discard>,
) -> Result<(), Error> {
    let request = HelloRequest { id: shared.id, directory_id, is_member: true };
    let mut claims = shared.claims.subscribe();
    while claims.changed().await.is_ok() {
        let address = claims.borrow_and_update().clone();
        let is_in_use = shared.raft.view().state().servers().next().is_some();
        if is_in_use {
            continue;
        }
        if let Ok(Some(answer)) = ask(&shared.transport, &address, request).await
            && !answer.refusal.is_empty()
        {
            // A server may have registered during the question.
            let is_unused = shared.raft.view().state().servers().next().is_none();
            if let Some(discard) = discard.filter(|_| is_unused) {
                discard.order();
            }
            return Err(Error::Refused(format!(
                "{}; if a new cluster is to begin at this address, first run `ebla masters remove {}` in the \
                 other one",
                answer.refusal, shared.id
            )));
        }
        tokio::time::sleep(HELLO_RETRY).await;
    }
    Ok(())
}
