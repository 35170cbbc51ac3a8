//! The link to the masters: one session with the one that leads, one watch of the map.
//!
//! A session begins with a registration. The server repeats it whenever a session breaks, with the same boot
//! id, and keeps its incarnation for as long as the process runs. The loss of all masters changes nothing for
//! data: the link retries.
//!
//! Masters whose metadata is older than what this server has seen refuse it. The server treats them as if
//! they were down: it follows none of their orders, keeps its copies, and retries until the newest metadata
//! is back.
//!
//! | File | What it holds |
//! |---|---|
//! | `master_link/masters.rs` | finds the leading master, by asking all at once |
//! | `master_link/orders.rs` | what the master says, in its order; orders wait for the metadata behind them |
//! | `master_link/named.rs` | which masters the map named last, on disk |
//! | `master_link/removed.rs` | remembers that the masters have removed this server |
//! | `master_link/journal.rs` | keeps the masters' metadata, for the day on which they are lost |
//! | `master_link/map.rs` | keeps the map of the cluster fresh, from any master |

mod journal;
mod map;
mod masters;
mod named;
mod orders;
mod removed;

pub use journal::{Journal, keep_journal};
pub use map::keep_map;
pub use masters::{Masters, connect};
pub use removed::check_not_removed;

use crate::control::assignments::{AssignedReplicas, clock_floor};
use crate::copies::promises::delays::DelayMeter;
use crate::copies::resume::Resumption;
use crate::copies::scrub::{doubtful, first_damage};
use crate::limits;
use crate::request::Node;
use crate::storage::error::Error;
use crate::storage::identity::{DataDir, Registered};
use crate::storage::registry::{ReplicaRecord, ReplicaState};
use crate::storage::replica_records::ReplicaRecords;
use crate::storage::store::Store;
use crate::tablet::pipeline::{Control, Fenced, Outward, Sequencers};
use crate::tablet::succession::stage;
use crate::tablet::tablets::{LastScan, TabletHandle};
use ebla_kernel::ids::{
    Attempt, ConfigVersion, Epoch, Generation, Incarnation, ReplicaId, ServerId, TabletId,
};
use ebla_kernel::meta::{ClusterVersion, TableKind};
use ebla_kernel::tablet::{FenceAnswer, PeerRun, Proposal, SuccessionProposal};
use ebla_proto::access::Line;
use ebla_proto::clock::{said_to_wire, word};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::history::version_to_wire;
use ebla_proto::split::{log_end_to_wire, seal_order};
use ebla_proto::v1;
use ebla_proto::v1::server_control_service_client::ServerControlServiceClient;
use ebla_proto::v1::session_request::Message as Up;
use ebla_proto::v1::session_response::Message as Down;
use masters::{Takeover, find_leader};
use orders::Orders;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tracing::{debug, info, warn};

/// Who this process is to the masters.
#[derive(Clone, Debug)]
pub struct Registration {
    /// HOST:PORT that clients are told.
    pub address: String,
    /// Failure domain.
    pub zone: String,
    /// Random, new at every start.
    pub boot_id: u64,
    /// Its memory budget.
    pub memory_bytes: u64,
}

/// The parts from which each session begins.
#[derive(Clone)]
pub struct Introduction {
    /// Who we are.
    pub registration: Registration,
    /// The identity on disk.
    pub dir: Arc<Mutex<DataDir>>,
    /// The server.
    pub node: Arc<Node>,
    /// What it holds.
    pub replicas: Arc<ReplicaRecords>,
}

/// An open session.
pub struct Session {
    /// The master that it is with.
    master: String,
    up: mpsc::Sender<v1::SessionRequest>,
    orders: Orders<Streaming<v1::SessionResponse>>,
    /// What the master answered.
    pub registered: v1::Registered,
}

/// Opens a session with whichever master leads, trying until one takes it.
///
/// # Errors
/// `Refused` when the masters refuse this server for good.
pub async fn open_session(masters: &Masters, introduction: &Introduction) -> Result<Session, Error> {
    let session = find_leader(masters, introduction).await?;
    introduction.begin(masters, &session).await?;
    Ok(session)
}

