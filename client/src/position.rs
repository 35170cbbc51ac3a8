//! Keeps a read from showing a part of a batch that a failover has dropped.
//!
//! A page names the log position that it depends on. If the next page comes from another epoch, it counts only if the
//! leader still has that position. The epoch of a row rises with each election, split and merge.

use crate::channel::Lane;
use crate::client::Client;
use crate::error::Error;
use bytes::Bytes;
use ebla_proto::page::is_unreplicated;
use ebla_proto::v1;
use ebla_proto::v1::reader_service_client::ReaderServiceClient;
use futures::future::BoxFuture;
use tonic::Code;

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
                ask(client, table, key, *last).await
            }
            Some(_) | None => Ok(()),
        }
    }
}

fn ask<'a>(
    client: &'a Client,
    table: &'a str,
    key: &'a Bytes,
    position: v1::SessionToken,
) -> BoxFuture<'a, Result<(), Error>> {
    let call = move |address: String| async move {
        let mut service = ReaderServiceClient::new(client.shared.channels.get(&address, Lane::Calls)?);
        let request =
            v1::CheckPositionRequest { table: table.to_owned(), key: key.clone(), position: Some(position) };
        match service.check_position(request).await {
            Err(status) if status.code() != Code::Unimplemented => Err(Error::from(status)),
            // An older release cannot tell.
            Ok(_) | Err(_) => Ok(()),
        }
    };
    Box::pin(client.at_leader(table, key, call))
}
