//! What operators ask of a cluster. Most calls go to the leading master, and the others to all servers.
//!
//! This file has tables, tablets and the status. The others hold one subject each.
//!
//! | File | What it holds |
//! |---|---|
//! | `job.rs`, `merge.rs`, `moves.rs`, `balancer.rs` | jobs and splits; merges; moves; the balancer |
//! | `definitions.rs` | tables with definitions: row groups, protection, the settings of layers |
//! | `tenants.rs` | quotas of prefixes; snapshots for batch jobs |
//! | `dry_run.rs` | checks a change instead of making it |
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
mod dry_run;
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
pub(crate) mod tenants;
pub(crate) mod transactions;
pub(crate) mod upgrade;
mod verify;

use crate::client::Client;
use crate::error::Error;
use crate::limits::{CREATE_TABLE_TIMEOUT, TRANSFER_LEADER_TIMEOUT};
use crate::retries::{Kind, admin};
use bytes::Bytes;
use ebla_kernel::meta::TableRole;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::check_job_request::Job;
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

impl Admin {
    /// Creates a table and returns when every tablet of it serves.
    ///
    /// # Errors
    /// `TABLE_EXISTS`, `BAD_REQUEST`, `TOO_FEW_SERVERS`, `UNAVAILABLE` and what a master reports.
    pub async fn create_table(&self, request: v1::CreateTableRequest) -> Result<v1::Table, Error> {
        self.end_dry_run(Job::CreateTable(request.clone())).await?;
        let mut lost = false;
        let call = |line: Line| async {
            if !request.leader_zone.is_empty() || !request.definitions.is_empty() {
                self.refuse_previous_release(&line).await?;
            }
            admin(line).create_table(request.clone()).await
        };
        match self.client.at_master(Kind::Change(CREATE_TABLE_TIMEOUT), &mut lost, call).await {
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
        self.end_dry_run(Job::ChangeTable(request.clone())).await?;
        let mut lost = false;
        let call = |line| async { admin(line).change_table(request.clone()).await };
        let changed = self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await?;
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
        let call = |line| async { admin(line).reconfigure_table(request.clone()).await };
        self.client.at_master(Kind::Change(self.client.timeout), &mut false, call).await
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
        let call = |line| async {
            admin(line)
                .change_table_key(v1::ChangeTableKeyRequest { name: name.to_owned(), action: action as i32 })
                .await
        };
        self.client.at_master(Kind::Change(self.client.timeout), &mut false, call).await
    }

    /// Drops a table, given by its name or by a request with options. It is kept for its retention, and can return
    /// until then.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `SCHEMA_CONFLICT` if another table or a view needs it, `NOT_FINALIZED` if it could not return,
    /// `UNAVAILABLE` and what a master reports.
    pub async fn drop_table(&self, table: impl Into<v1::DropTableRequest>) -> Result<(), Error> {
        let (request, mut lost) = (table.into(), false);
        self.end_dry_run(Job::DropTable(request.clone())).await?;
        // A master of 0.5.0 purges every table, and ignores its id.
        let is_kept = !request.purge && TableRole::of(&request.name) == TableRole::User;
        let call = |line: Line| async {
            if is_kept || request.table_id != 0 {
                self.refuse_previous_release(&line).await?;
            }
            admin(line).drop_table(request.clone()).await
        };
        let dropped = self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await;
        self.client.routes().forget(&request.name);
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
        let call = |line| async { admin(line).list_tables(request.clone()).await };
        Ok(self.ask(call).await?.tables)
    }

    /// One table.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn describe_table(&self, name: &str) -> Result<v1::DescribeTableResponse, Error> {
        self.ask(|line| async {
            admin(line).describe_table(v1::DescribeTableRequest { name: name.to_owned() }).await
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
            let call = |line| async { admin(line).list_tablets(request.clone()).await };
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
        let call = |line| async { admin(line).describe_tablet(v1::DescribeTabletRequest { id }).await };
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
        self.end_dry_run(Job::TransferLeader(v1::TransferLeaderRequest { tablet_id, server_id })).await?;
        let mut lost = false;
        let call = |line| async {
            admin(line).transfer_leader(v1::TransferLeaderRequest { tablet_id, server_id }).await
        };
        let transferred = self.client.at_master(Kind::Order(TRANSFER_LEADER_TIMEOUT), &mut lost, call).await;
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
        let call = |line| async { admin(line).list_servers(v1::ListServersRequest {}).await };
        Ok(self.ask(call).await?.servers)
    }

    /// The cluster at a glance.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn status(&self) -> Result<v1::GetStatusResponse, Error> {
        self.ask(|line| async { admin(line).get_status(v1::GetStatusRequest {}).await }).await
    }

    /// Asks the leading master for something that changes nothing.
    async fn ask<T, F>(&self, call: impl Fn(Line) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.client.at_master(Kind::Question, &mut false, call).await
    }
}

pub(crate) fn incomplete(what: &str) -> Error {
    let hint = format!("the master's answer has no {what}: use a client of the master's version");
    Error::new(Reason::Internal, hint)
}

/// Waits for one of many servers. Its caller names the server in the result.
async fn answered<T>(time: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, Error> {
    let answer = tokio::time::timeout(time, call).await;
    Ok(answer.map_err(|_| Error::new(Reason::TimedOut, format!("no answer within {time:?}")))??)
}
