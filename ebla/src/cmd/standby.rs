//! `ebla standby`. Each command waits for its result, tells what it waits for, and prints the status.

use super::watched::{self, MASTERS_AWAY_MAX, may_pass, unless_interrupted};
use super::{confirm, context, note, output};
use crate::cli::{Global, Patience, Standby as Command};
use crate::operations::Context;
use crate::operations::standby::{self, CreateStandby, Demote, Standby};
use ebla_proto::v1::JobState;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Most causes pass within this time.
const TELL_AFTER: Duration = Duration::from_secs(3);

/// Runs one of the commands about standbys.
pub async fn run(global: &Global, command: Command) -> anyhow::Result<ExitCode> {
    let status = match command {
        Command::Status(wait) => standby::status(&context(global, wait).await?, &wait).await?,
        Command::Create(args) => {
            confirm(args.yes || !args.rejoin, "dropping all tables of this cluster")?;
            create(&context(global, args.wait).await?, &args).await?
        }
        Command::Demote(args) => {
            confirm(args.yes, "ending the timeline of this cluster")?;
            demote(&context(global, args.wait).await?, &args).await?
        }
        Command::Promote(args) => {
            confirm(
                args.yes || !(args.force || args.accept_loss),
                "giving up the writes that this standby lacks",
            )?;
            let context = context(global, args.wait).await?;
            let status = until("source", async || standby::promote(&context, &args).await).await?;
            status.waits_for.iter().for_each(|cause| note(&format!("warning: {cause}")));
            status
        }
    };
    output(global).one(&status, || status.to_string())?;
    Ok(ExitCode::SUCCESS)
}

async fn create(context: &Context, args: &CreateStandby) -> anyhow::Result<Standby> {
    let left = if args.rejoin { standby::status(context, &args.wait).await?.timeline } else { None };
    loop {
        let begun = standby::create(context, args).await?;
        if args.no_wait || begun.state == "following" {
            return Ok(begun);
        }
        let status = await_following(context, args).await?;
        // Otherwise the cluster has given the rejoin up, and the next request tells why.
        if status.timeline != left {
            return Ok(status);
        }
    }
}

async fn await_following(context: &Context, args: &CreateStandby) -> anyhow::Result<Standby> {
    let look = async || {
        let status = standby::status(context, &args.wait).await?;
        let Some(job) = status.job.filter(|_| status.state == "restoring") else { return Ok(status) };
        let next_step =
            "the standby has no tables yet, and retries: remove the cause, and see `ebla standby status`";
        let ended = watched::wait_until(&context.admin(), job, Patience::default(), |_| false).await?;
        // The standby cancels a restore to begin another, without a server that is down.
        if ended.state() != JobState::Cancelled {
            watched::done(ended).map_err(|error| error.context(next_step))?;
        }
        standby::status(context, &args.wait).await
    };
    until("following", look).await
}

/// Once the demotion has begun, this only watches it. Another request would undo a `promote --force`.
async fn demote(context: &Context, args: &Demote) -> anyhow::Result<Standby> {
    let has_begun = AtomicBool::new(false);
    let step = async || {
        if !has_begun.load(Ordering::Relaxed) {
            let status = standby::demote(context, args).await?;
            has_begun.store(status.state == "demoting", Ordering::Relaxed);
            return Ok(status);
        }
        let status = standby::status(context, &args.wait).await?;
        anyhow::ensure!(
            status.state != "source",
            "another command has taken this demotion back: the cluster takes writes"
        );
        Ok(status)
    };
    until("following", step).await
}

/// Repeats a call until the cluster is in the `wanted` state.
async fn until(wanted: &str, call: impl AsyncFn() -> anyhow::Result<Standby>) -> anyhow::Result<Standby> {
    let repeat = async {
        let (mut answered, mut told, began) = (None, None, Instant::now());
        loop {
            match call().await {
                Ok(status) if status.state == wanted => return Ok(status),
                Ok(status) => {
                    answered = Some(Instant::now());
                    let cause = status
                        .waits_for
                        .or_else(|| status.lag_ms.map(|ms| format!("{} s behind", ms / 1_000)));
                    if began.elapsed() >= TELL_AFTER && cause != told {
                        cause.iter().for_each(|cause| note(&format!("{}: {cause}", status.state)));
                        told = cause;
                    }
                }
                Err(error) => {
                    let is_away = error.downcast_ref().is_some_and(may_pass);
                    if !is_away || answered.is_none_or(|at| at.elapsed() > MASTERS_AWAY_MAX) {
                        return Err(error);
                    }
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    unless_interrupted(
        "the change may continue: `ebla standby status` shows the state, and the command can be repeated",
        repeat,
    )
    .await
}
