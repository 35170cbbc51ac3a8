//! Directories of this process whose databases have ended, and whose files are still being closed.
//!
//! A `drop` cannot wait for that. So the next `open` of the directory waits, where it would otherwise be refused.

use crate::limits::{CLOSING_TIMEOUT, POLL_INTERVAL};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::time::{Instant, sleep};

static CLOSING: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Marks a directory for as long as it lives.
pub struct Closing(PathBuf);

impl Closing {
    pub fn begin(dir: &Path) -> Self {
        closing().push(dir.to_owned());
        Self(dir.to_owned())
    }

    /// Waits until a directory is not marked, or for too long.
    pub async fn wait(dir: &Path) {
        let until = Instant::now() + CLOSING_TIMEOUT;
        while closing().iter().any(|other| other == dir) && Instant::now() < until {
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        let mut closing = closing();
        if let Some(index) = closing.iter().position(|dir| *dir == self.0) {
            closing.swap_remove(index);
        }
    }
}

fn closing() -> MutexGuard<'static, Vec<PathBuf>> {
    CLOSING.lock().unwrap_or_else(PoisonError::into_inner)
}
