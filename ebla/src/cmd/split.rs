//! `ebla tablet split`: several tablets of one.

use super::{context, note};
use crate::cli::{self, Global};
use crate::exit::Failure;
use crate::operations::split::{SplitTablet, split};
use crate::operations::tablet::id_at;
use crate::output::{Output, one_line};

/// Splits a tablet, or says where it would be split.
pub async fn run(global: &Global, args: cli::SplitTablet, out: &mut Output) -> anyhow::Result<()> {
    let cli::SplitTablet { name, key, mut how } = args;
    let context = context(global, how.wait).await?;
    how.at.extend(key.clone());
    let id = match (name.parse(), how.at.first()) {
        (Ok(id), _) if key.is_none() => id,
        (_, Some(key)) => id_at(&context, &name, key).await?,
        (_, None) => {
            return Err(Failure::usage("--parts needs the id of a tablet: see `ebla tablet list`").into());
        }
    };
    let args = SplitTablet { id, how };
    let split = split(&context, &args).await?;
    if let Some(hint) = &split.hint {
        note(hint);
    }
    // The keys of logs and series have bytes that would act on a terminal.
    let (id, at) = (args.id, one_line(split.at.join(", ")));
    let children: Vec<String> = split.children.iter().map(u64::to_string).collect();
    out.one(&split, || match args.how.dry_run {
        true => format!("tablet {id} would be split at {at}"),
        false => format!("tablet {id} is split at {at}: tablets {} serve", children.join(", ")),
    })
}
