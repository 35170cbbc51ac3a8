//! The connection limit of a process. Each accepted connection holds a slot, so that stores and logs always have file
//! descriptors left.
//!
//! All ports share the slots, but stop at different levels:
//!
//! | Up to | Admits | So that |
//! |---|---|---|
//! | 8/10 | clients of gateways | a full gateway can still connect to the servers in its own process |
//! | 9/10 | clients of masters and tablet servers | a full server still takes the connections of its peers |
//! | all | other servers | |
//!
//! Only its calls tell whether a connection comes from a server. So in the last tenth a connection is accepted, but not
//! yet *admitted*. The guard refuses its calls as a client, which keeps it in the lobby, where newer ones evict it.

use crate::limits::{CONNECTIONS_MAX, OTHER_FILES_MIN};
use rustix::process::{Resource, getrlimit};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

/// How many connections may be open. Clones share the limit.
#[derive(Clone, Debug)]
pub struct ConnectionLimit(Arc<Mutex<Counts>>);

/// `admitted <= open <= max`.
#[derive(Debug)]
struct Counts {
    admitted: usize,
    open: usize,
    max: usize,
}

/// The place of one open connection.
#[derive(Debug)]
pub struct Slot {
    limit: ConnectionLimit,
    /// Changes only under the lock of the limit.
    is_admitted: AtomicBool,
}

impl ConnectionLimit {
    /// A limit that is independent of that of the process.
    #[must_use]
    pub fn new(connections_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Counts { admitted: 0, open: 0, max: connections_max })))
    }

    /// The limit that all ports of this process share. The first call derives it from the limit of open files.
    #[must_use]
    pub fn of_process() -> Self {
        static LIMIT: LazyLock<ConnectionLimit> = LazyLock::new(|| {
            let files = getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok());
            ConnectionLimit::new(files.map_or(CONNECTIONS_MAX, connections_within))
        });
        LIMIT.clone()
    }

    /// A slot for a client of a gateway; none at their level.
    #[must_use]
    pub fn take_for_gateway(&self) -> Option<Slot> {
        let slot = self.take_below(|max| max - max / 5)?;
        slot.admit_client().then_some(slot)
    }

    /// A slot at the port of a master or tablet server; none if all are taken. It may not be admitted.
    pub(crate) fn take_for_server(&self) -> Option<Slot> {
        let slot = self.take_below(|max| max)?;
        slot.admit_client();
        Some(slot)
    }

    fn take_below(&self, level: fn(usize) -> usize) -> Option<Slot> {
        let mut counts = self.counts();
        if counts.open >= level(counts.max) {
            return None;
        }
        counts.open += 1;
        Some(Slot { limit: self.clone(), is_admitted: AtomicBool::new(false) })
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    pub(crate) fn is_admitted(&self) -> bool {
        self.is_admitted.load(Ordering::Relaxed)
    }

    /// Admits the connection if there is room for a client, and returns whether it is admitted.
    pub(crate) fn admit_client(&self) -> bool {
        self.admit_below(|max| max - max / 10)
    }

    /// Admits the connection of another server.
    pub(crate) fn admit_server(&self) {
        self.admit_below(|max| max);
    }

    fn admit_below(&self, level: fn(usize) -> usize) -> bool {
        let mut counts = self.limit.counts();
        if !self.is_admitted() && counts.admitted < level(counts.max) {
            counts.admitted += 1;
            self.is_admitted.store(true, Ordering::Relaxed);
        }
        self.is_admitted()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = self.limit.counts();
        counts.open -= 1;
        counts.admitted -= usize::from(self.is_admitted());
    }
}

/// The connections of a process that may open so many files. The stores of a tablet server take a quarter of the files,
/// which leaves a tenth for the log, backups and outgoing connections.
fn connections_within(files: usize) -> usize {
    (files / 8 * 5).min(files.saturating_sub(OTHER_FILES_MIN)).max(files / 4).min(CONNECTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter::from_fn;

    #[test]
    fn gateways_leave_room_for_clients_and_clients_for_servers() {
        let limit = ConnectionLimit::new(20);
        let mut of_gateways: Vec<_> = from_fn(|| limit.take_for_gateway()).collect();
        assert_eq!(of_gateways.len(), 16);
        let others: Vec<_> = from_fn(|| limit.take_for_server()).collect();
        assert_eq!(others.iter().map(Slot::is_admitted).collect::<Vec<_>>(), [true, true, false, false]);
        assert!(!others[2].admit_client());
        of_gateways.pop();
        assert!(others[2].admit_client() && !others[3].admit_client(), "one client has left");
        others[3].admit_server();
        assert!(others[3].is_admitted());
        drop((of_gateways, others));
        let counts = limit.counts();
        assert_eq!((counts.admitted, counts.open), (0, 0));
    }

    #[test]
    fn connections_leave_files_for_the_stores() {
        assert_eq!([256, 1_024, 65_536, 1 << 20].map(connections_within), [64, 512, 40_960, CONNECTIONS_MAX]);
    }
}
