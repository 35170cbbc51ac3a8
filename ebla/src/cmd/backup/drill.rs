//! `ebla backup drill`.

use crate::cli::{Global, Patience};
use crate::cmd::{context, note, output, watched};
use crate::exit::Failure;
use crate::operations::drill::{DrillBackup, DrillJob, start};
use crate::output::counted;
use ebla_client::Admin;
use std::pin::pin;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

/// How long Ctrl-C waits for an answer that is under way, to learn which job to cancel.
const ANSWER_PATIENCE: Duration = Duration::from_secs(2);

/// Begins a drill, and waits for it unless that is not wanted. Ctrl-C cancels it.
pub async fn run(global: &Global, args: DrillBackup) -> anyhow::Result<()> {
    let context = context(global, args.wait).await?;
    let admin = context.admin();
    let mut interrupts = signal(SignalKind::interrupt())?;
    let mut starting = pin!(start(&context, &args));
    let mut drill = tokio::select! {
        started = &mut starting => started?,
        _ = interrupts.recv() => {
            let Ok(Ok(drill)) = timeout(ANSWER_PATIENCE, starting).await else {
                return Err(Failure::interrupted("the drill has not started").into());
            };
            return Err(cancel(&admin, drill.job).await.into());
        }
    };
    for warning in &drill.warnings {
        note(&format!("warning: {warning}"));
    }
    if !args.no_wait {
        let ended = tokio::select! {
            ended = watched::look_until(&admin, drill.job, Patience::default(), |_| false) => watched::done(ended?)?,
            _ = interrupts.recv() => return Err(cancel(&admin, drill.job).await.into()),
        };
        drill = DrillJob { warnings: drill.warnings, ..DrillJob::from(&ended) };
    }
    for skipped in &drill.skipped {
        note(&format!("warning: table {} is not compared, because {}", skipped.table, skipped.reason));
    }
    output(global).one(&drill, || match drill.state {
        "done" => format!(
            "proved the restore from {} as of {}: no difference to the cluster in {} with {}",
            drill.url,
            drill.ts,
            counted(drill.tables.len() as u64, "table", "tables"),
            counted(drill.rows, "row", "rows")
        ),
        _ => format!("the drill runs: follow it with `ebla job wait {}{}`", drill.job, crate::hints::flags()),
    })
}

async fn cancel(admin: &Admin, job: u64) -> Failure {
    Failure::interrupted(match admin.cancel_job(job).await {
        Ok(_) => format!("job {job} is cancelled, and its scratch tables are dropped"),
        Err(error) => {
            format!("job {job} was not cancelled, and drops its scratch tables at its end: {error}")
        }
    })
}
