//! Repeats a request while its bucket is unavailable, for as long as the URL's `timeout` says.
//!
//! The library's own retries are off. They end after a number of attempts, however much or little time those took.

use super::failure::Failure;
use crate::limits::{S3_BACKOFF_MAX_PART, S3_BACKOFF_PART, S3_PATIENCE, S3_TRIES};
use crate::location::Bucket;
use crate::target::TargetError;
use std::time::{Duration, Instant};
use tracing::debug;

/// How long a bucket may be silent or away.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience(pub Duration);

impl Patience {
    /// As the URL of a bucket says.
    pub fn of(bucket: &Bucket) -> Self {
        Self(bucket.timeout.unwrap_or(S3_PATIENCE))
    }

    /// The last attempt begins when the patience has elapsed since the first failure.
    pub async fn retry<T, F>(self, attempt: impl Fn() -> F) -> Result<T, TargetError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let (mut tries, mut first_failure) = (0, None);
        loop {
            let (why, is_timeout) = match attempt().await {
                Ok(value) => return Ok(value),
                Err(Failure { error: TargetError::Unavailable(why), is_timeout }) => (why, is_timeout),
                Err(Failure { error, .. }) => return Err(error),
            };
            tries += 1;
            let left = self.0.saturating_sub(first_failure.get_or_insert_with(Instant::now).elapsed());
            // Over a slow line, a few transfers that break off can use up all the time.
            if left.is_zero() && (is_timeout || tries >= S3_TRIES) {
                return Err(TargetError::Unavailable(why));
            }
            debug!(why, tries, "a request to a bucket has failed");
            tokio::time::sleep(self.pause(tries).min(left)).await;
        }
    }

    /// A random time below a bound that doubles with every try.
    fn pause(self, tries: u32) -> Duration {
        let bound = (self.0 / S3_BACKOFF_PART).saturating_mul(1_u32 << tries.min(16));
        bound.min(self.0 / S3_BACKOFF_MAX_PART).mul_f64(rand::random::<f64>())
    }
}
