//! The events of a subscription. The client's watches and rooms follow splits and failovers.

use crate::Result;
use crate::bookmark::{Progress, Start, Step, change_id};
use crate::limits::{GETS_AT_ONCE, RETRY_PAUSE};
use crate::wire::event::Kind;
use crate::wire::{Change, Changes, Event, Message};
use ebla_client::{
    Client, Hlc, Reason, RoomEvent, RoomSubscriber, Since, Watch, WatchChange, WatchEvent, WatchStream,
};
use futures::future::{ready, try_join_all};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};

/// An event to deliver, and what that does to the bookmark.
pub(crate) type Item = (Option<Event>, Option<Step>);

pub(crate) type Events = BoxStream<'static, Result<Item>>;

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

pub(crate) fn of_table(client: Client, changes: Changes, start: Start) -> Events {
    begin(client, changes, start).try_flatten_stream().boxed()
}

/// A `RESET` follows the start of the watches, so that the client's next query leaves no gap.
async fn begin(client: Client, changes: Changes, start: Start) -> Result<Events> {
    let Changes { table, ranges, since_ts, .. } = changes;
    let reset = (start != Start::Fresh).then_some(Event { kind: Some(Kind::ResetTs(0)) });
    if let Start::Resume(watches) = start
        && let Ok(events) = follow(&client, &table, watches, Since::Now, None).await
    {
        return Ok(events);
    }
    let since = if since_ts == 0 || reset.is_some() { Since::Now } else { Since::Ts(Hlc(since_ts)) };
    let watches = ranges.into_iter().map(Progress::new).collect();
    follow(&client, &table, watches, since, reset).await
}

/// Opens each watch at its token, or else at `since`.
async fn follow(
    client: &Client,
    table: &str,
    watches: Vec<Progress>,
    since: Since,
    first: Option<Event>,
) -> Result<Events> {
    let mut opening = Vec::new();
    for Progress { range, token, .. } in &watches {
        let since = token.clone().map_or_else(|| since.clone(), Since::Token);
        let watch = Watch::range(range.from.clone(), range.to.clone()).since(since);
        opening.push(patiently(move || client.open_watch(table, watch.clone())).boxed());
    }
    let streams = try_join_all(opening).await?;
    let first: Result<Item> = Ok((first, Some(Step::Begun(watches.clone()))));
    Ok(stream::iter([first]).chain(merged(client.clone(), table.to_owned(), streams, watches)).boxed())
}

/// It leaves out the changes that an earlier socket has sent. It does not end without watches.
fn merged(client: Client, table: String, streams: Vec<WatchStream>, watches: Vec<Progress>) -> Events {
    let numbered = streams.into_iter().enumerate().map(|(at, it)| it.map_ok(move |event| (at, event)));
    stream::select_all(numbered)
        .map_ok(move |(at, event)| item(client.clone(), table.clone(), at, event))
        .try_buffered(GETS_AT_ONCE)
        .try_filter(move |(_, step)| {
            ready(!matches!(step, Some(Step::Sent(at, id)) if watches[*at].sent.contains(id)))
        })
        .chain(stream::pending())
        .boxed()
}

async fn item(client: Client, table: String, at: usize, event: WatchEvent) -> Result<Item> {
    if let WatchChange::Resolved { ts } = event.change {
        return Ok((None, Some(Step::Resolved(at, ts.0, event.token))));
    }
    let kind = completed(client, table, event.change).await?;
    let step =
        if let Some(Kind::Change(change)) = &kind { Some(Step::Sent(at, change_id(change))) } else { None };
    Ok((kind.is_some().then_some(Event { kind }), step))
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

/// Reports that messages of a room may be missing.
pub(crate) fn gap() -> Item {
    (Some(Event { kind: Some(Kind::ResetTs(0)) }), Some(Step::Gap))
}

async fn next_in_room(mut subscriber: RoomSubscriber) -> Result<Option<(Item, RoomSubscriber)>> {
    let item = match subscriber.next().await? {
        RoomEvent::Message(heard) => {
            let kind =
                Some(Kind::Message(Message { content: heard.message, seq: heard.seq, from: heard.from }));
            (Some(Event { kind }), None)
        }
        RoomEvent::Rejoined(_) => gap(),
    };
    Ok(Some((item, subscriber)))
}

/// `first` follows the join.
pub(crate) fn of_room(client: Client, name: String, first: Option<Item>) -> Events {
    let mut head: Vec<Result<Item>> = vec![Ok((None, Some(Step::Begun(Vec::new()))))];
    head.extend(first.map(Ok));
    let open = async move {
        let join = || async {
            let mut subscriber = client.subscriber().await?;
            subscriber.join([name.clone()]).await.map(|()| subscriber)
        };
        patiently(join)
            .await
            .map(|subscriber| stream::iter(head).chain(stream::try_unfold(subscriber, next_in_room)))
    };
    open.try_flatten_stream().boxed()
}
