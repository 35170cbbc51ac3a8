//! `ebla redis`: runs one command, and imports keys.

use super::{connect, context, output};
use crate::cli::{Global, ImportRedis, Redis};
use crate::load::{json_lines, open};
use crate::operations::redis::call;
use crate::output::counted;
use anyhow::Context as _;
use ebla_redis_port::RedisTable;
use ebla_redis_port::transfer::{Import, Report, Source};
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
    }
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
    let source =
        args.file.map_or_else(|| Source::Server(args.from.unwrap_or_default(), password), Source::Dump);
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
