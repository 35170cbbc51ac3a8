//! Calls to the leading master. The client tries each candidate, and follows what it says about who leads.

use crate::client::Client;
use crate::connections::{Backoff, Deadline, Lane};
use crate::error::{Error, unreachable};
use crate::limits::{ADMIN_READ_TIMEOUT, MESSAGE_BYTES_MAX, ROUTE_FETCH_TIMEOUT};
use crate::routes::route_client;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::admin_service_client::AdminServiceClient;
use futures::future::BoxFuture;
use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;
use tonic::{Response, Status};

/// What a call may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// It changes nothing, so that another master may be asked when one is silent.
    Question,
    /// It changes something and may take this long.
    Change(Duration),
    /// As before, and the master waits for the effect: that it did not come in time is an answer.
    Order(Duration),
}

impl Client {
    /// Calls the master that leads: candidates in turn, following what they say about who leads. A leader
    /// has to be found within the client's deadline. `lost` is set when a try may have run without an answer.
    pub(crate) async fn at_master<T, F>(
        &self,
        kind: Kind,
        lost: &mut bool,
        call: impl Fn(Line) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        if kind != Kind::Question {
            super::dry_run::refuse_in_dry_run()?;
        }
        let find = Deadline::after(self.timeout);
        let mut backoff = Backoff::new();
        loop {
            let candidates = self.router().master_candidates().into();
            let mut round = Round { candidates, ..Round::default() };
            while let Some(address) = round.candidates.pop_front() {
                if !round.begin(&address) {
                    continue;
                }
                let line = self.channels().get(&address, Lane::Calls)?;
                let limit = match kind {
                    Kind::Question => ADMIN_READ_TIMEOUT.min(find.left()),
                    Kind::Change(run) | Kind::Order(run) => run.max(find.left()),
                };
                let status = match tokio::time::timeout(limit, call(line)).await {
                    Ok(Ok(response)) => return Ok(response.into_inner()),
                    Ok(Err(status)) => status,
                    Err(_) if kind == Kind::Question => {
                        round.miss(&address, "no answer");
                        continue;
                    }
                    Err(_) => {
                        return Err(Error::timed_out("the request to the master", limit, None).indefinite());
                    }
                };
                self.note_failure(&mut round, &address, kind, status, lost).await?;
            }
            if let Some(error) = round.stranger.take_if(|_| !round.is_known) {
                return Err(error);
            }
            let error = round.error();
            if !backoff.pause(find, &error).await {
                return Err(if *lost { error.indefinite() } else { error });
            }
        }
    }

    /// Notes a failed try, and fails if no other master should be tried. Unlike its caller, it is compiled only once.
    fn note_failure<'a>(
        &'a self,
        round: &'a mut Round,
        address: &'a str,
        kind: Kind,
        status: Status,
        lost: &'a mut bool,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let error = Error::from_status(&status);
            if status.code() == tonic::Code::Unimplemented {
                let (masters, older) =
                    tokio::join!(self.masters_known_to(address), self.ask_older_master(address));
                round.candidates.extend(masters);
                match older {
                    Some(Ok(())) => return Err(too_old(address)),
                    Some(Err(error)) => {
                        round.candidates.extend(error.fact("leader").map(str::to_owned));
                        round.note(address, error);
                    }
                    None => {
                        round.miss(address, "not a master");
                        round.has_server = true;
                    }
                }
                return Ok(());
            }
            if error.reason() == Reason::Unauthenticated {
                // It may have lost the others, who know more tokens.
                round.stranger = Some(error);
                return Ok(());
            }
            let is_answer = matches!(kind, Kind::Order(_)) && error.reason() == Reason::TimedOut;
            if is_answer || !error.is_worth_a_retry() {
                return Err(error);
            }
            *lost |= !error.is_definite();
            if let Some(leader) = error.fact("leader") {
                round.candidates.push_front(leader.to_owned());
            }
            round.note(address, error);
            Ok(())
        })
    }

    /// Asks a server that does not know a call for something that masters of every release tell any token. None if it
    /// is a tablet server; an error if it is a master and does not lead.
    async fn ask_older_master(&self, address: &str) -> Option<Result<(), Error>> {
        let line = self.channels().get(address, Lane::Calls).ok()?;
        let mut admin = admin(line);
        let asking = admin.list_servers(v1::ListServersRequest {});
        match tokio::time::timeout(ADMIN_READ_TIMEOUT, asking).await.ok()? {
            Ok(_) => Some(Ok(())),
            Err(status) => {
                let error = Error::from_status(&status);
                (error.reason() == Reason::NotLeader).then_some(Err(error))
            }
        }
    }

    /// The masters that a server knows of.
    async fn masters_known_to(&self, address: &str) -> Vec<String> {
        let Ok(mut routes) = route_client(self.channels(), address) else { return Vec::new() };
        let asking = routes.get_routes(v1::GetRoutesRequest::default());
        let Ok(Ok(response)) = tokio::time::timeout(ROUTE_FETCH_TIMEOUT, asking).await else {
            return Vec::new();
        };
        response
            .into_inner()
            .routes
            .unwrap_or_default()
            .masters
            .into_iter()
            .map(|master| master.address)
            .collect()
    }
}

