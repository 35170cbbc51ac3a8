//! `ebla backup drill`.

use crate::cli::{Global, Patience};
use crate::cmd::{context, note, output, watched};
use crate::exit::Failure;
use crate::operations::drill::{DrillBackup, DrillJob, start};
use ebla_client::Admin;

/// Begins a drill, and waits for it unless that is not wanted.
pub async fn run(global: &Global, args: DrillBackup) -> anyhow::Result<()> {
    let context = context(global, args.wait).await?;
    let mut drill = start(&context, &args).await?;
    for warning in &drill.warnings {
        note(&format!("warning: {warning}"));
    }
    if !args.no_wait {
        drill = DrillJob { warnings: drill.warnings, ..wait(&context.admin(), drill.job).await? };
    }
    for skipped in &drill.skipped {
        note(&format!("warning: table {} is not compared, because {}", skipped.table, skipped.reason));
    }
    output(global).one(&drill, || match drill.state {
        "done" => format!(
            "proved the restore from {} as of {}: {} tables with {} rows equal those of the cluster",
            drill.url,
            drill.ts,
            drill.tables.len(),
            drill.rows
        ),
        _ => format!("the drill runs: follow it with `ebla job wait {}{}`", drill.job, crate::hints::flags()),
    })
}

/// Ctrl-C cancels the job, which drops its scratch tables.
async fn wait(admin: &Admin, job: u64) -> anyhow::Result<DrillJob> {
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => {
            let outcome = match admin.cancel_job(job).await {
                Ok(_) => format!("job {job} is cancelled, and its scratch tables are dropped"),
                Err(error) => format!("job {job} was not cancelled, and drops its scratch tables at its end: {error}"),
            };
            Err(Failure::interrupted(&outcome).into())
        }
        ended = watched::look_until(admin, job, Patience::default(), |_| false) => {
            Ok(DrillJob::from(&watched::done(ended?)?))
        }
    }
}
