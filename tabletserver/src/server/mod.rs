//! A tablet server from its start on. `server/ending.rs` has the ways in which it ends.

mod ending;

use self::ending::hand_over;
use crate::control::assignments::AssignedReplicas;
use crate::control::bootstrap::{Source, Target, clear_leftovers, is_of_a_try};
use crate::control::damage;
use crate::control::master_link::{
    self, Introduction, Journal, Link, Masters, Registration, Session, forward_outward, keep_journal,
    open_session,
};
use crate::control::upkeep::{Flusher, Janitor, MemoryKeeper, Regulator, Sweeper, rest};
use crate::copies::backup::{Backups, is_on_its_way};
use crate::copies::open_files::OpenFiles;
use crate::copies::promises::PromiseThread;
use crate::copies::promises::answering::Answering;
use crate::copies::promises::asking::Asking;
use crate::copies::recovery::Opened;
use crate::copies::replication::{Links, Replication, keep_connected};
use crate::copies::resume::{MASTERS_AWAITED, Resumption};
use crate::copies::scrub::{Rounds, Scrub};
use crate::features::edits::{Dialects, Outlet, keep_tidy};
use crate::features::journals::{LeftJournals, begin_alone};
use crate::features::leases::ClientLeases;
use crate::features::logs::{Groups, Trimmer};
use crate::features::rooms::{RoomLimits, Rooms};
use crate::features::series::Packer;
use crate::features::tenants::keep_counts;
use crate::features::transactions::Transactions;
use crate::features::watch::Watches;
use crate::host::backlog::Backlog;
use crate::host::config::Config;
use crate::host::disk::{DiskGauge, SyncWatch};
use crate::host::extensions::Extensions;
use crate::host::front_door::{self, MainConnections};
use crate::host::full_disk::reserve;
use crate::host::intake::Intake;
use crate::host::slow_log::SlowLog;
use crate::host::tickets::Tickets;
use crate::limits;
use crate::request::read::Reader;
use crate::request::{Meters, Node, TokenMaker};
use crate::service::{Lines, Metadata, Services};
use crate::storage::access::Access;
use crate::storage::clock::Clock;
use crate::storage::error::Error;
use crate::storage::identity::DataDir;
use crate::storage::store::Store;
use crate::storage::store::cache::RowCache;
use crate::storage::store::pins::ReadPins;
use crate::tablet::garbage_notes::GarbageNotes;
use crate::tablet::heat::Heat;
use crate::tablet::journal_state::Journals;
use crate::tablet::leases::Leases;
use crate::tablet::owed::Owed;
use crate::tablet::peers::Identity;
use crate::tablet::pipeline::{LogDisk, Outward, Sequencers, Stages, Surroundings, Wiring};
use crate::tablet::routes::RouteCache;
use crate::tablet::sealed::OpenKeys;
use arc_swap::ArcSwap;
use ebla_backup::Rate;
use ebla_inspect::stay_out_of_profiles;
use ebla_kernel::ids::{Incarnation, ServerId, ServerRun, TabletId};
use ebla_proto::access::Gate;
use ebla_proto::v1;
use ebla_tls::{Listener, Network, Transport};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use tokio::sync::{Semaphore, mpsc, watch};
use tracing::{error, info};

/// A running tablet server.
pub struct TabletServer {
    address: SocketAddr,
    dir: Arc<Mutex<DataDir>>,
    node: Arc<Node>,
    files: OpenFiles,
    resumption: Arc<Resumption>,
    registered: Arc<AtomicBool>,
    /// Whether its copies have been in sync at some time.
    has_caught_up: AtomicBool,
    stop: Arc<AtomicBool>,
    /// Tells the gRPC server and the tasks to end.
    ending: watch::Sender<bool>,
    failed: Arc<Failure>,
    threads: Vec<JoinHandle<()>>,
    /// Ends after the other threads, so that its last flush has all rows. Its flag says when.
    flusher: (JoinHandle<()>, Arc<AtomicBool>),
    /// Ends when the store does.
    compaction: JoinHandle<()>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

/// The first reason for which the server must end.
#[derive(Default)]
struct Failure {
    first: Mutex<Option<Error>>,
    told: tokio::sync::Notify,
}

impl Failure {
    fn report(&self, error: Error) {
        error!(error = &error as &dyn std::error::Error, "the server must stop");
        self.first.lock().expect("no holder of this lock panics").get_or_insert(error);
        self.told.notify_one();
    }
}

impl TabletServer {
    /// Opens the data directory, replays the log, listens, and registers with the masters in
    /// the background.
    ///
    /// # Errors
    /// When the directory cannot be used or the address cannot be listened on.
    pub async fn start(config: Config) -> Result<Self, Error> {
        Self::start_within(config, None).await
    }

