//! `DefinitionService`: changes the definitions of tables.

use super::answers::{no_table, within};
use super::leases::check_unleased;
use super::rights::admitted;
use super::tables::{create_limit, propose_change, refuse_own_definition, refuse_system_table};
use super::{Shared, marks};
use crate::limits::{ADMIN_TIMEOUT, LEASES_RETENTION_MS};
use crate::names::{Kind, Name, check_schemas, replaces_view, reserve};
use ebla_kernel::access::{Action, Keys, Object};
use ebla_kernel::client_lease::LEASES_TABLE;
use ebla_kernel::definition::{CONSTRAINTS, Definition, GRACE, HOLD, LEASE, PROTECTED, TABLE};
use ebla_kernel::meta::{Alteration, ClusterVersion, Rejection, State, Table};
use ebla_proto::access::Caller;
use ebla_proto::definition::from_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::meta::table_to_wire;
use ebla_proto::v1;
use ebla_proto::v1::definition_service_server::DefinitionService;
use ebla_proto::v1::{
    DefineRequest, DefineResponse, EditTablesRequest, EditTablesResponse, PrepareTablesRequest,
    PrepareTablesResponse, RenewMarksRequest, RenewMarksResponse, ResolveTablesRequest,
    ResolveTablesResponse,
};
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct Definitions {
    pub shared: Shared,
}

#[ebla_service::service]
impl DefinitionService for Definitions {
    async fn edit_tables(
        &self,
        request: Request<EditTablesRequest>,
    ) -> Result<Response<EditTablesResponse>, Status> {
        let edit =
            async { super::edit_tables::edit(&self.shared, admitted(&self.shared, request).await?).await };
        within(create_limit(0), edit).await
    }

    async fn prepare_tables(
        &self,
        request: Request<PrepareTablesRequest>,
    ) -> Result<Response<PrepareTablesResponse>, Status> {
        let prepare = async { marks::prepare(&self.shared, admitted(&self.shared, request).await?).await };
        within(create_limit(0), prepare).await
    }

    async fn renew_marks(
        &self,
        request: Request<RenewMarksRequest>,
    ) -> Result<Response<RenewMarksResponse>, Status> {
        within(ADMIN_TIMEOUT, marks::renew(&self.shared, request.into_inner())).await
    }

    async fn resolve_tables(
        &self,
        request: Request<ResolveTablesRequest>,
    ) -> Result<Response<ResolveTablesResponse>, Status> {
        let resolve = async { marks::resolve(&self.shared, admitted(&self.shared, request).await?).await };
        within(create_limit(0), resolve).await
    }

    async fn create_lease_table(
        &self,
        request: Request<v1::CreateLeaseTableRequest>,
    ) -> Result<Response<v1::CreateLeaseTableResponse>, Status> {
        Caller::of(&request)?.check_somewhere(Action::Write)?;
        let spec = v1::TableSpec { retention_ms: LEASES_RETENTION_MS, ..Default::default() };
        let table =
            v1::CreateTableRequest { name: LEASES_TABLE.to_owned(), spec: Some(spec), ..Default::default() };
        let create = async {
            require_version_6(&self.shared).await?;
            match super::tables::create(&self.shared, table.together(0)).await {
                Err(error) if error.reason != Reason::TableExists => Err(error),
                Ok(_) | Err(_) => Ok(v1::CreateLeaseTableResponse {}),
            }
        };
        within(create_limit(1), create).await
    }

