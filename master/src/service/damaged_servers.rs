//! Whether a server may replace damaged files by empty ones: it may when no tablet needs its copies.
//!
//! A running server asks whether its tablets can do without it. If so, it stops, and asks again at its next
//! start (`docs/internals/decisions/damage.md`).
//!
//! An operator may also discard the copies of a server that the masters refuse because it has seen newer
//! metadata. No tablet here needs copies that this metadata does not name.

use super::Shared;
use ebla_kernel::ids::{Generation, ServerId};
use ebla_kernel::meta::{Replica, State, Tablet};
use ebla_proto::v1::{BeginAnewAnswer, MayBeginAnewRequest, MayBeginAnewResponse};
use std::iter::once;

/// Answers a server that asks whether it may replace its files.
pub(super) fn judge(shared: &Shared, state: &State, request: &MayBeginAnewRequest) -> MayBeginAnewResponse {
    let id = ServerId(request.server_id);
    let is_ours = state.cluster_id().is_some_and(|ours| ours.to_string() == request.cluster_id);
    let known =
        state.server(id).filter(|server| is_ours && server.disk_generation.0 == request.disk_generation);
    if request.discards && is_ours {
        // Its last run may be one that this metadata lacks.
        if known.is_none() {
            return answer(BeginAnewAnswer::Yes, "");
        }
        let copies = state.tablets_on(id).filter_map(|tablet| tablet.replica_on(id));
        let known_replica_ids = copies.map(|copy| copy.id.0).collect();
        return MayBeginAnewResponse { known_replica_ids, ..look_at_tablets(shared, state, request) };
    }
    let has_seen_all = known.is_some_and(|server| request.runs.contains(&server.boot_id));
    if !has_seen_all {
        return answer(
            BeginAnewAnswer::No,
            "the directory is not the latest one of a server of this cluster",
        );
    }
    if !request.is_running && !request.damage.is_empty() {
        shared.liveness.note_damage(id, &request.damage);
    }
    look_at_tablets(shared, state, request)
}

/// Whether each tablet that has a copy on the server can do without it.
fn look_at_tablets(shared: &Shared, state: &State, request: &MayBeginAnewRequest) -> MayBeginAnewResponse {
    let id = ServerId(request.server_id);
    let mut found = if shared.liveness.health(id).connected && !request.is_running {
        answer(BeginAnewAnswer::NotYet, "the masters have not noticed yet that its last run ended")
    } else {
        answer(BeginAnewAnswer::Yes, "")
    };
    for tablet in state.tablets_on(id) {
        let Some(copy) = tablet.replica_on(id).filter(|copy| is_on_disk(state, copy)) else { continue };
        let mut others = tablet.in_sync_replicas().filter(|other| other.server != id);
        let is_sole = !others.any(|other| state.holds_data(other));
        // The journal of a `crdt` copy may have writes that no other copy has.
        let is_crdt = state.table(tablet.table).is_some_and(|table| table.spec.shape.is_crdt());
        if request.keeps_files && (is_sole || is_crdt) {
            continue;
        }
        if is_sole {
            let reason = format!("no other copy of tablet {} is in sync", tablet.id.0);
            return answer(BeginAnewAnswer::No, &reason);
        }
        let does_without = match request.is_running {
            true => can_do_without(shared, state, tablet, id),
            false => !tablet.in_sync.contains(&copy.id) && is_served_elsewhere(shared, tablet, id),
        };
        if !does_without {
            let reason = format!("tablet {} needs this copy at present", tablet.id.0);
            found = answer(BeginAnewAnswer::NotYet, &reason);
        } else if request.keeps_files {
            found.known_replica_ids.push(copy.id.0);
        }
    }
    if request.is_running && found.answer() == BeginAnewAnswer::Yes && !shared.liveness.lets_end(id) {
        return answer(BeginAnewAnswer::NotYet, "another server with damaged files restarts first");
    }
    found
}

/// Whether a copy has rows that survive a restart. Rows in memory end with the process.
fn is_on_disk(state: &State, copy: &Replica) -> bool {
    match copy.generation {
        Generation::Disk(_) => state.holds_data(copy),
        Generation::Process(_) => false,
    }
}

/// Whether all other copies are good, and enough for the tablet to serve.
fn can_do_without(shared: &Shared, state: &State, tablet: &Tablet, id: ServerId) -> bool {
    let least = state.min_in_sync(tablet);
    let is_good = |copy: &&Replica| {
        tablet.in_sync.contains(&copy.id)
            && state.holds_data(copy)
            && shared.liveness.health(copy.server).connected
    };
    let others = || tablet.replicas.iter().filter(|copy| copy.server != id);
    others().all(|copy| is_good(&copy)) && others().count() >= least
}

/// Whether another server leads the tablet, is connected, and reports that it serves it.
fn is_served_elsewhere(shared: &Shared, tablet: &Tablet, id: ServerId) -> bool {
    let leader = tablet.leader.map(|leader| leader.server).filter(|server| *server != id);
    leader.is_some_and(|server| shared.liveness.health(server).connected)
        && shared.liveness.count_reported(once(tablet)) == 1
}

fn answer(answer: BeginAnewAnswer, reason: &str) -> MayBeginAnewResponse {
    MayBeginAnewResponse {
        answer: answer.into(),
        reason: reason.to_owned(),
        ..MayBeginAnewResponse::default()
    }
}
