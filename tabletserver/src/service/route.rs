//! `RouteService` from the cached map: clients find their way also while all masters are down.

use super::rights::{narrow, table_name};
use crate::request::Node;
use crate::tablet::routes::{Routes, TableInfo};
use ebla_kernel::ids::TabletId;
use ebla_kernel::old_map::LateAnswers;
use ebla_proto::access::{Caller, Keys, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::listing::{route_messages, routes_answer};
use ebla_proto::v1;
use ebla_proto::v1::route_service_server::RouteService;
use ebla_proto::v1::{GetRoutesRequest, GetRoutesResponse, WatchRoutesRequest, WatchRoutesResponse};
use ebla_tls::address_of;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Changes that wait for a slow watcher before it is sent the whole map instead.
const CHANGES_WAITING: usize = 16;

/// The way to a watcher.
type Answers = mpsc::Sender<Result<WatchRoutesResponse, Status>>;

/// The watcher is gone.
struct Gone;

/// The service.
pub struct Route {
    node: Arc<Node>,
    late: Mutex<LateAnswers<Option<SocketAddr>>>,
}

impl Route {
    /// The service of a server.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, late: Mutex::default() }
    }

    /// Answers late while this server hears no other one, so that a caller that takes the first answer gets
    /// it elsewhere. When only the masters are silent, no server has a newer map.
    async fn keep_back(&self, caller: Option<SocketAddr>) {
        if !self.node.routes.is_alone() {
            return;
        }
        let wait_ms = {
            let now = self.node.clock.elapsed().holder();
            self.late.lock().unwrap_or_else(PoisonError::into_inner).wait_ms(now, caller)
        };
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
}

#[ebla_service::service]
impl RouteService for Route {
    type WatchRoutesStream = ReceiverStream<Result<WatchRoutesResponse, Status>>;

    async fn get_routes(
        &self,
        request: Request<GetRoutesRequest>,
    ) -> Result<Response<GetRoutesResponse>, Status> {
        let (caller, address, request) = (Caller::of(&request)?, address_of(&request), request.into_inner());
        let name = &request.table;
        if !name.is_empty() {
            caller.check_reaches(name, || self.node.routes.look().is_hashed(name))?;
        }
        if !request.reads_old_ms {
            self.keep_back(address).await;
        }
        if !name.is_empty() {
            self.node.known_table(name)?;
        }
        let routes = self.node.routes.now();
        // A table that serves before a master was reached is known by name.
        if routes.version == 0 && name.is_empty() && request.tablet_id == 0 {
            let hint = "this server has not heard from a master yet: try again, or another server";
            return Err(ApiError::new(Reason::Unavailable, hint).with("no_map", true).into());
        }
        let has_news = request.newer_than == 0 || routes.version > request.newer_than;
        let is_wanted = |info: &TableInfo| has_news && (name.is_empty() || info.table.name == *name);
        let old_ms = self.node.routes.old_ms();
        let mut map =
            v1::RouteMap { old_ms, ..routes.part_to_wire(is_wanted, |name| caller.known_keys(name)) };
        narrow(&self.node, &caller, &mut map);
        if request.tablet_id > 0 {
            map.tablets.retain(|tablet| tablet.id == request.tablet_id);
        }
        let tablet = map.tablets.first().filter(|_| request.tablet_id > 0);
        let copy = tablet.and_then(|tablet| copy_here(&self.node, &caller, tablet));
        let whole_table = caller.knows_whole(name);
        Ok(Response::new(GetRoutesResponse { copy, whole_table, ..routes_answer(&request, map) }))
    }

    async fn watch_routes(
        &self,
        request: Request<WatchRoutesRequest>,
    ) -> Result<Response<Self::WatchRoutesStream>, Status> {
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        request
            .tables
            .iter()
            .try_for_each(|name| caller.check_reaches(name, || self.node.routes.look().is_hashed(name)))?;
        let (to, out) = mpsc::channel(CHANGES_WAITING);
        let watcher = Watcher { node: Arc::clone(&self.node), caller, request, to };
        self.node.spawn(watcher.push_changes());
        Ok(Response::new(ReceiverStream::new(out)))
    }
}

/// The copy of a tablet on this server; none if there is none, or if it has keys that the caller has no right
/// to.
fn copy_here(node: &Node, caller: &Caller, tablet: &v1::Tablet) -> Option<v1::CopyHere> {
    let directory = node.directory.load();
    let copy = directory.tablet(TabletId(tablet.id))?;
    if !caller.may_count(Object::Table(table_name(&node.routes.now(), copy.table), Keys::Range(&copy.range)))
    {
        return None;
    }
    let replica = tablet.replicas.iter().find(|replica| replica.replica_id == copy.replica.0)?;
    let (rows_estimate, bytes) = copy.size.get();
    let standing = copy.journal().map(|journal| journal.standing()).unwrap_or_default();
    Some(v1::CopyHere {
        server_id: replica.server_id,
        rows_estimate,
        bytes,
        unfolded_writes: standing.unfolded,
        unfolded_since_ms: standing.since_ms,
    })
}

struct Watcher {
    node: Arc<Node>,
    caller: Caller,
    request: WatchRoutesRequest,
    to: Answers,
}

impl Watcher {
    /// Sends the map, then every change that concerns the wanted tables.
    async fn push_changes(self) {
        let names = &self.request.tables;
        let wanted = |info: &TableInfo| names.is_empty() || names.contains(&info.table.name);
        let (routes, mut changes) = self.node.routes.watch();
        if self.send(whole(&routes, wanted)).await.is_err() {
            return;
        }
        loop {
            let change = tokio::select! {
                change = changes.recv() => change,
                () = self.to.closed() => return,
            };
            let message = match change {
                Ok(change) if names.is_empty() && !change.full => WatchRoutesResponse::clone(&change),
                Ok(change) if !change.full => narrowed(&change, &self.node.routes.now(), wanted),
                // Too far behind, or the map was replaced: everything again.
                Ok(_) | Err(RecvError::Lagged(_)) => whole(&self.node.routes.now(), wanted),
                Err(RecvError::Closed) => return,
            };
            if self.send(message).await.is_err() {
                return;
            }
        }
    }

    /// Sends what the caller may know of a change, in as many messages as it wants.
    async fn send(&self, mut change: WatchRoutesResponse) -> Result<(), Gone> {
        if let Some(map) = &mut change.routes {
            narrow(&self.node, &self.caller, map);
        }
        for message in route_messages(&self.request, change) {
            self.to.send(Ok(message)).await.map_err(|_| Gone)?;
        }
        Ok(())
    }
}

fn whole(routes: &Routes, wanted: impl Fn(&TableInfo) -> bool) -> WatchRoutesResponse {
    WatchRoutesResponse { full: true, routes: Some(routes.to_wire(wanted)), ..Default::default() }
}

/// A change with the wanted tables only.
fn narrowed(
    change: &WatchRoutesResponse,
    routes: &Routes,
    wanted: impl Fn(&TableInfo) -> bool,
) -> WatchRoutesResponse {
    let ids: Vec<u32> = routes.tables().filter(|info| wanted(info)).map(|info| info.id.0).collect();
    let mut change = change.clone();
    if let Some(map) = &mut change.routes {
        map.tables.retain(|table: &v1::Table| ids.contains(&table.id));
        map.tablets.retain(|tablet: &v1::Tablet| ids.contains(&tablet.table_id));
    }
    change
}
