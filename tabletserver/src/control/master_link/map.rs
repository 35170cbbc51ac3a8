//! The cached map of the cluster, kept fresh by any master that hears of changes.
//!
//! It comes from another master than the session's where there is one: the two machines do not fall
//! silent together. While no master tells, other tablet servers are asked from time to time: perhaps it
//! is only this one that the masters cannot reach.

use super::masters::{Masters, connect};
use crate::limits;
use crate::request::Node;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::OLD_MAP_AFTER_MS;
use ebla_proto::access::Line;
use ebla_proto::definition::definitions;
use ebla_proto::v1;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use futures::future::{BoxFuture, Fuse, FutureExt as _};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::timeout;
use tonic::{Status, Streaming};
use tracing::debug;

/// Keeps the map fresh for as long as the server runs.
pub async fn keep_map(masters: Arc<Masters>, node: Arc<Node>) {
    // One task, because only one may change the map.
    let replaced = Notify::new();
    tokio::join!(follow_masters(&masters, &node, &replaced), ask_while_old(&masters, &node, &replaced));
}

/// A watch sends each change once, and another server's map can lack a change that its version covers. So the watch
/// starts again when such a map has `replaced` this one.
async fn follow_masters(masters: &Masters, node: &Node, replaced: &Notify) {
    let mut tried = 0;
    loop {
        // What masters say whose metadata is older than what was seen here does not count.
        masters.until_trusted(true).await;
        let address = masters.beside_session(tried);
        let following = async { follow(open(node, address.clone()).await?, masters, node).await };
        let ended = tokio::select! {
            ended = following => ended,
            () = replaced.notified() => Err(Status::unavailable("another server had a newer map")),
            () = masters.until_trusted(false) => Err(Status::unavailable("the masters' metadata is older")),
        };
        let Err(status) = ended;
        debug!(%address, %status, "the watch of the map ended");
        tried += 1;
        node.routes.lose_contact();
        tokio::time::sleep(limits::MASTER_RETRY_PAUSE).await;
    }
}

async fn ask_while_old(masters: &Masters, node: &Node, replaced: &Notify) {
    for round in 0..=usize::MAX {
        tokio::time::sleep(limits::MAP_ASKED_EVERY).await;
        if node.routes.old_ms() >= OLD_MAP_AFTER_MS && !masters.are_behind() {
            ask_others(masters, node, round, replaced).await;
        }
    }
}

/// A watch of the map at one master.
struct Watching {
    address: String,
    changes: Streaming<v1::WatchRoutesResponse>,
}

/// Opens a watch. A machine that is frozen takes connections and says nothing.
async fn open(node: &Node, address: String) -> Result<Watching, Status> {
    let opening = async {
        let mut routes = routes_of(connect(&node.transport, &address).await?);
        // What a part of a long map lacks is not gone.
        let request = v1::WatchRoutesRequest { whole: true, ..v1::WatchRoutesRequest::default() };
        routes.watch_routes(ebla_tls::from_server(request)).await
    };
    let opened = timeout(limits::MAP_WATCH_TIMEOUT, opening).await;
    let opened = opened.map_err(|_| Status::deadline_exceeded("the master does not answer"))?;
    Ok(Watching { address, changes: opened?.into_inner() })
}

/// Opens a watch at a master that the session is not with; none when no other one answers.
async fn open_beside(masters: &Masters, node: &Node) -> Option<Watching> {
    for address in masters.others() {
        if let Ok(watching) = open(node, address).await {
            return Some(watching);
        }
    }
    None
}

/// Takes every change until the watch breaks. When the session comes to the same master, another one
/// is watched as soon as it answers; until then this one continues to tell.
async fn follow(mut watching: Watching, masters: &Masters, node: &Node) -> Result<Infallible, Status> {
    let mut session = masters.watch_session();
    session.mark_changed();
    let mut elsewhere: Fuse<BoxFuture<'_, Option<Watching>>> = Fuse::terminated();
    loop {
        tokio::select! {
            change = watching.changes.message() => {
                take(masters, node, change?.ok_or_else(|| Status::unavailable("it was closed"))?)?;
            }
            // The sender lives in `masters`.
            _ = session.changed() => {
                if session.borrow_and_update().as_ref() == Some(&watching.address) {
                    elsewhere = open_beside(masters, node).boxed().fuse();
                }
            }
            other = &mut elsewhere => {
                if let Some(other) = other {
                    watching = other;
                }
            }
        }
    }
}

