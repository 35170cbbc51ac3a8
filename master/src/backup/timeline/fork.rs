//! What a source tells its operator about a fork. It suggests a rejoin only to a timeline that is being written.

use super::limits::CHECKPOINT_EVERY;
use ebla_backup::timeline::{Head, Heads};
use ebla_kernel::hlc::Hlc;
use ebla_proto::convert::time_text;
use std::time::Duration;

/// The warning for the source of `own`, if another cluster has left that timeline and has not rejoined.
pub(super) fn warning(heads: &Heads, own: &Head, now_ms: u64) -> Option<String> {
    let stored_ms = |head: &Head| Hlc(head.checkpoint_ts).ms();
    let is_written =
        |head: &Head| Duration::from_millis(now_ms.saturating_sub(stored_ms(head))) < 2 * CHECKPOINT_EVERY;
    // A silent sibling is that of a lost cluster.
    let siblings = own.parent.iter().flat_map(|parent| heads.heirs(parent)).filter(|head| is_written(head));
    let rivals = heads.heirs(&own.id).chain(siblings).filter(|head| head.cluster_id != own.cluster_id);
    let rival @ Head { id, cluster_id, .. } = rivals.max_by_key(|head| head.checkpoint_ts)?;
    let advice = if is_written(rival) {
        format!(
            "so both take writes: if that cluster takes over, move the clients, and run `ebla standby create --rejoin \
             --timeline {id}` here; after a rehearsal, let that cluster rejoin instead"
        )
    } else {
        format!(
            "and is silent since {}: if that cluster is gone, see `ebla backup prune --timeline {id}`",
            time_text(stored_ms(rival))
        )
    };
    Some(format!("timeline {id} of cluster {cluster_id} has forked from this cluster's, {advice}"))
}
