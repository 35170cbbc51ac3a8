//! Whether the files in the buckets of a backup have their chunks.

use ebla_backup::{BackupError, Manifest, Repository, TableEntry};
use ebla_files::ChunkCheck;
use ebla_kernel::meta::WrappedKey;
use ebla_kernel::op::Body;
use ebla_keys::{KeyError, MasterKeys, TableKey, TableKeys, Wrapped};
use ebla_tabletserver::BackupTable;
use std::sync::Arc;

/// The buckets that none of the other backups adds to. Each check reads a whole chain, so the states between are
/// left out.
pub fn newest<'a>(backups: &[&'a Manifest]) -> Vec<(&'a Manifest, &'a TableEntry)> {
    let is_continued = |backup: &Manifest, table: &TableEntry| {
        let children =
            backups.iter().filter(|it| it.parent.as_ref().is_some_and(|parent| parent.id == backup.id));
        children.flat_map(|child| &child.tables).any(|later| later.id == table.id && later.since_ts != 0)
    };
    let is_bucket =
        |table: &TableEntry| table.settings.definitions().dialect() == Some(ebla_files::DIALECT.name);
    let tables = backups.iter().flat_map(|&backup| backup.tables.iter().map(move |table| (backup, table)));
    tables.filter(|(backup, table)| is_bucket(table) && !is_continued(backup, table)).collect()
}

/// One error for each incomplete file. None if the bucket is encrypted and there are no keys for it.
pub async fn damages(
    repository: &Repository,
    (backup, bucket): (&Manifest, &TableEntry),
    master_keys: Option<&MasterKeys>,
) -> anyhow::Result<Option<Vec<BackupError>>> {
    let keys = match master_keys.filter(|_| bucket.encrypted) {
        Some(masters) => {
            unwrap_keys(masters, repository.table_keys(&backup.cluster_id, bucket.oid()).await?)?
        }
        None => None,
    };
    if bucket.encrypted && keys.is_none() {
        return Ok(None);
    }
    let (scratch, chain) = (tempfile::tempdir()?, repository.chain(&backup.id).await?);
    let table = BackupTable {
        repository: repository.clone(),
        chain,
        table: bucket.id,
        dir: scratch.path().to_owned(),
    };
    let (mut rows, mut check) = (table.rows(|_| true), ChunkCheck::default());
    while let Some((key, version)) = rows.recv().await.transpose()? {
        let body = match &keys {
            Some(keys) => keys.open_body(&key, version.body)?,
            None => version.body,
        };
        if let Body::Value(value) = body {
            check.add(&key, &value);
        }
    }
    let damage = |path| {
        BackupError::Damaged(format!(
            "file {path:?} of bucket {} lacks chunks: restore that file from another backup, and take a full backup",
            bucket.name
        ))
    };
    Ok(Some(check.finish().into_iter().map(damage).collect()))
}

fn unwrap_keys(masters: &MasterKeys, keys: Vec<WrappedKey>) -> Result<Option<TableKeys>, KeyError> {
    let open = |WrappedKey { number, master, bytes, .. }| {
        TableKey::new(number, masters.open(&Wrapped { master, bytes })?).map(Arc::new)
    };
    keys.into_iter().map(open).collect::<Result<Vec<_>, _>>().map(TableKeys::new)
}
