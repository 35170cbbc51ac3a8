//! Splits of a tablet: at given keys, by size or by load.

use super::flags::Wait;
use super::{Context, Route};
use crate::exit::Failure;
use crate::output::Notation;
use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use ebla_client::{Admin, v1};
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::{check_split_keys, split_keys};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::cut::CutRule;
use ebla_proto::convert::non_empty;
use ebla_proto::definition::definitions;
use schemars::JsonSchema;
use serde::Serialize;
use std::ffi::OsString;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("POST /v1/tablets/{id}:split", "splitTablet", split)
            .about("operations", "Split a tablet, as `ebla tablet split`")
            .range("parts", 2, 64),
    ]
}

#[derive(Args, Debug)]
#[group(id = "where_to_split", required = true, multiple = false, args = ["at", "parts"])]
pub struct SplitTablet {
    /// Id of the tablet
    pub id: u64,
    #[command(flatten)]
    pub how: SplitFlags,
}

/// Where to split.
#[derive(Args, Debug)]
pub struct SplitFlags {
    /// Split key: the first key of a new tablet, strictly inside the old one; may be repeated
    #[arg(long, allow_hyphen_values = true, value_name = "KEY")]
    pub at: Vec<OsString>,
    /// Split into this many tablets of about equal size, 2 to 64; the server chooses the split keys
    #[arg(long, value_parser = clap::value_parser!(u32).range(2..=64), value_name = "N")]
    pub parts: Option<u32>,
    /// Split by load instead of size; the tablet's load must be at least half of its table's --split-load
    #[arg(long, requires = "parts", conflicts_with = "at")]
    pub by_load: bool,
    /// Only show where the tablet would be split
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla tablet split`.
pub async fn split(context: &Context, args: &SplitTablet) -> anyhow::Result<Split> {
    let (admin, notation) = (context.admin(), &context.notation);
    let (keys, hint) = match args.how.parts {
        Some(parts) => found(&admin, args, parts, notation).await?,
        None => (args.how.at.iter().map(|key| notation.argument(key)).collect(), None),
    };
    let summary = admin.describe_tablet(args.id).await?;
    let (tablet, table) = (summary.tablet.unwrap_or_default(), admin.table(&summary.table).await?);
    let range = KeyRange::new(tablet.start, non_empty(tablet.end)).ok().context("the tablet has no keys")?;
    let shape = table.spec.as_ref().map_or(Shape::Rows, ebla_proto::shape::shape);
    let bounds = split_keys(CutRule::of(shape, &definitions(&table)), &range, keys.clone());
    let at = bounds.iter().map(|key| notation.text(key)).collect();
    if args.how.dry_run {
        check_split_keys(TabletId(args.id), &range, &bounds)
            .map_err(|bad| Failure::usage(bad.to_string()))?;
        return Ok(Split { job: None, children: Vec::new(), at, hint });
    }
    let done = admin.split_tablet(args.id, keys).await?;
    Ok(Split { job: Some(done.job_id), children: done.child_tablet_ids, at, hint })
}

/// A finished split, or the keys that a dry run has found.
#[derive(Serialize, JsonSchema)]
pub struct Split {
    /// Null after a dry run.
    job: Option<u64>,
    /// The new tablets.
    pub children: Vec<u64>,
    /// The split keys.
    pub at: Vec<String>,
    /// Why there are fewer parts than requested.
    #[serde(skip)]
    pub hint: Option<String>,
}

/// Keys for so many parts, or fewer where there are no more: then it is said why.
async fn found(
    admin: &Admin,
    args: &SplitTablet,
    parts: u32,
    out: &Notation,
) -> anyhow::Result<(Vec<Bytes>, Option<String>)> {
    let id = args.id;
    let found = admin
        .suggest_split(v1::SuggestSplitRequest { tablet_id: id, parts, by_load: args.how.by_load })
        .await?;
    let (keys, what) = if args.how.by_load {
        if let Some(hint) = no_cut(id, &found, out) {
            return Err(Failure::refused(hint).into());
        }
        (found.split_keys, "its requests do not allow more parts of about the same load")
    } else {
        let keys = found.split_keys;
        if keys.is_empty() {
            let hint = format!(
                "tablet {id} has too few rows to be split by size, or is one row group: give --at KEY"
            );
            return Err(Failure::refused(hint).into());
        }
        (keys, "it has too few rows, or too large ones, for more parts of about the same size")
    };
    let made = keys.len() + 1;
    let hint = || format!("tablet {id} is split into {made} parts, not into {parts}: {what}");
    Ok((keys, (made < parts as usize).then(hint)))
}

/// Why a tablet cannot be split by load.
fn no_cut(id: u64, found: &v1::SuggestSplitResponse, out: &Notation) -> Option<String> {
    match found.finding() {
        v1::SplitFinding::Cut => None,
        v1::SplitFinding::HotKey => Some(format!(
            "the key {} has {} % of the requests of tablet {id}, so no split would balance the load: spread them over more keys",
            out.text(&found.hot_key),
            found.hot_key_percent
        )),
        v1::SplitFinding::OneGroup => Some(format!(
            "tablet {id} is one row group, which no split divides: spread the rows over more groups"
        )),
        v1::SplitFinding::Wandering => Some(format!(
            "the load of tablet {id} moves across its keys, so no split would balance it: give --at KEY"
        )),
        v1::SplitFinding::Crossed => Some(format!(
            "many batches or reads of tablet {id} would span its parts, so a split by load would slow them down: give --at KEY"
        )),
        v1::SplitFinding::TooFewSamples | v1::SplitFinding::TooFewRows | v1::SplitFinding::Unspecified => {
            Some(format!(
                "tablet {id} had too few requests in the last 20 s: it needs half of its table's --split-load; try again some seconds after the load has begun, lower the limit with `ebla table set`, or give --at KEY"
            ))
        }
    }
}
