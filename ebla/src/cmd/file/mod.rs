//! `ebla file`. `crate::transfer` moves the bytes.
//!
//! | File | What it holds |
//! |---|---|
//! | `put.rs`, `get.rs` | one file |
//! | `mirror.rs` | `push` and `pull` |
//! | `list.rs` | `list`, `uploads` and `describe` |

mod get;
mod list;
mod mirror;
mod put;

use super::{connect, of_shape, output};
use crate::cli::{AbortUpload, DeleteFile, File, Global, LinkFile, Wait};
use crate::credential;
use crate::exit::Failure;
use crate::operations::files::DeletedFile;
use crate::s3_keys::{ANONYMOUS, access_key};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason};
use ebla_files::{Bucket, Condition, FileClient as _, is_bucket};
use ebla_proto::definition::shape_name;
use serde_json::json;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// Runs one of the commands about files.
pub async fn run(global: &Global, command: File) -> anyhow::Result<ExitCode> {
    match command {
        File::Put(args) => put::run(global, args).await?,
        File::Get(args) => get::run(global, args).await?,
        File::Describe(args) => list::describe(global, args).await?,
        File::List(args) => list::files(global, args).await?,
        File::Delete(args) => delete(global, args).await?,
        File::Push(args) => mirror::push(global, args).await?,
        File::Pull(args) => mirror::pull(global, args).await?,
        File::Uploads(args) => list::uploads(global, args).await?,
        File::Abort(args) => abort(global, args).await?,
        File::Link(args) => link(global, &args)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Connects, and checks that the table is a bucket.
async fn open(global: &Global, name: &str, wait: Wait) -> anyhow::Result<(Client, Bucket)> {
    let client = connect(global, wait).await?;
    let table =
        client.internal().cached_table(name).await.map_err(|error| of_shape(error.into(), "files", name))?;
    if !is_bucket(&table) {
        let shape = shape_name(&table);
        let hint = format!(
            "table {name:?} has the shape {shape}: create a bucket with `ebla table create NAME --shape files`"
        );
        return Err(Error::new(Reason::WrongShape, hint).into());
    }
    let bucket = client.bucket(name);
    Ok((client, bucket))
}

/// Drops a download at SIGINT or SIGTERM, which removes its temporary files.
async fn interruptible<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        result = work => return result,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Err(Failure::interrupted("the download was interrupted: repeat the command").into())
}

async fn delete(global: &Global, args: DeleteFile) -> anyhow::Result<()> {
    let ((_, bucket), path) = (open(global, &args.file.bucket, args.wait).await?, &args.file.path);
    let ts = bucket.delete_file(path, args.if_sha256.map_or(Condition::Always, Condition::Sha256)).await?;
    let object = DeletedFile { path: path.clone(), deleted: ts.is_some(), ts: ts.map(|ts| ts.0.to_string()) };
    output(global).one(&object, || match ts {
        Some(ts) => format!("deleted at {}", ts.0),
        None => format!("there is no file {path:?}: nothing was deleted"),
    })
}

async fn abort(global: &Global, args: AbortUpload) -> anyhow::Result<()> {
    let (_, bucket) = open(global, &args.file.bucket, args.wait).await?;
    bucket.abort_upload(&args.file.path, args.upload).await.map_err(|error| {
        let hint = format!("the path has no such open upload: see `ebla file uploads {}`", bucket.name());
        if error.reason() == Reason::UploadEnded { Error::new(Reason::UploadEnded, hint) } else { error }
    })?;
    let object = json!({ "path": args.file.path, "upload": args.upload.to_string(), "state": "ended" });
    output(global).one(&object, || format!("ended upload {}", args.upload))
}

fn link(global: &Global, args: &LinkFile) -> anyhow::Result<()> {
    let (key, secret) = match credential::token(global)? {
        Some(token) => (access_key(&token), token),
        None => (ANONYMOUS.to_owned(), ANONYMOUS.to_owned()),
    };
    let (method, file) = (if args.put { "PUT" } else { "GET" }, &args.file);
    let url =
        ebla_s3::signed_link(&args.s3, method, (&file.bucket, &file.path), (&key, &secret), args.expires)?;
    output(global).one(&json!({ "url": url, "method": method }), || url)
}
