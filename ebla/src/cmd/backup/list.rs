//! `ebla backup list`: the backups at a target, and whether they can be restored.

use crate::cli::Global;
use crate::cmd::{note, output};
use crate::operations::backup_list::{BackupsAt, read};
use ebla_backup::BackupError;
use std::collections::BTreeSet;

const COLUMNS: [&str; 10] =
    ["id", "ts", "time", "kind", "parent", "tables", "rows", "bytes", "files", "state"];

/// Lists the backups, oldest first.
pub async fn run(global: &Global, at: BackupsAt) -> anyhow::Result<()> {
    let objects = read(&at.url, note).await?;
    let clusters: BTreeSet<&str> =
        objects.iter().filter_map(|object| Some(object.contents.as_ref()?.cluster_id.as_str())).collect();
    let mut columns = COLUMNS.to_vec();
    if clusters.len() > 1 {
        note(&format!(
            "{} clusters share this target: `ebla status` shows the id of a cluster",
            clusters.len()
        ));
        columns.push("cluster_id");
    }
    output(global).list(&columns, &objects)
}

/// The error of a target at which there is no backup.
pub fn none_there(url: &str) -> BackupError {
    BackupError::NoBackup(format!(
        "there is no finished backup at {url}: `ebla backup create --to URL` makes one, `ebla job list` shows running ones"
    ))
}
