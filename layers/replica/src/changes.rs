//! Notifications of local commits, for programs that show rows.

use crate::limits::POLL_INTERVAL;
use crate::sync::blocking;
use crate::{Replica, Result};
use std::sync::Arc;
use tokio::sync::broadcast;
use tokio::time::timeout;

/// Rows, conflicts or the status have changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub(crate) keys: Option<Arc<[Vec<u8>]>>,
}

impl Change {
    /// The keys whose values may differ. None means any key: there were too many, the reader was too slow, or
    /// another process wrote.
    #[must_use]
    pub fn keys(&self) -> Option<&[Vec<u8>]> {
        self.keys.as_deref()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Commit {
    pub(crate) version: u64,
    pub(crate) change: Change,
}

/// The changes of a replica, from [`Replica::changes`].
#[derive(Debug)]
pub struct Changes {
    replica: Replica,
    commits: broadcast::Receiver<Commit>,
    seen: u64,
}

impl Replica {
    /// Follows writes and syncs from now on, also those of other processes.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn changes(&self) -> Result<Changes> {
        let store = self.store();
        Ok(Changes { replica: self.clone(), commits: store.commits.subscribe(), seen: store.head()?.version })
    }
}

impl Changes {
    /// Waits for the next change. It is safe to cancel.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub async fn next(&mut self) -> Result<Change> {
        loop {
            let (version, change) = match timeout(POLL_INTERVAL, self.commits.recv()).await {
                Ok(Ok(Commit { version, change })) => (version, Some(change)),
                Ok(Err(_)) | Err(_) => {
                    let replica = self.replica.clone();
                    let head = blocking(move || replica.store().head()).await?;
                    if !self.commits.is_empty() {
                        continue;
                    }
                    (head.version, None)
                }
            };
            if version > self.seen {
                let is_next = std::mem::replace(&mut self.seen, version) == version - 1;
                return Ok(change.filter(|_| is_next).unwrap_or(Change { keys: None }));
            }
        }
    }
}
