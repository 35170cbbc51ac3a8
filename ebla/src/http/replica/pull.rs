//! Sends a replica its updates: the changes that the watch has, and then a scan of the rest.

use super::changes::{Changes, Cut};
use super::cursor::Cursor;
use super::limits::{CURSOR_INTERVAL, PAGE_BYTES, UPDATE_BYTES, UPDATES_UNACKED_MAX, WATCH_UNREAD_MAX};
use super::places::{LongScan, Place, Reserved};
use super::socket::{End, Output};
use super::table::Table;
use crate::http::Site;
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason, Scan, Value};
use ebla_kernel::key::is_hidden;
use ebla_replica::limits::ROW_OVERHEAD_BYTES;
use ebla_replica::protocol::{
    self, Blob, Continuity, Decimal, Mode, Page, Receipt, Request, Response, Rest, Row, Update,
};
use futures::TryStreamExt as _;
use std::convert::Infallible;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

pub struct Puller<'a> {
    pub site: &'a Site,
    pub table: &'a Table,
    pub place: &'a Place,
    pub long_scan: Option<LongScan<'a>>,
    pub output: &'a Output,
    /// A permit for each message that the replica takes now.
    pub window: &'a Semaphore,
    /// Its `have` and `held` messages.
    pub answered: mpsc::Receiver<Box<(Request, Reserved)>>,
    /// False once the replica has answered an offer with a plain `ack`.
    pub takes_offers: bool,
    /// Whether a scan is sending rows to a replica that has none.
    pub is_loading: bool,
    /// The number of the receipt in the last update.
    pub shown: watch::Sender<u64>,
    /// The cursor of the last update.
    pub since: Option<String>,
}

