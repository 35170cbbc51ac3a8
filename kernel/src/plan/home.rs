//! Leaders in the zone in which their table wants them: their *home*.
//!
//! A leadership that is elsewhere, as after a failover, goes to a copy at home. The rule checker first brings a copy
//! there if the tablet has none. Nothing else takes a leadership away from home.

use super::balance::leader_weights;
use super::picture::Picture;
use super::reason::{Action, Decision, Reason};
use crate::ids::{ServerId, TabletId};
use crate::limits::HAND_OVERS_PER_SERVER_MAX;
use std::collections::BTreeMap;

/// What brings leaderships home.
pub(super) fn plan(picture: &Picture, rests: impl Fn(TabletId) -> bool) -> Vec<Decision> {
    let mut decisions = Vec::new();
    if picture.index.homed.is_empty() {
        return decisions;
    }
    let (leaders, mut received) = (leader_weights(picture), BTreeMap::<ServerId, usize>::new());
    for id in picture.index.homed.iter().copied().filter(|id| !rests(*id)) {
        let tablet = picture.tablet(id).filter(|tablet| tablet.work.is_none());
        let Some((tablet, from)) = tablet.and_then(|tablet| Some((tablet, tablet.leader?))) else { continue };
        let is_away = |server: ServerId| picture.allocator.lead_rank(server, &tablet.home).is_away;
        if !is_away(from) {
            continue;
        }
        let so_far = |server: &ServerId| received.get(server).copied().unwrap_or(0);
        let heir =
            picture.heirs(tablet).filter(|to| !is_away(*to)).min_by_key(|to| (so_far(to), leaders.of(*to)));
        if let Some(to) = heir.filter(|to| so_far(to) < HAND_OVERS_PER_SERVER_MAX) {
            *received.entry(to).or_default() += 1;
            decisions.push(Decision {
                tablet: id,
                action: Action::HandOver { from, to },
                reason: Reason::AwayFromHome,
            });
        }
    }
    decisions
}
