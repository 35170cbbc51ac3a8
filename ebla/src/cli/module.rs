//! Commands and flags of `ebla module`.

use super::Wait;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub enum Module {
    /// Create the tables of a module, and add its missing files and rows
    Load(LoadModule),
}

#[derive(Args, Debug)]
pub struct LoadModule {
    /// Folder that contains module.json
    pub dir: PathBuf,
    /// Replace rows and files that differ from those of the module
    #[arg(long)]
    pub overwrite: bool,
    /// Write nothing; check the module and show what would change
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub wait: Wait,
}
