//! Calls of operators. This file sends them to the leading master; the others hold one subject each.
//!
//! | File | What it holds |
//! |---|---|
//! | `job.rs`, `merge.rs`, `moves.rs`, `balancer.rs` | jobs and splits; merges; moves; the balancer |
//! | `definitions.rs` | tables with definitions: row groups, protection, the settings of layers |
//! | `marks.rs` | the steps of a commit with definitions |
//! | `masters.rs`, `upgrade.rs` | the masters' group; restarts and upgrades |
//! | `backup.rs`, `verify.rs`, `recover.rs` | backups; comparison of copies; unclean recovery |
//! | `standby.rs` | standbys |
//! | `access.rs`, `audit.rs` | access tokens; the audit logs of all servers |
//! | `inspect.rs`, `heat.rs` | metrics, logs and profiles of all processes; busy tablets and keys |
//! | `transactions.rs` | the prepared transactions and row locks of all tablet servers |
//! | `lost.rs` | the loss ledgers of all tablet servers |
//! | `replay.rs`, `lost_messages.rs`, `lost_points.rs` | replay of lost rows, messages and points |
//! | `lost_commits.rs` | replay of lost commits in tables with constraints |
//! | `copies.rs` | a tablet as its copies know it, while no master answers |
//! | `metadata.rs` | the copies of the masters' metadata that tablet servers keep |

mod access;
pub(crate) mod audit;
mod backup;
mod balancer;
mod copies;
mod definitions;
pub(crate) mod heat;
pub(crate) mod inspect;
pub mod job;
pub(crate) mod lost;
mod lost_commits;
mod lost_messages;
mod lost_points;
mod marks;
mod masters;
mod merge;
pub(crate) mod metadata;
mod moves;
mod recover;
pub(crate) mod replay;
mod standby;
pub(crate) mod transactions;
pub(crate) mod upgrade;
mod verify;

use crate::client::Client;
use crate::connections::backoff::{Backoff, Deadline};
use crate::connections::channel::Lane;
use crate::error::Error;
use crate::limits::{ADMIN_READ_TIMEOUT, CREATE_TABLE_TIMEOUT, MESSAGE_BYTES_MAX, TRANSFER_LEADER_TIMEOUT};
use crate::routes::survey::unreachable;
use bytes::Bytes;
use ebla_kernel::meta::TableRole;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::admin_service_client::AdminServiceClient;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use futures::future::BoxFuture;
use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;
use tonic::{Response, Status};

/// Calls of the operators' service.
#[derive(Clone, Debug)]
pub struct Admin {
    pub(crate) client: Client,
}

impl Client {
    /// Calls of the operators' service.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin { client: self.clone() }
    }
}

pub(crate) type AdminClient = AdminServiceClient<Line>;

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

impl Admin {
    /// Creates a table and returns when every tablet of it serves.
    ///
    /// # Errors
    /// `TABLE_EXISTS`, `BAD_REQUEST`, `TOO_FEW_SERVERS`, `UNAVAILABLE` and what a master reports.
    pub async fn create_table(&self, request: v1::CreateTableRequest) -> Result<v1::Table, Error> {
        let mut lost = false;
        let call = |line: Line| async {
            if !request.leader_zone.is_empty() || !request.definitions.is_empty() {
                self.refuse_previous_release(&line).await?;
            }
            admin(line).create_table(request.clone()).await
        };
        match self.call_leader(Kind::Change(CREATE_TABLE_TIMEOUT), &mut lost, call).await {
            Ok(created) => created.table.ok_or_else(|| incomplete("table")),
            // The first try may have been the one that did it.
            Err(error) if lost && error.reason() == Reason::TableExists => self.table(&request.name).await,
            Err(error) => Err(error),
        }
    }

    /// Changes settings of a table. Fields that are not set stay.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `BAD_REQUEST`, `UNAVAILABLE` and what a master reports.
    pub async fn change_table(&self, request: v1::ChangeTableRequest) -> Result<v1::Table, Error> {
        let mut lost = false;
        let call = |mut admin: AdminClient| {
            let request = request.clone();
            async move { admin.change_table(request).await }
        };
        let changed = self.call(Kind::Change(self.client.timeout), &mut lost, call).await?;
        changed.table.ok_or_else(|| incomplete("table"))
    }

