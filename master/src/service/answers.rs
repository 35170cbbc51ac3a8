//! Answers that several services give: to a command that the group refused, and to a name or an id
//! that does not exist.

use super::Shared;
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::{Command, Rejection, Reply, State};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::shell;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Response, Status};

impl Shared {
    /// Proposes a command and waits until this master has applied it. A refused command changed
    /// nothing and is an error.
    pub async fn propose(&self, command: Command) -> Result<Reply, ApiError> {
        match self.raft.propose(command).await.map_err(|why| self.no_answer(why))? {
            Reply::Rejected(rejection) => Err(rejection.into()),
            reply => Ok(reply),
        }
    }
}

/// Bounds a call.
pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, ApiError>>,
) -> Result<Response<T>, Status> {
    match timeout(limit, work).await {
        Ok(done) => Ok(Response::new(done?)),
        Err(_) => {
            let hint = format!("the masters did not answer within {limit:?}: try again");
            Err(ApiError::new(Reason::TimedOut, hint).into())
        }
    }
}

/// The answer when there is no such table.
pub(crate) fn no_table(name: &str) -> ApiError {
    let hint = format!("there is no table {name}: create it with `ebla table create {}`", shell::word(name));
    ApiError::new(Reason::TableNotFound, hint)
}

/// The answer when there is no such tablet, or no longer.
pub(crate) fn no_tablet(state: &State, id: TabletId) -> ApiError {
    if let Some(successors) = state.successors(id) {
        return Rejection::Retired(id, successors).into();
    }
    let hint = format!("there is no tablet {}: `ebla tablet list` shows them", id.0);
    ApiError::new(Reason::TabletNotFound, hint)
}

/// An answer of another command: a bug.
pub(crate) fn unexpected(reply: &Reply) -> ApiError {
    // What follows the name of the reply may be keys.
    let reply = format!("{reply:?}");
    let reply = reply.split(|letter: char| !letter.is_alphanumeric()).next();
    tracing::error!(reply, "a command got the reply to another command");
    ApiError::new(Reason::Internal, "the metadata group answered a different request: report this as a bug")
}
