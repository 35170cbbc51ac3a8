//! `KvService` over whole tables. The Rust client does the routing and the retries, so a generated stub needs neither.

use crate::{Services, scan};
use ebla_client::internal::AsInternal as _;
use ebla_client::{
    Action, Batch, Cell, Client, Error, GetMany, Hlc, ManyRows, Outcome, Reason, Row, Scan, Ticket, Value,
    WriteOptions, v1,
};
use ebla_proto::convert;
use ebla_proto::v1::kv_service_server::KvService;
use futures::stream::BoxStream;
use std::time::Duration;
use tonic::{Request, Response, Status, Streaming};

type Answer<T> = Result<Response<T>, Status>;

/// The longest `timeout_ms` of a write that counts.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);

#[ebla_service::service]
impl KvService for Services {
    type ScanStream = BoxStream<'static, Result<v1::ScanResponse, Status>>;
    type PipeStream = BoxStream<'static, Result<v1::PipeResponse, Status>>;

    async fn get(&self, request: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        let client = self.caller(request.metadata()).await?;
        Ok(Response::new(client.internal().forward_get(request.into_inner()).await?))
    }

    async fn get_many(&self, request: Request<v1::GetManyRequest>) -> Answer<v1::GetManyResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::GetManyRequest { table, keys, ranges, at_ts } = request.into_inner();
        let scan = |v1::RowRange { from, to, prefix, limit, reverse }| Scan {
            from,
            to,
            prefix,
            limit: (limit > 0).then_some(limit),
            reverse,
            ..Scan::all()
        };
        let wanted = GetMany {
            keys,
            ranges: ranges.into_iter().map(scan).collect(),
            at: (at_ts > 0).then_some(Hlc(at_ts)),
        };
        let ManyRows { cells, ranges, ts } = client.get_many(&table, wanted).await?;
        let page = |rows: Vec<Row>| v1::ScanResponse {
            rows: rows.into_iter().map(scan::to_wire).collect(),
            ..Default::default()
        };
        Ok(Response::new(v1::GetManyResponse {
            rows: cells.into_iter().map(|cell| cell.map(cell_to_wire).unwrap_or_default()).collect(),
            ranges: ranges.into_iter().map(page).collect(),
            ts: ts.0,
        }))
    }

    async fn write(&self, request: Request<v1::WriteRequest>) -> Answer<v1::WriteResponse> {
        let mut client = self.caller(request.metadata()).await?;
        let request = request.into_inner();
        if request.timeout_ms > 0 {
            client = client.with_timeout(Duration::from_millis(request.timeout_ms).min(TIMEOUT_MAX));
        }
        let token = request.token.clone();
        let response = response(write(&client, request).await?);
        Ok(Response::new(v1::WriteResponse { token: token.or(response.token), ..response }))
    }

    async fn scan(&self, request: Request<v1::ScanRequest>) -> Answer<Self::ScanStream> {
        let client = self.caller(request.metadata()).await?;
        Ok(Response::new(scan::pages(&client, request.into_inner()).await?))
    }

    async fn get_outcome(&self, request: Request<v1::GetOutcomeRequest>) -> Answer<v1::GetOutcomeResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::GetOutcomeRequest { token, table, key } = request.into_inner();
        let missing = || Error::new(Reason::BadRequest, "the request names no write: give its token");
        let token = convert::token(token.as_ref())?.ok_or_else(missing)?;
        let v1::WriteResponse { outcome, ts, epoch, seq, results, .. } =
            response(client.outcome(&Ticket { token, table, key }).await?);
        Ok(Response::new(v1::GetOutcomeResponse { outcome, ts, epoch, seq, results }))
    }

    async fn pipe(&self, _: Request<Streaming<v1::PipeRequest>>) -> Answer<Self::PipeStream> {
        Err(no_frames())
    }

    async fn open_line(&self, _: Request<v1::OpenLineRequest>) -> Answer<v1::OpenLineResponse> {
        Err(no_frames())
    }
}

fn cell_to_wire(Cell { value, ts, expires_ms }: Cell) -> v1::GetResponse {
    let counter = matches!(value, Value::Counter(_));
    let (value, expires_ms) = (value.into_bytes(), expires_ms.unwrap_or(0));
    v1::GetResponse { found: true, value, ts: ts.0, counter, expires_ms, ..Default::default() }
}

fn no_frames() -> Status {
    Status::unimplemented("only tablet servers take frames: call Get, Write or Scan")
}

async fn write(
    client: &Client,
    v1::WriteRequest { table, ops: wire, ack, token, .. }: v1::WriteRequest,
) -> Result<Outcome, Error> {
    let ops = convert::ops(wire.clone(), client.shape(&table).await?)?;
    // Alone in a plain write, a range would end with its first tablet.
    if matches!(&ops[..], [only] if matches!(only.action, Action::DeleteRange { .. })) {
        let parts = vec![v1::CommitPart { table, ops: wire, ..Default::default() }];
        return client
            .commit(v1::CommitRequest { parts, ack, token, is_batch: true, ..Default::default() })
            .await;
    }
    let appends = ops.iter().any(|op| matches!(op.action, Action::Append { .. }));
    let batch = ops.into_iter().fold(Batch::new(), |batch, op| batch.op(op.condition, op.action));
    let options = WriteOptions { ack: convert::ack(ack.as_ref())? };
    // A named write joins no other one, which would shift the offsets of its messages.
    let token = convert::token(token.as_ref())?.or_else(|| appends.then(|| client.internal().new_token()));
    client.write(&table, token.into_iter().fold(batch, Batch::token), options).await
}

fn response(outcome: Outcome) -> v1::WriteResponse {
    let bare =
        |outcome: v1::WriteOutcome| v1::WriteResponse { outcome: outcome.into(), ..Default::default() };
    match outcome {
        Outcome::Reverted => bare(v1::WriteOutcome::Reverted),
        Outcome::Unknown(ticket) => v1::WriteResponse {
            token: Some(convert::token_to_wire(ticket.token)),
            ..bare(v1::WriteOutcome::Unknown)
        },
        Outcome::Committed(it) => v1::WriteResponse {
            ts: it.ts.0,
            epoch: it.epoch,
            seq: it.seq,
            level: it.level.map(convert::ack_to_wire),
            results: it.counters.into_iter().map(|counter| v1::WriteResult { counter }).collect(),
            session: it.session.map(|it| v1::SessionToken {
                lineage: it.lineage,
                epoch: it.epoch,
                seq: it.seq,
                ts: it.ts,
            }),
            tablet_id: it.tablet_id,
            ..bare(v1::WriteOutcome::Committed)
        },
    }
}
