//! Recovers the redo record of a transaction that had both definitions and writes, before cluster version 5.
//!
//! Such masters took no part in two-phase commit. So the writes were stored first, and the command that committed the
//! definitions marked their tables as *pending*. That command was the decision. A pending table takes only the commit
//! that deletes the record. So the writes apply exactly once, and any worker can complete them.
//!
//! All calls here use the worker's own client.

use crate::catalog::record::{editing, pending};
use crate::error::Result;
use crate::limits::{LARGE_COMMIT_TIMEOUT, REDO_CHUNK_PATIENCE_MS, REDO_KEPT, REDO_PATIENCE};
use crate::run::system_tables::request;
use bytes::Bytes;
use ebla_client::{Action, Cause, Client, Condition, Error, Hlc, Outcome, Reason, Row, Scan, v1};
use ebla_feed::Feeds;
use ebla_kernel::ddl::Mark;
use ebla_kernel::definition::{Definition, PENDING, TABLE};
use ebla_kernel::meta::REDO_TABLES;
use ebla_kernel::op::Op;
use ebla_proto::definition::{definitions, to_wire};
use futures::TryStreamExt as _;
use prost::Message as _;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

/// A stored record.
struct Redo<'a> {
    client: &'a Client,
    table: &'static str,
    id: Bytes,
    /// The key and the version of each row.
    chunks: Vec<(Bytes, Hlc)>,
}

fn prefix(id: &[u8]) -> Vec<u8> {
    [id, b"."].concat()
}

fn delete((key, ts): (Bytes, Hlc)) -> Op {
    Op { condition: Some(Condition::TsIs(ts)), action: Action::Delete { key, cause: Cause::Deleted } }
}

async fn rows(client: &Client, table: &str, scan: Scan) -> Result<Vec<Row>, Error> {
    match client.scan(table, scan)?.try_collect().await {
        Err(error) if error.reason() == Reason::TableNotFound => Ok(Vec::new()),
        rows => rows,
    }
}

impl Redo<'_> {
    fn mark(&self) -> v1::Definition {
        to_wire(&Definition::new(TABLE, PENDING, self.id.clone()))
    }

    /// The commit that deletes it, and makes these writes.
    fn applying(&self, writes: Vec<v1::CommitPart>) -> v1::CommitRequest {
        let mut all = request(self.table, self.chunks.iter().cloned().map(delete));
        all.parts.extend(writes);
        // The holder of a later lock cannot commit before this does.
        v1::CommitRequest { is_batch: true, ..all }
    }

    async fn is_applied(&self) -> bool {
        let left = self.client.count(self.table, Scan::prefix(prefix(&self.id))).await;
        left.is_ok_and(|left| left.count == 0)
    }

    async fn unmark(&self, tables: &[Arc<v1::Table>]) -> Result<(), Error> {
        let edit = |table: &Arc<v1::Table>| v1::TableEdit { remove: vec![self.mark()], ..editing(table) };
        self.client.admin().edit_tables(tables.iter().map(edit).collect()).await
    }

    /// Fails only if a later try may succeed.
    async fn replay(&self, encoded: &[u8], tables: &[Arc<v1::Table>]) -> Result<(), Error> {
        let unreadable =
            |_| Error::new(Reason::Corrupt, "a redo record has an unknown format: upgrade this worker");
        let mut writes = v1::CommitRequest::decode(encoded).map_err(unreadable)?.parts;
        writes.retain(|part| tables.iter().any(|table| table.id == part.table_id));
        let client = self.client.with_timeout(LARGE_COMMIT_TIMEOUT);
        let Err(error) = client.commit(self.applying(writes)).await.and_then(Outcome::committed) else {
            return Ok(());
        };
        let is_final = matches!(
            error.reason(),
            Reason::ConditionFailed
                | Reason::ConstraintViolated
                | Reason::SchemaMismatch
                | Reason::ReadOnly
                | Reason::Standby
                | Reason::LimitReached
                | Reason::BadRequest
                | Reason::KeyDestroyed
        );
        if !is_final {
            return Err(error);
        }
        if !self.is_applied().await {
            let tables: Vec<_> = tables.iter().map(|table| &table.name).collect();
            tracing::error!(%error, ?tables, "definitions were committed without their writes: check the tables");
        }
        Ok(())
    }
}

