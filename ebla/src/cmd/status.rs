//! `ebla status`: the cluster at a glance.

use super::{context, output};
use crate::cli::{Global, Wait};
use crate::operations::cluster;
use crate::operations::transaction::TransactionCounts;
use std::process::ExitCode;

/// Prints who is there, what they serve, and what to look at.
pub async fn run(global: &Global, wait: Wait) -> anyhow::Result<ExitCode> {
    let status = cluster::status(&context(global, wait).await?, &wait).await?;
    let mut out = output(global);
    if !out.is_table() {
        out.one(&status, String::new)?;
        return Ok(ExitCode::SUCCESS);
    }
    let serving = format!(
        "cluster {}: {} tables, {} of {} tablets serve",
        status.cluster_id, status.tables, status.tablets_serving, status.tablets
    );
    out.one(&status, || serving)?;
    out.list(&["id", "address", "leader"], &status.masters)?;
    out.list(&["id", "address", "zone", "state", "duty", "tablets", "leaders"], &status.servers)?;
    if !status.backup_schedules.is_empty() {
        out.list(&["url", "every_s", "last_id", "next", "failures"], &status.backup_schedules)?;
    }
    if !status.watches.is_empty() {
        out.list(super::holds::WATCH_COLUMNS, &status.watches)?;
    }
    for drill in &status.drills {
        out.one(&status, || drill.to_string())?;
    }
    if let Some(standby) = &status.standby {
        out.one(&status, || standby.to_string())?;
    }
    if let Some(counts) = status.transactions.filter(|counts| *counts != TransactionCounts::default()) {
        out.one(&status, || counts.to_string())?;
    }
    // A master of an older version tells no ids.
    let ids = status.warning_ids.iter().map(|id| format!(" [{id}]")).chain(std::iter::repeat(String::new()));
    for (warning, id) in status.warnings.iter().zip(ids) {
        out.one(&status, || format!("warning: {}{id}", crate::hints::complete(warning)))?;
    }
    Ok(ExitCode::SUCCESS)
}
