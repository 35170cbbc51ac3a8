//! Keeps a target open between rounds. They come every second, and a bucket's client takes long to set up.

use crate::key::keys_of_environment;
use crate::{BackupError, Location, Repository};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// Changed settings of a bucket take effect after this time.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// The target that was opened last, with its URL and the time.
#[derive(Default)]
pub struct LastTarget(Mutex<Option<(String, Repository, Instant)>>);

impl LastTarget {
    /// Opens a target, unless it was opened recently. The backup keys are read each time.
    ///
    /// # Errors
    /// As [`Location::parse`] and [`Repository::open`].
    pub async fn open(&self, url: &str) -> Result<Repository, BackupError> {
        let mut last = self.0.lock().await;
        if let Some((_, repository, _)) =
            last.as_ref().filter(|(known, _, at)| known == url && at.elapsed() < KEPT_FOR)
        {
            return Ok(Repository::new(Arc::clone(repository.target()), keys_of_environment()?));
        }
        let repository = Repository::open(&Location::parse(url)?).await?;
        *last = Some((url.to_owned(), repository.clone(), Instant::now()));
        Ok(repository)
    }
}
