//! Cuts a watch at its resolved timestamps, so that each update shows one moment of the table.

use super::cursor::Cursor;
use super::limits::{CHANGES_BYTES_MAX, WATCH_SILENCE_MAX};
use super::places::{Memory, Reserved};
use super::table::Table;
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason, Value, WatchChange, WatchEvent, WatchStream, WatchToken};
use futures::{FutureExt as _, StreamExt as _};
use std::collections::BTreeMap;
use tokio::time::timeout;

/// The step from one cursor to the next.
pub struct Cut {
    pub cursor: Cursor,
    /// The last value of each changed row. It is empty after a gap.
    pub changed: BTreeMap<Bytes, Option<Value>>,
    /// The watch has a gap since this timestamp.
    pub gap: Option<Hlc>,
    /// Whether the scan only verifies the changes. A row that differs then proves that the table went back.
    pub verifies: bool,
    pub memory: Reserved,
}

struct Change {
    ts: Hlc,
    key: Bytes,
    value: Option<Value>,
}

impl Change {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.value.clone().map_or(0, |value| value.into_bytes().len())
    }
}

pub struct Changes<'a> {
    table: &'a Table,
    capacity: Memory,
    /// The timestamp of the last cut, and the token of the last event.
    cursor: Cursor,
    watch: Option<WatchStream>,
    /// The changes behind the last cut.
    held: Vec<Change>,
    bytes: usize,
    memory: Reserved,
    /// Where the next cut can be, and how many changes came before it.
    resolved: Option<(Hlc, WatchToken, usize)>,
    has_gap: bool,
    went_back: bool,
}

impl<'a> Changes<'a> {
    pub async fn since(table: &'a Table, capacity: Memory, given: Cursor) -> Result<Self, Error> {
        let history = table.history.clone();
        let went_back = given.history != history;
        let has_token = given.decoded_token().is_some_and(|token| token.table == table.storage);
        let token =
            if !went_back && has_token && is_retained(table, given.ts).await? { given.token } else { None };
        Ok(Self {
            table,
            capacity,
            has_gap: token.is_none(),
            cursor: Cursor { history, ts: given.ts, token, ..Cursor::default() },
            watch: None,
            held: Vec::new(),
            bytes: 0,
            memory: Reserved::default(),
            resolved: None,
            went_back: went_back || given.went_back,
        })
    }

    /// Waits for a resolved timestamp, and takes the latest one that has arrived.
    pub async fn next(&mut self) -> Result<Cut, Error> {
        loop {
            let watch = match &mut self.watch {
                Some(watch) => Ok(watch),
                closed => self.table.watch(self.cursor.token.clone()).map(|watch| closed.insert(watch)),
            };
            let event = match (watch, &self.resolved) {
                (Err(error), _) => Some(Err(error)),
                (Ok(watch), None) => timeout(WATCH_SILENCE_MAX, watch.next()).await.unwrap_or_default(),
                (Ok(watch), Some(resolved)) => match watch.next().now_or_never() {
                    Some(event) => event,
                    None => return Ok(self.cut(resolved.clone())),
                },
            };
            match event.unwrap_or_else(|| {
                Err(Error::new(Reason::Unavailable, "this server cannot reach the table: reconnect"))
            }) {
                Ok(event) => self.take(event),
                Err(error) => self.recover(error)?,
            }
        }
    }

    /// Closes the watch. The next call continues behind its last event.
    pub fn pause(&mut self) {
        self.watch = None;
    }

    fn take(&mut self, WatchEvent { change, token }: WatchEvent) {
        self.cursor.token = Some(token);
        match change {
            WatchChange::Set { key, value, ts } => self.hold(Change { ts, key, value: Some(value) }),
            WatchChange::Delete { key, ts, .. } | WatchChange::Expire { key, ts } => {
                self.hold(Change { ts, key, value: None })
            }
            WatchChange::Resolved { ts } if ts < self.cursor.ts && !self.has_gap => {}
            WatchChange::Resolved { ts } => {
                self.resolved = self.cursor.token.clone().map(|token| (ts, token, self.held.len()))
            }
            WatchChange::DeleteRange { .. } => self.restart(),
            WatchChange::Break { .. } => {
                self.went_back = true;
                self.restart();
            }
        }
    }

    fn recover(&mut self, error: Error) -> Result<(), Error> {
        match error.reason() {
            Reason::WatchTooSlow => self.pause(),
            _ if error.fact("other_table").is_some() => {
                return Err(Error::new(Reason::Unavailable, "the table was replaced: reconnect"));
            }
            Reason::WatchTooOld | Reason::BadRequest if self.cursor.token.is_some() => self.restart(),
            _ => return Err(error),
        }
        Ok(())
    }

    fn hold(&mut self, change: Change) {
        self.bytes += change.bytes();
        self.held.push(change);
        if self.bytes > CHANGES_BYTES_MAX || self.capacity.reserve(&mut self.memory, self.bytes).is_err() {
            self.restart();
        }
    }

    /// Watches from now on. A resync then fills the gap.
    fn restart(&mut self) {
        (self.watch, self.cursor.token, self.resolved, self.has_gap) = (None, None, None, true);
        (self.held, self.bytes, self.memory) = (Vec::new(), 0, Reserved::default());
    }

    fn cut(&mut self, (ts, token, before): (Hlc, WatchToken, usize)) -> Cut {
        // One of several tablets may be ahead. A watch with this token would skip its later changes.
        let token = self.held[..before]
            .iter()
            .all(|change| change.ts <= ts)
            .then_some(token)
            .or_else(|| self.table.token_at(ts));
        let (mut due, later): (Vec<_>, _) =
            std::mem::take(&mut self.held).into_iter().partition(|change| change.ts <= ts);
        (self.bytes, self.held, self.resolved) = (later.iter().map(Change::bytes).sum(), later, None);
        let since = std::mem::replace(&mut self.cursor.ts, ts);
        let gap = std::mem::take(&mut self.has_gap).then_some(since);
        // A watch may repeat changes.
        due.retain(|change| change.ts > since && gap.is_none());
        due.sort_by_key(|change| change.ts);
        let mut changed = BTreeMap::new();
        changed.extend(due.into_iter().map(|change| (change.key, change.value)));
        let (history, went_back) = (self.cursor.history.clone(), std::mem::take(&mut self.went_back));
        let cursor = Cursor { history, ts, token, rest: None, went_back };
        Cut { cursor, changed, gap, verifies: false, memory: std::mem::take(&mut self.memory) }
    }
}

/// Beyond the retention, compaction removes expired rows without an event. The log alone is not enough then.
async fn is_retained(table: &Table, ts: Hlc) -> Result<bool, Error> {
    match table.client.get_at(&table.name, [&table.prefix[..], b"\0"].concat(), ts).await {
        Err(error) if error.reason() == Reason::TimestampOutOfRange => Ok(false),
        read => read.map(|_| true),
    }
}
