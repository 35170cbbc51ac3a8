//! The copies of the masters' metadata that tablet servers keep, in case all masters are lost.

use crate::client::Client;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::MESSAGE_BYTES_MAX;
use ebla_proto::access::Line;
use ebla_proto::v1;
use ebla_proto::v1::metadata_service_client::MetadataServiceClient;

/// What one tablet server keeps.
#[derive(Clone, Default, Debug)]
pub struct KeptMetadata {
    /// The server, and what it has seen.
    pub keeper: v1::MetadataKeeper,
    /// Its file; empty when it has none, or was not asked for it.
    pub file: Vec<u8>,
}

impl Client {
    /// The metadata that the tablet server at `address` keeps. With `only_summary`, the server leaves its
    /// file out.
    ///
    /// # Errors
    /// `UNAVAILABLE`, `TIMED_OUT`, `PERMISSION_DENIED` and what the server reports.
    pub async fn kept_metadata(&self, address: &str, only_summary: bool) -> Result<KeptMetadata, Error> {
        let mut server = self.keeper(address)?;
        let asked = server.get_metadata(v1::GetMetadataRequest { only_summary });
        let mut pieces = self.within(asked).await?.into_inner();
        let mut kept = KeptMetadata::default();
        while let Some(piece) = self.within(pieces.message()).await? {
            if let Some(keeper) = piece.keeper {
                kept.keeper = keeper;
            }
            kept.file.extend_from_slice(&piece.data);
        }
        Ok(kept)
    }

    /// Tells the tablet server at `address`, which belongs to this cluster, where its masters are from now
    /// on.
    ///
    /// # Errors
    /// `WRONG_CLUSTER`, `UNAVAILABLE`, `TIMED_OUT`, `PERMISSION_DENIED` and what the server reports.
    pub async fn set_masters(
        &self,
        address: &str,
        cluster_id: &str,
        masters: Vec<v1::Master>,
    ) -> Result<(), Error> {
        let request = v1::SetMastersRequest { cluster_id: cluster_id.to_owned(), masters };
        self.within(self.keeper(address)?.set_masters(request)).await?;
        Ok(())
    }

    /// Discards all copies of the tablet server at `address`, which the masters refuse because it has seen
    /// newer metadata than they have. It ends, and registers as a new server at its next start. With
    /// `dry_run` it only says what it would discard. It keeps everything if the answer has a `refusal`.
    ///
    /// # Errors
    /// `UNAVAILABLE`, `TIMED_OUT`, `PERMISSION_DENIED` and what the server reports.
    pub async fn discard_copies(
        &self,
        address: &str,
        dry_run: bool,
    ) -> Result<v1::DiscardCopiesResponse, Error> {
        let mut server = self.keeper(address)?;
        let asked = server.discard_copies(v1::DiscardCopiesRequest { dry_run });
        Ok(self.within(asked).await?.into_inner())
    }

    fn keeper(&self, address: &str) -> Result<MetadataServiceClient<Line>, Error> {
        let server = MetadataServiceClient::new(self.channels().get(address, Lane::Scans)?);
        Ok(server.max_decoding_message_size(MESSAGE_BYTES_MAX))
    }
}
