//! Tells an object that is absent from one that a target denies by mistake.

use crate::error::BackupError;
use crate::limits::DENIED_READS_MAX;
use crate::repository::Repository;
use crate::target::{Between, TargetError};
use bytes::Bytes;

impl Repository {
    /// The object at `place`. It is absent only if a read and a listing agree on that.
    ///
    /// # Errors
    /// As the target says; `Unavailable` if the two keep disagreeing.
    pub(crate) async fn get_if_there(
        &self,
        place: &str,
        bytes_max: u64,
    ) -> Result<Option<Bytes>, BackupError> {
        for _ in 0..DENIED_READS_MAX {
            match self.target().get(place, bytes_max).await {
                Err(TargetError::NotFound(_)) if self.is_listed(place).await? => {}
                Err(TargetError::NotFound(_)) => return Ok(None),
                read => return Ok(Some(read?)),
            }
        }
        let hint =
            format!("the target lists {place}, but does not find it: check the target and its proxies");
        Err(TargetError::Unavailable(hint).into())
    }

    pub(crate) async fn is_listed(&self, place: &str) -> Result<bool, TargetError> {
        let folder = &place[..place.rfind('/').map_or(0, |slash| slash + 1)];
        let mut after = place.to_owned();
        after.pop();
        let around = Between { after: Some(after), before: Some(format!("{place}0")) };
        match self.target().list_between(folder, &around).await {
            // A directory that does not exist yet.
            Err(TargetError::NotFound(_)) => Ok(false),
            listed => Ok(listed?.iter().any(|listed| listed.name == place)),
        }
    }
}
