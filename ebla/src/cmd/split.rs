//! `ebla tablet split`: several tablets of one.

use super::{context, note};
use crate::cli::Global;
use crate::operations::split::{SplitTablet, split};
use crate::output::{Output, one_line};

/// Splits a tablet, or says where it would be split.
pub async fn run(global: &Global, args: SplitTablet, out: &mut Output) -> anyhow::Result<()> {
    let split = split(&context(global, args.wait).await?, &args).await?;
    if let Some(hint) = &split.hint {
        note(hint);
    }
    // The keys of logs and series have bytes that would act on a terminal.
    let (id, at) = (args.id, one_line(split.at.join(", ")));
    let children: Vec<String> = split.children.iter().map(u64::to_string).collect();
    out.one(&split, || match args.dry_run {
        true => format!("tablet {id} would be split at {at}"),
        false => format!("tablet {id} is split at {at}: tablets {} serve", children.join(", ")),
    })
}
