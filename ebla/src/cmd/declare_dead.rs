//! `ebla server declare-dead`: gives up servers that are gone for good, and names what that costs.

use super::server::id_of;
use super::{confirm, connect, note};
use crate::cli::{DeclareDead, Global};
use crate::output::{Output, counted};
use ebla_client::{Client, v1};
use serde_json::{Value as Json, json};

/// How many tablets of a table a line for people names.
const TABLETS_NAMED: usize = 10;

/// Shows the costs, and declares the servers dead unless `--dry-run` is given.
pub async fn run(global: &Global, args: DeclareDead, out: &mut Output) -> anyhow::Result<()> {
    let client = connect(global, args.wait).await?;
    let ids = dead_ids(&client, &args).await?;
    let names = ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let servers = format!("{} {names}", if ids.len() == 1 { "server" } else { "servers" });
    let planned = client.admin().plan_declare_dead(ids.clone()).await?;
    let loses = if planned.costs.is_empty() { "loses no data" } else { "costs this:" };
    let copies = counted(planned.copies, "copy", "copies");
    let plan =
        format!("declaring {servers} dead gives up {copies} and {loses}{}", cost_lines(&planned.costs));
    if args.dry_run {
        out.one(&dead_json(&ids, &planned, &args), || plan)?;
        note("nothing was changed: run the command again without --dry-run");
        return Ok(());
    }
    if !args.yes {
        note(&plan);
    }
    confirm(args.yes, &format!("declaring {servers} dead"))?;
    let done = client.admin().declare_dead(ids.clone()).await?;
    out.one(&dead_json(&ids, &done, &args), || {
        format!("declared {servers} dead{}", cost_lines(&done.costs))
    })?;
    if done.copies > 0 {
        note(
            "the cluster builds new copies on other servers: follow `ebla status` and `ebla job list --running`",
        );
    }
    Ok(())
}

/// The ids of the servers that the command names, in order.
pub async fn dead_ids(client: &Client, args: &DeclareDead) -> anyhow::Result<Vec<u64>> {
    let mut ids = std::collections::BTreeSet::new();
    for name in std::iter::once(&args.server).chain(&args.others) {
        ids.insert(id_of(client, name).await?);
    }
    Ok(ids.into_iter().collect())
}

/// The outcome as an object.
pub fn dead_json(ids: &[u64], response: &v1::DeclareDeadResponse, args: &DeclareDead) -> Json {
    let costs = costs_json(&response.costs);
    json!({ "servers": ids, "dry_run": args.dry_run, "copies": response.copies, "costs": costs })
}

/// Costs as objects.
pub(super) fn costs_json(costs: &[v1::Cost]) -> Json {
    let object = |cost: &v1::Cost| {
        let ((kind, meaning), table) = (describe(cost.kind()), Some(&cost.table).filter(|it| !it.is_empty()));
        json!({ "kind": kind, "table": table, "tablets": cost.tablet_ids, "meaning": meaning })
    };
    costs.iter().map(object).collect()
}

/// Costs for people. Each begins a new line.
pub(super) fn cost_lines(costs: &[v1::Cost]) -> String {
    costs.iter().map(|cost| format!("\n  {}{}", subject(cost), describe(cost.kind()).1)).collect()
}

fn subject(cost: &v1::Cost) -> String {
    let table = match cost.table.as_str() {
        "" => return String::new(),
        ebla_kernel::room::ROOMS_TABLE => "rooms".to_owned(),
        name => format!("table {name}"),
    };
    let named: Vec<String> = cost.tablet_ids.iter().take(TABLETS_NAMED).map(u64::to_string).collect();
    match cost.tablet_ids.len() {
        0 => format!("{table}: "),
        1 => format!("{table}, tablet {}: ", named.join(", ")),
        2..=TABLETS_NAMED => format!("{table}, tablets {}: ", named.join(", ")),
        count => format!("{table}, tablets {} and {} more: ", named.join(", "), count - TABLETS_NAMED),
    }
}

/// The name of a kind for programs, and its meaning.
fn describe(kind: v1::CostKind) -> (&'static str, &'static str) {
    match kind {
        v1::CostKind::Rows => ("rows", "ALL ROWS ARE LOST: no other copy exists, so it restarts empty"),
        v1::CostKind::MemoryRows => ("memory", "restarts empty: no other in-sync copy is in memory"),
        v1::CostKind::Writes => {
            ("writes", "acknowledged writes of any level may be lost: too few copies are left")
        }
        v1::CostKind::Journal => {
            ("journal", "acknowledged writes that its journal has not delivered are lost")
        }
        v1::CostKind::LeaderWrites => {
            ("leader-writes", "writes at level `leader` that no other copy has are lost")
        }
        v1::CostKind::Restore => ("restore", "the restore fails: start it again"),
        v1::CostKind::Waits => (
            "waits",
            "needs another server that is offline: start that one, or name it here to see the whole cost",
        ),
        v1::CostKind::LossLedger => ("loss-ledger", "writes in its loss ledger can no longer be replayed"),
        v1::CostKind::Unspecified => ("unknown", "a cost that this version of ebla does not know"),
    }
}
