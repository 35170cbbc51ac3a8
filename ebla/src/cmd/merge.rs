//! `ebla tablet merge`: one tablet of two.

use super::job::{begun_json, checked_json};
use super::{connect, watched};
use crate::cli::{Global, MergeTablets};
use crate::output::Output;

/// Merges two neighbours, and waits until one tablet has taken their place.
pub async fn run(global: &Global, args: MergeTablets, out: &mut Output) -> anyhow::Result<()> {
    let admin = connect(global, args.patience.of_an_answer()).await?.admin();
    if args.dry_run {
        admin.check_merge(args.id, args.other).await?;
        let line = format!("tablets {} and {} could be merged now", args.id, args.other);
        return out.one(&checked_json(), || line);
    }
    let merge = admin.merge_tablets(args.id, args.other).await?;
    let (id, tablet) = (merge.job_id, merge.child_tablet_id);
    let object = begun_json(id, tablet);
    let both = format!("tablets {} and {}", args.id, args.other);
    if args.no_wait {
        return out.one(&object, || {
            format!(
                "job {id} merges {both} into tablet {tablet}: follow `ebla job show {id}{}`",
                crate::hints::flags()
            )
        });
    }
    watched::wait(&admin, id, args.patience).await?;
    out.one(&object, || format!("{both} are tablet {tablet} now"))
}
