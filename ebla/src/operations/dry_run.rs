//! `--dry-run` for an operation that changes the cluster. The operation itself runs, and the masters check its change
//! instead of making it. So a dry run is refused exactly when the operation would be.

use clap::Args;
use schemars::JsonSchema;
use serde::Serialize;

/// The arguments of an operation, with `--dry-run`.
#[derive(Args, Debug)]
#[group(skip)]
pub struct Checked<A: Args> {
    #[command(flatten)]
    pub args: A,
    /// Only check whether the cluster would accept this now, and show its warnings
    #[arg(long)]
    pub dry_run: bool,
}

/// A dry run that has passed. Nothing was changed.
#[derive(Serialize, JsonSchema)]
pub struct DryRun {
    /// Always true.
    dry_run: bool,
    /// What an operator should know before the change.
    pub warnings: Vec<String>,
}

/// The answer to [`Checked`] arguments.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum OrDryRun<R> {
    Done(R),
    DryRun(DryRun),
}

/// The dry run of an operation.
pub async fn check<R>(operation: impl Future<Output = anyhow::Result<R>>) -> anyhow::Result<DryRun> {
    Ok(DryRun { dry_run: true, warnings: ebla_client::internal::dry_run(operation).await? })
}
