//! Commands and flags of `ebla masters`.

use super::{Advertised, MasterKeys, Patience, Wait};
use crate::parse;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub enum Masters {
    /// List all masters
    List(Wait),
    /// Add a master that was started with --join, and wait until it has a vote
    Add(AddMaster),
    /// Let a master that was started with --join take the place of another one, and wait until it has
    Replace(ReplaceMaster),
    /// Remove a master, and wait until it has no vote
    Remove(RemoveMaster),
    /// After the loss of all masters: make a new one out of what tablet servers kept
    Rebuild(RebuildMasters),
}

#[derive(Args, Debug)]
pub struct AddMaster {
    /// HOST:PORT of the new master: the address that it advertises
    #[arg(value_parser = parse::reachable_address)]
    pub address: String,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct ReplaceMaster {
    /// Id of the master that goes
    pub id: u64,
    /// The new master: the address that it advertises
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
    /// Tablet servers that run, separated by commas; the others are found through them
    #[arg(
        long,
        required = true,
        value_parser = parse::address,
        value_delimiter = ',',
        value_name = "HOST:PORT,..."
    )]
    pub from_servers: Vec<String>,
    /// Also look into the newest backup there, in case the servers kept nothing
    #[arg(long, value_name = "URL")]
    pub from_backup: Option<String>,
    /// Only show what the servers kept
    #[arg(long)]
    pub dry_run: bool,
    /// Address of the new master; clients and servers find it at once if a lost one had it
    #[arg(
        long,
        required_unless_present = "dry_run",
        value_parser = parse::address,
        value_name = "HOST:PORT"
    )]
    pub listen: Option<String>,
    /// Address at which clients and servers reach the new master; default: --listen
    #[arg(long, value_name = "HOST[:PORT]")]
    pub advertise: Option<Advertised>,
    /// The file of the same flag of the lost masters, for the command that is printed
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
