//! `ebla family`: create, set, drop, list.

use super::{confirm, context, output};
use crate::cli::{Family, Global};
use crate::operations::family;
use std::process::ExitCode;

/// Runs one of the commands about families.
pub async fn run(global: &Global, command: Family) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Family::Create(args) => {
            let family = family::create(&context(global, args.wait).await?, &args).await?;
            out.one(&family, || format!("created family {:?}, which keeps {}", family.name, family.keep))?;
        }
        Family::Set(args) => {
            let family = family::set(&context(global, args.wait).await?, &args).await?;
            out.one(&family, || format!("family {:?} keeps {}", family.name, family.keep))?;
        }
        Family::Drop(args) => {
            confirm(args.yes, &format!("dropping family {:?} with all its cells", args.name))?;
            let dropped = family::drop(&context(global, args.wait).await?, &args).await?;
            out.one(&dropped, || format!("dropped family {:?}", args.name))?;
        }
        Family::List(args) => {
            out.list(
                &["name", "keep", "aggregate"],
                &family::list(&context(global, args.wait).await?, &args).await?,
            )?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
