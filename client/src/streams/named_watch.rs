//! A watch whose position the cluster keeps. The position is the timestamp of a resolved event.

use super::old_values::OldValues;
use super::watch::{Since, Watch, WatchChange, WatchEvent, WatchToken};
use crate::calls::Value;
use crate::client::{Client, Internal};
use crate::error::Error;
use crate::limits::{BUSY_WATCH_SAVED_EVERY, IDLE_WATCH_SAVED_EVERY, WATCH_SAVE_TIMEOUT};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::watch::{Place, Token};
use ebla_proto::error::Reason;
use ebla_proto::v1::{CreateHoldRequest, Hold, HoldKind};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use std::fmt;
use tokio::time::Instant;

/// The events of a named watch. Asking for the next one says that the earlier ones are dealt with.
pub struct NamedWatch {
    events: BoxStream<'static, Result<(WatchEvent, Option<Value>), Error>>,
    bookmark: Bookmark,
    old_values: Option<OldValues>,
}

/// Saves the position of a named watch from time to time, for a caller that reads the events itself.
#[derive(Debug)]
pub struct Bookmark {
    client: Client,
    table: String,
    name: String,
    /// The last resolved timestamp, until it is saved.
    unsaved: Option<Hlc>,
    /// Whether changes lie between the saved position and `unsaved`, and whether some follow `unsaved`.
    has_changes: (bool, bool),
    tried: Option<Instant>,
}

impl Client {
    /// Continues the watch of this name, or creates it. `watch.since` counts only for a new one. The table keeps its old versions
    /// for the watch, for up to a day. After a restart, the events since the last saved position come again.
    ///
    /// # Errors
    /// As [`Self::open_watch`]; `BAD_REQUEST` if the name belongs to other keys, `WATCH_TOO_OLD` after more than a day.
    pub async fn named_watch(&self, table: &str, name: &str, watch: Watch) -> Result<NamedWatch, Error> {
        let (watch, bookmark) = Internal(self).resume_watch(table, name, watch).await?;
        let old_values = Some(OldValues::new(self, table, &watch));
        let events = self.open_resuming_watch(table, watch).await?.map_ok(|event| (event, None)).boxed();
        Ok(NamedWatch { events, bookmark, old_values })
    }
}

impl Internal<&Client> {
    /// The watch that continues at the position of a named one, which is created if it does not exist.
    ///
    /// # Errors
    /// As [`Client::named_watch`].
    pub async fn resume_watch(
        self,
        table: &str,
        name: &str,
        watch: Watch,
    ) -> Result<(Watch, Bookmark), Error> {
        let range = watch.bounds()?;
        let at = match watch.since {
            Since::Now | Since::Snapshot => self.now_in(table, &range).await?,
            Since::Ts(ts) => ts.max(Hlc::MIN.next()),
            Since::Token(_) => {
                return Err(Error::new(
                    Reason::BadRequest,
                    "a named watch keeps its own position: leave the token out",
                ));
            }
        };
        let (from, to) = (range.start().clone(), range.end().cloned().unwrap_or_default());
        let (table, name, kind) = (table.to_owned(), name.to_owned(), HoldKind::Watch.into());
        let request = CreateHoldRequest {
            table: table.clone(),
            kind,
            name: name.clone(),
            from,
            to,
            at_ts: at.0,
            ttl_ms: 0,
            rows_due: watch.since == Since::Snapshot,
        };
        let Hold { at_ts, rows_due, .. } = self.create_hold(request).await?.hold.unwrap_or_default();
        let since = match Hlc(at_ts) {
            ts if !rows_due => Since::Ts(ts),
            ts if ts == at => Since::Snapshot,
            // The reader may have got some of the rows before. With the old ones and all later changes, it also hears of their deletes.
            ts => {
                let id = TableId(self.cached_table(&table).await?.id);
                Since::Token(WatchToken(Token::new(id, range, Place::Rows(ts))))
            }
        };
        let client = self.with_timeout(WATCH_SAVE_TIMEOUT);
        Ok((
            watch.since(since),
            Bookmark { client, table, name, unsaved: None, has_changes: (false, false), tried: None },
        ))
    }
}

impl NamedWatch {
    /// The next event. It first saves the position, if that is due.
    ///
    /// # Errors
    /// As the stream of [`Client::watch`]; `HOLD_NOT_FOUND` if the watch was dropped.
    pub async fn next(&mut self) -> Result<WatchEvent, Error> {
        Ok(self.take().await?.0)
    }

    /// The same with the value that the row had before, as in [`Client::watch_with_old_values`].
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn next_with_old_value(&mut self) -> Result<(WatchEvent, Option<Value>), Error> {
        if let Some(old_values) = self.old_values.take() {
            let events = std::mem::replace(&mut self.events, futures::stream::empty().boxed());
            self.events = old_values.add_to(events.map_ok(|(event, _)| event)).boxed();
        }
        self.take().await
    }

    /// Saves the position of the last resolved event now. Call it before a clean stop, so that few events come again.
    ///
    /// # Errors
    /// As [`Client::save_watch`].
    pub async fn save(&mut self) -> Result<(), Error> {
        self.bookmark.save().await
    }

    async fn take(&mut self) -> Result<(WatchEvent, Option<Value>), Error> {
        self.bookmark.save_if_due().await?;
        let ended = || Error::new(Reason::BadRequest, "the watch has failed before: open it again");
        let next = self.events.try_next().await?.ok_or_else(ended)?;
        self.bookmark.note(&next.0.change);
        if let Some(old_values) = &mut self.old_values {
            old_values.note(&next.0.change);
        }
        Ok(next)
    }
}

impl fmt::Debug for NamedWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamedWatch").field("bookmark", &self.bookmark).finish_non_exhaustive()
    }
}

impl Bookmark {
    /// Notes an event that was handed to the reader.
    pub fn note(&mut self, change: &WatchChange) {
        if let WatchChange::Resolved { ts } = change {
            (self.unsaved, self.has_changes) = (Some(*ts), (self.has_changes.0 || self.has_changes.1, false));
        } else {
            self.has_changes.1 = true;
        }
    }

    /// Whether [`Self::save_if_due`] would save.
    #[must_use]
    pub fn is_due(&self) -> bool {
        let every = if self.has_changes.0 { BUSY_WATCH_SAVED_EVERY } else { IDLE_WATCH_SAVED_EVERY };
        self.unsaved.is_some() && self.tried.is_none_or(|tried| tried.elapsed() >= every)
    }

    /// Saves the position if that is due. The reader has dealt with all noted events.
    ///
    /// # Errors
    /// As [`Client::save_watch`], except for errors that may pass.
    pub async fn save_if_due(&mut self) -> Result<(), Error> {
        if !self.is_due() {
            return Ok(());
        }
        self.tried = Some(Instant::now());
        match self.save().await {
            // Without masters each try holds the watch up, so the next one waits as in an idle watch.
            Err(error) if error.is_retryable() => {
                self.has_changes.0 = false;
                Ok(())
            }
            saved => saved,
        }
    }

    async fn save(&mut self) -> Result<(), Error> {
        if let Some(resolved) = self.unsaved {
            self.client.save_watch(&self.table, &self.name, resolved).await?;
            (self.unsaved, self.has_changes.0) = (None, false);
        }
        Ok(())
    }
}
