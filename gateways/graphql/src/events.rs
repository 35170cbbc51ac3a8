//! The events of a subscription. The client's watches and rooms follow splits and failovers.

use crate::Result;
use crate::limits::{GETS_AT_ONCE, RETRY_PAUSE};
use crate::wire::event::Kind;
use crate::wire::{Change, Changes, Event, Message, Range};
use ebla_client::{Client, Hlc, Reason, RoomEvent, RoomSubscriber, Since, Watch, WatchChange};
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};

pub(crate) type Events = BoxStream<'static, Result<Event>>;

/// Repeats a call while a leader or all workers are missing.
pub(crate) async fn patiently<T, F: Future<Output = Result<T>>>(call: impl Fn() -> F) -> Result<T> {
    loop {
        match call().await {
            Err(error)
                if error.is_retryable() || matches!(error.reason(), Reason::NoWorker | Reason::TimedOut) => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

pub(crate) fn of_table(client: Client, Changes { table, ranges, since_ts }: Changes) -> Events {
    if ranges.is_empty() {
        return stream::pending().boxed();
    }
    let open = async move {
        let since = if since_ts == 0 { Since::Now } else { Since::Ts(Hlc(since_ts)) };
        let watch = |Range { from, to }| client.watch(&table, Watch::range(from, to).since(since.clone()));
        let watches = stream::select_all(ranges.into_iter().map(watch).collect::<Result<Vec<_>>>()?);
        let changes =
            watches.try_filter(|event| ready(!matches!(event.change, WatchChange::Resolved { .. })));
        let events = changes.map_ok(move |event| completed(client.clone(), table.clone(), event.change));
        Ok(events
            .try_buffered(GETS_AT_ONCE)
            .try_filter_map(|kind| ready(Ok(kind.is_some().then_some(Event { kind })))))
    };
    open.try_flatten_stream().boxed()
}

/// Adds the old row to a change.
async fn completed(client: Client, table: String, change: WatchChange) -> Result<Option<Kind>> {
    let (key, ts, new) = match change {
        WatchChange::Set { key, value, ts } => (key, ts.0, Some(value.into_bytes())),
        WatchChange::Delete { key, ts, is_evicted: false } => (key, ts.0, None),
        // Their old rows cannot be read.
        WatchChange::Delete { ts, .. }
        | WatchChange::Expire { ts, .. }
        | WatchChange::DeleteRange { ts, .. } => {
            return Ok(Some(Kind::ResetTs(ts.0)));
        }
        WatchChange::Break { .. } => return Ok(Some(Kind::ResetTs(0))),
        WatchChange::Resolved { .. } => return Ok(None),
    };
    let old = match patiently(|| client.get_at(&table, key.clone(), Hlc(ts.saturating_sub(1)))).await {
        Err(error) if error.reason() == Reason::TimestampOutOfRange => return Ok(Some(Kind::ResetTs(0))),
        old => old?.map(|cell| cell.value.into_bytes()),
    };
    Ok((old.is_some() || new.is_some()).then_some(Kind::Change(Change { key, ts, old, new })))
}

pub(crate) fn of_room(client: Client, name: String) -> Events {
    let next = |mut subscriber: RoomSubscriber| async {
        loop {
            if let RoomEvent::Message(heard) = subscriber.next().await? {
                let kind = Some(Kind::Message(Message { content: heard.message, seq: heard.seq }));
                return Ok(Some((Event { kind }, subscriber)));
            }
        }
    };
    let open = async move {
        let join = || async {
            let mut subscriber = client.subscriber().await?;
            subscriber.join([name.clone()]).await.map(|()| subscriber)
        };
        patiently(join).await.map(|subscriber| stream::try_unfold(subscriber, next))
    };
    open.try_flatten_stream().boxed()
}
