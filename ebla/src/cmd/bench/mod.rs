//! `ebla bench`: how fast a running cluster answers, measured with a table of its own.
//!
//! However a measurement ends, `run` drops its table afterwards, or names the table that may be left.
//!
//! | File | What it holds |
//! |---|---|
//! | `table.rs`, `load.rs` | the table, from its creation to its end; writes its rows |
//! | `workload.rs`, `distribution.rs` | which calls are made, and of which rows |
//! | `rows.rs`, `calls.rs` | keys and values; the calls |
//! | `pace.rs`, `callers.rs` | when calls are due, and who makes them |
//! | `tally.rs` | how long calls took, and what went wrong |

mod callers;
mod calls;
mod distribution;
mod load;
mod pace;
mod rows;
mod table;
mod tally;
mod workload;

use super::{connect, note, output};
use crate::cli::{Bench, Global, Wait};
use crate::exit::Failure;
use crate::output::Output;
use crate::signals::Signals;
use callers::Work;
use calls::Calls;
use ebla_client::{WriteOptions, v1};
use futures::FutureExt as _;
use rows::Rows;
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;
use table::{Contents, Table};

/// Rows of a new table: more than fit the caches of a processor, and loaded in a few seconds.
const ROWS_DEFAULT: u64 = 100_000;

/// Bytes of a value, as in YCSB.
const VALUE_BYTES_DEFAULT: usize = 1_000;

const COLUMNS: [&str; 8] = ["call", "calls", "per_s", "p50_ms", "p99_ms", "p999_ms", "max_ms", "errors"];

/// Measures, prints the result and ends the table.
pub async fn run(global: &Global, args: Bench) -> anyhow::Result<ExitCode> {
    check(&args)?;
    let client = connect(global, args.wait).await?;
    let client = client.with_timeout(setup_timeout(&args));
    let mut table = match &args.table {
        Some(name) => Table::open(client, name).await?,
        None => {
            let rows = args.rows.unwrap_or(ROWS_DEFAULT);
            let value_bytes = args.value_size.unwrap_or(VALUE_BYTES_DEFAULT);
            Table::new(client, Contents { rows, value_bytes })
        }
    };
    let mut signals = Signals::listen()?;
    let measured = measure(global, &args, &mut table, &mut signals).await;
    let ended = table.end(&mut signals).await;
    if let (Err(_), Err(left)) = (&measured, &ended) {
        note(&format!("{left:#}"));
    }
    measured.and(ended)?;
    Ok(ExitCode::SUCCESS)
}

/// Calls may have very little time. The work around them has enough, so that no table is left because of that.
fn setup_timeout(args: &Bench) -> Duration {
    args.wait.timeout.max(Wait::default().timeout)
}

/// Each client needs a caller. A table that was kept has its rows and copies.
fn check(args: &Bench) -> anyhow::Result<()> {
    let Bench { clients, callers, .. } = args;
    if clients > callers {
        let hint = format!(
            "--clients {clients} is more than the {callers} callers: give --callers {clients}, or at most \
             --clients {callers}"
        );
        return Err(Failure::usage(hint).into());
    }
    let flags = [
        ("--rows", args.rows.is_some()),
        ("--value-size", args.value_size.is_some()),
        ("--copies", args.copies.is_some()),
        ("--encrypt", args.encrypt),
    ];
    match flags.iter().find(|(_, is_given)| *is_given && args.table.is_some()) {
        Some((flag, _)) => {
            Err(Failure::usage(format!("{flag} is for new tables: leave it out, or leave --table out"))
                .into())
        }
        None => Ok(()),
    }
}

/// Fills the table if it is new, lets the callers work and prints what they saw.
async fn measure(
    global: &Global,
    args: &Bench,
    table: &mut Table,
    signals: &mut Signals,
) -> anyhow::Result<()> {
    let is_new = args.table.is_none();
    if is_new {
        let replicas = args.copies.map_or(0, u32::from);
        let spec = v1::TableSpec { replicas, encrypted: args.encrypt, ..v1::TableSpec::default() };
        table.create(spec, signals).await?;
    }
    if let Some(level) = args.ack.ack {
        table.client.check_ack(&table.name, level).await?;
    }
    let Contents { rows, value_bytes } = table.contents;
    let rows = Rows::new(rows, value_bytes, args.seed);
    let options = WriteOptions { ack: args.ack.ack };
    let calls = Calls { table: table.name.clone(), options, rows };
    if is_new {
        until_signal(signals, load::run(&table.client, &calls)).await?;
        table.is_kept = args.keep;
    }
    let mut clients = vec![table.client.with_timeout(args.wait.timeout)];
    for _ in 1..args.clients {
        let client = until_signal(signals, connect(global, Wait { timeout: setup_timeout(args) })).await?;
        clients.push(client.with_timeout(args.wait.timeout));
    }
    if clients.len() > 1 {
        until_signal(signals, calls.open_connections(&clients).map(anyhow::Ok)).await?;
    }
    note(&format!(
        "{} callers use the {} rows of table {:?} for {}; Ctrl-C ends them early",
        args.callers,
        table.contents.rows,
        table.name,
        humantime::format_duration(args.duration)
    ));
    let work = Work::new(args, calls);
    let worked = until_signal(signals, work.run(args.callers, &clients, args.seed)).await;
    table.contents.rows = work.calls.rows.count();
    print(&mut output(global), &work)?;
    let missed = work.pace.missed();
    if missed > 0 && worked.is_ok() {
        note(&format!(
            "{missed} scheduled calls were skipped because no caller was free: give more --callers, or a \
             lower --rate if the cluster is busy"
        ));
    }
    worked.and_then(|()| work.tally.result())
}

fn print(out: &mut Output, work: &Work) -> anyhow::Result<()> {
    let seconds = work.pace.elapsed().as_secs_f64();
    let (mut calls, all) = (work.tally.json(seconds), work.tally.json_of_all(seconds));
    if out.is_table() {
        if calls.len() > 1 {
            calls.push(all);
        }
        return out.list(&COLUMNS, &calls);
    }
    let object = json!({
        "table": work.calls.table,
        "rows": work.calls.rows.count(),
        "seconds": (seconds * 1_000.0).round() / 1_000.0,
        "missed": work.pace.missed(),
        "calls": calls,
        "all": all,
    });
    out.one(&object, String::new)
}

/// Works until that is done or a signal comes.
async fn until_signal<T>(
    signals: &mut Signals,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        done = work => done,
        () = signals.next() => Err(interrupted()),
    }
}

fn interrupted() -> anyhow::Error {
    Failure::interrupted("a signal ended the benchmark early").into()
}
