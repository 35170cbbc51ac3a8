//! Routes: any master answers from its applied state and pushes every change of it.
//!
//! A master without a leader may be cut off from the majority, which continues without it. Its map says
//! how old it is. It pushes no changes, so that clients turn to another master.

use super::answers::no_table;
use super::marks::is_awaited;
use super::{Answers, Shared, stopped};
use crate::clock;
use crate::limits::ROUTE_QUEUE_MAX;
use crate::raft::view::Role;
use ebla_kernel::ids::TableId;
use ebla_kernel::limits::OLD_MAP_AFTER_MS;
use ebla_kernel::meta::{Changes, Server, State, Table, Tablet};
use ebla_kernel::old_map::LateAnswers;
use ebla_proto::access::Caller;
use ebla_proto::clock::whole_ms;
use ebla_proto::definition::marked;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::listing::{route_messages, routes_answer};
use ebla_proto::meta::{server_to_wire, table_to_wire, tablet_to_wire};
use ebla_proto::v1::route_service_server::RouteService;
use ebla_proto::v1::{
    self, GetRoutesRequest, GetRoutesResponse, RouteMap, WatchRoutesRequest, WatchRoutesResponse,
};
use ebla_tls::address_of;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::broadcast::{self, error::RecvError, error::TryRecvError};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// No leader for so long means that this master is cut off: an election takes less.
const CUT_OFF_AFTER: Duration = Duration::from_millis(OLD_MAP_AFTER_MS);

/// The service.
pub(crate) struct Route {
    shared: Shared,
    start: Instant,
    late: Mutex<LateAnswers<Option<SocketAddr>>>,
}

impl Route {
    pub fn new(shared: Shared) -> Self {
        Self { shared, start: Instant::now(), late: Mutex::default() }
    }

    /// Lets a caller that takes the first answer ask elsewhere first while this map is old.
    async fn keep_back(&self, caller: Option<SocketAddr>) {
        if self.shared.leaderless_for() < CUT_OFF_AFTER {
            return;
        }
        let wait_ms = {
            let mut late = self.late.lock().unwrap_or_else(PoisonError::into_inner);
            late.wait_ms(clock::tick_since(self.start), caller)
        };
        // A leader that is there again ends the wait.
        let mut role = self.shared.raft.view().watch_role();
        let led = role.wait_for(|role| role.leader.is_some());
        let _ = tokio::time::timeout(Duration::from_millis(wait_ms), led).await;
    }
}

/// The tables that a client asks for; empty for all.
type Names = BTreeSet<String>;

#[ebla_service::service]
impl RouteService for Route {
    async fn get_routes(
        &self,
        request: Request<GetRoutesRequest>,
    ) -> Result<Response<GetRoutesResponse>, Status> {
        let (caller, address, request) = (Caller::of(&request)?, address_of(&request), request.into_inner());
        let name = &request.table;
        if !name.is_empty() {
            caller.check_reaches(name, || is_hashed(&self.shared, name))?;
        }
        if !request.reads_old_ms {
            self.keep_back(address).await;
        }
        let mut names = Names::new();
        if !name.is_empty() {
            // This master may be a little behind: a table it does not know is looked up for sure.
            if self.shared.raft.view().state().table_named(name).is_none() && self.shared.role().leading {
                self.shared.confirm_leading().await?;
            }
            let (is_led, state) = (self.shared.role().leader.is_some(), self.shared.raft.view().state());
            match state.table_named(name) {
                Some(_) => {}
                None if !is_led => return Err(cannot_say(name).into()),
                None if is_awaited(&state, name) => return Err(marked(name).into()),
                None => return Err(no_table(name).into()),
            }
            names.insert(name.clone());
        }
        let has_news =
            request.newer_than == 0 || self.shared.raft.view().state().version() > request.newer_than;
        let mut map = if has_news {
            whole_map(&self.shared, &names)
        } else {
            // A worker asks the servers for the masters when all that it knows are replaced.
            let state = self.shared.raft.view().state();
            let servers = state.servers().map(|server| one_server(&self.shared, server)).collect();
            RouteMap { servers, ..empty_map(&self.shared, &state) }
        };
        narrow(&self.shared, &caller, &mut map);
        let whole_table = caller.knows_whole(name);
        Ok(Response::new(GetRoutesResponse { whole_table, ..routes_answer(&request, map) }))
    }

    type WatchRoutesStream = Answers<WatchRoutesResponse>;

