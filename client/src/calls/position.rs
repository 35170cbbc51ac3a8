//! Keeps a read from showing a part of a batch that a failover has dropped.
//!
//! A page names the log position that it depends on. If the next page comes from another epoch, it counts only if the
//! leader still has that position. The epoch of a row rises with each election, split and merge.

use crate::client::Client;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::POSITION_PATIENCE;
use bytes::Bytes;
use ebla_proto::page::is_unreplicated;
use ebla_proto::v1;
use ebla_proto::v1::reader_service_client::ReaderServiceClient;
use futures::future::BoxFuture;

/// What the last page of a read depends on. The default is for a read that has not begun.
#[derive(Clone, Default, Debug)]
pub struct ReadPosition(Option<(Bytes, v1::SessionToken)>);

impl ReadPosition {
    /// The position of a page from the tablet of `key`.
    #[must_use]
    pub fn new(key: &Bytes, position: Option<v1::SessionToken>) -> Self {
        Self(position.map(|position| (key.clone(), position)))
    }

    /// Checks that a page with the position `next` may follow.
    ///
    /// # Errors
    /// `WRITE_LOST` if it may not, or as [`Client::get`].
    pub async fn check(
        &self,
        client: &Client,
        table: &str,
        next: Option<v1::SessionToken>,
    ) -> Result<(), Error> {
        self.check_epoch(client, table, next.map_or(0, |next| next.epoch)).await
    }

    /// The same for a page of `epoch`. That is 0 if no leader has named one: then there may be none to ask.
    pub(crate) async fn check_epoch(&self, client: &Client, table: &str, epoch: u64) -> Result<(), Error> {
        match &self.0 {
            Some((key, last)) if last.epoch != epoch && (epoch != 0 || is_unreplicated(last)) => {
                check_position(client, table, key, *last, false).await.map(drop)
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The position of a page, or only its epoch if it is replicated.
pub(crate) fn position_of(page: &v1::ScanResponse) -> Option<v1::SessionToken> {
    let only_epoch = v1::SessionToken { epoch: page.epoch, ..Default::default() };
    page.position.or((page.epoch != 0).then_some(only_epoch))
}

/// Waits briefly until no failover can drop a position. Otherwise gives it back, marked as unreplicated.
pub(crate) async fn await_replication(
    client: &Client,
    table: &str,
    key: &Bytes,
    position: v1::SessionToken,
) -> Option<v1::SessionToken> {
    if position.seq == 0 {
        return None;
    }
    let answer =
        tokio::time::timeout(POSITION_PATIENCE, check_position(client, table, key, position, true)).await;
    (!matches!(answer, Ok(Ok(true)))).then_some(v1::SessionToken { ts: u64::MAX, ..position })
}

/// Fails if the position is lost, and tells whether it is replicated.
pub(crate) fn check_position<'a>(
    client: &'a Client,
    table: &'a str,
    key: &'a Bytes,
    position: v1::SessionToken,
    awaits_replication: bool,
) -> BoxFuture<'a, Result<bool, Error>> {
    Box::pin(async move {
        let call = |line| async move {
            let (table, key, position) = (table.to_owned(), key.clone(), Some(position));
            let request = v1::CheckPositionRequest { table, key, position, awaits_replication };
            ReaderServiceClient::new(line).check_position(request).await
        };
        Ok(client.at_leader(table, key, Lane::Calls, call).await?.replicated)
    })
}