    /// As [`TabletServer::start`], inside the network of an embedded database if there is one.
    ///
    /// # Errors
    /// As [`TabletServer::start`].
    pub fn start_within(
        config: Config,
        network: Option<Network>,
    ) -> Pin<Box<dyn Future<Output = Result<Self, Error>> + Send>> {
        // Without the box, every calling crate would compile this future and all tasks that it spawns.
        Box::pin(Self::launch(config, network))
    }

    async fn launch(config: Config, network: Option<Network>) -> Result<Self, Error> {
        let advertised = config.advertise.as_ref().unwrap_or(&config.listen);
        let transport = Transport::of_server(config.tls.as_ref(), advertised)?;
        let transport = transport.showing(config.credential.clone()).within(network);
        let listen_error = |source| Error::Listen { listen: config.listen.clone(), source };
        let listener = transport.listen(&config.listen).await.map_err(listen_error)?;
        let address = listener.address().map_err(listen_error)?;
        master_link::check_not_removed(&config.data_dir)?;
        reserve::give(&config.data_dir);
        let opened = damage::open_or_replace(&config, &transport).await.map_err(Error::of_start)?;
        let leftovers = backup_dir(&config);
        tokio::task::spawn_blocking(move || clear_leftovers(&leftovers, is_on_its_way))
            .await
            .map_err(|error| Error::Fatal { what: format!("recovery ({error})") })??;
        Ok(Self::run(config, opened, (listener, address), transport))
    }

    fn run(
        config: Config,
        opened: Opened,
        (listener, address): (Listener, SocketAddr),
        transport: Transport,
    ) -> Self {
        let failed = Arc::new(Failure::default());
        let stop = Arc::new(AtomicBool::new(false));
        let syncs = Arc::new(SyncWatch::new(&config.data_dir));
        let (node, outward, mut threads) =
            start_pipeline(&config, &opened, transport, &syncs, &stop, &failed);
        threads.extend(start_upkeep(&config, &node, &stop, &failed));
        let flusher = start_flusher(&config, &opened, &node, &failed);
        let compaction = start_compaction(&node, &stop, &failed);
        let (door, incoming, asked) = front_door::open(listener, node.access.gate.lobby().clone());
        let promises = PromiseThread {
            door,
            connections: asked,
            asking: Asking { node: Arc::clone(&node), syncs: Arc::clone(&syncs), stop: Arc::clone(&stop) },
            answering: Answering {
                node: Arc::clone(&node),
                replicas: Arc::clone(&opened.replicas),
                syncs: Arc::clone(&syncs),
            },
        };
        threads.extend(start_promises(promises, &node, &syncs, &stop, &failed));
        let resumption =
            Resumption::open(&config, config.advertised(address), Arc::clone(&node), Arc::clone(&opened.dir));
        let mut server = Self {
            address,
            dir: Arc::clone(&opened.dir),
            files: OpenFiles::of(&node, &opened),
            node,
            resumption: Arc::new(resumption),
            registered: Arc::default(),
            has_caught_up: AtomicBool::new(false),
            stop,
            ending: watch::Sender::new(false),
            failed,
            threads,
            flusher,
            compaction,
            tasks: Vec::new(),
        };
        server.start_keepers();
        server.start_tasks(config, opened, incoming, outward);
        server
    }

    /// Starts the tasks that maintain the data here, independent of requests.
    fn start_keepers(&mut self) {
        let node = Arc::clone(&self.node);
        self.keep(Sweeper::new(Arc::clone(&node)).run());
        let (packer, trimmer) = (Packer::new(Arc::clone(&node)), Trimmer::new(Arc::clone(&node)));
        self.keep(async move {
            tokio::join!(packer.run(), trimmer.run());
        });
        let keys = Arc::clone(&node.keys);
        self.keep(async move { keys.keep().await });
        let witness = Arc::clone(&node.witness);
        self.spawn(async move { Err(witness.until_lost().await) });
    }

