//! One watch, from its first message to its end.
//!
//! A commit watch shows no version above its closed timestamp. It keeps only the position of the first entry that it
//! withholds, and reads the log again from there when that timestamp has risen.

use super::Watches;
use super::begin::{Kind, Plan, Planning, Slot, plan, reason_of, upper_bound};
use super::dispatcher::{Subscription, Unread};
use super::feed::{Batch, Feed, FeedError, Frontier};
use super::limits::{CATCH_UP_FRESH, QUIET_BEAT};
use super::messages::{self, Messages, Responses, Unsent, to_wire, too_slow};
use super::past::{Page, Pages, Past};
use crate::host::backlog::Account;
use crate::limits;
use crate::request::read::TabletRead;
use crate::storage::oplog::Logged;
use ebla_kernel::closed::Closed;
use ebla_kernel::edit::InOrder;
use ebla_kernel::entry::Entry;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Pos;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Event, Piece, Place, Token, events_of};
use ebla_proto::error::ApiError;
use ebla_proto::message::ReaderLimit;
use ebla_proto::v1::{WatchCover, WatchEvent, WatchEventType, WatchRequest};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Begins a watch; its messages come out of the stream.
///
/// # Errors
/// As the API says of `Watch`, for everything that can be known before the first event.
pub async fn watch(
    watches: &Arc<Watches>,
    request: &WatchRequest,
    kind: Kind,
) -> Result<Responses, ApiError> {
    let reader = ReaderLimit::new(request.message_bytes_max)?;
    let plan = plan(watches, request, &kind).await?;
    let (messages, responses) = messages::channel(reader, Account::current(&watches.node.extensions.get()));
    watches.node.spawn(Session::run(plan, messages));
    Ok(responses)
}

/// Why a watch ends.
enum End {
    /// Its consumer is gone or too slow.
    Unsent(Unsent),
    /// Something else that its consumer is told.
    Failed(ApiError),
}

impl From<Unsent> for End {
    fn from(unsent: Unsent) -> Self {
        Self::Unsent(unsent)
    }
}

impl From<ApiError> for End {
    fn from(error: ApiError) -> Self {
        Self::Failed(error)
    }
}

/// A part of what is watched, and up to when its changes were seen before the log continued.
struct Part {
    range: KeyRange,
    seen_upto: Hlc,
}

/// What an entry says to a watch. Two resolves can share the timestamp of their versions, so their events have that of
/// the entry here. Only dialects read at this timestamp, and their tables have no resolves.
fn unseen_events<'a>(entry: &'a Entry, parts: &'a [Part]) -> impl Iterator<Item = (Hlc, Event)> {
    entry.writes().flat_map(move |write| {
        let (unseen, ts) =
            (parts.iter().filter(move |part| write.ts > part.seen_upto), write.ts.max(entry.first_ts()));
        unseen.flat_map(move |part| events_of(write, &part.range)).map(move |event| (ts, event))
    })
}

struct Session {
    pages: Pages,
    range: KeyRange,
    /// How far the watch is.
    token: Token,
    /// All versions of the log up to here were shown.
    closed: Closed,
    /// The position before the first entry that a commit watch has passed without showing it.
    withheld: Option<Pos>,
    /// What its consumer knows to be resolved.
    resolved: Hlc,
    /// When it was last told.
    beat: Instant,
    beat_every: Duration,
    feed: Feed,
    subscription: Subscription,
    messages: Messages,
    slot: Slot,
}

impl Session {
    /// The task of a watch. Its steps are boxed, so that an idle one is small.
    fn run(plan: Plan, messages: Messages) -> impl Future<Output = ()> {
        let Plan { slot, table, tablet, range, token, begin, past, log_after, frontier, is_quiet } = plan;
        let cover = WatchCover {
            from: range.start().clone(),
            to: upper_bound(&range),
            tablet_id: tablet.id.0,
            table_id: table.id.0,
            begin_ts: begin.0,
        };
        let pages =
            Pages { watches: Arc::clone(&slot.watches), table, tablet, shows_hidden: slot.is_of_commits };
        let mut session = Self {
            feed: pages.feed_after(log_after),
            subscription: Subscription::new(&pages, &range, frontier.end),
            pages,
            range,
            token,
            closed: Closed::default(),
            withheld: None,
            resolved: Hlc::MIN,
            beat: Instant::now(),
            beat_every: if is_quiet { QUIET_BEAT } else { limits::WATCH_BEAT },
            messages,
            slot,
        };
        session.messages.cover(cover);
        async move {
            let Err(end) = session.go(past, frontier).await;
            let error = match end {
                End::Unsent(Unsent::Gone) => return,
                End::Unsent(Unsent::TooSlow) => too_slow(),
                End::Failed(error) => error,
            };
            session.messages.fail(error, &session.token);
        }
    }

