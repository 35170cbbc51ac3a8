//! The table admin API. It touches only wide tables.

use crate::caller::{Cluster, status, table_name, table_prefix};
use crate::families::{Change, family_to_wire};
use crate::wire::admin::bigtable_table_admin_server::BigtableTableAdmin;
use crate::wire::admin::drop_row_range_request::Target;
use crate::wire::admin::{
    Any, CheckConsistencyRequest, CheckConsistencyResponse, ClusterState, ConsistencyToken,
    CreateTableRequest, DropRowRangeRequest, Empty, GetTableRequest, ListTablesRequest, ListTablesResponse,
    ModifyColumnFamiliesRequest, Operation, Table, TableName, UpdateTableRequest,
};
use ebla_client::{Client, v1};
use ebla_proto::definition::definitions;
use ebla_wide::{Families, WideClient as _};
use prost::Message;
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

// Views of a table, granularities of its times, and the state of its one cluster.
const NAME_ONLY: i32 = 1;
const SCHEMA_VIEW: i32 = 2;
const FULL: i32 = 4;
const MILLIS: i32 = 1;
const MICROS: i32 = 2;
const READY: i32 = 4;

pub(crate) struct Admin(pub Arc<Cluster>);

type Answer<T> = Result<Response<T>, Status>;

impl Admin {
    /// The wide table of this name.
    async fn existing(&self, headers: &MetadataMap, name: &str) -> Result<(Client, v1::Table), Status> {
        let client = self.0.client(headers).await?;
        let table = client.admin().table(&table_name(name)?).await.map_err(status)?;
        Families::of(&table).map_err(status)?;
        Ok((client, table))
    }
}

#[ebla_service::service]
impl BigtableTableAdmin for Admin {
    async fn create_table(&self, request: Request<CreateTableRequest>) -> Answer<Table> {
        let (headers, _, CreateTableRequest { parent, table_id, table, initial_splits }) =
            request.into_parts();
        let (name, wanted) = (format!("{parent}/tables/{table_id}"), table.unwrap_or_default());
        let others = [
            wanted.change_stream_config,
            wanted.automated_backup_policy,
            wanted.tiered_storage_config,
            wanted.row_key_schema,
        ];
        if others.iter().any(Option::is_some) {
            let hint = "Ebla does not serve change streams, automated backups, tiered storage or row key schemas: leave them out";
            return Err(Status::unimplemented(hint));
        }
        let mut families = Families::new(wanted.granularity == MICROS);
        for (family_name, family) in wanted.column_families {
            Change::create(family_name, family)?.apply(&mut families).map_err(status)?;
        }
        let mut split_keys: Vec<_> =
            initial_splits.into_iter().map(|split| split.key).filter(|key| !key.is_empty()).collect();
        split_keys.sort_unstable();
        split_keys.dedup();
        let (client, request) =
            (self.0.client(&headers).await?, v1::CreateTableRequest { split_keys, ..Default::default() });
        let mut table = client.wide(&table_name(&name)?).create(request, &families).await.map_err(status)?;
        if wanted.deletion_protection {
            table = client.admin().protect_table(&table.name, true).await.map_err(status)?;
        }
        to_wire(name, &table, SCHEMA_VIEW).map(Response::new)
    }

    async fn get_table(&self, request: Request<GetTableRequest>) -> Answer<Table> {
        let (headers, _, GetTableRequest { name, view }) = request.into_parts();
        let (_, table) = self.existing(&headers, &name).await?;
        to_wire(name, &table, if view == 0 { SCHEMA_VIEW } else { view }).map(Response::new)
    }

    async fn list_tables(&self, request: Request<ListTablesRequest>) -> Answer<ListTablesResponse> {
        let (headers, _, ListTablesRequest { parent, view, page_size, page_token }) = request.into_parts();
        let prefix = table_prefix(&parent)?;
        let page_size = usize::try_from(page_size)
            .map_err(|_| Status::invalid_argument("page_size must not be negative"))?;
        let all =
            self.0.client(&headers).await?.admin().list_tables(Default::default()).await.map_err(status)?;
        let serving = all.iter().filter(|summary| summary.state() != v1::TableState::Dropping);
        let wide =
            serving.filter_map(|summary| summary.table.as_ref()).filter(|table| Families::of(table).is_ok());
        let mut own: Vec<_> =
            wide.filter_map(|table| Some((table.name.strip_prefix(&prefix)?, table))).collect();
        own.retain(|(id, _)| *id >= &page_token[..]);
        own.sort_by_key(|(id, _)| *id);
        let later = own.split_off(if page_size == 0 { own.len() } else { page_size.min(own.len()) });
        let tables = own
            .iter()
            .map(|(id, table)| to_wire(format!("{parent}/tables/{id}"), table, view.max(NAME_ONLY)));
        let next_page_token = later.first().map(|(id, _)| (*id).to_owned()).unwrap_or_default();
        Ok(Response::new(ListTablesResponse { tables: tables.collect::<Result<_, _>>()?, next_page_token }))
    }

