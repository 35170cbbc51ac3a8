//! `ebla balancer`: automatic splits, merges and moves, and their reasons.

use super::{context, note, output};
use crate::cli::{Balancer, Global};
use crate::cmd::dry_run;
use crate::operations::balancer::{self, BalancerStatus, Paused};
use crate::operations::dry_run::Checked;
use std::process::ExitCode;

const COLUMNS: [&str; 5] = ["time", "tablet", "action", "outcome", "reason"];

const PLANNED_COLUMNS: [&str; 3] = ["tablet", "action", "reason"];

/// Shows it, pauses it, lets it continue, or explains.
pub async fn run(global: &Global, command: Balancer) -> anyhow::Result<ExitCode> {
    match command {
        Balancer::Status(args) => status(global, args).await?,
        Balancer::Pause(Checked { args, dry_run: true }) => {
            dry_run::run((global, args), balancer::pause, &args).await?
        }
        Balancer::Pause(Checked { args: wait, .. }) => {
            print(global, &balancer::pause(&context(global, wait).await?, &wait).await?)?
        }
        Balancer::Resume(Checked { args, dry_run: true }) => {
            dry_run::run((global, args), balancer::resume, &args).await?
        }
        Balancer::Resume(Checked { args: wait, .. }) => {
            print(global, &balancer::resume(&context(global, wait).await?, &wait).await?)?
        }
        Balancer::Why(args) => {
            let explained = balancer::explain(&context(global, args.wait).await?, &args).await?;
            let mut out = output(global);
            out.one(&explained, || explained.findings.join("\n"))?;
            if out.is_table() && !explained.decisions.is_empty() {
                out.list_whole(&COLUMNS, &explained.decisions)?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn status(global: &Global, args: BalancerStatus) -> anyhow::Result<()> {
    let status = balancer::status(&context(global, args.wait).await?, &args).await?;
    let (state, mut out) = (status.state, output(global));
    out.one(&status, || {
        format!("the balancer is {state}: {} rounds, the last took {} us", status.rounds, status.round_us)
    })?;
    if out.is_table() && !status.decisions.is_empty() {
        out.list_whole(&COLUMNS, &status.decisions)?;
    }
    if out.is_table()
        && let Some(planned) = &status.planned
    {
        note(&format!("the balancer would start {} steps now:", planned.len()));
        out.list_whole(&PLANNED_COLUMNS, planned)?;
    }
    if out.is_table() {
        for hot in &status.hot_keys {
            note(&format!(
                "the key {} of table {} has {} % of the requests of tablet {}: no split can divide them",
                hot.key, hot.table, hot.percent, hot.tablet
            ));
        }
    }
    Ok(())
}

fn print(global: &Global, answer: &Paused) -> anyhow::Result<()> {
    let line = if answer.paused { "the balancer is paused" } else { "the balancer is running again" };
    output(global).one(answer, || line.to_owned())
}
