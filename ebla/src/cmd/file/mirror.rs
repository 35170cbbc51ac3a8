//! `ebla file push` and `pull`.

use super::{interruptible, open};
use crate::cli::{Global, Mirror};
use crate::cmd::output;
use crate::exit::Failure;
use crate::output::counted;
use crate::transfer::{self, Tally};

pub async fn push(global: &Global, args: Mirror) -> anyhow::Result<()> {
    let (_, bucket) = open(global, &args.bucket, args.wait).await?;
    report(global, &args, &transfer::push(&bucket, &args).await?)
}

pub async fn pull(global: &Global, args: Mirror) -> anyhow::Result<()> {
    let (_, bucket) = open(global, &args.bucket, args.wait).await?;
    report(global, &args, &interruptible(transfer::pull(&bucket, &args)).await?)
}

fn report(global: &Global, args: &Mirror, tally: &Tally) -> anyhow::Result<()> {
    let Tally { copied, unchanged, deleted, bytes, failed, .. } = *tally;
    let (head, bytes) = (if args.dry_run { "dry run: " } else { "" }, counted(bytes, "byte", "bytes"));
    output(global).one(tally, || {
        format!("{head}copied {copied} ({bytes}), unchanged {unchanged}, deleted {deleted}")
    })?;
    if failed == 0 {
        return Ok(());
    }
    let kept = if args.delete { ", so --delete has not finished" } else { "" };
    let hint = format!(
        "skipped {}{kept}: correct the causes above, and repeat the command",
        counted(failed, "path", "paths")
    );
    Err(Failure::refused(hint).into())
}
