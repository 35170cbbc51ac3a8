//! Bounds the transfers of a server for each target, so that those which hang at one leave room for the others.
//!
//! The masters order transfers only for running jobs, which bounds the number of targets.

use ebla_proto::error::{ApiError, Reason};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The permits for one kind of transfer.
pub(super) struct Permits {
    per_target: usize,
    by_url: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

impl Permits {
    pub(super) fn new(per_target: usize) -> Self {
        Self { per_target, by_url: Mutex::default() }
    }

    pub(super) fn take(&self, url: &str) -> Result<OwnedSemaphorePermit, ApiError> {
        let mut by_url = self.by_url.lock().unwrap_or_else(PoisonError::into_inner);
        by_url.retain(|_, permits| permits.available_permits() < self.per_target);
        let permits =
            by_url.entry(url.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(self.per_target)));
        Arc::clone(permits).try_acquire_owned().map_err(|_| {
            ApiError::new(
                Reason::Overloaded,
                "this server already runs its maximum of backup transfers: try again",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_target_takes_no_permit_of_another() {
        let permits = Permits::new(1);
        let hanging = permits.take("s3://silent").unwrap();
        assert!(permits.take("s3://silent").is_err() && permits.take("file:///other").is_ok());
        drop(hanging);
        assert!(permits.take("s3://silent").is_ok());
    }
}
