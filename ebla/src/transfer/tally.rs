//! Counts what a push or pull does, and names the files that fail.

use super::FILES_AT_ONCE;
use crate::cli::Mirror;
use crate::load::progress;
use crate::{hints, stderr};
use ebla_client::{Error, Reason};
use futures::{FutureExt as _, StreamExt as _, stream};
use indicatif::ProgressBar;
use serde::Serialize;
use std::io::{self, ErrorKind};

/// What was done with one file.
pub enum Done {
    /// With its size.
    Copied(u64),
    Unchanged(u64),
    Deleted,
}

/// The report of a push or pull.
#[derive(Serialize)]
pub struct Tally {
    pub copied: u64,
    pub unchanged: u64,
    pub deleted: u64,
    /// The size of the copied files.
    pub bytes: u64,
    #[serde(skip)]
    pub failed: u64,
    #[serde(skip)]
    pub(super) bar: ProgressBar,
    #[serde(skip)]
    is_dry_run: bool,
}

impl Tally {
    pub(super) fn new(args: &Mirror, total_bytes: u64) -> Self {
        let bar = progress(Some(total_bytes));
        Self { copied: 0, unchanged: 0, deleted: 0, bytes: 0, failed: 0, bar, is_dry_run: args.dry_run }
    }

    /// Runs `work` for many paths at once.
    pub(super) async fn each<'a>(
        &mut self,
        paths: impl Iterator<Item = &'a String>,
        work: impl AsyncFn(&'a str) -> anyhow::Result<Done>,
    ) -> anyhow::Result<()> {
        let all = stream::iter(paths).map(|path| work(path).map(move |done| (path, done)));
        let mut all = all.buffer_unordered(FILES_AT_ONCE);
        while let Some((path, done)) = all.next().await {
            match done {
                Ok(done) => self.count(path, done),
                Err(error) if concerns_one_file(&error) => self.fail(path, error),
                Err(error) => {
                    return Err(
                        error.context(format!("stopped at {path:?}; it is safe to repeat the command"))
                    );
                }
            }
        }
        Ok(())
    }

    fn count(&mut self, path: &str, done: Done) {
        let verb = match done {
            Done::Unchanged(size) => {
                self.unchanged += 1;
                return self.bar.inc(size);
            }
            Done::Copied(size) => {
                (self.copied, self.bytes) = (self.copied + 1, self.bytes + size);
                "copy"
            }
            Done::Deleted => {
                self.deleted += 1;
                "delete"
            }
        };
        if self.is_dry_run {
            self.tell(&format!("would {verb} {path:?}"));
        }
    }

    pub(super) fn fail(&mut self, path: &str, error: impl std::fmt::Display) {
        self.failed += 1;
        self.tell(&format!("skipped {path:?}: {}", hints::complete(&error.to_string())));
    }

    pub(super) fn tell(&self, text: &str) {
        self.bar.suspend(|| stderr::print(text));
    }
}

/// Whether the other files may still succeed.
fn concerns_one_file(error: &anyhow::Error) -> bool {
    if let Some(error) = error.downcast_ref::<io::Error>() {
        return !matches!(
            error.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::ReadOnlyFilesystem
        );
    }
    error.downcast_ref::<Error>().is_some_and(|error| {
        matches!(
            error.reason(),
            Reason::BadRequest
                | Reason::ConditionFailed
                | Reason::Corrupt
                | Reason::FileChanged
                | Reason::FileNotFound
                | Reason::HashMismatch
                | Reason::LimitReached
                | Reason::UploadEnded
        )
    })
}
