//! Sessions of tablet servers: registration first, then heartbeats and answers up, fences and
//! assignments down. Only the leading master has sessions.

use super::answers::unexpected;
use super::{Answers, Shared, damaged_servers, dead_servers, journal, stopped};
use crate::backup::timeline::publication;
use crate::controller::{Event, Events, superseded};
use crate::limits::{HEARTBEAT_MS, REGISTER_TIMEOUT, SESSION_QUEUE_MAX, SUSPECT_SILENCE};
use crate::refused_servers::{Refused, Stranger, WAY_BACK};
use ebla_kernel::ids::{AccessTokenId, DiskGeneration, Incarnation, ServerId, TabletId};
use ebla_kernel::limits::RUNS_KEPT_MAX;
use ebla_kernel::meta::{
    ClusterId, ClusterVersion, Command, InSyncChange, RegisterServer, Registered, Rejection, Reply, Runs,
    SuccessionCommit,
};
use ebla_proto::clock::word_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::history::{held_copy, seen, version_to_wire};
use ebla_proto::meta::{behind, diverged, fence_answer, gave_up, in_sync_change, server_run, settled};
use ebla_proto::split::split_commit;
use ebla_proto::v1::server_control_service_server::ServerControlService;
use ebla_proto::v1::session_request::Message as Up;
use ebla_proto::v1::session_response::Message as Down;
use ebla_proto::v1::{
    self, AccessList, FollowMetadataRequest, FollowMetadataResponse, Heartbeat, KeyList, SessionRequest,
    SessionResponse,
};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub(crate) struct ServerControl {
    pub shared: Shared,
    pub events: Events,
    /// Numbers sessions, so that the end of an old one is not taken for that of a new one.
    pub sessions: AtomicU64,
}

#[ebla_service::service]
impl ServerControlService for ServerControl {
    type SessionStream = Answers<SessionResponse>;
    type FollowMetadataStream = Answers<FollowMetadataResponse>;

    async fn follow_metadata(
        &self,
        request: Request<FollowMetadataRequest>,
    ) -> Result<Response<Self::FollowMetadataStream>, Status> {
        Ok(Response::new(journal::follow(self.shared.clone(), request.get_ref())?))
    }

    async fn session(
        &self,
        request: Request<Streaming<SessionRequest>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut inbound = request.into_inner();
        if !self.shared.role().leading {
            if !self.shared.is_migrated() {
                self.note_release(&first_message(&mut inbound).await?);
            }
            return Err(self.shared.not_leader().into());
        }
        let register = first_message(&mut inbound).await?;
        self.check_seen(&register).await?;
        let known = ClusterVersion::said(register.cluster_version);
        self.shared.check_version(known, "this tablet server")?;
        let clock = register.clock;
        let held = register.copies.iter().map(held_copy).collect();
        let (accepted_loss, memory_bytes) = (register.accepted_loss, register.memory_bytes);
        let registered = self.register(register).await?;
        if accepted_loss {
            super::constraint_warnings::note_accepted_loss(&self.shared, registered.server.id).await?;
        }
        // The version may have risen until the state had this registration.
        self.shared.check_version(known, "this tablet server")?;
        self.shared.versions.note_server(registered.server.id, known, memory_bytes);
        let servers = || self.shared.raft.view().state().servers().count();
        let time = self.shared.liveness.begin_clock(registered.server.id, clock.as_ref(), servers).await;
        let (outbox, answers) = mpsc::channel(SESSION_QUEUE_MAX);
        let number = self.sessions.fetch_add(1, Ordering::Relaxed);
        // The queue is new and empty: the first message has its place.
        let time = time.map(|time| with_version(&self.shared, word_to_wire(time)));
        let _ = outbox.try_send(Ok(self.registered_to_wire(&registered, time)));
        // What was revoked under an earlier leader is not accepted again.
        self.shared.access.catch_up(self.shared.raft.view());
        let tokens = self.shared.access.watch_list();
        self.shared.keys.catch_up(self.shared.raft.view());
        let keys = self.shared.keys.watch_list();
        let server = registered.server.id;
        let (accepted, answer) = oneshot::channel();
        let incarnation = registered.server.incarnation;
        let (ends, ended) = oneshot::channel();
        // The controller alone holds the ways to the server: when it lets go of them the stream ends.
        let way = outbox.downgrade();
        let opened = Event::Opened { server, incarnation, number, held, outbox, ends, accepted };
        self.events.send(opened).await.map_err(|_| self.shared.not_leader())?;
        match answer.await {
            Ok(true) => {}
            Ok(false) if self.shared.role().leading => return Err(superseded(server).into()),
            Ok(false) | Err(_) => return Err(self.shared.not_leader().into()),
        }
        tracing::info!(%server, %incarnation, address = registered.server.address, "tablet server connected");
        let session = Session {
            shared: self.shared.clone(),
            events: self.events.clone(),
            server,
            number,
            way,
            ended,
            silent: BTreeSet::new(),
            tokens,
            knows_tokens: false,
            keys,
            knows_keys: false,
        };
        tokio::spawn(session.run(inbound));
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }

