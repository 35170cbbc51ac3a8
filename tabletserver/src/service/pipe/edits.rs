//! The edits of a frame.

use super::{Pipe, Read, answer};
use crate::features::edits::{CheckedEdits, EditTarget};
use crate::storage::store::Unread;
use bytes::Bytes;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::pipe_answer::Answer as WireAnswer;
use ebla_proto::v1::{EditRequest, EncodedCall, PipeAnswer};
use futures::FutureExt as _;
use prost::Message as _;
use std::sync::Arc;

impl Pipe {
    /// Answers a call at once, or lets it wait.
    pub(super) fn take_edits(&mut self, EncodedCall { id, request }: EncodedCall) -> Option<PipeAnswer> {
        self.try_edits(id, request)
            .unwrap_or_else(|error| Some(answer(id, self.node.meters.count_refusal(Err(error)))))
    }

    fn try_edits(&mut self, id: u64, request: Bytes) -> Result<Option<PipeAnswer>, ApiError> {
        let mut now_ms = || *self.now_ms.get_or_insert_with(|| self.node.clock.now_ms());
        let got = EditTarget::of(&request).and_then(|call| call.get(&self.node, &self.caller, &mut now_ms));
        let waits = match got {
            Some(Ok(read)) if self.share.holds_up(read.len()) => true,
            Some(Ok(read)) => return Ok(Some(answer(id, Ok(WireAnswer::Read(read))))),
            Some(Err(Unread::Failed(error))) => return Err(error),
            Some(Err(Unread::InFile)) => true,
            None => false,
        };
        let request = EditRequest::decode(request).map_err(|error| {
            ApiError::new(Reason::BadRequest, format!("the call is malformed ({error}): correct the client"))
        })?;
        let edits = CheckedEdits::new(&self.node, &self.caller, request)?;
        self.caller.count_admitted(|| edits.bytes());
        let read = if waits { Err(Unread::InFile) } else { edits.at_once(&self.node, now_ms) };
        match read {
            Ok(read) if self.share.holds_up(read.encoded_len()) => {
                Ok(self.read_later(id, Read::Edits(Arc::new(edits))))
            }
            Ok(read) => Ok(Some(answer(id, Ok(read)))),
            Err(Unread::Failed(error)) => Err(error),
            Err(Unread::InFile) if edits.is_read() => Ok(self.read_later(id, Read::Edits(Arc::new(edits)))),
            Err(Unread::InFile) => Ok(self.edit(id, edits)),
        }
    }

    /// Queues edits at once, even if the client is slow to read.
    fn edit(&mut self, id: u64, edits: CheckedEdits) -> Option<PipeAnswer> {
        self.share.account.note_writer();
        let (node, reservation) = (Arc::clone(&self.node), self.reservation.clone());
        // Past the task's budget, each poll of the set would visit all finished calls in vain.
        let mut call = Box::pin(tokio::task::coop::unconstrained(async move {
            let _reservation = reservation;
            answer(id, node.meters.count_refusal(edits.write(&node).await).map(WireAnswer::Edit))
        }));
        let done = call.as_mut().now_or_never();
        if done.is_none() {
            self.waiting += 1;
            self.editing.push(call);
        }
        done
    }
}
