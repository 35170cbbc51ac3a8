//! `EditService`: a pipe whose frames can carry edits.

use super::pipe::Pipe;
use crate::request::Node;
use ebla_proto::access::Caller;
use ebla_proto::v1::EditFrame;
use ebla_proto::v1::edit_service_server::EditService;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub struct Edit {
    /// The server behind it.
    pub node: Arc<Node>,
}

#[tonic::async_trait]
impl EditService for Edit {
    type EditStream = Pipe;

    async fn edit(&self, request: Request<Streaming<EditFrame>>) -> Result<Response<Pipe>, Status> {
        let caller = Caller::of(&request)?;
        Ok(Response::new(Pipe::with_edits(Arc::clone(&self.node), caller, request.into_inner())))
    }
}
