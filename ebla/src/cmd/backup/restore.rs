//! `ebla backup restore`.

use super::author;
use crate::cli::{Global, Patience, RestoreBackup};
use crate::cmd::{connect, job, note, output, watched};
use ebla_client::v1;
use serde_json::{Value as Json, json};

/// Begins a restore, and waits for it unless that is not wanted.
pub async fn run(global: &Global, args: RestoreBackup) -> anyhow::Result<()> {
    let (admin, no_wait) = (connect(global, args.wait).await?.admin(), args.no_wait);
    let begun = admin.restore_backup(wanted(args, author())).await?;
    // Only the first answer has these.
    let v1::BackupWork { left_out, cluster_id, warnings, .. } = begun.backup.clone().unwrap_or_default();
    for warning in &warnings {
        note(&format!("warning: {warning}"));
    }
    if !left_out.is_empty() {
        note(&format!(
            "warning: skipped {}: the target has no keys of these encrypted tables, so their values cannot \
             be read",
            left_out.join(", ")
        ));
    }
    let done = if no_wait { begun } else { watched::wait(&admin, begun.id, Patience::default()).await? };
    let restored = v1::BackupWork { cluster_id, warnings, ..done.backup.clone().unwrap_or_default() };
    output(global).one(&restore_json(&done, &restored, &left_out), || {
        let names = restored.restored_tables.join(", ");
        match done.state() {
            v1::JobState::Done => format!("restored {names} as of {}: {} rows", restored.ts, restored.rows),
            v1::JobState::Unspecified
            | v1::JobState::Running
            | v1::JobState::Failed
            | v1::JobState::Cancelled => {
                format!(
                    "{names} are being restored: follow it with `ebla job wait {}{}`",
                    done.id,
                    crate::hints::flags()
                )
            }
        }
    })
}

/// The request to the masters for a restore.
pub fn wanted(args: RestoreBackup, by: String) -> v1::RestoreBackupRequest {
    v1::RestoreBackupRequest {
        url: args.from,
        backup_id: args.id.unwrap_or_default(),
        table: args.table.unwrap_or_default(),
        new_name: args.new_name.unwrap_or_default(),
        replicas: args.replicas.map_or(0, u32::from),
        rate_bytes: args.rate.unwrap_or(0),
        by,
    }
}

/// A restore as an object.
pub fn restore_json(job: &v1::Job, restored: &v1::BackupWork, left_out: &[String]) -> Json {
    let table = match &restored.restored_tables[..] {
        [one] => Json::from(one.clone()),
        _ => Json::Null,
    };
    json!({
        "job": job.id,
        "table": table,
        "tables": restored.restored_tables,
        "left_out": left_out,
        "rows": restored.rows,
        "bytes": restored.bytes,
        "ts": restored.ts.to_string(),
        "id": restored.backup_id,
        "state": job::state(job),
        "cluster_id": (!restored.cluster_id.is_empty()).then_some(&restored.cluster_id),
        "warnings": restored.warnings,
    })
}
