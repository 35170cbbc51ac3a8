//! Keeps a target open between rounds. They come every second, and a bucket's client takes long to set up.

use crate::{BackupError, Location, Repository};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// A changed key file takes effect after this time.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// The target that was opened last, with its URL and the time.
#[derive(Default)]
pub struct LastTarget(Mutex<Option<(String, Repository, Instant)>>);

impl LastTarget {
    /// Opens a target, unless it was opened recently.
    ///
    /// # Errors
    /// As [`Location::parse`] and [`Repository::open`].
    pub async fn open(&self, url: &str) -> Result<Repository, BackupError> {
        let mut last = self.0.lock().await;
        if let Some((_, repository, _)) =
            last.as_ref().filter(|(known, _, at)| known == url && at.elapsed() < KEPT_FOR)
        {
            return Ok(repository.clone());
        }
        let repository = Repository::open(&Location::parse(url)?).await?;
        *last = Some((url.to_owned(), repository.clone(), Instant::now()));
        Ok(repository)
    }
}