    /// Begins to give a table another R, D, default level or retention, or says what that would do. The answer
    /// names the job for [`Self::wait_for_job`]. The same request again gives the job that is under way.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `BAD_REQUEST`, `TOO_FEW_SERVERS`, `JOB_CONFLICT`, `NOT_FINALIZED`, `UNAVAILABLE` and
    /// what a master reports.
    pub async fn reconfigure_table(
        &self,
        request: v1::ReconfigureTableRequest,
    ) -> Result<v1::ReconfigureTableResponse, Error> {
        let call = |mut admin: AdminClient| {
            let request = request.clone();
            async move { admin.reconfigure_table(request).await }
        };
        self.call(Kind::Change(self.client.timeout), &mut false, call).await
    }

    /// Gives an encrypted table a new key, or destroys its keys. Says which key seals from now on, and which
    /// targets of backups still have destroyed keys.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `BAD_REQUEST`, `KEY_DESTROYED`, `UNAVAILABLE` and what a master reports.
    pub async fn change_table_key(
        &self,
        name: &str,
        action: v1::KeyAction,
    ) -> Result<v1::ChangeTableKeyResponse, Error> {
        let call = |mut admin: AdminClient| {
            let request = v1::ChangeTableKeyRequest { name: name.to_owned(), action: action as i32 };
            async move { admin.change_table_key(request).await }
        };
        self.call(Kind::Change(self.client.timeout), &mut false, call).await
    }

    /// Drops a table, given by its name or by a request with options. It is kept for its retention, and can return
    /// until then.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `SCHEMA_CONFLICT` if another table or a view needs it, `NOT_FINALIZED` if it could not return,
    /// `UNAVAILABLE` and what a master reports.
    pub async fn drop_table(&self, table: impl Into<v1::DropTableRequest>) -> Result<(), Error> {
        let (request, mut lost) = (table.into(), false);
        // A master of 0.5.0 purges every table, and ignores its id.
        let is_kept = !request.purge && TableRole::of(&request.name) == TableRole::User;
        let call = |line: Line| async {
            if is_kept || request.table_id != 0 {
                self.refuse_previous_release(&line).await?;
            }
            admin(line).drop_table(request.clone()).await
        };
        let dropped = self.call_leader(Kind::Change(self.client.timeout), &mut lost, call).await;
        self.client.shared.routes.forget(&request.name);
        match dropped {
            Ok(_) => Ok(()),
            Err(error) if lost && error.reason() == Reason::TableNotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Lists tables. The default request gives all tables of users.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn list_tables(&self, request: v1::ListTablesRequest) -> Result<Vec<v1::TableSummary>, Error> {
        let call = |mut admin: AdminClient| {
            let request = request.clone();
            async move { admin.list_tables(request).await }
        };
        Ok(self.ask(call).await?.tables)
    }

    /// One table.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn describe_table(&self, name: &str) -> Result<v1::DescribeTableResponse, Error> {
        self.ask(|mut admin: AdminClient| {
            let request = v1::DescribeTableRequest { name: name.to_owned() };
            async move { admin.describe_table(request).await }
        })
        .await
    }

    /// The tablets of one table, or of all when the name is empty, and the offline servers that led one: they may
    /// have writes that no other copy has. Such a tablet may have been split or merged since.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn list_tablets(&self, table: &str) -> Result<v1::ListTabletsResponse, Error> {
        let mut all = v1::ListTabletsResponse::default();
        let mut resume = Bytes::new();
        loop {
            let request = v1::ListTabletsRequest { table: table.to_owned(), paged: true, resume };
            let call = |mut admin: AdminClient| {
                let request = request.clone();
                async move { admin.list_tablets(request).await }
            };
            let page = self.ask(call).await?;
            all.tablets.extend(page.tablets);
            all.awaited.extend(page.awaited);
            resume = page.resume;
            if resume.is_empty() {
                return Ok(all);
            }
        }
    }

