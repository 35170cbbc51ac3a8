//! A real cluster behind [`Cluster`].

use crate::cluster::{Cluster, Page, key_of, value_bytes};
use crate::heartbeats::Heartbeats;
use crate::limits::{CALLS_AT_ONCE, GETS_AT_ONCE, HEARTBEATS_PER_WRITE, RETRY_AFTER, WRITE_BYTES, WRITE_OPS};
use crate::pure::{Part, later};
use crate::{Result, lock};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, Row, Scan, v1};
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_kernel::op::Op;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::Token;
use ebla_proto::clock::{wall_ms, whole_ms};
use ebla_proto::convert::non_empty;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use std::sync::Mutex;
use std::time::Instant;

pub(crate) struct Remote {
    pub client: Client,
    /// The last time that a server has told, and when.
    heard: Mutex<(Hlc, Instant)>,
    heartbeats: Heartbeats,
}

impl Remote {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            heard: Mutex::new((Hlc::new(wall_ms(), 0), Instant::now())),
            heartbeats: Heartbeats::default(),
        }
    }

    pub(crate) fn hear(&self, now: Hlc) {
        *lock(&self.heard) = (now, Instant::now());
    }

    /// Cuts sorted operations into writes that lie in one tablet and one row group.
    async fn cut<'o>(&self, table: &str, mut ops: &'o [Op]) -> Result<Vec<&'o [Op]>> {
        let definitions =
            ebla_proto::definition::definitions(&*self.client.internal().cached_table(table).await?);
        let group = |op: &'o Op| definitions.groups().map(|groups| groups.group_of(key_of(op)));
        let mut writes = Vec::new();
        while let Some(first) = ops.first() {
            let (end, mut bytes) = (self.client.route(table, key_of(first)).await?.end, 0);
            let fits = |op: &&'o Op| {
                bytes += key_of(op).len() + value_bytes(op);
                bytes <= WRITE_BYTES && (end.is_empty() || *key_of(op) < end) && group(op) == group(first)
            };
            let (write, rest) = ops.split_at(ops.iter().take(WRITE_OPS).take_while(fits).count().max(1));
            writes.push(write);
            ops = rest;
        }
        Ok(writes)
    }
}

#[async_trait::async_trait]
impl Cluster for Remote {
    fn now(&self) -> Hlc {
        let (time, heard) = *lock(&self.heard);
        later(time, whole_ms(heard.elapsed())).max(time)
    }

    async fn latest(&self, table: &str) -> Result<Hlc> {
        self.client.now(table).await
    }

    fn changes(
        &self,
        request: v1::ReadChangesRequest,
        keys: KeyRange,
        seen: Option<Token>,
    ) -> BoxStream<'static, Result<Page>> {
        let client = self.client.clone();
        let pages = async move {
            let tablets =
                client.internal().tablet_ranges(&request.table, &keys).await?.into_iter().map(move |range| {
                    let (from, to) = (range.start().clone(), range.end().cloned().unwrap_or_default());
                    let seen = seen.as_ref().and_then(|seen| narrowed(seen, &range)).unwrap_or_default();
                    pages(client.clone(), v1::ReadChangesRequest { from, to, seen, ..request.clone() })
                        .into_future()
                });
            Ok(stream::iter(tablets)
                .buffered(CALLS_AT_ONCE)
                .flat_map(|(first, rest)| stream::iter(first).chain(rest)))
        };
        pages.try_flatten_stream().boxed()
    }

    async fn positions(
        &self,
        table: &str,
        keys: KeyRange,
        at: Hlc,
        seen: Option<Token>,
    ) -> Result<Option<Token>> {
        let table_id = if seen.is_some() {
            self.client.internal().cached_table(table).await?.id
        } else {
            self.client.internal().current_table(table).await?.id
        };
        let request = v1::ReadChangesRequest {
            table: table.to_owned(),
            table_id,
            since_ts: at.0,
            upto_ts: at.0,
            ..Default::default()
        };
        let pages: Vec<_> = self.changes(request, keys, seen).try_collect().await?;
        Ok(pages.into_iter().filter_map(|page| page.seen).reduce(|mut all, page| {
            page.pieces().iter().cloned().for_each(|piece| all.put(piece));
            all
        }))
    }

    async fn write(&self, table: &str, mut ops: Vec<Op>, bounds: (Hlc, Hlc)) -> Result<Hlc> {
        if table == FEEDS_TABLE {
            return self.client.internal().write_within(table, &ops, bounds).await;
        }
        let mut latest = bounds.0;
        while !ops.is_empty() {
            ops.sort_by(|a, b| key_of(a).cmp(key_of(b)));
            let send = |ops| {
                self.client.internal().write_within(table, ops, bounds).map(move |written| (ops, written))
            };
            let sent: Vec<_> = self.cut(table, &ops).await?.into_iter().map(send).collect();
            let mut again = Vec::new();
            for (ops, written) in stream::iter(sent).buffer_unordered(CALLS_AT_ONCE).collect::<Vec<_>>().await
            {
                match written {
                    Err(error)
                        if matches!(error.reason(), Reason::BatchSpansTablets | Reason::Reverted)
                            && self.now() < bounds.1 =>
                    {
                        again.extend_from_slice(ops)
                    }
                    written => latest = latest.max(written?),
                }
            }
            ops = again;
            if !ops.is_empty() {
                tokio::time::sleep(RETRY_AFTER / 20).await;
                self.client.internal().current_table(table).await?;
            }
        }
        Ok(latest)
    }

    async fn heartbeat(&self, op: Op, after: Hlc) -> Result<Hlc> {
        if value_bytes(&op) <= WRITE_BYTES / HEARTBEATS_PER_WRITE
            && let Some(written) = self.heartbeats.write(&self.client, op.clone(), after).await
        {
            return written;
        }
        self.write(FEEDS_TABLE, vec![op], (after, Hlc::MAX)).await
    }

    async fn get(&self, table: &str, keys: Vec<Bytes>, at: Hlc) -> Result<Vec<Option<Bytes>>> {
        let cells = stream::iter(keys).map(|key| self.client.get_at(table, key, at)).buffered(GETS_AT_ONCE);
        cells.map_ok(|cell| cell.map(|cell| cell.value.into_bytes())).try_collect().await
    }

    fn scan(
        &self,
        table: &str,
        keys: &KeyRange,
        at: Hlc,
        limit: Option<u64>,
    ) -> BoxStream<'static, Result<Row>> {
        let scan = Scan {
            at: Some(at),
            limit,
            ..Scan::range(keys.start().clone(), keys.end().cloned().unwrap_or_default())
        };
        ready(self.client.scan(table, scan)).try_flatten_stream().boxed()
    }
}

