//! `ebla job`: jobs of the cluster, with their progress and results.

use super::{connect, context, output, watched};
use crate::cli::{Global, Job};
use crate::cmd::dry_run;
use crate::operations::dry_run::Checked;
use crate::operations::job;
use std::process::ExitCode;

const COLUMNS: [&str; 12] =
    ["id", "kind", "state", "tablet", "other", "children", "from", "to", "progress", "eta_s", "by", "error"];

/// Lists jobs, shows one, waits for it or ends it.
pub async fn run(global: &Global, command: Job) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Job::List(args) => {
            out.list(&COLUMNS, &job::list(&context(global, args.wait).await?, &args).await?)?
        }
        Job::Show(args) => out.describe(&job::describe(&context(global, args.wait).await?, &args).await?)?,
        Job::Wait(args) => {
            let admin = connect(global, args.patience.of_an_answer()).await?.admin();
            let job = watched::wait_until(&admin, args.id, args.patience, |_| false).await?;
            out.describe(&job::Job::from(&job))?;
            watched::done(job)?;
        }
        Job::Cancel(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), job::cancel, &args).await?
        }
        Job::Cancel(Checked { args, .. }) => {
            let job = job::cancel(&context(global, args.wait).await?, &args).await?;
            out.one(&job, || format!("job {} is cancelled", args.id))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
