//! The sockets, long scans and memory that replicas share, and the part of them that one caller can take.

use super::limits::{
    LONG_SCANS_MAX, REPLICA_SOCKETS_MAX, SCAN_PLACE_TIMEOUT, SCAN_STALL_MAX, TOKEN_LONG_SCANS_MAX,
    USER_BYTES_MAX, USER_LONG_SCANS_MAX, USER_SOCKETS_MAX,
};
use crate::http::body::Capacity;
use crate::http::trouble::Trouble;
use ebla_client::{Error, Reason};
use ebla_gateway::{Budget, Reservation};
use ebla_proto::access::{claimed_expiry_ms, claimed_holder};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

/// What the replicas of one server share.
pub struct Places {
    all: Arc<Share>,
    by_caller: Mutex<HashMap<String, Weak<Share>>>,
    pub started: Instant,
}

struct Share {
    sockets: Arc<Semaphore>,
    long_scans: Semaphore,
    /// Tells stalled scans that another one needs a place.
    crowded: Notify,
    memory: Option<Budget>,
}

/// The place of one socket, in its caller's share and in the server's.
pub struct Place {
    own: Arc<Share>,
    all: Arc<Share>,
    _sockets: [OwnedSemaphorePermit; 2],
}

/// The place of one long scan.
pub type LongScan<'a> = [SemaphorePermit<'a>; 2];

/// Memory of the server, which may also count for a user.
#[derive(Clone)]
pub struct Memory {
    all: Capacity,
    own: Option<Budget>,
}

/// A part of both.
pub type Reserved = (Reservation, Reservation);

impl Default for Places {
    fn default() -> Self {
        let all = Share::new(REPLICA_SOCKETS_MAX, LONG_SCANS_MAX, None);
        Self { all, by_caller: Mutex::default(), started: Instant::now() }
    }
}

impl Places {
    /// Takes a place for a token that the server has accepted.
    pub fn take(&self, token: Option<&str>) -> Result<Place, Error> {
        let (own, all) = (self.share_of(token), Arc::clone(&self.all));
        let take = |share: &Share, hint| {
            Arc::clone(&share.sockets).try_acquire_owned().map_err(|_| Error::new(Reason::LimitReached, hint))
        };
        let _sockets = [
            take(&all, format!("this server has {REPLICA_SOCKETS_MAX} replicas: use another one"))?,
            take(&own, format!("the user has {USER_SOCKETS_MAX} replicas at this server: close some"))?,
        ];
        Ok(Place { own, all, _sockets })
    }

    fn share_of(&self, token: Option<&str>) -> Arc<Share> {
        let Some(token) = token else { return Share::new(1, 1, None) };
        let (caller, is_user) = (claimed_holder(token), claimed_expiry_ms(token).is_some());
        let mut by_caller = self.by_caller.lock().unwrap_or_else(PoisonError::into_inner);
        if by_caller.len() > 2 * (REPLICA_SOCKETS_MAX - self.all.sockets.available_permits()) {
            by_caller.retain(|_, share| share.strong_count() > 0);
        }
        let known = by_caller.entry(caller).or_default();
        let share = known.upgrade().unwrap_or_else(|| {
            if is_user {
                Share::new(USER_SOCKETS_MAX, USER_LONG_SCANS_MAX, Some(Budget::new(USER_BYTES_MAX)))
            } else {
                Share::new(REPLICA_SOCKETS_MAX, TOKEN_LONG_SCANS_MAX, None)
            }
        });
        *known = Arc::downgrade(&share);
        share
    }
}

impl Share {
    fn new(sockets: usize, long_scans: usize, memory: Option<Budget>) -> Arc<Self> {
        let (sockets, long_scans) = (Arc::new(Semaphore::new(sockets)), Semaphore::new(long_scans));
        Arc::new(Self { sockets, long_scans, crowded: Notify::new(), memory })
    }

    async fn long_scan(&self) -> Result<SemaphorePermit<'_>, Error> {
        if self.long_scans.available_permits() == 0 {
            self.crowded.notify_waiters();
        }
        timeout(SCAN_PLACE_TIMEOUT, self.long_scans.acquire())
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(crowded)
    }
}

impl Place {
    pub async fn long_scan(&self) -> Result<LongScan<'_>, Error> {
        Ok([self.own.long_scan().await?, self.all.long_scan().await?])
    }

    /// Resolves when a long scan that waits from now on must give way to another one.
    pub async fn evicted(&self) -> Error {
        sleep(SCAN_STALL_MAX).await;
        tokio::select! {
            () = self.own.crowded.notified() => crowded(),
            () = self.all.crowded.notified() => crowded(),
        }
    }

    pub fn memory(&self, all: &Capacity) -> Memory {
        Memory { all: all.clone(), own: self.own.memory.clone() }
    }
}

impl From<Capacity> for Memory {
    fn from(all: Capacity) -> Self {
        Self { all, own: None }
    }
}

impl Memory {
    /// Grows `reserved` to `bytes`.
    pub fn reserve(&self, reserved: &mut Reserved, bytes: usize) -> Result<(), Trouble> {
        if self.own.as_ref().is_some_and(|own| own.reserve(&mut reserved.0, bytes).is_err()) {
            return Err(crowded().into());
        }
        self.all.reserve(&mut reserved.1, bytes)
    }
}

fn crowded() -> Error {
    Error::new(Reason::Overloaded, "too many large replicas are syncing: try again later")
}
