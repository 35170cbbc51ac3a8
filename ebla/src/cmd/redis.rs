//! `ebla redis`: runs one command, and imports or exports keys.

use super::{connect, context, note, output};
use crate::cli::{ExportRedis, Global, ImportRedis, Redis};
use crate::load::{json_lines, open};
use crate::operations::redis::call;
use crate::output::counted;
use anyhow::Context as _;
use ebla_redis_port::RedisTable;
use ebla_redis_port::transfer::{self, Import, Remote, Report, Source};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use std::path::Path;
use std::process::ExitCode;

/// Runs a command of the group.
pub async fn run(global: &Global, command: Redis) -> anyhow::Result<ExitCode> {
    match command {
        Redis::Call(args) => {
            let answer = call(&context(global, args.wait).await?, &args).await?;
            output(global).one(&answer, || format!("{:#}", answer.reply)).map(|()| ExitCode::SUCCESS)
        }
        Redis::Import(args) => import(global, args).await,
        Redis::Export(args) => export(global, args).await,
    }
}

/// Only commands go to stdout, whatever the output format.
async fn export(global: &Global, args: ExportRedis) -> anyhow::Result<ExitCode> {
    let table = RedisTable::open(connect(global, args.wait).await?, &args.table).await?;
    let report = transfer::export(table, args.db, crate::terminal::stdout())
        .await
        .map_err(|error| {
            error.downcast::<ebla_client::Error>().map_or_else(anyhow::Error::new, anyhow::Error::new)
        })
        .context("the export is incomplete")?;
    note(&format!("exported {}; {} left out", counted(report.keys, "key", "keys"), report.left_out));
    report.examples.iter().for_each(|what| note(what));
    Ok(if report.left_out == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The first line of a file, however it was saved.
fn password(path: &Path) -> anyhow::Result<String> {
    let text = json_lines(open(path)?.0).and_then(std::io::read_to_string);
    Ok(text
        .with_context(|| format!("cannot read {}", path.display()))?
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned())
}

async fn import(global: &Global, args: ImportRedis) -> anyhow::Result<ExitCode> {
    let password = args.from_password_file.as_deref().map(password).transpose()?;
    let identity = args.from_cert.zip(args.from_key);
    let remote = Remote { url: args.from.unwrap_or_default(), password, ca: args.from_ca, identity };
    let source = args.file.map_or(Source::Server(remote), Source::Dump);
    let table = RedisTable::open(connect(global, args.wait).await?, &args.table).await?;
    // It draws only on a terminal.
    let bar = ProgressBar::new(0)
        .with_style(ProgressStyle::with_template("{wide_bar} {pos}/{len} keys, {eta} left")?);
    let show = |report: &Report| {
        bar.set_length(report.expected);
        bar.set_position(report.keys);
    };
    let report = Import { replaces: args.replace, is_dry_run: args.dry_run }.run(&table, source, show).await;
    bar.finish_and_clear();
    let Report { keys, left_out, examples, .. } = report?;
    output(global).one(
        &json!({ "keys": keys, "left_out": left_out, "examples": examples, "dry_run": args.dry_run }),
        || {
            let target =
                if args.dry_run { "in a dry run".to_owned() } else { format!("into {}", args.table) };
            let summary = format!("read {} {target}; {left_out} left out", counted(keys, "key", "keys"));
            [vec![summary], examples].concat().join("\n  ")
        },
    )?;
    Ok(if left_out == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
