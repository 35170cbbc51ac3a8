//! Edits: the calls on which layers such as wide rows stand. A dialect gives their bytes a meaning.
//!
//! Edits have no token. So only reads, and edits that are known not to have run, are repeated.

use crate::client::{Client, Place, Tries};
use crate::error::Error;
use crate::pipe::{Call, Failure, mismatch};
use crate::retry::Deadline;
use crate::route::TabletRoute;
use crate::silence::Unanswered;
use bytes::Bytes;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use ebla_proto::v1::pipe_answer::Answer;
use ebla_proto::v1::{EditRequest, EditResponse};
use prost::Message as _;

impl Client {
    /// Runs the first edits of `request` at the leader of its key. The response has a result for at least one. The
    /// others have not run.
    ///
    /// # Errors
    /// A definite error means that no edit has run. After any other, each of them may have.
    pub async fn edit(&self, mut request: EditRequest) -> Result<EditResponse, Error> {
        let mut tries = Tries::starting(Deadline::after(self.timeout), None);
        loop {
            let failure = match self.leader_in_time(&request.table, &request.key, &mut tries).await {
                Some(Ok(sent)) => {
                    request.timeout_ms = whole_ms(tries.deadline.at.duration_since(sent.at)).max(1);
                    let (row, call) =
                        ((&request.table[..], &request.key), Call::Edit(request.encode_to_vec()));
                    match self.on_pipe(row, &sent, tries.deadline, call).await {
                        Ok(Ok(Answer::Edit(response))) => return checked(response, &request),
                        Ok(Ok(Answer::Error(error))) => Ok(error.into()),
                        Ok(Ok(Answer::Get(_) | Answer::Write(_) | Answer::Scan(_))) => {
                            return Err(mismatch().indefinite());
                        }
                        Ok(Err(Failure::NotSent(error))) => Ok(error),
                        Ok(Err(Failure::Lost(error))) if request.reads_only => Ok(error),
                        Err(unanswered) if request.reads_only => Err(unanswered),
                        Ok(Err(Failure::Lost(error))) | Err(Unanswered::Moved(error)) => {
                            return Err(unknown(error.message()));
                        }
                        Err(Unanswered::TimedOut) => {
                            return Err(unknown("its leader did not answer in time"));
                        }
                    }
                }
                Some(Err(error)) => Ok(error),
                None => Err(Unanswered::TimedOut),
            };
            Box::pin(self.before_next_try(&request.table, &mut tries, failure))
                .await
                .map_err(Error::definite)?;
        }
    }

    /// The tablet that holds the keys just below `key`, as far as is known. With an empty key it is the last one.
    ///
    /// # Errors
    /// As [`Self::route`].
    pub async fn route_below(&self, table: &str, key: &Bytes) -> Result<TabletRoute, Error> {
        self.find_route(table, Place::Below(key), Deadline::after(self.timeout)).await
    }
}

fn checked(response: EditResponse, request: &EditRequest) -> Result<EditResponse, Error> {
    if response.unknown {
        return Err(unknown("its leader changed, or its copies did not answer"));
    }
    if (1..=request.edits.len()).contains(&response.results.len()) {
        Ok(response)
    } else {
        Err(mismatch().indefinite())
    }
}

fn unknown(why: &str) -> Error {
    let hint =
        format!("it is not known whether the write took effect ({why}): read the row before you repeat it");
    Error::new(Reason::Unavailable, hint).indefinite()
}
