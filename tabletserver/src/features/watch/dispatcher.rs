//! One task for each watched tablet. It reads the log once, and wakes the watches whose range a commit touches.
//!
//! It hands out positions, not entries, so a slow watch costs it nothing. It also closes the past of an idle tablet,
//! and ends the watches of a tablet that is no longer served. So an idle watch needs no timer for either.

use super::feed::{Batch, Feed, Frontier};
use super::limits::DISPATCHER_TICK;
use super::past::Pages;
use crate::limits::WATCH_SEALED_LOOK;
use crate::tablet::pipeline::Control;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{RangeIndex, close_every_ms};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// What a dispatcher shares with its watches.
#[derive(Default)]
struct Board {
    index: RangeIndex,
    inboxes: HashMap<u64, Inbox>,
    last_id: u64,
    /// The inboxes reflect all entries up to this one.
    upto: Frontier,
    /// Why the dispatcher has ended.
    end: Option<ApiError>,
}

struct Inbox {
    /// From the first to the last entry that the watch must read.
    touched: Option<RangeInclusive<Seq>>,
    wake: Arc<Notify>,
}

impl Board {
    fn post(&mut self, batch: &Batch) {
        for entry in batch.entries.iter().map(|logged| &logged.entry) {
            for change in entry.changes() {
                self.index.touched_by(change, |id| {
                    self.inboxes.get_mut(&id).expect("each range has an inbox").touch(entry.seq());
                });
            }
        }
        self.upto = batch.upto.unwrap_or(self.upto);
    }
}

impl Inbox {
    fn touch(&mut self, seq: Seq) {
        // A watch waits only after it has emptied its inbox.
        if self.touched.is_none() {
            self.wake.notify_one();
        }
        self.touched = Some(self.touched.as_ref().map_or(seq, |touched| *touched.start())..=seq);
    }
}

/// What the log has for a watch.
pub(super) enum Unread {
    /// Entries from this one on may touch its range.
    From(Seq),
    /// No entry up to this one does.
    NothingUpto(Frontier),
}

/// The registration of a watch with the dispatcher of its tablet.
pub(super) struct Subscription {
    board: Arc<Mutex<Board>>,
    id: u64,
    range: KeyRange,
    wake: Arc<Notify>,
}

impl Subscription {
    /// Registers `range`. If the tablet has no dispatcher, one starts after `end`.
    pub(super) fn new(pages: &Pages, range: &KeyRange, end: LogEnd) -> Self {
        let current = pages.tablet.extensions.get::<Mutex<Weak<Mutex<Board>>>>();
        let mut current = lock(&current);
        let joined = current.upgrade().map(|board| Self::join(board, range));
        joined.filter(|joined| joined.check().is_ok()).unwrap_or_else(|| {
            let upto = Frontier { end, ..Frontier::default() };
            let board = Arc::new(Mutex::new(Board { upto, ..Board::default() }));
            *current = Arc::downgrade(&board);
            let first = Self::join(Arc::clone(&board), range);
            let dispatcher =
                Dispatcher { pages: pages.clone(), board, closed: Instant::now(), had_lease: true };
            pages.watches.node.spawn(dispatcher.run(pages.feed_after(end.pos.seq)));
            first
        })
    }

    fn join(shared: Arc<Mutex<Board>>, range: &KeyRange) -> Self {
        let (mut board, wake) = (lock(&shared), Arc::new(Notify::new()));
        board.last_id += 1;
        // Any entry that was dispatched before may touch the range.
        let (id, touched) = (board.last_id, Some(Seq(0)..=board.upto.end.pos.seq));
        board.index.insert(id, range.clone());
        board.inboxes.insert(id, Inbox { touched, wake: Arc::clone(&wake) });
        drop(board);
        Self { board: shared, id, range: range.clone(), wake }
    }

    /// What the log has for a watch that has seen all entries below `next`.
    pub(super) fn unread(&self, next: Seq) -> Unread {
        let board = &mut *lock(&self.board);
        let inbox = board.inboxes.get_mut(&self.id).expect("each subscription has an inbox");
        inbox.touched.take_if(|touched| *touched.end() < next);
        inbox
            .touched
            .as_ref()
            .map_or(Unread::NothingUpto(board.upto), |touched| Unread::From(*touched.start()))
    }

    /// Waits for an entry that touches the range, or for the end of the dispatcher.
    pub(super) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Fails if the dispatcher has ended.
    pub(super) fn check(&self) -> Result<(), ApiError> {
        lock(&self.board).end.clone().map_or(Ok(()), Err)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut board = lock(&self.board);
        board.index.remove(self.id, &self.range);
        board.inboxes.remove(&self.id);
        if board.inboxes.is_empty() {
            board.end = Some(ApiError::new(Reason::Unavailable, "the last watch of the tablet has ended"));
        }
    }
}

struct Dispatcher {
    pages: Pages,
    board: Arc<Mutex<Board>>,
    /// When the tablet was last asked to close its past.
    closed: Instant,
    /// Whether the lease was held at the last tick.
    had_lease: bool,
}

impl Dispatcher {
    async fn run(mut self, feed: Feed) {
        self.pages.watches.tablets.fetch_add(1, Ordering::Relaxed);
        let Err(error) = self.dispatch(feed).await;
        self.pages.watches.tablets.fetch_sub(1, Ordering::Relaxed);
        let mut board = lock(&self.board);
        board.end = Some(error);
        board.inboxes.values().for_each(|inbox| inbox.wake.notify_one());
    }

    async fn dispatch(&mut self, mut feed: Feed) -> Result<Infallible, ApiError> {
        let mut ticked = Instant::now();
        loop {
            lock(&self.board).end.clone().map_or(Ok(()), Err)?;
            if ticked.elapsed() >= DISPATCHER_TICK {
                self.tick()?;
                ticked = Instant::now();
            }
            let batch = feed.next().await?;
            if batch.upto.is_some() {
                lock(&self.board).post(&batch);
                tokio::task::coop::consume_budget().await;
                continue;
            }
            self.pages.check_serving(self.pages.tablet.range.start())?;
            let until_tick = DISPATCHER_TICK.saturating_sub(ticked.elapsed());
            feed.wait(if self.pages.tablet.is_sealed() { WATCH_SEALED_LOOK } else { until_tick }).await;
        }
    }

    fn tick(&mut self) -> Result<(), ApiError> {
        let Pages { watches, table, tablet, .. } = &self.pages;
        let node = &watches.node;
        self.pages.check_serving(tablet.range.start())?;
        node.keys.check(table)?;
        // A leader that lacks its lease twice in a row may have been replaced.
        let lease = node.check_serving(table, tablet, tablet.range.start());
        if !std::mem::replace(&mut self.had_lease, lease.is_ok()) {
            lease?;
        }
        let close_every = Duration::from_millis(close_every_ms(watches.tablets.load(Ordering::Relaxed)));
        if self.closed.elapsed() >= close_every * 9 / 10 {
            self.closed = Instant::now();
            // A recent write makes the entry unnecessary.
            let wanted = Hlc::new(node.clock.now_ms().saturating_sub(whole_ms(DISPATCHER_TICK) / 2), 0);
            node.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, wanted));
        }
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}