impl Introduction {
    /// What this run says of itself, and its directory of earlier ones. The directory knows of this
    /// one before a master does.
    fn message(&self) -> Result<v1::Register, Error> {
        let mut dir = self.dir.lock().expect("no holder of this lock panics");
        dir.begin_run(self.registration.boot_id)?;
        let identity = dir.identity();
        let registered = identity.registered.as_ref();
        Ok(v1::Register {
            cluster_id: registered.map(|registered| registered.cluster_id.clone()).unwrap_or_default(),
            server_id: registered.map_or(0, |registered| registered.server_id.0),
            disk_generation: identity.disk_generation.0,
            boot_id: self.registration.boot_id,
            starts: identity.starts,
            address: self.registration.address.clone(),
            zone: self.registration.zone.clone(),
            clean: false,
            registered_runs: identity.runs.registered.clone(),
            tried_runs: identity.runs.tried.clone(),
            newest: self.replicas.newest().map(version_to_wire),
            copies: held_copies(&self.node, &self.replicas),
            clock: Some(said_to_wire(self.node.clock.say())),
            seals_values: true,
            cluster_version: ClusterVersion::NEWEST.0,
            accepted_loss: crate::storage::accepted_loss::is_unreported(self.node.disk.path()),
            memory_bytes: self.registration.memory_bytes,
        })
    }

    /// Takes what a master has answered, before anything else that it says.
    async fn begin(&self, masters: &Masters, session: &Session) -> Result<(), Error> {
        masters.note_session(&session.master);
        let registered = &session.registered;
        let version = registered.time.map_or(0, |time| time.cluster_version);
        if version < ClusterVersion::OLDEST.0 {
            return Err(Error::OldCluster);
        }
        self.node.witness.check(Incarnation(registered.incarnation), registered.files)?;
        self.node.cluster_version.store(version, Ordering::Relaxed);
        self.node.published().begin();
        self.node.hear_publication(registered.time.and_then(|time| time.publication));
        self.node.clock.begin(session.registered.time.as_ref().map(word)).await;
        remember(&self.dir, &session.registered, self.registration.boot_id)?;
        crate::storage::accepted_loss::note_reported(self.node.disk.path());
        self.node.access.follow_master(registered.protection);
        if masters.trust() {
            info!(master = %session.master, "the masters' metadata is as new as this server has seen");
            self.node.routes.take_any_map_next();
        }
        Ok(())
    }
}

/// Every copy that is here; those that are on their way out have had their word.
pub fn held_copies(node: &Node, replicas: &ReplicaRecords) -> Vec<v1::HeldCopy> {
    let (routes, directory) = (node.routes.now(), node.directory.load());
    let records = replicas.all().into_iter();
    let held = records.filter(|record| record.state != ReplicaState::Tombstoned);
    let to_wire = |record: ReplicaRecord| {
        // The record knows what the last flush counted, an open copy what was written since.
        let counted = (record.rows_estimate, record.bytes_estimate);
        let (rows_estimate, bytes) =
            directory.tablet(record.tablet).map_or(counted, |tablet| tablet.size.get());
        v1::HeldCopy {
            tablet_id: record.tablet.0,
            replica_id: record.replica.0,
            table_id: record.table.0,
            table: routes.table_of(record.table).map(|info| info.table.name.clone()).unwrap_or_default(),
            rows_estimate,
            bytes,
        }
    };
    held.map(to_wire).collect()
}

async fn try_open(address: &str, line: Line, register: v1::Register) -> Result<Session, tonic::Status> {
    let open = async {
        let mut client = ServerControlServiceClient::new(line)
            .max_decoding_message_size(limits::MASTER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MASTER_MESSAGE_BYTES_MAX);
        let (up, messages) = mpsc::channel(limits::SESSION_MESSAGES_WAITING);
        let first = v1::SessionRequest { message: Some(Up::Register(register)), files: None };
        up.send(first).await.expect("the receiver is here");
        let mut down = client.session(ReceiverStream::new(messages)).await?.into_inner();
        match down.message().await?.and_then(|response| response.message) {
            Some(Down::Registered(registered)) => {
                Ok(Session { master: address.to_owned(), up, orders: Orders::new(down), registered })
            }
            Some(
                Down::Fences(_)
                | Down::Assignments(_)
                | Down::InSyncAnswers(_)
                | Down::Transfers(_)
                | Down::SealOrders(_)
                | Down::SplitRefusals(_)
                | Down::Time(_)
                | Down::Access(_)
                | Down::Keys(_),
            )
            | None => Err(tonic::Status::unavailable("the master ended the session at once")),
        }
    };
    tokio::time::timeout(limits::MASTER_CONNECT_TIMEOUT, open)
        .await
        .unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("the master does not answer")))
}

