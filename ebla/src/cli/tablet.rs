//! Commands and flags of `ebla tablet`.

use super::Wait;
use crate::operations::dry_run::Checked;
use crate::operations::split::SplitFlags;
use crate::operations::tablet::{ListTablets, LocateKey, MergeTablets, MoveTablet, TabletId, TransferLeader};
use crate::parse;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Tablet {
    /// List the tablets of one table or of all tables
    List(ListTablets),
    /// Describe one tablet
    Describe(TabletId),
    /// Describe the tablet that has a key
    Locate(LocateKey),
    /// Transfer leadership to the copy on another server, and wait until it is the leader
    TransferLeader(Checked<TransferLeader>),
    /// Split a tablet, and wait until the new tablets are available; no data is moved
    Split(SplitTablet),
    /// Merge two adjacent tablets, and wait until the new tablet is available
    Merge(MergeTablets),
    /// Move a copy from one server to another, and wait until that is done
    Move(MoveTablet),
    /// Compare the rows of all copies, and replace any copy that differs from the majority
    Verify(VerifyTablet),
    /// Force leaderless tablets to elect a leader from the surviving copies; writes that only the other
    /// copies have are lost
    Recover(RecoverTablets),
}

#[derive(Args, Debug)]
#[group(id = "where_to_split", required = true, multiple = false, args = ["key", "at", "parts"])]
#[command(
    override_usage = "ebla tablet split [OPTIONS] <TABLE> <KEY>\n       ebla tablet split [OPTIONS] <ID> <--at <KEY>|--parts <N>>"
)]
pub struct SplitTablet {
    /// Name of the table if a key follows; otherwise the id of the tablet
    #[arg(value_name = "TABLE|ID")]
    pub name: String,
    /// Split the tablet that has this key, so that the key begins a new tablet
    pub key: Option<OsString>,
    #[command(flatten)]
    pub how: SplitFlags,
}

#[derive(Args, Debug)]
#[group(id = "what_to_recover", required = true, multiple = false, args = ["ids", "all"])]
pub struct RecoverTablets {
    /// Ids of the tablets
    #[arg(value_name = "ID")]
    pub ids: Vec<u64>,
    /// Recover every tablet that cannot elect a leader, including those of system tables
    #[arg(long)]
    pub all: bool,
    /// Confirm an unclean leader election: the missing copies are permanently lost
    #[arg(long, required = true)]
    pub unclean: bool,
    /// Recover without a prompt; otherwise the command shows what would be lost, and asks on a terminal
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct VerifyTablet {
    /// Id of the tablet
    pub id: u64,
    /// Only compare; do not replace any copy
    #[arg(long, conflicts_with = "replace_on")]
    pub dry_run: bool,
    /// If copies differ and there is no majority, replace the copy on this server: its id, such as 3 or s3,
    /// or its HOST:PORT
    #[arg(long, value_parser = parse::server, value_name = "SERVER")]
    pub replace_on: Option<parse::ServerName>,
    /// Timeout for the comparison, such as 5m; default: none
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}
