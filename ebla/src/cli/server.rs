//! Commands and flags of `ebla server`.

use super::{Patience, Wait};
use crate::parse;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Server {
    /// List all tablet servers
    List(Wait),
    /// Hand all leaderships of a server over to others, and wait until it leads nothing; it keeps its copies
    Drain(EmptyServer),
    /// Move all copies off a server, and wait until it holds none
    Decommission(EmptyServer),
    /// Undo drain or decommission: the server may lead and hold copies again
    Activate(ServerAct),
    /// Forget a server that is gone and holds no copies
    Forget(ServerAct),
    /// Give up servers that are gone for good, with all data that only they hold; --dry-run names the cost
    DeclareDead(DeclareDead),
    /// Discard the copies of a server that the masters refuse because it has seen newer metadata
    DiscardCopies(DiscardCopies),
    /// Check whether a master or tablet server may stop now while others serve; the exit code is 1 if not
    RestartCheck(CheckRestart),
}

#[derive(Args, Debug)]
pub struct ServerAct {
    /// The server: its id, such as 3 or s3, or its HOST:PORT
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct EmptyServer {
    /// The server: its id, such as 3 or s3, or its HOST:PORT
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct DeclareDead {
    /// The server: its id, such as 3 or s3, or its HOST:PORT
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    /// Other servers that are gone, too
    #[arg(value_parser = parse::server)]
    pub others: Vec<parse::ServerName>,
    /// Only show what would be lost
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct DiscardCopies {
    /// The server, as the warning of `ebla status` names it: its HOST:PORT, or its id, such as 3 or s3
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
    /// Wait until it may stop
    #[arg(long = "wait")]
    pub until_free: bool,
    /// Pass over tables with a single copy, which are unavailable during every restart
    #[arg(long)]
    pub allow_single_copies: bool,
    /// How long to wait, such as 5m; default: 10s for an answer, and no limit with --wait
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}
