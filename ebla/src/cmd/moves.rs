//! `ebla tablet move`: a copy from one server to another.

use super::{context, watched};
use crate::cli::Global;
use crate::operations::server::id_of;
use crate::operations::tablet::{MoveTablet, move_copy};
use crate::output::Output;
use crate::parse::ServerName;

/// Takes a copy from one server to another, and waits until it is there.
pub async fn move_tablet(global: &Global, args: MoveTablet, out: &mut Output) -> anyhow::Result<()> {
    let context = context(global, args.patience.of_an_answer()).await?;
    let (from, to) = (id_of(&context.client, &args.from).await?, id_of(&context.client, &args.to).await?);
    let args = MoveTablet { from: ServerName::Id(from), to: ServerName::Id(to), ..args };
    let begun = move_copy(&context, &args).await?;
    let Some(id) = begun.job else {
        let line = format!("the copy of tablet {} on server {from} could move to server {to} now", args.id);
        return out.one(&begun, || line);
    };
    if args.no_wait {
        return out.one(&begun, || {
            format!("job {id} moves tablet {}: follow `ebla job show {id}{}`", args.id, crate::hints::flags())
        });
    }
    watched::wait(&context.admin(), id, args.patience).await?;
    out.one(&begun, || format!("the copy of tablet {} on server {from} is on server {to} now", args.id))
}
