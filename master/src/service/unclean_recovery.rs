//! Unclean recovery: tablets that cannot elect a leader continue with the copies that are left, because
//! an operator orders it.

use super::answers::unexpected;
use super::{Shared, summary};
use crate::clock;
use crate::controller::{Event, Events, UncleanPlan};
use crate::limits::{CREATE_POLL, RECOVER_TIMEOUT};
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::{Command, Replica, Reply, State, Tablet, UncleanRecovery, UncleanRefusal};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{MissingCopy, RecoverTabletsRequest, RecoverTabletsResponse, TabletRecovery};
use std::time::Instant;
use tokio::sync::oneshot;

/// Says with what the tablets would continue, or lets them and waits until they serve.
pub(super) async fn recover_tablets(
    shared: &Shared,
    events: &Events,
    request: RecoverTabletsRequest,
) -> Result<RecoverTabletsResponse, ApiError> {
    shared.confirm_leading().await?;
    let plans = plan(shared, events, &request.tablet_ids).await?;
    let mut recoveries = {
        let state = shared.raft.view().state();
        plans.iter().filter_map(|plan| to_wire(shared, &state, plan)).collect::<Vec<_>>()
    };
    if request.confirmed && !plans.is_empty() {
        let ids: Vec<TabletId> = plans.iter().map(|plan| plan.tablet).collect();
        tracing::warn!(tablets = ?ids, "tablets continue without lost copies: an operator ordered it");
        propose(shared, plans).await?;
        wait_until_served(shared, &ids).await?;
        let state = shared.raft.view().state();
        for recovery in &mut recoveries {
            let id = recovery.tablet.as_ref().and_then(|summary| summary.tablet.as_ref()).map(|it| it.id);
            let tablet = id.and_then(|id| state.tablet(TabletId(id)));
            recovery.tablet = tablet.map(|tablet| summary::tablet(shared, &state, tablet));
        }
    }
    Ok(RecoverTabletsResponse { recoveries })
}

/// Every tablet that was named must be in need of it; of all tablets those are taken that are.
async fn plan(shared: &Shared, events: &Events, named: &[u64]) -> Result<Vec<UncleanRecovery>, ApiError> {
    let tablets = match named {
        [] => shared.raft.view().state().tablets().map(|tablet| tablet.id).collect(),
        named => named.iter().copied().map(TabletId).collect(),
    };
    let (answer, answered) = oneshot::channel();
    events.send(Event::Unclean { tablets, answer }).await.map_err(|_| shared.not_leader())?;
    let plans: Vec<UncleanPlan> = answered.await.map_err(|_| shared.not_leader())?;
    let is_waiting = |plan: &UncleanPlan| matches!(plan, Err(UncleanRefusal::BrieflyAway { .. }));
    let is_beyond_help = |plan: &UncleanPlan| matches!(plan, Err(UncleanRefusal::NothingLeft(_)));
    // A call for all tablets is refused while a server has been offline only briefly: it may return. It is also
    // refused if it can help none of the tablets that need help.
    let helps = plans.iter().any(Result::is_ok);
    let counts = |plan: &UncleanPlan| plan.is_ok() || is_waiting(plan) || (!helps && is_beyond_help(plan));
    let mut wanted = Vec::new();
    for plan in plans.into_iter().filter(|plan| !named.is_empty() || counts(plan)) {
        wanted.push(plan?);
    }
    Ok(wanted)
}

async fn propose(shared: &Shared, tablets: Vec<UncleanRecovery>) -> Result<(), ApiError> {
    let command = Command::RecoverUnclean { tablets, time_ms: clock::wall_ms() };
    match shared.raft.propose(command).await.map_err(|why| shared.no_answer(why))? {
        Reply::Elections(results) => match results.into_iter().find_map(Result::err) {
            None => Ok(()),
            Some(_) => {
                let hint = "a tablet has changed meanwhile: check `ebla tablet list` and try again";
                Err(ApiError::new(Reason::Unavailable, hint))
            }
        },
        other => Err(unexpected(&other)),
    }
}

async fn wait_until_served(shared: &Shared, ids: &[TabletId]) -> Result<(), ApiError> {
    let start = Instant::now();
    loop {
        let open = {
            let state = shared.raft.view().state();
            let there: Vec<&Tablet> = ids.iter().filter_map(|id| state.tablet(*id)).collect();
            there.len() - shared.liveness.count_reported(there.iter().copied())
        };
        if open == 0 {
            return Ok(());
        }
        if start.elapsed() > RECOVER_TIMEOUT || !shared.role().leading {
            let hint = format!(
                "{open} tablets have no leader yet, but their copies are chosen: do not repeat the command, follow `ebla tablet list`"
            );
            return Err(ApiError::new(Reason::TimedOut, hint));
        }
        tokio::time::sleep(CREATE_POLL).await;
    }
}

fn to_wire(shared: &Shared, state: &State, plan: &UncleanRecovery) -> Option<TabletRecovery> {
    let tablet = state.tablet(plan.tablet)?;
    let (kept, missing): (Vec<&Replica>, Vec<&Replica>) = tablet
        .replicas
        .iter()
        .filter(|replica| plan.keeps.contains(&replica.id) || tablet.in_sync.contains(&replica.id))
        .partition(|replica| plan.keeps.contains(&replica.id));
    let missing = missing.into_iter().map(|replica| MissingCopy {
        server_id: replica.server.0,
        address: state.server(replica.server).map(|server| server.address.clone()).unwrap_or_default(),
        away_ms: whole_ms(shared.liveness.health(replica.server).silent),
        // A copy on a connected server is left out only if it never answers.
        lost: !state.holds_data(replica) || shared.liveness.health(replica.server).connected,
    });
    Some(TabletRecovery {
        tablet: Some(summary::tablet(shared, state, tablet)),
        kept_server_ids: kept.iter().map(|replica| replica.server.0).collect(),
        missing: missing.collect(),
    })
}