impl<'a> Puller<'a> {
    pub async fn run(&mut self) -> Result<Infallible, End> {
        let (mut changes, mut cut, mut receipt) = Box::pin(self.begin()).await?;
        Box::pin(self.output.send(Response::Welcome { id: self.table.id, checksums: true })).await?;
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
                if cut.gap.is_some() || !cut.changed.is_empty() || sent.elapsed() >= CURSOR_INTERVAL {
                    break cut;
                }
            };
            if cut.gap.is_some() {
                cut.cursor.rest = Rest::after_changes(None, Continuity::Gap);
                receipt = Box::pin(self.table.receipt_at(cut.cursor.ts)).await?;
            }
        }
    }

    /// Opens the watch at the cursor of `hello`, and plans the first update.
    async fn begin(&self) -> Result<(Changes<'a>, Cut, Option<Receipt>), Error> {
        let given = self.since.as_deref().and_then(Cursor::parse);
        let given = given.unwrap_or(Cursor { history: self.table.history.clone(), ..Cursor::default() });
        let uptime = self.site.0.replicas.started.elapsed();
        let mut changes =
            Changes::since(self.table, self.place.memory(self.site.answers()), given.clone()).await?;
        let mut cut = changes.next().await?;
        let receipt = self.table.receipt_at(cut.cursor.ts).await?;
        // D copies have what a cut shows (o7).
        if self.table.is_new && receipt.is_none() {
            return Err(Error::new(Reason::Unavailable, "a failover dropped the new id: reconnect"));
        }
        let is_lost = receipt.is_none() && self.table.has_lost_receipt(given.ts, cut.cursor.ts).await?;
        // A worker can outlive the restore of the servers. It sees only that the tablets have other leaders.
        let has_restarted = u128::from(cut.cursor.ts.ms().saturating_sub(given.ts.ms())) > uptime.as_millis()
            || (self.site.0.pages.has_no_gate() && given.epochs() != cut.cursor.epochs());
        let continuity = if cut.gap.is_some() || (is_lost && !given.went_back) {
            Continuity::Gap
        } else if has_restarted {
            Continuity::Unverified
        } else {
            Continuity::Whole
        };
        cut.cursor.went_back |= is_lost;
        cut.verifies = continuity == Continuity::Unverified && given.rest.is_none();
        cut.cursor.rest = match self.since {
            Some(_) => Rest::after_changes(given.rest, continuity),
            None => Some(Rest::default()),
        };
        Ok((changes, cut, receipt))
    }

    /// Sends one update. Takes the receipt of the update before, and returns it for the next one.
    async fn update(&mut self, cut: Cut, mut receipt: Option<Receipt>) -> Result<Option<Receipt>, End> {
        let Cut { mut cursor, mut changed, gap, verifies, memory } = cut;
        if let Some(value) = self.table.receipt_key().ok().and_then(|key| changed.remove(&key)) {
            receipt = value.and_then(|value| Receipt::decode(&value.into_bytes()));
        }
        let (rest, mut rows, mut deleted) = (cursor.rest.take(), Vec::new(), Vec::new());
        for (key, value) in changed {
            match value {
                _ if self.table.has_groups && is_hidden(&key) => {}
                _ if rest.as_ref().is_some_and(|rest| rest.loads(&key)) => {}
                Some(value) => rows.push(row(key, value)),
                None => deleted.push(Blob(key.into())),
            }
        }
        let within = |next: &Blob| resume(&cursor, Rest::within_changes(rest.as_ref(), next));
        let mut last = self.send_all_but_last(rows, deleted, within).await?;
        if let Some(rest) = rest {
            self.send_rows(last, resume(&cursor, rest.clone())).await?;
            drop(memory);
            self.is_loading = rest.mode == Mode::Load;
            let resynced = self.scan(&mut cursor, rest, (gap.unwrap_or(Hlc::MAX), verifies)).await?;
            self.is_loading = false;
            (last, self.long_scan) = (Update { resynced, ..Update::default() }, None);
        }
        // The replica needs each refusal once.
        let known =
            receipt.as_ref().map(|known| Receipt { name: known.name.clone(), refused: Vec::new(), ..*known });
        let went_back = std::mem::take(&mut cursor.went_back);
        let (ts, cursor) = (Decimal(cursor.ts.0), Some(cursor.to_string()));
        self.send(Update { more: false, cursor: cursor.clone(), ts, receipt, went_back, ..last }).await?;
        self.shown.send_replace(known.as_ref().map_or(0, |known| known.number));
        self.since = cursor;
        Ok(known)
    }

    /// Brings the rest to the cursor. The replica probably lacks the rows that are newer than `since`.
    /// Returns whether this was a resync. A comparison of all keys is one if it finds a difference.
    async fn scan(
        &mut self,
        cursor: &mut Cursor,
        Rest { from, mut mode }: Rest,
        (since, verifies): (Hlc, bool),
    ) -> Result<bool, End> {
        let Table { client, name, prefix, .. } = self.table;
        let (is_whole, from) = (from.0.is_empty(), from.max(Blob(prefix.to_vec())));
        let keys = Scan { at: Some(cursor.ts), from: from.0.clone().into(), ..Scan::prefix(prefix.clone()) };
        let mut scan = client.scan(name, keys)?;
        let (mut next, mut start) = (scan.try_next().await?, Some(from));
        let (capacity, mut memory) = (self.place.memory(self.site.answers()), Reserved::default());
        while let Some(from) = start {
            let (mut rows, mut newer, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some(read) = next.take_if(|_| bytes < PAGE_BYTES) {
                let row = row(read.key, read.value);
                bytes += row.bytes();
                capacity.reserve(&mut memory, 2 * bytes)?;
                if mode != Mode::Load && read.ts > since {
                    newer.push(row.clone());
                }
                rows.push(row);
                next = scan.try_next().await?;
            }
            start = next.as_ref().map(|read| Blob(read.key.to_vec()));
            if start.is_some() && self.long_scan.is_none() {
                self.long_scan = Some(self.place.long_scan().await?);
            }
            let mut deleted = Vec::new();
            if mode != Mode::Load {
                let again = resume(cursor, Rest { from: from.clone(), mode });
                (rows, deleted) =
                    self.compare(Page { from: from.clone(), rows, end: start.clone() }, newer, again).await?;
                // A deletion proves nothing, because an expiry reaches the watch late.
                cursor.went_back |= verifies && !rows.is_empty();
                if is_whole && rows.len() + deleted.len() > 0 {
                    mode = Mode::Resync;
                }
            }
            let at = |from: &Blob, mode| resume(cursor, Rest { from: from.clone(), mode });
            let last = self.send_all_but_last(rows, deleted, |next| at(next, mode)).await?;
            match &start {
                Some(end) => self.send(Update { resume: at(end, mode), ..last }).await?,
                None => self.send_rows(last, at(&from, mode.max(Mode::Compare))).await?,
            }
        }
        Ok(mode == Mode::Resync)
    }

    /// Returns the corrections. Timestamps only save traffic: the digests decide (o10).
    async fn compare(
        &mut self,
        page: Page,
        newer: Vec<Row>,
        again: Option<String>,
    ) -> Result<(Vec<Row>, Vec<Blob>), End> {
        let last = self.send_all_but_last(newer, Vec::new(), |_| again.clone()).await?;
        self.send_rows(last, again).await?;
        let stalled = self.stalled();
        let asking = async {
            self.output.send(Response::Digests(page.digests())).await?;
            self.answered.recv().await.map(|answer| *answer).ok_or(End::Lost)
        };
        let (answer, _memory) = tokio::select! {
            answer = asking => answer?,
            error = stalled => return Err(error.into()),
        };
        let Request::Have(have) = answer else { return Err(End::out_of_order()) };
        Ok(page.corrections(have))
    }

    /// Divides changes into messages in key order, and returns the last one, which may end the update.
    /// `resume` gives the cursor for the first key that a message leaves.
    async fn send_all_but_last(
        &mut self,
        rows: Vec<Row>,
        deleted: Vec<Blob>,
        resume: impl Fn(&Blob) -> Option<String>,
    ) -> Result<Update, End> {
        let (mut rows, mut deleted) = (rows.into_iter().peekable(), deleted.into_iter().peekable());
        loop {
            let (mut part, mut bytes) = (Update { more: true, ..Update::default() }, 0);
            while bytes < UPDATE_BYTES {
                if let Some(row) = rows.next_if(|row| deleted.peek().is_none_or(|key| row.0 < *key)) {
                    bytes += row.bytes();
                    part.rows.push(row);
                } else if let Some(key) = deleted.next() {
                    bytes += key.0.len() + ROW_OVERHEAD_BYTES;
                    part.deleted.push(key);
                } else {
                    break;
                }
            }
            let next = rows.peek().map(|row| &row.0).into_iter().chain(deleted.peek()).min();
            let Some(next) = next else { return Ok(part) };
            part.resume = resume(next);
            self.send(part).await?;
        }
    }

    /// Sends a message unless it is empty.
    async fn send_rows(&mut self, part: Update, resume: Option<String>) -> Result<(), End> {
        if part.rows.is_empty() && part.deleted.is_empty() {
            return Ok(());
        }
        self.send(Update { resume, ..part }).await
    }

    /// Sends a message without the long values that the replica has (o17).
    async fn send(&mut self, mut update: Update) -> Result<(), End> {
        let offer = if self.takes_offers && !self.is_loading { update.offer() } else { None };
        if let Some(offer) = offer {
            self.transmit(offer).await?;
            // When the whole window is free, the offer has its `held` or a plain `ack`.
            tokio::select! {
                _ = self.window.acquire_many(UPDATES_UNACKED_MAX as u32) => {}
                error = self.stalled() => return Err(error.into()),
            }
            match self.answered.try_recv().as_deref() {
                Ok((Request::Held(held), _)) => held.remove_from(&mut update.rows),
                Ok(_) => return Err(End::out_of_order()),
                Err(_) => self.takes_offers = false,
            }
        }
        self.transmit(update).await
    }

    async fn transmit(&self, update: Update) -> Result<(), End> {
        let sending = async {
            self.window.acquire().await.map_err(|_| End::Lost)?.forget();
            self.output
                .send(Response::Update(Update { since: self.since.clone(), ..update }))
                .await
                .map_err(End::from)
        };
        tokio::select! {
            sent = sending => sent,
            error = self.stalled() => Err(error.into()),
        }
    }

    /// Resolves when a wait for the replica, which begins now, must end.
    fn stalled(&self) -> impl Future<Output = Error> + use<'a> {
        let (place, output, has_long_scan) = (self.place, self.output, self.long_scan.is_some());
        async move {
            tokio::select! {
                error = place.evicted(), if has_long_scan => error,
                () = output.overdue() => silent(),
            }
        }
    }
}

/// The field `resume` of a message that leaves this rest.
fn resume(cursor: &Cursor, rest: Rest) -> Option<String> {
    Some(Cursor { rest: Some(rest), ..cursor.clone() }.to_string())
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
