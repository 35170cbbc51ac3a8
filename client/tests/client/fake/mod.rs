//! A cluster of the smallest kind, in this process: one sorted map behind several gRPC
//! servers that obey the routes, know tokens, and fail on request.

mod admin;
mod lost;

use bytes::Bytes;
use ebla_proto::address::FreePort;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::admin_service_server::AdminServiceServer;
use ebla_proto::v1::kv_service_server::{KvService, KvServiceServer};
use ebla_proto::v1::lost_service_server::LostServiceServer;
use ebla_proto::v1::route_service_server::{RouteService, RouteServiceServer};
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream, WatchStream};
use tonic::{Request, Response, Status, Streaming, async_trait};

/// Rows of one page of a scan.
const PAGE_ROWS: usize = 3;

/// What goes wrong next, and how often.
#[derive(Default, Clone, Debug)]
pub struct Faults {
    /// Refuse calls for overload.
    pub overloads: u32,
    /// Refuse calls for a limit of the token, each for 100 ms.
    pub limited: u32,
    /// Refuse calls because their tokens are too old.
    pub old_tokens: u32,
    /// Run a write, then end the stream instead of answering.
    pub lost_answers: u32,
    /// End a scan with an error after one page.
    pub broken_scans: u32,
    /// Do not answer writes at all.
    pub mute: bool,
    /// Copies that do not lead are too old for any read.
    pub behind: bool,
    /// The server of this id answers no call on its stream.
    pub vanished: Option<u64>,
    /// Until then, the clock of server 1 is behind the last write.
    pub lags_until: Option<Instant>,
    /// Server 2 tells this time, and the others tell it only from that instant on.
    pub ahead: Option<(u64, Instant)>,
    /// No server answers as a master.
    pub no_masters: bool,
    /// Servers take no frames of a client whose token was revoked.
    pub revoked: bool,
}

#[derive(Default)]
pub struct State {
    rows: BTreeMap<Bytes, Vec<(u64, Option<Bytes>)>>,
    counters: BTreeMap<Bytes, i64>,
    clock: u64,
    tokens: HashMap<(Bytes, u64), v1::WriteResponse>,
    pub faults: Faults,
    /// Writes that were run, retries of the same token not counted.
    pub runs: u32,
    /// Write calls that arrived.
    pub arrivals: u32,
    /// Timestamps that scans asked for.
    pub scanned_at: Vec<u64>,
    /// Scans that arrived as calls in frames, and as streams.
    pub scans: (u32, u32),
    /// Reads that copies answered which do not lead.
    pub copy_reads: u32,
    /// Calls in frames that have arrived, by the id of the server.
    pub calls: HashMap<u64, u32>,
    /// Streams of frames that are open.
    pub pipes: u32,
    /// How often a client wanted a line. There is none here.
    pub lines_wanted: u32,
}

/// A cluster with one table, `t`.
pub struct Fake {
    pub state: Arc<Mutex<State>>,
    pub routes: watch::Sender<v1::RouteMap>,
    /// Maps of servers that hear of no changes, by id.
    cut_off: Arc<Mutex<HashMap<u64, v1::RouteMap>>>,
    pub addresses: Vec<String>,
    /// One per server, so that a server and all its connections can end at once.
    runtimes: Vec<Option<Runtime>>,
}

impl Drop for Fake {
    fn drop(&mut self) {
        (1..=self.runtimes.len()).for_each(|server_id| self.kill(server_id));
    }
}

