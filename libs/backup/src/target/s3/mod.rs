//! A bucket of S3, or of a server that speaks it, as a target.
//!
//! S3 stores each object whole or not at all. An attempt may take as long as bytes move.
//! Nothing here relies on conditional requests, which some servers ignore.
//!
//! | File | What it holds |
//! |---|---|
//! | `connect.rs`, `kept.rs` | from the environment to a client; the clients that a process keeps |
//! | `http.rs`, `line.rs` | connections, which end when no bytes move |
//! | `proxy.rs`, `route.rs` | which proxy the environment names; connections through it |
//! | `upload.rs` | large files in parts; the checksum of an upload |
//! | `failure.rs`, `retry.rs` | what error answers mean; how long a request is repeated |

mod connect;
mod failure;
mod http;
mod kept;
mod line;
mod proxy;
mod retry;
mod route;
mod upload;

use super::directory::too_long;
use super::{Between, Content, Listed, Target, TargetError, Unfinished};
use crate::Pace;
use crate::hex::to_hex;
use crate::limits::{S3_PART_BYTES, S3_REMOVALS_MAX, S3_TRANSFERS_MAX};
use crate::location::Bucket;
use crate::moved::{Moved, Once, received};
use async_trait::async_trait;
use aws_sdk_s3::Client;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::operation::get_object::GetObjectOutput;
use aws_sdk_s3::primitives::{ByteStream, ByteStreamError, DateTime};
use bytes::{Bytes, BytesMut};
use failure::{Failure, is_unknown_request};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use http::Clock;
use retry::Patience;
use ring::digest;
use std::error::Error;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::task::spawn_blocking;
use tracing::debug;
use upload::{Source, content_md5};

/// A bucket, or what of it has a prefix.
#[derive(Clone)]
pub(super) struct S3 {
    client: Client,
    bucket: String,
    /// Empty, or with a slash at its end.
    prefix: String,
    clock: Clock,
    patience: Patience,
    /// Whether its credentials or certificates may be out of date.
    was_refused: Arc<AtomicBool>,
}

/// Bytes of an object, and how many it has.
struct Piece {
    bytes: Bytes,
    all: u64,
}

impl S3 {
    async fn connect(bucket: &Bucket) -> Result<Self, TargetError> {
        let (patience, clock) = (Patience::of(bucket), Clock::default());
        let client = connect::connect(bucket, patience, clock.clone()).await?;
        let prefix = if bucket.prefix.is_empty() { String::new() } else { format!("{}/", bucket.prefix) };
        Ok(Self { client, bucket: bucket.name.clone(), prefix, clock, patience, was_refused: Arc::default() })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// How messages call it.
    fn shown(&self, name: &str) -> String {
        format!("s3://{}/{}{name}", self.bucket, self.prefix)
    }

    /// Repeats an attempt while the bucket is unavailable.
    async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, TargetError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let done = self.patience.retry(attempt).await;
        self.was_refused.fetch_or(matches!(done, Err(TargetError::Refused(_))), Ordering::Relaxed);
        done
    }

    /// The same for one request. Its error says what it has `tried` with the object `name`.
    async fn send<T, E, F>(&self, tried: &str, name: &str, request: impl Fn() -> F) -> Result<T, TargetError>
    where
        E: ProvideErrorMetadata + Error + 'static,
        F: Future<Output = Result<T, SdkError<E>>>,
    {
        self.retry(|| request().map_err(|error| Failure::of(tried, &self.shown(name), &error))).await
    }

    async fn put_whole(&self, name: &str, bytes: Bytes) -> Result<(), TargetError> {
        let md5 = content_md5(bytes.clone()).await?;
        let put = || {
            let request = self.client.put_object().bucket(&self.bucket).key(self.key(name));
            request.content_md5(&md5).body(ByteStream::from(bytes.clone())).send()
        };
        let put = self.send("put", name, put).await.map(drop);
        // A write-once bucket refuses to replace an object, even after an attempt whose answer was lost.
        let is_stored = matches!(put, Err(TargetError::Refused(_)))
            && self.get(name, bytes.len() as u64).await.is_ok_and(|stored| stored == bytes);
        if is_stored { Ok(()) } else { put }
    }

    /// Reads an object or a part of it.
    async fn read(
        &self,
        name: &str,
        part: Option<(u64, u64)>,
        bytes_max: u64,
        counted: Once,
    ) -> Result<Piece, TargetError> {
        let (place, counted) = (&self.shown(name), &counted);
        let attempt = || async move {
            let request = self.client.get_object().bucket(&self.bucket).key(self.key(name));
            let range = part.map(|(first, end)| format!("bytes={first}-{}", end - 1));
            let got =
                request.set_range(range).send().await.map_err(|error| Failure::of("get", place, &error))?;
            let (all, length) = (all_bytes(&got), got.content_length().and_then(|it| u64::try_from(it).ok()));
            if length.is_none_or(|bytes| bytes > bytes_max) {
                return Err(too_long(place, bytes_max).into());
            }
            let bytes = collect(got.body, counted).await.map_err(|error| Failure::cut_off(place, &error))?;
            Ok(Piece { bytes, all })
        };
        self.retry(attempt).await
    }

