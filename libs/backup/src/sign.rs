//! Signs of life: the file `sign.json` at a target says that a backup is being made.
//!
//! The master writes the sign before any other file of a backup and renews it. So `ebla backup prune`
//! finds garbage without a cluster: a backup without a manifest is abandoned when it has no sign, or one
//! that has not been renewed for [`limits::SIGN_DEAD_AFTER`](crate::limits::SIGN_DEAD_AFTER). The master
//! removes the sign when the manifest is written. A sign without a job says that the backup is being deleted.

use crate::document;
use crate::error::BackupError;
use crate::limits::PART_BYTES_MAX;
use crate::manifest::{MANIFEST_FORMAT, Manifest};
use crate::names;
use crate::repository::Repository;
use serde::{Deserialize, Serialize};

const SIGN: &str = "sign";

/// Who makes a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sign {
    format: u32,
    /// The cluster, in hexadecimal.
    pub cluster_id: String,
    /// The job there; 0 for a deletion.
    pub job: u64,
    /// Who asked for it.
    pub by: String,
    /// Since when, milliseconds since 1970.
    pub started_ms: u64,
    /// The timeline of a backup that is being deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timeline: Option<String>,
}

impl Sign {
    /// The sign of a job.
    #[must_use]
    pub fn new(cluster_id: String, job: u64, by: String, started_ms: u64) -> Self {
        Self { format: MANIFEST_FORMAT, cluster_id, job, by, started_ms, timeline: None }
    }

    pub(crate) fn of_deletion(Manifest { cluster_id, created, timeline, .. }: &Manifest) -> Self {
        let timeline = timeline.as_ref().map(|of| of.id.clone());
        Self { timeline, ..Self::new(cluster_id.clone(), 0, created.by.clone(), created.started_ms) }
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.job == 0
    }
}

impl Repository {
    /// Says that a backup is being made. When it was said last, the target knows.
    ///
    /// # Errors
    /// As the target says.
    pub async fn put_sign(&self, backup: &str, sign: &Sign) -> Result<(), BackupError> {
        let place = names::sign(backup)?;
        Ok(self.target().put(&place, document::write(SIGN, sign).into()).await?)
    }

    /// Who makes or deletes a backup; none if there is no sign, or a damaged one.
    pub(crate) async fn sign(&self, backup: &str) -> Result<Option<Sign>, BackupError> {
        let place = names::sign(backup)?;
        let bytes = self.get_if_there(&place, PART_BYTES_MAX).await?;
        Ok(bytes.and_then(|bytes| document::read(SIGN, &place, &bytes).ok()))
    }
}
