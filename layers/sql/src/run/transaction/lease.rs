//! The lease of a table. Its holder renews it, and the masters end it if the holder dies.

use super::waits::Waits;
use crate::catalog::record::defining;
use crate::error::Result;
use crate::limits::RETRY_PAUSE_MAX;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Reason, WriteOptions, v1};
use ebla_kernel::constraint::entries_of;
use ebla_kernel::definition::{CONSTRAINTS, Definition, GROUPS, LEASE, REPLACES, TABLE};
use ebla_kernel::limits::TABLE_LEASE_RENEW_MS;
use ebla_kernel::meta::{draft_name, draft_of};
use ebla_proto::definition::{definitions, to_wire};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Dropping it before its commit releases the table, or drops a private one.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) definition: v1::Definition,
    /// The constraints whose entries were written under it; none once it is committed.
    pub(crate) built: watch::Sender<Option<Vec<u64>>>,
}

fn new_definition() -> v1::Definition {
    to_wire(&Definition::new(TABLE, LEASE, uuid::Uuid::now_v7().to_string()))
}

impl Lease {
    /// Creates a private table. It has no schema yet, so it takes rows of any version.
    pub(crate) async fn of_new(
        client: &Client,
        model: &v1::Table,
        split_keys: Vec<Bytes>,
    ) -> Result<(v1::Table, Arc<Self>)> {
        let (definition, groups) = (new_definition(), definitions(model).get(TABLE, GROUPS).map(to_wire));
        let name = draft_name(&model.name, rand::random());
        let own = [definition.clone(), to_wire(&Definition::new(TABLE, CONSTRAINTS, ""))];
        let replaces = Definition::new(TABLE, REPLACES, model.id.to_be_bytes().to_vec());
        let replaces = (model.id != 0).then(|| to_wire(&replaces));
        let request = v1::CreateTableRequest {
            name,
            spec: model.spec,
            split_keys,
            leader_zone: model.leader_zone.clone(),
            definitions: own.into_iter().chain(groups).chain(replaces).collect(),
        };
        let table = client.admin().create_table(request).await?;
        Ok((table.clone(), Self::hold(client, table, definition)))
    }

    /// Returns when no write of the table is left.
    pub(crate) async fn of_existing(
        client: &Client,
        name: &str,
        waits: &Waits,
    ) -> Result<(v1::Table, Arc<Self>)> {
        let (definition, waiting) = (new_definition(), waits.begin());
        let table = loop {
            match client.admin().define(defining(name, &definition)).await {
                Err(error) if error.reason() == Reason::ConditionFailed => {
                    waiting.meet_lease(name, None);
                    tokio::time::sleep(RETRY_PAUSE_MAX).await
                }
                defined => break defined?,
            }
        };
        drop(waiting);
        let lease = Self::hold(client, table.clone(), definition);
        waits.note_lease(name, &lease);
        client
            .internal()
            .confirm_definition(name, definitions(&table).lease().map_or(0, |it| it.version))
            .await?;
        Ok((table, lease))
    }

    fn hold(client: &Client, table: v1::Table, definition: v1::Definition) -> Arc<Self> {
        // With a version, a renewal cannot bring back a lease that has ended.
        let (definition, built) =
            (v1::Definition { version: 1, ..definition }, watch::Sender::new(Some(Vec::new())));
        tokio::spawn(keep(client.clone(), table, definition.clone(), built.subscribe()));
        Arc::new(Self { definition, built })
    }
}

/// Its calls may fail: the commit notices a lost lease, and the masters end an abandoned one.
async fn keep(
    client: Client,
    table: v1::Table,
    definition: v1::Definition,
    mut built: watch::Receiver<Option<Vec<u64>>>,
) {
    let (v1::Table { name, id: table_id, .. }, pause) = (table, Duration::from_millis(TABLE_LEASE_RENEW_MS));
    while tokio::time::timeout(pause, built.wait_for(Option::is_none)).await.is_err() {
        _ = client.admin().define(defining(&name, &definition)).await;
    }
    let Some(built) = built.borrow().clone() else { return };
    let stays = draft_of(&name).is_none();
    let new_name = if stays { name.clone() } else { String::new() };
    let release =
        v1::TableEdit { name: name.clone(), table_id, new_name, set: Vec::new(), remove: vec![definition] };
    // Only now is it certain that no commit in flight will need the entries.
    if client.admin().edit_tables(vec![release]).await.is_ok() && stays {
        delete_entries(&client, &name, built).await;
    }
}

/// Deletes the entries of constraints that are gone. Those that stay take only space.
pub(crate) async fn delete_entries(client: &Client, table: &str, ids: Vec<u64>) {
    for range in ids.into_iter().map(entries_of) {
        let (from, to) = (range.start().clone(), range.end().cloned().unwrap_or_default());
        _ = client.delete_range(table, from, to, WriteOptions::default()).await;
    }
}
