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
        let (table, key) = (request.table.clone(), request.key.clone());
        self.send_edits((&table, &key), request.edits.len(), request.reads_only, |timeout_ms| {
            request.timeout_ms = timeout_ms;
            Call::Edit(request.encode_to_vec())
        })
        .await
    }

    /// The same for one edit of the newest rows. It builds no request, and so allocates less.
    ///
    /// # Errors
    /// As [`Self::edit`].
    pub fn edit_one(
        &self,
        (table, key): (&str, &Bytes),
        (dialect, edit): (&str, &[u8]),
        reads_only: bool,
    ) -> impl Future<Output = Result<EditResponse, Error>> {
        self.send_edits((table, key), 1, reads_only, move |timeout_ms| {
            let how = EditRequest { reads_only, timeout_ms, ..EditRequest::default() };
            Call::edit([table.as_bytes(), dialect.as_bytes(), key, edit], &how)
        })
    }

    /// Sends `count` edits. `call` encodes them with a timeout.
    async fn send_edits(
        &self,
        (table, key): (&str, &Bytes),
        count: usize,
        reads_only: bool,
        mut call: impl FnMut(u64) -> Call,
    ) -> Result<EditResponse, Error> {
        let mut tries = Tries::starting(Deadline::after(self.timeout), None);
        loop {
            let failure = match self.leader_in_time(table, key, &mut tries).await {
                Some(Ok(sent)) => {
                    let call = call(whole_ms(tries.deadline.at.duration_since(sent.at)).max(1));
                    match self.on_pipe((table, key), &sent, tries.deadline, call).await {
                        Ok(Ok(Answer::Edit(response))) => return checked(response, count),
                        Ok(Ok(Answer::Error(error))) => Ok(error.into()),
                        Ok(Ok(Answer::Get(_) | Answer::Write(_) | Answer::Scan(_))) => {
                            return Err(mismatch().indefinite());
                        }
                        Ok(Err(Failure::NotSent(error))) => Ok(error),
                        Ok(Err(Failure::Lost(error))) if reads_only => Ok(error),
                        Err(unanswered) if reads_only => Err(unanswered),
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
            Box::pin(self.before_next_try(table, &mut tries, failure)).await.map_err(Error::definite)?;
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

fn checked(response: EditResponse, count: usize) -> Result<EditResponse, Error> {
    if response.unknown {
        return Err(unknown("its leader changed, or its copies did not answer"));
    }
    if (1..=count).contains(&response.results.len()) { Ok(response) } else { Err(mismatch().indefinite()) }
}

fn unknown(why: &str) -> Error {
    let hint =
        format!("it is not known whether the write took effect ({why}): read the row before you repeat it");
    Error::new(Reason::Unavailable, hint).indefinite()
}