/// One pass over the candidates.
#[derive(Default)]
struct Round {
    candidates: VecDeque<String>,
    begun: Vec<String>,
    failed: Vec<String>,
    /// Whether a tablet server answered.
    has_server: bool,
    /// Why the one that leads could not do it.
    refused: Option<Error>,
    /// Why a master does not accept the client's token, and whether another one does.
    stranger: Option<Error>,
    is_known: bool,
}

impl Round {
    /// Most tries at one address per pass: once as a candidate, once because another master
    /// named it as the leader since.
    const TRIES_MAX: usize = 2;

    fn begin(&mut self, address: &str) -> bool {
        if self.begun.iter().filter(|begun| *begun == address).count() >= Self::TRIES_MAX {
            return false;
        }
        self.begun.push(address.to_owned());
        true
    }

    /// An address may be tried twice, and is named once.
    fn miss(&mut self, address: &str, why: impl Display) {
        let missed = format!("{address} ({why})");
        if !self.failed.contains(&missed) {
            self.failed.push(missed);
        }
    }

    fn note(&mut self, address: &str, error: Error) {
        self.miss(address, &error);
        self.is_known |= error.reason() == Reason::NotLeader;
        if error.is_definite() && error.reason() != Reason::NotLeader {
            self.refused = Some(error);
        }
    }

    /// Why no master did it.
    fn error(self) -> Error {
        // A process that answers shows that the cluster runs.
        let has_answers = self.has_server || self.is_known;
        let why = if has_answers { no_master_leads } else { unreachable };
        self.refused.or(self.stranger).unwrap_or_else(|| why(&self.failed))
    }
}

pub(crate) fn admin(line: Line) -> AdminServiceClient<Line> {
    AdminServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

fn too_old(address: &str) -> Error {
    let hint = format!(
        "the leading master, at {address}, runs an older release that cannot do this: upgrade all masters \
         first"
    );
    Error::new(Reason::NotFinalized, hint)
}

fn no_master_leads(tried: &[String]) -> Error {
    let hint = format!(
        "the masters have no leader, tried {}: start the masters that are down, or run `ebla masters \
         rebuild` if most of them have lost their data; reads and writes continue meanwhile",
        tried.join(", ")
    );
    Error::new(Reason::Unavailable, hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_that_are_down_are_told_from_a_cluster_that_is() {
        let refused = || Error::new(Reason::Unavailable, "connection refused").indefinite();
        let mut round = Round::default();
        round.note("m:1", refused());
        round.note("m:1", refused());
        let error = round.error().to_string();
        assert!(error.contains("no endpoint answers, tried m:1 (connection refused): check"), "{error}");

        let mut round = Round { has_server: true, ..Round::default() };
        round.miss("s:1", "not a master");
        round.note("m:1", refused());
        let error = round.error();
        assert_eq!(error.reason(), Reason::Unavailable);
        assert!(error.to_string().contains("start the masters that are down"), "{error}");
    }
}
