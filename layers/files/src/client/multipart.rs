//! Uploads whose parts arrive independently. Calls about an upload that is not open fail with `UPLOAD_ENDED`.

use super::{Bucket, Writer, dated};
use crate::file::{Attributes, Condition, File, Hash, Labels, Part, Upload, UploadId, check_size};
use crate::limits::{FILE_PARTS_MAX, HASHED_CHUNKS};
use crate::record::CHUNK;
use crate::request::{Commit, Request};
use crate::{Result, bad_request};

impl Bucket {
    /// Opens a multipart upload.
    ///
    /// # Errors
    /// Those of a write.
    pub async fn begin_upload(&self, path: &str, attributes: Attributes) -> Result<UploadId> {
        let upload = Upload { id: UploadId::new(), is_multipart: true, attributes, ..Upload::default() };
        Ok(self.call(path, Request::Begin(upload, Condition::Always), &[]).await?.0)
    }

    /// Begins a part of the expected `size`. After [`Writer::close_part`] it replaces any part with its number.
    ///
    /// # Errors
    /// `BAD_REQUEST` past a limit, and those of a write.
    pub async fn part_writer(
        &self,
        path: &str,
        upload: UploadId,
        number: u32,
        size: Option<u64>,
    ) -> Result<Writer<Part>> {
        if !(1..=FILE_PARTS_MAX).contains(&number) {
            return Err(bad_request(format!(
                "parts have the numbers 1 to {FILE_PARTS_MAX}: use larger parts"
            )));
        }
        check_size(size.unwrap_or(0))?;
        let (id, _) = self.call(path, Request::OpenPart(upload), &[]).await?;
        Ok(Writer::of_part(self.clone(), (path, upload), Part { id, number, ..Part::default() }, size))
    }

    /// An open upload and its complete parts, by number.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn describe_upload(&self, path: &str, upload: UploadId) -> Result<(Upload, Vec<Part>)> {
        Ok(self.call(path, Request::Parts(upload), &[]).await?.0)
    }

    /// Stores these parts as one file, with further labels and an expected hash. The leader reads them again for the hash.
    ///
    /// # Errors
    /// `CONDITION_FAILED`, `HASH_MISMATCH`, and those of a write.
    pub async fn commit_upload(
        &self,
        (path, upload): (&str, UploadId),
        parts: &[Part],
        (gateway, sha256): (Labels, Option<Hash>),
        condition: Condition,
    ) -> Result<File> {
        let parts = parts.iter().map(|part| (part.id, part.size)).collect();
        // The upload names this write, which may take several steps.
        Self { token: None, ..self.clone() }
            .commit(path, Commit { upload, parts, sha256, gateway, condition })
            .await
    }

    pub(super) async fn commit(&self, path: &str, commit: Commit) -> Result<File> {
        let chunks: u64 = commit.parts.iter().map(|(_, size)| size.div_ceil(CHUNK)).sum();
        for _ in 0..2 * (1 + chunks / HASHED_CHUNKS as u64) {
            if let (Some(file), ts) = self.call(path, Request::Commit(commit.clone()), &[]).await? {
                return Ok(dated((file, ts)));
            }
        }
        Err(bad_request("another call commits other parts of this upload: commit it once"))
    }

    /// Ends an upload of any kind, and deletes its chunks.
    ///
    /// # Errors
    /// Those of a write.
    pub async fn abort_upload(&self, path: &str, upload: UploadId) -> Result<()> {
        self.call::<()>(path, Request::Abort(upload), &[]).await.map(drop)
    }
}
