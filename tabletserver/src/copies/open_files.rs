//! Closing the files of a server that has ended, in a process that goes on.
//!
//! Tasks of requests share the stores, and end a moment after the server. Whoever drops the last reference closes
//! a store. [`OpenFiles::close`] keeps one reference until it is the last, so it knows when that has happened.

use crate::copies::recovery::Opened;
use crate::limits::{CLOSE_LOOK_EVERY, STOP_TIMEOUT};
use crate::request::Node;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// References to everything that keeps files of a server open. Each part may refer to those behind it.
#[derive(Clone)]
pub struct OpenFiles(Vec<Arc<dyn Send + Sync>>);

impl OpenFiles {
    pub(crate) fn of(node: &Arc<Node>, opened: &Opened) -> Self {
        let Opened { store, oplog, registry, dir, .. } = opened;
        Self(vec![node.clone(), store.clone(), oplog.clone(), registry.clone(), dir.clone()])
    }

    /// Waits until the tasks of the ended server have let go of its files, and closes them. The lock of the data
    /// directory is the last. False if that takes too long: a client may still be connected.
    pub async fn close(self) -> bool {
        let until = Instant::now() + STOP_TIMEOUT;
        for part in self.0 {
            while Arc::strong_count(&part) > 1 {
                if Instant::now() > until {
                    return false;
                }
                sleep(CLOSE_LOOK_EVERY).await;
            }
            // A store waits for its own threads. A runtime that ends drops the part, too.
            let _ = tokio::task::spawn_blocking(move || drop(part)).await;
        }
        true
    }
}
