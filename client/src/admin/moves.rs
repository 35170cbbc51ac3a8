//! Moves of copies, and what servers are wanted for, as operators ask for them.

use crate::admin::{Admin, incomplete};
use crate::error::Error;
use crate::retries::{Kind, admin};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::check_job_request::Job;

impl Admin {
    /// Begins to take a copy of a tablet from one server to another; gives the job.
    ///
    /// # Errors
    /// `NOT_MOVABLE`, `TABLET_NOT_FOUND`, `TABLET_RETIRED`, `SERVER_NOT_FOUND`, `JOB_CONFLICT`,
    /// `UNAVAILABLE` and what a master reports.
    pub async fn move_tablet(
        &self,
        tablet_id: u64,
        from_server_id: u64,
        to_server_id: u64,
    ) -> Result<u64, Error> {
        let mut lost = false;
        let request = v1::MoveTabletRequest { tablet_id, from_server_id, to_server_id };
        let call = |line| async { admin(line).move_tablet(request).await };
        match self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await {
            Ok(response) => Ok(response.job_id),
            // The first try may have been the one that did it.
            Err(error) if lost && may_be_done(&error) => {
                let is_it = |job: &v1::Job| {
                    job.kind() == v1::JobKind::Move
                        && (job.tablet_id, job.from_server_id, job.to_server_id)
                            == (tablet_id, from_server_id, to_server_id)
                };
                self.job_begun(is_it).await?.map(|job| job.id).ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether [`Self::move_tablet`] would begin now. Nothing is changed.
    ///
    /// # Errors
    /// Those of the move.
    pub async fn check_move(
        &self,
        tablet_id: u64,
        from_server_id: u64,
        to_server_id: u64,
    ) -> Result<(), Error> {
        let request = v1::MoveTabletRequest { tablet_id, from_server_id, to_server_id };
        self.check_job(Job::MoveTablet(request)).await.map(drop)
    }

    /// Says what a server is wanted for.
    ///
    /// # Errors
    /// `SERVER_NOT_FOUND`, `TOO_FEW_SERVERS`, `UNAVAILABLE` and what a master reports.
    pub async fn set_server_duty(
        &self,
        server_id: u64,
        duty: v1::ServerDuty,
    ) -> Result<v1::ServerSummary, Error> {
        let request = v1::SetServerDutyRequest { server_id, duty: duty as i32 };
        self.end_dry_run(Job::SetServerDuty(request)).await?;
        let call = |line| async { admin(line).set_server_duty(request).await };
        let response = self.client.at_master(Kind::Change(self.client.timeout), &mut false, call).await?;
        response.server.ok_or_else(|| incomplete("server"))
    }

    /// Forgets a server that is gone and holds nothing. Returns the tables of which failovers may have dropped writes
    /// that only this server had: these never reach a loss ledger.
    ///
    /// # Errors
    /// `NOT_MOVABLE` while it is connected, holds copies, or may hold writes to a `crdt` table that it has not
    /// delivered; `SERVER_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn forget_server(&self, server_id: u64) -> Result<Vec<v1::Cost>, Error> {
        let mut lost = false;
        let request = v1::ForgetServerRequest { server_id };
        self.end_dry_run(Job::ForgetServer(request)).await?;
        let call = |line| async { admin(line).forget_server(request).await };
        match self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await {
            Err(error) if lost && error.reason() == Reason::ServerNotFound => Ok(Vec::new()),
            forgotten => Ok(forgotten?.costs),
        }
    }

    /// What [`Self::declare_dead`] would cost now. Changes nothing.
    ///
    /// # Errors
    /// `NOT_MOVABLE` for a server that is connected or has been offline for seconds only; `SERVER_NOT_FOUND`,
    /// `UNAVAILABLE` and what a master reports.
    pub async fn plan_declare_dead(&self, server_ids: Vec<u64>) -> Result<v1::DeclareDeadResponse, Error> {
        let request = v1::DeclareDeadRequest { server_ids, confirmed: false };
        let call = |line| async { admin(line).declare_dead(request.clone()).await };
        self.ask(call).await
    }

    /// Gives up servers that are gone for good. **What only they hold is lost**, and the masters never accept
    /// them again. Returns the costs at once; the cluster elects leaders and builds new copies afterwards.
    ///
    /// # Errors
    /// As [`Self::plan_declare_dead`].
    pub async fn declare_dead(&self, server_ids: Vec<u64>) -> Result<v1::DeclareDeadResponse, Error> {
        let planned = self.plan_declare_dead(server_ids.clone()).await?;
        let (request, mut lost) = (v1::DeclareDeadRequest { server_ids, confirmed: true }, false);
        let call = |line| async { admin(line).declare_dead(request.clone()).await };
        match self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await {
            // If the answer of the first try was lost, the second one finds nothing left to lose.
            Ok(_) if lost => Ok(planned),
            Err(error) if lost && error.reason() == Reason::ServerNotFound => Ok(planned),
            declared => declared,
        }
    }
}

/// Whether a master refuses what an earlier try may have begun or done.
fn may_be_done(error: &Error) -> bool {
    matches!(error.reason(), Reason::JobConflict | Reason::NotMovable)
}
