//! `ReaderService`: chooses and keeps the snapshot of a read that takes several calls.
//!
//! A pin lasts as long as its call, so it needs no name, and ends with a client that has vanished.

use super::limits::PIN_GRACE;
use crate::request::{Node, stopping};
use ebla_kernel::hlc::Hlc;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::reader_service_server::ReaderService;
use ebla_proto::v1::{
    CheckPositionRequest, CheckPositionResponse, PinRequest, PinResponse, ReadClockRequest, ReadClockResponse,
};
use futures::FutureExt as _;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The service.
pub(super) struct Readers {
    node: Arc<Node>,
    ended: watch::Receiver<bool>,
    pins: metrics::Gauge,
}

impl Readers {
    pub(super) fn new(node: Arc<Node>, ended: watch::Receiver<bool>) -> Self {
        Self { node, ended, pins: metrics::gauge!("ebla_read_pins_count") }
    }
}

#[ebla_service::service]
impl ReaderService for Readers {
    type PinStream = ReceiverStream<Result<PinResponse, Status>>;

    async fn pin(&self, request: Request<PinRequest>) -> Result<Response<Self::PinStream>, Status> {
        let (caller, PinRequest { table, at_ts }) = (Caller::of(&request)?, request.get_ref());
        if !caller.may_with_some(Action::Read, table) {
            caller.check(Action::Read, Object::Table(table, Keys::All))?;
        }
        let table = self.node.table_despite_mark(table)?;
        let pin = self.node.pin_shared(&table, Hlc(*at_ts))?;
        let (responses, stream) = mpsc::channel::<Result<PinResponse, Status>>(2);
        let (mut ended, pins) = (self.ended.clone(), self.pins.clone());
        self.node.spawn(async move {
            pins.increment(1.0);
            // A caller that has left needs no response.
            let _ = responses.try_send(Ok(PinResponse {}));
            tokio::select! {
                () = responses.closed().then(|()| tokio::time::sleep(PIN_GRACE)) => {}
                () = async { drop(ended.wait_for(|ended| *ended).await) } => {
                    let _ = responses.try_send(Err(stopping().into()));
                }
            }
            drop(pin);
            pins.decrement(1.0);
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn check_position(
        &self,
        request: Request<CheckPositionRequest>,
    ) -> Result<Response<CheckPositionResponse>, Status> {
        let CheckPositionRequest { table, key, position, awaits_replication } = request.get_ref();
        Caller::of(&request)?.check(Action::Read, Object::Table(table, Keys::One(key)))?;
        let hint = "the request has no position: give that of a page";
        let position = position.ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?;
        let table = self.node.table_despite_mark(table)?;
        let tablet = self.node.locate(&table, key)?;
        let replicated = self.node.confirm_position(&table, &tablet, position, *awaits_replication).await?;
        Ok(Response::new(CheckPositionResponse { replicated }))
    }

    async fn read_clock(&self, _: Request<ReadClockRequest>) -> Result<Response<ReadClockResponse>, Status> {
        Ok(Response::new(ReadClockResponse { now_ts: self.node.clock.now().0 }))
    }
}
