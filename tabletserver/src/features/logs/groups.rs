//! The consumer groups that run here, and how consumers join them.

use super::group::{Call, Said, Task};
use super::limits;
use super::read::next_tablet;
use super::results::results;
use crate::request::{LogTable, Node};
use crate::storage::oplog::Oplog;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::ids::TabletId;
use ebla_kernel::limits::{CONSUMER_PATIENCE_MS_DEFAULT, LOG_UNACKED_MAX};
use ebla_kernel::shape::group::{ConsumerId, Turn};
use ebla_kernel::shape::log::{self, Offset};
use ebla_proto::convert::offset;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::consume_request::Request;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

/// What a consumer hears.
pub(super) type Responses = mpsc::Receiver<Result<v1::ConsumeResponse, ApiError>>;

/// Names a group, as far as one tablet has it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct GroupId {
    pub tablet: TabletId,
    pub topic: Bytes,
    pub group: Bytes,
}

/// The way to a group that runs.
struct Running {
    calls: mpsc::Sender<Call>,
    consumers: Arc<AtomicUsize>,
}

/// The groups that run here.
pub struct Groups {
    pub node: Arc<Node>,
    pub(super) oplog: Arc<Oplog>,
    running: Mutex<HashMap<GroupId, Running>>,
    consumers: AtomicU64,
}

/// One consumer of a group.
pub struct Consumer {
    id: ConsumerId,
    topic: Bytes,
    calls: mpsc::Sender<Call>,
}

impl Groups {
    /// No group runs.
    #[must_use]
    pub fn new(node: Arc<Node>, oplog: Arc<Oplog>) -> Self {
        Self { node, oplog, running: Mutex::default(), consumers: AtomicU64::new(0) }
    }

    /// The server.
    #[must_use]
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Lets a consumer join.
    ///
    /// # Errors
    /// As the API says of `Consume`, for everything that can be known before the first message.
    pub fn join(self: &Arc<Self>, request: &v1::JoinGroup) -> Result<(Consumer, Responses), ApiError> {
        let table = self.node.log_table(&request.table)?;
        crate::request::check_no_mirror(&table.table)?;
        log::check_topic(&request.topic)?;
        log::check_group(&request.group)?;
        let topic = log::topic_range(&request.topic);
        let from = if request.from.is_empty() { topic.start() } else { &request.from };
        let tablet = self.node.locate(&table.table, from)?;
        self.node.check_serving(&table.table, &tablet, from)?;
        self.node.keys.check(&table.table)?;
        let (out, responses) = mpsc::channel(limits::RESPONSES_WAITING);
        let first = v1::ConsumeResponse { next: next_tablet(&tablet, &topic), ..Default::default() };
        // The channel is empty, and its other end is here.
        let _ = out.try_send(Ok(first));
        let consumer = ConsumerId(self.consumers.fetch_add(1, Ordering::Relaxed) + 1);
        let patience_ms = match request.redeliver_after_ms {
            0 => CONSUMER_PATIENCE_MS_DEFAULT,
            patience_ms => patience_ms,
        };
        let messages_max = match request.messages_max {
            0 => LOG_UNACKED_MAX,
            messages_max => usize::try_from(messages_max).unwrap_or(LOG_UNACKED_MAX),
        };
        let (topic, group) = (request.topic.clone(), request.group.clone());
        let id = GroupId { tablet: tablet.id, topic: topic.clone(), group };
        let join = Call::Join { consumer, patience_ms, messages_max, out };
        let calls = self.enter(id, (&table, &tablet), join)?;
        Ok((Consumer { id: consumer, topic, calls }, responses))
    }

