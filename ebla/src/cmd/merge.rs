//! `ebla tablet merge`: one tablet of two.

use super::{context, watched};
use crate::cli::Global;
use crate::operations::tablet::{MergeTablets, TabletJob, merge};
use crate::output::Output;

/// Merges two neighbours, and waits until one tablet has taken their place.
pub async fn run(global: &Global, args: MergeTablets, out: &mut Output) -> anyhow::Result<()> {
    let context = context(global, args.patience.of_an_answer()).await?;
    let begun = merge(&context, &args).await?;
    let both = format!("tablets {} and {}", args.id, args.other);
    let TabletJob { job: Some(id), tablet: Some(tablet) } = begun else {
        return out.one(&begun, || format!("{both} could be merged now"));
    };
    if args.no_wait {
        return out.one(&begun, || {
            format!(
                "job {id} merges {both} into tablet {tablet}: follow `ebla job show {id}{}`",
                crate::hints::flags()
            )
        });
    }
    watched::wait(&context.admin(), id, args.patience).await?;
    out.one(&begun, || format!("{both} are tablet {tablet} now"))
}
