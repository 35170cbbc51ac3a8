//! An edit that waits at its leader until rows change.

use super::edit::{response, unknown};
use crate::client::{Client, Internal};
use crate::connections::{Deadline, Lane};
use crate::error::{Error, was_not_sent};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::retries::{Tries, Unanswered};
use ebla_proto::v1::pipe_answer::Answer;
use ebla_proto::v1::wait_service_client::WaitServiceClient;
use ebla_proto::v1::{EditRequest, EditResponse};
use futures::FutureExt as _;
use futures::channel::mpsc;
use std::pin::pin;
use tokio::time::timeout;
use tonic::Status;

impl Internal<&Client> {
    /// As [`Self::edit`] for one edit, which may wait for rows until `give_up` resolves. It then runs once more without
    /// waiting. `waits` is called whenever a leader has queued it. It follows its tablet to another leader.
    ///
    /// Dropping the future cancels the edit, with an unknown outcome. The leader usually checks for that before the edit
    /// changes rows.
    ///
    /// # Errors
    /// As [`Self::edit`].
    pub async fn edit_waiting(
        self,
        request: EditRequest,
        give_up: impl Future<Output = ()>,
        mut waits: impl FnMut(),
    ) -> Result<EditResponse, Error> {
        let (start, give_up) = (|| Tries::starting(Deadline::after(self.timeout), None), give_up.shared());
        let mut tries = start();
        loop {
            let mut has_waited = false;
            let notice = || {
                has_waited = true;
                waits();
            };
            let failure = match self.target_in_time(&request.table, &request.key, &mut tries).await {
                Some(Ok(sent)) => {
                    match self.wait_at(&sent.address, request.clone(), give_up.clone(), notice).await {
                        Err(refusal) if refusal.is_definite() => Ok(refusal),
                        outcome => return outcome,
                    }
                }
                Some(Err(error)) => Ok(error),
                None => Err(Unanswered::TimedOut),
            };
            if has_waited {
                tries = start();
            }
            self.before_next_try(&request.table, &mut tries, failure).await.map_err(Error::definite)?;
        }
    }

    async fn wait_at(
        self,
        address: &str,
        request: EditRequest,
        give_up: impl Future<Output = ()>,
        mut notice: impl FnMut(),
    ) -> Result<EditResponse, Error> {
        let line = self.channels().get(address, Lane::Calls)?;
        let mut leader = WaitServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let (sender, requests) = mpsc::unbounded::<EditRequest>();
        sender.unbounded_send(request).ok();
        let mut call = pin!(async {
            let mut responses = leader.wait_edit(requests).await.map_err(failure)?.into_inner();
            while let Some(next) = responses.message().await.map_err(failure)? {
                if !next.results.is_empty() {
                    return response(Answer::Edit(next), 1);
                }
                if next.ts == 0 {
                    notice();
                } else {
                    // The caller gets a turn, in which it may find that its own client has gone.
                    tokio::task::yield_now().await;
                    sender.unbounded_send(EditRequest { at_ts: next.ts, ..EditRequest::default() }).ok();
                }
            }
            Err(unknown("its leader has stopped"))
        });
        tokio::select! {
            outcome = &mut call => return outcome,
            () = give_up => drop(sender.unbounded_send(EditRequest::default())),
        }
        timeout(self.timeout, call).await.map_err(|_| unknown("its leader did not answer in time"))?
    }
}

fn failure(status: Status) -> Error {
    let error = Error::from_status(&status);
    if was_not_sent(&status) { error.definite() } else { error }
}
