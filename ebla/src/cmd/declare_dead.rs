//! `ebla server declare-dead`: gives up servers that are gone for good, and names what that costs.

use super::recover::PARTIAL_TRANSACTIONS;
use super::{confirm, context, note};
use crate::cli::Global;
use crate::operations::server::{Cost, DeclareDead, declare_dead};
use crate::output::{Output, counted};
use crate::parse::ServerName;

/// How many tablets of a table a line for people names.
const TABLETS_NAMED: usize = 10;

/// Shows the costs, and declares the servers dead unless `--dry-run` is given.
pub async fn run(global: &Global, args: DeclareDead, out: &mut Output) -> anyhow::Result<()> {
    let context = context(global, args.wait).await?;
    let (server, others) = (args.server.clone(), args.others.clone());
    let planned = declare_dead(&context, &DeclareDead { server, others, dry_run: true, ..args }).await?;
    let ids = &planned.servers;
    let names = ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let servers = format!("{} {names}", if ids.len() == 1 { "server" } else { "servers" });
    let loses = if planned.costs.is_empty() { "loses no data" } else { "costs this:" };
    let copies = counted(planned.copies, "copy", "copies");
    let mut plan =
        format!("declaring {servers} dead gives up {copies} and {loses}{}", cost_lines(&planned.costs));
    if planned.costs.iter().any(|cost| matches!(cost.kind, "rows" | "writes")) {
        plan = format!("{plan}\n{PARTIAL_TRANSACTIONS}");
    }
    if args.dry_run {
        out.one(&planned, || plan)?;
        note("nothing was changed: run the command again without --dry-run");
        return Ok(());
    }
    if !args.yes {
        note(&plan);
    }
    confirm(args.yes, &format!("declaring {servers} dead"))?;
    // By the ids that were confirmed: an address may belong to another server by now.
    let mut others: Vec<ServerName> = ids.iter().copied().map(ServerName::Id).collect();
    let done = declare_dead(&context, &DeclareDead { server: others.remove(0), others, ..args }).await?;
    out.one(&done, || format!("declared {servers} dead{}", cost_lines(&done.costs)))?;
    if done.copies > 0 {
        note(
            "the cluster builds new copies on other servers: follow `ebla status` and `ebla job list --running`",
        );
    }
    Ok(())
}

/// Costs for people. Each begins a new line.
pub(super) fn cost_lines(costs: &[Cost]) -> String {
    costs.iter().map(|cost| format!("\n  {}{}", subject(cost), cost.meaning)).collect()
}

fn subject(cost: &Cost) -> String {
    let table = match cost.table.as_deref().unwrap_or_default() {
        "" => return String::new(),
        ebla_kernel::room::ROOMS_TABLE => "rooms".to_owned(),
        name => format!("table {name}"),
    };
    let named: Vec<String> = cost.tablets.iter().take(TABLETS_NAMED).map(u64::to_string).collect();
    match cost.tablets.len() {
        0 => format!("{table}: "),
        1 => format!("{table}, tablet {}: ", named.join(", ")),
        2..=TABLETS_NAMED => format!("{table}, tablets {}: ", named.join(", ")),
        count => format!("{table}, tablets {} and {} more: ", named.join(", "), count - TABLETS_NAMED),
    }
}
