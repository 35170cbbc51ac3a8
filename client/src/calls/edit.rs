//! Edits: the calls on which layers such as wide rows stand. A dialect gives their bytes a meaning.
//!
//! Edits have no token. So only reads, and edits that are known not to have run, are repeated.

use crate::client::{Client, Internal, Outwaited};
use crate::connections::{Call, Deadline, Failure, mismatch};
use crate::error::Error;
use crate::retries::{TableKey, Tries, Unanswered, refuse_in_dry_run};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_proto::clock::whole_ms;
use ebla_proto::definition::definitions;
use ebla_proto::error::Reason;
use ebla_proto::v1::pipe_answer::Answer;
use ebla_proto::v1::{EditRequest, EditResponse, EditResult};
use prost::Message as _;

impl Internal<&Client> {
    /// The same client, whose edits wait for the rate limits of its token beyond its timeout.
    #[must_use]
    pub fn outwaiting_rate_limits(self) -> Client {
        Client { outwaited: Some(Outwaited::RateLimits), ..self.0.clone() }
    }

    /// Runs the first edits of `request` at the leader of its key. The response has a result for at least one. The
    /// others have not run.
    ///
    /// # Errors
    /// A definite error means that no edit has run. After any other, each of them may have.
    pub async fn edit(self, request: EditRequest) -> Result<EditResponse, Error> {
        self.edit_until(request, |_| false).await
    }

    /// The same, but it ends at a refusal for which `gives_up` holds. So a transfer can pace itself by
    /// [`Error::throttled_for`].
    ///
    /// # Errors
    /// As [`Self::edit`].
    pub async fn edit_until(
        self,
        mut request: EditRequest,
        gives_up: fn(&Error) -> bool,
    ) -> Result<EditResponse, Error> {
        let (table, key) = (request.table.clone(), request.key.clone());
        let (count, reads_only) = (request.edits.len(), request.reads_only);
        let call = |timeout_ms| {
            request.timeout_ms = timeout_ms;
            Call::Edit(request.encode_to_vec().into())
        };
        self.send_edits(TableKey { table: &table, key: &key }, (reads_only, gives_up), call, |answer| {
            response(answer, count)
        })
        .await
    }

    /// The same for one edit of the newest rows. Gives its answer, and the timestamp of its commit. It allocates less.
    ///
    /// # Errors
    /// As [`Self::edit`], and the error of the edit.
    pub fn edit_one<'a>(
        self,
        (table, key): (&'a str, &'a Bytes),
        (dialect, edit): (&str, &[u8]),
        reads_only: bool,
    ) -> impl Future<Output = Result<(Bytes, Hlc), Error>> {
        let call = move |timeout_ms| {
            Call::edit([table.as_bytes(), dialect.as_bytes(), key, edit], reads_only, timeout_ms)
        };
        self.send_edits(TableKey { table, key }, (reads_only, |_| false), call, only_result)
    }

    /// Sends edits. `call` encodes them with a timeout, and `take` reads their answer.
    async fn send_edits<T>(
        self,
        TableKey { table, key }: TableKey<'_>,
        (reads_only, gives_up): (bool, fn(&Error) -> bool),
        mut call: impl FnMut(u64) -> Call,
        take: impl FnOnce(Answer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if !reads_only {
            refuse_in_dry_run()?;
        }
        let mut tries = Tries::starting(Deadline::after(self.timeout), None);
        loop {
            let failure = match self.target_in_time(table, key, &mut tries).await {
                Some(Ok(sent)) => {
                    // Only writes wait in a queue.
                    let timeout_ms =
                        if reads_only { 0 } else { whole_ms(tries.deadline.at - sent.at).max(1) };
                    match self.on_pipe(TableKey { table, key }, &sent, tries.deadline, call(timeout_ms)).await
                    {
                        Ok(Ok(Answer::Error(error))) => Ok(error.into()),
                        Ok(Ok(answer)) => return take(answer),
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
            if let Ok(error) = &failure
                && gives_up(error)
            {
                return Err(error.clone().definite());
            }
            Box::pin(self.before_next_try(table, &mut tries, failure)).await.map_err(Error::definite)?;
        }
    }

    /// The time of the leader of `key`. An empty edit reads nothing and needs no right, but its call gets a timestamp.
    pub(crate) async fn edit_time(self, table: &str, key: Bytes) -> Result<Hlc, Error> {
        let dialect = definitions(&*self.cached_table(table).await?).dialect().unwrap_or_default().to_owned();
        let (table, edits) = (table.to_owned(), vec![Bytes::new()]);
        let request = EditRequest {
            table,
            dialect,
            key,
            edits,
            reads_only: true,
            snapshot: true,
            ..EditRequest::default()
        };
        Ok(Hlc(self.edit(request).await?.ts))
    }
}

fn only_result(answer: Answer) -> Result<(Bytes, Hlc), Error> {
    if let Answer::Read(answer) = answer {
        return Ok((answer, Hlc(0)));
    }
    let EditResponse { mut results, ts, .. } = response(answer, 1)?;
    let EditResult { answer, error } = results.pop().unwrap_or_default();
    error.map_or(Ok((answer, Hlc(ts))), |error| Err(error.into()))
}

/// The response to `count` edits.
pub(crate) fn response(answer: Answer, count: usize) -> Result<EditResponse, Error> {
    let response = match answer {
        Answer::Edit(response) => response,
        Answer::Read(answer) => {
            EditResponse { results: vec![EditResult { answer, error: None }], ..EditResponse::default() }
        }
        Answer::Get(_) | Answer::Write(_) | Answer::Scan(_) | Answer::Error(_) | Answer::Transaction(_) => {
            return Err(mismatch().indefinite());
        }
    };
    if response.unknown {
        return Err(unknown("its leader changed, or its copies did not answer"));
    }
    if (1..=count).contains(&response.results.len()) { Ok(response) } else { Err(mismatch().indefinite()) }
}

pub(crate) fn unknown(why: &str) -> Error {
    let hint =
        format!("it is not known whether the write took effect ({why}): read the row before you repeat it");
    Error::new(Reason::Unavailable, hint).indefinite()
}
