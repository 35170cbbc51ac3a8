//! Commands and flags of `ebla server`.

use super::Wait;
use crate::operations::dry_run::Checked;
use crate::operations::server::{DeclareDead, EmptyServer, ServerAct};
use crate::parse;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Server {
    /// List all tablet servers
    List(Wait),
    /// Transfer all tablet leaders off a server, and wait until that is done; the server keeps its copies
    Drain(Checked<EmptyServer>),
    /// Move all copies off a server, and wait until it holds none
    Decommission(Checked<EmptyServer>),
    /// Undo drain or decommission: the server may lead and hold copies again
    Activate(Checked<ServerAct>),
    /// Remove a server that is gone and holds no copies from the cluster
    Forget(Checked<ServerAct>),
    /// Declare servers permanently lost, along with any data that only they hold; --dry-run shows what is
    /// lost
    DeclareDead(DeclareDead),
    /// Discard the copies on a server that the masters reject because its metadata is newer than theirs
    DiscardCopies(DiscardCopies),
    /// Check whether a master or tablet server can stop now without an outage; exit with code 1 if not
    RestartCheck(CheckRestart),
}

#[derive(Args, Debug)]
pub struct DiscardCopies {
    /// The server named in the `ebla status` warning: its HOST:PORT, or its id, such as 3 or s3
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    /// Only show what the server would discard
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct CheckRestart {
    /// The process: id of a tablet server, such as 3 or s3, or HOST:PORT of a tablet server or master
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    /// Wait until it is safe to stop
    #[arg(long = "wait")]
    pub until_free: bool,
    /// Ignore tables that have a single copy or need all their copies, which are unavailable during any restart
    #[arg(long)]
    pub allow_single_copies: bool,
    /// Timeout, such as 5m; default: 10s, or no limit with --wait
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}
