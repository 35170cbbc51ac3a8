//! Asks the leaders for the open round until their answers cover every key (y3).

use super::super::servers::cluster_id;
use super::{Wait, calls, of_source, pause_after, propose};
use crate::service::Shared;
use ebla_kernel::backup::round::{Coverage, Order};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ServerId, TableId};
use ebla_kernel::meta::{RoundFile, SourceStep};
use ebla_proto::error::ApiError;
use ebla_proto::v1::{ExportRoundRequest, ExportRoundResponse, RoundOrder};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Instant;

/// What the servers have stored.
pub(super) struct Exported {
    pub ts: Hlc,
    pub files: Vec<RoundFile>,
    /// See [`SourceStep::Commit`].
    pub is_quiet: bool,
}

/// Exports the open round.
pub(super) async fn export(shared: &Shared) -> Result<Exported, Wait> {
    let (request, mut coverage) = plan(shared).ok_or(Wait::Stale)?;
    let mut exported = Exported { ts: Hlc(request.ts), files: Vec::new(), is_quiet: request.is_demoting };
    let began = Instant::now();
    loop {
        let orders = {
            let state = shared.raft.view().state();
            let timeline = state.archive().timeline.as_ref();
            timeline.filter(|it| it.is_open && it.opened == exported.ts).ok_or(Wait::Stale)?;
            coverage.plan(&state)
        };
        let answers = join_all(orders.iter().map(|(server, orders)| ask(shared, *server, &request, orders)));
        let answers =
            shared.backups.timelines.during("the tablet servers export a large round", answers).await;
        let (mut cause, mut collected) = (None, BTreeSet::new());
        for (orders, answer) in orders.into_values().zip(answers) {
            let answer = answer.unwrap_or_else(|error| ExportRoundResponse {
                failed: (0..orders.len() as u32).collect(),
                error: error.message,
                is_quiet: true,
                ..Default::default()
            });
            let failed = answer.failed.iter().map(|place| *place as usize).collect();
            coverage.answered(&shared.raft.view().state(), orders, &failed);
            exported.files.extend(answer.files.into_iter().map(RoundFile::from));
            exported.is_quiet &= answer.is_quiet;
            collected.extend(answer.collected_table_ids.into_iter().map(TableId));
            cause = cause.or(Some(answer.error).filter(|error| !error.is_empty()));
        }
        if !collected.is_empty() {
            propose(shared, of_source(shared, SourceStep::Lose { tables: collected.into_iter().collect() }))
                .await?;
            return Err(Wait::Stale);
        }
        let Some(table) = coverage.missing() else { return Ok(exported) };
        let name = shared.raft.view().state().name_of_table(table).to_owned();
        let leaderless = || format!("a tablet of table {name} has no leader: see `ebla status`");
        shared.backups.timelines.note(cause.unwrap_or_else(leaderless));
        tokio::time::sleep(pause_after(began)).await;
    }
}

/// The request without its orders, and the keys that it must cover.
fn plan(shared: &Shared) -> Option<(ExportRoundRequest, Coverage)> {
    let cluster_id = cluster_id(shared);
    let state = shared.raft.view().state();
    let (timeline, tables) = (state.archive().timeline.as_ref()?, state.round_tables());
    let request = ExportRoundRequest {
        cluster_id,
        target: timeline.url.clone(),
        timeline: timeline.id.clone(),
        since_ts: timeline.since.0,
        ts: timeline.opened.0,
        key_id: state.schedules().find(|schedule| schedule.url == timeline.url)?.key_id.clone(),
        orders: Vec::new(),
        full_table_ids: tables.iter().filter(|id| timeline.is_full(**id)).map(|id| id.0).collect(),
        is_demoting: timeline.demotion.is_some(),
        demoted_version: state.demoted_version(),
    };
    Some((request, Coverage::new(tables)))
}

async fn ask(
    shared: &Shared,
    server: ServerId,
    request: &ExportRoundRequest,
    orders: &[Order],
) -> Result<ExportRoundResponse, ApiError> {
    let to_wire = |order: &Order| RoundOrder {
        tablet_id: order.tablet.0,
        epoch: order.epoch.0,
        start: order.range.start().clone(),
        end: order.range.end().cloned().unwrap_or_default(),
    };
    let request = ExportRoundRequest { orders: orders.iter().map(to_wire).collect(), ..request.clone() };
    calls::stream(
        shared,
        server,
        |mut client| async move { client.export_round(request).await },
        |said| Ok(said.done),
    )
    .await
}
