//! The lobby of a server: connections on which no call was allowed yet.
//!
//! ```text
//!   accept ──▶ lobby ──┬── a call is allowed ─────────────────▶ the connection may stay
//!                      ├── others want its place ─────────────▶ closed, the oldest first
//!                      └── it makes no call for too long ──────▶ closed
//! ```
//!
//! So clients that say nothing take a bounded number of places, and hold up no other one: the next client
//! gets the place of the oldest. In the lobby a connection has few calls at once, and may send little until
//! one of them is answered.
//!
//! The connection itself holds a [`Newcomer`], which tells whether it may stay. Its requests have a
//! [`Visitor`], by which the gate lets it out of the lobby.

use super::limits::{LOBBY_BYTES_MAX, LOBBY_CALLS_MAX, LOBBY_ROOM_PART};
use super::usage::{CountedConnection, Kind, Reached, Usage, sweep};
use crate::error::{ApiError, Reason};
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::sync::oneshot;

/// The lobby of a server. Clones share it.
#[derive(Clone)]
pub struct Lobby(Arc<Places>);

struct Places {
    max: usize,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    next: u64,
    /// By number, so that the oldest stands first. A sender says that a call was allowed. One that is
    /// dropped closes the connection.
    newcomers: BTreeMap<u64, oneshot::Sender<()>>,
}

impl Lobby {
    /// A lobby for so many connections, and at least one.
    #[must_use]
    pub fn new(places: usize) -> Self {
        Self(Arc::new(Places { max: places.max(1), taken: Mutex::default() }))
    }

    /// Gives a new connection a place. When all are taken, the oldest connection is closed.
    #[must_use]
    pub fn enter(&self) -> Newcomer {
        let (allowed, news) = oneshot::channel();
        let mut taken = self.taken();
        let number = taken.next;
        taken.next += 1;
        let oldest = if taken.newcomers.len() >= self.0.max { taken.newcomers.pop_first() } else { None };
        taken.newcomers.insert(number, allowed);
        drop(taken);
        close(oldest);
        let visit = Visit {
            lobby: self.clone(),
            number,
            is_in: AtomicBool::new(false),
            calls: AtomicUsize::new(0),
            has_called: AtomicBool::new(false),
            bytes: AtomicUsize::new(0),
            tokens: Mutex::default(),
        };
        Newcomer { visit: Arc::new(visit), news: Some(news) }
    }