    async fn update_table(&self, request: Request<UpdateTableRequest>) -> Answer<Operation> {
        let (headers, _, UpdateTableRequest { table, update_mask }) = request.into_parts();
        let (wanted, paths) = (table.unwrap_or_default(), update_mask.unwrap_or_default().paths);
        if paths.is_empty() {
            return Err(Status::invalid_argument("update_mask is empty: name deletion_protection"));
        }
        if paths.iter().any(|path| path != "deletion_protection") {
            return Err(Status::unimplemented(
                "UpdateTable changes only deletion_protection: leave other paths out",
            ));
        }
        let (client, table) = self.existing(&headers, &wanted.name).await?;
        let table =
            client.admin().protect_table(&table.name, wanted.deletion_protection).await.map_err(status)?;
        Ok(Response::new(Operation {
            name: format!("operations/{}", wanted.name),
            metadata: Some(any("UpdateTableMetadata", &TableName { name: wanted.name.clone() })),
            done: true,
            response: Some(any("Table", &to_wire(wanted.name, &table, SCHEMA_VIEW)?)),
        }))
    }

    async fn delete_table(&self, request: Request<TableName>) -> Answer<Empty> {
        let (client, table) = self.existing(request.metadata(), &request.get_ref().name).await?;
        client.admin().drop_table(&table.name).await.map_err(status)?;
        Ok(Response::new(Empty {}))
    }

    async fn modify_column_families(&self, request: Request<ModifyColumnFamiliesRequest>) -> Answer<Table> {
        let (headers, _, ModifyColumnFamiliesRequest { name, modifications }) = request.into_parts();
        let changes: Vec<_> = modifications.into_iter().map(Change::of).collect::<Result<_, _>>()?;
        if changes.is_empty() {
            return Err(Status::invalid_argument("there is no modification: give at least one"));
        }
        let (client, table) = self.existing(&headers, &name).await?;
        let apply = |families: &mut Families| changes.iter().try_for_each(|change| change.apply(families));
        let table = client.wide(&table.name).change_families(apply).await.map_err(status)?;
        to_wire(name, &table, SCHEMA_VIEW).map(Response::new)
    }

    async fn drop_row_range(&self, request: Request<DropRowRangeRequest>) -> Answer<Empty> {
        let (headers, _, DropRowRangeRequest { name, target }) = request.into_parts();
        let table = self.0.table(&headers, &name, &[]).await?;
        match target {
            Some(Target::RowKeyPrefix(prefix)) if !prefix.is_empty() => {
                table.delete_prefix(prefix).await.map_err(status)?
            }
            Some(Target::DeleteAllDataFromTable(true)) => table.delete_prefix("").await.map_err(status)?,
            Some(Target::DeleteAllDataFromTable(false)) => {}
            Some(Target::RowKeyPrefix(_)) | None => {
                return Err(Status::invalid_argument(
                    "give a row_key_prefix that is not empty, or delete_all_data_from_table",
                ));
            }
        }
        Ok(Response::new(Empty {}))
    }

    /// Leaders answer all reads, so every write is consistent at once.
    async fn generate_consistency_token(&self, request: Request<TableName>) -> Answer<ConsistencyToken> {
        let (_, table) = self.existing(request.metadata(), &request.get_ref().name).await?;
        Ok(Response::new(ConsistencyToken { consistency_token: consistency_token(&table) }))
    }

    async fn check_consistency(
        &self,
        request: Request<CheckConsistencyRequest>,
    ) -> Answer<CheckConsistencyResponse> {
        let (_, table) = self.existing(request.metadata(), &request.get_ref().name).await?;
        if request.get_ref().consistency_token != consistency_token(&table) {
            return Err(Status::invalid_argument(
                "the token is not of this table: call GenerateConsistencyToken",
            ));
        }
        Ok(Response::new(CheckConsistencyResponse { consistent: true }))
    }
}

fn consistency_token(table: &v1::Table) -> String {
    format!("table-{}", table.id)
}

fn any(name: &str, message: &impl Message) -> Any {
    Any {
        type_url: format!("type.googleapis.com/google.bigtable.admin.v2.{name}"),
        value: message.encode_to_vec().into(),
    }
}

fn to_wire(name: String, table: &v1::Table, view: i32) -> Result<Table, Status> {
    let (mut wire, families) = (Table { name, ..Table::default() }, Families::of(table).map_err(status)?);
    if matches!(view, SCHEMA_VIEW | FULL) {
        wire.column_families =
            families.iter().map(|family| (family.name.clone(), family_to_wire(family))).collect();
        wire.granularity = if families.has_micros() { MICROS } else { MILLIS };
        wire.deletion_protection = definitions(table).is_protected();
    }
    if view > SCHEMA_VIEW {
        wire.cluster_states.insert("ebla".to_owned(), ClusterState { replication_state: READY });
    }
    Ok(wire)
}