impl Fake {
    /// Starts `servers` servers and a table cut at `cuts`, its tablets led in turn.
    pub fn start(servers: u64, cuts: &[&'static str]) -> Self {
        let mut listeners = Vec::new();
        for _ in 0..servers {
            listeners.push(TcpListener::bind(FreePort::find().unwrap().keep()).unwrap());
        }
        let addresses: Vec<_> =
            listeners.iter().map(|listener| listener.local_addr().unwrap().to_string()).collect();
        let state = Arc::new(Mutex::new(State { clock: 100, ..State::default() }));
        let routes = watch::Sender::new(route_map(&addresses, cuts));
        let cut_off = Arc::<Mutex<HashMap<u64, v1::RouteMap>>>::default();
        let runtimes = (1..).zip(listeners).map(|(id, listener)| {
            let server =
                Server { id, state: state.clone(), routes: routes.clone(), cut_off: cut_off.clone() };
            let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
            runtime.spawn(serve(server, listener));
            Some(runtime)
        });
        let runtimes = runtimes.collect();
        Self { state, routes, cut_off, addresses, runtimes }
    }

    /// Lets another server lead a tablet, as a failover does.
    pub fn lead(&self, tablet: usize, server_id: u64) {
        self.routes.send_modify(|map| {
            map.version += 1;
            map.tablets[tablet].leader_server_id = server_id;
            map.tablets[tablet].epoch += 1;
        });
    }

    /// A server hears of no change from now on; it says so unless `old_ms` is 0, as older releases do.
    pub fn cut_off(&self, server_id: u64, old_ms: u64) {
        let map = v1::RouteMap { old_ms, ..self.routes.borrow().clone() };
        self.cut_off.lock().unwrap().insert(server_id, map);
    }

    pub fn faults(&self, faults: Faults) {
        self.state.lock().unwrap().faults = faults;
    }

    /// Ends a server at once; its connections break.
    pub fn kill(&mut self, server_id: usize) {
        if let Some(runtime) = self.runtimes[server_id - 1].take() {
            runtime.shutdown_background();
        }
    }
}

fn route_map(addresses: &[String], cuts: &[&'static str]) -> v1::RouteMap {
    let bounds: Vec<_> = [""].into_iter().chain(cuts.iter().copied()).chain([""]).collect();
    let tablets = (1..).zip(bounds.windows(2)).map(|(id, bounds)| v1::Tablet {
        id,
        table_id: 1,
        start: Bytes::from_static(bounds[0].as_bytes()),
        end: Bytes::from_static(bounds[1].as_bytes()),
        epoch: 1,
        leader_server_id: (id - 1) % addresses.len() as u64 + 1,
        replicas: (1..=addresses.len() as u64).map(copy).collect(),
        ..Default::default()
    });
    let servers = (1..).zip(addresses).map(|(id, address)| v1::Server {
        id,
        address: address.clone(),
        ..Default::default()
    });
    let spec = v1::TableSpec { replicas: 3, min_in_sync: 2, ..Default::default() };
    v1::RouteMap {
        version: 1,
        cluster_id: "fake".to_owned(),
        cluster_version: 6,
        tables: vec![v1::Table { id: 1, name: "t".to_owned(), spec: Some(spec), ..v1::Table::default() }],
        tablets: tablets.collect(),
        servers: servers.collect(),
        masters: (1..)
            .zip(addresses)
            .map(|(id, address)| v1::Master {
                id,
                address: address.clone(),
                leader: id == addresses.len() as u64,
            })
            .collect(),
        ..v1::RouteMap::default()
    }
}

fn copy(server_id: u64) -> v1::Replica {
    v1::Replica { replica_id: server_id, server_id, in_sync: true, lost: false, leaving: false }
}

async fn serve(server: Server, listener: TcpListener) {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    tonic::transport::Server::builder()
        .add_service(KvServiceServer::new(server.clone()))
        .add_service(RouteServiceServer::new(server.clone()))
        .add_service(LostServiceServer::new(server.clone()))
        .add_service(AdminServiceServer::new(server))
        .serve_with_incoming(TcpListenerStream::new(listener))
        .await
        .unwrap();
}

#[derive(Clone)]
struct Server {
    id: u64,
    state: Arc<Mutex<State>>,
    routes: watch::Sender<v1::RouteMap>,
    cut_off: Arc<Mutex<HashMap<u64, v1::RouteMap>>>,
}

impl Server {
    /// The map as this server knows it.
    fn map(&self) -> v1::RouteMap {
        let old = self.cut_off.lock().unwrap().get(&self.id).cloned();
        old.unwrap_or_else(|| self.routes.borrow().clone())
    }

    /// The tablet of a key, if this server leads it.
    fn tablet(&self, table: &str, fits: impl Fn(&v1::Tablet) -> bool) -> Result<v1::Tablet, ApiError> {
        if table != "t" {
            return Err(ApiError::new(Reason::TableNotFound, format!("there is no table {table:?}")));
        }
        let map = self.routes.borrow();
        let tablet = map.tablets.iter().find(|tablet| fits(tablet)).expect("tablets cover every key");
        if tablet.leader_server_id == self.id {
            return Ok(tablet.clone());
        }
        let leader = map.servers.iter().find(|server| server.id == tablet.leader_server_id);
        let error = ApiError::new(Reason::NotLeader, "another server leads");
        Err(leader.map_or(error.clone(), |leader| error.with("leader", &leader.address)))
    }

    fn check(&self, table: &str, key: &Bytes) -> Result<(), ApiError> {
        self.tablet(table, |tablet| tablet.start <= *key && (tablet.end.is_empty() || *key < tablet.end))?;
        let mut state = self.state.lock().unwrap();
        if state.faults.overloads > 0 {
            state.faults.overloads -= 1;
            return Err(ApiError::new(Reason::Overloaded, "full"));
        }
        if state.faults.limited > 0 {
            state.faults.limited -= 1;
            return Err(ApiError::new(Reason::RateLimited, "slower").with("retry_ms", 100));
        }
        if state.faults.old_tokens > 0 {
            state.faults.old_tokens -= 1;
            let error = ApiError::new(Reason::TokenTooOld, "the log begins later");
            return Err(error.with("now_ms", 1_700_000_000_000_u64));
        }
        Ok(())
    }

    fn read(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        let may_follow = matches!(request.consistency(), v1::Consistency::Bounded | v1::Consistency::Session);
        match self.check(&request.table, &request.key) {
            Err(error) if may_follow && error.reason == Reason::NotLeader => self.follow(request)?,
            checked => checked?,
        }
        let state = self.state.lock().unwrap();
        Ok(match state.version(&request.key, request.at_ts) {
            Some((ts, value)) => v1::GetResponse { found: true, value, ts, ..Default::default() },
            None => v1::GetResponse::default(),
        })
    }

    /// Whether a copy that does not lead may answer.
    fn follow(&self, request: &v1::GetRequest) -> Result<(), ApiError> {
        let mut state = self.state.lock().unwrap();
        if request.session.is_some_and(|session| session.lineage != 1) {
            return Err(ApiError::new(Reason::WriteLost, "a failover dropped it"));
        }
        if state.faults.behind {
            return Err(ApiError::new(Reason::CopyBehind, "ask the leader"));
        }
        state.copy_reads += 1;
        Ok(())
    }

    fn run(&self, request: &v1::WriteRequest) -> Result<v1::WriteResponse, ApiError> {
        use v1::write_op::Op;
        let key = match request.ops[0].op.as_ref().unwrap() {
            Op::Set(set) => &set.key,
            Op::Delete(delete) => &delete.key,
            Op::Add(add) => &add.key,
            Op::DeleteRange(range) => &range.from,
            Op::Replay(replay) => &replay.key,
            Op::Append(_) | Op::Points(_) => panic!("the table has rows"),
        };
        self.check(&request.table, key)?;
        let token = request.token.clone().expect("every write of the client has a token");
        let mut state = self.state.lock().unwrap();
        state.arrivals += 1;
        if let Some(known) = state.tokens.get(&(token.client_id.clone(), token.seq)) {
            return Ok(known.clone());
        }
        let response = state.apply(&request.ops)?;
        state.tokens.insert((token.client_id, token.seq), response.clone());
        Ok(response)
    }

    fn answer(&self, call: v1::PipeCall) -> Option<v1::PipeAnswer> {
        use v1::pipe_answer::Answer;
        use v1::pipe_call::Call;
        *self.state.lock().unwrap().calls.entry(self.id).or_default() += 1;
        if self.state.lock().unwrap().faults.vanished == Some(self.id) {
            return None;
        }
        let answer = match call.call.unwrap() {
            Call::Get(get) => self.read(&get).map(Answer::Get),
            Call::Write(_) if self.state.lock().unwrap().faults.mute => return None,
            Call::Write(write) => self.run(&write).map(Answer::Write),
            Call::Scan(scan) => self.page(&scan).map(|page| Answer::Scan(page.encode_to_vec().into())),
        };
        Some(v1::PipeAnswer {
            id: call.id,
            answer: Some(answer.unwrap_or_else(|error| Answer::Error(error.into()))),
        })
    }

    /// Whether to end the stream instead of answering a write.
    fn loses_answer(&self, frame: &v1::PipeResponse) -> bool {
        let is_write =
            |answer: &v1::PipeAnswer| matches!(answer.answer, Some(v1::pipe_answer::Answer::Write(_)));
        let mut state = self.state.lock().unwrap();
        let loses = state.faults.lost_answers > 0 && frame.answers.iter().any(is_write);
        state.faults.lost_answers -= u32::from(loses);
        loses
    }

    /// The one page that answers a call.
    fn page(&self, request: &v1::ScanRequest) -> Result<v1::ScanResponse, ApiError> {
        self.state.lock().unwrap().scans.0 += 1;
        let pages: Result<Vec<_>, Status> = self.pages(request)?.into_iter().collect();
        let pages = pages.map_err(|_| ApiError::new(Reason::Unavailable, "cut"))?;
        let has_more = !pages[0].tablet_done && !pages[1].tablet_done;
        if has_more {
            return Ok(pages[0].clone());
        }
        Ok(v1::ScanResponse { resume: Bytes::new(), tablet_done: true, ..pages[0].clone() })
    }

    fn pages(&self, request: &v1::ScanRequest) -> Result<Vec<Result<v1::ScanResponse, Status>>, ApiError> {
        let reverse = request.reverse;
        let tablet = self.tablet(&request.table, |tablet| {
            let key = if reverse { &request.to } else { &request.from };
            if reverse {
                tablet.end.is_empty() || (!key.is_empty() && *key <= tablet.end)
            } else {
                tablet.end.is_empty() || *key < tablet.end
            }
        })?;
        let mut state = self.state.lock().unwrap();
        state.scanned_at.push(request.at_ts);
        let lags = self.id == 1 && state.faults.lags_until.is_some_and(|until| Instant::now() < until);
        let ahead = state.faults.ahead.filter(|(_, from)| self.id == 2 || Instant::now() >= *from);
        let now = ahead.map_or(state.clock - u64::from(lags), |(ts, _)| ts);
        let ts = if request.at_ts == 0 { now } else { request.at_ts };
        let inside = |key: &Bytes| {
            let resumed = |key: &Bytes| {
                request.resume.is_empty()
                    || if reverse { *key < request.resume } else { *key > request.resume }
            };
            *key >= request.from.clone().max(tablet.start.clone())
                && (request.to.is_empty() || *key < request.to)
                && (tablet.end.is_empty() || *key < tablet.end)
                && resumed(key)
        };
        let mut keys: Vec<_> = state.rows.keys().filter(|key| inside(key)).cloned().collect();
        if reverse {
            keys.reverse();
        }
        let rows = keys.iter().filter_map(|key| {
            let (ts, value) = state.version(key, ts)?;
            Some(v1::Row { key: key.clone(), value, ts, counter: false, expires_ms: 0, value_bytes: 0 })
        });
        let mut rows: Vec<_> = rows.collect();
        if request.limit > 0 {
            rows.truncate(request.limit as usize);
        }
        let mut pages: Vec<Result<v1::ScanResponse, Status>> = Vec::new();
        for chunk in rows.chunks(PAGE_ROWS) {
            let count = chunk.len() as u64;
            let resume = chunk.last().unwrap().key.clone();
            let rows = if request.count_only { Vec::new() } else { chunk.to_vec() };
            pages.push(Ok(v1::ScanResponse { rows, resume, count, ts, ..Default::default() }));
        }
        pages.push(Ok(v1::ScanResponse { ts, tablet_done: true, ..Default::default() }));
        if state.faults.broken_scans > 0 {
            state.faults.broken_scans -= 1;
            pages.truncate(1);
            pages.push(Err(Status::unavailable("cut")));
        }
        Ok(pages)
    }
}

impl State {
    /// Puts a row, not by way of a client.
    pub fn put(&mut self, key: &str, value: &str) {
        self.clock += 1;
        let version = (self.clock, Some(Bytes::copy_from_slice(value.as_bytes())));
        self.rows.entry(Bytes::copy_from_slice(key.as_bytes())).or_default().push(version);
    }

    fn version(&self, key: &Bytes, at: u64) -> Option<(u64, Bytes)> {
        let versions = self.rows.get(key)?;
        let (ts, value) = versions.iter().rev().find(|(ts, _)| at == 0 || *ts <= at)?;
        value.clone().map(|value| (*ts, value))
    }

    fn apply(&mut self, ops: &[v1::WriteOp]) -> Result<v1::WriteResponse, ApiError> {
        use v1::write_op::{Condition, Op};
        for op in ops {
            if let (Some(Condition::Absent(true)), Some(Op::Set(set))) = (&op.condition, &op.op)
                && self.version(&set.key, 0).is_some()
            {
                return Err(ApiError::new(Reason::ConditionFailed, "the row is there"));
            }
        }
        self.clock += 1;
        self.runs += 1;
        let ts = self.clock;
        let mut results = Vec::new();
        for op in ops {
            let mut result = v1::WriteResult::default();
            match op.op.clone().unwrap() {
                Op::Set(set) => self.rows.entry(set.key).or_default().push((ts, Some(set.value))),
                Op::Delete(delete) => self.rows.entry(delete.key).or_default().push((ts, None)),
                Op::Replay(_) | Op::Append(_) | Op::Points(_) => {
                    return Err(ApiError::new(Reason::BadRequest, "no test replays"));
                }
                Op::Add(add) => {
                    let counter = self.counters.entry(add.key).or_default();
                    *counter += add.delta;
                    result.counter = Some(*counter);
                }
                Op::DeleteRange(range) => {
                    for (_, versions) in self
                        .rows
                        .range_mut(range.from..)
                        .take_while(|(key, _)| range.to.is_empty() || **key < range.to)
                    {
                        versions.push((ts, None));
                    }
                }
            }
            results.push(result);
        }
        let level = Some(v1::AckLevel { kind: v1::AckKind::Leader as i32, copies: 0 });
        Ok(v1::WriteResponse {
            outcome: v1::WriteOutcome::Committed as i32,
            ts,
            epoch: 1,
            seq: ts,
            level,
            results,
            token: None,
            session: Some(v1::SessionToken { lineage: 1, epoch: 1, seq: ts, ts }),
            tablet_id: 0,
        })
    }
}

#[async_trait]
impl KvService for Server {
    type ScanStream = BoxStream<'static, Result<v1::ScanResponse, Status>>;
    type PipeStream = ReceiverStream<Result<v1::PipeResponse, Status>>;

    async fn get(&self, request: Request<v1::GetRequest>) -> Result<Response<v1::GetResponse>, Status> {
        Ok(Response::new(self.read(request.get_ref())?))
    }

    async fn write(&self, request: Request<v1::WriteRequest>) -> Result<Response<v1::WriteResponse>, Status> {
        Ok(Response::new(self.run(request.get_ref())?))
    }

    async fn scan(&self, request: Request<v1::ScanRequest>) -> Result<Response<Self::ScanStream>, Status> {
        self.state.lock().unwrap().scans.1 += 1;
        Ok(Response::new(stream::iter(self.pages(request.get_ref())?).boxed()))
    }

    async fn pipe(
        &self,
        request: Request<Streaming<v1::PipeRequest>>,
    ) -> Result<Response<Self::PipeStream>, Status> {
        if self.state.lock().unwrap().faults.revoked {
            return Err(ApiError::new(Reason::Unauthenticated, "the token was revoked").into());
        }
        let mut frames = request.into_inner();
        let (answers, out) = mpsc::channel(4);
        let server = self.clone();
        self.state.lock().unwrap().pipes += 1;
        tokio::spawn(async move {
            while let Ok(Some(frame)) = frames.message().await {
                let frame = v1::PipeResponse {
                    answers: frame.calls.into_iter().filter_map(|call| server.answer(call)).collect(),
                };
                let end = server.loses_answer(&frame);
                let message = if end { Err(Status::unavailable("cut")) } else { Ok(frame) };
                if answers.send(message).await.is_err() || end {
                    break;
                }
            }
            server.state.lock().unwrap().pipes -= 1;
        });
        Ok(Response::new(ReceiverStream::new(out)))
    }

    async fn open_line(
        &self,
        _: Request<v1::OpenLineRequest>,
    ) -> Result<Response<v1::OpenLineResponse>, Status> {
        self.state.lock().unwrap().lines_wanted += 1;
        Err(Status::unimplemented(""))
    }

    async fn get_many(
        &self,
        _: Request<v1::GetManyRequest>,
    ) -> Result<Response<v1::GetManyResponse>, Status> {
        Err(Status::unimplemented("only workers serve it"))
    }

    async fn get_outcome(
        &self,
        request: Request<v1::GetOutcomeRequest>,
    ) -> Result<Response<v1::GetOutcomeResponse>, Status> {
        let request = request.into_inner();
        self.check(&request.table, &request.key)?;
        let token = request.token.unwrap();
        let state = self.state.lock().unwrap();
        Ok(Response::new(match state.tokens.get(&(token.client_id, token.seq)) {
            Some(known) => {
                v1::GetOutcomeResponse { outcome: known.outcome, ts: known.ts, ..Default::default() }
            }
            None => {
                v1::GetOutcomeResponse { outcome: v1::WriteOutcome::Reverted as i32, ..Default::default() }
            }
        }))
    }
}

#[async_trait]
impl RouteService for Server {
    type WatchRoutesStream = BoxStream<'static, Result<v1::WatchRoutesResponse, Status>>;

    async fn get_routes(
        &self,
        request: Request<v1::GetRoutesRequest>,
    ) -> Result<Response<v1::GetRoutesResponse>, Status> {
        let table = request.into_inner().table;
        if !table.is_empty() && table != "t" {
            return Err(ApiError::new(Reason::TableNotFound, format!("there is no table {table:?}")).into());
        }
        Ok(Response::new(v1::GetRoutesResponse { routes: Some(self.map()), ..Default::default() }))
    }

    async fn watch_routes(
        &self,
        _: Request<v1::WatchRoutesRequest>,
    ) -> Result<Response<Self::WatchRoutesStream>, Status> {
        let server = self.clone();
        let pushes = WatchStream::new(self.routes.subscribe()).map(move |_| {
            let routes = Some(server.map());
            Ok(v1::WatchRoutesResponse { full: true, routes, ..Default::default() })
        });
        Ok(Response::new(pushes.boxed()))
    }
}
