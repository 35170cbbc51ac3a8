//! `ebla set`: writes one row, on a condition if wanted.

use super::{connect, output, wide, written};
use crate::cli::{Global, Set};
use crate::operations::schema::Typed;
use crate::output::argument_bytes;
use ebla_client::{Batch, WriteOptions};
use ebla_kernel::op::{Action, Condition};
use std::process::ExitCode;

/// Writes the row and reports the outcome.
pub async fn run(global: &Global, args: Set) -> anyhow::Result<ExitCode> {
    let condition =
        args.if_absent.then_some(Condition::Absent).or_else(|| args.unchanged.condition(global.hex));
    let value = args.content.read(global.hex)?;
    let client = connect(global, args.wait).await?;
    if let Some(table) = wide::table(&client, &args.row.table, args.cell.column.is_some()).await? {
        return wide::set(global, &table, &args, value).await;
    }
    let key = argument_bytes(&args.row.key, global.hex);
    let value = if args.json {
        Typed::cached(&client, &args.row.table).await?.encode(Some(&key), value)?
    } else {
        value
    };
    let action = Action::Set { key, value, ttl_ms: args.ttl };
    let batch = args.lease.into_iter().fold(Batch::new().op(condition, action), Batch::lease);
    let outcome = client.write(&args.row.table, batch, WriteOptions { ack: args.ack.ack }).await?;
    written::report(&mut output(global), &outcome)
}
