//! Opens a watch, also behind a message of a log.
//!
//! A watch reaches back for the retention of its table only, and a log keeps its messages for longer. So the
//! stored messages of a topic are read as of one timestamp, and the watch begins there.

use super::cells::ChangedRow;
use super::files::ChangedFile;
use super::{Feed, News};
use crate::cli::WatchSince;
use crate::exit::Failure;
use crate::operations::files::FileObject;
use crate::operations::rows::timestamp;
use crate::parse::Begin;
use bytes::Bytes;
use ebla_client::Value;
use ebla_client::internal::{AsInternal as _, Bookmark};
use ebla_client::{
    Client, Error, LogMessage, LogStream, Offset, ReadLog, Shape, Since, Watch, WatchChange, WatchEvent,
    WatchToken,
};
use ebla_files::{FileChange, FileClient as _, FileEvent, is_bucket};
use ebla_kernel::shape::log::LogKey;
use ebla_wide::{WideChange, WideClient as _, WideEvent};
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use std::pin::Pin;

/// What a watch tells.
pub enum FeedEvent {
    /// A message that was there before the watch began. A later watch can continue behind the offset. It is none
    /// if the next message has the same one.
    Stored(News, Option<Offset>),
    /// A change of a wide row or a file.
    Edited(News, WatchToken),
    /// An event of the cluster.
    Live(WatchEvent),
    /// One that replaces this value.
    Replaced(WatchEvent, Value),
}

/// What a watch does beyond its keys and its beginning.
pub struct WatchOptions<'a> {
    /// The name under which the cluster keeps its position.
    pub name: Option<&'a str>,
    /// Whether its events come with the values that they replace.
    pub old_values: bool,
}

/// A watch that has been opened.
pub struct OpenWatch {
    /// None for a table whose rows have keys.
    pub feed: Option<Feed>,
    pub events: FeedEvents,
    /// That of a named watch.
    pub bookmark: Option<Bookmark>,
}

/// The events of a watch.
pub type FeedEvents = BoxStream<'static, Result<FeedEvent, Error>>;

/// Opens a watch of the keys that `watch` names.
///
/// # Errors
/// For an offset in a table that is no log, for options that the table lacks, and as [`Client::watch`].
pub async fn open_watch(
    client: &Client,
    table: &str,
    (mut watch, begin): (Watch, WatchSince),
    WatchOptions { name, old_values }: WatchOptions<'_>,
) -> anyhow::Result<OpenWatch> {
    if name.is_none() && !old_values {
        let (feed, events) = open_plain(client, table, watch, begin).await?;
        return Ok(OpenWatch { feed, events, bookmark: None });
    }
    let (WatchSince::Other(begin), Shape::Rows) = (begin, client.shape(table).await?) else {
        let hint = "names and old values are for watches of tables with the shape rows: in a log, use a consumer group";
        return Err(Failure::usage(hint).into());
    };
    watch.since = since(client, table, begin).await?;
    let mut bookmark = None;
    if let Some(name) = name {
        let (resumed, own) = client.internal().resume_watch(table, name, watch).await?;
        (watch, bookmark) = (resumed, Some(own));
    }
    let event = |(event, old): (WatchEvent, Option<Value>)| match old {
        Some(old) => FeedEvent::Replaced(event, old),
        None => FeedEvent::Live(event),
    };
    let events = match old_values {
        true => client.watch_with_old_values(table, watch).await?.map_ok(event).boxed(),
        false => client.open_resuming_watch(table, watch).await?.map_ok(FeedEvent::Live).boxed(),
    };
    Ok(OpenWatch { feed: None, events, bookmark })
}