    async fn go(
        &mut self,
        past: Vec<(Past, Arc<TabletRead>)>,
        frontier: Frontier,
    ) -> Result<Infallible, End> {
        let parts = Box::pin(self.begin(past, frontier)).await?;
        loop {
            if Box::pin(self.follow(&parts)).await? {
                self.wait().await?;
            }
        }
    }

    async fn begin(
        &mut self,
        past: Vec<(Past, Arc<TabletRead>)>,
        frontier: Frontier,
    ) -> Result<Vec<Part>, End> {
        let began = Instant::now();
        self.show_all_past(past).await?;
        let part =
            |piece: &Piece| Some(Part { range: piece.range.clone(), seen_upto: piece.place.seen_upto()? });
        let parts: Vec<Part> = self.token.pieces().iter().filter_map(part).collect();
        if self.slot.is_of_commits {
            self.catch_up(frontier, &parts).await?;
            if began.elapsed() > CATCH_UP_FRESH {
                let Pages { watches, table, tablet, .. } = &self.pages;
                let planning = Planning { watches, table, tablet, range: &self.range, began: Instant::now() };
                let present = planning.present().await?;
                self.catch_up(present, &parts).await?;
            }
            self.beat().await?;
        }
        Ok(parts)
    }

    /// Shows what comes before the log.
    async fn show_all_past(&mut self, past: Vec<(Past, Arc<TabletRead>)>) -> Result<(), End> {
        self.resolve_past().await?;
        self.messages.send().await?;
        for (past, read) in past {
            if let Past::Break { range, why } = &past {
                let event = WatchEvent {
                    r#type: WatchEventType::Break as i32,
                    from: range.start().clone(),
                    to: upper_bound(range),
                    reason: reason_of(*why),
                    token: self.token.encode().into(),
                    ..WatchEvent::default()
                };
                self.messages.add(event).await?;
                continue;
            }
            let (mut begun, mut order) = (None, InOrder::new(limits::WATCH_SORTED_BYTES));
            loop {
                let page = tokio::select! {
                    page = self.pages.read(&past, &read, begun, &mut order) => page?,
                    () = self.messages.gone() => return Err(Unsent::Gone.into()),
                };
                begun = page.next.clone();
                self.show_page(page).await?;
                self.keep_alive().await?;
                if begun.is_none() {
                    break;
                }
            }
            self.resolve_past().await?;
            self.messages.flush().await?;
        }
        Ok(())
    }

    /// The last event of a page has the token behind the page. The events before it have the one from before.
    async fn show_page(&mut self, page: Page) -> Result<(), End> {
        let Page { events, places, .. } = page;
        let bytes = |(_, event): &(Hlc, Event)| match event {
            Event::Set { key, body, .. } => key.len() + body.bytes(),
            Event::Gone { key, .. } => key.len(),
            Event::RangeGone { .. } => 0,
        };
        self.messages.hold_page(size_of_val(&events[..]) + events.iter().map(bytes).sum::<usize>());
        let before = self.token.clone();
        places.into_iter().for_each(|piece| self.token.put(piece));
        let last = events.len().saturating_sub(1);
        for (at, (ts, event)) in events.into_iter().enumerate() {
            let token = if at == last { &self.token } else { &before };
            self.messages.add(to_wire(event, ts, token)).await?;
        }
        self.messages.flush().await?;
        self.messages.hold_page(0);
        Ok(())
    }

    /// Shows the log up to `frontier` at least, and leaves the token at an exact position.
    async fn catch_up(&mut self, frontier: Frontier, parts: &[Part]) -> Result<(), End> {
        while self.feed.next_seq() <= frontier.end.pos.seq {
            self.show_entries(parts).await?;
            self.keep_alive().await?;
        }
        if self.token.resolved() <= Some(frontier.closed.ts()) {
            self.advance(frontier, parts).await?;
        }
        Ok(())
    }

