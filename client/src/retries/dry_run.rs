//! The scope of a dry run, in which the masters check a change instead of making it.

use crate::error::Error;
use ebla_proto::error::Reason;
use tokio::sync::mpsc;

tokio::task_local! {
    /// Gets the warnings of the first change that the masters would accept.
    pub(crate) static ACCEPTED: mpsc::Sender<Vec<String>>;
}

/// Runs `work` up to its first administrative change, which the masters check and do not make. Returns their warnings.
///
/// It refuses writes of rows. It does not hold back the calls of tasks that `work` spawns.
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