    /// Closes the oldest connections in it, because the system accepts no others.
    pub fn make_room(&self) {
        let mut taken = self.taken();
        let count = taken.newcomers.len().div_ceil(LOBBY_ROOM_PART);
        let oldest: Vec<_> = (0..count).map_while(|_| taken.newcomers.pop_first()).collect();
        drop(taken);
        close(oldest);
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.0.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Closes connections that were in the lobby, outside of its lock.
fn close(oldest: impl IntoIterator<Item = (u64, oneshot::Sender<()>)>) {
    for (_, news) in oldest {
        drop(news);
        metrics::counter!("ebla_access_connections_closed_total", "cause" => "crowded").increment(1);
    }
}

/// A connection as the gate knows it. The default is one that did not come through a lobby.
#[derive(Clone, Default)]
pub struct Visitor(Option<Arc<Visit>>);

struct Visit {
    lobby: Lobby,
    number: u64,
    /// Whether a call was allowed.
    is_in: AtomicBool,
    /// Calls under way, while it is in the lobby.
    calls: AtomicUsize,
    /// Whether one has begun since the connection got its present time.
    has_called: AtomicBool,
    /// Bytes that came since the last answer.
    bytes: AtomicUsize,
    /// Tokens with a limit of connections for which it counts, by the address of their usage.
    tokens: Mutex<HashMap<usize, CountedConnection>>,
}

impl Visitor {
    /// Lets the connection out of the lobby: from now on it may stay.
    pub fn let_in(&self) {
        let Some(visit) = self.0.as_deref().filter(|visit| !visit.is_in.load(Ordering::Relaxed)) else {
            return;
        };
        visit.is_in.store(true, Ordering::Relaxed);
        let allowed = visit.lobby.taken().newcomers.remove(&visit.number);
        if let Some(allowed) = allowed {
            // The connection may be gone.
            let _ = allowed.send(());
        }
    }

    /// Begins a call. In the lobby it takes one of few places, until the result is dropped.
    pub(super) fn begin_call(&self) -> Result<Option<CallPlace>, ApiError> {
        let Some(visit) = self.0.as_ref().filter(|visit| !visit.is_in.load(Ordering::Relaxed)) else {
            return Ok(None);
        };
        visit.has_called.store(true, Ordering::Relaxed);
        let before = visit.calls.fetch_add(1, Ordering::Relaxed);
        let place = CallPlace(Arc::clone(visit));
        if before < LOBBY_CALLS_MAX {
            return Ok(Some(place));
        }
        metrics::counter!("ebla_access_refused_total", "reason" => "OVERLOADED").increment(1);
        let hint = format!(
            "{LOBBY_CALLS_MAX} calls are open on this connection, and none of them had a token yet: wait for \
             one of them, or give a token"
        );
        Err(ApiError::new(Reason::Overloaded, hint))
    }

    /// Counts the connection for a token that may have so many of its kind, once.
    pub(super) fn count_for(&self, usage: &Arc<Usage>, kind: Kind) -> Result<(), Reached> {
        let Some(visit) = self.0.as_deref() else { return Ok(()) };
        let mut tokens = visit.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        sweep(&mut tokens, CountedConnection::is_known);
        if let Entry::Vacant(entry) = tokens.entry(Arc::as_ptr(usage).addr()) {
            entry.insert(usage.connect(kind)?);
        }
        Ok(())
    }
}

/// Requests are printed with all that belongs to them.
impl fmt::Debug for Visitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Visitor({:?})", self.0.as_ref().map(|visit| visit.number))
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        if !*self.is_in.get_mut() {
            self.lobby.taken().newcomers.remove(&self.number);
        }
    }
}

/// The place of a call on a connection in the lobby.
pub(super) struct CallPlace(Arc<Visit>);

impl CallPlace {
    /// Holds the place for as long as the result is kept, which never resolves.
    pub async fn hold(self) -> ApiError {
        let _place = self;
        std::future::pending().await
    }
}

impl Drop for CallPlace {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, Ordering::Relaxed);
        self.0.bytes.store(0, Ordering::Relaxed);
    }
}

/// A connection in the lobby, for the side that reads it. As a future it resolves when a call was allowed,
/// or with an error when the connection must be closed.
pub struct Newcomer {
    visit: Arc<Visit>,
    /// None: the connection must be closed.
    news: Option<oneshot::Receiver<()>>,
}

/// The connection must be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Closed;

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "this connection was not authenticated, and the limit of unauthenticated connections was reached",
        )
    }
}

impl std::error::Error for Closed {}

impl Newcomer {
    /// The connection for the gate.
    #[must_use]
    pub fn visitor(&self) -> Visitor {
        Visitor(Some(Arc::clone(&self.visit)))
    }

    /// Notes bytes that came.
    pub fn note_bytes(&self, bytes: usize) {
        self.visit.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether nothing more should be read before a call is answered.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.visit.bytes.load(Ordering::Relaxed) >= LOBBY_BYTES_MAX
    }

    /// Whether it gets as much time again after its time is over: it does if it has made a call in that time,
    /// such as a health check, or if one is open.
    #[must_use]
    pub fn renew(&self) -> bool {
        let has_called = self.visit.has_called.swap(false, Ordering::Relaxed);
        let may_stay = (has_called || self.visit.calls.load(Ordering::Relaxed) > 0) && !self.is_full();
        if may_stay {
            // While a health check is open for hours, nothing but pings comes, and they add up.
            self.visit.bytes.store(0, Ordering::Relaxed);
        }
        may_stay
    }

