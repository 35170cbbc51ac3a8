//! Sends a replica its updates: changes if the watch has them, otherwise a scan.

use super::changes::{Changes, Cut, Rows};
use super::limits::{CURSOR_INTERVAL, MESSAGE_TIMEOUT, PAGE_BYTES, UPDATE_BYTES, WATCH_UNREAD_MAX};
use super::socket::{End, Output};
use super::table::Table;
use crate::http::Site;
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason, Scan, Value};
use ebla_gateway::Reservation;
use ebla_kernel::key::is_hidden;
use ebla_replica::limits::ROW_OVERHEAD_BYTES;
use ebla_replica::protocol::{self, Blob, Decimal, Have, Page, Receipt, Response, Row, Update};
use futures::TryStreamExt as _;
use std::convert::Infallible;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

pub struct Puller<'a> {
    pub site: &'a Site,
    pub table: &'a Table,
    pub output: &'a Output,
    /// A permit for each message that the replica takes now.
    pub window: &'a Semaphore,
    pub had: mpsc::Receiver<(Have, Reservation)>,
    /// The number of the receipt in the last update.
    pub shown: watch::Sender<u64>,
    /// The cursor of the last update.
    pub since: Option<String>,
}

impl Puller<'_> {
    pub async fn run(mut self) -> Result<Infallible, End> {
        let mut changes =
            Box::pin(Changes::since(self.table, self.site.answers(), self.since.as_deref())).await?;
        let mut cut = changes.next().await?;
        let mut receipt = Box::pin(self.table.receipt_at(cut.cursor.ts)).await?;
        // D copies have what a cut shows (o7).
        if self.table.is_new && receipt.is_none() {
            return Err(Error::new(Reason::Unavailable, "a failover dropped the new id: reconnect").into());
        }
        self.output.send(Response::Welcome { id: self.table.id }).await?;
        loop {
            let mut sending = Box::pin(self.update(cut, receipt));
            receipt = match timeout(WATCH_UNREAD_MAX, &mut sending).await {
                Ok(sent) => sent?,
                Err(_) => {
                    changes.pause();
                    (&mut sending).await?
                }
            };
            drop(sending);
            let sent = Instant::now();
            cut = loop {
                let cut = changes.next().await?;
                if !matches!(&cut.rows, Rows::Changed(rows) if rows.is_empty())
                    || sent.elapsed() >= CURSOR_INTERVAL
                {
                    break cut;
                }
            };
        }
    }

    /// Sends one update. Takes the receipt of the update before, and returns it for the next one.
    async fn update(&mut self, cut: Cut, mut receipt: Option<Receipt>) -> Result<Option<Receipt>, End> {
        let Cut { cursor, rows, went_back, memory: _memory } = cut;
        let last = match rows {
            Rows::Changed(mut changed) => {
                if let Some(value) = self.table.receipt_key().ok().and_then(|key| changed.remove(&key)) {
                    receipt = value.and_then(|value| Receipt::decode(&value.into_bytes()));
                }
                let (mut rows, mut deleted) = (Vec::new(), Vec::new());
                for (key, value) in
                    changed.into_iter().filter(|(key, _)| !(self.table.has_groups && is_hidden(key)))
                {
                    match value {
                        Some(value) => rows.push(row(key, value)),
                        None => deleted.push(Blob(key.into())),
                    }
                }
                self.send_all_but_last(rows, deleted).await?
            }
            Rows::UnknownSince(since) => {
                receipt = self.table.receipt_at(cursor.ts).await?;
                self.scan(self.since.is_some().then_some(since), cursor.ts).await?;
                Update { resynced: self.since.is_some(), ..Update::default() }
            }
        };
        // The replica needs each refusal once.
        let known =
            receipt.as_ref().map(|known| Receipt { name: known.name.clone(), refused: Vec::new(), ..*known });
        let (ts, cursor) = (Decimal(cursor.ts.0), Some(cursor.to_string()));
        self.send(Update { more: false, cursor: cursor.clone(), ts, receipt, went_back, ..last }).await?;
        self.shown.send_replace(known.as_ref().map_or(0, |known| known.number));
        self.since = cursor;
        Ok(known)
    }

    /// Sends the rows at `at`. A replica that has those at `since` gets only what differs.
    async fn scan(&mut self, since: Option<Hlc>, at: Hlc) -> Result<(), End> {
        let Table { client, name, prefix, .. } = self.table;
        let mut scan = client.scan(name, Scan { at: Some(at), ..Scan::prefix(prefix.clone()) })?;
        let (mut next, mut start) = (scan.try_next().await?, Some(Blob(prefix.to_vec())));
        let (mut memory, mut place) = (None, None);
        while let Some(from) = start {
            let (mut rows, mut newer, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some(read) = next.take_if(|_| bytes < PAGE_BYTES) {
                let row = row(read.key, read.value);
                bytes += row.bytes();
                self.site.answers().reserve(&mut memory, 2 * bytes)?;
                if since.is_some_and(|since| read.ts > since) {
                    newer.push(row.clone());
                }
                rows.push(row);
                next = scan.try_next().await?;
            }
            start = next.as_ref().map(|read| Blob(read.key.to_vec()));
            if start.is_some() && place.is_none() {
                let busy = |_| {
                    Error::new(Reason::Overloaded, "too many large replicas are loading: try again later")
                };
                place = Some(self.site.0.replicas.long_scans.try_acquire().map_err(busy)?);
            }
            match since {
                Some(_) => self.compare(Page { from, rows, end: start.clone() }, newer).await?,
                None => self.send_all(rows, Vec::new()).await?,
            }
        }
        Ok(())
    }

    /// Timestamps only save traffic. The digests decide (o10).
    async fn compare(&mut self, page: Page, newer: Vec<Row>) -> Result<(), End> {
        self.send_all(newer, Vec::new()).await?;
        self.output.send(Response::Digests(page.digests())).await?;
        let (have, _memory) =
            timeout(MESSAGE_TIMEOUT, self.had.recv()).await.ok().flatten().ok_or_else(silent)?;
        let (rows, deleted) = page.corrections(have);
        self.send_all(rows, deleted).await
    }

    async fn send_all(&self, rows: Vec<Row>, deleted: Vec<Blob>) -> Result<(), End> {
        if rows.is_empty() && deleted.is_empty() {
            return Ok(());
        }
        self.send(self.send_all_but_last(rows, deleted).await?).await
    }

    /// Divides changes into messages, and returns the last one, which may end the update.
    async fn send_all_but_last(&self, rows: Vec<Row>, deleted: Vec<Blob>) -> Result<Update, End> {
        let (mut rows, mut deleted) = (rows.into_iter(), deleted.into_iter());
        loop {
            let (mut part, mut bytes) = (Update { more: true, ..Update::default() }, 0);
            while bytes < UPDATE_BYTES {
                if let Some(row) = rows.next() {
                    bytes += row.bytes();
                    part.rows.push(row);
                } else if let Some(key) = deleted.next() {
                    bytes += key.0.len() + ROW_OVERHEAD_BYTES;
                    part.deleted.push(key);
                } else {
                    return Ok(part);
                }
            }
            self.send(part).await?;
        }
    }

    async fn send(&self, update: Update) -> Result<(), End> {
        timeout(MESSAGE_TIMEOUT, self.window.acquire())
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(silent)?
            .forget();
        Ok(self.output.send(Response::Update(Update { since: self.since.clone(), ..update })).await?)
    }
}

fn silent() -> Error {
    Error::new(Reason::TimedOut, "the replica did not answer an update in time: reconnect")
}

fn row(key: Bytes, value: Value) -> Row {
    let value = match value {
        Value::Bytes(bytes) => protocol::Value::Bytes(bytes.into()),
        Value::Counter(count) => protocol::Value::Counter(count),
    };
    Row::new(key.into(), value)
}
