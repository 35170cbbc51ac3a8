//! The documents that change: the heads of timelines, and the keys of tables.
//!
//! Most targets replace the object. A write-once bucket refuses that, so each change becomes a new object in the folder
//! `NAME.d/`. Their numbers count down, so that the newest revision is the first name of a listing.

use crate::error::BackupError;
use crate::repository::Repository;
use crate::target::{Between, TargetError};
use bytes::Bytes;

/// The number of the first revision. All numbers have as many digits.
const FIRST: u64 = 9_999_999_999;

fn folder(place: &str) -> String {
    format!("{place}.d/")
}

impl Repository {
    /// Creates or changes a document.
    pub(crate) async fn put_revision(&self, place: &str, bytes: Bytes) -> Result<(), BackupError> {
        let (target, folder) = (self.target(), folder(place));
        let newest = self.newest_revision(place).await?;
        let number = match newest.strip_prefix(&folder) {
            None => match target.put(place, bytes.clone()).await {
                Err(TargetError::Refused(_)) if self.is_listed(place).await? => FIRST,
                put => return Ok(put?),
            },
            Some(_) if target.get(&newest, bytes.len() as u64).await.is_ok_and(|stored| stored == bytes) => {
                return Ok(());
            }
            Some(number) => {
                let next = number.parse::<u64>().ok().and_then(|number| number.checked_sub(1));
                next.ok_or_else(|| BackupError::damaged(&newest, "was not written by Ebla"))?
            }
        };
        Ok(target.put(&format!("{folder}{number:010}"), bytes).await?)
    }

    /// The name of the object that has the present state of a document.
    pub(crate) async fn newest_revision(&self, place: &str) -> Result<String, BackupError> {
        let folder = folder(place);
        // Other tools add markers of folders and hidden files, whose names sort before all numbers.
        let numbers = Between { after: Some(format!("{folder}0")), before: Some(format!("{folder}:")) };
        match self.target().list_first(&folder, &numbers).await {
            // A directory that is not mounted has no revisions.
            Ok(None) | Err(TargetError::NotFound(_)) => Ok(place.to_owned()),
            Ok(Some(newest)) => Ok(newest),
            Err(error) => Err(error.into()),
        }
    }

    /// The names of all objects of a document, newest first.
    pub(crate) async fn revisions(&self, place: &str) -> Result<Vec<String>, BackupError> {
        let listed = self.target().list(&folder(place)).await?;
        Ok(listed.into_iter().map(|listed| listed.name).chain([place.to_owned()]).collect())
    }
}
