//! Automatic splits, merges and moves, as operators see them.

use crate::admin::Admin;
use crate::error::Error;
use crate::retries::{Kind, admin};
use ebla_proto::v1;
use ebla_proto::v1::check_job_request::Job;

impl Admin {
    /// How it stands, what it decided lately, and on request what it would begin now.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn balancer(&self, dry_run: bool) -> Result<v1::GetBalancerResponse, Error> {
        let call = |line| async { admin(line).get_balancer(v1::GetBalancerRequest { dry_run }).await };
        self.ask(call).await
    }

    /// Pauses it, or lets it continue. Gives whether it is paused.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn pause_balancer(&self, paused: bool) -> Result<bool, Error> {
        self.end_dry_run(Job::PauseBalancer(v1::PauseBalancerRequest { paused })).await?;
        let mut lost = false;
        let call = |line| async { admin(line).pause_balancer(v1::PauseBalancerRequest { paused }).await };
        Ok(self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await?.paused)
    }

    /// Why a tablet is where it is.
    ///
    /// # Errors
    /// `TABLET_NOT_FOUND`, `TABLET_RETIRED`, `UNAVAILABLE` and what a master reports.
    pub async fn explain_tablet(&self, tablet_id: u64) -> Result<v1::ExplainTabletResponse, Error> {
        let call = |line| async { admin(line).explain_tablet(v1::ExplainTabletRequest { tablet_id }).await };
        self.ask(call).await
    }
}
