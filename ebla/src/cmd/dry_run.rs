//! `--dry-run` of the commands that change the cluster.

use super::{context, note, output};
use crate::cli::{Global, Wait};
use crate::operations::{Context, dry_run};

/// Checks an operation instead of running it, and prints the warnings.
pub async fn run<A, R>(
    (global, wait): (&Global, Wait),
    operation: impl AsyncFnOnce(&Context, &A) -> anyhow::Result<R>,
    args: &A,
) -> anyhow::Result<()> {
    let context = context(global, wait).await?;
    let passed = dry_run::check(Box::pin(operation(&context, args))).await?;
    for warning in &passed.warnings {
        note(&format!("warning: {warning}"));
    }
    output(global).one(&passed, || "dry run: the cluster would accept this now".to_owned())
}