fn remember(dir: &Mutex<DataDir>, registered: &v1::Registered, run: u64) -> Result<(), Error> {
    let mut dir = dir.lock().expect("no holder of this lock panics");
    let server_id = ServerId(registered.server_id);
    if dir.identity().registered.is_none() {
        info!(server = %server_id, cluster = %registered.cluster_id, "registered for the first time");
    }
    let known = Registered { cluster_id: registered.cluster_id.clone(), server_id };
    dir.register(known, run, registered.starts)?;
    Ok(())
}

/// Everything that the session loop works with.
pub struct Link {
    /// The masters.
    pub masters: Arc<Masters>,
    /// What is kept of their metadata.
    pub journal: Arc<Journal>,
    /// What each session begins with.
    pub introduction: Introduction,
    /// The server.
    pub node: Arc<Node>,
    /// Its copies.
    pub set: Arc<AssignedReplicas>,
    /// What the next start needs if no master answers it.
    pub resumption: Arc<Resumption>,
    /// The run that the first registration gave.
    pub incarnation: Incarnation,
    /// Answers to fences, and tablets that began or ceased to serve.
    pub reports: mpsc::UnboundedReceiver<Report>,
    /// What was last told of each tablet.
    pub told: HashMap<TabletId, v1::TabletReport>,
    /// For news of the tablets.
    pub last_scan: LastScan,
}

/// A message of the session to a master, besides heartbeats.
pub enum Report {
    /// Answers to fences.
    Fences(Vec<(TabletId, ReplicaId, FenceAnswer)>),
    /// Changes of in-sync sets that cores ask for.
    Proposals(Vec<(TabletId, Proposal)>),
    /// Commits of splits that cores ask for.
    Commits(Vec<(TabletId, SuccessionProposal)>),
    /// Tablets began or ceased to serve: tell at once.
    Serving,
}

/// How a session ended.
enum Followed {
    /// It broke, and why.
    Ended(String),
    /// Another master leads, and has taken the server in.
    TakenOver(Box<Session>),
}

impl Link {
    /// Follows whichever master leads until the server ends.
    ///
    /// # Errors
    /// When the masters refuse the server, or a store fails.
    pub async fn run(mut self, first: Session) -> Result<(), Error> {
        let mut session = first;
        loop {
            // A new leader knows nothing of our tablets.
            self.told.clear();
            self.node.directory.load().tablets().for_each(|tablet| tablet.note_news());
            session = match self.follow(session).await? {
                Followed::Ended(why) => {
                    debug!(%why, "the session with the master ended");
                    open_session(&self.masters, &self.introduction).await?
                }
                Followed::TakenOver(session) => {
                    info!(master = %session.master, "another master leads");
                    self.introduction.begin(&self.masters, &session).await?;
                    *session
                }
            };
            if session.registered.incarnation != self.incarnation.0 {
                let message = "another run of this server is registered".to_owned();
                return Err(Error::Refused { message });
            }
        }
    }

