//! The masters of the cluster, as operators list and change them.

use crate::admin::Admin;
use crate::error::Error;
use crate::retries::{Kind, admin};
use ebla_proto::v1;

impl Admin {
    /// All masters, and the change that they have not finished yet.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn list_masters(&self) -> Result<v1::ListMastersResponse, Error> {
        self.ask(|line| async { admin(line).list_masters(v1::ListMastersRequest {}).await }).await
    }

    /// Begins to add the master that waits at `address` with an empty directory. It takes the place of the
    /// master `instead_of_id`, unless that is 0. Returns its id. A repeated call returns the same one.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `JOB_CONFLICT` while the masters change already, `TOO_FEW_SERVERS`, `SERVER_NOT_FOUND`,
    /// `LIMIT_REACHED`, `UNAVAILABLE` and what a master reports.
    pub async fn add_master(&self, address: &str, instead_of_id: u64) -> Result<u64, Error> {
        let call = |line| async {
            admin(line).add_master(v1::AddMasterRequest { address: address.to_owned(), instead_of_id }).await
        };
        Ok(self.client.at_master(Kind::Change(self.client.timeout), &mut false, call).await?.id)
    }

    /// Begins to remove a master from the group.
    ///
    /// # Errors
    /// `SERVER_NOT_FOUND`, `JOB_CONFLICT` while the masters change already, `TOO_FEW_SERVERS`, `UNAVAILABLE`
    /// and what a master reports.
    pub async fn remove_master(&self, id: u64) -> Result<(), Error> {
        let mut lost = false;
        let call = |line| async { admin(line).remove_master(v1::RemoveMasterRequest { id }).await };
        let removed = self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await;
        match removed {
            // The first try may have begun the removal.
            Err(error) if lost => {
                let list = self.list_masters().await?;
                let is_it = |master: &v1::MasterSummary| {
                    master.master.as_ref().is_some_and(|master| master.id == id)
                        && master.state() != v1::MasterState::Leaves
                };
                if list.masters.iter().any(is_it) { Err(error) } else { Ok(()) }
            }
            removed => removed.map(drop),
        }
    }
}
