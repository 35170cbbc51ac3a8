//! Holds: an object `holds/BACKUP.TIMELINE.READER` says that a cluster is restoring a backup.
//!
//! Its reader renews it as a sign of life. A listing gives all that a deletion must know.

use crate::error::BackupError;
use crate::names::{self, HOLDS};
use crate::repository::Repository;
use crate::target::Listed;
use bytes::Bytes;
use ebla_proto::clock::whole_ms;
use std::time::Duration;

const NO_TIMELINE: &str = "none";

/// A running restore. It keeps its backup, and the rounds that follow it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hold {
    /// The backup with which it begins.
    pub backup: String,
    /// The timeline whose rounds it applies.
    pub timeline: Option<String>,
    /// Its cluster and job, as `CLUSTER-JOB`.
    pub reader: String,
}

impl Hold {
    fn place(&self) -> Result<String, BackupError> {
        let words = [self.backup.as_str(), self.timeline.as_deref().unwrap_or(NO_TIMELINE), &self.reader];
        words.into_iter().try_for_each(names::check_id)?;
        Ok(HOLDS.to_owned() + &words.join("."))
    }

    fn at(place: &str) -> Option<Self> {
        let words: Vec<_> = place.strip_prefix(HOLDS)?.split('.').collect();
        let [backup, timeline, reader] = words[..] else { return None };
        let timeline = (timeline != NO_TIMELINE).then(|| timeline.to_owned());
        names::is_generated(backup).then(|| Self {
            backup: backup.to_owned(),
            timeline,
            reader: reader.to_owned(),
        })
    }
}

impl Repository {
    /// Takes or renews a hold.
    ///
    /// # Errors
    /// As the target says.
    pub async fn put_hold(&self, hold: &Hold) -> Result<(), BackupError> {
        Ok(self.target().put(&hold.place()?, Bytes::from_static(b"\n")).await?)
    }

    /// Releases a hold.
    ///
    /// # Errors
    /// As the target says.
    pub async fn release_hold(&self, hold: &Hold) -> Result<(), BackupError> {
        Ok(self.target().delete(&[hold.place()?]).await?)
    }

    /// The holds that were renewed `within` this time, and the objects of the others.
    pub(super) async fn holds(&self, within: Duration) -> Result<(Vec<Hold>, Vec<Listed>), BackupError> {
        let mut listed = self.target().list(HOLDS).await?;
        listed.retain(|listed| Hold::at(&listed.name).is_some());
        let now_ms = if listed.is_empty() { 0 } else { self.target().now_ms().await? };
        let is_alive =
            |it: &Listed| it.modified_ms == 0 || now_ms.saturating_sub(it.modified_ms) < whole_ms(within);
        let (alive, lapsed): (Vec<_>, _) = listed.into_iter().partition(is_alive);
        Ok((alive.iter().filter_map(|listed| Hold::at(&listed.name)).collect(), lapsed))
    }
}