    /// Lives one session; says how it ended.
    async fn follow(&mut self, mut session: Session) -> Result<Followed, Error> {
        let pace = match session.registered.heartbeat_ms {
            0 => limits::HEARTBEAT_DEFAULT,
            ms => Duration::from_millis(ms),
        };
        let mut heartbeat = tokio::time::interval(pace);
        let node = Arc::clone(&self.node);
        let (news, introduction) = (node.routes.watch_leading(), self.introduction.clone());
        let mut takeover = Takeover::new(session.master.clone(), news, introduction);
        loop {
            let message = tokio::select! {
                said = session.orders.next() => match said {
                    Ok(Some(response)) => {
                        let tells_tokens = matches!(response.message, Some(Down::Access(_)));
                        self.take(&mut session, response).await?;
                        if tells_tokens {
                            // The master waits for the word that they are known here.
                            heartbeat.reset_immediately();
                        }
                        continue;
                    }
                    Ok(None) => return Ok(Followed::Ended("the master closed it".to_owned())),
                    Err(status) => return self.ended(&status).map(Followed::Ended),
                },
                Some(report) = self.reports.recv() => match report {
                    Report::Fences(answers) => Up::FenceAnswers(self.fence_answers(answers)),
                    Report::Proposals(proposals) => Up::InSyncProposals(proposals_to_wire(&proposals)),
                    Report::Commits(commits) => Up::SplitCommits(self.commits(&commits)),
                    Report::Serving => Up::Heartbeat(self.heartbeat()),
                },
                // A leader that falls silent is reported at once.
                () = node.peers.silence_changed.notified() => Up::Heartbeat(self.heartbeat()),
                taken = takeover.session() => return Ok(Followed::TakenOver(Box::new(taken))),
                _ = heartbeat.tick() => Up::Heartbeat(self.heartbeat()),
            };
            let files = node.peers.identity().map(|own| node.witness.say(own));
            if session.up.send(v1::SessionRequest { message: Some(message), files }).await.is_err() {
                return Ok(Followed::Ended("the stream is closed".to_owned()));
            }
        }
    }

    fn ended(&self, status: &tonic::Status) -> Result<String, Error> {
        let error = ApiError::from_status(status);
        if error.reason == Reason::Superseded {
            return Err(Error::Refused { message: error.message });
        }
        if let Some(leader) = error.metadata.get("leader").filter(|leader| !leader.is_empty()) {
            self.masters.prefer(leader);
        }
        Ok(error.message)
    }

    /// Waits until the metadata behind an order is written down. Returns false if the session ends earlier.
    async fn until_kept(&self, session: &mut Session, index: u64) -> bool {
        let number = self.masters.session_number();
        let until = self.journal.until_has(number, index);
        self.journal.has(number, index) || session.orders.outlast(until).await
    }

    async fn take(&self, session: &mut Session, response: v1::SessionResponse) -> Result<(), Error> {
        match response.message {
            Some(Down::Fences(fences)) => {
                let fence = |fence: v1::Fence| Fenced {
                    tablet: TabletId(fence.tablet_id),
                    replica: ReplicaId(fence.replica_id),
                    epoch: Epoch(fence.epoch),
                    gone: Epoch(fence.gone_epoch),
                };
                let fences = fences.fences.into_iter().map(fence).collect();
                self.node.sequencers.send_each(fences, Control::Fence);
                Ok(())
            }
            Some(Down::Assignments(assignments)) => {
                if let Some(newest) = &assignments.newest
                    && !self.until_kept(session, newest.index).await
                {
                    return Ok(());
                }
                if let Err(error) = self.node.clock.observe(clock_floor(&assignments)) {
                    warn!(?error, "ignored the masters' clock: it is far ahead of this server's");
                }
                // Even if it is far ahead: a round would lack what a new leader writes below it (y1).
                self.node.clock.pass(ebla_kernel::hlc::Hlc(assignments.round_ts));
                self.set.assign(assignments).await
            }
            Some(Down::InSyncAnswers(answers)) => {
                // What was accepted comes as an assignment.
                let refused = answers.answers.iter().filter(|answer| !answer.accepted);
                let refused = refused.map(|answer| {
                    let version = ConfigVersion(answer.config_version);
                    (TabletId(answer.tablet_id), Epoch(answer.epoch), version)
                });
                self.node.sequencers.send_each(refused.collect(), Control::ProposalsRefused);
                Ok(())
            }
            Some(Down::Transfers(transfers)) => {
                let transfers = transfers.transfers.iter().map(|transfer| {
                    (TabletId(transfer.tablet_id), Epoch(transfer.epoch), ReplicaId(transfer.replica_id))
                });
                self.node.sequencers.send_each(transfers.collect(), Control::Transfer);
                Ok(())
            }
            Some(Down::SealOrders(orders)) => {
                let orders = orders.orders.into_iter().filter_map(|order| {
                    let read = seal_order(order);
                    read.inspect_err(|error| warn!(%error, "ignored an order to seal")).ok()
                });
                let at_once = self.node.journals.rest_before_seals(&self.node, orders.collect());
                self.node.sequencers.send_each(at_once, Control::Seal);
                Ok(())
            }
            Some(Down::SplitRefusals(refusals)) => {
                let refused = refusals.refusals.iter().map(|refusal| {
                    (TabletId(refusal.tablet_id), Epoch(refusal.epoch), Attempt(refusal.attempt))
                });
                self.node.sequencers.send_each(refused.collect(), Control::SplitRefused);
                Ok(())
            }
            Some(Down::Time(time)) => {
                self.node.clock.hear(Some(word(&time)));
                self.node.cluster_version.store(time.cluster_version, Ordering::Relaxed);
                self.node.hear_publication(time.publication);
                Ok(())
            }
            Some(Down::Access(list)) => {
                self.node.access.take(list).await;
                Ok(())
            }
            Some(Down::Keys(list)) => {
                // What a new key has sealed must not be lost with the masters.
                if self.until_kept(session, list.version).await {
                    self.resumption.keep_keys(&list).await?;
                    self.node.keys.take(list);
                }
                Ok(())
            }
            Some(Down::Registered(_)) | None => Ok(()),
        }
    }