    /// Starts the services, and the tasks that speak to other servers and to the masters.
    fn start_tasks(
        &mut self,
        config: Config,
        opened: Opened,
        incoming: MainConnections,
        outward: mpsc::UnboundedReceiver<Outward>,
    ) {
        let node = Arc::clone(&self.node);
        let masters = Arc::new(Masters::new(config.masters.clone(), &config.data_dir));
        let journal = Arc::new(Journal::new(&config.data_dir));
        let scrub = Arc::new(Scrub::new(Arc::clone(&node), Arc::clone(&opened.oplog)));
        let permits_max = config.memory.replicated_bytes();
        let permits = Arc::new(Semaphore::new(permits_max));
        let links = Links { node: Arc::clone(&node), oplog: Arc::clone(&opened.oplog), permits, permits_max };
        let rooms_limits =
            RoomLimits { per_stream: config.subscriptions_per_stream, per_server: config.subscriptions_max };
        let (rooms, keeping_rooms) = Rooms::start(Arc::clone(&node), Arc::clone(&opened.oplog), rooms_limits);
        node.extensions.get::<Outlet>().set(&rooms);
        let registered =
            opened.dir.lock().expect("no holder of this lock panics").identity().registered.clone();
        let metadata = Metadata {
            node: Arc::clone(&node),
            dir: Arc::clone(&opened.dir),
            registered,
            replicas: Arc::clone(&opened.replicas),
            masters: Arc::clone(&masters),
            journal: Arc::clone(&journal),
            key_file: config.key_file(),
        };
        let rate = Arc::new(Rate::new(config.bootstrap_bytes_per_s));
        let tickets = Arc::new(Tickets::default());
        let replication = Replication::new(links.clone());
        let services = Services {
            metadata,
            rooms,
            backups: Backups::new(
                Arc::clone(&node),
                (Arc::clone(&opened.replicas), Arc::clone(&opened.oplog)),
                backup_dir(&config),
            ),
            source: Source::new(Arc::clone(&node), Arc::clone(&opened.oplog), rate),
            node: Arc::clone(&node),
            tickets: Arc::clone(&tickets),
            watches: Arc::new(Watches::new(Arc::clone(&node), Arc::clone(&opened.oplog))),
            leases: ClientLeases::new(Arc::clone(&node)),
            groups: Arc::new(Groups::new(Arc::clone(&node), Arc::clone(&opened.oplog))),
            ledger: Arc::clone(&opened.ledger),
            scrub: Arc::clone(&scrub),
            replication: replication.clone(),
        };
        self.keep(Transactions::of(&node).keep(config.memory));
        self.keep(node.extensions.get::<Backlog>().keep(config.memory.unsent_bytes()));
        self.keep(node.extensions.get::<Intake>().keep(config.memory.request_bytes()));
        let lender = Arc::clone(&node.reader.store);
        self.keep(node.extensions.get::<Backlog>().keep_reserved(move |bytes| lender.reserve_memory(bytes)));
        self.keep(services.leases.clone().keep());
        self.keep(keep_counts(Arc::clone(&node)));
        self.keep(services.backups.clear_staged());
        self.keep(services.serve(incoming.grpc, self.ending.subscribe()));
        self.keep(Lines { node: Arc::clone(&node), tickets }.serve(incoming.lines));
        self.keep(replication.serve_lines(incoming.peer_lines));
        self.keep(keep_connected(links));
        self.keep(keeping_rooms);
        self.keep(keep_tidy(Arc::clone(&node)));
        self.keep(Rounds::new(Arc::clone(&scrub), config.scrub_rate).run());
        self.spawn(end_when_damaged(scrub, Arc::clone(&opened.dir), Arc::clone(&masters)));
        if let Err(error) = begin_alone(&node, &opened, &config.data_dir) {
            self.failed.report(error);
        }
        self.spawn(LeftJournals::new(Arc::clone(&node), Arc::clone(&opened.ledger)).run());
        self.keep(Arc::clone(&self.resumption).keep());
        self.keep(master_link::keep_map(Arc::clone(&masters), Arc::clone(&node)));
        let resumption = Arc::clone(&self.resumption);
        let linked = link(Linking {
            address: config.advertised(self.address),
            config,
            masters,
            journal,
            node,
            opened,
            outward,
            resumption: Arc::clone(&resumption),
            registered: Arc::clone(&self.registered),
        });
        self.spawn(async move {
            let ended = linked.await;
            if let Err(Error::Refused { .. }) = ended {
                resumption.refuse();
            }
            ended
        });
    }