/// What a token says of a range, encoded.
fn narrowed(seen: &Token, range: &KeyRange) -> Option<Bytes> {
    let mut pieces = seen.within(range).into_iter();
    let mut token = pieces.next().map(|first| Token::new(seen.table, first.range, first.place))?;
    pieces.for_each(|piece| token.put(piece));
    Some(token.encode().into())
}

/// The pages of one range. A task fetches each, while the one before is used.
fn pages(client: Client, first: v1::ReadChangesRequest) -> BoxStream<'static, Result<Page>> {
    let fetch = move |request: v1::ReadChangesRequest| {
        let client = client.clone();
        tokio::spawn(async move {
            client.internal().read_changes(&request).await.map(|response| (request, response))
        })
    };
    let pages = stream::try_unfold((Some(fetch(first)), fetch), |(fetching, fetch)| async move {
        let Some(fetching) = fetching else { return Ok(None) };
        let stopped = |_| Error::new(Reason::Unavailable, "the worker is stopping: try another one");
        let (request, response) = fetching.await.map_err(stopped)??;
        let v1::ReadChangesResponse { mut changes, next, seen, skips_log, schema_version } = response;
        for change in &mut changes {
            change.old.iter_mut().chain(&mut change.new).for_each(|row| row.key = change.key.clone());
        }
        let next = non_empty(Bytes::copy_from_slice(&next));
        let page = Page {
            end: next.clone().or(non_empty(request.to.clone())),
            changes,
            seen: Token::decode(&seen).ok(),
            schema_version,
        };
        Ok(Some((
            page,
            (next.map(|from| fetch(v1::ReadChangesRequest { from, skips_log, ..request })), fetch),
        )))
    });
    pages.boxed()
}

/// The parts whose keys have this prefix, in order, and the timestamp of the read.
pub(crate) async fn read_parts(client: &Client, prefix: String, at: Option<Hlc>) -> Result<(Vec<Part>, Hlc)> {
    let mut scan = client.scan(FEEDS_TABLE, Scan { at, ..Scan::prefix(prefix) })?;
    let rows: Vec<Row> = match scan.by_ref().try_collect().await {
        Err(error) if error.reason() == Reason::TableNotFound => Vec::new(),
        rows => rows?,
    };
    let parts: Option<_> =
        rows.into_iter().map(|row| Part::decode(&row.value.into_bytes(), row.ts)).collect();
    let unknown =
        || Error::new(Reason::Corrupt, "the progress of a feed has an unknown format: upgrade this program");
    Ok((parts.ok_or_else(unknown)?, scan.ts().unwrap_or_else(|| Hlc::new(wall_ms(), 0))))
}