    fn fence_answers(&self, answers: Vec<(TabletId, ReplicaId, FenceAnswer)>) -> v1::FenceAnswers {
        let generation =
            self.introduction.dir.lock().expect("no holder of this lock panics").identity().disk_generation;
        // A fenced copy serves no more reads, and the clock has passed the timestamps of the earlier ones.
        let now = self.node.clock.now();
        let wire = |(tablet, replica, answer): (TabletId, ReplicaId, FenceAnswer)| v1::FenceAnswer {
            tablet_id: tablet.0,
            replica_id: replica.0,
            epoch: answer.epoch.0,
            end_epoch: answer.end.pos.epoch.0,
            end_seq: answer.end.pos.seq.0,
            end_hash: answer.end.hash,
            ts_max: answer.end.ts.max(now).0,
            disk_generation: generation.0,
        };
        v1::FenceAnswers { answers: answers.into_iter().map(wire).collect() }
    }

    fn commits(&self, commits: &[(TabletId, SuccessionProposal)]) -> v1::SplitCommits {
        let own =
            self.introduction.dir.lock().expect("no holder of this lock panics").identity().disk_generation;
        let own = (self.incarnation, Generation::Disk(own));
        let to_wire = |(replica, run): &(ReplicaId, Option<PeerRun>)| {
            let (incarnation, generation) = run.map_or(own, |run| (run.server.incarnation, run.generation));
            let disk_generation = disk_number(generation);
            v1::ReadyCopy { replica_id: replica.0, incarnation: incarnation.0, disk_generation }
        };
        let commit = |(tablet, proposal): &(TabletId, SuccessionProposal)| v1::SplitCommit {
            tablet_id: tablet.0,
            epoch: proposal.epoch.0,
            attempt: proposal.attempt.0,
            seal: Some(log_end_to_wire(proposal.seal)),
            ready: proposal.ready.iter().map(to_wire).collect(),
        };
        v1::SplitCommits { commits: commits.iter().map(commit).collect() }
    }

