//! `ebla tablet`: tablets, their leaders and copies.

use super::{context, note, output};
use crate::cli::{Global, Tablet};
use crate::cmd::dry_run;
use crate::operations::dry_run::Checked;
use crate::operations::tablet;
use crate::operations::tablet::{TabletId, TransferLeader};
use crate::output::Output;
use std::process::ExitCode;

/// Lists tablets, describes one, compares its copies or lets another one lead it.
pub async fn run(global: &Global, command: Tablet) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Tablet::List(args) => {
            let tablets = tablet::list(&context(global, args.wait).await?, &args).await?;
            let columns = [
                "id",
                "table",
                "start",
                "end",
                "state",
                "leader",
                "epoch",
                "replicas",
                "in_sync",
                "degraded",
                "awaiting",
                "rows_estimate",
                "bytes",
            ];
            out.list(&columns, &tablets)?;
        }
        Tablet::Describe(args) => out.describe(&describe(global, args).await?)?,
        Tablet::Locate(args) => {
            out.describe(&tablet::locate(&context(global, args.wait).await?, &args).await?)?
        }
        Tablet::Split(args) => super::split::run(global, args, &mut out).await?,
        Tablet::Merge(args) => super::merge::run(global, args, &mut out).await?,
        Tablet::Move(args) => super::moves::move_tablet(global, args, &mut out).await?,
        Tablet::Verify(args) => super::verify::run(global, args, &mut out).await?,
        Tablet::Recover(args) => super::recover::run(global, args, &mut out).await?,
        Tablet::TransferLeader(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), tablet::transfer_leader, &args).await?
        }
        Tablet::TransferLeader(Checked { args, .. }) => transfer_leader(global, args, &mut out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Asks the tablet servers if the masters do not answer.
async fn describe(global: &Global, args: TabletId) -> anyhow::Result<tablet::Tablet> {
    let context = context(global, args.wait).await?;
    match tablet::describe(&context, &args).await {
        Err(error) if error.downcast_ref().is_some_and(ebla_client::Error::is_retryable) => {
            let Ok(tablet) = context.client.tablet_at_copies(args.id).await else { return Err(error) };
            note(&format!("{error}\nshowing what the reachable tablet servers report"));
            Ok(tablet::Tablet::new(context.notation, tablet))
        }
        answer => answer,
    }
}

async fn transfer_leader(global: &Global, args: TransferLeader, out: &mut Output) -> anyhow::Result<()> {
    let led = tablet::transfer_leader(&context(global, args.wait).await?, &args).await?;
    out.one(&led, || format!("server {} leads tablet {} in epoch {}", led.leader, led.tablet, led.epoch))
}
