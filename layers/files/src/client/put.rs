//! The calls that change files.

use super::{Bucket, Writer, dated};
use crate::file::{Attributes, Condition, File, Hash, Labels, check_path, check_size};
use crate::limits::CHUNK_BYTES;
use crate::request::Request;
use crate::{Result, bad_request};
use bytes::BytesMut;
use ebla_client::{Hlc, Reason};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// How to store a file.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PutOptions {
    /// They replace those of the present file.
    pub attributes: Attributes,
    /// The expected size. A stream of another size commits nothing.
    pub size: Option<u64>,
    /// The expected hash. With it, an interrupted upload resumes, and a file that is stored already is not sent.
    pub sha256: Option<Hash>,
    /// What the present file must be at the commit.
    pub condition: Condition,
}

/// The outcome of a put.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Stored {
    /// The file as it is now.
    pub file: File,
    /// Whether it had these bytes before.
    pub unchanged: bool,
    /// The bytes that this put has sent.
    pub sent_bytes: u64,
}

impl Bucket {
    /// Stores all bytes of `reader` as one file. Readers see the old file until it is complete.
    ///
    /// # Errors
    /// `CONDITION_FAILED`, `HASH_MISMATCH`, `UPLOAD_ENDED`, those of a write, and `BAD_REQUEST` if `reader` fails.
    pub async fn put_file(
        &self,
        path: &str,
        reader: impl AsyncRead + Unpin + Send,
        options: PutOptions,
    ) -> Result<Stored> {
        let body =
            futures::stream::try_unfold((reader, BytesMut::new()), |(mut reader, mut buffer)| async move {
                buffer.reserve(if buffer.capacity() == 0 { CHUNK_BYTES } else { 0 });
                let failed = |error| {
                    bad_request(format!("cannot read the file ({error}); nothing was stored: try again"))
                };
                let read = reader.read_buf(&mut buffer).await.map_err(failed)?;
                Ok((read > 0).then(|| (buffer.split().freeze(), (reader, buffer))))
            });
        let mut writer = self.writer(path, options).await?;
        writer.copy(body, 0, |_| ()).await?;
        writer.commit(Labels::new()).await
    }

    /// Begins or resumes a put. The caller may seek to [`Writer::offset`], and may show progress.
    ///
    /// # Errors
    /// `BAD_REQUEST` past a limit, `CONDITION_FAILED`, and those of a write.
    pub async fn writer(&self, path: &str, options: PutOptions) -> Result<Writer> {
        check_path(path)?;
        check_size(options.size.unwrap_or(0))?;
        options.attributes.check()?;
        let same = match self.same_file(path, &options).await {
            // The caller may only write, or the file has changed meanwhile. The put checks the condition again.
            Err(error)
                if matches!(
                    error.reason(),
                    Reason::PermissionDenied | Reason::ConditionFailed | Reason::FileNotFound
                ) =>
            {
                None
            }
            same => same?,
        };
        Writer::of_file(self.clone(), path, options, same).await
    }

    /// The present file with the new attributes, if it has the expected hash.
    async fn same_file(&self, path: &str, options: &PutOptions) -> Result<Option<File>> {
        // A put with a token must leave its receipt.
        let Some(sha256) = options.sha256.filter(|_| self.token.is_none()) else { return Ok(None) };
        let is_same =
            |file: &File| file.sha256 == sha256 && options.size.is_none_or(|size| size == file.size);
        let Some(file) = self.describe_file(path, None).await?.filter(is_same) else { return Ok(None) };
        options.condition.check(path, Some(sha256))?;
        let mut gateway = file.attributes.gateway.clone();
        gateway.extend(options.attributes.gateway.clone());
        let attributes = Attributes { gateway, ..options.attributes.clone() };
        if attributes == file.attributes && self.ack.is_none() {
            return Ok(Some(file));
        }
        self.set_attributes(path, attributes, Condition::Sha256(sha256)).await.map(Some)
    }

    /// Replaces the attributes of a file, and keeps its bytes.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`, `CONDITION_FAILED`, and those of a write.
    pub async fn set_attributes(
        &self,
        path: &str,
        attributes: Attributes,
        condition: Condition,
    ) -> Result<File> {
        self.call(path, Request::SetAttributes(attributes, condition), &[]).await.map(dated)
    }

    /// Deletes a file. Gives the timestamp of the delete; none if there was no such file.
    ///
    /// # Errors
    /// `CONDITION_FAILED`, and those of a write.
    pub async fn delete_file(&self, path: &str, condition: Condition) -> Result<Option<Hlc>> {
        self.call(path, Request::Delete(condition), &[])
            .await
            .map(|(existed, ts): (bool, _)| existed.then_some(ts))
    }
}