    /// Runs a part of the server until it ends or the server does.
    fn spawn(&mut self, part: impl Future<Output = Result<(), Error>> + Send + 'static) {
        let (failed, mut ended) = (Arc::clone(&self.failed), self.ending.subscribe());
        self.tasks.push(tokio::spawn(async move {
            tokio::select! {
                result = part => if let Err(error) = result {
                    failed.report(error);
                },
                _ = ended.wait_for(|ended| *ended) => {}
            }
        }));
    }

    /// The same for a part that cannot fail.
    fn keep(&mut self, part: impl Future<Output = ()> + Send + 'static) {
        self.spawn(async move {
            part.await;
            Ok(())
        });
    }

    /// Where the server listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The gate that checks the rights of its callers.
    #[must_use]
    pub fn gate(&self) -> &Gate {
        &self.node.access.gate
    }

    /// Registered, and every tablet with a copy here serves, here or elsewhere.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let routes = self.node.routes.now();
        let own = self.node.peers.identity().map_or(0, |own| own.run.server.0);
        let is_led_elsewhere = |id: TabletId| {
            routes.tablet(id).is_some_and(|tablet| ![0, own].contains(&tablet.leader_server_id))
        };
        self.registered.load(Ordering::Relaxed)
            && routes.version > 0
            && self
                .node
                .directory
                .load()
                .tablets()
                .all(|tablet| tablet.serving().is_some() || is_led_elsewhere(tablet.id))
    }

    /// Whether its copies have caught up since it started. Only then may a rolling restart stop the next server. Later
    /// repairs do not count: they add copies to healthy servers, which must stay in service.
    #[must_use]
    pub fn is_in_sync(&self) -> bool {
        let has_caught_up = |own| self.is_ready() && !self.node.routes.now().awaits_copy_on(own);
        if !self.has_caught_up.load(Ordering::Relaxed) {
            self.has_caught_up.fetch_or(
                self.node.peers.identity().is_some_and(|own| has_caught_up(own.run.server)),
                Ordering::Relaxed,
            );
        }
        self.has_caught_up.load(Ordering::Relaxed)
    }

    /// Resolves when the server must end, with the reason.
    pub fn failed(&self) -> impl Future<Output = Error> + use<> {
        let failed = Arc::clone(&self.failed);
        async move {
            loop {
                failed.told.notified().await;
                if let Some(error) = failed.first.lock().expect("no holder of this lock panics").take() {
                    return error;
                }
            }
        }
    }

    /// Its files, for a process that goes on after the server has ended and must know when they are closed.
    #[must_use]
    pub fn open_files(&self) -> OpenFiles {
        self.files.clone()
    }
}

/// Ends the server when its files are so damaged that a start should replace them. Others lead first.
async fn end_when_damaged(
    scrub: Arc<Scrub>,
    dir: Arc<Mutex<DataDir>>,
    masters: Arc<Masters>,
) -> Result<(), Error> {
    let damage = damage::until_replaceable(&scrub, &dir, &masters).await;
    hand_over(&scrub.node).await;
    scrub.node.journals.give_up(&scrub.node, limits::HAND_OVER_TIMEOUT).await;
    Err(damage)
}

/// Where files of backups stand on their way to a target or from it.
fn backup_dir(config: &Config) -> PathBuf {
    config.data_dir.join("backup")
}

