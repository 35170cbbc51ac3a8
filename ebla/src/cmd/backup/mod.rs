//! `ebla backup`: backups of tables in a directory or a bucket.
//!
//! One file per command: `create.rs`, `restore.rs`, `drill.rs`, `list.rs`, `describe.rs`, `verify.rs`, `prune.rs`,
//! `schedule.rs`, `timelines.rs`, and `attempts.rs` for `ebla backup log`.
//! `sample.rs` compares rows for `verify --sample`.
//! `buckets.rs` checks that files have their chunks.

mod attempts;
mod buckets;
mod create;
mod describe;
mod drill;
mod list;
mod prune;
mod restore;
mod sample;
mod schedule;
mod timelines;
mod verify;

use crate::cli::{Backup, Global};
use crate::cmd::dry_run;
use crate::operations::backup;
use crate::operations::dry_run::Checked;
use std::os::unix::fs::MetadataExt as _;
use std::process::ExitCode;

/// Runs one of the commands about backups.
pub async fn run(global: &Global, command: Backup) -> anyhow::Result<ExitCode> {
    match command {
        Backup::Create(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), backup::create, &args).await?
        }
        Backup::Create(Checked { args, .. }) => create::run(global, args).await?,
        Backup::Restore(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), backup::restore, &args).await?
        }
        Backup::Restore(Checked { args, .. }) => restore::run(global, args).await?,
        Backup::Drill(args) => drill::run(global, args).await?,
        Backup::List(at) => list::run(global, at).await?,
        Backup::Timelines(at) => timelines::run(global, at).await?,
        Backup::Describe(args) => describe::run(global, args).await?,
        Backup::Verify(args) => verify::run(global, args).await?,
        Backup::Prune(args) => prune::run(global, args).await?,
        Backup::Log(wait) => attempts::run(global, wait).await?,
        Backup::Schedule(command) => schedule::run(global, command).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Who asks, for the records: the user and the machine.
pub fn author() -> String {
    let name = |names: [&str; 3]| names.iter().find_map(|name| std::env::var(name).ok());
    let user = name(["EBLA_USER", "USER", "LOGNAME"]).unwrap_or_else(account);
    match std::fs::read_to_string("/etc/hostname") {
        Ok(host) if !host.trim().is_empty() => format!("{user}@{}", host.trim()),
        Ok(_) | Err(_) => user,
    }
}

/// The account of this process, by its name if it has one: nobody sets USER in a container.
fn account() -> String {
    let Ok(uid) = std::fs::metadata("/proc/self").map(|own| own.uid().to_string()) else {
        return "unknown".to_owned();
    };
    let known = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let mut accounts = known.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let name =
        accounts.find(|fields| fields.get(2) == Some(&uid.as_str())).map(|fields| fields[0].to_owned());
    name.unwrap_or_else(|| format!("uid-{uid}"))
}
