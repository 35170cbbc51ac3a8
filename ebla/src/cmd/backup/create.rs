//! `ebla backup create`.

use super::author;
use crate::cli::{CreateBackup, Global, Patience};
use crate::cmd::{connect, job, note, output, watched};
use ebla_client::v1;
use ebla_proto::clock::whole_ms;
use serde_json::{Value as Json, json};

/// Begins a backup, and waits for it if that is wanted.
pub async fn run(global: &Global, args: CreateBackup) -> anyhow::Result<()> {
    let (admin, until_done) = (connect(global, args.wait).await?.admin(), args.until_done);
    let begun = admin.create_backup(wanted(args, author())).await?;
    let done = if until_done {
        watched::wait(&admin, begun.id, Patience::default()).await?
    } else {
        // The timestamp is what the caller may want to continue with.
        watched::done(
            watched::wait_until(&admin, begun.id, Patience::default(), |job| work(job).ts > 0).await?,
        )?
    };
    let backup = work(&done);
    if done.state() == v1::JobState::Done && backup.tables == 0 {
        note(
            "warning: no table existed at that time, so the backup is empty: `ebla table list` shows what there is now",
        );
    }
    if !backup.missing_server_ids.is_empty() {
        let servers: Vec<String> = backup.missing_server_ids.iter().map(u64::to_string).collect();
        note(&format!(
            "warning: the backup lacks writes that only tablet servers {} have, which are cut off: \
             reconnect them, then take another backup",
            servers.join(", ")
        ));
    }
    output(global).one(&backup_json(&done), || match done.state() {
        v1::JobState::Done => format!(
            "backup {} of {} tables at {}: {} rows, {} bytes in {} files",
            backup.backup_id, backup.tables, backup.ts, backup.rows, backup.bytes, backup.files
        ),
        v1::JobState::Unspecified
        | v1::JobState::Running
        | v1::JobState::Failed
        | v1::JobState::Cancelled => {
            format!(
                "backup {} is under way: follow it with `ebla job wait {}{}`",
                backup.backup_id,
                done.id,
                crate::hints::flags()
            )
        }
    })
}

/// The request to the masters for a new backup.
pub fn wanted(args: CreateBackup, by: String) -> v1::CreateBackupRequest {
    v1::CreateBackupRequest {
        url: args.to,
        tables: args.tables,
        at_ts: args.at.0.map_or(0, |at| at.ts.0),
        // 0 stands for no age.
        ago_ms: args.at.0.and_then(|at| at.ago).map_or(0, |ago| whole_ms(ago).max(1)),
        parent_id: args.incremental_from.unwrap_or_default(),
        rate_bytes: args.rate.unwrap_or(0),
        encrypted: args.encrypt,
        by,
    }
}

fn work(job: &v1::Job) -> v1::BackupWork {
    job.backup.clone().unwrap_or_default()
}

/// A backup that was asked for, as an object.
pub fn backup_json(job: &v1::Job) -> Json {
    let backup = work(job);
    json!({
        "id": backup.backup_id,
        "job": job.id,
        "ts": (backup.ts > 0).then(|| backup.ts.to_string()),
        "bytes": backup.bytes,
        "rows": backup.rows,
        "files": backup.files,
        "tables": backup.tables,
        "parent": (!backup.parent_id.is_empty()).then_some(backup.parent_id),
        "state": job::state(job),
        "url": backup.url,
    })
}