    async fn may_begin_anew(
        &self,
        request: Request<v1::MayBeginAnewRequest>,
    ) -> Result<Response<v1::MayBeginAnewResponse>, Status> {
        self.shared.confirm_leading().await?;
        let state = self.shared.raft.view().state();
        Ok(Response::new(damaged_servers::judge(&self.shared, &state, request.get_ref())))
    }
}

impl ServerControl {
    /// Refuses a server that has seen newer metadata, before the masters record anything about it. The state
    /// never loses what it has; what it lacks may be committed and not applied yet.
    async fn check_seen(&self, register: &v1::Register) -> Result<(), ApiError> {
        if self.has_all(register) {
            return Ok(());
        }
        self.shared.confirm_leading().await?;
        if self.has_all(register) {
            return Ok(());
        }
        let refused = {
            let state = self.shared.raft.view().state();
            let unknown = register.copies.iter().filter(|replica| !state.has_given(held_copy(replica)));
            Refused::new(register, unknown)
        };
        if self.shared.liveness.refused(register.disk_generation, &refused) {
            tracing::warn!("{refused}");
        }
        let hint = format!("the masters' metadata is older than what this server has seen: {WAY_BACK}");
        Err(ApiError::new(Reason::MetadataBehind, hint))
    }

    /// Notes which release a server runs, for [`super::migration`].
    fn note_release(&self, register: &v1::Register) {
        let ours = self.shared.raft.view().state().cluster_id();
        if ours.is_some_and(|ours| ours.to_string() == register.cluster_id) {
            let known = ClusterVersion::said(register.cluster_version);
            self.shared.versions.note_server(ServerId(register.server_id), known, register.memory_bytes);
        }
    }

    /// Whether the metadata has all that a server of this cluster has seen. What one of another
    /// cluster has seen is no matter of ours.
    fn has_all(&self, register: &v1::Register) -> bool {
        let state = self.shared.raft.view().state();
        let is_ours = state.cluster_id().is_some_and(|ours| ours.to_string() == register.cluster_id);
        !is_ours || !state.lacks(&seen(register))
    }

    async fn register(&self, register: v1::Register) -> Result<Registered, ApiError> {
        let address = register.address.clone();
        let command = register_command(register, self.shared.now_ms())?;
        match self.shared.raft.propose(command).await.map_err(|why| self.shared.no_answer(why))? {
            Reply::Registered(registered) => Ok(registered),
            Reply::Rejected(rejection) => {
                // A server of another cluster tries again several times a second.
                let is_news = if let Rejection::WrongCluster { theirs, .. } = &rejection {
                    let stranger = Stranger { cluster: *theirs, address: address.clone() };
                    self.shared.liveness.note_stranger(stranger)
                } else {
                    true
                };
                if is_news {
                    tracing::warn!(address, %rejection, "refused a tablet server");
                }
                Err(rejection.into())
            }
            other => Err(unexpected(&other)),
        }
    }

    fn registered_to_wire(&self, registered: &Registered, time: Option<v1::ClusterTime>) -> SessionResponse {
        let message = Down::Registered(v1::Registered {
            cluster_id: registered.cluster_id.to_string(),
            server_id: registered.server.id.0,
            incarnation: registered.server.incarnation.0,
            ordinal: registered.server.ordinal.0,
            heartbeat_ms: HEARTBEAT_MS,
            newest: self.shared.raft.view().state().newest().map(version_to_wire),
            time,
            starts: registered.server.starts,
            files: self.shared.liveness.files_of(registered.server.id),
            protection: Some(self.shared.transport.protection(self.shared.access.gate.mode())),
        });
        SessionResponse { message: Some(message) }
    }
}

/// Adds the cluster version and what a standby has published, so that servers learn both with every heartbeat.
fn with_version(shared: &Shared, time: v1::ClusterTime) -> v1::ClusterTime {
    let state = shared.raft.view().state();
    v1::ClusterTime {
        cluster_version: state.cluster_version().0,
        publication: Some(publication(&state)),
        ..time
    }
}

