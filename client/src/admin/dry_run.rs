//! Dry runs of administrative calls.

use crate::admin::Admin;
use crate::error::Error;
use crate::retries::admin;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::check_job_request::Job;
use tokio::sync::mpsc;

tokio::task_local! {
    /// Gets the warnings of the first change that the masters would accept.
    static ACCEPTED: mpsc::Sender<Vec<String>>;
}

/// Runs `work` up to its first administrative change, which the masters check and do not make. Returns their warnings.
///
/// It does not hold back writes of rows, nor the calls of tasks that `work` spawns.
///
/// # Errors
/// Those of `work`, which gets the refusal that the change would get.
pub async fn dry_run<T, E>(work: impl Future<Output = Result<T, E>>) -> Result<Vec<String>, E> {
    let (accepted, mut warnings) = mpsc::channel(1);
    tokio::select! {
        ended = ACCEPTED.scope(accepted, work) => ended.map(|_| Vec::new()),
        Some(warnings) = warnings.recv() => Ok(warnings),
    }
}

/// Keeps a change that the masters cannot check out of a dry run.
pub(crate) fn refuse_in_dry_run() -> Result<(), Error> {
    let refusal = |()| Err(Error::new(Reason::BadRequest, "this change has no dry run"));
    ACCEPTED.try_with(|_| ()).map_or(Ok(()), refusal)
}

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
