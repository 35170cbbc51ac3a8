//! What a client does with whole buckets, and with rows that point at files.

use super::Bucket;
use crate::file::File;
use crate::key::{GROUPS, path_of, stored_range};
use crate::leader::keep_uploads_ms;
use crate::limits::SPLIT_BYTES;
use crate::record::{FileRow, decode, encode};
use crate::request::{FILES, KEEP_UPLOADS_MS, malformed};
use crate::{Result, bad_request};
use bytes::Bytes;
use ebla_client::{Client, Hlc, Value, Watch, WatchChange, WatchEvent, WatchToken, v1};
use ebla_kernel::definition::{self, Definition, TABLE};
use ebla_kernel::key::is_large;
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::whole_ms;
use ebla_proto::definition::{definitions, to_wire};
use futures::StreamExt as _;
use futures::future::try_join_all;
use futures::stream::BoxStream;
use std::collections::BTreeMap;
use std::time::Duration;

/// An event of a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FileEvent {
    /// What happened.
    pub change: FileChange,
    /// A watch with this token continues after this event.
    pub token: WatchToken,
}

/// What happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileChange {
    /// A file was stored, or its attributes were changed.
    Stored(File),
    /// `Delete`, `Resolved` or `Break`, with paths as keys.
    Other(WatchChange),
}

/// Gives a [`Client`] buckets.
pub trait FileClient {
    /// A handle of the bucket with this name. It asks no server.
    fn bucket(&self, name: &str) -> Bucket;

    /// Creates a bucket whose leaders prefer `zone`, unless that is empty. It ends uploads that are idle for `keep_uploads`.
    fn create_bucket(
        &self,
        request: v1::CreateTableRequest,
        zone: &str,
        keep_uploads: Option<Duration>,
    ) -> impl Future<Output = Result<v1::Table>> + Send;

    /// Makes later writes to these rows get timestamps above `ts`. With the timestamp of a file, no backup has such a row
    /// without the file. It reads one of the rows in each tablet.
    fn order_after(&self, table: &str, keys: &[Bytes], ts: Hlc) -> impl Future<Output = Result<()>> + Send;

    /// Watches a path, a prefix or a range until the stream is dropped. It shows no uploads.
    ///
    /// # Errors
    /// As [`Client::watch`].
    fn watch_files(&self, bucket: &str, watch: Watch) -> Result<BoxStream<'static, Result<FileEvent>>>;
}

impl FileClient for Client {
    fn bucket(&self, name: &str) -> Bucket {
        Bucket::through(self.clone(), name)
    }

    async fn create_bucket(
        &self,
        mut request: v1::CreateTableRequest,
        zone: &str,
        keep_uploads: Option<Duration>,
    ) -> Result<v1::Table> {
        let spec = request.spec.get_or_insert_default();
        if spec.kind() == v1::TableKind::Memory {
            return Err(bad_request("a bucket cannot be in memory: create it on disk"));
        }
        spec.set_shape(v1::TableShape::Dialect);
        spec.split_bytes = if spec.split_bytes == 0 { SPLIT_BYTES } else { spec.split_bytes };
        let fixed = [Definition::new(TABLE, definition::DIALECT, FILES), GROUPS.definition()];
        let kept =
            keep_uploads.map(|time| Definition::new(FILES, KEEP_UPLOADS_MS, encode(&whole_ms(time), &[])));
        request.definitions.extend(fixed.iter().chain(&kept).map(to_wire));
        if !zone.is_empty() {
            zone.clone_into(&mut request.leader_zone);
        }
        self.admin().create_table(request).await
    }

    async fn order_after(&self, table: &str, keys: &[Bytes], ts: Hlc) -> Result<()> {
        let mut tablets = BTreeMap::new();
        for key in keys {
            tablets.insert(self.route(table, key).await?.tablet_id, key.clone());
        }
        // After a read at a timestamp, a tablet writes only above it. The file may be older than the table's retention.
        let at = ts.max(self.now(table).await?);
        try_join_all(tablets.into_values().map(|key| self.get_at(table, key, at))).await.map(drop)
    }

    fn watch_files(&self, bucket: &str, watch: Watch) -> Result<BoxStream<'static, Result<FileEvent>>> {
        let mut paths = watch.bounds()?;
        if paths.only_key().is_some_and(|key| is_large(key)) {
            // It stands for an empty range. Paths are UTF-8, so no file has this one.
            paths = KeyRange::only(&[path_of(paths.start()), &[0xff]].concat());
        }
        let range =
            stored_range(&paths).ok_or_else(|| bad_request("a path has no zero byte: correct the range"))?;
        let event = |WatchEvent { change, token }| {
            Ok(FileEvent { change: of_paths(change).ok_or_else(malformed)?, token })
        };
        Ok(self
            .watch_edits(bucket, FILES, range, watch.since)?
            .map(move |stored| stored.and_then(event))
            .boxed())
    }
}

/// Whether a table has the shape `files`.
#[must_use]
pub fn is_bucket(table: &v1::Table) -> bool {
    definitions(table).dialect() == Some(FILES)
}

/// How long a bucket keeps an idle upload.
#[must_use]
pub fn keep_uploads(bucket: &v1::Table) -> Duration {
    Duration::from_millis(keep_uploads_ms(&definitions(bucket)))
}

fn of_paths(change: WatchChange) -> Option<FileChange> {
    let path = |stored: Bytes| stored.slice_ref(path_of(&stored));
    Some(FileChange::Other(match change {
        WatchChange::Set { key, value: Value::Bytes(event), ts } => {
            match decode::<Option<FileRow>>(&event)?.0 {
                Some(row) => {
                    return Some(FileChange::Stored(row.into_file(str::from_utf8(&path(key)).ok()?, ts)));
                }
                None => WatchChange::Delete { key: path(key), ts, is_evicted: false },
            }
        }
        WatchChange::DeleteRange { from, to, ts } => {
            WatchChange::DeleteRange { from: path(from), to: path(to), ts }
        }
        WatchChange::Break { from, to, reason } => {
            WatchChange::Break { from: path(from), to: path(to), reason }
        }
        resolved @ WatchChange::Resolved { .. } => resolved,
        WatchChange::Set { .. } | WatchChange::Delete { .. } | WatchChange::Expire { .. } => return None,
    }))
}