    async fn abort(&self, name: &str, upload: &str) -> Result<(), TargetError> {
        let request = self.client.abort_multipart_upload().bucket(&self.bucket).key(self.key(name));
        let request = request.upload_id(upload);
        gone(self.send("abort the upload of", name, || request.clone().send()).await)
    }

    /// Names with a prefix, of one level only or of all.
    async fn pages(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        names: &Between,
        is_enough: impl Fn(&Page) -> bool,
    ) -> Result<Page, TargetError> {
        let request = self.client.list_objects_v2().bucket(&self.bucket).prefix(self.key(prefix));
        let request = request.set_start_after(names.after.as_ref().map(|after| self.key(after)));
        let request = request.set_delimiter(delimiter.map(str::to_owned));
        let (mut all, mut token) = (Page::default(), None);
        loop {
            let list = || request.clone().set_continuation_token(token.clone()).send();
            let page = self.send("list", prefix, list).await.map_err(|error| match error {
                TargetError::NotFound(place) => {
                    TargetError::Refused(format!("cannot list {place}: check that the bucket exists"))
                }
                other => other,
            })?;
            received(1 + page.contents().len());
            let own = |key: &str| key.strip_prefix(&self.prefix).map(str::to_owned);
            for object in page.contents() {
                let Some(name) = object.key().and_then(own) else { continue };
                let bytes = object.size().and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0);
                all.listed.push(Listed { name, bytes, modified_ms: millis(object.last_modified()) });
            }
            let folders = page.common_prefixes().iter().filter_map(|common| own(common.prefix()?));
            all.folders.extend(
                folders.filter_map(|name| Some(name.strip_prefix(prefix)?.trim_end_matches('/').to_owned())),
            );
            if page.is_truncated() != Some(true) || is_enough(&all) {
                break;
            }
            // A part of a listing must never pass for the whole.
            let next = page.next_continuation_token.filter(|next| token.as_ref() != Some(next));
            token = Some(next.ok_or_else(|| {
                let place = self.shown(prefix);
                TargetError::Refused(format!(
                    "the listing of {place} has no next page: use a server that has ListObjectsV2"
                ))
            })?);
        }
        all.listed.retain(|listed| names.has(&listed.name));
        all.listed.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        all.folders.sort_unstable();
        Ok(all)
    }
}

/// What a listing gave.
#[derive(Default)]
struct Page {
    listed: Vec<Listed>,
    folders: Vec<String>,
}

#[async_trait]
impl Target for S3 {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), TargetError> {
        self.put_whole(name, bytes).await
    }

    async fn put_file(&self, name: &str, from: &Path, pace: &dyn Pace) -> Result<Content, TargetError> {
        let (source, bytes) = Source::open(from).await?;
        if bytes > S3_PART_BYTES {
            return self.put_parts(name, source, pace).await;
        }
        let (source, bytes) = source.next().await?;
        pace.wait(bytes.len()).await;
        self.put_whole(name, bytes).await?;
        let content = source.content();
        pace.moved().add(content.bytes);
        Ok(content)
    }

    async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, TargetError> {
        Ok(self.read(name, None, bytes_max, Moved::default().once()).await?.bytes)
    }

    async fn get_file(&self, name: &str, to: &Path, pace: &dyn Pace) -> Result<Content, TargetError> {
        let moved = &pace.moved();
        let first = self.read(name, Some((0, S3_PART_BYTES)), S3_PART_BYTES, moved.once()).await?;
        let all = first.all;
        let starts = (1..all.div_ceil(S3_PART_BYTES)).map(|part| part * S3_PART_BYTES);
        let rest = stream::iter(starts).map(|start| async move {
            let end = all.min(start + S3_PART_BYTES);
            let piece = self.read(name, Some((start, end)), S3_PART_BYTES, moved.once()).await?;
            Ok::<_, TargetError>(piece.bytes)
        });
        let mut pieces = pin!(rest.buffered(S3_TRANSFERS_MAX));
        pace.wait(first.bytes.len()).await;
        let mut sink = Sink::create(to).await?.write(first.bytes).await?;
        while let Some(bytes) = pieces.try_next().await? {
            pace.wait(bytes.len()).await;
            sink = sink.write(bytes).await?;
        }
        Ok(sink.content())
    }

    async fn now_ms(&self) -> Result<u64, TargetError> {
        let asked = self.client.list_objects_v2().bucket(&self.bucket).prefix(self.key("")).max_keys(1);
        self.send("list", "", || asked.clone().send()).await?;
        self.clock.now_ms().ok_or_else(|| {
            let what = format!("{} does not send its time", self.shown(""));
            TargetError::Refused(format!(
                "{what}: its answers, or those of a proxy in front of it, have no Date header"
            ))
        })
    }

    async fn list_between(&self, prefix: &str, names: &Between) -> Result<Vec<Listed>, TargetError> {
        let is_past = |page: &Page| page.listed.last().is_some_and(|last| names.is_past(&last.name));
        Ok(self.pages(prefix, None, names, is_past).await?.listed)
    }

    async fn list_first(&self, prefix: &str, names: &Between) -> Result<Option<String>, TargetError> {
        let page = self.pages(prefix, None, names, |page| !page.listed.is_empty()).await?;
        Ok(page.listed.into_iter().next().map(|listed| listed.name))
    }

    async fn list_directories(&self, prefix: &str) -> Result<Vec<String>, TargetError> {
        Ok(self.pages(prefix, Some("/"), &Between::default(), |_| false).await?.folders)
    }

    async fn delete(&self, names: &[String]) -> Result<(), TargetError> {
        // One by one: the request for many needs a checksum that not every server knows.
        let removals = stream::iter(names.to_vec()).map(|name| async move {
            let request = self.client.delete_object().bucket(&self.bucket).key(self.key(&name));
            // A write-once bucket refuses every delete. That says nothing about the credentials.
            let remove =
                || request.clone().send().map_err(|error| Failure::of("remove", &self.shown(&name), &error));
            gone(self.patience.retry(remove).await)
        });
        removals.buffer_unordered(S3_REMOVALS_MAX).try_collect().await
    }

    async fn list_unfinished(&self, prefix: &str) -> Result<Vec<Unfinished>, TargetError> {
        let mut found = Vec::new();
        let mut markers: (Option<String>, Option<String>) = (None, None);
        loop {
            let request = self.client.list_multipart_uploads().bucket(&self.bucket).prefix(self.key(prefix));
            let request = request.set_key_marker(markers.0.clone()).set_upload_id_marker(markers.1.clone());
            let list = || async {
                match request.clone().send().await {
                    Err(error) if is_unknown_request(&error) => Ok(None),
                    page => page.map(Some),
                }
            };
            let Some(page) = self.send("list uploads of", prefix, list).await? else {
                debug!(bucket = self.bucket, "the target cannot list unfinished uploads");
                return Ok(found);
            };
            found.extend(page.uploads().iter().filter_map(|upload| {
                let name = upload.key()?.strip_prefix(&self.prefix)?.to_owned();
                let started_ms = millis(upload.initiated());
                Some(Unfinished { name, upload: upload.upload_id()?.to_owned(), bytes: 0, started_ms })
            }));
            let next = (page.next_key_marker, page.next_upload_id_marker);
            // A server that ignores the markers sends the same page again.
            if page.is_truncated != Some(true) || next.0.is_none() || next == markers {
                return Ok(found);
            }
            markers = next;
        }
    }

    async fn remove_unfinished(&self, uploads: &[Unfinished]) -> Result<(), TargetError> {
        for upload in uploads {
            self.abort(&upload.name, &upload.upload).await?;
        }
        Ok(())
    }
}

