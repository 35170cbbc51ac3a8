//! `ebla feed`: list, describe, wait, verify, pause, resume, rebuild, set.

use super::{context, output};
use crate::cli::{Feed, Global};
use crate::exit::FAILED;
use crate::operations::feed::{self, DescribedFeed};
use crate::output::{Output, counted, one_line};
use crate::parse::duration_text;
use std::process::ExitCode;

/// Runs one of the commands about feeds.
pub async fn run(global: &Global, command: Feed) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Feed::List(wait) => {
            let feeds = feed::list(&context(global, wait).await?, &wait).await?;
            out.list(
                &["feed", "table", "sink", "state", "generation", "parts", "lag_ms", "skipped"],
                &feeds,
            )?;
        }
        Feed::Describe(args) => {
            describe(&mut out, &feed::describe(&context(global, args.wait).await?, &args).await?)?
        }
        Feed::Wait(args) => {
            let feed = feed::wait(&context(global, args.patience.of_an_answer()).await?, &args).await?;
            out.one(&feed, || format!("feed {:?} is up to date{}", args.name, skipped(&feed)))?;
        }
        Feed::Verify(args) => {
            let report = feed::verify(&context(global, args.patience.of_an_answer()).await?, &args).await?;
            let line = format!(
                "checked {}: {}",
                counted(report.checked, "row", "rows"),
                counted(report.differences, "difference", "differences")
            );
            out.one(&report, || [&[line], &report.examples[..]].concat().join("\n"))?;
            if report.differences > 0 {
                crate::stderr::print(&format!("repair it with `ebla feed rebuild {}`", args.name));
                return Ok(ExitCode::from(FAILED));
            }
        }
        Feed::Pause(args) => out
            .one(&feed::pause(&context(global, args.wait).await?, &args).await?, || {
                format!("paused feed {:?}", args.name)
            })?,
        Feed::Resume(args) => out
            .one(&feed::resume(&context(global, args.wait).await?, &args).await?, || {
                format!("resumed feed {:?}", args.name)
            })?,
        Feed::Rebuild(args) => {
            let feed = feed::rebuild(&context(global, args.wait).await?, &args).await?;
            out.one(&feed, || {
                format!(
                    "generation {} is being built: wait for it with `ebla feed wait {}`",
                    feed.generation, args.name
                )
            })?;
        }
        Feed::Set(args) => out
            .one(&feed::set(&context(global, args.feed.wait).await?, &args).await?, || {
                format!("changed feed {:?}", args.feed.name)
            })?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The end of a line about a feed that has skipped rows.
pub fn skipped(feed: &feed::Feed) -> String {
    match feed.skipped {
        0 => String::new(),
        rows => format!(
            "; {} could not be converted: see `ebla feed describe {}`",
            counted(rows, "row", "rows"),
            feed.feed
        ),
    }
}

fn describe(out: &mut Output, feed: &DescribedFeed) -> anyhow::Result<()> {
    if !out.is_table() {
        return out.describe(feed);
    }
    out.describe(&feed.feed)?;
    out.one(feed, || {
        one_line(format!(
            "hold {}, settings {}",
            duration_text(feed.hold_ms),
            serde_json::json!(feed.settings)
        ))
    })?;
    out.list(&["generation", "from", "to", "copy", "holder", "checkpoint", "rows"], &feed.copies)?;
    if feed.skipped_rows.is_empty() { Ok(()) } else { out.list_whole(&["key", "why"], &feed.skipped_rows) }
}
