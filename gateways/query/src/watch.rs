//! `WatchService` over all tablets of a range. Its stream continues through splits and failovers.

use crate::Services;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Bytes, Error, Hlc, Reason, Since, Value, Watch, WatchChange, WatchEvent, v1};
use ebla_proto::convert::non_empty;
use ebla_proto::message::ReaderLimit;
use ebla_proto::v1::WatchEventType as Type;
use ebla_proto::v1::watch_request::Begin;
use ebla_proto::v1::watch_service_server::WatchService;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::time::Duration;
use tonic::{Request, Response, Status};

type Messages = BoxStream<'static, Result<v1::WatchResponse, Status>>;

/// The contract promises a message so often.
const KEEPALIVE: Duration = Duration::from_secs(1);

#[ebla_service::service]
impl WatchService for Services {
    type WatchStream = Messages;

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Messages>, Status> {
        let client = self.caller(request.metadata()).await?;
        let v1::WatchRequest {
            table,
            key,
            prefix,
            from,
            to,
            begin,
            message_bytes_max,
            commits,
            quiet: _,
            dialect,
            name,
            old_values,
        } = request.into_inner();
        if commits || !dialect.is_empty() {
            return Err(Status::unimplemented(
                "a worker takes neither `commits` nor `dialect`: ask a tablet server",
            ));
        }
        if old_values && message_bytes_max > 0 {
            let hint = "old values do not come in parts: leave `message_bytes_max` out, and raise the limit of your gRPC client";
            return Err(Error::new(Reason::BadRequest, hint).into());
        }
        let reader = ReaderLimit::new(message_bytes_max)?;
        let mut watch = Watch { key: non_empty(key), from, to, prefix, since: since(begin)? };
        if !name.is_empty() {
            watch = client.internal().resume_watch(&table, &name, watch).await?.0;
        }
        let (range, table_id) = (watch.bounds()?, client.internal().cached_table(&table).await?.id);
        let (from, to) = (range.start().clone(), range.end().cloned().unwrap_or_default());
        let cover = v1::WatchResponse {
            cover: Some(v1::WatchCover { from, to, table_id, ..Default::default() }),
            events: Vec::new(),
        };
        let events = match old_values {
            true => client.watch_with_old_values(&table, watch).await?.map_ok(with_old_value).boxed(),
            false => client.open_watch(&table, watch).await?.map_ok(to_wire).boxed(),
        };
        let messages = stream::try_unfold(events, move |mut events| async move {
            let messages = match tokio::time::timeout(KEEPALIVE, events.next()).await {
                Ok(None) => return Ok::<_, Status>(None),
                Ok(Some(event)) => reader.cut(event?, 0).into_iter().map(|part| vec![part]).collect(),
                Err(_) => vec![Vec::new()],
            };
            Ok(Some((
                stream::iter(messages).map(|events| Ok(v1::WatchResponse { cover: None, events })),
                events,
            )))
        });
        Ok(Response::new(stream::iter([Ok(cover)]).chain(messages.try_flatten()).boxed()))
    }
}

fn since(begin: Option<Begin>) -> Result<Since, Error> {
    let bad_request = |hint| Error::new(Reason::BadRequest, hint);
    match begin {
        None => Ok(Since::Now),
        Some(Begin::SinceTs(ts)) => Ok(Since::Ts(Hlc(ts))),
        Some(Begin::SnapshotTs(0)) => Ok(Since::Snapshot),
        Some(Begin::SnapshotTs(_)) => Err(bad_request(
            "a worker takes only snapshots of the present: give 0, or scan and then use since_ts",
        )),
        Some(Begin::Token(token)) => {
            String::from_utf8_lossy(&token).parse().map(Since::Token).map_err(|_| {
                bad_request("the token is not from a watch at a worker: give that of the last event")
            })
        }
    }
}

fn with_old_value((event, old): (WatchEvent, Option<Value>)) -> v1::WatchEvent {
    let old_counter = matches!(old, Some(Value::Counter(_)));
    v1::WatchEvent { old_value: old.map(Value::into_bytes), old_counter, ..to_wire(event) }
}

fn to_wire(WatchEvent { change, token }: WatchEvent) -> v1::WatchEvent {
    let token = token.to_string().into();
    let of = |kind: Type, key, Hlc(ts)| v1::WatchEvent {
        r#type: kind.into(),
        key,
        ts,
        token,
        ..Default::default()
    };
    match change {
        WatchChange::Set { key, value, ts } => v1::WatchEvent {
            counter: matches!(value, Value::Counter(_)),
            value: value.into_bytes(),
            ..of(Type::Set, key, ts)
        },
        WatchChange::Delete { key, ts, is_evicted: true } => {
            v1::WatchEvent { reason: "evicted".to_owned(), ..of(Type::Delete, key, ts) }
        }
        WatchChange::Delete { key, ts, is_evicted: false } => of(Type::Delete, key, ts),
        WatchChange::Expire { key, ts } => of(Type::Expire, key, ts),
        WatchChange::DeleteRange { from, to, ts } => {
            v1::WatchEvent { from, to, ..of(Type::DeleteRange, Bytes::new(), ts) }
        }
        WatchChange::Resolved { ts } => of(Type::Resolved, Bytes::new(), ts),
        WatchChange::Break { from, to, reason } => {
            v1::WatchEvent { from, to, reason, ..of(Type::Break, Bytes::new(), Hlc::MIN) }
        }
    }
}
