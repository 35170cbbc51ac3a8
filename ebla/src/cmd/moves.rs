//! `ebla tablet move`: a copy from one server to another.

use super::job::{begun_json, checked_json};
use super::server::id_of;
use super::{connect, watched};
use crate::cli::{Global, MoveTablet};
use crate::output::Output;

/// Takes a copy from one server to another, and waits until it is there.
pub async fn move_tablet(global: &Global, args: MoveTablet, out: &mut Output) -> anyhow::Result<()> {
    let client = connect(global, args.patience.of_an_answer()).await?;
    let (from, to) = (id_of(&client, &args.from).await?, id_of(&client, &args.to).await?);
    let admin = client.admin();
    if args.dry_run {
        admin.check_move(args.id, from, to).await?;
        let line = format!("the copy of tablet {} on server {from} could move to server {to} now", args.id);
        return out.one(&checked_json(), || line);
    }
    let id = admin.move_tablet(args.id, from, to).await?;
    let object = begun_json(id, args.id);
    if args.no_wait {
        return out.one(&object, || {
            format!("job {id} moves tablet {}: follow `ebla job show {id}{}`", args.id, crate::hints::flags())
        });
    }
    watched::wait(&admin, id, args.patience).await?;
    out.one(&object, || format!("the copy of tablet {} on server {from} is on server {to} now", args.id))
}
