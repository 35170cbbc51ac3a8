//! The masters' calls for a [DDL commit](ebla_kernel::ddl). Only the SQL layer makes them.

use super::Admin;
use crate::client::Internal;
use crate::error::Error;
use crate::limits::CREATE_TABLE_TIMEOUT;
use crate::retries::Kind;
use ebla_kernel::ddl::{DdlCommit, Outcome};
use ebla_proto::definition::{ddl_commit_to_wire, ddl_outcome, ddl_outcome_to_wire};
use ebla_proto::v1;
use ebla_proto::v1::definition_service_client::DefinitionServiceClient;

impl Internal<&Admin> {
    /// Checks edits, and marks their tables.
    ///
    /// # Errors
    /// As [`Admin::edit_tables`], but always definite. Marks that a lost try has left commit nothing.
    pub async fn prepare_tables(
        self,
        commit: DdlCommit,
        edits: &[v1::TableEdit],
    ) -> Result<v1::PrepareTablesResponse, Error> {
        let call = |line| {
            let edits = Some(v1::EditTablesRequest { edits: edits.to_vec() });
            let request = v1::PrepareTablesRequest { commit: Some(ddl_commit_to_wire(commit)), edits };
            async move { DefinitionServiceClient::new(line).prepare_tables(request).await }
        };
        self.client
            .at_master(Kind::Change(CREATE_TABLE_TIMEOUT), &mut false, call)
            .await
            .map_err(Error::definite)
    }

    /// Tells the masters that a commit is still running.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn renew_marks(self, commit: DdlCommit) -> Result<(), Error> {
        let request = v1::RenewMarksRequest { commit: Some(ddl_commit_to_wire(commit)) };
        let call = |line| async move { DefinitionServiceClient::new(line).renew_marks(request).await };
        self.ask(call).await.map(drop)
    }

    /// Applies or discards the prepared `edits`, as the decision row says, or else as `requested`. Returns when the tablet
    /// servers that answer know the change.
    ///
    /// # Errors
    /// As [`Admin::edit_tables`].
    pub async fn resolve_tables(
        self,
        commit: DdlCommit,
        edits: &[v1::TableEdit],
        requested: Outcome,
    ) -> Result<Outcome, Error> {
        let mut lost = false;
        let call = |line| {
            let request = v1::ResolveTablesRequest {
                commit: Some(ddl_commit_to_wire(commit)),
                tables: edits.iter().map(|edit| edit.name.clone()).collect(),
                commit_ts: ddl_outcome_to_wire(requested),
            };
            async move { DefinitionServiceClient::new(line).resolve_tables(request).await }
        };
        let resolved = self.client.at_master(Kind::Change(CREATE_TABLE_TIMEOUT), &mut lost, call).await;
        let resolved = resolved.map_err(|error| if lost { error.indefinite() } else { error })?;
        let outcome = ddl_outcome(resolved.commit_ts);
        if outcome != Outcome::Aborted {
            self.spread_edits(edits, resolved.version).await;
        }
        Ok(outcome)
    }
}