    async fn define(&self, request: Request<DefineRequest>) -> Result<Response<DefineResponse>, Status> {
        let (shared, caller) = (&self.shared, Caller::of(&request)?);
        let define = async {
            let DefineRequest { table: name, definition, remove } = admitted(shared, request).await?;
            shared.confirm_leading().await?;
            let definition = from_wire(&definition.unwrap_or_default());
            let suits_namespace = definition.kind == TABLE && [PROTECTED, LEASE].contains(&&*definition.name);
            let known =
                if suits_namespace { open_any_table(shared, &name) } else { open_table(shared, &name) }?;
            refuse_own_definition(&definition)?;
            let present =
                known.definitions.get(&definition.kind, &definition.name).and_then(|it| Name::of(&name, it));
            // A view that moves to another table has both definitions for a moment.
            let is_replaced = |table: &Table, kind| {
                let may = |action| caller.may(action, Object::Table(&table.name, Keys::All));
                kind == Kind::View
                    && replaces_view(&definition, table)
                    && may(Action::Operate)
                    && may(Action::Write)
            };
            let new = Name::of(&name, &definition).filter(|new| !remove && present.as_ref() != Some(new));
            let _reserved = match (definition.kind == TABLE, definition.name.as_str(), definition.version) {
                // Holds say nothing about the rows. The holder of a lease renews it, and hides its new entries.
                (true, HOLD | CONSTRAINTS, _) | (true, LEASE, 1..) => None,
                (is_of_core, own, _) => {
                    let reserved = reserve(shared, new.as_slice(), is_replaced).await?;
                    check_schemas(&shared.raft.view().state(), &[], new.as_slice())?;
                    check_idle(&shared.raft.view().state(), &known, is_of_core && own == LEASE)?;
                    Some(reserved)
                }
            };
            let alteration = if definition.kind == TABLE && definition.name == GRACE && !remove {
                super::tables::grace(shared, &known)
            } else {
                Alteration::Define { definition, removes: remove }
            };
            let table = table_to_wire(&propose_change(shared, &known, alteration).await?);
            Ok(DefineResponse { table: Some(table), version: shared.raft.view().state().version() })
        };
        within(ADMIN_TIMEOUT, define).await
    }
}

/// Confirms that this master leads, and that no server would ignore the features of tenants.
pub(super) async fn require_version_6(shared: &Shared) -> Result<(), ApiError> {
    shared.confirm_leading().await?;
    if shared.raft.view().state().cluster_version() < ClusterVersion::SIXTH {
        return Err(Rejection::NeedsVersion(ClusterVersion::SIXTH).into());
    }
    Ok(())
}

/// A user's table as it is now. The caller has confirmed that this master leads.
pub(super) fn open_table(shared: &Shared, name: &str) -> Result<Table, ApiError> {
    ebla_proto::definition::refuse_namespace(name)?;
    open_any_table(shared, name)
}

/// The same, or the table that stands for a database or a schema.
fn open_any_table(shared: &Shared, name: &str) -> Result<Table, ApiError> {
    refuse_system_table(name)?;
    let table = shared.raft.view().state().table_named(name).cloned().ok_or_else(|| no_table(name))?;
    if table.restoring.is_some() {
        return Err(Rejection::TableRestoring(Box::new(table)).into());
    }
    Ok(table)
}

/// Sets or removes a definition of `table`. False if that definition has changed meanwhile.
pub(super) async fn replace(
    shared: &Shared,
    table: &Table,
    (definition, removes): (Definition, bool),
) -> Result<bool, ApiError> {
    let version =
        table.definitions.get(&definition.kind, &definition.name).map_or(0, |present| present.version);
    let alteration = Alteration::Define { definition: Definition { version, ..definition }, removes };
    match propose_change(shared, table, alteration).await {
        Err(error) if error.reason == Reason::ConditionFailed => Ok(false),
        changed => changed.map(|_| true),
    }
}

/// A lease waits for a change of the table's guarantees, and other definitions wait for a lease.
fn check_idle(state: &State, known: &Table, is_lease: bool) -> Result<(), ApiError> {
    let table =
        state.table(known.id).filter(|it| it.name == known.name).ok_or_else(|| no_table(&known.name))?;
    if !is_lease {
        return check_unleased(table);
    }
    let is_changing = state.reconfigurations().any(|(_, job)| job.table == table.id);
    if is_changing { Err(Rejection::StaleDefinition.into()) } else { Ok(()) }
}
