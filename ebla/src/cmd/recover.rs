//! `ebla tablet recover`: tablets continue without copies that are gone for good.

use super::{confirm, connect, note};
use crate::cli::{Global, RecoverTablets};
use crate::output::Output;
use ebla_client::v1;
use serde_json::{Value as Json, json};

/// What a loss of acknowledged writes means for other tablets.
pub(super) const PARTIAL_TRANSACTIONS: &str = "a transaction across tablets can become partial: its parts in other \
    tablets stay, and `ebla lost list` shows the lost parts that a server still has";

/// Says what would be lost, and with `--yes` does it.
pub async fn run(global: &Global, args: RecoverTablets, out: &mut Output) -> anyhow::Result<()> {
    let admin = connect(global, args.wait).await?.admin();
    let planned = admin.plan_recovery(args.ids).await?;
    if planned.is_empty() {
        note("every tablet has a leader or gets one automatically: nothing to recover");
        return list(out, &planned, "found");
    }
    if !args.yes {
        list(out, &planned, "found")?;
    }
    planned.iter().for_each(|recovery| note(&what_is_lost(recovery)));
    note(PARTIAL_TRANSACTIONS);
    confirm(args.yes, &format!("continuing without these copies, for {} tablets,", planned.len()))?;
    let ids = planned.iter().filter_map(|recovery| Some(tablet(recovery)?.id)).collect();
    let recovered = admin.recover_unclean(ids).await?;
    list(out, &recovered, "recovered")
}

fn tablet(recovery: &v1::TabletRecovery) -> Option<&v1::Tablet> {
    recovery.tablet.as_ref()?.tablet.as_ref()
}

fn list(out: &mut Output, recoveries: &[v1::TabletRecovery], state: &str) -> anyhow::Result<()> {
    let objects: Vec<Json> = recoveries.iter().filter_map(|one| recovery_json(out, one, state)).collect();
    out.list(&["id", "table", "start", "end", "kept", "left_out", "state"], &objects)
}

fn recovery_json(out: &Output, recovery: &v1::TabletRecovery, state: &str) -> Option<Json> {
    let (summary, tablet) = (recovery.tablet.as_ref()?, tablet(recovery)?);
    Some(json!({
        "id": tablet.id,
        "table": summary.table,
        "start": out.text(&tablet.start),
        "end": out.text(&tablet.end),
        "kept": recovery.kept_server_ids,
        "left_out": recovery.missing.iter().map(|copy| copy.server_id).collect::<Vec<_>>(),
        "state": state,
    }))
}

fn what_is_lost(recovery: &v1::TabletRecovery) -> String {
    let id = tablet(recovery).map_or(0, |tablet| tablet.id);
    let missing = |copy: &v1::MissingCopy| match copy.lost {
        true => format!("server {} at {}, whose data is gone", copy.server_id, copy.address),
        false => {
            format!("server {} at {}, offline for {} s", copy.server_id, copy.address, copy.away_ms / 1_000)
        }
    };
    let others = recovery.missing.iter().map(missing).collect::<Vec<_>>().join("; ");
    let kept = recovery.kept_server_ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let may_help = recovery.missing.iter().any(|copy| !copy.lost);
    let instead = if may_help { "; to lose nothing, start one of these with its data instead" } else { "" };
    if recovery.kept_server_ids.is_empty() {
        return format!(
            "tablet {id}: all of its rows will be lost, and it restarts empty; its copies were on: {others}{instead}"
        );
    }
    format!(
        "tablet {id}: acknowledged writes that server {kept} lacks will be lost; only these servers have them: {others}{instead}"
    )
}
