//! `ebla module load`, also named `ebla bootstrap`. `crate::module` does the work.

use super::{context, note, output};
use crate::cli::{Global, LoadModule};
use crate::module;
use std::process::ExitCode;

/// Loads the module, and prints a line for each table.
pub async fn run(global: &Global, args: LoadModule) -> anyhow::Result<ExitCode> {
    let tables = module::read(&args.dir)?;
    let reports = module::load(&context(global, args.wait).await?, tables, &args).await?;
    let mut out = output(global);
    out.list(&["table", "created", "added", "unchanged", "differs", "replaced"], &reports)?;
    if reports.iter().any(|report| report.differs > 0) {
        note("note: rows and files that differ from the module stay: give --overwrite to replace them");
    }
    if args.dry_run && out.is_table() {
        note("dry run: nothing was written");
    }
    Ok(ExitCode::SUCCESS)
}
