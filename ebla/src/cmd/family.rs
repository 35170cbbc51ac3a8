//! `ebla family`: create, set, drop, undrop, list.

use super::{agrees, consent, output};
use crate::cli::{Family, Global, Wait};
use crate::exit::Failure;
use crate::operations::table::refuse_bucket;
use crate::operations::{Context, family};
use std::process::ExitCode;

/// Runs one of the commands about families.
pub async fn run(global: &Global, command: Family) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Family::Create(args) => {
            let family = family::create(&context(global, &args.table, args.wait).await?, &args).await?;
            out.one(&family, || format!("created family {:?}, which keeps {}", family.name, family.keep))?;
        }
        Family::Set(mut args) => {
            let context = context(global, &args.table, args.wait).await?;
            args.consent = consent(args.consent, family::loss(&context, &args)).await?;
            let family = family::set(&context, &args).await?;
            out.one(&family, || format!("family {:?} keeps {}", family.name, family.keep))?;
        }
        Family::Drop(args) => {
            let what = format!("dropping family {:?} with all its cells", args.name);
            if !args.yes && !agrees(&format!("{what}?"))? {
                return Err(
                    Failure::usage(format!("{what} needs a confirmation: give --yes to do it")).into()
                );
            }
            let dropped = family::drop(&context(global, &args.table, args.wait).await?, &args).await?;
            out.one(&dropped, || format!("dropped family {:?}", args.name))?;
        }
        Family::Undrop(args) => {
            let family = family::undrop(&context(global, &args.table, args.wait).await?, &args).await?;
            out.one(&family, || format!("family {:?} is back", family.name))?;
        }
        Family::List(args) => {
            out.list(
                &["name", "keep", "aggregate"],
                &family::list(&context(global, &args.table, args.wait).await?, &args).await?,
            )?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn context(global: &Global, table: &str, wait: Wait) -> anyhow::Result<Context> {
    let context = super::context(global, wait).await?;
    refuse_bucket(&context.client, table).await?;
    Ok(context)
}
