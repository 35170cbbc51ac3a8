//! Commands and flags of `ebla job`, and how long people wait for one.

use super::Wait;
use crate::parse;
use clap::{Args, Subcommand};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Job {
    /// List running and recently finished jobs
    List(ListJobs),
    /// Show one job
    Show(JobId),
    /// Wait until a job finishes; fail unless it succeeded
    Wait(WaitForJob),
    /// Cancel and roll back a job that has not reached its commit point
    Cancel(JobId),
}

#[derive(Args, Debug)]
pub struct ListJobs {
    /// Only running jobs
    #[arg(long)]
    pub running: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct JobId {
    /// Id of the job
    pub id: u64,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct WaitForJob {
    /// Id of the job
    pub id: u64,
    #[command(flatten)]
    pub patience: Patience,
}

/// How long to wait for a job that the cluster works at.
#[derive(Args, Clone, Copy, Default, Debug)]
pub struct Patience {
    /// How long to wait, such as 5m; default: until the job finishes. The job continues after a timeout
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}

impl Patience {
    /// How long to wait for a single answer meanwhile.
    pub fn of_an_answer(self) -> Wait {
        self.timeout.map_or_else(Wait::default, |timeout| Wait { timeout })
    }
}