    /// Hands a call to a group, which begins to run if it does not.
    fn enter(
        self: &Arc<Self>,
        id: GroupId,
        (table, tablet): (&LogTable, &Arc<TabletHandle>),
        mut call: Call,
    ) -> Result<mpsc::Sender<Call>, ApiError> {
        let mut running = self.running();
        if let Some(group) = running.get(&id) {
            match group.calls.try_send(call) {
                Ok(()) => return Ok(group.calls.clone()),
                Err(TrySendError::Full(_)) => {
                    let hint = "too many requests wait for the consumer group: try again a little later";
                    return Err(ApiError::new(Reason::Overloaded, hint));
                }
                Err(TrySendError::Closed(back)) => call = back,
            }
        }
        if running.len() >= limits::GROUPS_MAX {
            let hint = format!(
                "this server already runs {} consumer groups: end some consumers",
                limits::GROUPS_MAX
            );
            return Err(ApiError::new(Reason::LimitReached, hint));
        }
        let (calls, waiting) = mpsc::channel(limits::CALLS_WAITING);
        // The channel is empty, and its other end is here.
        let _ = calls.try_send(call);
        let consumers = Arc::<AtomicUsize>::default();
        let task = Task::new(Arc::clone(self), id.clone(), (table, tablet), waiting, Arc::clone(&consumers));
        self.node.spawn(task.run());
        running.insert(id, Running { calls: calls.clone(), consumers });
        Ok(calls)
    }

    /// Forgets a group that ends, unless a consumer joins it at this moment.
    pub(super) fn end(&self, id: &GroupId, calls: &mpsc::Receiver<Call>) -> bool {
        let mut running = self.running();
        let is_over = calls.is_empty();
        if is_over {
            running.remove(id);
        }
        is_over
    }

    /// Forgets a group that cannot continue.
    pub(super) fn forget(&self, id: &GroupId) {
        self.running().remove(id);
    }

    /// Ends the task of a group whose places were replaced. Its consumers join again.
    pub(super) async fn restart(&self, id: &GroupId) {
        let Some(calls) = self.running().get(id).map(|group| group.calls.clone()) else { return };
        if calls.send(Call::Moved).await.is_ok() {
            calls.closed().await;
        }
    }

    /// How many consumers a group has.
    pub(super) fn consumers_of(&self, id: &GroupId) -> usize {
        self.running().get(id).map_or(0, |group| group.consumers.load(Ordering::Relaxed))
    }

    fn running(&self) -> MutexGuard<'_, HashMap<GroupId, Running>> {
        self.running.lock().expect("no holder of this lock panics")
    }
}

impl Consumer {
    /// Takes what the consumer says. False when its group has ended.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a request that no consumer makes.
    pub async fn say(&self, request: v1::ConsumeRequest) -> Result<bool, ApiError> {
        let said = self.read(request)?;
        Ok(self.calls.send(Call::Said { consumer: self.id, said }).await.is_ok())
    }

    fn read(&self, request: v1::ConsumeRequest) -> Result<Said, ApiError> {
        Ok(match request.request {
            None | Some(Request::StillHere(_)) => Said::Here,
            Some(Request::Join(_)) => {
                let hint = "the consumer has joined already: open another stream for another group";
                return Err(ApiError::new(Reason::BadRequest, hint));
            }
            Some(Request::Ack(ack)) => {
                let lane = lane(ack.lane)?;
                let (id, turn, offset) = (ack.id, Turn(ack.turn), named_offset(ack.offset)?);
                match results(&self.topic, (lane, &ack.routing_key), ack.results) {
                    Ok((results, bytes)) => Said::Ack { id, lane, turn, offset, results, bytes },
                    Err(error) => Said::BadAck { id, lane, turn, offset, error },
                }
            }
            Some(Request::Reject(reject)) => {
                let offset = reject.offset.map(offset).transpose()?;
                Said::Reject { lane: lane(reject.lane)?, turn: Turn(reject.turn), offset }
            }
            Some(Request::Failed(_)) => Said::Failed,
        })
    }

    /// The consumer is not understood: it goes, and hears why.
    pub async fn refuse(self, error: ApiError) {
        let _ = self.calls.send(Call::Odd { consumer: self.id, error }).await;
    }

    /// The consumer goes; `is_clean` if it said so.
    pub async fn leave(self, is_clean: bool) {
        // A group that has ended knows.
        let _ = self.calls.send(Call::Gone { consumer: self.id, is_clean }).await;
    }
}

fn named_offset(wire: Option<v1::LogOffset>) -> Result<Offset, ApiError> {
    let hint = "the acknowledgement names no offset: repeat that of a message";
    offset(wire.ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?)
}

fn lane(wire: u32) -> Result<u16, ApiError> {
    u16::try_from(wire).map_err(|_| {
        ApiError::new(Reason::BadRequest, format!("there is no lane {wire}: repeat that of a message"))
    })
}