async fn open_plain(
    client: &Client,
    table: &str,
    mut watch: Watch,
    begin: WatchSince,
) -> anyhow::Result<(Option<Feed>, FeedEvents)> {
    let after = match begin {
        WatchSince::Offset(offset) => offset,
        WatchSince::Other(begin) => {
            watch.since = since(client, table, begin).await?;
            let shape = client.shape(table).await?;
            if shape == Shape::Dialect {
                if is_bucket(&*client.internal().cached_table(table).await?) {
                    return Ok((None, client.watch_files(table, watch)?.map_ok(of_file).boxed()));
                }
                return Ok((None, client.wide(table).watch(watch)?.map_ok(of_wide_row).boxed()));
            }
            let feed = Feed::of(shape, &mut watch)?;
            return Ok((feed, client.watch(table, watch)?.map_ok(FeedEvent::Live).boxed()));
        }
    };
    let topic = watch.key.clone().filter(|_| watch.from.is_empty() && watch.to.is_empty());
    let feed = Feed::of(client.shape(table).await?, &mut watch)?;
    if !matches!(feed, Some(Feed::Log)) {
        let hint = format!(
            "table {table:?} is not a log, so it has no offsets: give a time, or the token of an event"
        );
        return Err(Failure::usage(hint).into());
    }
    // A key that is left stands beside a prefix, which the watch refuses.
    let (stored, begin) = match topic.filter(|_| watch.key.is_none()) {
        Some(topic) => {
            let at = client.now(table).await?;
            let read = ReadLog { after: Some(after), at: Some(at), ..ReadLog::default() };
            (stored(client.read_log(table, topic.clone(), read), topic).boxed(), at)
        }
        None => (stream::empty().boxed(), after.ts.prev()),
    };
    // It begins when the stored messages are through: a watch that is not read is cut off.
    let (client, table) = (client.clone(), table.to_owned());
    let live = stream::once(async move { client.watch(&table, watch.since(Since::Ts(begin))) }).try_flatten();
    let live = live.try_filter(move |event| ready(!is_message_upto(&event.change, after)));
    Ok((feed, stored.chain(live.map_ok(FeedEvent::Live)).boxed()))
}

fn of_wide_row(WideEvent { change, token, .. }: WideEvent) -> FeedEvent {
    match change {
        WideChange::Cells { key, mutations, ts } => {
            FeedEvent::Edited(News::Cells(ChangedRow { key, mutations, ts }), token)
        }
        WideChange::Other(change) => FeedEvent::Live(WatchEvent { change, token }),
    }
}

fn of_file(FileEvent { change, token, .. }: FileEvent) -> FeedEvent {
    let changed = match change {
        FileChange::Stored(file) => ChangedFile::Set(FileObject::listed(&file)),
        FileChange::Other(WatchChange::Delete { key, ts, .. }) => ChangedFile::deleted(&key, ts),
        FileChange::Other(change) => return FeedEvent::Live(WatchEvent { change, token }),
    };
    FeedEvent::Edited(News::File(changed), token)
}

/// Where a watch begins, as the cluster takes it.
async fn since(client: &Client, table: &str, begin: Begin) -> anyhow::Result<Since> {
    Ok(match begin {
        Begin::Now => Since::Now,
        Begin::Snapshot => Since::Snapshot,
        Begin::Token(token) => Since::Token(token),
        Begin::At(at) => timestamp(client, table, Some(at)).await?.map_or(Since::Now, Since::Ts),
    })
}

fn stored(messages: LogStream, topic: Bytes) -> impl Stream<Item = Result<FeedEvent, Error>> {
    stream::unfold((messages.peekable(), topic), |(mut messages, topic)| async move {
        let message = messages.next().await?;
        // Lanes in different tablets can have messages with the same offset.
        let offset_of =
            |message: &Result<LogMessage, Error>| message.as_ref().ok().map(|message| message.offset);
        let (offset, next) = (offset_of(&message), Pin::new(&mut messages).peek().await.map(offset_of));
        let id = offset.filter(|_| next.is_none_or(|next| next > offset));
        let event = message.map(|message| FeedEvent::Stored(News::Message(topic.clone(), message), id));
        Some((event, (messages, topic)))
    })
}

fn is_message_upto(change: &WatchChange, upto: Offset) -> bool {
    let WatchChange::Set { key, .. } = change else { return false };
    LogKey::of(key).and_then(|key| key.offset()).is_some_and(|offset| offset <= upto)
}
