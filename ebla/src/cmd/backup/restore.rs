//! `ebla backup restore`.

use crate::cli::{Global, Patience};
use crate::cmd::{context, note, output, watched};
use crate::operations::backup::{RestoreBackup, restore};
use ebla_client::Client;
use ebla_proto::definition::definitions;

/// Begins a restore, and waits for it unless that is not wanted.
pub async fn run(global: &Global, args: RestoreBackup) -> anyhow::Result<()> {
    let context = context(global, args.wait).await?;
    let mut restored = restore(&context, &args).await?;
    for warning in &restored.warnings {
        note(&format!("warning: {warning}"));
    }
    if !restored.left_out.is_empty() {
        note(&format!(
            "warning: skipped {}: the target has no keys of these encrypted tables, so their values cannot \
             be read",
            restored.left_out.join(", ")
        ));
    }
    if !args.no_wait {
        let done = watched::wait(&context.admin(), restored.job, Patience::default()).await?;
        restored = restored.updated(&done);
        for warning in relink(&context.client, &args, &restored.tables).await? {
            note(&format!("warning: {warning}"));
            restored.warnings.push(warning);
        }
    }
    let names = restored.tables.join(", ");
    output(global).one(&restored, || match restored.state {
        "done" if restored.timeline.is_some() => format!("restored {names} as of {}", restored.ts),
        "done" => format!("restored {names} as of {}: {} rows", restored.ts, restored.rows),
        _ => format!(
            "{names} are being restored: follow it with `ebla job wait {}{}`",
            restored.job,
            crate::hints::flags()
        ),
    })
}

/// Links restored tables with the others, and gives the warnings. A worker would link them too, but only log the warnings.
async fn relink(client: &Client, args: &RestoreBackup, names: &[String]) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    let tables = client.admin().list_tables().await?.into_iter().filter_map(|summary| summary.table);
    for table in tables.filter(|table| names.contains(&table.name)) {
        if !args.tables.is_empty() || definitions(&table).is_unlinked() {
            let left = |error| vec![format!("a worker has yet to link table {}: {error}", table.name)];
            warnings.extend(ebla_sql::relink_table(client, &table.name).await.unwrap_or_else(left));
        }
    }
    Ok(warnings)
}
