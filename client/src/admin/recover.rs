//! Unclean recovery: tablets continue without copies that are gone for good, as an operator decides.

use crate::admin::Admin;
use crate::error::Error;
use crate::limits::RECOVER_TIMEOUT;
use crate::retries::{Kind, admin};
use ebla_proto::v1;

impl Admin {
    /// The copies with which tablets that cannot elect a leader could continue. An empty list asks for all
    /// such tablets. Changes nothing.
    ///
    /// # Errors
    /// `NOT_TRANSFERABLE` for a tablet that has a leader or gets one, also while a server that would
    /// help has been offline for seconds only; `TABLET_NOT_FOUND`, `TABLET_RETIRED`, `UNAVAILABLE` when no
    /// copy is left, and what a master reports.
    pub async fn plan_recovery(&self, tablet_ids: Vec<u64>) -> Result<Vec<v1::TabletRecovery>, Error> {
        let request = v1::RecoverTabletsRequest { tablet_ids, confirmed: false };
        let call = |line| async { admin(line).recover_tablets(request.clone()).await };
        Ok(self.ask(call).await?.recoveries)
    }

    /// Lets these tablets continue with the copies that are left, and returns when they serve. **What only
    /// the others have is lost**, and the tablets are marked for ever.
    ///
    /// # Errors
    /// As [`Self::plan_recovery`]; `TIMED_OUT` when they do not serve in time.
    pub async fn recover_unclean(&self, tablet_ids: Vec<u64>) -> Result<Vec<v1::TabletRecovery>, Error> {
        let request = v1::RecoverTabletsRequest { tablet_ids, confirmed: true };
        let call = |line| async { admin(line).recover_tablets(request.clone()).await };
        Ok(self.client.at_master(Kind::Order(RECOVER_TIMEOUT), &mut false, call).await?.recoveries)
    }
}
