//! Commands and flags of `ebla job`.

use super::Patience;
use crate::operations::dry_run::Checked;
use crate::operations::job::{JobId, ListJobs};
use clap::{Args, Subcommand};

#[derive(Subcommand, Debug)]
pub enum Job {
    /// List running and recently finished jobs
    List(ListJobs),
    /// Show one job
    Show(JobId),
    /// Wait until a job finishes; fail unless it succeeded
    Wait(WaitForJob),
    /// Cancel and roll back a job that has not reached its commit point
    Cancel(Checked<JobId>),
}

#[derive(Args, Debug)]
pub struct WaitForJob {
    /// Id of the job
    pub id: u64,
    #[command(flatten)]
    pub patience: Patience,
}
