//! `ebla backup create`.

use crate::cli::{Global, Patience};
use crate::cmd::{context, note, output, watched};
use crate::operations::backup::{BackupJob, CreateBackup, create};
use crate::output::counted;
use ebla_client::v1;

/// Begins a backup, and waits for it if that is wanted.
pub async fn run(global: &Global, args: CreateBackup) -> anyhow::Result<()> {
    let context = context(global, args.wait).await?;
    let (admin, begun) = (context.admin(), create(&context, &args).await?);
    begun.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    let done = if args.until_done {
        watched::wait(&admin, begun.job, Patience::default()).await?
    } else {
        // The timestamp is what the caller may want to continue with.
        watched::done(
            watched::wait_until(&admin, begun.job, Patience::default(), |job| work(job).ts > 0).await?,
        )?
    };
    let backup = work(&done);
    if done.state() == v1::JobState::Done && backup.tables == 0 {
        note(
            "warning: no table existed at that time, so the backup is empty: `ebla table list` shows what there is now",
        );
    }
    backup.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    let mut shown = BackupJob::from(&done);
    shown.warnings.extend(begun.warnings);
    output(global).one(&shown, || match done.state() {
        v1::JobState::Done => format!(
            "backup {} of {} at {}: {}, {} bytes in {}",
            backup.backup_id,
            counted(backup.tables, "table", "tables"),
            backup.ts,
            counted(backup.rows, "row", "rows"),
            backup.bytes,
            counted(backup.files, "file", "files")
        ),
        v1::JobState::Unspecified
        | v1::JobState::Running
        | v1::JobState::Failed
        | v1::JobState::Cancelled => {
            format!(
                "backup {} is under way: follow it with `ebla job wait {}{}`",
                backup.backup_id,
                done.id,
                crate::hints::flags()
            )
        }
    })
}

fn work(job: &v1::Job) -> v1::BackupWork {
    job.backup.clone().unwrap_or_default()
}
