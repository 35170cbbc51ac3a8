//! `ebla file list`, `uploads` and `describe`.

use super::open;
use crate::cli::{DescribeFile, Global, ListFiles, ListUploads};
use crate::cmd::output;
use crate::operations::files::{FileObject, FolderObject, UploadObject};
use crate::operations::rows::{timestamp, timestamp_or_now};
use ebla_client::internal::ReadPin;
use ebla_client::{Error, Reason};
use ebla_files::{Entry, ListOptions};
use ebla_proto::convert::time_text;
use futures::TryStreamExt as _;

/// Prints the files as they arrive.
pub async fn files(global: &Global, args: ListFiles) -> anyhow::Result<()> {
    let (client, bucket) = open(global, &args.bucket, args.read.wait).await?;
    let mut options = ListOptions::default();
    (options.prefix, options.limit) = (args.prefix.unwrap_or_default(), args.limit);
    options.delimiter = if args.folders { "/" } else { "" }.to_owned();
    let at = timestamp_or_now(&client, &args.bucket, args.read.at).await?;
    options.at = Some(at);
    let pin = ReadPin::new(&client, &args.bucket, at);
    let (mut entries, mut out) = (bucket.list_files(&options), output(global));
    let line = |time: &str, size: &str, path: &str| format!("{time:24} {size:>11}  {}", printable(path));
    while let Some(entry) = entries.try_next().await? {
        pin.progress.note();
        match entry {
            Entry::Item(file) => out.stream(&FileObject::listed(&file), || {
                line(&time_text(file.ts.ms()), &file.size.to_string(), &file.path)
            })?,
            Entry::Folder(folder) => {
                out.stream(&FolderObject { folder: folder.clone() }, || line("", "folder", &folder))?
            }
        }
    }
    out.end_stream()
}

/// Prints the open uploads.
pub async fn uploads(global: &Global, args: ListUploads) -> anyhow::Result<()> {
    let (_, bucket) = open(global, &args.bucket, args.wait).await?;
    let mut options = ListOptions::default();
    options.prefix = args.prefix.unwrap_or_default();
    let uploads = bucket.list_uploads(&options).try_filter_map(async |entry| match entry {
        Entry::Item(upload) => Ok(Some(UploadObject::from(&upload))),
        Entry::Folder(_) => Ok(None),
    });
    output(global).list_whole(&["path", "upload", "bytes", "idle_s"], &uploads.try_collect::<Vec<_>>().await?)
}

/// Prints one file with its metadata.
pub async fn describe(global: &Global, args: DescribeFile) -> anyhow::Result<()> {
    let (name, path) = (&args.file.bucket, &args.file.path);
    let (client, bucket) = open(global, name, args.read.wait).await?;
    let missing = || {
        Error::new(Reason::FileNotFound, format!("there is no file {path:?}: see `ebla file list {name}`"))
    };
    let at = timestamp(&client, name, args.read.at).await?;
    let (mut file, mut out) = (bucket.describe_file(path, at).await?.ok_or_else(missing)?, output(global));
    if out.is_table() {
        file.path = printable(path);
    }
    out.describe(&FileObject::described(&file))
}

/// Quotes and escapes a path that would act on a terminal.
fn printable(path: &str) -> String {
    if path.contains(char::is_control) { format!("{path:?}") } else { path.to_owned() }
}