/// The server as request tasks see it, and the threads of the commit pipeline behind it.
fn start_pipeline(
    config: &Config,
    opened: &Opened,
    transport: Transport,
    syncs: &Arc<SyncWatch>,
    stop: &Arc<AtomicBool>,
    failed: &Arc<Failure>,
) -> (Arc<Node>, mpsc::UnboundedReceiver<Outward>, Vec<JoinHandle<()>>) {
    let (clock, bound_wanted) = Clock::new(Arc::clone(&opened.registry), opened.hlc_bound);
    let clock = Arc::new(clock);
    let wiring = Wiring::new(config.sequencers);
    let node = Arc::new(make_node(config, opened, Arc::clone(&clock), transport, wiring.sequencers()));
    node.extensions.get::<Dialects>().set(&config.dialects);
    crate::tablet::hooks::install(&node.extensions, config.hooks);
    node.extensions.get::<GarbageNotes>().load(&config.data_dir);
    let (outward, messages) = mpsc::unbounded_channel();
    let mut threads = start_stages(config, &node, opened, (wiring, outward), syncs, failed);
    let stop = Arc::clone(stop);
    threads.push(spawn_thread("clock", failed, move || {
        clock.keep_bound_ahead(&bound_wanted, &stop).map_err(Error::from)
    }));
    (node, messages, threads)
}

/// The server as request tasks see it, before it knows of any tablet.
pub(crate) fn make_node(
    config: &Config,
    opened: &Opened,
    clock: Arc<Clock>,
    transport: Transport,
    sequencers: Sequencers,
) -> Node {
    let keys = Arc::new(OpenKeys::new(config.keys.clone()));
    Node {
        access: Arc::new(Access::open(config, Arc::clone(&clock))),
        reader: Reader {
            store: Arc::clone(&opened.store) as Arc<dyn Store>,
            cache: Arc::new(RowCache::new(config.memory.row_cache_bytes)),
            clock: Arc::clone(&clock),
            keys: Arc::clone(&keys),
        },
        memory: Arc::clone(&opened.memory),
        leases: Arc::new(Leases::new(clock.elapsed(), opened.lease_ms_max)),
        clock,
        directory: ArcSwap::default(),
        routes: RouteCache::default(),
        floors: Arc::clone(&opened.floors),
        retentions: Arc::clone(&opened.retentions),
        pins: ReadPins::new(),
        sequencers,
        transport,
        peers: Arc::default(),
        witness: Arc::clone(&opened.witness),
        disk: Arc::new(DiskGauge::new(&config.data_dir)),
        stopping: AtomicBool::new(false),
        has_replicas: AtomicBool::new(false),
        resumed_as: AtomicU64::new(0),
        cluster_version: 0.into(),
        tokens: TokenMaker::default(),
        meters: Meters::default(),
        slow: Arc::new(SlowLog::new(config.slow_after)),
        heat: Arc::new(Heat::open(&config.data_dir)),
        keys,
        journals: Arc::new(Journals::new(Arc::clone(&opened.oplog), Arc::clone(&opened.ledger))),
        extensions: Extensions::default(),
    }
}

/// The threads through which a group goes, and that of cuts.
fn start_stages(
    config: &Config,
    node: &Arc<Node>,
    opened: &Opened,
    (wiring, outward): (Wiring, mpsc::UnboundedSender<Outward>),
    syncs: &Arc<SyncWatch>,
    failed: &Arc<Failure>,
) -> Vec<JoinHandle<()>> {
    let (gauge, slow) = (Arc::clone(&node.disk), Arc::clone(&node.slow));
    let Stages { sequencers, log, memory_log, cutter } = wiring.into_stages(Surroundings {
        clock: Arc::clone(&node.clock),
        leases: Arc::clone(&node.leases),
        peers: Arc::clone(&node.peers),
        cache: Arc::clone(&node.reader.cache),
        stores: opened.cut_stores(),
        disk: LogDisk { gauge, syncs: Arc::clone(syncs), slow },
        outward,
        outbox: node.extensions.get(),
        group_bytes_max: config.memory.group_bytes(config.sequencers),
        // As much as a quarter of the budget.
        token_bytes: 2 * config.memory.log_index_bytes,
    });
    let mut threads = vec![
        spawn_thread("log", failed, move || {
            stay_out_of_profiles();
            log.run().map_err(Error::from)
        }),
        spawn_thread("memory log", failed, move || memory_log.run().map_err(Error::from)),
        spawn_thread("cut", failed, move || {
            stay_out_of_profiles();
            cutter.run()
        }),
    ];
    for (handle, sequencer, apply) in sequencers {
        threads.push(spawn_thread("sequencer", failed, move || handle.run(sequencer)));
        threads.push(spawn_thread("apply", failed, move || apply.run()));
    }
    threads
}

