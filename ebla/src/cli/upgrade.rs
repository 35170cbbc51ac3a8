//! Commands and flags of `ebla upgrade`.

use super::Wait;
use clap::{Args, Subcommand};

#[derive(Subcommand, Debug)]
pub enum Upgrade {
    /// Show the cluster version, and the newest version that each master and tablet server supports
    Status(Wait),
    /// Enable the features and safer defaults of the new release; after this, you cannot downgrade
    Finalize(FinalizeUpgrade),
}

#[derive(Args, Debug)]
pub struct FinalizeUpgrade {
    /// Back up to this target first; default: the target of each backup schedule
    #[arg(long, value_name = "URL")]
    pub backup_to: Option<String>,
    /// Skip the backup
    #[arg(long, conflicts_with = "backup_to")]
    pub no_backup: bool,
    /// Ignore offline masters and tablet servers; they can rejoin only with the new release
    #[arg(long)]
    pub ignore_offline: bool,
    #[command(flatten)]
    pub wait: Wait,
}
