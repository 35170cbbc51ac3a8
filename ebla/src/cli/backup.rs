//! Commands and flags of `ebla backup`.

use super::Wait;
use crate::parse;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Backup {
    /// Back up a consistent snapshot of tables to S3 or a directory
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
    /// List all backup and restore attempts, with their results
    Log(Wait),
    /// Schedule automatic backups
    #[command(subcommand)]
    Schedule(Schedule),
}

#[derive(Args, Debug)]
pub struct CreateBackup {
    /// Backup target: s3://BUCKET/PREFIX, or file:///DIRECTORY for a directory shared by all servers
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Timestamp of the snapshot; `now` includes every write acknowledged so far
    #[arg(
        long,
        default_value = "now",
        allow_hyphen_values = true,
        value_parser = parse::at_or_now,
        value_name = "TS|now"
    )]
    pub at: parse::AtOrNow,
    /// Take an incremental backup: only the changes since this backup at the same target
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub incremental_from: Option<String>,
    /// Upload rate limit per server, in bytes per second; default: what one idle CPU core can send
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Encrypt the files with the servers' backup key (EBLA_BACKUP_KEY_FILE)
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
    /// Backup target: s3://BUCKET/PREFIX, or file:///DIRECTORY for a directory shared by all servers
    #[arg(long, alias = "to", value_name = "URL")]
    pub from: String,
    /// Id of the backup; default: this cluster's newest backup
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub id: Option<String>,
    /// Only this table
    #[arg(long, value_parser = parse::name, value_name = "TABLE")]
    pub table: Option<String>,
    /// Restore the table under this name
    #[arg(long = "as", requires = "table", value_parser = parse::name, value_name = "NEWNAME")]
    pub new_name: Option<String>,
    /// Replication factor (copies of each tablet); default: that of the original table
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Download rate limit per server, in bytes per second; default: what half a CPU core can fetch
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Start the restore and return without waiting
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct BackupsAt {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long = "to", visible_alias = "from", value_name = "URL")]
    pub url: String,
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
    /// Remove the files; without this flag they are only listed
    #[arg(long)]
    pub yes: bool,
}

#[derive(Subcommand, Debug)]
pub enum Schedule {
    /// Back up to a target at regular intervals
    Set(SetSchedule),
    /// List the backup schedules
    List(Wait),
    /// Remove the schedule of a target; existing backups are kept
    Remove(RemoveSchedule),
}

#[derive(Args, Debug)]
pub struct SetSchedule {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    /// Interval between backups, from start to start
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub every: Duration,
    /// Interval between full backups, from start to start; default: 24h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub full_every: Option<Duration>,
    /// Number of backups to keep, in addition to the backups they depend on
    #[arg(long, default_value = "7", value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub keep: u32,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Upload rate limit per server, in bytes per second; default: what one idle CPU core can send
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Encrypt the files with the servers' backup key (EBLA_BACKUP_KEY_FILE)
    #[arg(long)]
    pub encrypt: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct RemoveSchedule {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    #[command(flatten)]
    pub wait: Wait,
}
