//! `ebla file put`.

use super::open;
use crate::cli::{Global, PutFile};
use crate::cmd::{note, output};
use crate::exit::Failure;
use crate::load::progress;
use crate::operations::files::StoredObject;
use crate::operations::table::ack_name;
use crate::operations::table_create::check_bucket_ack;
use crate::output::counted;
use crate::transfer::{Hashed, content_type, is_safe, put_stream};
use ebla_client::internal::AsInternal as _;
use ebla_files::{Attributes, Bucket, Condition, PutOptions, Stored};
use std::fs::File;
use std::io;

/// Stores the file and reports its commit.
pub async fn run(global: &Global, args: PutFile) -> anyhow::Result<()> {
    check_bucket_ack(args.ack.ack)?;
    let (client, bucket) = open(global, &args.file.bucket, args.wait).await?;
    let level = match args.ack.ack {
        Some(level) => client.check_ack(bucket.name(), level).await.map(|()| level.to_string())?,
        None => ack_name(
            client.internal().cached_table(bucket.name()).await?.spec.unwrap_or_default().ack.as_ref(),
        ),
    };
    let stored = put(&bucket.with_ack(args.ack.ack), &args).await?;
    if !is_safe(&stored.file.path) {
        note("note: the path is stored as given; it has an empty, `.` or `..` segment, so a pull skips it");
    }
    let (ts, size) = (stored.file.ts.0, counted(stored.file.size, "byte", "bytes"));
    output(global).one(&StoredObject::from(&stored), || {
        match stored.file.size.saturating_sub(stored.sent_bytes) {
            _ if stored.unchanged => format!("unchanged, stored at {ts}, {size}"),
            0 => format!("stored at {ts}, {size} ({level})"),
            offset => format!("stored at {ts}, {size} ({level}), resumed at byte {offset}"),
        }
    })
}

async fn put(bucket: &Bucket, args: &PutFile) -> anyhow::Result<Stored> {
    let (path, source) = (&args.file.path, &args.source);
    if source.as_os_str() == "-" {
        return Ok(put_stream(bucket, path, io::stdin(), options(args), &progress(None)).await?);
    }
    let unreadable = |error: io::Error| match error.kind() {
        io::ErrorKind::FileTooLarge => Failure::usage(error.to_string()),
        _ => Failure::refused(format!(
            "cannot read {source:?} ({error}): name a readable file, or - for stdin"
        )),
    };
    let file = File::open(source).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    if metadata.is_dir() {
        let hint = format!("{source:?} is a folder: copy it with `ebla file push {} DIR`", bucket.name());
        return Err(Failure::usage(hint).into());
    }
    if !metadata.is_file() {
        return Ok(put_stream(bucket, path, file, options(args), &progress(None)).await?);
    }
    let file =
        Hashed::read(file, &progress(Some(metadata.len())).with_message("hashing")).map_err(unreadable)?;
    Ok(file.put(bucket, path, options(args), &progress(Some(file.size))).await?)
}

fn options(args: &PutFile) -> PutOptions {
    let guess = || content_type(&[args.file.path.as_ref(), &args.source]);
    let mut options = PutOptions::default();
    options.attributes =
        Attributes::new(args.content_type.clone().unwrap_or_else(guess), args.meta.iter().cloned().collect());
    options.condition = match args.if_sha256 {
        Some(hash) => Condition::Sha256(hash),
        None if args.if_absent => Condition::Absent,
        None => Condition::Always,
    };
    options
}