async fn complete(feeds: &Feeds, id: &Bytes) -> Result<(), Error> {
    let client = feeds.client().await?;
    let listed = client
        .admin()
        .list_tables(v1::ListTablesRequest::with_system())
        .await?
        .into_iter()
        .filter_map(|it| it.table);
    let tables: Vec<_> = listed.filter(|table| pending(table) == Some(id)).map(Arc::new).collect();
    if tables.is_empty() {
        return Ok(());
    }
    let mut redo = Redo { client, table: "", id: id.clone(), chunks: Vec::new() };
    for table in REDO_TABLES.into_iter().filter(|_| uuid::Uuid::try_parse_ascii(id).is_ok()) {
        if let [earlier @ .., last] =
            &rows(client, table, Scan { keys_only: true, ..Scan::prefix(prefix(id)) }).await?[..]
            && feeds.now().await?.ms() < last.ts.ms() + earlier.len() as u64 * REDO_CHUNK_PATIENCE_MS
        {
            return Ok(());
        }
        let rows = rows(client, table, Scan::prefix(prefix(id))).await?;
        if !rows.is_empty() {
            (redo.table, redo.chunks) = (table, rows.iter().map(|row| (row.key.clone(), row.ts)).collect());
            let encoded: Vec<_> = rows.into_iter().map(|row| row.value.into_bytes()).collect();
            redo.replay(&encoded.concat(), &tables).await?;
        }
    }
    redo.unmark(&tables).await
}

/// Deletes old records and decision rows, if no table is waiting for one.
async fn sweep(feeds: &Feeds) -> Result<(), Error> {
    let client = feeds.client().await?;
    let tables = client.admin().list_tables(v1::ListTablesRequest::with_system()).await?;
    let mut prepared =
        tables.iter().flat_map(|it| &it.table).filter_map(|table| Mark::of(&definitions(table)));
    if !marks(&tables).is_empty() || prepared.any(|mark| mark.needs_row()) {
        return Ok(());
    }
    let oldest_ms = feeds.now().await?.ms().saturating_sub(ebla_proto::clock::whole_ms(REDO_KEPT));
    for table in REDO_TABLES {
        let rows = rows(client, table, Scan { keys_only: true, ..Scan::all() }).await?;
        // The rows of subscriptions last longer, and expire by themselves.
        let records = rows.into_iter().filter(|row| !row.key.starts_with(b"subscription."));
        for row in records.filter(|row| row.ts.ms() < oldest_ms) {
            client.commit(request(table, [delete((row.key, row.ts))])).await?.committed()?;
        }
    }
    Ok(())
}

fn marks(tables: &[v1::TableSummary]) -> BTreeSet<Bytes> {
    tables.iter().flat_map(|it| &it.table).filter_map(pending).cloned().collect()
}

/// Completes the transactions whose session has ended between the commit of their definitions and that of their writes.
pub async fn recover_commits(feeds: &Feeds) -> Infallible {
    let (mut earlier, mut swept) = (BTreeSet::new(), None::<Instant>);
    loop {
        tokio::time::sleep(REDO_PATIENCE).await;
        let tables = feeds.known_tables();
        let present = marks(&tables);
        for id in present.intersection(&earlier) {
            if let Err(error) = complete(feeds, id).await {
                tracing::warn!(%error, "cannot complete a transaction with definitions; the worker retries");
            }
        }
        earlier = present;
        let has_records =
            tables.iter().flat_map(|it| &it.table).any(|table| REDO_TABLES.contains(&&*table.name));
        if has_records && swept.is_none_or(|at| at.elapsed() > REDO_KEPT) && sweep(feeds).await.is_ok() {
            swept = Some(Instant::now());
        }
    }
}
