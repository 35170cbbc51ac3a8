//! The commits and locks of a frame.

use super::{Done, Pipe, Read, answer};
use ebla_proto::error::{ApiError, EMPTY_CALL, Reason};
use ebla_proto::v1::pipe_answer::Answer as WireAnswer;
use ebla_proto::v1::transaction_call::Call;
use ebla_proto::v1::{PipeAnswer, TransactionCall};
use prost::Message;
use std::sync::Arc;

impl Pipe {
    /// Refuses a call at once, or gives it a task that outlives its client.
    pub(super) fn take_transaction(
        &mut self,
        TransactionCall { id, call }: TransactionCall,
    ) -> Option<PipeAnswer> {
        let empty = || ApiError::new(Reason::BadRequest, format!("{EMPTY_CALL}: set commit or lock"));
        let call = self.caller.count_calls(1).and_then(|()| call.ok_or_else(empty));
        let caller = self.caller.clone();
        match call.inspect(|call| caller.count_admitted(|| call.encoded_len())) {
            Ok(Call::Commit(commit)) => {
                let node = Arc::clone(&self.node);
                // Boxed, because each future around it would copy it.
                self.spawn(Box::pin(async move {
                    Done::Answer(answer(id, node.commit(&caller, commit).await.map(encoded)), None)
                }));
                None
            }
            Ok(Call::Lock(lock)) => self.read_later(id, Read::Lock(caller, lock)),
            Err(error) => Some(answer(id, Err(error))),
        }
    }
}

pub(super) fn encoded(response: impl Message) -> WireAnswer {
    WireAnswer::Transaction(response.encode_to_vec().into())
}
