//! What transactions exchange with the cores beside calls: notices, and surveys of prepares and locks.

use super::limits::NOTICES_WAITING_MAX;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::tablet::Tablet;
use ebla_kernel::transaction::Notice;
use std::sync::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// Looks at the tablets of a sequencer that it leads, and that have prepares, commit records or locks.
pub type Survey = Box<dyn FnOnce(&[(&TabletHandle, &Tablet)]) + Send>;

/// Whether a survey gets this copy.
pub(super) fn is_surveyed(tablet: &Tablet) -> bool {
    let records = tablet.records().prepares().len() + tablet.records().commits().len();
    tablet.locks().is_some_and(|locks| !locks.is_empty() || records > 0)
}

/// The notices of a server on their way to the leaders of their keys. It works without a session to the masters.
#[derive(Default)]
pub struct Outbox {
    waiting: Mutex<Vec<Notice>>,
    bell: Notify,
}

impl Outbox {
    /// Adds a notice, unless too many wait.
    pub fn post(&self, notice: Notice) {
        let mut waiting = self.waiting();
        if waiting.len() < NOTICES_WAITING_MAX {
            waiting.push(notice);
        }
        if waiting.len() == 1 {
            drop(waiting);
            self.bell.notify_one();
        }
    }

    /// Waits for notices, and takes them all.
    pub async fn take(&self) -> Vec<Notice> {
        self.bell.notified().await;
        std::mem::take(&mut self.waiting())
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<Notice>> {
        self.waiting.lock().expect("no holder of this lock panics")
    }
}
