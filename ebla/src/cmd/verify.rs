//! `ebla tablet verify`: whether the copies of a tablet hold the same rows.

use super::{connect, note};
use crate::cli::{Global, Patience, VerifyTablet};
use crate::exit::Failure;
use crate::operations::server::id_of;
use crate::output::{Field, Output, counted};
use ebla_client::{Client, v1};
use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use serde_json::{Value as Json, json};
use std::io::IsTerminal as _;

/// Compares the copies, and says how each of them is. Fails unless all are equal.
pub async fn run(global: &Global, args: VerifyTablet, out: &mut Output) -> anyhow::Result<()> {
    let client = connect(global, Patience { timeout: args.timeout }.of_an_answer()).await?;
    let chosen = match &args.replace_on {
        Some(name) => id_of(&client, name).await?,
        None => 0,
    };
    let request =
        v1::VerifyTabletRequest { tablet_id: args.id, only_look: args.dry_run, replace_on_server_id: chosen };
    let comparing = compare(&client, request);
    let verified = match args.timeout {
        Some(limit) => tokio::time::timeout(limit, comparing).await.unwrap_or_else(|_| {
            let hint = format!("the comparison timed out after {limit:?}: give a longer --timeout");
            Err(Failure::timed_out(hint).into())
        })?,
        None => comparing.await?,
    };
    let objects: Vec<Json> = verified.copies.iter().map(|copy| copy_json(out, args.id, copy)).collect();
    out.list_whole(&["server", "state", "replaced", "detail"], &objects)?;
    if out.is_table() {
        verified.copies.iter().for_each(|copy| tell_ranges(out, copy));
    }
    conclude(&args, &verified)
}

/// Follows the comparison to its end.
async fn compare(
    client: &Client,
    request: v1::VerifyTabletRequest,
) -> anyhow::Result<v1::VerifyTabletResponse> {
    let is_seen = std::io::stderr().is_terminal();
    let bar = if is_seen { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
    let mut said = client.admin().verify_tablet(request).await?;
    while let Some(answer) = said.try_next().await? {
        if answer.done {
            bar.finish_and_clear();
            return Ok(answer);
        }
        bar.set_message(format!("{} compared", counted(answer.rows, "row", "rows")));
        bar.tick();
    }
    let hint =
        "the server that leads the tablet stopped before all rows were compared: run the command again";
    Err(Failure::refused(hint).into())
}

fn state(state: v1::CopyState) -> &'static str {
    match state {
        v1::CopyState::Unspecified => "unknown",
        v1::CopyState::Equal => "equal",
        v1::CopyState::NotCompared => "not compared",
        v1::CopyState::Undecided => "differs",
        v1::CopyState::Outvoted => "outvoted",
        v1::CopyState::Unreadable => "unreadable",
    }
}

fn copy_json(out: &Output, tablet: u64, copy: &v1::VerifiedCopy) -> Json {
    let range = |range: &v1::DamagedRange| {
        out.object(vec![("start", Field::Bytes(&range.start)), ("end", Field::Bytes(&range.end))])
    };
    json!({
        "tablet": tablet,
        "server": copy.server_id,
        "replica": copy.replica_id,
        "state": state(copy.state()),
        "replaced": copy.replaced,
        "ranges": copy.ranges.iter().map(range).collect::<Vec<_>>(),
        "detail": copy.detail,
    })
}

/// Tells people where a copy is not as it should be.
fn tell_ranges(out: &Output, copy: &v1::VerifiedCopy) {
    for range in &copy.ranges {
        let end = if range.end.is_empty() { "the end".to_owned() } else { out.text(&range.end) };
        let start = if range.start.is_empty() { "the beginning".to_owned() } else { out.text(&range.start) };
        note(&format!("server {}: {} from {start} to {end}", copy.server_id, state(copy.state())));
    }
}

/// The worst of what was found, and what to do about it.
fn conclude(args: &VerifyTablet, verified: &v1::VerifyTabletResponse) -> anyhow::Result<()> {
    let tablet = args.id;
    let servers = |wanted: v1::CopyState| {
        let copies = verified.copies.iter().filter(|copy| copy.state() == wanted);
        copies.map(|copy| copy.server_id.to_string()).collect::<Vec<_>>().join(", ")
    };
    let worst = verified.copies.iter().map(v1::VerifiedCopy::state).max().unwrap_or_default();
    let on = servers(worst);
    // Of a copy with the right rows, that is damage which no row shows.
    let damaged: Vec<String> = {
        let copies = verified.copies.iter().filter(|copy| !copy.detail.is_empty());
        copies.map(|copy| copy.server_id.to_string()).collect()
    };
    let hint = match worst {
        v1::CopyState::Equal if damaged.is_empty() => {
            let rows = counted(verified.rows, "row", "rows");
            note(&match verified.copies.len() {
                1 => format!("{rows} read: the only copy is not damaged"),
                _ => format!("{rows} compared: all copies are equal"),
            });
            return Ok(());
        }
        v1::CopyState::Equal => format!(
            "all copies have the same rows, and the log of server {} is damaged: see `A disk has errors` in docs/runbook.md",
            damaged.join(", ")
        ),
        v1::CopyState::Unspecified => {
            "the server knows no copy of the tablet: run the command again".to_owned()
        }
        v1::CopyState::NotCompared => format!(
            "the copies on server {on} were not compared: see `ebla tablet describe {tablet}`, and run the command again when they are in sync"
        ),
        v1::CopyState::Undecided => format!(
            "the copies on server {on} differ, and no majority is right: compare the rows with what you know, then name the wrong copy with --replace-on"
        ),
        v1::CopyState::Outvoted => {
            let next = if args.dry_run {
                "run the command again without --dry-run to replace them"
            } else {
                "the cluster replaces them, see `ebla job list --running`"
            };
            format!("the copies on server {on} have wrong rows: {next}")
        }
        v1::CopyState::Unreadable => {
            format!("files of server {on} are damaged: see `A disk has errors` in docs/runbook.md")
        }
    };
    Err(Failure::refused(hint).into())
}