async fn first_message(inbound: &mut Streaming<SessionRequest>) -> Result<v1::Register, Status> {
    let first = timeout(REGISTER_TIMEOUT, inbound.message()).await;
    let hint = "a session must begin with a registration";
    match first.map_err(|_| ApiError::new(Reason::TimedOut, hint))?? {
        Some(SessionRequest { message: Some(Up::Register(register)), .. }) => Ok(register),
        Some(_) | None => Err(ApiError::new(Reason::BadRequest, hint).into()),
    }
}

fn register_command(register: v1::Register, time_ms: u64) -> Result<Command, ApiError> {
    let bad = |hint: &str| ApiError::new(Reason::BadRequest, hint);
    let cluster_id = match register.cluster_id.as_str() {
        "" => None,
        text => {
            Some(ClusterId::parse(text).ok_or_else(|| bad("the cluster id is not 32 hexadecimal digits"))?)
        }
    };
    if register.disk_generation == 0 || register.boot_id == 0 {
        return Err(bad("disk generation and boot id must be random numbers above zero"));
    }
    if register.starts == 0 {
        return Err(bad("the first start of a data directory must be start 1"));
    }
    if register.address.is_empty() {
        return Err(bad("the server names no address: give --listen HOST:PORT"));
    }
    if register.registered_runs.len().max(register.tried_runs.len()) > RUNS_KEPT_MAX {
        return Err(bad("the data directory names more runs than the limit"));
    }
    let runs = Runs { registered: register.registered_runs, tried: register.tried_runs };
    let register = RegisterServer {
        cluster_id,
        server_id: (register.server_id != 0).then_some(ServerId(register.server_id)),
        disk_generation: DiskGeneration(register.disk_generation),
        boot_id: register.boot_id,
        starts: register.starts,
        address: register.address,
        zone: register.zone,
        time_ms,
    };
    Ok(Command::RegisterRun(register, runs))
}

struct Session {
    shared: Shared,
    events: Events,
    server: ServerId,
    number: u64,
    /// The way to the server, as long as the controller holds it.
    way: mpsc::WeakSender<Result<SessionResponse, Status>>,
    /// Resolves when the controller has ended the session.
    ended: oneshot::Receiver<Infallible>,
    /// Whom the server has not heard of, as the controller knows.
    silent: BTreeSet<(ServerId, Incarnation)>,
    /// The access tokens, and whether the server was told of the present ones.
    tokens: watch::Receiver<Option<Arc<AccessList>>>,
    knows_tokens: bool,
    /// The same of the keys of encrypted tables.
    keys: watch::Receiver<Option<Arc<KeyList>>>,
    knows_keys: bool,
}

impl Session {
    /// Reads until the server goes, falls silent, or its session is ended from here.
    async fn run(mut self, mut inbound: Streaming<SessionRequest>) {
        let mut stop = std::pin::pin!(stopped(self.shared.stopping.clone()));
        self.tell_tokens();
        self.tell_keys();
        loop {
            let next = tokio::select! {
                () = &mut stop => break,
                _ = &mut self.ended => break,
                Ok(()) = self.tokens.changed() => {
                    self.tell_tokens();
                    continue;
                }
                Ok(()) = self.keys.changed() => {
                    self.tell_keys();
                    continue;
                }
                next = timeout(SUSPECT_SILENCE, inbound.message()) => next,
            };
            match next {
                Ok(Ok(Some(request))) => self.take(request).await,
                Ok(Ok(None)) => break,
                Ok(Err(error)) => {
                    tracing::debug!(server = %self.server, %error, "a session was lost");
                    break;
                }
                Err(_) => {
                    tracing::warn!(server = %self.server, "a tablet server is silent: its session ends");
                    break;
                }
            }
        }
        tracing::info!(server = %self.server, "tablet server disconnected");
        // Without a controller there are no sessions left to close.
        let _ = self.events.send(Event::Closed { server: self.server, number: self.number }).await;
    }

    /// Compares clocks.
    fn tell_time(&self, clock: Option<&v1::ServerClock>) {
        if let Some(time) = self.shared.liveness.hear_clock(self.server, clock) {
            self.offer(Down::Time(with_version(&self.shared, word_to_wire(time))));
        }
    }

    /// Tells the server which access tokens there are.
    fn tell_tokens(&mut self) {
        let list = self.tokens.borrow_and_update().clone();
        self.knows_tokens = list.is_none_or(|list| self.offer(Down::Access(AccessList::clone(&list))));
    }

    /// Tells the server the keys of encrypted tables.
    fn tell_keys(&mut self) {
        let list = self.keys.borrow_and_update().clone();
        self.knows_keys = list.is_none_or(|list| self.offer(Down::Keys(KeyList::clone(&list))));
    }

