//! `ebla server discard-copies`: gives up the copies of a server that the masters refuse.

use super::{confirm, connect, note};
use crate::cli::{DiscardCopies, Global};
use crate::exit::Failure;
use crate::operations::server::resolve;
use crate::output::{Output, counted};
use crate::parse::ServerName;
use ebla_client::v1;
use serde_json::{Value as Json, json};

/// Lists the copies, and discards them unless `--dry-run` is given.
pub async fn run(global: &Global, args: DiscardCopies, out: &mut Output) -> anyhow::Result<()> {
    let client = connect(global, args.wait).await?;
    let address = match &args.server {
        ServerName::Address(address) => address.clone(),
        ServerName::Id(_) => resolve(&client, &args.server).await?.address,
    };
    let planned = client.discard_copies(&address, true).await?;
    // A server that the masters do not refuse has not asked which copies they know.
    if planned.refusal.is_empty() || planned.copies.iter().any(|copy| copy.known) {
        let objects: Vec<Json> = planned.copies.iter().map(copy_json).collect();
        out.list(&["tablet", "table", "rows", "bytes", "known"], &objects)?;
    }
    check(&address, &planned)?;
    let copies = counted(planned.copies.len() as u64, "copy", "copies");
    let unknown = planned.copies.iter().filter(|copy| !copy.known).count();
    let what = format!(
        "discarding {copies} of the tablet server at {address}, of which the masters do not know {unknown},"
    );
    if args.dry_run {
        note(&format!("{what} is possible: run the command again without --dry-run"));
        return Ok(());
    }
    confirm(args.yes, &what)?;
    check(&address, &client.discard_copies(&address, false).await?)?;
    note(&format!(
        "the tablet server at {address} has discarded its copies and ends: at its next start it registers \
         as a new server"
    ));
    Ok(())
}

/// Fails if the server keeps its copies.
fn check(address: &str, response: &v1::DiscardCopiesResponse) -> anyhow::Result<()> {
    if response.refusal.is_empty() {
        return Ok(());
    }
    let refusal = format!("the tablet server at {address} keeps its copies: {}", response.refusal);
    Err(Failure::refused(refusal).into())
}

fn copy_json(discarded: &v1::DiscardedCopy) -> Json {
    let copy = discarded.copy.clone().unwrap_or_default();
    json!({
        "tablet": copy.tablet_id,
        "replica": copy.replica_id,
        // The server may not know the name.
        "table": if copy.table.is_empty() { copy.table_id.to_string() } else { copy.table },
        "rows": copy.rows_estimate,
        "bytes": copy.bytes,
        "known": discarded.known,
    })
}
