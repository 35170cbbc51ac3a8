//! Dry runs of administrative calls.

use crate::admin::Admin;
use crate::error::Error;
use crate::retries::{ACCEPTED, admin};
use ebla_proto::v1;
use ebla_proto::v1::check_job_request::Job;

impl Admin {
    /// The warnings about a change that the masters would accept now.
    pub(crate) async fn check_job(&self, job: Job) -> Result<Vec<String>, Error> {
        let request = v1::CheckJobRequest { job: Some(job) };
        let call = |line| async { admin(line).check_job(request.clone()).await };
        Ok(self.ask(call).await?.warnings)
    }

    /// In a dry run, checks a change and returns only its refusal. Otherwise does nothing.
    pub(crate) async fn end_dry_run(&self, job: Job) -> Result<(), Error> {
        let Ok(accepted) = ACCEPTED.try_with(Clone::clone) else { return Ok(()) };
        // The receiver drops this future.
        let _ = accepted.send(Box::pin(self.check_job(job)).await?).await;
        std::future::pending().await
    }
}
