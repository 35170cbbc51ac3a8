//! Scans. All pages are read at one timestamp, whichever servers lead the tablets meanwhile (w2, w6). It is the latest time
//! of their leaders, so the scan sees every write that was acknowledged before it began.

use super::cursor::{Cursor, Piece, ReadRows};
use super::{WideTable, answer, check_filter, malformed};
use crate::cell::Row;
use crate::page::{Page, ReadStats};
use crate::request::Request;
use bytes::Bytes;
use ebla_client::internal::{AsInternal as _, ReadPin, ReadPosition};
use ebla_client::{Error, Hlc, Reason, v1};
use std::collections::VecDeque;

/// A scan. It reads a page when its caller has used the one before. After an error, calling it again continues it.
pub struct RowScan {
    table: WideTable,
    cursor: Cursor,
    /// Its timestamp; 0 before the first page.
    at_ts: u64,
    /// It must keep its timestamp: the caller has named it, or may have other rows of it.
    is_fixed: bool,
    needs_timestamp: bool,
    /// It may need several leaders, and has not asked them for their time.
    needs_common_time: bool,
    pieces: VecDeque<Piece>,
    /// What [`Self::next_row`] has collected of a long row.
    collected: Option<Row>,
    /// None unless a further page follows.
    pin: Option<ReadPin>,
    /// What the pages of an unfinished row depend on.
    position: ReadPosition,
}

impl WideTable {
    /// Begins a scan. It fails if its versions are no longer kept. Only a read of one row begins again at a new
    /// timestamp, unless the caller has named one.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a filter with too many levels.
    pub fn scan(&self, read: ReadRows) -> Result<RowScan, Error> {
        check_filter(&read.filter)?;
        let at = read.at;
        let cursor = Cursor::new(read, rand::random());
        Ok(RowScan {
            table: self.clone(),
            at_ts: at.map_or(0, |at| at.0),
            is_fixed: at.is_some() || !cursor.is_one_row(),
            needs_timestamp: at.is_some() || !cursor.is_one_row(),
            needs_common_time: at.is_none() && !cursor.is_one_row(),
            cursor,
            pieces: VecDeque::new(),
            collected: None,
            pin: None,
            position: ReadPosition::default(),
        })
    }
}

impl RowScan {
    /// The next row, whole. Use [`Self::next_piece`] if rows may be too large for that.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `WRONG_SHAPE`, `BAD_REQUEST` for a bad filter, `UNAVAILABLE` and what a server reports.
    pub async fn next_row(&mut self) -> Result<Option<Row>, Error> {
        while let Some(piece) = self.next_piece().await? {
            match (piece, &mut self.collected) {
                (Piece::Cells(row, true), None) => return Ok(Some(row)),
                (Piece::Cells(row, false), None) => self.collected = Some(row),
                (Piece::Cells(row, is_last), Some(collected)) => {
                    collected.cells.append(&row.cells);
                    if is_last {
                        return Ok(self.collected.take());
                    }
                }
                (Piece::Reset | Piece::Scanned(_), _) => self.collected = None,
            }
        }
        Ok(None)
    }

    /// The next piece.
    ///
    /// # Errors
    /// As [`Self::next_row`].
    pub async fn next_piece(&mut self) -> Result<Option<Piece>, Error> {
        while self.pieces.is_empty() && self.cursor.span().is_some() {
            self.fetch().await?;
        }
        Ok(self.pieces.pop_front())
    }

    /// The next piece, if it needs no further page.
    pub fn ready_piece(&mut self) -> Option<Piece> {
        self.pieces.pop_front()
    }

    /// Whether it needs no further page.
    #[must_use]
    pub fn has_all_pages(&self) -> bool {
        self.cursor.span().is_none()
    }

    /// The timestamp at which it reads. A read of one small row has none.
    #[must_use]
    pub fn timestamp(&self) -> Option<Hlc> {
        (self.at_ts != 0).then_some(Hlc(self.at_ts))
    }

    /// What it has read so far.
    #[must_use]
    pub fn stats(&self) -> ReadStats {
        self.cursor.stats
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        if self.needs_common_time && !self.cursor.is_short() {
            self.take_common_time().await?;
        }
        let key = self.key().await?;
        let read = Request::Read(Box::new(self.cursor.read(key.clone()))).encode();
        let (snapshot, at_ts) = (self.needs_timestamp, self.at_ts);
        let request = v1::EditRequest {
            reads_only: true,
            snapshot,
            at_ts,
            ..self.table.request(key.clone(), vec![read])
        };
        // A rate limit slows a scan down once it has begun.
        let is_throttled: fn(&Error) -> bool =
            if at_ts == 0 { |_| false } else { |error| error.throttled_for().is_some() };
        let mut response = match self.table.client.internal().edit_until(request, is_throttled).await {
            Err(error) if is_throttled(&error) => {
                tokio::time::sleep(error.throttled_for().unwrap_or_default()).await;
                return Ok(());
            }
            Err(error) if error.reason() == Reason::TimestampOutOfRange && !self.is_fixed && at_ts != 0 => {
                self.restart_row();
                return Ok(());
            }
            response => response?,
        };
        match self.position.check(&self.table.client, &self.table.name, response.position).await {
            Err(error) if !self.is_fixed && !error.is_retryable() => {
                self.restart_row();
                return Ok(());
            }
            checked => checked?,
        }
        let page =
            Page::decode(&answer(response.results.pop().unwrap_or_default())?).ok_or_else(malformed)?;
        if self.needs_common_time && !self.cursor.ends_with(&page) && self.take_common_time().await? {
            return Ok(());
        }
        if !snapshot && page.next.rest.is_some() {
            self.needs_timestamp = true;
        } else {
            self.at_ts = response.ts;
            self.position = ReadPosition::new(&key, response.position.filter(|_| page.next.rest.is_some()));
            self.cursor.take(page, &mut self.pieces);
        }
        match self.timestamp().filter(|_| !self.has_all_pages()) {
            Some(at) => self
                .pin
                .get_or_insert_with(|| ReadPin::new(&self.table.client, &self.table.name, at))
                .progress
                .note(),
            None => self.pin = None,
        }
        Ok(())
    }

    /// Reads its only row again, at a new timestamp.
    fn restart_row(&mut self) {
        (self.at_ts, self.pin, self.position) = (0, None, ReadPosition::default());
        self.cursor.restart_row(&mut self.pieces);
    }

    /// Tells whether several leaders have given the scan its timestamp.
    async fn take_common_time(&mut self) -> Result<bool, Error> {
        let bounds = self.cursor.bounds().ok_or_else(malformed)?;
        let at = Box::pin(self.table.client.common_time(&self.table.name, &bounds)).await?;
        (self.at_ts, self.needs_common_time) = (at.unwrap_or_default().0, false);
        Ok(at.is_some())
    }

    /// A stored key of the tablet at which the scan continues.
    async fn key(&self) -> Result<Bytes, Error> {
        let span = self.cursor.span().ok_or_else(malformed)?;
        if !self.cursor.begins_at_end() {
            return Ok(span.start().clone());
        }
        let end = span.end().cloned().unwrap_or_default();
        let route = self.table.client.internal().route_below(&self.table.name, &end).await?;
        Ok(route.start.max(span.start().clone()).max(self.cursor.elsewhere.clone().unwrap_or_default()))
    }
}
