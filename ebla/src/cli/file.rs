//! Commands and flags of `ebla file`.

use super::{Ack, Wait};
use crate::parse;
use clap::{Args, Subcommand};
use ebla_files::{ByteRange, Hash, UploadId, check_path};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum File {
    /// Upload a file; an interrupted upload resumes
    Put(PutFile),
    /// Download a file
    Get(GetFile),
    /// Show the size, hash and metadata of a file
    Describe(DescribeFile),
    /// List files in path order
    List(ListFiles),
    /// Delete a file
    Delete(DeleteFile),
    /// Copy new and changed files from a local folder to a bucket
    Push(Mirror),
    /// Copy new and changed files from a bucket to a local folder
    Pull(Mirror),
    /// List unfinished uploads
    Uploads(ListUploads),
    /// End an unfinished upload, and free its space
    Abort(AbortUpload),
    /// Print a signed URL that downloads or uploads one file through the S3 port
    Link(LinkFile),
}

/// A file.
#[derive(Args, Debug)]
pub struct FileAt {
    /// Name of the bucket
    pub bucket: String,
    /// Path of the file in the bucket
    #[arg(value_parser = |path: &str| check_path(path).map(|()| path.to_owned()))]
    pub path: String,
}

/// When a bucket is read.
#[derive(Args, Debug)]
pub struct AsOf {
    /// Read as of a timestamp: a file's ts, an RFC 3339 or Unix time, or a duration ago such as -5m
    #[arg(long, allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub at: Option<parse::At>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct PutFile {
    #[command(flatten)]
    pub file: FileAt,
    /// Local file to read, or - for stdin
    #[arg(value_name = "FILE")]
    pub source: PathBuf,
    /// Media type; default: from the extension of PATH, or else of FILE
    #[arg(long, value_name = "TYPE")]
    pub content_type: Option<String>,
    /// Metadata to store with the file; may be repeated
    #[arg(long, value_parser = label, value_name = "K=V")]
    pub meta: Vec<(String, String)>,
    /// Store only if the bucket has no such file
    #[arg(long, conflicts_with = "if_sha256")]
    pub if_absent: bool,
    /// Store only if the present file has this hash
    #[arg(long, value_name = "H")]
    pub if_sha256: Option<Hash>,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct GetFile {
    #[command(flatten)]
    pub file: FileAt,
    /// Local file or folder to write to; default: stdout
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
    /// Only these bytes: 0-99 are the first 100, 100- the rest, and -100 the last 100
    #[arg(long, allow_hyphen_values = true, value_parser = range, value_name = "FIRST-LAST")]
    pub range: Option<ByteRange>,
    #[command(flatten)]
    pub read: AsOf,
}

#[derive(Args, Debug)]
pub struct DescribeFile {
    #[command(flatten)]
    pub file: FileAt,
    #[command(flatten)]
    pub read: AsOf,
}

#[derive(Args, Debug)]
pub struct ListFiles {
    /// Name of the bucket
    pub bucket: String,
    /// Only paths with this prefix
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<String>,
    /// List one level: paths with a further / appear as folders
    #[arg(long)]
    pub folders: bool,
    /// Maximum number of entries
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    #[command(flatten)]
    pub read: AsOf,
}

#[derive(Args, Debug)]
pub struct DeleteFile {
    #[command(flatten)]
    pub file: FileAt,
    /// Delete only if the file has this hash
    #[arg(long, value_name = "H")]
    pub if_sha256: Option<Hash>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct Mirror {
    /// Name of the bucket
    pub bucket: String,
    /// Local folder
    pub dir: PathBuf,
    /// Folder in the bucket that corresponds to DIR, such as logos/; default: the whole bucket
    #[arg(long, value_parser = folder, value_name = "P")]
    pub prefix: Option<String>,
    /// Delete files of the destination that the source does not have
    #[arg(long)]
    pub delete: bool,
    /// Change nothing; show what would be copied and deleted
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ListUploads {
    /// Name of the bucket
    pub bucket: String,
    /// Only paths with this prefix
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<String>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct AbortUpload {
    #[command(flatten)]
    pub file: FileAt,
    /// Id of the upload, as `ebla file uploads` prints it
    pub upload: UploadId,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct LinkFile {
    #[command(flatten)]
    pub file: FileAt,
    /// Address of the S3 port as the link's user reaches it, such as http://127.0.0.1:7490
    #[arg(long, value_name = "URL")]
    pub s3: String,
    /// How long the link is valid, at most 7d
    #[arg(long, default_value = "1h", value_parser = parse::duration, value_name = "DURATION")]
    pub expires: Duration,
    /// Sign an upload instead of a download
    #[arg(long)]
    pub put: bool,
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("give a name and a value, such as author=ada")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// As in HTTP, the last offset is included.
fn range(text: &str) -> Result<ByteRange, &'static str> {
    let parsed = || match text.split_once('-')? {
        ("", bytes) => bytes.parse().ok().filter(|bytes| *bytes > 0).map(ByteRange::Last),
        (first, last) => {
            let (first, last) =
                (first.parse().ok()?, if last.is_empty() { u64::MAX } else { last.parse().ok()? });
            (first <= last).then_some(ByteRange::Between(first, last.saturating_add(1)))
        }
    };
    parsed().ok_or("give the first and the last offset, such as 0-99 or 100-, or -100 for the last 100 bytes")
}

/// Ends with a slash, so that `--prefix logs --delete` leaves `logs2/` alone.
fn folder(text: &str) -> Result<String, ebla_client::Error> {
    if text.is_empty() {
        return Ok(String::new());
    }
    let folder = format!("{}/", text.strip_suffix('/').unwrap_or(text));
    check_path(&folder).map(|()| folder)
}