fn take(masters: &Masters, node: &Node, change: v1::WatchRoutesResponse) -> Result<(), Status> {
    if !change.routes.as_ref().is_none_or(|map| is_own(node, map)) {
        return Err(Status::failed_precondition("this master belongs to another cluster"));
    }
    let is_led = is_led(&change);
    let named = change.routes.as_ref().map(|routes| routes.masters.clone()).unwrap_or_default();
    // No read of the present may lie below the date of a name.
    let tables = change.routes.iter().flat_map(|routes| &routes.tables);
    tables.for_each(|table| _ = node.clock.observe(definitions(table).named_at()));
    change.routes.iter().for_each(|map| node.clock.pass(Hlc(map.defined_ts)));
    if !node.routes.take(change) {
        return Err(Status::unavailable("this master has older metadata"));
    }
    masters.learn(&named);
    match is_led {
        Some(true) => node.routes.keep_contact(),
        Some(false) => node.routes.lose_contact(),
        None => {}
    }
    Ok(())
}

/// Whether a map is of the cluster of this server. It may know an address at which another one is by now.
fn is_own(node: &Node, map: &v1::RouteMap) -> bool {
    let registered = node.peers.identity().map(|own| own.cluster_id.clone());
    let own = registered.unwrap_or_else(|| node.routes.now().cluster_id.clone());
    map.cluster_id.is_empty() || map.cluster_id == own
}

/// Whether a master leads, by a message from one of them; none when it names no masters, as those that
/// only continue with a long map.
fn is_led(change: &v1::WatchRoutesResponse) -> Option<bool> {
    let masters = &change.routes.as_ref()?.masters;
    (!masters.is_empty()).then(|| masters.iter().any(|master| master.leader))
}

fn routes_of(line: Line) -> RouteServiceClient<Line> {
    RouteServiceClient::new(line).max_decoding_message_size(limits::MASTER_MESSAGE_BYTES_MAX)
}

/// Asks some other tablet servers for a newer map, others in each round.
async fn ask_others(masters: &Masters, node: &Node, round: usize, replaced: &Notify) {
    let own = node.peers.identity().map_or(0, |own| own.run.server.0);
    let known = node.routes.now();
    let others: Vec<&v1::Server> = known.servers().filter(|server| server.id != own).collect();
    let some = others.iter().cycle().skip(round % others.len().max(1));
    let mut is_alone = !others.is_empty();
    for server in some.take(others.len().min(limits::MAP_ASKED_SERVERS)) {
        let Ok(Ok(map)) =
            timeout(limits::MAP_ANSWER_TIMEOUT, ask(node, &server.address, known.version)).await
        else {
            continue;
        };
        is_alone = false;
        let (version, old_ms) = (map.version, map.old_ms);
        if version > known.version {
            let named = map.masters.clone();
            node.clock.pass(Hlc(map.defined_ts));
            let whole = v1::WatchRoutesResponse { full: true, routes: Some(map), ..Default::default() };
            if node.routes.take(whole) {
                masters.learn(&named);
                replaced.notify_waiters();
            }
        }
        if version >= known.version {
            node.routes.heard_from_other(old_ms);
        }
        if old_ms < OLD_MAP_AFTER_MS {
            break;
        }
    }
    node.routes.note_alone(is_alone);
}

async fn ask(node: &Node, address: &str, newer_than: u64) -> Result<v1::RouteMap, Status> {
    let request = v1::GetRoutesRequest { reads_old_ms: true, newer_than, ..Default::default() };
    let answer = routes_of(connect(&node.transport, address).await?)
        .get_routes(ebla_tls::from_server(request))
        .await?;
    let own = answer.into_inner().routes.filter(|map| is_own(node, map));
    own.ok_or_else(|| Status::unavailable("the answer has no map of this cluster"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::tablet::peers::Identity;
    use ebla_kernel::ids::{DiskGeneration, Incarnation, ServerId, ServerRun};

    #[tokio::test]
    async fn what_masters_of_another_cluster_say_does_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let masters = Masters::new(vec!["here:1".to_owned()], dir.path());
        let run = ServerRun { server: ServerId(1), incarnation: Incarnation(1) };
        node.peers.set_identity(Identity { cluster_id: "own".into(), run, generation: DiskGeneration(1) });
        let map = |cluster: &str| {
            let master = v1::Master { address: "there:1".to_owned(), leader: true, ..v1::Master::default() };
            let (cluster_id, masters) = (cluster.to_owned(), vec![master]);
            let routes = Some(v1::RouteMap { version: 7, cluster_id, masters, ..v1::RouteMap::default() });
            v1::WatchRoutesResponse { full: true, routes, ..v1::WatchRoutesResponse::default() }
        };
        assert!(take(&masters, &node, map("other")).is_err());
        assert_eq!((node.routes.now().version, masters.known()), (0, vec!["here:1".to_owned()]));
        assert!(take(&masters, &node, map("own")).is_ok());
        assert_eq!(node.routes.now().version, 7);
    }
}
