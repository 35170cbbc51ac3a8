//! `ebla export`: all rows of a table at one timestamp, a line each, as `ebla load` takes them back.

use super::log::print_topic;
use super::{connect, key_bounds, note, series, wide};
use crate::cli::{Export, ExportFormat, Global};
use crate::exit::Failure;
use crate::load::export::{csv_header, csv_line, json_line, tsv_line};
use crate::operations::rows::timestamp;
use crate::operations::table::refuse_bucket;
use crate::output::{Format, Output, counted};
use ebla_client::{Client, Hlc, Offset, ReadLog, Scan, Shape, Value};
use ebla_wide::WideClient as _;
use futures::StreamExt as _;
use std::io::{BufWriter, Write as _};
use std::process::ExitCode;

/// Bytes that are kept in memory before they are handed to stdout.
const BUFFER_BYTES: usize = 256 * 1024;

/// Streams the rows to stdout; nothing else goes there, whatever the output format.
pub async fn run(global: &Global, args: Export) -> anyhow::Result<ExitCode> {
    let (from, to, prefix) = key_bounds(&args.keys, global);
    let client = connect(global, args.wait).await?;
    refuse_bucket(&client, &args.table).await?;
    let at = timestamp(&client, &args.table, args.at).await?;
    let shape = client.shape(&args.table).await?;
    if args.merged.is_some() && !shape.is_crdt() {
        let hint = "--merged is for tables with the shape crdt: leave it out, the export has all rows";
        return Err(Failure::usage(hint).into());
    }
    match shape {
        Shape::Rows | Shape::Crdt { .. } => {}
        Shape::Dialect => return wide::export(global, &client.wide(&args.table), &args, at).await,
        Shape::Log { .. } => return export_log(&client, &args, at).await,
        Shape::Series { .. } => {
            if !from.is_empty() || !to.is_empty() {
                let hint = "--from and --to are for rows with keys: choose series with --prefix";
                return Err(Failure::usage(hint).into());
            }
            if args.format != ExportFormat::Jsonl {
                let hint = "points are exported as jsonl, which `ebla series write --file` takes";
                return Err(Failure::usage(hint).into());
            }
            series::export(&client, &args.table, prefix, at).await?;
            return Ok(ExitCode::SUCCESS);
        }
    }
    let scan =
        Scan { from, to, prefix, at, merged_copies: args.merged.map_or(0, u32::from), ..Scan::default() };
    // Asked first, so that a missing table is an error even of an empty range.
    client.route(&args.table, &scan.from).await?;
    let mut rows = client.scan(&args.table, scan)?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, crate::terminal::stdout());
    // Not with --hex: bytes are written so that they can be read back.
    let plain = Output::new(Format::Jsonl, false);
    if args.format == ExportFormat::Csv {
        out.write_all(csv_header().as_bytes())?;
    }
    let (mut counters, mut expiring, mut leased) = (0, 0, 0);
    while let Some(row) = rows.next().await {
        let row = row?;
        if row.expires_ms == Some(ebla_client::WITH_LEASE) {
            leased += 1;
            continue;
        }
        counters += u64::from(matches!(row.value, Value::Counter(_)));
        expiring += u64::from(row.expires_ms.is_some());
        let line = match args.format {
            ExportFormat::Jsonl => json_line(&plain, &row),
            ExportFormat::Tsv => tsv_line(&row),
            ExportFormat::Csv => csv_line(&row),
        };
        out.write_all(line.as_bytes())?;
    }
    out.flush()?;
    if leased > 0 {
        note(&format!(
            "note: left out {} of leases, because a copy would never end",
            counted(leased, "row", "rows")
        ));
    }
    if args.format == ExportFormat::Tsv && counters + expiring > 0 {
        note(&format!(
            "note: tsv has {} as text and leaves out the expiry of {}: --format jsonl and csv keep both",
            counted(counters, "counter", "counters"),
            counted(expiring, "row", "rows")
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// The messages of all topics, as `ebla log read -o jsonl` prints those of one.
async fn export_log(client: &Client, args: &Export, at: Option<Hlc>) -> anyhow::Result<ExitCode> {
    let keys = &args.keys;
    let has_bounds = keys.from.is_some() || keys.to.is_some() || keys.prefix.is_some();
    if has_bounds || args.format != ExportFormat::Jsonl {
        let hint =
            "a log is exported whole, as jsonl: for one topic use `ebla log read --topic TOPIC -o jsonl`";
        return Err(Failure::usage(hint).into());
    }
    let at = match at {
        Some(at) => at,
        None => client.now(&args.table).await?,
    };
    let read = ReadLog { before: Some(Offset::end_of(at)), ..ReadLog::default() };
    let mut out = Output::new(Format::Jsonl, false);
    for topic in client.log_topics(&args.table, usize::MAX).await? {
        print_topic(client, &args.table, &topic, read, &mut out).await?;
    }
    out.end_stream()?;
    Ok(ExitCode::SUCCESS)
}
