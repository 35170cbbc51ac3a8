//! `ebla backup restore`.

use crate::cli::{Global, Patience};
use crate::cmd::{context, note, output, watched};
use crate::operations::backup::{RestoreBackup, restore};
use ebla_client::Client;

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
        let shown = restored.warnings.len();
        restored = restored.updated(&done);
        restored.warnings.extend(relink(&context.client, &args, &restored.tables).await?);
        restored.warnings[shown..].iter().for_each(|warning| note(&format!("warning: {warning}")));
    }
    let names = restored.tables.join(", ");
    output(global).one(&restored, || match (restored.state, restored.rows) {
        ("done", None) => format!("restored {names} as of {}", restored.ts),
        ("done", Some(rows)) => format!("restored {names} as of {}: {rows} rows", restored.ts),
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
    if names.iter().any(|name| ebla_kernel::meta::is_namespace(name)) {
        ebla_feed::control::tell_workers(client).await;
    }
    let tables =
        client.admin().list_tables(Default::default()).await?.into_iter().filter_map(|summary| summary.table);
    for table in tables.filter(|table| names.contains(&table.name)) {
        if !args.tables.is_empty() || ebla_sql::awaits_linking(&table) {
            let left = |error| vec![format!("a worker has yet to link table {}: {error}", table.name)];
            warnings.extend(ebla_sql::relink_table(client, &table.name).await.unwrap_or_else(left));
        }
    }
    Ok(warnings)
}
