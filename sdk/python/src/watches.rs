//! Watches.
//!
//! A named watch saves its position when it is polled. So nothing here or in `stream.rs` may read ahead of Python.

use crate::connection::Connection;
use crate::rows::{Keys, scan_of};
use crate::stream::Stream;
use crate::values::Value;
use crate::{Result, bad_request};
use ebla_client::{Bytes, Client, Error, Hlc, Scan, Since, Watch, WatchChange, WatchEvent};
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use pyo3::prelude::*;

#[derive(FromPyObject)]
pub(crate) enum Begin {
    Snapshot(bool),
    Ts(u64),
    Token(String),
}

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct WatchOptions {
    name: Option<String>,
    old_values: bool,
    resolved: bool,
}

/// An event, and the value that it replaces.
type WithOldValue = (WatchEvent, Option<ebla_client::Value>);

/// The type, the key, the value, the timestamp, the end, the token and the old value.
type Event = (&'static str, Bytes, Option<Value>, u64, Bytes, String, Option<Value>);

#[pyfunction]
pub(crate) fn watch(
    db: &Connection,
    table: String,
    key: Option<Vec<u8>>,
    keys: Keys,
    begin: Begin,
    options: WatchOptions,
) -> PyResult<Stream> {
    db.stream(async move |client| {
        let since = match begin {
            Begin::Snapshot(false) => Since::Now,
            Begin::Snapshot(true) => Since::Snapshot,
            Begin::Ts(ts) => Since::Ts(Hlc(ts)),
            Begin::Token(token) => Since::Token(token.parse().map_err(bad_request)?),
        };
        let Scan { prefix, from, to, .. } = scan_of(keys, None, false);
        let watch = Watch { key: key.map(Bytes::from), prefix, from, to, since };
        let events = Box::pin(options.open(&client, &table, watch)).await?;
        let is_shown = move |(event, _): &WithOldValue| {
            ready(options.resolved || !matches!(event.change, WatchChange::Resolved { .. }))
        };
        Ok(events.try_filter(is_shown).map_ok(event))
    })
}

impl WatchOptions {
    async fn open(
        &self,
        client: &Client,
        table: &str,
        watch: Watch,
    ) -> Result<BoxStream<'static, Result<WithOldValue>>> {
        Ok(match (&self.name, self.old_values) {
            (None, false) => {
                client.open_resuming_watch(table, watch).await?.map_ok(|event| (event, None)).boxed()
            }
            (None, true) => client.watch_with_old_values(table, watch).await?.boxed(),
            (Some(name), old_values) => stream::try_unfold(
                client.named_watch(table, name, watch).await?,
                move |mut named| async move {
                    let next = if old_values {
                        named.next_with_old_value().await?
                    } else {
                        (named.next().await?, None)
                    };
                    Ok::<_, Error>(Some((next, named)))
                },
            )
            .boxed(),
        })
    }
}

fn event((WatchEvent { change, token }, old_value): WithOldValue) -> Event {
    let (kind, key, value, ts, end) = match change {
        WatchChange::Set { key, value, ts } => ("set", key, Some(value.into()), ts, Bytes::new()),
        WatchChange::Delete { key, ts, .. } => ("delete", key, None, ts, Bytes::new()),
        WatchChange::Expire { key, ts } => ("expire", key, None, ts, Bytes::new()),
        WatchChange::DeleteRange { from, to, ts } => ("delete_range", from, None, ts, to),
        WatchChange::Resolved { ts } => ("resolved", Bytes::new(), None, ts, Bytes::new()),
        WatchChange::Break { from, to, .. } => ("break", from, None, Hlc::MIN, to),
    };
    (kind, key, value, ts.0, end, token.to_string(), old_value.map(Value::from))
}
