//! Commands and flags that help to find the cause of a fault.

use super::Wait;
use crate::parse;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub enum FindCause {
    /// Write the state, logs, metrics and CPU profile of every process into one archive
    Bundle(Bundle),
}

#[derive(Args, Debug)]
pub struct Bundle {
    /// File to write, a compressed tar archive such as bundle.tar.gz
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
    /// Duration of the CPU profile, up to 5m; `off`: no profile
    #[arg(long, default_value = "60s", value_parser = parse::interval, value_name = "TIME")]
    pub profile: parse::Interval,
    /// Include row keys, which are omitted by default; values are never included
    #[arg(long)]
    pub keys: bool,
    #[command(flatten)]
    pub wait: Wait,
}
