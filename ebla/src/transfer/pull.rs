//! Copies a bucket to a local folder. It deletes only if no file has failed: first what is in the way, last the rest.

use super::download::{has_bytes_of, save};
use super::folder::{Folder, Listing, check_safe, parents};
use super::tally::{Done, Tally};
use super::{Remote, blocking, list, turn};
use crate::cli::Mirror;
use anyhow::Context as _;
use ebla_client::{Error, Reason};
use ebla_files::{Bucket, GetOptions, Hash};
use indicatif::ProgressBar;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

/// `ebla file pull`.
pub async fn pull(bucket: &Bucket, args: &Mirror) -> anyhow::Result<Tally> {
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let (remote, markers) = list(bucket, prefix).await?;
    let (folder, local) = open(args).with_context(|| format!("cannot use the folder {:?}", args.dir))?;
    if remote.is_empty() && markers.is_empty() && !prefix.is_empty() && !local.files.is_empty() {
        let hint =
            format!("no path begins with {prefix:?}, so --delete would empty the folder: check --prefix");
        return Err(Error::new(Reason::FileNotFound, hint).into());
    }
    let mut tally = Tally::new(args, remote.values().map(|(size, _)| size).sum());
    for (path, error) in &local.unreadable {
        tally.fail(path, error);
    }
    let fits =
        |path: &&String| check(path, &remote, &args.dir).map_err(|error| tally.fail(path, error)).is_ok();
    let wanted: Vec<_> = remote.keys().filter(fits).collect();
    let extra = local.files.keys().filter(|path| tally.failed == 0 && !remote.contains_key(*path));
    let (in_the_way, extra): (BTreeSet<_>, _) = extra.partition(|path| is_in_the_way(path, &remote));
    // A dry run leaves them where they are, so it must not look at these paths.
    let freed: BTreeSet<_> = in_the_way
        .iter()
        .flat_map(|path| parents(path).filter(|parent| remote.contains_key(*parent)).chain([&path[..]]))
        .collect();

    let (bar, writable) = (tally.bar.clone(), folder.as_ref().filter(|_| !args.dry_run));
    let delete = async |path: &str| {
        writable.map_or(Ok(()), |folder| folder.remove(path))?;
        Ok(Done::Deleted)
    };
    let copy = async |path: &str| {
        let (size, is_freed) = (remote[path].0, parents(path).chain([path]).any(|path| freed.contains(path)));
        match (&folder, writable) {
            (Some(folder), _) if !is_freed && is_same(folder, path, remote[path]).await? => {
                Ok(Done::Unchanged(size))
            }
            (_, None) => Ok(Done::Copied(size)),
            (_, Some(folder)) => {
                let _turn = turn(size).await;
                fetch(bucket, (prefix, path), folder, &bar).await
            }
        }
    };
    tally.each(in_the_way.iter().copied(), &delete).await?;
    tally.each(wanted.into_iter(), copy).await?;
    if let Some(folder) = writable.filter(|_| tally.copied > 0) {
        folder.sync().with_context(|| format!("cannot sync the folder {:?}", args.dir))?;
    }
    if tally.failed == 0 {
        tally.each(extra.into_iter(), &delete).await?;
    }
    if let Some(folder) = writable {
        create_folders(folder, &markers, &tally);
    }
    bar.finish_and_clear();
    Ok(tally)
}

/// A marker has no data, so one that cannot become a folder fails nothing.
fn create_folders(folder: &Folder, markers: &Remote, tally: &Tally) {
    for path in markers.keys() {
        if let Err(error) = folder.parent(&format!("{path}file"), true) {
            tally.tell(&format!("note: the folder {path:?} is not created: {error}"));
        }
    }
}

/// The destination, with its listing for `--delete`. A dry run does not create it.
fn open(args: &Mirror) -> io::Result<(Option<Folder>, Listing)> {
    if !args.dir.try_exists()? {
        if args.dry_run {
            return Ok(Default::default());
        }
        std::fs::create_dir_all(&args.dir)?;
    }
    let folder = Folder::open(&args.dir)?;
    let listing = if args.delete { folder.walk()? } else { Listing::default() };
    Ok((Some(folder), listing))
}

/// Refuses a path that no folder can have. Of `a` and `a/b` it takes `a`, unless that is a local folder already.
fn check(path: &str, remote: &Remote, dir: &Path) -> io::Result<()> {
    check_safe(path)?;
    match parents(path).find(|parent| remote.contains_key(*parent) && !dir.join(parent).is_dir()) {
        Some(file) => Err(io::Error::other(format!(
            "it clashes with the file {file:?}: download it with `ebla file get`"
        ))),
        None => Ok(()),
    }
}

/// Whether a local file stands where the bucket has a folder, or below one of its files.
fn is_in_the_way(path: &str, remote: &Remote) -> bool {
    let folder = format!("{path}/");
    parents(path).any(|parent| remote.contains_key(parent))
        || remote.range::<String, _>(&folder..).next().is_some_and(|(next, _)| next.starts_with(&folder))
}

async fn is_same(folder: &Folder, path: &str, remote: (u64, Hash)) -> io::Result<bool> {
    match folder.file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        file => blocking(move || has_bytes_of(file?, remote)).await,
    }
}

async fn fetch(
    bucket: &Bucket,
    (prefix, path): (&str, &str),
    folder: &Folder,
    bar: &ProgressBar,
) -> anyhow::Result<Done> {
    let mut download = bucket.get_file(&format!("{prefix}{path}"), GetOptions::default()).await?;
    let (parent, name) = folder.parent(path, true)?;
    save(&mut download, (parent, name.into()), false, bar).await?;
    Ok(Done::Copied(download.file.size))
}
