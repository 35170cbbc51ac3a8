//! The files of buckets.

use crate::bad_request;
use crate::call::Call;
use crate::connection::Connection;
use crate::stream::Stream;
use ebla_client::Bytes;
use ebla_files::{
    Attributes, ByteRange, Condition, Entry, File, FileClient as _, GetOptions, Labels, ListOptions,
    PutOptions,
};
use futures::TryStreamExt as _;
use futures::future::ready;
use pyo3::prelude::*;
use std::path::PathBuf;

#[derive(FromPyObject)]
pub(crate) enum Source {
    Data(Vec<u8>),
    Path(PathBuf),
}

fn describe(
    File { path, size, sha256, attributes, ts, .. }: File,
) -> (String, u64, String, String, Labels, u64) {
    (path, size, sha256.to_string(), attributes.content_type, attributes.meta, ts.0)
}

#[pyfunction]
pub(crate) fn put_file(
    db: &Connection,
    bucket: String,
    path: String,
    source: Source,
    content_type: String,
    meta: Labels,
) -> PyResult<Call> {
    db.call(async move |client| {
        let (bucket, mut options) = (client.bucket(&bucket), PutOptions::default());
        options.attributes = Attributes::new(content_type, meta);
        let stored = match source {
            Source::Data(data) => bucket.put_file(&path, std::io::Cursor::new(data), options).await?,
            Source::Path(local) => {
                let unreadable =
                    |error| bad_request(format!("cannot read {} ({error}): check the path", local.display()));
                bucket
                    .put_file(&path, tokio::fs::File::open(&local).await.map_err(unreadable)?, options)
                    .await?
            }
        };
        Ok(describe(stored.file))
    })
}

#[pyfunction]
pub(crate) fn get_file(db: &Connection, bucket: String, path: String) -> PyResult<Call> {
    db.call(async move |client| {
        let chunks: Vec<Bytes> =
            client.bucket(&bucket).get_file(&path, GetOptions::default()).await?.try_collect().await?;
        Ok(chunks.concat())
    })
}

#[pyfunction]
pub(crate) fn read_file(
    db: &Connection,
    bucket: String,
    path: String,
    start: u64,
    end: Option<u64>,
) -> PyResult<Stream> {
    db.stream(async move |client| {
        let mut options = GetOptions::default();
        options.range = ByteRange::Between(start, end.unwrap_or(u64::MAX));
        client.bucket(&bucket).get_file(&path, options).await
    })
}

#[pyfunction]
pub(crate) fn describe_file(db: &Connection, bucket: String, path: String) -> PyResult<Call> {
    db.call(async move |client| Ok(client.bucket(&bucket).describe_file(&path, None).await?.map(describe)))
}

#[pyfunction]
pub(crate) fn list_files(db: &Connection, bucket: String, prefix: String) -> PyResult<Stream> {
    db.stream(async move |client| {
        let mut options = ListOptions::default();
        options.prefix = prefix;
        let file = |entry| ready(Ok(if let Entry::Item(file) = entry { Some(describe(file)) } else { None }));
        Ok(client.bucket(&bucket).list_files(&options).try_filter_map(file))
    })
}

#[pyfunction]
pub(crate) fn delete_file(db: &Connection, bucket: String, path: String) -> PyResult<Call> {
    db.call(async move |client| {
        Ok(client.bucket(&bucket).delete_file(&path, Condition::Always).await?.is_some())
    })
}