    /// The tablets that changed since the last heartbeat.
    fn changed_tablets(&mut self) -> Vec<v1::TabletReport> {
        let (mut tablets, directory) = (Vec::new(), self.node.directory.load());
        if !self.last_scan.is_outdated(&directory) {
            return tablets;
        }
        // Before it grows, it forgets the tablets that have left.
        if self.told.len() > self.told.capacity() / 4 * 3 {
            self.told.retain(|id, _| directory.tablet(*id).is_some());
            self.told.reserve(self.told.len() / 2);
        }
        for tablet in directory.tablets() {
            // What does not fit is told next time.
            if tablets.len() >= limits::REPORTS_PER_MESSAGE {
                self.last_scan = LastScan::default();
                break;
            }
            if !tablet.take_news() {
                continue;
            }
            let (mut report, told) = (report(&self.node, tablet), self.told.get(&tablet.id));
            if let Some(told) = told.filter(|_| report.leading_epoch == 0) {
                // Masters go by what the leader counts. Other copies say it once, in case there is none.
                (report.rows_estimate, report.bytes) = (told.rows_estimate, told.bytes);
                report.requests = told.requests;
            }
            if tablet.journal().is_some() || !report.doubtful_replica_ids.is_empty() {
                // Journals and the in-sync set change without a word here: it is looked at again.
                tablet.note_news();
            }
            if told != Some(&report) {
                self.told.insert(tablet.id, report.clone());
                tablets.push(report);
            }
        }
        tablets
    }

    /// What changed since the last one.
    fn heartbeat(&mut self) -> v1::Heartbeat {
        let (disk_bytes, disk_bytes_free) = self.node.disk.get();
        let tablets = self.changed_tablets();
        let silent = self.node.peers.silent_leaders().into_iter();
        let silent_leaders = silent
            .map(|run| v1::ServerRun { server_id: run.server.0, incarnation: run.incarnation.0 })
            .collect();
        let arrivals = self.set.received().into_iter();
        let arrivals = arrivals
            .map(|(replica, bytes, bytes_total)| v1::ArrivalReport {
                replica_id: replica.0,
                bytes,
                bytes_total,
            })
            .collect();
        let clock = Some(said_to_wire(self.node.clock.say()));
        let settled = self.set.owed.settled(&self.node.directory.load()).into_iter();
        let settled = settled.map(|(tablet, epoch)| v1::Settled { tablet_id: tablet.0, epoch: epoch.0 });
        let delays = self.node.extensions.get::<DelayMeter>();
        let own = self.node.peers.identity().map_or(ServerId(0), |own| own.run.server);
        v1::Heartbeat {
            draining: self.node.stopping.load(Ordering::Relaxed),
            disk_bytes,
            disk_bytes_free,
            tablets,
            silent_leaders,
            arrivals,
            clock,
            settled: settled.collect(),
            protection: Some(self.node.transport.protection(self.node.access.gate.mode())),
            access_version: self.node.access.version_stored(),
            missing_jwt_keys: self.node.access.gate.missing_keys().take().iter().map(|id| id.0).collect(),
            master_keys: self.node.keys.master_keys(),
            keys_missing: self.node.keys.missing(),
            damage: first_damage(&self.node).unwrap_or_default(),
            sync_us: self.node.disk.sync_us(),
            keys_at_risk: self.node.keys.at_risk(),
            disk_hangs_ms: self.node.disk.hangs_ms(),
            lost_writes: self.set.owed.lost_writes(),
            journals: self.set.held_journals(),
            stall_us: delays.stall_us(),
            round_trips: delays.round_trips(own),
        }
    }
}

/// What the masters are to know of a tablet.
fn report(node: &Node, tablet: &TabletHandle) -> v1::TabletReport {
    let (rows_estimate, bytes) = tablet.size.get();
    let (gave_up, successor) = tablet.gave_up();
    // The masters could let this server lead again, but it stops. Its next run is reason enough.
    let is_stopping = node.stopping.load(Ordering::Relaxed) && successor.is_none();
    let standing = tablet.journal().map(|journal| journal.standing()).unwrap_or_default();
    v1::TabletReport {
        tablet_id: tablet.id.0,
        serving_epoch: tablet.serving().map_or(0, |epoch| epoch.0),
        leading_epoch: tablet.leading().map_or(0, |epoch| epoch.0),
        rows_estimate,
        bytes,
        gave_up_epoch: if is_stopping { 0 } else { gave_up.0 },
        successor_replica_id: successor.map_or(0, |replica| replica.0),
        behind_replica_ids: tablet.behind().iter().map(|replica| replica.0).collect(),
        requests: tablet.load.work(),
        has_batches: tablet.load.has_batches() && refuses_wide_batches(node, tablet),
        diverged_replica_id: if tablet.is_replaceable() { tablet.replica.0 } else { 0 },
        doubtful_replica_ids: doubtful(node, tablet).iter().map(|replica| replica.0).collect(),
        unfolded_writes: standing.unfolded,
        unfolded_since_ms: standing.since_ms,
        awaits_copies_until_ms: awaits_copies_until_ms(node, tablet),
    }
}

