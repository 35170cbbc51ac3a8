//! Checks and writes the files of a bucket.

use super::problems::{Problem, Problems};
use super::report::{Report, TRIES, Verdict};
use crate::cli::LoadModule;
use crate::load::progress;
use crate::stderr;
use crate::transfer::{FILES_AT_ONCE, Folder, Hashed};
use anyhow::{Context as _, bail, ensure};
use ebla_client::{Hlc, Reason};
use ebla_files::limits::FILE_BYTES_MAX;
use ebla_files::{Bucket, Condition, check_path};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use indicatif::ProgressBar;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// A folder of a module.
pub struct Files {
    folder: Folder,
    /// By path.
    pub sizes: BTreeMap<String, u64>,
}

impl Files {
    /// Lists a folder, and checks that each file can be read and stored.
    pub fn check(folder: Folder, shown: &Path, problems: &mut Problems) -> io::Result<Self> {
        let listing = folder.walk()?;
        for path in listing.special {
            stderr::print(&format!(
                "note: {:?} is a symbolic link or special file, and is not loaded",
                shown.join(path)
            ));
        }
        for (path, error) in listing.unreadable {
            problems.add(Problem::in_file(&shown.join(path), error));
        }
        for (path, size) in &listing.files {
            let check = || {
                check_path(path)?;
                ensure!(*size <= FILE_BYTES_MAX, "a file has at most {FILE_BYTES_MAX} bytes: split it");
                Ok(folder.file(path)?)
            };
            problems.take(check().map_err(|error| Problem::in_file(&shown.join(path), error)));
        }
        Ok(Self { folder, sizes: listing.files })
    }

    /// Returns the newest timestamp of the files, including those of earlier runs.
    pub async fn write(
        &self,
        bucket: &Bucket,
        args: &LoadModule,
        report: &mut Report,
    ) -> anyhow::Result<Hlc> {
        let bar = progress(Some(self.sizes.values().sum())).with_message(report.table.clone());
        let write = async |path: &String| {
            self.write_one(bucket, path, args, &bar).await.with_context(|| format!("{path:?}"))
        };
        let (mut all, mut newest) =
            (stream::iter(self.sizes.keys()).map(&write).buffer_unordered(FILES_AT_ONCE), Hlc::MIN);
        while let Some((verdict, ts)) = all.try_next().await? {
            report.count(verdict);
            newest = newest.max(ts);
        }
        Ok(newest)
    }

    async fn write_one(
        &self,
        bucket: &Bucket,
        path: &str,
        args: &LoadModule,
        bar: &ProgressBar,
    ) -> anyhow::Result<(Verdict, Hlc)> {
        let file = Hashed::of(&self.folder, path).await?;
        let condition = if args.overwrite { Condition::Always } else { Condition::Absent };
        for _ in 0..TRIES {
            let present = bucket.describe_file(path, None).await?;
            let verdict = Verdict::new(present.as_ref().map(|present| present.sha256 == file.sha256), args);
            if !verdict.writes(args) {
                bar.inc(file.size);
                return Ok((verdict, present.map_or(Hlc::MIN, |present| present.ts)));
            }
            match file.put_changed(bucket, path, condition, bar).await {
                Err(error) if error.reason() == Reason::ConditionFailed => {}
                stored => return Ok((verdict, stored?.file.ts)),
            }
        }
        bail!("another writer keeps changing the file")
    }
}
