//! Backups and restores, to the wire.

use crate::v1;
use ebla_kernel::ids::{ServerId, TableId};
use ebla_kernel::meta::{BackupJob, Drill, JobKind, MissingServers, RestoreJob, RoundFile};
use std::collections::BTreeSet;

/// What a job is about, if it is a backup or a restore.
#[must_use]
pub fn backup_work(kind: &JobKind) -> Option<v1::BackupWork> {
    match kind {
        JobKind::Backup(backup) => Some(backup_to_wire(backup)),
        JobKind::Restore(restore) => Some(restore_to_wire(restore)),
        JobKind::Split(_)
        | JobKind::Merge(_)
        | JobKind::Move(_)
        | JobKind::Transfer(_)
        | JobKind::Reconfigure(_) => None,
    }
}

/// The end of a sentence about what a backup lacks; none if it is complete.
#[must_use]
pub fn lacking_writes(missing: &MissingServers) -> Option<String> {
    let servers: BTreeSet<&ServerId> = missing.values().flatten().collect();
    let servers = servers.iter().map(|server| server.0.to_string()).collect::<Vec<_>>().join(", ");
    (!servers.is_empty()).then(|| {
        format!(
            "writes that only tablet servers {servers} have, which are cut off: reconnect them, then take another backup"
        )
    })
}

fn backup_to_wire(backup: &BackupJob) -> v1::BackupWork {
    let wish = &backup.wish;
    let missing: BTreeSet<ServerId> = backup.missing.values().flatten().copied().collect();
    let lack = lacking_writes(&backup.missing).map(|lack| format!("backup {} lacks {lack}", wish.backup));
    v1::BackupWork {
        backup_id: wish.backup.clone(),
        url: wish.url.clone(),
        ts: backup.ts.map_or(0, |ts| ts.0),
        parent_id: wish.parent.as_ref().map(|(id, _)| id.clone()).unwrap_or_default(),
        by: wish.by.clone(),
        scheduled: wish.scheduled,
        tables: backup.totals.tables,
        rows: backup.totals.rows,
        bytes: backup.totals.bytes,
        files: backup.totals.files,
        restored_tables: Vec::new(),
        left_out: Vec::new(),
        cluster_id: String::new(),
        warnings: lack.into_iter().collect(),
        timeline: String::new(),
        skipped_tables: Vec::new(),
        missing_server_ids: missing.into_iter().map(|server| server.0).collect(),
    }
}

fn restore_to_wire(restore: &RestoreJob) -> v1::BackupWork {
    let wish = &restore.wish;
    v1::BackupWork {
        backup_id: wish.backup.clone(),
        url: wish.url.clone(),
        ts: wish.ts.0,
        parent_id: String::new(),
        by: wish.by.clone(),
        scheduled: false,
        tables: restore.totals.tables,
        rows: restore.totals.rows,
        bytes: restore.totals.bytes,
        files: restore.totals.files,
        restored_tables: wish.tables.iter().map(|(_, name)| name.clone()).collect(),
        left_out: Vec::new(),
        cluster_id: String::new(),
        warnings: Vec::new(),
        timeline: String::new(),
        skipped_tables: restore.drill.as_ref().map(skipped_tables).unwrap_or_default(),
        missing_server_ids: Vec::new(),
    }
}

/// The tables that a drill does not compare.
#[must_use]
pub fn skipped_tables(drill: &Drill) -> Vec<v1::SkippedTable> {
    let skipped = drill.skipped.iter();
    skipped
        .map(|(name, skip)| v1::SkippedTable { name: name.clone(), reason: skip.reason().to_owned() })
        .collect()
}

impl From<RoundFile> for v1::RoundFile {
    fn from(RoundFile { name, stored_bytes, sha256, key_id, versions, tables }: RoundFile) -> Self {
        let table_ids = tables.into_iter().map(|table| table.0).collect();
        Self { name, stored_bytes, sha256, key_id, versions, table_ids }
    }
}

impl From<v1::RoundFile> for RoundFile {
    fn from(
        v1::RoundFile { name, stored_bytes, sha256, key_id, versions, table_ids }: v1::RoundFile,
    ) -> Self {
        Self {
            name,
            stored_bytes,
            sha256,
            key_id,
            versions,
            tables: table_ids.into_iter().map(TableId).collect(),
        }
    }
}