/// The thread that flushes, and what stops it.
fn start_flusher(
    config: &Config,
    opened: &Opened,
    node: &Arc<Node>,
    failed: &Arc<Failure>,
) -> (JoinHandle<()>, Arc<AtomicBool>) {
    let stop = Arc::new(AtomicBool::new(false));
    let flusher = Flusher {
        node: Arc::clone(node),
        replicas: Arc::clone(&opened.replicas),
        oplog: Arc::clone(&opened.oplog),
        tokens: Arc::clone(&opened.tokens),
        memtable_bytes: config.memory.flushed_at_bytes(),
        interval: config.flush_interval,
        oplog_bytes_max: config.oplog_bytes_max,
        oplog_entries_max: config.memory.log_entries_max(),
        stop: Arc::clone(&stop),
    };
    let thread = spawn_thread("flusher", failed, move || {
        // It removes old files of the log, for which it writes what stays of them again.
        stay_out_of_profiles();
        flusher.run()
    });
    (thread, stop)
}

/// The other threads that look after the stores.
fn start_upkeep(
    config: &Config,
    node: &Arc<Node>,
    stop: &Arc<AtomicBool>,
    failed: &Arc<Failure>,
) -> Vec<JoinHandle<()>> {
    let memory = MemoryKeeper {
        node: Arc::clone(node),
        stop: Arc::clone(stop),
        runtime: tokio::runtime::Handle::current(),
    };
    let journals = Arc::clone(node.journals.disk());
    let janitor = Janitor { node: Arc::clone(node), gc_interval: config.gc_interval, stop: Arc::clone(stop) };
    let (node, stop) = (Arc::clone(node), Arc::clone(stop));
    vec![
        spawn_thread("regulator", failed, move || {
            let mut regulator = Regulator::default();
            while !stop.load(Ordering::Relaxed) {
                node.reader.store.release();
                rest(&stop, regulator.look(&node.disk.backpressure, &node.reader.store.health()));
            }
            Ok(())
        }),
        spawn_thread("janitor", failed, move || {
            janitor.run();
            Ok(())
        }),
        spawn_thread("memory", failed, move || {
            memory.run();
            Ok(())
        }),
        spawn_thread("journals", failed, move || journals.run()),
    ]
}

/// The thread that works what was removed out of the data files.
fn start_compaction(node: &Node, stop: &Arc<AtomicBool>, failed: &Arc<Failure>) -> JoinHandle<()> {
    let (store, stop) = (Arc::clone(&node.reader.store), Arc::clone(stop));
    spawn_thread("compact", failed, move || {
        while !stop.load(Ordering::Relaxed) {
            if !store.compact_removed()? {
                rest(&stop, limits::LEFTOVERS_PACE);
            }
        }
        Ok(())
    })
}

/// The threads that keep leases.
fn start_promises(
    promises: PromiseThread,
    node: &Arc<Node>,
    syncs: &Arc<SyncWatch>,
    stop: &Arc<AtomicBool>,
    failed: &Arc<Failure>,
) -> Vec<JoinHandle<()>> {
    let (leases, syncs, stop) = (Arc::clone(&node.leases), Arc::clone(syncs), Arc::clone(stop));
    let disk = Arc::clone(&node.disk);
    vec![
        spawn_thread("promises", failed, move || promises.run()),
        spawn_thread("disk-probe", failed, move || {
            while !stop.load(Ordering::Relaxed) {
                if leases.is_asked() {
                    syncs.probe_if_idle();
                }
                disk.set_sync_us(syncs.shortest_us());
                rest(&stop, limits::SILENCE_LOOK_EVERY);
            }
            Ok(())
        }),
    ]
}

/// A named thread whose failure or panic ends the server.
fn spawn_thread(
    name: &'static str,
    failed: &Arc<Failure>,
    body: impl FnOnce() -> Result<(), Error> + Send + 'static,
) -> JoinHandle<()> {
    let failed = Arc::clone(failed);
    let guarded = move || match std::panic::catch_unwind(std::panic::AssertUnwindSafe(body)) {
        Ok(Ok(())) => {}
        Ok(Err(error)) => failed.report(error),
        Err(_) => failed.report(Error::Fatal { what: format!("{name} thread") }),
    };
    let builder = std::thread::Builder::new().name(format!("ebla-{name}"));
    builder.spawn(guarded).expect("the system gives a thread")
}