    /// Whether a message is on its way. A queue that is full has other news for the server: it is told after
    /// its next heartbeat.
    fn offer(&self, message: Down) -> bool {
        let message = SessionResponse { message: Some(message) };
        self.way.upgrade().is_some_and(|way| way.try_send(Ok(message)).is_ok())
    }

    fn note(&self, heartbeat: &Heartbeat) {
        let state = self.shared.raft.view().state();
        self.shared.liveness.heartbeat(&state, self.server, heartbeat);
    }

    async fn take(&mut self, request: SessionRequest) {
        let (server, number) = (self.server, self.number);
        // Before anything in it counts.
        self.shared.liveness.note_files(server, request.files);
        match request.message {
            Some(Up::Heartbeat(heartbeat)) => self.heartbeat(&heartbeat).await,
            Some(Up::FenceAnswers(answers)) => {
                let answers = answers.answers.iter().map(fence_answer).collect();
                self.tell(Event::Answers { server, number, answers }).await;
            }
            Some(Up::InSyncProposals(proposals)) => {
                let changes = self.changes(&proposals.proposals);
                self.tell(Event::Proposals { server, number, changes }).await;
            }
            Some(Up::SplitCommits(asked)) => {
                let commits = self.commits(&asked.commits);
                self.tell(Event::Commits { server, number, commits }).await;
            }
            Some(Up::Register(_)) | None => {
                tracing::debug!(%server, "ignored a message that does not fit the session");
            }
        }
    }

    async fn heartbeat(&mut self, heartbeat: &Heartbeat) {
        self.note(heartbeat);
        self.tell_time(heartbeat.clock.as_ref());
        self.shared.access.confirm(self.server, heartbeat.access_version);
        self.shared
            .access
            .gate
            .missing_keys()
            .extend(heartbeat.missing_jwt_keys.iter().copied().map(AccessTokenId));
        if !self.knows_tokens {
            self.tell_tokens();
        }
        self.shared.keys.hear(self.server, heartbeat);
        if !self.knows_keys {
            self.tell_keys();
        }
        let (server, number) = (self.server, self.number);
        let epochs = gave_up(&heartbeat.tablets);
        if !epochs.is_empty() {
            self.tell(Event::GaveUp { server, number, epochs }).await;
        }
        let replicas = behind(&heartbeat.tablets);
        if !replicas.is_empty() {
            self.tell(Event::Behind { server, number, replicas }).await;
        }
        let replicas = diverged(&heartbeat.tablets);
        if !replicas.is_empty() {
            self.tell(Event::Diverged { server, number, replicas }).await;
        }
        let tablets = settled(&heartbeat.settled);
        if !tablets.is_empty() {
            // A word that is lost is given again in the next session.
            let (raft, command) = (self.shared.raft.clone(), Command::TakeWord { server, tablets });
            tokio::spawn(async move { drop(raft.propose(command).await) });
        }
        if let Some(held) = &heartbeat.journals {
            dead_servers::take_report(&self.shared, server, held);
        }
        let leaders: BTreeSet<_> = heartbeat.silent_leaders.iter().copied().map(server_run).collect();
        if leaders != self.silent {
            self.silent.clone_from(&leaders);
            self.tell(Event::Silent { server, number, leaders }).await;
        }
    }

    /// What a leader asks for; tablets that are gone need no answer.
    fn changes(&self, proposals: &[v1::InSyncProposal]) -> Vec<InSyncChange> {
        let state = self.shared.raft.view().state();
        let change = |proposal: &v1::InSyncProposal| {
            let tablet = state.tablet(TabletId(proposal.tablet_id))?;
            let table = state.table(tablet.table)?;
            Some(in_sync_change(proposal, table.spec.kind))
        };
        proposals.iter().filter_map(change).collect()
    }

    /// The commits that a leader asks for; of a tablet that is gone it hears by assignment.
    fn commits(&self, asked: &[v1::SplitCommit]) -> Vec<SuccessionCommit> {
        let state = self.shared.raft.view().state();
        let commit = |commit: &v1::SplitCommit| {
            let tablet = state.tablet(TabletId(commit.tablet_id))?;
            let table = state.table(tablet.table)?;
            Some(split_commit(commit, table.spec.kind))
        };
        asked.iter().filter_map(commit).collect()
    }

    /// Sends an event to the controller. When the controller ends, the session ends, too.
    async fn tell(&self, event: Event) {
        let _ = self.events.send(event).await;
    }
}
