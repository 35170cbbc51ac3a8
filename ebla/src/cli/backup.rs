//! Commands and flags of `ebla backup` and `ebla standby`.

use super::{MasterKeys, Wait};
use crate::operations::backup::{CreateBackup, RestoreBackup};
use crate::operations::backup_list::BackupsAt;
use crate::operations::drill::DrillBackup;
use crate::operations::dry_run::Checked;
use crate::operations::schedule::{RemoveSchedule, SetSchedule};
use crate::operations::standby::{CreateStandby, Demote, Promote};
use crate::parse;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Backup {
    /// Back up a consistent snapshot of tables to S3 or a directory
    Create(Checked<CreateBackup>),
    /// Restore tables from a backup; existing tables are never changed
    Restore(Checked<RestoreBackup>),
    /// Prove a restore: restore the newest moment into scratch tables, compare them with the cluster, and drop them
    Drill(DrillBackup),
    /// List the backups at a target; needs no cluster
    List(BackupsAt),
    /// List the continuous backups at a target, and the times that they can restore; needs no cluster
    Timelines(BackupsAt),
    /// Describe a backup, the newest by default; needs no cluster
    Describe(DescribeBackup),
    /// Check every file of every backup and timeline at a target; needs no cluster
    Verify(VerifyBackups),
    /// Remove files that no backup needs, such as those of unfinished backups
    Prune(PruneBackups),
    /// List all backup and restore attempts, with their results
    Log(Wait),
    /// Schedule automatic backups
    #[command(subcommand)]
    Schedule(Schedule),
}

#[derive(Args, Debug)]
pub struct DescribeBackup {
    /// Id of the backup; default: the newest
    #[arg(value_name = "ID")]
    pub id: Option<String>,
    /// Same as the ID argument
    #[arg(long = "id", value_name = "ID", conflicts_with = "id", id = "id_flag")]
    pub id_flag: Option<String>,
    #[command(flatten)]
    pub at: BackupsAt,
}

#[derive(Args, Debug)]
pub struct VerifyBackups {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long = "from", visible_alias = "to", value_name = "URL")]
    pub url: String,
    /// Only this backup and the backups it depends on
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub id: Option<String>,
    /// Also compare this percentage of the rows, such as 10%, with the live tables. The backup must come from
    /// this cluster, and the tables must still be readable at its timestamp
    #[arg(long, value_parser = parse::share, value_name = "PERCENT")]
    pub sample: Option<parse::Share>,
    #[command(flatten)]
    pub master_keys: MasterKeys,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct PruneBackups {
    #[command(flatten)]
    pub at: BackupsAt,
    /// Keep unfinished backups modified within this time, such as 1h. By default, a backup that the cluster
    /// has abandoned is removed at once; if the cluster does not know it or is unreachable, it is removed
    /// after 2m of inactivity
    #[arg(long, value_parser = parse::age, value_name = "DURATION")]
    pub min_age: Option<Duration>,
    /// Remove this old timeline instead, with its backups
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub timeline: Option<String>,
    /// Remove the timeline although it may have the last copy of some writes
    #[arg(long, requires = "timeline")]
    pub accept_loss: bool,
    /// Remove the files; without this flag they are only listed
    #[arg(long)]
    pub yes: bool,
}

#[derive(Subcommand, Debug)]
pub enum Schedule {
    /// Back up to a target at regular intervals; an existing schedule keeps the settings that are not named
    Set(Checked<SetSchedule>),
    /// List the backup schedules
    List(Wait),
    /// Remove the schedule of a target; existing backups are kept
    Remove(Checked<RemoveSchedule>),
}

#[derive(Subcommand, Debug)]
pub enum Standby {
    /// Make this empty cluster a read-only copy that follows a continuous backup
    Create(CreateStandby),
    /// Show this cluster's role, its lag and what it waits for
    Status(Wait),
    /// Refuse writes in this cluster, so that a standby can take over without a loss
    Demote(Demote),
    /// Make this standby take writes
    Promote(Promote),
}