    async fn watch_routes(
        &self,
        request: Request<WatchRoutesRequest>,
    ) -> Result<Response<Self::WatchRoutesStream>, Status> {
        if self.shared.leaderless_for() >= CUT_OFF_AFTER {
            return Err(cut_off().into());
        }
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        request
            .tables
            .iter()
            .try_for_each(|name| caller.check_reaches(name, || is_hashed(&self.shared, name)))?;
        let names = request.tables.iter().cloned().collect();
        let (answers, stream) = mpsc::channel(ROUTE_QUEUE_MAX);
        let watcher = Watcher { shared: self.shared.clone(), caller, request, names, answers };
        tokio::spawn(watcher.run());
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

/// The answer about a table that this master does not know, although another one may.
fn cannot_say(name: &str) -> ApiError {
    let hint = format!(
        "the masters have no leader, and this one does not know a table {name}: try again, or ask \
            another"
    );
    ApiError::new(Reason::Unavailable, hint)
}

fn cut_off() -> ApiError {
    let hint = "this master cannot reach a majority of the masters and gets no changes: ask another";
    ApiError::new(Reason::Unavailable, hint)
}

/// Resolves when this master has been without a leader for so long that others may lead without it.
async fn until_cut_off(mut role: watch::Receiver<Role>) {
    loop {
        let leaderless_since = role.borrow_and_update().leaderless_since;
        let changed = role.changed();
        let ended = match leaderless_since {
            None => changed.await,
            Some(since) => match tokio::time::timeout_at((since + CUT_OFF_AFTER).into(), changed).await {
                Ok(changed) => changed,
                Err(_) => return,
            },
        };
        // A master that stops ends its own streams.
        if ended.is_err() {
            return std::future::pending().await;
        }
    }
}

struct Watcher {
    shared: Shared,
    caller: Caller,
    request: WatchRoutesRequest,
    names: Names,
    answers: mpsc::Sender<Result<WatchRoutesResponse, Status>>,
}

impl Watcher {
    async fn run(self) {
        let mut stop = std::pin::pin!(stopped(self.shared.stopping.clone()));
        let mut changes = match self.names.first().filter(|_| self.names.len() == 1) {
            Some(name) => self.shared.raft.view().watch_table(name),
            None => self.shared.raft.view().watch_changes(),
        };
        let mut role = self.shared.raft.view().watch_role();
        let mut cut_off_now = std::pin::pin!(until_cut_off(self.shared.raft.view().watch_role()));
        let (mut next, mut last) = (self.full(), None);
        loop {
            if let Some(map) = &mut next.routes {
                narrow(&self.shared, &self.caller, map);
            }
            let news = self.is_news(&next, &mut last).then(|| route_messages(&self.request, next));
            for message in news.into_iter().flatten() {
                if self.answers.send(Ok(message)).await.is_err() {
                    return;
                }
            }
            next = tokio::select! {
                () = &mut stop => return,
                () = &mut cut_off_now => {
                    // A watcher that is gone needs no reason.
                    let _ = self.answers.send(Err(cut_off().into())).await;
                    return;
                }
                () = self.answers.closed() => return,
                changed = changes.recv() => match changed {
                    Ok(first) => self.delta(first, &mut changes),
                    Err(RecvError::Lagged(_)) => self.full(),
                    Err(RecvError::Closed) => return,
                },
                changed = role.changed() => match changed {
                    Ok(()) => self.masters(),
                    Err(_) => return,
                },
            };
        }
    }

    /// A client has a watch for each of its tables, and needs no message for each change of all others. `last` is the
    /// previous message without its version, if that had no tables, tablets or servers.
    fn is_news(&self, message: &WatchRoutesResponse, last: &mut Option<RouteMap>) -> bool {
        let only_adds =
            !message.full && message.removed_table_ids.is_empty() && message.removed_tablet_ids.is_empty();
        let is_empty =
            |map: &&RouteMap| map.tables.is_empty() && map.tablets.is_empty() && map.servers.is_empty();
        let empty = message.routes.as_ref().filter(is_empty).filter(|_| only_adds && !self.names.is_empty());
        let previous =
            std::mem::replace(last, empty.map(|map| RouteMap { version: 0, defined_ts: 0, ..map.clone() }));
        last.is_none() || previous != *last
    }

    fn full(&self) -> WatchRoutesResponse {
        let routes = Some(whole_map(&self.shared, &self.names));
        WatchRoutesResponse { full: true, routes, ..Default::default() }
    }

    /// Another master leads.
    fn masters(&self) -> WatchRoutesResponse {
        let routes = empty_map(&self.shared, &self.shared.raft.view().state());
        WatchRoutesResponse { routes: Some(routes), ..Default::default() }
    }

    /// Everything that changed by now, in one message.
    fn delta(
        &self,
        first: Arc<Changes>,
        changes: &mut broadcast::Receiver<Arc<Changes>>,
    ) -> WatchRoutesResponse {
        let mut all = Changes::clone(&first);
        loop {
            match changes.try_recv() {
                Ok(more) => all.merge(&more),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
                Err(TryRecvError::Lagged(_)) => all.all = true,
            }
        }
        if all.all { self.full() } else { self.some(&all) }
    }

    fn some(&self, changes: &Changes) -> WatchRoutesResponse {
        let state = self.shared.raft.view().state();
        let mut routes = empty_map(&self.shared, &state);
        let tables = changes.tables.iter().filter_map(|id| state.table(*id));
        routes.tables = tables.filter(|table| self.wants(table)).map(table_to_wire).collect();
        let tablets = changes.tablets.iter().filter_map(|id| state.tablet(*id));
        let wanted =
            tablets.filter(|tablet| state.table(tablet.table).is_some_and(|table| self.wants(table)));
        routes.tablets = wanted.map(|tablet| tablet_to_wire(&state, tablet)).collect();
        // A new run of a server ends its leaderships.
        for server in &changes.servers {
            let led = state.tablets_on(*server).filter(|tablet| !changes.tablets.contains(&tablet.id));
            let led = led.filter(|tablet| state.table(tablet.table).is_some_and(|table| self.wants(table)));
            routes.tablets.extend(led.map(|tablet| tablet_to_wire(&state, tablet)));
        }
        let servers = changes.servers.iter().filter_map(|id| state.server(*id));
        routes.servers = servers.map(|server| one_server(&self.shared, server)).collect();
        // For a watch of names, a retired table is gone.
        let retired = changes.retired_tables.iter().filter(|_| !self.names.is_empty());
        WatchRoutesResponse {
            full: false,
            routes: Some(routes),
            removed_table_ids: changes
                .removed_tables
                .iter()
                .chain(retired)
                .map(|id: &TableId| id.0)
                .collect(),
            removed_tablet_ids: changes.removed_tablets.keys().map(|id| id.0).collect(),
        }
    }

    fn wants(&self, table: &Table) -> bool {
        self.names.is_empty() || self.names.contains(&table.name)
    }
}

fn empty_map(shared: &Shared, state: &State) -> RouteMap {
    let holds = state.backup_holds(shared.now_ms());
    let to_wire = |hold: &ebla_kernel::meta::BackupHold| v1::BackupHold {
        ts: hold.ts.0,
        table_ids: hold.tables.iter().flatten().map(|table| table.0).collect(),
        all_tables: hold.tables.is_none(),
        read_ts: hold.read_ts.map_or(0, |ts| ts.0),
    };
    RouteMap {
        version: state.version(),
        cluster_id: state.cluster_id().map(|id| id.to_string()).unwrap_or_default(),
        masters: shared.masters(),
        safe_ts: holds.iter().map(|hold| hold.ts.0).min().unwrap_or(0),
        backup_holds: holds.iter().map(to_wire).collect(),
        defined_ts: state.defined_at().0,
        cluster_version: state.cluster_version().0,
        old_ms: shared.role().leaderless_since.map_or(0, |since| whole_ms(since.elapsed()).max(1)),
        ..RouteMap::default()
    }
}

fn whole_map(shared: &Shared, names: &Names) -> RouteMap {
    let state = shared.raft.view().state();
    let mut map = empty_map(shared, &state);
    let mut wanted: Vec<&Table> = names.iter().filter_map(|name| state.table_named(name)).collect();
    wanted.extend(names.is_empty().then(|| state.tables()).into_iter().flatten());
    map.tables = wanted.iter().map(|table| table_to_wire(table)).collect();
    let tablets = wanted.iter().flat_map(|table| state.tablets_of(table.id));
    map.tablets = tablets.map(|tablet: &Tablet| tablet_to_wire(&state, tablet)).collect();
    map.servers = state.servers().map(|server| one_server(shared, server)).collect();
    map
}

fn is_hashed(shared: &Shared, name: &str) -> bool {
    shared.raft.view().state().table_named(name).is_some_and(|table| table.definitions.is_hashed())
}

/// Leaves in a map what the caller may know.
fn narrow(shared: &Shared, caller: &Caller, map: &mut RouteMap) {
    if !caller.is_limited() {
        return;
    }
    let state = shared.raft.view().state();
    caller.narrow(map, |id| {
        state.table(TableId(id)).map(|table| (table.name.clone(), table.definitions.is_hashed()))
    });
}

/// Only the leading master knows which servers are alive.
fn one_server(shared: &Shared, server: &Server) -> v1::Server {
    let state = match shared.role().leading {
        true => shared.liveness.health(server.id).state,
        false => v1::ServerState::Unspecified,
    };
    server_to_wire(server, state)
}
