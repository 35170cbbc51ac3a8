//! `TransactionPeerService`: the calls and notices of other servers, and what the masters ask before they change tables.

use super::Transactions;
use super::limits::{FRAME, LINK_BYTES_MAX};
use super::message::{Answered, MapView, Message, encode};
use super::request::bad_request;
use crate::host::mailbox::{Frames, Mailbox};
use crate::tablet::pipeline::{Control, RecordsQuery};
use borsh::BorshSerialize;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{DdlId, TableId, Tick};
use ebla_kernel::meta::{REDO_TABLES, TableRole};
use ebla_kernel::transaction::Call;
use ebla_kernel::transaction::limits::DROP_CLOSED_MS;
use ebla_proto::convert::op_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::transaction_peer_service_server::{TransactionPeerService, TransactionPeerServiceServer};
use ebla_proto::v1::{
    self, DrainTableRequest, DrainTableResponse, RelayRequest, RelayResponse, RelayedAnswer,
    SettleDecisionRequest, SettleDecisionResponse,
};
use futures::stream::BoxStream;
use prost::Message as _;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

type Answers = Arc<Mailbox<RelayedAnswer>>;

#[ebla_service::service]
impl TransactionPeerService for Transactions {
    type RelayStream = BoxStream<'static, Result<RelayResponse, Status>>;

    async fn relay(
        &self,
        request: Request<Streaming<RelayRequest>>,
    ) -> Result<Response<Self::RelayStream>, Status> {
        let mut frames = request.into_inner();
        let greeting = frames.message().await?.and_then(|frame| frame.greeting);
        self.node
            .peers
            .check_address(&greeting.ok_or_else(|| bad_request("begin the stream with a greeting"))?)?;
        let (this, answers) = (self.clone(), Mailbox::new(LINK_BYTES_MAX));
        let responses = Frames::new(Arc::clone(&answers), FRAME, |answers| RelayResponse { answers });
        self.node.spawn(async move { answers.end(this.take_frames(frames, &answers).await.err()) });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn drain_table(
        &self,
        request: Request<DrainTableRequest>,
    ) -> Result<Response<DrainTableResponse>, Status> {
        let (table, until) =
            (TableId(request.get_ref().table_id), self.node.clock.tick().plus_ms(DROP_CLOSED_MS));
        let drain = |answer| Control::Records(RecordsQuery::Drain(table, until, answer));
        let records = self.node.sequencers.ask_all(drain).await.into_iter().flatten().sum();
        let is_known =
            self.node.routes.look().table_of(table).is_some_and(|it| it.role != TableRole::Retired);
        Ok(Response::new(DrainTableResponse { records, is_known, now_ts: self.node.clock.now().0 }))
    }

    async fn settle_decision(
        &self,
        request: Request<SettleDecisionRequest>,
    ) -> Result<Response<SettleDecisionResponse>, Status> {
        let SettleDecisionRequest { id, opened_ts } = request.into_inner();
        let ops = vec![op_to_wire(DdlId(id).abort(Hlc(opened_ts)))];
        let parts = vec![v1::CommitPart { table: REDO_TABLES[0].to_owned(), ops, ..Default::default() }];
        // Neither answer is given before it is safe.
        let commit_ts = match self.coordinate(v1::CommitRequest { parts, ..Default::default() }, true).await {
            Ok(v1::CommitResponse { write: Some(write), .. })
                if write.outcome() == v1::WriteOutcome::Committed =>
            {
                0
            }
            Ok(_) => {
                return Err(ApiError::new(Reason::Unavailable, "the abort is not safe: try again").into());
            }
            Err(error) if error.reason == Reason::ConditionFailed => {
                error.metadata.get("actual_ts").and_then(|ts| ts.parse().ok()).unwrap_or(0)
            }
            Err(error) => return Err(error.into()),
        };
        Ok(Response::new(SettleDecisionResponse { commit_ts }))
    }
}

impl Transactions {
    /// The service for other servers.
    #[must_use]
    pub fn peer_service(self) -> TransactionPeerServiceServer<Self> {
        TransactionPeerServiceServer::new(self).max_decoding_message_size(LINK_BYTES_MAX)
    }

    async fn take_frames(
        &self,
        mut frames: Streaming<RelayRequest>,
        answers: &Answers,
    ) -> Result<(), Status> {
        while let Some(frame) = frames.message().await? {
            let (mut calls, mut notices, now_ms) = (Vec::new(), Vec::new(), self.node.clock.now_ms());
            for bytes in frame.messages {
                let hint = "a message about a transaction is malformed: compare the releases of the servers";
                match Message::decode(&bytes, now_ms).ok_or_else(|| bad_request(hint))? {
                    Message::Call { id, timeout_ms, call, map_version } => {
                        let map = MapView { version: map_version, decides: None };
                        calls.push((id, (call, map), self.node.deadline(timeout_ms.max(1))));
                    }
                    Message::DecidingCall { id, timeout_ms, call, map } => {
                        calls.push((id, (call, map), self.node.deadline(timeout_ms.max(1))));
                    }
                    Message::Notice(notice) => notices.push(notice),
                    Message::Read { id, table, keys } => {
                        let (this, answers) = (self.clone(), Arc::clone(answers));
                        self.node
                            .spawn(async move { reply(&answers, id, this.read_here(table, keys).await) });
                    }
                }
            }
            // First, because they release rows that the calls may need.
            self.take_notices(notices);
            for (id, call, deadline) in calls {
                self.node.spawn(self.clone().answer(id, call, deadline, Arc::clone(answers)));
            }
        }
        Ok(())
    }

    async fn answer(self, id: u64, (call, map): (Call, MapView), deadline: Tick, answers: Answers) {
        let answered = match self.served(call.to.table, &call.to.key) {
            Some(tablet) => self.lead(&tablet, &call, map, deadline).await,
            None => Ok(Answered::NO_LEADER),
        };
        reply(&answers, id, answered);
    }
}

fn reply(answers: &Answers, id: u64, answered: Result<impl BorshSerialize, ApiError>) {
    let answer = match answered {
        Ok(answered) => RelayedAnswer { id, answer: encode(&answered), error: None },
        Err(error) => RelayedAnswer { id, error: Some(error.into()), ..RelayedAnswer::default() },
    };
    let bytes = answer.encoded_len();
    answers.put_or_end(answer, bytes);
}
