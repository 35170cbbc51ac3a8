//! `LogService`: wire in, wire out; everything between is [`crate::features::logs`].

use crate::features::logs::limits::LEAVE_PATIENCE;
use crate::features::logs::{Consumer, Groups, read};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::log::topic_range;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::consume_request::Request as Said;
use ebla_proto::v1::log_service_server::LogService;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub struct Log {
    /// The consumer groups of the server.
    pub groups: Arc<Groups>,
}

type Answers<T> = BoxStream<'static, Result<T, Status>>;

type Requests = Streaming<v1::ConsumeRequest>;

fn check(caller: &Caller, action: Action, table: &str, topic: &[u8]) -> Result<(), ApiError> {
    check_range(caller, action, table, &topic_range(topic))
}

fn check_range(caller: &Caller, action: Action, table: &str, range: &KeyRange) -> Result<(), ApiError> {
    caller.check(action, Object::Table(table, Keys::Range(range)))
}

#[ebla_service::service]
impl LogService for Log {
    type ReadStream = Answers<v1::ReadResponse>;
    type ConsumeStream = Answers<v1::ConsumeResponse>;

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let asked = request.get_ref();
        check(&Caller::of(&request)?, Action::Read, &asked.table, &asked.topic)?;
        let node = self.groups.node();
        let messages = read(node, request.into_inner()).await;
        Ok(Response::new(node.meters.count_refusal(messages)?.map_err(Status::from).boxed()))
    }

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let caller = Caller::of(&request)?;
        self.join(caller, request.into_inner()).await.map(Response::new)
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let (caller, asked) = (Caller::of(&request)?, request.get_ref());
        check_range(&caller, Action::Read, &asked.table, &KeyRange::all())?;
        Ok(Response::new(self.groups.topics(asked).await?))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let (caller, asked) = (Caller::of(&request)?, request.get_ref());
        let range = asked.topic.as_deref().map_or_else(KeyRange::all, topic_range);
        check_range(&caller, Action::Read, &asked.table, &range)?;
        Ok(Response::new(self.groups.list(asked).await?))
    }

    async fn list_dead_letters(
        &self,
        request: Request<v1::ListDeadLettersRequest>,
    ) -> Result<Response<v1::ListDeadLettersResponse>, Status> {
        let asked = request.get_ref();
        check(&Caller::of(&request)?, Action::Read, &asked.table, &asked.topic)?;
        Ok(Response::new(self.groups.dead_letters(request.into_inner()).await?))
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let asked = request.get_ref();
        check(&Caller::of(&request)?, Action::Write, &asked.table, &asked.topic)?;
        Ok(Response::new(self.groups.delete(asked).await?))
    }

    async fn set_group(
        &self,
        request: Request<v1::SetGroupRequest>,
    ) -> Result<Response<v1::SetGroupResponse>, Status> {
        let asked = request.get_ref();
        check(&Caller::of(&request)?, Action::Write, &asked.table, &asked.topic)?;
        // Consumers must hear of a move also if its caller goes.
        let set = tokio::spawn(Arc::clone(&self.groups).set(request.into_inner())).await;
        let failed = |error| ApiError::new(Reason::Internal, format!("cannot change the group: {error}"));
        Ok(Response::new(set.map_err(failed)??))
    }
}

impl Log {
    /// Lets a consumer join with its first request, and gives its responses.
    async fn join(
        &self,
        caller: Caller,
        mut requests: Requests,
    ) -> Result<Answers<v1::ConsumeResponse>, Status> {
        if self.groups.node().stopping.load(Ordering::Relaxed) {
            return Err(ApiError::new(Reason::Draining, "this server is stopping: use another one").into());
        }
        let first = requests.try_next().await?.and_then(|first| first.request);
        let Some(Said::Join(join)) = first else {
            // Of a caller without any right nothing more is said.
            caller.check_knows("")?;
            let hint = "the first request of a consumer joins its group: send `join`";
            return Err(ApiError::new(Reason::BadRequest, hint).into());
        };
        for action in [Action::Read, Action::Write] {
            check(&caller, action, &join.table, &join.topic)?;
        }
        let (consumer, mut responses) = self.groups.join(&join)?;
        let (probe, mut probes) = mpsc::channel(1);
        self.groups.node.spawn(listen(caller, consumer, requests, probe));
        let responses = stream::poll_fn(move |context| {
            if let Poll::Ready(Some(reply)) = probes.poll_recv(context) {
                let _ = reply.send(());
            }
            responses.poll_recv(context)
        });
        Ok(responses.map_err(Status::from).boxed())
    }
}

/// Asks the responses of a call whether they are still sent.
type Probe = mpsc::Sender<oneshot::Sender<()>>;

/// Takes what a consumer says until it goes, or its group ends.
async fn listen(caller: Caller, consumer: Consumer, mut requests: Requests, probe: Probe) {
    let is_clean = loop {
        match requests.try_next().await {
            Ok(Some(request)) => {
                caller.take_turn().await;
                match consumer.say(request).await {
                    Ok(true) => {}
                    Ok(false) => return,
                    Err(error) => return consumer.refuse(error).await,
                }
            }
            Ok(None) => break !is_cancelled(&probe).await,
            Err(_) => break false,
        }
    };
    consumer.leave(is_clean).await;
}

/// `tonic` ends the requests of a cancelled call as if the client had ended them. A proxy cancels the calls of a
/// client that has died. Only the responses show the difference: they are dropped before they are polled again.
async fn is_cancelled(probe: &Probe) -> bool {
    let (reply, replied) = oneshot::channel();
    probe.try_send(reply).is_err() || timeout(LEAVE_PATIENCE, replied).await.is_ok_and(|reply| reply.is_err())
}
