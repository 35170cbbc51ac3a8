//! Makes the rows of a prefix what they were at an earlier time.

use super::flags::Wait;
use super::rows::timestamp;
use super::{Context, Route};
use crate::parse;
use anyhow::Context as _;
use clap::Args;
use ebla_client::{Hlc, Revert};
use schemars::JsonSchema;
use serde::Serialize;
use std::ffi::OsString;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("POST /v1/tables/{table}:revert", "revertRows", revert)
            .about("operations", "Make the rows of a prefix what they were, as `ebla revert`")
            .errors(&[410]),
    ]
}

#[derive(Args, Debug)]
pub struct RevertRows {
    /// Name of the table
    pub table: String,
    /// Only keys with this prefix; '' for the whole table
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: OsString,
    /// The time to return to: a version's ts, an RFC 3339 or Unix time, or a duration ago such as -10m
    #[arg(long, required_unless_present = "source", allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub to: Option<parse::At>,
    /// Take the old rows from this table, such as a backup that was restored under another name
    #[arg(long, value_name = "TABLE")]
    pub source: Option<String>,
    /// Only count the rows that would change
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// The rows that a revert has changed, or would change.
#[derive(Serialize, JsonSchema)]
pub struct RevertedRows {
    /// Rows that were missing or different.
    pub restored: u64,
    /// Rows that did not exist then, or would have expired by now.
    pub deleted: u64,
    pub unchanged: u64,
    /// Rows that another client wrote while the revert ran. They keep that write.
    pub skipped: u64,
    /// The timestamp that the rows have returned to; null for the present rows of a `source`.
    to: Option<String>,
    /// The time before the revert. A revert to it undoes this one.
    pub before: String,
}

/// The timestamp of `--to`.
pub async fn target(context: &Context, args: &RevertRows) -> anyhow::Result<Option<Hlc>> {
    timestamp(&context.client, args.source.as_ref().unwrap_or(&args.table), args.to).await
}

/// `ebla revert`.
pub async fn revert(context: &Context, args: &RevertRows) -> anyhow::Result<RevertedRows> {
    revert_to(context, args, target(context, args).await?).await
}

/// The same, with the result of [`target`].
pub async fn revert_to(
    context: &Context,
    args: &RevertRows,
    to: Option<Hlc>,
) -> anyhow::Result<RevertedRows> {
    let (client, prefix) = (&context.client, context.notation.argument(&args.prefix));
    let before = client.now(&args.table).await?;
    let revert = Revert { prefix, to, source: args.source.clone(), dry_run: args.dry_run };
    let name = || to.map_or("the revert".to_owned(), |to| format!("the revert to {}", to.0));
    let counts =
        client.revert(&args.table, revert).await.with_context(|| format!("{} did not finish", name()))?;
    Ok(RevertedRows {
        restored: counts.restored,
        deleted: counts.deleted,
        unchanged: counts.unchanged,
        skipped: counts.skipped,
        to: to.map(|to| to.0.to_string()),
        before: before.0.to_string(),
    })
}
