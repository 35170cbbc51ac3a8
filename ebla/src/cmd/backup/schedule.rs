//! `ebla backup schedule`: automatic backups.

use crate::cli::{Global, Schedule};
use crate::cmd::dry_run;
use crate::cmd::{consent, context, output};
use crate::operations::dry_run::Checked;
use crate::operations::schedule;

const COLUMNS: [&str; 10] = [
    "url",
    "every_s",
    "full_every_s",
    "keep",
    "continuous",
    "drill_every_s",
    "last_id",
    "next",
    "failures",
    "error",
];

/// Sets, shows or removes schedules.
pub async fn run(global: &Global, command: Schedule) -> anyhow::Result<()> {
    let mut out = output(global);
    match command {
        Schedule::Set(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), schedule::set, &args).await
        }
        Schedule::Set(Checked { mut args, .. }) => {
            let context = context(global, args.wait).await?;
            args.consent = consent(args.consent, schedule::loss(&context, &args)).await?;
            let schedule = schedule::set(&context, &args).await?;
            out.one(&schedule, || {
                let rounds = if schedule.continuous { ", and its changes every second" } else { "" };
                let drills = schedule.drill_every_s.map(|s| format!("; a drill every {} s", s.floor()));
                let (url, drills) = (&schedule.url, drills.unwrap_or_default());
                format!("a backup to {url} every {} s{rounds}{drills}", schedule.every_s.floor())
            })
        }
        Schedule::List(wait) => {
            out.list(&COLUMNS, &schedule::list(&context(global, wait).await?, &wait).await?)
        }
        Schedule::Remove(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), schedule::remove, &args).await
        }
        Schedule::Remove(Checked { args, .. }) => {
            let removed = schedule::remove(&context(global, args.wait).await?, &args).await?;
            out.one(&removed, || format!("removed the backup schedule to {}", args.to))
        }
    }
}
