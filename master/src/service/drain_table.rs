//! Lets the transactions of a table end before it is dropped, and its servers learn of the drop.
//!
//! Its commit records go with it. A participant in another table that has not heard of one yet would lose its part.

use super::Shared;
use crate::limits::SETTLE_POLL;
use crate::raft::transport::endpoint;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_kernel::meta::{Table, TableKind};
use ebla_kernel::transaction::limits::{DROP_CALL_MS, DROP_PATIENCE_MS, RECOVERY_EVERY_MS};
use ebla_proto::access::Line;
use ebla_proto::v1::transaction_peer_service_client::TransactionPeerServiceClient;
use ebla_proto::v1::{DrainTableRequest, DrainTableResponse};
use ebla_tls::Transport;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// Waits until no other table needs this one, or for a limited time. Gives the latest clock of a server, in milliseconds.
pub(super) async fn drain_table(shared: &Shared, table: TableId) -> u64 {
    let mut latest_ms = 0;
    let drained = async {
        while has_transactions(shared, table) {
            let answers = ask_servers(shared, table).await;
            latest_ms = answers.iter().map(|answer| Hlc(answer.now_ts).ms()).fold(latest_ms, u64::max);
            // Both sides of a transaction are counted, so the answer of one of them is enough.
            if answers.iter().all(|answer| answer.records == 0) {
                break;
            }
            sleep(Duration::from_millis(RECOVERY_EVERY_MS)).await;
        }
    };
    if timeout(Duration::from_millis(DROP_PATIENCE_MS), drained).await.is_err() {
        warn!(%table, "dropping a table with unfinished transactions: `ebla lost list` will show their other parts");
    }
    latest_ms
}

/// The time of a change that follows writes up to `written_ms`. A clock that is far ahead does not count.
pub(super) fn date_above(shared: &Shared, written_ms: u64) -> u64 {
    let now_ms = shared.now_ms();
    if written_ms > now_ms + CLOCK_OFFSET_MS_MAX { now_ms } else { now_ms.max(written_ms) }
}

/// Waits briefly until no server takes requests for a dropped table. A client may still have its routes.
pub(super) async fn await_dropped(shared: &Shared, table: TableId) {
    let dropped = async {
        while ask_servers(shared, table).await.iter().any(|answer| answer.is_known) {
            sleep(SETTLE_POLL).await;
        }
    };
    _ = timeout(Duration::from_millis(DROP_CALL_MS), dropped).await;
}

/// False if the table has no transactions across tablets, or if its drop will be refused.
fn has_transactions(shared: &Shared, table: TableId) -> bool {
    let state = shared.raft.view().state();
    let drains = |table: &Table| table.spec.kind == TableKind::Durable && !table.definitions.is_protected();
    state.table(table).is_some_and(drains)
}

/// A server that does not answer soon is left out.
async fn ask_servers(shared: &Shared, table: TableId) -> Vec<DrainTableResponse> {
    let ask =
        |address| timeout(Duration::from_millis(DROP_CALL_MS), ask(shared.transport.clone(), address, table));
    let calls: JoinSet<_> = addresses(shared).into_iter().map(ask).collect();
    calls.join_all().await.into_iter().flatten().flatten().collect()
}

fn addresses(shared: &Shared) -> Vec<String> {
    let state = shared.raft.view().state();
    let connected = state.servers().filter(|server| shared.liveness.health(server.id).connected);
    connected.map(|server| server.address.clone()).collect()
}

async fn ask(transport: Transport, address: String, table: TableId) -> Option<DrainTableResponse> {
    let mut server = connect(&transport, &address).await?;
    Some(server.drain_table(DrainTableRequest { table_id: table.0 }).await.ok()?.into_inner())
}

pub(super) async fn connect(
    transport: &Transport,
    address: &str,
) -> Option<TransactionPeerServiceClient<Line>> {
    Some(TransactionPeerServiceClient::new(transport.connect(&endpoint(address).ok()?).await.ok()?))
}
