//! Loads a module: a folder with tables, files and rows.
//!
//! It checks everything, and then writes tables, files and rows, in that order. Each step compares the module with the
//! cluster, and no progress is recorded. So a second run writes nothing, and a run after a kill finishes the work.
//!
//! | File | What it holds |
//! |---|---|
//! | `manifest.rs`, `fields.rs` | reads `module.json`; its fields as the flags of commands |
//! | `tables.rs`, `files.rs`, `rows.rs` | check and write tables with their schemas, files, and rows |
//! | `pointers.rs`, `equal.rs` | the files that rows point at; whether a row is unchanged |
//! | `problems.rs`, `report.rs` | what the check finds; what the load counts |

mod equal;
mod fields;
mod files;
mod manifest;
mod pointers;
mod problems;
mod report;
mod rows;
mod tables;

pub use manifest::read;

use crate::cli::LoadModule;
use crate::operations::Context;
use anyhow::Context as _;
use ebla_client::Hlc;
use ebla_files::FileClient as _;
use manifest::Declared;
use pointers::Pointers;
use problems::Problems;
use report::Report;
use tables::Plan;

/// Checks the tables of a module against the cluster, and writes what is missing.
pub async fn load(
    context: &Context,
    tables: Vec<Declared>,
    args: &LoadModule,
) -> anyhow::Result<Vec<Report>> {
    let (client, mut problems, mut plans) = (&context.client, Problems::default(), Vec::new());
    for table in tables {
        plans.push(Plan::new(client, table, &mut problems).await?);
    }
    let (mut reports, mut after) = (Vec::new(), Hlc::MIN);
    for plan in &plans {
        let mut pointers = Pointers::new(plan, &plans);
        let rows = rows::check(plan, &mut pointers, &mut problems).await;
        after = after.max(pointers.check(client, &mut problems).await?);
        let files = plan.table.files.as_ref().map_or(0, |files| files.sizes.len() as u64);
        // A dry run cannot compare a table that it does not create.
        let added = if args.dry_run && plan.is_new { rows + files } else { 0 };
        reports.push(Report {
            table: plan.name().to_owned(),
            created: plan.is_new,
            added,
            ..Report::default()
        });
    }
    problems.end()?;

    let stopped =
        |plan: &Plan| format!("stopped at table {:?}; it is safe to repeat the command", plan.name());
    for (plan, report) in plans.iter().zip(&mut reports).filter(|_| !args.dry_run) {
        report.created = plan.apply(context).await.with_context(|| stopped(plan))?;
    }
    let mut present: Vec<_> =
        plans.iter().zip(&mut reports).filter(|(plan, _)| !(args.dry_run && plan.is_new)).collect();
    for (plan, report) in &mut present {
        if let Some(files) = &plan.table.files {
            after = after.max(
                files
                    .write(&client.bucket(plan.name()), args, report)
                    .await
                    .with_context(|| stopped(plan))?,
            );
        }
    }
    for (plan, report) in present {
        rows::write(client, plan, after, args, report).await.with_context(|| stopped(plan))?;
    }
    Ok(reports)
}