    /// One tablet.
    ///
    /// # Errors
    /// `TABLET_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn describe_tablet(&self, id: u64) -> Result<v1::TabletSummary, Error> {
        let call = |mut admin: AdminClient| async move {
            admin.describe_tablet(v1::DescribeTabletRequest { id }).await
        };
        self.ask(call).await?.tablet.ok_or_else(|| incomplete("tablet"))
    }

    /// Hands the leadership of a tablet to the copy on a server; returns when that serves. The job
    /// is 0 when an answer was lost on the way.
    ///
    /// # Errors
    /// `NOT_TRANSFERABLE`, `TABLET_NOT_FOUND`, `SERVER_NOT_FOUND`, `TIMED_OUT`, `UNAVAILABLE` and
    /// what a master reports.
    pub async fn transfer_leader(
        &self,
        tablet_id: u64,
        server_id: u64,
    ) -> Result<v1::TransferLeaderResponse, Error> {
        let mut lost = false;
        let call = |mut admin: AdminClient| async move {
            admin.transfer_leader(v1::TransferLeaderRequest { tablet_id, server_id }).await
        };
        let transferred = self.call(Kind::Order(TRANSFER_LEADER_TIMEOUT), &mut lost, call).await;
        match transferred {
            Ok(response) if response.tablet.is_none() => Err(incomplete("tablet")),
            // The first try may have been the one that did it.
            Err(error) if lost && error.reason() == Reason::NotTransferable => {
                let summary = self.describe_tablet(tablet_id).await?;
                let leads =
                    summary.tablet.as_ref().is_some_and(|tablet| tablet.leader_server_id == server_id);
                let answer = v1::TransferLeaderResponse { tablet: Some(summary), job_id: 0 };
                if leads { Ok(answer) } else { Err(error) }
            }
            answer => answer,
        }
    }

    /// All tablet servers.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn list_servers(&self) -> Result<Vec<v1::ServerSummary>, Error> {
        let call =
            |mut admin: AdminClient| async move { admin.list_servers(v1::ListServersRequest {}).await };
        Ok(self.ask(call).await?.servers)
    }

    /// The cluster at a glance.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn status(&self) -> Result<v1::GetStatusResponse, Error> {
        self.ask(|mut admin: AdminClient| async move { admin.get_status(v1::GetStatusRequest {}).await })
            .await
    }

    pub(crate) async fn ask<T, F>(&self, call: impl Fn(AdminClient) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call(Kind::Question, &mut false, call).await
    }

    pub(crate) async fn call<T, F>(
        &self,
        kind: Kind,
        lost: &mut bool,
        call: impl Fn(AdminClient) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_leader(kind, lost, |line| call(admin(line))).await
    }

    /// Calls the master that leads: candidates in turn, following what they say about who leads. A leader
    /// has to be found within the client's deadline. `lost` is set when a try may have run without an answer.
    pub(crate) async fn call_leader<T, F>(
        &self,
        kind: Kind,
        lost: &mut bool,
        call: impl Fn(Line) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let find = Deadline::after(self.client.timeout);
        let mut backoff = Backoff::new();
        loop {
            let candidates = self.client.shared.master_candidates().into();
            let mut round = Round { candidates, ..Round::default() };
            while let Some(address) = round.candidates.pop_front() {
                if !round.begin(&address) {
                    continue;
                }
                let line = self.client.shared.channels.get(&address, Lane::Calls)?;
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
        let line = self.client.shared.channels.get(address, Lane::Calls).ok()?;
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
        let Ok(channel) = self.client.shared.channels.get(address, Lane::Calls) else { return Vec::new() };
        let mut routes = RouteServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let asking = routes.get_routes(v1::GetRoutesRequest::default());
        match tokio::time::timeout(crate::limits::ROUTE_FETCH_TIMEOUT, asking).await {
            Ok(Ok(response)) => {
                let masters = response.into_inner().routes.unwrap_or_default().masters;
                masters.into_iter().map(|master| master.address).collect()
            }
            Ok(Err(_)) | Err(_) => Vec::new(),
        }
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

fn admin(line: Line) -> AdminClient {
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

pub(crate) fn incomplete(what: &str) -> Error {
    let hint = format!("the master's answer has no {what}: use a client of the master's version");
    Error::new(Reason::Internal, hint)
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
