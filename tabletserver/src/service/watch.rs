//! `WatchService`: wire in, wire out; everything between is [`crate::features::watch`].

use super::rights::needed;
use crate::features::edits::check_watch;
use crate::features::watch::{Kind, Watches, watch};
use crate::request::Node;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::ApiError;
use ebla_proto::v1::watch_service_server::WatchService;
use ebla_proto::v1::{WatchRequest, WatchResponse};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::sync::Arc;
use tonic::{Request, Response, Status};

type Responses = BoxStream<'static, Result<WatchResponse, Status>>;

/// The service.
pub struct Watch {
    /// The server behind it.
    pub node: Arc<Node>,
    /// The watches of the server.
    pub watches: Arc<Watches>,
}

#[ebla_service::service]
impl WatchService for Watch {
    type WatchStream = Responses;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Responses>, Status> {
        self.begin(&Caller::of(&request)?, request.get_ref()).await.map(Response::new)
    }
}

impl Watch {
    pub(super) async fn begin(&self, caller: &Caller, asked: &WatchRequest) -> Result<Responses, Status> {
        let responses = watch(&self.watches, asked, self.check(caller, asked)?).await?;
        Ok(responses.map(|response| response.map_err(Status::from)).boxed())
    }

    /// The kind of a watch that its caller may open.
    fn check(&self, caller: &Caller, asked: &WatchRequest) -> Result<Kind, ApiError> {
        if !asked.dialect.is_empty() {
            return check_watch(&self.node, caller, &asked.dialect, asked).map(Kind::Edits);
        }
        caller.check_watch(asked)?;
        if !asked.name.is_empty() || asked.old_values {
            let hint = "a tablet server takes neither `name` nor `old_values`: ask a worker";
            return Err(ApiError::new(ebla_proto::error::Reason::BadRequest, hint));
        }
        if let Keys::All = needed(&self.node.routes.now(), &asked.table, Keys::One(&asked.key)) {
            caller.check(Action::Read, Object::Table(&asked.table, Keys::All))?;
        }
        Ok(if asked.commits { Kind::Commits { quiet: asked.quiet } } else { Kind::Rows })
    }
}
