//! The plan of the job that `ebla table set` starts, as text for people.

use super::table::{copies, tolerates};
use crate::operations::table::Table;
use crate::operations::table_set::{Guarantees, Plan};
use crate::parse::duration_text;

/// The plan for people: a line for each setting that changes, and what that costs.
pub fn plan_text(plan: &Plan, table: &Table) -> String {
    let texts = |it: &Guarantees| {
        [it.replicas.to_string(), it.min_in_sync.to_string(), it.ack.clone(), duration_text(it.retention_ms)]
    };
    let names = ["replicas", "min-in-sync", "ack", "retention"];
    let settings = names.into_iter().zip(texts(&plan.before)).zip(texts(&plan.after));
    let changed = settings.filter(|((_, before), after)| before != after);
    let mut lines: Vec<String> =
        changed.map(|((name, before), after)| format!("{name}: {before} -> {after}")).collect();
    if lines.is_empty() {
        lines.push("no setting differs".to_owned());
    }
    let count = |number: u64| copies(u32::try_from(number).unwrap_or(u32::MAX));
    if plan.copies_added > 0 {
        lines.push(format!("builds {} with about {} bytes", count(plan.copies_added), plan.bytes_copied));
    }
    if plan.copies_removed > 0 {
        lines.push(format!("removes {}", count(plan.copies_removed)));
    }
    if plan.after.retention_ms < plan.before.retention_ms {
        lines.push(format!(
            "drops versions that were replaced over {} ago",
            duration_text(plan.after.retention_ms)
        ));
    }
    if table.shape != "crdt" {
        lines.push(format!("the table then {}", tolerates(plan.failures_tolerated)));
    }
    lines.iter().map(|line| format!("\n  {line}")).collect()
}
