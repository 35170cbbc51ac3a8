//! Sends a large commit in chunks. In a frame, it would delay all other calls.

use super::answers::{CallResult, Failure, refusal};
use crate::connections::channel::{Channels, Lane};
use crate::error::{Error, was_not_sent};
use crate::limits::MESSAGE_BYTES_MAX;
use ebla_proto::message::packed;
use ebla_proto::v1;
use ebla_proto::v1::pipe_answer::Answer;
use ebla_proto::v1::transaction_service_client::TransactionServiceClient;
use prost::Message as _;
use std::sync::Arc;

/// The parts of a commit, each of which fits a message. They are encoded, which takes far less memory.
#[derive(Clone, Debug)]
pub(crate) struct Chunks(Arc<[bytes::Bytes]>);

impl Chunks {
    /// Keeps the order of the operations, and that of the checks.
    pub(crate) fn of(parts: Vec<v1::CommitPart>) -> Self {
        let mut all = Vec::new();
        for mut part in parts {
            for ops in packed(std::mem::take(&mut part.ops), 0) {
                let piece = v1::CommitPart { table: part.table.clone(), ops, ..Default::default() };
                all.push(piece.encode_to_vec().into());
            }
            all.push(part.encode_to_vec().into());
        }
        Self(all.into())
    }

    /// `head` is the encoded request without its parts.
    fn messages(self, head: &[u8]) -> impl Iterator<Item = v1::CommitChunk> + use<> {
        let mut head = v1::CommitRequest::decode(head).expect("it was encoded here");
        (0..self.0.len()).map(move |index| {
            let parts = vec![v1::CommitPart::decode(self.0[index].clone()).expect("it was encoded here")];
            let request = Some(v1::CommitRequest { parts, ..std::mem::take(&mut head) });
            v1::CommitChunk { request, is_last: index + 1 == self.0.len() }
        })
    }
}

/// One try. It ends as a call in a frame does.
pub(crate) async fn stream_commit(
    channels: &Channels,
    address: &str,
    head: &[u8],
    chunks: Chunks,
) -> CallResult {
    let channel = channels.get(address, Lane::Scans).map_err(Failure::NotSent)?;
    let mut service = TransactionServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    match service.commit_stream(futures::stream::iter(chunks.messages(head))).await {
        Ok(response) => {
            Ok(Answer::Transaction(response.into_inner().commit.unwrap_or_default().encode_to_vec().into()))
        }
        Err(status) if was_not_sent(&status) => Err(Failure::NotSent(Error::from(status).definite())),
        Err(status) => Err(refusal(&status).map_or_else(|| Failure::Lost(status.into()), Failure::NotSent)),
    }
}