    /// Shows what is new, and tells whether that was all.
    async fn follow(&mut self, parts: &[Part]) -> Result<bool, End> {
        let is_due = self.beat.elapsed() >= self.beat_every;
        // Asked first, so that a watch ends after the last entry that was dispatched.
        let served = self.check_dispatcher();
        match self.subscription.unread(self.feed.next_seq()) {
            Unread::From(first) => {
                self.feed.skip_to(first);
                let is_shown = self.show_entries(parts).await?;
                if is_due || is_shown && self.slot.is_of_commits {
                    self.beat().await?;
                    served?;
                }
                self.messages.flush().await?;
                Ok(false)
            }
            Unread::NothingUpto(upto) => {
                let has_moved = self.feed.skip_to(upto.end.pos.seq.next());
                let is_shown = (has_moved || self.withheld.is_some()) && self.advance(upto, parts).await?;
                // The last beat gives the consumer a recent token to continue with.
                if is_due || is_shown || served.is_err() {
                    self.beat().await?;
                }
                served?;
                Ok(true)
            }
        }
    }

    async fn wait(&mut self) -> Result<(), End> {
        tokio::select! {
            () = self.subscription.woken() => Ok(()),
            // An abort touches no range.
            () = self.feed.wait(limits::WATCH_BEAT), if self.withheld.is_some() => Ok(()),
            () = tokio::time::sleep_until((self.beat + self.beat_every).into()) => Ok(()),
            () = self.messages.gone() => Err(Unsent::Gone.into()),
        }
    }

    /// Adds the events of the next entries, and tells whether there were any.
    async fn show_entries(&mut self, parts: &[Part]) -> Result<bool, End> {
        let Batch { entries, upto } = self.feed.next().await.map_err(ApiError::from)?;
        let Some(upto) = upto else {
            // The beginning of an epoch is shown only with the entry after it.
            self.check_dispatcher()?;
            self.feed.wait(limits::WATCH_BEAT).await;
            return Ok(false);
        };
        // First: a watch that ends because a value does not open continues before all of these entries.
        let opened = self.open_entries(&entries, parts).await?;
        if self.pages.has_dialect() {
            // Its events rest on earlier versions, which a copy that has left no longer has.
            self.pages.check_serving(self.range.start())?;
        }
        let mut is_shown = false;
        for (logged, events) in entries.iter().zip(opened) {
            let Some(last) = events.len().checked_sub(1) else { continue };
            let (entry, closed) = (&logged.entry, self.closed_at(Frontier::of(&logged.entry)));
            if self.withheld.is_some() || self.slot.is_of_commits && !closed.covers(entry.version_ts()) {
                self.withheld.get_or_insert(entry.prev);
                break;
            }
            is_shown = true;
            for (at, (ts, event)) in events.into_iter().enumerate() {
                // The place after an entry counts with the last of its events.
                if at == last {
                    self.move_to(entry.pos, closed, parts);
                } else if (entry.first_ts()..entry.ts).contains(&ts) {
                    // Within a pack, the timestamp tells which writes were seen.
                    self.move_to(entry.prev, self.closed.max(Closed::at(ts)), parts);
                }
                self.messages.add(to_wire(event, ts, &self.token)).await?;
            }
        }
        // Each replay looks through all safe entries, so a watch that is far behind does not start one for each batch.
        if self.withheld.is_none() || self.feed.is_drained() {
            is_shown |= self.advance(upto, parts).await?;
        }
        if let Some(first) = entries.first().filter(|_| is_shown) {
            let now_ms = self.pages.watches.node.clock.now_ms();
            let lag_ms = now_ms.saturating_sub(first.entry.version_ts().ms());
            metrics::histogram!("ebla_watch_lag_seconds").record(lag_ms as f64 / 1_000.0);
        }
        Ok(is_shown)
    }

    /// The closed timestamp of the range at an entry that the feed has passed.
    fn closed_at(&self, frontier: Frontier) -> Closed {
        let of_range = frontier.lags().then(|| self.pages.tablet.closed_after(&self.range, frontier.end));
        of_range.flatten().unwrap_or(frontier.closed).max(self.closed)
    }

