//! `ebla file get`.

use super::{interruptible, open};
use crate::cli::{GetFile, Global};
use crate::cmd::output;
use crate::exit::Failure;
use crate::load::progress;
use crate::operations::files::FileObject;
use crate::operations::rows::timestamp;
use crate::output::counted;
use crate::transfer::{Folder, download, has_bytes_of, is_safe, save};
use anyhow::Context as _;
use ebla_files::{Bucket, ByteRange, Download, GetOptions};
use indicatif::ProgressBar;
use serde_json::json;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where the bytes go.
enum Target {
    /// Stdout, a pipe or a device. It is written in place, and the command prints nothing else.
    Stream(File),
    /// A regular file, which is replaced.
    File(PathBuf),
}

/// Downloads the file.
pub async fn run(global: &Global, args: GetFile) -> anyhow::Result<()> {
    let (path, to) = (&args.file.path, args.to.as_deref().unwrap_or(Path::new("-")));
    let (client, bucket) = open(global, &args.file.bucket, args.read.wait).await?;
    let mut options = GetOptions::default();
    (options.range, options.at) =
        (args.range.unwrap_or_default(), timestamp(&client, bucket.name(), args.read.at).await?);
    let to = match target(to, path).with_context(|| format!("cannot write {to:?}"))? {
        Target::File(to) => to,
        Target::Stream(to) => {
            let (mut from, bar) = begin(&bucket, path, options).await?;
            // On a terminal, or beside the output of a pipeline, a bar would garble the text.
            let bar = if to.metadata()?.is_file() { bar } else { ProgressBar::hidden() };
            return download(&mut from, &Arc::new(to), &bar).await;
        }
    };
    if let (None, Ok(local)) = (args.range, File::open(&to))
        && let Some(file) = bucket.describe_file(path, options.at).await?
        && has_bytes_of(local, (file.size, file.sha256)).unwrap_or(false)
    {
        return report(global, &file, &to, None);
    }
    let (mut from, bar) = begin(&bucket, path, options).await?;
    let saved = interruptible(async {
        let parent = to.parent().filter(|parent| !parent.as_os_str().is_empty());
        let place =
            (Folder::open(parent.unwrap_or(Path::new(".")))?, to.file_name().unwrap_or_default().into());
        save(&mut from, place, true, &bar).await
    });
    saved.await.with_context(|| format!("{to:?} was not written"))?;
    bar.finish_and_clear();
    report(global, &from.file, &to, Some(from.range.end - from.range.start))
}

async fn begin(bucket: &Bucket, path: &str, options: GetOptions) -> anyhow::Result<(Download, ProgressBar)> {
    let from = bucket.get_file(path, options).await?;
    if matches!(options.range, ByteRange::Between(..)) && from.range.is_empty() {
        let size = counted(from.file.size, "byte", "bytes");
        return Err(
            Failure::usage(format!("the file has {size}: give a --range that begins within it")).into()
        );
    }
    let bar = progress(Some(from.range.end - from.range.start));
    Ok((from, bar))
}

/// As `cp`, it follows a link that the user has named, and keeps the file's name within a folder.
fn target(to: &Path, path: &str) -> io::Result<Target> {
    if to == "-" || to == "/dev/stdout" {
        return Ok(Target::Stream(io::stdout().as_fd().try_clone_to_owned()?.into()));
    }
    if to.is_dir() || to.as_os_str().as_encoded_bytes().ends_with(b"/") {
        let name = path.rsplit('/').next().filter(|name| is_safe(name));
        let hint = "the path does not end with a file name: give --to the name of a file";
        return Ok(Target::File(to.join(name.ok_or_else(|| io::Error::other(hint))?)));
    }
    let is_descriptor = ["/dev/stderr", "/dev/fd", "/proc"].iter().any(|place| to.starts_with(place));
    if is_descriptor || to.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return File::options().append(true).open(to).map(Target::Stream);
    }
    Ok(Target::File(if to.is_symlink() { to.canonicalize()? } else { to.to_owned() }))
}

fn report(global: &Global, file: &ebla_files::File, to: &Path, received: Option<u64>) -> anyhow::Result<()> {
    let mut object = json!(FileObject::listed(file));
    object["unchanged"] = received.is_none().into();
    object["received_bytes"] = received.unwrap_or(0).into();
    output(global).one(&object, || match received {
        Some(bytes) => format!("wrote {} to {to:?}", counted(bytes, "byte", "bytes")),
        None => format!("{to:?} is unchanged"),
    })
}
