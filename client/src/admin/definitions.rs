//! Definitions: named, versioned bytes that belong to a table. Layers keep their settings there.

use super::{Admin, incomplete};
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{CREATE_TABLE_TIMEOUT, DEFINITION_LOOK_EVERY, DEFINITION_SPREADS_WITHIN};
use crate::retries::Kind;
use crate::routes::no_tables;
use ebla_kernel::definition::{Definition, PROTECTED, TABLE};
use ebla_proto::definition::{definitions, to_wire};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::definition_service_client::DefinitionServiceClient;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use futures::future::join_all;

impl Admin {
    /// A table with its definitions, from the leading master.
    ///
    /// # Errors
    /// As [`Self::describe_table`].
    pub async fn table(&self, name: &str) -> Result<v1::Table, Error> {
        self.describe_table(name)
            .await?
            .table
            .and_then(|summary| summary.table)
            .ok_or_else(|| incomplete("table"))
    }

    /// Sets or removes a definition. Returns when the tablet servers that answer know the change.
    ///
    /// # Errors
    /// `CONDITION_FAILED` if the definition has another version than the request names. It is indefinite if a try
    /// whose answer was lost may have caused that.
    pub async fn define(&self, request: v1::DefineRequest) -> Result<v1::Table, Error> {
        let mut lost = false;
        let call = |line| async { DefinitionServiceClient::new(line).define(request.clone()).await };
        let defined = self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await;
        let defined = defined.map_err(|error| if lost { error.indefinite() } else { error })?;
        let spread = self.spread(&request.table, defined.version);
        tokio::time::timeout(DEFINITION_SPREADS_WITHIN, spread).await.ok();
        defined.table.ok_or_else(|| incomplete("table"))
    }

    /// Renames, defines and drops tables, all or none. Returns when the tablet servers that answer know the change.
    ///
    /// # Errors
    /// As [`Self::define`], or `TABLE_EXISTS`.
    pub async fn edit_tables(&self, edits: Vec<v1::TableEdit>) -> Result<(), Error> {
        let mut lost = false;
        let request = v1::EditTablesRequest { edits };
        let call = |line| async { DefinitionServiceClient::new(line).edit_tables(request.clone()).await };
        let edited = self.client.at_master(Kind::Change(CREATE_TABLE_TIMEOUT), &mut lost, call).await;
        let edited = edited.map_err(|error| if lost { error.indefinite() } else { error })?;
        self.spread_edits(&request.edits, edited.version).await;
        Ok(())
    }

    /// Waits briefly until the tablet servers know these edits, and forgets the routes of their tables.
    pub(super) async fn spread_edits(&self, edits: &[v1::TableEdit], version: u64) {
        let names =
            || edits.iter().flat_map(|edit| [&edit.new_name, &edit.name]).filter(|name| !name.is_empty());
        if let Some(name) = names().next() {
            tokio::time::timeout(DEFINITION_SPREADS_WITHIN, self.spread(name, version)).await.ok();
        }
        names().for_each(|name| self.client.routes().forget(name));
    }

    /// Says whether dropping the table is refused.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn protect_table(&self, name: &str, is_protected: bool) -> Result<v1::Table, Error> {
        loop {
            let table = self.table(name).await?;
            let known = definitions(&table).get(TABLE, PROTECTED).cloned();
            if known.is_some() == is_protected {
                return Ok(table);
            }
            let definition = to_wire(&known.unwrap_or_else(|| Definition::new(TABLE, PROTECTED, "")));
            let request =
                v1::DefineRequest { table: table.name, definition: Some(definition), remove: !is_protected };
            match self.define(request).await {
                Err(error) if error.reason() == Reason::ConditionFailed => {}
                defined => return defined,
            }
        }
    }

    /// Waits until each tablet server has a map of `version`, or fails to answer.
    pub(super) async fn spread(&self, table: &str, version: u64) {
        let router = self.client.router();
        self.client.route(table, &bytes::Bytes::new()).await.ok();
        let has_it = |address: String| async move {
            let mut routes = RouteServiceClient::new(router.channels.get(&address, Lane::Calls).ok()?);
            while routes.get_routes(no_tables()).await.ok()?.into_inner().routes?.version < version {
                tokio::time::sleep(DEFINITION_LOOK_EVERY).await;
            }
            Some(())
        };
        join_all(router.routes.servers().into_iter().map(has_it)).await;
    }
}