/// What the link to the masters begins with.
struct Linking {
    config: Config,
    address: String,
    masters: Arc<Masters>,
    journal: Arc<Journal>,
    node: Arc<Node>,
    opened: Opened,
    outward: mpsc::UnboundedReceiver<Outward>,
    resumption: Arc<Resumption>,
    registered: Arc<AtomicBool>,
}

async fn link(linking: Linking) -> Result<(), Error> {
    let Linking { config, address, masters, journal, node, opened, outward, resumption, registered } =
        linking;
    let owed = Owed::new(opened.cut_stores());
    let replicas = opened.replicas;
    let boot_id = uuid::Uuid::now_v7().as_u64_pair().1;
    let registration =
        Registration { address, zone: config.zone, boot_id, memory_bytes: config.memory.total_bytes() };
    let dir = opened.dir;
    let introduction = Introduction {
        registration,
        dir: Arc::clone(&dir),
        node: Arc::clone(&node),
        replicas: Arc::clone(&replicas),
    };
    let (reports, reports_received) = mpsc::unbounded_channel();
    let target = Target {
        node: Arc::clone(&node),
        replicas: Arc::clone(&replicas),
        oplog: opened.oplog,
        tokens: opened.tokens,
        dir: config.data_dir.join("incoming"),
    };
    clear_leftovers(&target.dir, is_of_a_try)?;
    let (failed, mut failures) = mpsc::unbounded_channel();
    let open_copies =
        || AssignedReplicas::new(target, Arc::clone(&resumption), opened.recovered, owed, failed);
    let (session, set) = first_session(&masters, &introduction, &resumption, open_copies).await?;
    let (set, own) = (Arc::new(set), identity(&session.registered, &dir));
    let incarnation = own.run.incarnation;
    info!(server = %own.run.server, %incarnation, "registered");
    node.resumed_as.store(0, Ordering::Release);
    set.register(incarnation);
    node.peers.set_identity(own);
    node.has_replicas.store(true, Ordering::Release);
    set.finish_removals().await?;
    registered.store(true, Ordering::Relaxed);
    let store = Arc::clone(&node.reader.store);
    let forwarding = forward_outward(outward, replicas, store, node.sequencers.clone(), reports);
    let (asked, kept, introduced) = (Arc::clone(&masters), Arc::clone(&journal), introduction.clone());
    let keeping = keep_journal(&asked, &introduced, &kept);
    let link = Link {
        masters,
        journal,
        introduction,
        node,
        set,
        resumption,
        incarnation,
        reports: reports_received,
        told: HashMap::new(),
        last_scan: Default::default(),
    };
    tokio::select! {
        result = link.run(session) => result,
        result = forwarding => result,
        never = keeping => match never {},
        Some(error) = failures.recv() => Err(error),
    }
}

/// Registers, and opens the copies. If no master answers soon, they are opened first and serve what they can.
async fn first_session(
    masters: &Masters,
    introduction: &Introduction,
    resumption: &Resumption,
    open_copies: impl FnOnce() -> AssignedReplicas,
) -> Result<(Session, AssignedReplicas), Error> {
    let mut opening = pin!(open_session(masters, introduction));
    if let Ok(session) = tokio::time::timeout(MASTERS_AWAITED, &mut opening).await {
        return Ok((session?, open_copies()));
    }
    let Some(last_run) = resumption.last_run() else { return Ok((opening.await?, open_copies())) };
    let set = open_copies();
    resumption.resume(last_run).await;
    Ok((opening.await?, set))
}

fn identity(registered: &v1::Registered, dir: &Mutex<DataDir>) -> Identity {
    let generation = dir.lock().expect("no holder of this lock panics").identity().disk_generation;
    let (server, incarnation) = (ServerId(registered.server_id), Incarnation(registered.incarnation));
    let run = ServerRun { server, incarnation };
    Identity { cluster_id: registered.cluster_id.clone(), run, generation }
}
