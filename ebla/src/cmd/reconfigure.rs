//! The part of `ebla table set` that is a job: other copies, another default level, another retention.

use super::table::{change, copies, described_json, is_crdt, tolerates};
use crate::cli::SetTable;
use crate::parse::duration_text;
use ebla_client::{Admin, v1};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert;
use serde_json::{Value as Json, json};

/// Changes the settings that take effect at once, and begins the job for the others. Gives the plan of the
/// job, if there is one. Nothing changes if the masters would refuse the job.
///
/// # Errors
/// What the masters report.
pub async fn begin(admin: &Admin, args: &SetTable) -> anyhow::Result<Option<v1::ReconfigureTableResponse>> {
    let flags = &args.guarantees;
    let request = v1::ReconfigureTableRequest {
        name: args.name.clone(),
        replicas: flags.replicas.map(u32::from),
        min_in_sync: flags.min_in_sync.map(u32::from),
        ack: flags.ack.map(convert::ack_to_wire),
        retention_ms: flags.retention.map(whole_ms),
        dry_run: false,
    };
    let has_job = request != v1::ReconfigureTableRequest { name: args.name.clone(), ..Default::default() };
    if changes_at_once(args) {
        if has_job {
            admin.reconfigure_table(v1::ReconfigureTableRequest { dry_run: true, ..request.clone() }).await?;
        }
        admin.change_table(change(args)).await?;
    }
    let request = v1::ReconfigureTableRequest { dry_run: flags.dry_run, ..request };
    Ok(if has_job { Some(admin.reconfigure_table(request).await?) } else { None })
}

/// Whether a flag names a setting that needs no job.
pub fn changes_at_once(args: &SetTable) -> bool {
    change(args) != v1::ChangeTableRequest { name: args.name.clone(), ..Default::default() }
}

/// The table as it is now, with the job and its plan.
pub fn set_json(described: &v1::DescribeTableResponse, plan: Option<&v1::ReconfigureTableResponse>) -> Json {
    let mut object = described_json(described);
    if let Some(plan) = plan {
        object["job"] = json!((plan.job_id > 0).then_some(plan.job_id));
        object["plan"] = json!({
            "before": guarantees_json(plan.before),
            "after": guarantees_json(plan.after),
            "copies_added": plan.copies_added,
            "copies_removed": plan.copies_removed,
            "bytes_copied": plan.bytes_copied,
            "failures_tolerated": plan.failures_tolerated,
        });
    }
    object
}

/// Guarantees as an object, with the names that a table has for them.
pub fn guarantees_json(guarantees: Option<v1::TableGuarantees>) -> Json {
    let guarantees = guarantees.unwrap_or_default();
    json!({
        "replicas": guarantees.replicas,
        "min_in_sync": guarantees.min_in_sync,
        "ack": ack_text(guarantees),
        "retention_ms": guarantees.retention_ms,
    })
}

fn ack_text(guarantees: v1::TableGuarantees) -> String {
    convert::ack(guarantees.ack.as_ref()).ok().flatten().map_or("leader".to_owned(), |ack| ack.to_string())
}

/// The plan for people: a line for each setting that changes, and what that costs.
pub fn plan_text(plan: &v1::ReconfigureTableResponse, described: &v1::DescribeTableResponse) -> String {
    let texts = |it: Option<v1::TableGuarantees>| {
        let it = it.unwrap_or_default();
        [it.replicas.to_string(), it.min_in_sync.to_string(), ack_text(it), duration_text(it.retention_ms)]
    };
    let names = ["replicas", "min-in-sync", "ack", "retention"];
    let settings = names.into_iter().zip(texts(plan.before)).zip(texts(plan.after));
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
    let retention_ms = |it: Option<v1::TableGuarantees>| it.unwrap_or_default().retention_ms;
    if retention_ms(plan.after) < retention_ms(plan.before) {
        lines.push(format!(
            "drops versions that were replaced over {} ago",
            duration_text(retention_ms(plan.after))
        ));
    }
    if !is_crdt(described) {
        lines.push(format!("the table then {}", tolerates(plan.failures_tolerated)));
    }
    lines.iter().map(|line| format!("\n  {line}")).collect()
}