    /// Moves the token towards an entry that the feed has passed. Tells whether withheld entries were shown.
    async fn advance(&mut self, frontier: Frontier, parts: &[Part]) -> Result<bool, End> {
        let (pos, closed) = (frontier.end.pos, self.closed_at(frontier));
        let released = self.withheld.take_if(|_| closed > self.closed);
        if let Some(after) = released {
            self.replay(after, closed, parts).await?;
        }
        self.move_to(self.withheld.map_or(pos, |withheld| withheld.min(pos)), closed, parts);
        Ok(released.is_some())
    }

    /// Shows the withheld versions up to `closed`, and withholds the others again.
    async fn replay(&mut self, after: Pos, closed: Closed, parts: &[Part]) -> Result<(), End> {
        let (mut feed, next) = (self.pages.feed_after(after.seq), self.feed.next_seq());
        while feed.next_seq() < next {
            let Batch { mut entries, upto } = feed.next().await.map_err(ApiError::from)?;
            upto.ok_or_else(|| ApiError::from(FeedError::Purged))?;
            entries
                .retain(|logged| logged.entry.seq() < next && !self.closed.covers(logged.entry.version_ts()));
            for (logged, events) in entries.iter().zip(self.open_entries(&entries, parts).await?) {
                if closed.covers(logged.entry.version_ts()) {
                    for (ts, event) in events {
                        self.messages.add(to_wire(event, ts, &self.token)).await?;
                    }
                } else if !events.is_empty() {
                    self.withheld.get_or_insert(logged.entry.prev);
                }
            }
            self.keep_alive().await?;
        }
        Ok(())
    }

    /// What each entry says, as the consumer gets it.
    async fn open_entries(
        &self,
        entries: &[Arc<Logged>],
        parts: &[Part],
    ) -> Result<Vec<Vec<(Hlc, Event)>>, ApiError> {
        let unseen: Vec<_> = entries.iter().flat_map(|logged| unseen_events(&logged.entry, parts)).collect();
        let mut shown = self.pages.shown(unseen, None).await?.into_iter().peekable();
        let of_entry = |logged: &Arc<Logged>| {
            std::iter::from_fn(|| shown.next_if(|(ts, _)| *ts <= logged.entry.ts))
                .map(|(ts, event)| (ts.min(logged.entry.version_ts()), event))
                .collect()
        };
        Ok(entries.iter().map(of_entry).collect())
    }

    fn move_to(&mut self, pos: Pos, closed: Closed, parts: &[Part]) {
        self.closed = closed;
        let place = Place::Entry { lineage: self.pages.tablet.ancestry.lineage, pos, ts: closed.ts() };
        if parts.iter().all(|part| closed.covers(part.seen_upto)) {
            self.token = Token::new(self.token.table, self.range.clone(), place);
            return;
        }
        for part in parts.iter().filter(|part| closed.covers(part.seen_upto)) {
            self.token.put(Piece { range: part.range.clone(), place });
        }
    }

    /// Says that the watch lives, and what it has not missed.
    async fn beat(&mut self) -> Result<(), End> {
        self.beat = Instant::now();
        self.tell_resolved().await?;
        Ok(self.messages.send().await?)
    }

    /// Says once in a while that a watch lives that has not caught up.
    async fn keep_alive(&mut self) -> Result<(), End> {
        if self.beat.elapsed() >= limits::WATCH_BEAT {
            self.beat = Instant::now();
            self.check_dispatcher()?;
            self.messages.send().await?;
        }
        Ok(())
    }

    /// A commit watch resolves nothing until it has caught up.
    async fn resolve_past(&mut self) -> Result<(), End> {
        if self.slot.is_of_commits { Ok(()) } else { self.tell_resolved().await }
    }

    async fn tell_resolved(&mut self) -> Result<(), End> {
        let Some(ts) = self.token.resolved().filter(|ts| *ts > self.resolved) else { return Ok(()) };
        self.resolved = ts;
        self.messages.add(messages::resolved(ts, &self.token)).await?;
        Ok(())
    }

    /// Fails if the dispatcher has ended. After a split, the error names the leader of this watch's keys.
    fn check_dispatcher(&self) -> Result<(), ApiError> {
        self.subscription
            .check()
            .or_else(|error| self.pages.check_serving(self.range.start()).and(Err(error)))
    }
}
