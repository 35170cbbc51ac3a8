//! `TransactionService`: wire in, wire out; everything between is [`crate::features::transactions`].

use crate::features::transactions::Transactions;
use crate::request::Node;
use ebla_proto::access::Caller;
use ebla_proto::error::ApiError;
use ebla_proto::v1::transaction_service_server::TransactionService;
use ebla_proto::v1::{
    CommitChunk, CommitRequest, CommitResponse, CommitStreamResponse, ListTransactionsRequest,
    ListTransactionsResponse, LockRequest, LockResponse, ReadEntriesRequest, ReadEntriesResponse,
    RenewRequest, RenewResponse, UnlockRequest, UnlockResponse,
};
use futures::TryStreamExt as _;
use std::sync::Arc;
use tokio::sync::oneshot;
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub struct Transaction {
    /// The server behind it.
    pub node: Arc<Node>,
}

impl Transaction {
    /// A client that disconnects must not leave its commit half done.
    async fn detached(
        &self,
        commit: impl Future<Output = Result<CommitResponse, ApiError>> + Send + 'static,
    ) -> Result<Response<CommitResponse>, Status> {
        let (reply, answer) = oneshot::channel();
        self.node.spawn(async move { drop(reply.send(commit.await)) });
        // Without a reason, because that would say that nothing was written.
        let lost = |_| Status::unavailable("the server has ended during the commit: ask for its outcome");
        Ok(Response::new(answer.await.map_err(lost)??))
    }
}

#[ebla_service::service]
impl TransactionService for Transaction {
    async fn commit(&self, request: Request<CommitRequest>) -> Result<Response<CommitResponse>, Status> {
        let (node, caller, request) = (Arc::clone(&self.node), Caller::of(&request)?, request.into_inner());
        self.detached(async move { node.commit(&caller, request).await }).await
    }

    async fn commit_stream(
        &self,
        request: Request<Streaming<CommitChunk>>,
    ) -> Result<Response<CommitStreamResponse>, Status> {
        let (transactions, caller) = (Transactions::of(&self.node), Caller::of(&request)?);
        let chunks = Box::pin(request.into_inner().map_err(|status| ApiError::from_status(&status)));
        let response =
            self.detached(async move { transactions.commit_stream(&caller, chunks).await }).await?;
        Ok(response.map(|commit| CommitStreamResponse { commit: Some(commit) }))
    }

    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let caller = Caller::of(&request)?;
        Ok(Response::new(self.node.lock(&caller, request.into_inner()).await?))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewResponse>, Status> {
        let caller = Caller::of(&request)?;
        Ok(Response::new(self.node.renew(&caller, request.into_inner()).await?))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let caller = Caller::of(&request)?;
        Ok(Response::new(self.node.unlock(&caller, request.into_inner()).await?))
    }

    async fn read_entries(
        &self,
        request: Request<ReadEntriesRequest>,
    ) -> Result<Response<ReadEntriesResponse>, Status> {
        let caller = Caller::of(&request)?;
        Ok(Response::new(self.node.read_entries(&caller, request.into_inner()).await?))
    }

    async fn list_transactions(
        &self,
        request: Request<ListTransactionsRequest>,
    ) -> Result<Response<ListTransactionsResponse>, Status> {
        let caller = Caller::of(&request)?;
        Ok(Response::new(Transactions::of(&self.node).list(caller, request.get_ref()).await?))
    }
}
