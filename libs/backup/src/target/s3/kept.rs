//! The buckets that this process has open. Jobs and rounds share their connections and credentials.

use super::S3;
use crate::limits::{BUCKET_KEPT_FOR, BUCKETS_KEPT_MAX};
use crate::location::Bucket;
use crate::target::TargetError;
use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tokio::sync::Mutex;

/// Oldest first, each with the time of its opening.
static KEPT: Mutex<VecDeque<(Bucket, S3, Instant)>> = Mutex::const_new(VecDeque::new());

impl S3 {
    /// Opens a bucket, unless it is open. After a refusal it reads the profile and the certificates again,
    /// because the operator may have corrected them.
    pub(in crate::target) async fn open(bucket: &Bucket) -> Result<Self, TargetError> {
        // Opening reads only local files, so no bucket waits for the server of another.
        let mut kept = KEPT.lock().await;
        kept.retain(|(_, open, since)| {
            since.elapsed() < BUCKET_KEPT_FOR && !open.was_refused.load(Ordering::Relaxed)
        });
        if let Some((_, open, _)) = kept.iter().find(|(known, ..)| known == bucket) {
            return Ok(open.clone());
        }
        let open = Self::connect(bucket).await?;
        if kept.len() >= BUCKETS_KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back((bucket.clone(), open.clone(), Instant::now()));
        Ok(open)
    }
}
