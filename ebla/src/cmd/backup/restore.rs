//! `ebla backup restore`.

use crate::cli::{Global, Patience};
use crate::cmd::{context, note, output, watched};
use crate::operations::backup::{RestoreBackup, restore};

/// Begins a restore, and waits for it unless that is not wanted.
pub async fn run(global: &Global, args: RestoreBackup) -> anyhow::Result<()> {
    let context = context(global, args.wait).await?;
    let mut restored = restore(&context, &args).await?;
    for warning in &restored.warnings {
        note(&format!("warning: {warning}"));
    }
    if !restored.left_out.is_empty() {
        note(&format!(
            "warning: skipped {}: the target has no keys of these encrypted tables, so their values cannot \
             be read",
            restored.left_out.join(", ")
        ));
    }
    if !args.no_wait {
        let done = watched::wait(&context.admin(), restored.job, Patience::default()).await?;
        restored = restored.updated(&done);
    }
    let names = restored.tables.join(", ");
    output(global).one(&restored, || match restored.state {
        "done" => format!("restored {names} as of {}: {} rows", restored.ts, restored.rows),
        _ => format!(
            "{names} are being restored: follow it with `ebla job wait {}{}`",
            restored.job,
            crate::hints::flags()
        ),
    })
}
