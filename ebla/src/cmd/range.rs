//! `ebla range`: rows in key order, as they arrive.

use super::{connect, key_bounds, output, wide};
use crate::cli::{Global, Range};
use crate::operations::rows::timestamp;
use crate::operations::schema::Typed;
use crate::output::{Output, optional_bytes};
use ebla_client::{Row, Scan};
use futures::StreamExt as _;
use serde_json::json;
use std::process::ExitCode;

/// Prints the rows, or how many there are.
pub async fn run(global: &Global, args: Range) -> anyhow::Result<ExitCode> {
    let (from, to, prefix) = key_bounds(&args.keys, global);
    let client = connect(global, args.wait).await?;
    if let Some(table) =
        wide::table(&client, &args.table, !args.cells.column.is_empty() || args.cells.versions.is_some())
            .await?
    {
        return wide::range(global, &client, &table, &args).await;
    }
    let scan = Scan {
        from,
        to,
        prefix,
        after: optional_bytes(args.after.as_ref(), global.hex),
        limit: args.limit,
        reverse: args.reverse,
        keys_only: args.keys_only,
        at: timestamp(&client, &args.table, args.at).await?,
        merged_copies: args.merged.map_or(0, u32::from),
    };
    let mut out = output(global);
    if args.count {
        let counted = client.count(&args.table, scan).await?;
        out.one(&json!({ "count": counted.count }), || counted.count.to_string())?;
        return Ok(ExitCode::SUCCESS);
    }
    // Asked first, so that a missing table is an error even of an empty range.
    client.route(&args.table, &scan.from).await?;
    let mut rows = client.scan(&args.table, scan)?;
    let typed = if args.keys_only { Typed(None) } else { Typed::cached(&client, &args.table).await? };
    while let Some(row) = rows.next().await {
        let row = row?;
        let object = typed.show(out.row(&row, args.keys_only), &row.key, &row.value);
        let line = if out.is_table() {
            line(&out, &row, typed.readable(&object), args.keys_only)
        } else {
            String::new()
        };
        out.stream(&object, || line)?;
    }
    out.end_stream()?;
    Ok(ExitCode::SUCCESS)
}

/// A row on one line: key, TAB, value.
fn line(out: &Output, row: &Row, readable: Option<String>, keys_only: bool) -> String {
    let key = out.text(&row.key);
    if keys_only {
        key
    } else {
        out.fit(format!("{key}\t{}", readable.unwrap_or_else(|| out.value_text(&row.value))))
    }
}