    /// Gives the connection up because its time is over.
    pub fn time_out(&mut self) -> Closed {
        if self.news.take().is_some() {
            metrics::counter!("ebla_access_connections_closed_total", "cause" => "late").increment(1);
        }
        Closed
    }
}

impl Future for Newcomer {
    type Output = Result<(), Closed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(news) = &mut self.news else { return Poll::Ready(Err(Closed)) };
        let told = ready!(Pin::new(news).poll(context));
        self.news = None;
        Poll::Ready(told.map_err(|_| Closed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    /// Whether the connection must be closed; none: it is still in the lobby.
    async fn is_closed(newcomer: &mut Newcomer) -> Option<bool> {
        timeout(Duration::ZERO, newcomer).await.ok().map(|told| told.is_err())
    }

    #[tokio::test]
    async fn the_oldest_makes_room_unless_a_call_was_allowed() {
        let lobby = Lobby::new(2);
        let (mut known, mut silent, mut gone) = (lobby.enter(), lobby.enter(), lobby.enter());
        assert_eq!(is_closed(&mut known).await, Some(true), "two places for three");
        silent.visitor().let_in();
        assert_eq!(is_closed(&mut silent).await, Some(false));
        let mut others: Vec<_> = (0..2).map(|_| lobby.enter()).collect();
        assert_eq!(is_closed(&mut gone).await, Some(true));
        assert_eq!(is_closed(&mut gone).await, Some(true), "it says so again");
        for other in &mut others {
            assert_eq!(is_closed(other).await, None);
        }
        others.truncate(1);
        assert_eq!(lobby.taken().newcomers.len(), 1, "one that leaves gives its place back");
        lobby.make_room();
        assert_eq!(is_closed(&mut others[0]).await, Some(true));
    }

    #[tokio::test]
    async fn few_calls_are_open_before_one_is_allowed() {
        let newcomer = Lobby::new(1).enter();
        let visitor = newcomer.visitor();
        let mut places: Vec<_> = (0..LOBBY_CALLS_MAX).map(|_| visitor.begin_call().unwrap()).collect();
        assert_eq!(visitor.begin_call().err().map(|error| error.reason), Some(Reason::Overloaded));
        newcomer.note_bytes(LOBBY_BYTES_MAX);
        assert!(newcomer.is_full() && !newcomer.renew());
        places.pop();
        assert!(!newcomer.is_full(), "an answer makes space");
        assert!(visitor.begin_call().is_ok());
        visitor.let_in();
        assert!((0..2 * LOBBY_CALLS_MAX).all(|_| visitor.begin_call().is_ok_and(|place| place.is_none())));
    }

    #[test]
    fn a_connection_gets_more_time_while_it_makes_calls() {
        let newcomer = Lobby::new(1).enter();
        assert!(!newcomer.renew());
        drop(newcomer.visitor().begin_call().unwrap());
        assert!(newcomer.renew() && !newcomer.renew(), "one call is good for one time");
        let _open = newcomer.visitor().begin_call().unwrap();
        for _ in 0..3 {
            newcomer.note_bytes(LOBBY_BYTES_MAX / 2);
            assert!(newcomer.renew(), "pings do not add up");
        }
    }

    #[test]
    fn a_connection_counts_once_for_each_token() {
        let usages: Vec<_> = (0..2).map(|_| Arc::new(Usage::default())).collect();
        for usage in &usages {
            usage.limit(ebla_kernel::meta::TokenLimits { connections: 1, ..Default::default() });
        }
        let lobby = Lobby::new(2);
        let (first, second) = (lobby.enter(), lobby.enter());
        for usage in usages.iter().chain(&usages) {
            assert_eq!(first.visitor().count_for(usage, Kind::Grpc), Ok(()));
            assert!(second.visitor().count_for(usage, Kind::Grpc).is_err());
        }
        drop(first);
        assert_eq!(second.visitor().count_for(&usages[0], Kind::Grpc), Ok(()));
        assert_eq!(Visitor::default().count_for(&usages[0], Kind::Grpc), Ok(()));
    }
}
