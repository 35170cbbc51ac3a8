//! `ebla delete`: deletes one row, on a condition if wanted; no error when there is none.

use super::{connect, output, wide, written};
use crate::cli::{Delete, Global};
use crate::output::argument_bytes;
use ebla_client::{Action, Batch, Cause, WriteOptions};
use std::process::ExitCode;

/// Deletes the row and reports the outcome.
pub async fn run(global: &Global, args: Delete) -> anyhow::Result<ExitCode> {
    let client = connect(global, args.wait).await?;
    if let Some(table) = wide::table(&client, &args.row.table, !args.column.is_empty()).await? {
        return wide::delete(global, &table, &args).await;
    }
    let action = Action::Delete { key: argument_bytes(&args.row.key, global.hex), cause: Cause::Deleted };
    let batch = Batch::new().op(args.unchanged.condition(global.hex), action);
    let outcome = client.write(&args.row.table, batch, WriteOptions { ack: args.ack.ack }).await?;
    written::report(&mut output(global), &outcome)
}
