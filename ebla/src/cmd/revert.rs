//! `ebla revert`: makes the rows of a prefix what they were.

use super::{context, note, output};
use crate::cli::Global;
use crate::operations::revert::{RevertRows, RevertedRows, revert_to, target};
use std::process::ExitCode;

/// Reverts the rows, and tells how to continue and how to undo that.
pub async fn run(global: &Global, args: RevertRows) -> anyhow::Result<ExitCode> {
    let context = context(global, args.wait).await?;
    let to = target(&context, &args).await?;
    if let Some(to) = to.filter(|_| !args.dry_run) {
        note(&format!("if this is interrupted, run it again with --to {}", to.0));
    }
    let reverted = revert_to(&context, &args, to).await?;
    let RevertedRows { restored, deleted, unchanged, skipped, before, .. } = &reverted;
    if *skipped > 0 {
        note(&format!("rows that keep a write made during the revert: {skipped}"));
    }
    let line = if args.dry_run {
        format!("rows to restore: {restored}, to delete: {deleted}, unchanged: {unchanged}")
    } else {
        format!(
            "rows restored: {restored}, deleted: {deleted}, unchanged: {unchanged}; --to {before} undoes this"
        )
    };
    output(global).one(&reverted, || line)?;
    Ok(ExitCode::SUCCESS)
}
