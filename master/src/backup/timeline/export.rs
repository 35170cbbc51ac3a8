//! Asks the leaders for the open round until their answers cover every key (y3).

use super::super::servers::cluster_id;
use super::{Wait, calls, new_id, of_source, pause_after, propose, stalls};
use crate::service::Shared;
use ebla_kernel::backup::round::{Coverage, Order, Orders, Roster};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ServerId, TableId};
use ebla_kernel::meta::{RoundFile, SourceStep};
use ebla_proto::v1::{ExportRoundRequest, ExportRoundResponse, RoundOrder};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// What the servers have stored.
pub(super) struct Exported {
    pub ts: Hlc,
    pub files: Vec<RoundFile>,
    /// See [`SourceStep::Commit`].
    pub is_quiet: bool,
}

/// The first orders of the last round.
pub(super) struct SentRoster {
    roster: Roster,
    name: String,
    /// These servers keep their orders under the name.
    keepers: BTreeSet<ServerId>,
}

/// A round on its way.
struct Export<'a> {
    shared: &'a Shared,
    /// Without orders.
    request: ExportRoundRequest,
    coverage: Coverage,
    exported: Exported,
    /// Why an order of the last calls has failed.
    cause: Option<String>,
}

/// Exports the open round.
pub(super) async fn export(
    shared: &Shared,
    last: &mut Option<SentRoster>,
    key_id: &str,
) -> Result<Exported, Wait> {
    let (request, sent) = plan(shared, last).ok_or(Wait::Stale)?;
    let request = ExportRoundRequest { key_id: key_id.to_owned(), ..request };
    let ts = Hlc(request.ts);
    let exported = Exported { ts, files: Vec::new(), is_quiet: request.is_demoting };
    let mut export = Export { shared, request, coverage: sent.roster.rest.clone(), exported, cause: None };
    sent.keepers = export.ask_all(&sent.roster.orders, &sent.name, &sent.keepers).await?;
    let began = Instant::now();
    while let Some(table) = export.coverage.missing() {
        stalls::leave_out(shared, export.coverage.missing_tables(), began.elapsed()).await?;
        let name = shared.raft.view().state().name_of_table(table).to_owned();
        let leaderless = || format!("a tablet of table {name} has no leader: see `ebla status`");
        shared.backups.timelines.note(export.cause.take().unwrap_or_else(leaderless));
        tokio::time::sleep(pause_after(began)).await;
        let orders = {
            let state = shared.raft.view().state();
            state
                .archive()
                .timeline
                .as_ref()
                .filter(|it| it.is_open && it.opened == ts)
                .ok_or(Wait::Stale)?;
            export.coverage.plan(&state)
        };
        export.ask_all(&orders, "", &BTreeSet::new()).await?;
    }
    Ok(export.exported)
}

/// The request without its key and its orders, and the first orders.
fn plan<'a>(
    shared: &Shared,
    last: &'a mut Option<SentRoster>,
) -> Option<(ExportRoundRequest, &'a mut SentRoster)> {
    let (cluster_id, name) = (cluster_id(shared), new_id(shared));
    let state = shared.raft.view().state();
    let (timeline, tables) =
        (state.archive().timeline.as_ref().filter(|it| it.is_open)?, state.round_tables());
    let request = ExportRoundRequest {
        cluster_id,
        target: timeline.url.clone(),
        timeline: timeline.id.clone(),
        since_ts: timeline.since.0,
        ts: timeline.opened.0,
        full_table_ids: tables.iter().filter(|id| timeline.is_full(**id)).map(|id| id.0).collect(),
        is_demoting: timeline.demotion.is_some(),
        demoted_version: state.demoted_version(),
        ..Default::default()
    };
    last.take_if(|sent| !sent.roster.is_current(&state, &tables));
    let fresh = || SentRoster { roster: Roster::new(&state, tables), name, keepers: BTreeSet::new() };
    Some((request, last.get_or_insert_with(fresh)))
}

impl Export<'_> {
    /// Calls each server once, and gives those that have answered. The `keepers` only get the name of the `roster`.
    async fn ask_all(
        &mut self,
        orders: &BTreeMap<ServerId, Orders>,
        roster: &str,
        keepers: &BTreeSet<ServerId>,
    ) -> Result<BTreeSet<ServerId>, Wait> {
        let shared = self.shared;
        let answers = join_all(orders.iter().map(|(server, orders)| {
            let orders =
                if keepers.contains(server) { Vec::new() } else { orders.list.iter().map(to_wire).collect() };
            let request = ExportRoundRequest { orders, roster: roster.to_owned(), ..self.request.clone() };
            let begin = |mut client: calls::Client| async move { client.export_round(request).await };
            calls::stream(shared, *server, begin, |said| Ok(said.done))
        }));
        let timelines = &shared.backups.timelines;
        timelines.known().is_exporting = true;
        let answers = timelines.during("the tablet servers export a large round", answers).await;
        timelines.known().is_exporting = false;
        if answers.iter().all(Result::is_ok)
            && answers.iter().flatten().any(|answer| !answer.files.is_empty())
        {
            timelines.known().succeeded = Some(Instant::now());
        }
        let (mut answered, mut collected) = (BTreeSet::new(), BTreeSet::new());
        for ((server, orders), answer) in orders.iter().zip(answers) {
            answered.extend(answer.is_ok().then_some(*server));
            let answer = answer.unwrap_or_else(|error| ExportRoundResponse {
                failed: (0..orders.list.len() as u32).collect(),
                error: error.message,
                is_quiet: true,
                ..Default::default()
            });
            let failed = answer.failed.iter().map(|place| *place as usize).collect();
            self.coverage.answered(&shared.raft.view().state(), orders, &failed);
            self.exported.files.extend(answer.files.into_iter().map(RoundFile::from));
            self.exported.is_quiet &= answer.is_quiet;
            collected.extend(answer.collected_table_ids.into_iter().map(TableId));
            self.cause = self.cause.take().or(Some(answer.error).filter(|error| !error.is_empty()));
        }
        if collected.is_empty() {
            return Ok(answered);
        }
        propose(shared, of_source(shared, SourceStep::Lose { tables: collected.into_iter().collect() }))
            .await?;
        Err(Wait::Stale)
    }
}

fn to_wire(order: &Order) -> RoundOrder {
    RoundOrder {
        tablet_id: order.tablet.0,
        epoch: order.epoch.0,
        start: order.range.start().clone(),
        end: order.range.end().cloned().unwrap_or_default(),
    }
}