/// The result of a removal. What is not there needs none.
fn gone<T>(removed: Result<T, TargetError>) -> Result<(), TargetError> {
    match removed {
        Ok(_) | Err(TargetError::NotFound(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// A local file that is being written.
struct Sink {
    file: File,
    digest: digest::Context,
    bytes: u64,
}

impl Sink {
    async fn create(path: &Path) -> Result<Self, TargetError> {
        let path = path.to_owned();
        let file = on_disk(spawn_blocking(move || File::create_new(path)).await, DOWNLOAD)?;
        Ok(Self { file, digest: digest::Context::new(&digest::SHA256), bytes: 0 })
    }

    async fn write(mut self, bytes: Bytes) -> Result<Self, TargetError> {
        let write = spawn_blocking(move || {
            self.digest.update(&bytes);
            self.bytes += bytes.len() as u64;
            self.file.write_all(&bytes)?;
            Ok(self)
        });
        on_disk(write.await, DOWNLOAD)
    }

    fn content(self) -> Content {
        Content { bytes: self.bytes, sha256: to_hex(self.digest.finish().as_ref()) }
    }
}

/// As errors say what failed.
const DOWNLOAD: &str = "write a downloaded file";

/// The result of work on a file of this machine.
fn on_disk<T>(
    done: Result<std::io::Result<T>, tokio::task::JoinError>,
    tried: &str,
) -> Result<T, TargetError> {
    let done = done.map_err(std::io::Error::other).and_then(|done| done);
    done.map_err(|error| {
        TargetError::Refused(format!("cannot {tried}: {error}; check the disk of this machine"))
    })
}

/// How many bytes the object of an answer has, also when it is only a part of it.
fn all_bytes(got: &GetObjectOutput) -> u64 {
    let of_range = got.content_range().and_then(|range| range.rsplit_once('/')?.1.parse().ok());
    of_range.or_else(|| u64::try_from(got.content_length()?).ok()).unwrap_or(0)
}

fn millis(at: Option<&DateTime>) -> u64 {
    at.and_then(|at| u64::try_from(at.to_millis().ok()?).ok()).unwrap_or(0)
}

/// What an answer holds, counted as it comes.
async fn collect(mut body: ByteStream, counted: &Once) -> Result<Bytes, ByteStreamError> {
    let mut bytes = BytesMut::new();
    while let Some(more) = body.try_next().await? {
        bytes.extend_from_slice(&more);
        counted.upto(bytes.len() as u64);
        received(more.len());
    }
    Ok(bytes.freeze())
}
