//! Commands and flags of `ebla masters`.

use super::{Advertised, MasterKeys, Patience, Wait};
use crate::parse;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub enum Masters {
    /// List all masters
    List(Wait),
    /// Add a master that was started with --join, and wait until it is a voting member
    Add(AddMaster),
    /// Replace a master with one that was started with --join, and wait until that is done
    Replace(ReplaceMaster),
    /// Remove a master, and wait until it is no longer a voting member
    Remove(RemoveMaster),
    /// Recover from the loss of all masters: build a new master from the metadata on the tablet servers
    Rebuild(RebuildMasters),
}

#[derive(Args, Debug)]
pub struct AddMaster {
    /// Advertised address of the new master, as HOST:PORT
    #[arg(value_parser = parse::reachable_address)]
    pub address: String,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct ReplaceMaster {
    /// Id of the master to replace
    pub id: u64,
    /// Advertised address of the new master
    #[arg(long, value_parser = parse::reachable_address, value_name = "HOST:PORT")]
    pub with: String,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct RemoveMaster {
    /// Id of the master
    pub id: u64,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct RebuildMasters {
    /// Comma-separated addresses of running tablet servers; the others are discovered through them
    #[arg(
        long,
        required = true,
        value_parser = parse::address,
        value_delimiter = ',',
        value_name = "HOST:PORT,..."
    )]
    pub from_servers: Vec<String>,
    /// Also read the newest backup at this target, in case the servers have no metadata
    #[arg(long, value_name = "URL")]
    pub from_backup: Option<String>,
    /// Only show what metadata the servers have
    #[arg(long)]
    pub dry_run: bool,
    /// Address of the new master; if you reuse a lost master's address, clients and servers find it at once
    #[arg(
        long,
        required_unless_present = "dry_run",
        value_parser = parse::address,
        value_name = "HOST:PORT"
    )]
    pub listen: Option<String>,
    /// Address that the new master advertises to clients and servers; default: --listen
    #[arg(long, value_name = "HOST[:PORT]")]
    pub advertise: Option<Advertised>,
    /// The --admin-token-file of the lost masters; used in the start command that is printed
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    #[command(flatten)]
    pub master_keys: MasterKeys,
    /// Empty data directory of the new master, on this machine
    #[arg(long, required_unless_present = "dry_run", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}
