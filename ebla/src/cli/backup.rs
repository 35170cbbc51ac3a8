//! Commands and flags of `ebla backup`.

use super::Wait;
use crate::parse;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Backup {
    /// Back up tables as of one timestamp to a target
    Create(CreateBackup),
    /// Restore tables from a backup; existing tables are never changed
    Restore(RestoreBackup),
    /// List the backups at a target; needs no cluster
    List(BackupsAt),
    /// Describe a backup, the newest by default; needs no cluster
    Describe(DescribeBackup),
    /// Check every file of every backup at a target; needs no cluster
    Verify(VerifyBackups),
    /// Remove files that no backup needs, such as those of unfinished backups
    Prune(PruneBackups),
    /// List all attempts to back up and restore, with their results
    Log(Wait),
    /// Schedule automatic backups
    #[command(subcommand)]
    Schedule(Schedule),
}

#[derive(Args, Debug)]
pub struct CreateBackup {
    /// Target: s3://BUCKET/PREFIX or file:///DIRECTORY, a directory that every server sees
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Timestamp of the backup; `now` includes every write acknowledged before
    #[arg(
        long,
        default_value = "now",
        allow_hyphen_values = true,
        value_parser = parse::at_or_now,
        value_name = "TS|now"
    )]
    pub at: parse::AtOrNow,
    /// Back up only changes since this backup at the same target
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub incremental_from: Option<String>,
    /// Maximum bytes per second that each server sends; default: what one otherwise idle core can send
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Encrypt the files with the key of the servers (EBLA_BACKUP_KEY_FILE)
    #[arg(long)]
    pub encrypt: bool,
    /// Wait until the backup is done
    #[arg(long = "wait")]
    pub until_done: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct RestoreBackup {
    /// Target with the backup: s3://BUCKET/PREFIX or file:///DIRECTORY, a directory that every server sees
    #[arg(long, alias = "to", value_name = "URL")]
    pub from: String,
    /// Id of the backup; default: the newest of this cluster
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub id: Option<String>,
    /// Only this table
    #[arg(long, value_parser = parse::name, value_name = "TABLE")]
    pub table: Option<String>,
    /// New name of the table
    #[arg(long = "as", requires = "table", value_parser = parse::name, value_name = "NEWNAME")]
    pub new_name: Option<String>,
    /// Copies of each tablet; default: as many as the table had
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Maximum bytes per second that each server fetches; default: what half a core can fetch
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Return when the restore has begun
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct BackupsAt {
    /// Target with the backups: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long = "to", visible_alias = "from", value_name = "URL")]
    pub url: String,
}

#[derive(Args, Debug)]
pub struct DescribeBackup {
    /// Id of the backup; default: the newest
    #[arg(value_name = "ID")]
    pub id: Option<String>,
    /// Id of the backup, as a flag
    #[arg(long = "id", value_name = "ID", conflicts_with = "id", id = "id_flag")]
    pub id_flag: Option<String>,
    #[command(flatten)]
    pub at: BackupsAt,
}

#[derive(Args, Debug)]
pub struct VerifyBackups {
    /// Target with the backups: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long = "from", visible_alias = "to", value_name = "URL")]
    pub url: String,
    /// Only this backup and those that it builds on
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub id: Option<String>,
    /// Also compare this share of the rows, such as 10%, with the cluster's tables, if the backup
    /// is of this cluster and the tables can still be read at its timestamp
    #[arg(long, value_parser = parse::share, value_name = "PERCENT")]
    pub sample: Option<parse::Share>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct PruneBackups {
    #[command(flatten)]
    pub at: BackupsAt,
    /// Keep unfinished backups that were written to within this time, such as 1h. Default: a backup
    /// that the cluster no longer makes is removed at once; one that the cluster does not know, or
    /// if the cluster does not answer, after 2m without a sign of life
    #[arg(long, value_parser = parse::age, value_name = "DURATION")]
    pub min_age: Option<Duration>,
    /// Remove the files; without this flag they are only listed
    #[arg(long)]
    pub yes: bool,
}

#[derive(Subcommand, Debug)]
pub enum Schedule {
    /// Make backups to a target at regular intervals
    Set(SetSchedule),
    /// Show the schedules
    List(Wait),
    /// Make no more backups to a target; existing backups stay
    Remove(RemoveSchedule),
}

#[derive(Args, Debug)]
pub struct SetSchedule {
    /// Target of the backups
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    /// Time from the start of one backup to the start of the next
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub every: Duration,
    /// Time from the start of one full backup to the start of the next full one; default: 24h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub full_every: Option<Duration>,
    /// Number of backups to keep, besides those that they build on
    #[arg(long, default_value = "7", value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub keep: u32,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Maximum bytes per second that each server sends; default: what one otherwise idle core can send
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Encrypt the files with the key of the servers (EBLA_BACKUP_KEY_FILE)
    #[arg(long)]
    pub encrypt: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct RemoveSchedule {
    /// Target of the backups
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    #[command(flatten)]
    pub wait: Wait,
}
