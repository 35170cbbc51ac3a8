//! `ebla set`: writes one row, on a condition if wanted.

use super::{connect, output, wide, written};
use crate::cli::{Global, Set};
use crate::operations::schema::Typed;
use crate::output::argument_bytes;
use ebla_client::{Batch, Hlc, WriteOptions};
use ebla_kernel::op::{Action, Condition};
use ebla_proto::clock::whole_ms;
use std::process::ExitCode;

/// Writes the row and reports the outcome.
pub async fn run(global: &Global, args: Set) -> anyhow::Result<ExitCode> {
    let condition = if args.if_absent {
        Some(Condition::Absent)
    } else if let Some(ts) = args.if_ts {
        Some(Condition::TsIs(Hlc(ts)))
    } else {
        args.if_value.as_ref().map(|value| Condition::ValueIs(argument_bytes(value, global.hex)))
    };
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
    let action = Action::Set { key, value, ttl_ms: args.ttl.map(whole_ms) };
    let batch = Batch::new().op(condition, action);
    let outcome = client.write(&args.row.table, batch, WriteOptions { ack: args.ack.ack }).await?;
    written::report(&mut output(global), &outcome)
}
