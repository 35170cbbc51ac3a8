//! Large objects: in parts, some at once, whole or not at all.

use super::{S3, on_disk};
use crate::Pace;
use crate::hex::to_hex;
use crate::limits::{S3_PART_BYTES, S3_PARTS_MAX, S3_TRANSFERS_MAX};
use crate::moved::{Moved, Once};
use crate::target::{Content, TargetError};
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use ring::digest;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use tokio::task::{JoinSet, spawn_blocking};
use tracing::warn;

/// As errors say what failed.
const UPLOAD: &str = "read a file to upload";

/// The header `Content-MD5` of an object or a part. Buckets with Object Lock refuse uploads without a
/// checksum, and this is the only one that all servers know.
pub(super) async fn content_md5(bytes: Bytes) -> Result<String, TargetError> {
    on_disk(spawn_blocking(move || Ok(STANDARD.encode(Md5::digest(&bytes)))).await, UPLOAD)
}

/// A local file on its way, read from its beginning to its end.
pub(super) struct Source {
    file: File,
    part_bytes: u64,
    digest: digest::Context,
    /// Bytes read so far.
    bytes: u64,
}

impl Source {
    /// Opens a local file.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(super) async fn open(path: &Path) -> Result<(Self, u64), TargetError> {
        let path = path.to_owned();
        let opened = spawn_blocking(move || {
            let file = File::open(&path)?;
            let bytes = file.metadata()?.len();
            Ok((file, bytes))
        });
        let (file, bytes) = on_disk(opened.await, UPLOAD)?;
        let part_bytes = S3_PART_BYTES.max(bytes.div_ceil(S3_PARTS_MAX));
        Ok((Self { file, part_bytes, digest: digest::Context::new(&digest::SHA256), bytes: 0 }, bytes))
    }

    /// The next part; empty at the end.
    pub(super) async fn next(mut self) -> Result<(Self, Bytes), TargetError> {
        let read = spawn_blocking(move || {
            let mut bytes = Vec::new();
            (&mut self.file).take(self.part_bytes).read_to_end(&mut bytes)?;
            self.digest.update(&bytes);
            self.bytes += bytes.len() as u64;
            Ok((self, Bytes::from(bytes)))
        });
        on_disk(read.await, UPLOAD)
    }

    /// What was read.
    pub(super) fn content(self) -> Content {
        Content { bytes: self.bytes, sha256: to_hex(self.digest.finish().as_ref()) }
    }
}

/// An upload that is aborted unless it is completed.
struct Upload {
    object: Object,
    is_ended: bool,
}

/// An object that is on its way up.
#[derive(Clone)]
struct Object {
    s3: S3,
    name: String,
    upload: String,
}

impl S3 {
    /// Puts a file in parts.
    pub(super) async fn put_parts(
        &self,
        name: &str,
        source: Source,
        pace: &dyn Pace,
    ) -> Result<Content, TargetError> {
        let begin = self.client.create_multipart_upload().bucket(&self.bucket).key(self.key(name));
        let begun = self.send("begin to upload", name, || begin.clone().send()).await?;
        let object =
            Object { s3: self.clone(), name: name.to_owned(), upload: begun.upload_id.unwrap_or_default() };
        let upload = Upload { object, is_ended: false };
        match upload.object.send(source, pace).await {
            Ok(content) => {
                upload.forget();
                Ok(content)
            }
            Err(error) => {
                upload.abort().await;
                Err(error)
            }
        }
    }
}

impl Object {
    /// Sends everything: read one after the other, sent some at once.
    async fn send(&self, mut source: Source, pace: &dyn Pace) -> Result<Content, TargetError> {
        let mut sending = JoinSet::new();
        let mut sent = Vec::new();
        for number in 1.. {
            let (rest, bytes) = source.next().await?;
            source = rest;
            if bytes.is_empty() {
                break;
            }
            pace.wait(bytes.len()).await;
            if sending.len() >= S3_TRANSFERS_MAX {
                sent.extend(self.sent(&mut sending).await?);
            }
            let (object, counted) = (self.clone(), pace.moved().once());
            sending.spawn(async move { object.send_part(number, bytes, counted).await });
        }
        while let Some(part) = self.sent(&mut sending).await? {
            sent.push(part);
        }
        sent.sort_unstable_by_key(CompletedPart::part_number);
        let content = source.content();
        self.complete(sent, content.bytes).await?;
        Ok(content)
    }

    /// Waits for one of those that are on their way.
    async fn sent(
        &self,
        sending: &mut JoinSet<Result<CompletedPart, TargetError>>,
    ) -> Result<Option<CompletedPart>, TargetError> {
        let lost =
            |error| TargetError::Unavailable(format!("cannot upload {}: {error}", self.s3.shown(&self.name)));
        sending.join_next().await.transpose().map_err(lost)?.transpose()
    }

    async fn send_part(
        &self,
        number: i32,
        bytes: Bytes,
        counted: Once,
    ) -> Result<CompletedPart, TargetError> {
        let (Self { s3, name, upload }, md5) = (self, content_md5(bytes.clone()).await?);
        let put = || {
            let request = s3.client.upload_part().bucket(&s3.bucket).key(s3.key(name)).upload_id(upload);
            let request = request.part_number(number).content_md5(&md5).body(ByteStream::from(bytes.clone()));
            let counted = counted.clone();
            request.customize().mutate_request(move |request| request.add_extension(counted.clone())).send()
        };
        let sent = s3.send("put", name, put).await.map_err(|error| match error {
            TargetError::NotFound(_) => self.is_gone(),
            other => other,
        })?;
        let tag = sent.e_tag().map(str::to_owned);
        Ok(CompletedPart::builder().part_number(number).set_e_tag(tag).build())
    }

    async fn complete(&self, parts: Vec<CompletedPart>, bytes: u64) -> Result<(), TargetError> {
        let Self { s3, name, upload } = self;
        let request = s3.client.complete_multipart_upload().bucket(&s3.bucket).key(s3.key(name));
        let parts = CompletedMultipartUpload::builder().set_parts(Some(parts)).build();
        let request = request.upload_id(upload).multipart_upload(parts);
        match s3.send("put", name, || request.clone().send()).await {
            // The answer of an attempt that did its work may have been lost.
            Err(TargetError::NotFound(_)) => {
                let found = s3.read(name, Some((0, 1)), 1, Moved::default().once()).await;
                if found.is_ok_and(|found| found.all == bytes) { Ok(()) } else { Err(self.is_gone()) }
            }
            completed => completed.map(drop),
        }
    }

    fn is_gone(&self) -> TargetError {
        let place = self.s3.shown(&self.name);
        TargetError::Unavailable(format!("cannot upload {place}: its upload was aborted; try again"))
    }

    async fn abort(self) {
        if self.s3.abort(&self.name, &self.upload).await.is_err() {
            warn!(name = self.name, "cannot abort a failed upload: remove it with `ebla backup prune`");
        }
    }
}

impl Upload {
    fn forget(mut self) {
        self.is_ended = true;
    }

    async fn abort(mut self) {
        self.is_ended = true;
        self.object.clone().abort().await;
    }
}

impl Drop for Upload {
    /// Aborts the upload if its caller has given up.
    fn drop(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if !self.is_ended {
            runtime.spawn(self.object.clone().abort());
        }
    }
}
