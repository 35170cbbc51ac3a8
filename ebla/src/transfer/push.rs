//! Copies a local folder to a bucket. It deletes last, and only if no file has failed.

use super::folder::Folder;
use super::list;
use super::tally::{Done, Tally};
use super::upload::Hashed;
use crate::cli::Mirror;
use anyhow::Context as _;
use ebla_files::{Bucket, Condition, check_path};

/// `ebla file push`.
pub async fn push(bucket: &Bucket, args: &Mirror) -> anyhow::Result<Tally> {
    let unreadable = || format!("cannot read the folder {:?}", args.dir);
    let (folder, prefix) =
        (Folder::open(&args.dir).with_context(unreadable)?, args.prefix.as_deref().unwrap_or_default());
    let ((mut remote, markers), local) =
        (list(bucket, prefix).await?, folder.walk().with_context(unreadable)?);
    // The marker of a local folder is not extra.
    let is_extra = |path: &str| path.strip_suffix('/').is_some_and(|path| folder.folder(path).is_err());
    remote.extend(markers.into_iter().filter(|(path, _)| is_extra(path)));
    let mut tally = Tally::new(args, local.files.values().sum());
    for path in &local.special {
        tally.tell(&format!("note: {path:?} is a symbolic link or special file, and is not copied"));
    }
    for (path, error) in &local.unreadable {
        tally.fail(path, error);
    }
    let bar = tally.bar.clone();
    let copy = async |path: &str| {
        let target = format!("{prefix}{path}");
        check_path(&target)?;
        let file = Hashed::of(&folder, path).await?;
        if remote.get(path) == Some(&(file.size, file.sha256)) {
            return Ok(Done::Unchanged(file.size));
        }
        if !args.dry_run {
            file.put_changed(bucket, &target, Condition::Always, &bar).await?;
        }
        Ok(Done::Copied(file.size))
    };
    tally.each(local.files.keys(), copy).await?;
    if args.delete && tally.failed == 0 {
        let delete = async |path: &str| {
            if !args.dry_run {
                // A file that somebody has replaced meanwhile stays.
                bucket.delete_file(&format!("{prefix}{path}"), Condition::Sha256(remote[path].1)).await?;
            }
            Ok(Done::Deleted)
        };
        tally
            .each(remote.keys().filter(|path| !local.files.contains_key(*path) && !local.hides(path)), delete)
            .await?;
    }
    bar.finish_and_clear();
    Ok(tally)
}