/// Whether the table of a tablet takes a batch only as long as no split has divided its rows.
fn refuses_wide_batches(node: &Node, tablet: &TabletHandle) -> bool {
    node.routes.look().table_of(tablet.table).is_some_and(|table| {
        (tablet.kind == TableKind::Memory || table.shape.is_crdt()) && table.definitions.groups().is_none()
    })
}

/// Until when a copy may return that a tablet had which is led here; 0 for none.
fn awaits_copies_until_ms(node: &Node, tablet: &TabletHandle) -> u64 {
    let journal = tablet.journal().filter(|_| tablet.serving().is_some());
    journal.map_or(0, |journal| journal.awaits_copies_until_ms(node, tablet))
}

fn disk_number(generation: Generation) -> u64 {
    match generation {
        Generation::Disk(generation) => generation.0,
        Generation::Process(incarnation) => incarnation.0,
    }
}

fn proposals_to_wire(proposals: &[(TabletId, Proposal)]) -> v1::InSyncProposals {
    let wire = |(tablet, proposal): &(TabletId, Proposal)| {
        let disk = |run: PeerRun| disk_number(run.generation);
        v1::InSyncProposal {
            tablet_id: tablet.0,
            epoch: proposal.epoch.0,
            config_version: proposal.version.0,
            replica_ids: proposal.change.replicas.iter().map(|replica| replica.0).collect(),
            add: proposal.change.add,
            incarnation: proposal.run.map_or(0, |run| run.server.incarnation.0),
            disk_generation: proposal.run.map_or(0, disk),
        }
    };
    v1::InSyncProposals { proposals: proposals.iter().map(wire).collect() }
}

/// Does what cores ask of the rest of the server: promises to the registry, the rest to the
/// session. Ends with the sequencers.
pub async fn forward_outward(
    mut outward: mpsc::UnboundedReceiver<Outward>,
    replicas: Arc<ReplicaRecords>,
    store: Arc<dyn Store>,
    sequencers: Sequencers,
    reports: mpsc::UnboundedSender<Report>,
) -> Result<(), Error> {
    let mut waiting = VecDeque::new();
    loop {
        if waiting.is_empty() {
            waiting.extend(outward.recv().await);
        }
        waiting.extend(std::iter::from_fn(|| outward.try_recv().ok()));
        let Some(message) = waiting.pop_front() else { return Ok(()) };
        match message {
            Outward::FenceAnswers(answers) => drop(reports.send(Report::Fences(answers))),
            Outward::ServingChanged => drop(reports.send(Report::Serving)),
            Outward::Proposals(proposals) => drop(reports.send(Report::Proposals(proposals))),
            Outward::Commits(commits) => drop(reports.send(Report::Commits(commits))),
            Outward::Stage(stagings) => {
                let (replicas, store) = (Arc::clone(&replicas), Arc::clone(&store));
                let staged = tokio::task::spawn_blocking(move || stage(&replicas, &*store, stagings))
                    .await
                    .map_err(|error| Error::Fatal { what: format!("registry ({error})") })??;
                sequencers.send_each(staged, Control::Staged);
            }
            Outward::PersistPromises(mut promises) => {
                // An election makes all sequencers promise at once. Those that wait together share a sync.
                while let Some(Outward::PersistPromises(more)) = waiting.front_mut() {
                    promises.append(more);
                    waiting.pop_front();
                }
                let replicas = Arc::clone(&replicas);
                let persist = move || replicas.promise(&promises).map(|()| promises);
                let promises = tokio::task::spawn_blocking(persist)
                    .await
                    .map_err(|error| Error::Fatal { what: format!("registry ({error})") })??;
                sequencers.send_each(promises, Control::PromisePersisted);
            }
        }
    }
}
