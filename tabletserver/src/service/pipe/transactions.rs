//! The commits and locks of a frame.

use super::super::requests::Received;
use super::{Pipe, Read, answer, decode};
use crate::features::transactions::limits::LOCKS_WITHOUT_TASK;
use crate::request::Node;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::pipe_answer::Answer as WireAnswer;
use ebla_proto::v1::transaction_call::Call;
use ebla_proto::v1::write_op::Op;
use ebla_proto::v1::{
    CommitPart, CommitRequest, LockRequest, PipeAnswer, PipeRequest, TransactionCall, WriteOp,
};
use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _};
use prost::Message;
use std::sync::Arc;
use tonic::Status;

impl Pipe {
    /// Serves a line within this process.
    pub fn local(
        node: Arc<Node>,
        caller: Caller,
        frames: impl Stream<Item = Result<Received<PipeRequest>, Status>> + Send + 'static,
    ) -> Self {
        Self { is_local: true, ..Self::new(node, caller, frames) }
    }

    /// Takes out the calls that have no task. A commit may hold locks, so it must run to its end.
    pub fn take_unfinished(&mut self) -> impl Future<Output = usize> + use<> {
        std::mem::take(&mut self.editing).count()
    }

    /// Refuses a call at once, or lets it wait. A commit outlives its client.
    pub(super) fn take_transaction(
        &mut self,
        TransactionCall { id, call }: TransactionCall,
    ) -> Option<PipeAnswer> {
        self.try_transaction(id, call).unwrap_or_else(|error| Some(answer(id, Err(error))))
    }

    fn try_transaction(&mut self, id: u64, call: Option<Call>) -> Result<Option<PipeAnswer>, ApiError> {
        self.caller.count_calls(1)?;
        let call =
            call.ok_or_else(|| ApiError::new(Reason::BadRequest, "a call is empty: set commit or lock"))?;
        self.caller.count_admitted(|| call.encoded_len());
        Ok(match call {
            Call::Commit(commit) => self.take_commit(id, decode(commit)?),
            Call::Lock(lock) => self.take_lock(id, decode(lock)?),
        })
    }

    fn take_commit(&mut self, id: u64, commit: CommitRequest) -> Option<PipeAnswer> {
        let (node, caller) = (Arc::clone(&self.node), self.caller.clone());
        let needs_task = !self.is_local || !is_one_write(&commit);
        // Boxed, because each future around it would copy it.
        let commit = Box::pin(async move { answer(id, node.commit(&caller, commit).await.map(encoded)) });
        if !needs_task {
            return self.run_here(commit);
        }
        self.spawn_write(commit);
        None
    }

    fn take_lock(&mut self, id: u64, lock: LockRequest) -> Option<PipeAnswer> {
        let caller = self.caller.clone();
        if !self.is_local || lock.spans.len() > LOCKS_WITHOUT_TASK {
            return self.read_later(id, Read::Lock(caller, lock));
        }
        // A task would run on another runtime, which costs two wake-ups of threads.
        let node = Arc::clone(&self.node);
        self.run_here(Box::pin(async move { answer(id, node.lock(&caller, lock).await.map(encoded)) }))
    }

    fn run_here(&mut self, call: BoxFuture<'static, PipeAnswer>) -> Option<PipeAnswer> {
        self.waiting += 1;
        self.editing.push(Box::pin(tokio::task::coop::unconstrained(call)));
        None
    }
}

/// Whether a commit is about one row, so that it prepares nothing.
fn is_one_write(commit: &CommitRequest) -> bool {
    let [CommitPart { ops, checks, reads, .. }] = &commit.parts[..] else { return false };
    let is_one_row = matches!(ops[..], [WriteOp { op: Some(Op::Set(_) | Op::Delete(_)), .. }]);
    is_one_row && checks.is_empty() && reads.is_empty()
}

pub(super) fn encoded(response: impl Message) -> WireAnswer {
    WireAnswer::Transaction(response.encode_to_vec().into())
}
