//! `ebla add`: adds to a counter and prints its new value.

use super::{connect, output, wide, written};
use crate::cli::{Add, Global};
use crate::operations::rows::Added;
use crate::output::argument_bytes;
use ebla_client::{Action, Batch, Outcome, WriteOptions};
use std::process::ExitCode;

/// Adds and prints the new value; an outcome without one is reported like that of any write.
pub async fn run(global: &Global, args: Add) -> anyhow::Result<ExitCode> {
    let client = connect(global, args.wait).await?;
    if let Some(table) = wide::table(&client, &args.row.table, args.cell.column.is_some()).await? {
        return wide::add(global, &table, &args).await;
    }
    let action =
        Action::Add { key: argument_bytes(&args.row.key, global.hex), delta: args.delta, ttl_ms: args.ttl };
    let batch = Batch::new().op(None, action);
    let outcome = client.write(&args.row.table, batch, WriteOptions { ack: args.ack.ack }).await?;
    let mut out = output(global);
    if let Outcome::Committed(committed) = &outcome
        && let added @ Added { sum: Some(sum), .. } = &Added::from(committed)
    {
        out.one(added, || sum.value.to_string())?;
        return Ok(ExitCode::SUCCESS);
    }
    written::report(&mut out, &outcome)
}
