//! One master process: starting its parts in order, and ending them in order.

use crate::access::Access;
use crate::backup::{self, Backups};
use crate::balancer::Balancer;
use crate::clock;
use crate::config::Config;
use crate::controller::Controller;
use crate::error::Error;
use crate::forming::{Forming, check_cluster, join, until_claimed, until_removed};
use crate::identity::{DataDir, Discard, Identity};
use crate::keys::Keys;
use crate::limits::{STOP_TIMEOUT, TRANSFER_TIMEOUT};
use crate::liveness::Liveness;
use crate::raft::node::{Input, Options, Raft, spawn};
use crate::raft::storage::Storage;
use crate::raft::transport::Outbox;
use crate::raft::view::View;
use crate::roster::Roster;
use crate::server::{listen, serve};
use crate::service::Shared;
use crate::service::keys::keep_wrapped;
use crate::service::peer_reports::PeerProtection;
use crate::service::warning_counts;
use ebla_kernel::meta::{ClusterVersion, State};
use ebla_proto::access::Gate;
use ebla_tls::{Listener, Network, Transport};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A running master. Dropping it ends it at once, as a crash would.
pub struct Master {
    address: SocketAddr,
    gate: Gate,
    raft: Raft,
    roster: Arc<Roster>,
    outbox: Outbox,
    stopping: watch::Sender<bool>,
    failure: FailureSender,
    serving: tokio::task::JoinHandle<()>,
    tasks: JoinSet<()>,
    thread: ThreadSlot,
    discard: Discard,
}

type FailureSender = Arc<watch::Sender<Option<Arc<Error>>>>;
type ThreadSlot = Arc<Mutex<Option<JoinHandle<()>>>>;

/// What taking part in the group needs, once this master may.
struct Start {
    config: Config,
    dir: DataDir,
    identity: Identity,
    storage: Storage,
    raft: Raft,
    roster: Arc<Roster>,
    inputs: mpsc::Receiver<Input>,
    outbox: Outbox,
    controller: Controller,
    events: tokio::sync::mpsc::Receiver<crate::controller::Event>,
    thread: ThreadSlot,
}

/// What a master has once nothing speaks against its start.
struct Opened {
    identity: Identity,
    storage: Storage,
    state: State,
    forming: Forming,
    listener: Listener,
}

impl Master {
    /// Starts a master. It listens when this returns; it takes part in the group as soon as
    /// the group lets it (see [`Master::is_ready`]). One that joins a cluster first waits until that cluster
    /// takes it in.
    ///
    /// # Errors
    /// [`Error`] when the configuration, the data directory or a peer speaks against it.
    pub async fn start(config: Config) -> Result<Self, Error> {
        Self::start_within(config, None).await
    }

    /// As [`Master::start`], inside the network of an embedded database if there is one.
    ///
    /// # Errors
    /// As [`Master::start`].
    pub fn start_within(
        config: Config,
        network: Option<Network>,
    ) -> Pin<Box<dyn Future<Output = Result<Self, Error>> + Send>> {
        // Without the box, every calling crate would compile this future and all tasks that it spawns.
        Box::pin(Self::launch(config, network))
    }

    async fn launch(config: Config, network: Option<Network>) -> Result<Self, Error> {
        config.check()?;
        let transport = Transport::of_server(config.tls.as_ref(), config.address())?;
        let transport = transport.showing(config.credential.clone()).within(network);
        let dir = DataDir::open(&config.data_dir)?;
        let Opened { identity, storage, state, forming, listener } =
            open(&config, &dir, &transport).await.inspect_err(|_| dir.discard_if_unused())?;
        let config = Config { id: identity.id, ..config };
        let roster = Arc::new(Roster::new(identity.peers.clone(), state.master_group()));
        roster.hear(config.id, config.address());
        let (raft, inputs) = Raft::new(Arc::new(View::new(state)));
        let liveness = Arc::new(Liveness::new());
        let access = Arc::new(Access::new(&config, &liveness, raft.view()));
        access.record(&config, raft.view());
        let (gate, discard) = (access.gate.clone(), dir.discard.clone());
        let keys = Arc::new(Keys::new(config.keys.clone(), raft.view()));
        let outbox = Outbox::new(raft.view(), (&transport, gate.clone()), config.address());
        outbox.follow(config.id, &roster.all());
        config.peers.iter().for_each(|(id, address)| outbox.suggest(*id, address));
        let mut tasks = JoinSet::new();
        let address = listener.address().map_err(Error::io("reading its own address"))?;
        let (stopping, stop) = watch::channel(false);
        let known = (Arc::clone(&roster), Arc::clone(&keys));
        let (controller, sender, events) =
            Controller::new(raft.clone(), Arc::clone(&liveness), known, config.settings());
        let (weak, interval) = (sender.downgrade(), config.balance_interval);
        let watched = (raft.clone(), Arc::clone(&liveness), Arc::clone(&keys));
        let balancer = Arc::new(Balancer::new(watched, weak, interval, transport.clone()));
        tasks.spawn(Arc::clone(&balancer).follow());
        tasks.spawn(Arc::clone(&balancer).run());
        tasks.spawn(follow(raft.clone(), Arc::clone(&access), Arc::clone(&keys)));
        let shared = Shared {
            id: config.id,
            roster: Arc::clone(&roster),
            cluster_id: identity.cluster_id.clone(),
            raft: raft.clone(),
            outbox: outbox.clone(),
            liveness,
            access,
            keys,
            balancer,
            backups: Arc::new(Backups::new(config.data_dir.clone())),
            transport,
            protection: Arc::new(PeerProtection::default()),
            versions: Arc::default(),
            naming: Arc::default(),
            renewals: Arc::default(),
            claims: Arc::new(watch::channel(String::new()).0),
            stopping: stop,
        };
        let failure: FailureSender = Arc::new(watch::channel(None).0);
        start_keepers(&mut tasks, &shared, identity.directory_id, &failure);
        let claimed =
            until_claimed(shared.clone(), identity.directory_id, dir.was_empty.then(|| discard.clone()));
        tasks.spawn(report(claimed, Arc::clone(&failure)));
        let server = serve(shared, sender, identity.directory_id, !identity.directories.is_empty(), listener);
        let serving = tokio::spawn(report(server, Arc::clone(&failure)));
        let thread = ThreadSlot::default();
        let start = Start {
            config,
            dir,
            identity,
            storage,
            raft: raft.clone(),
            roster: Arc::clone(&roster),
            inputs,
            outbox: outbox.clone(),
            controller,
            events,
            thread: Arc::clone(&thread),
        };
        tasks.spawn(report(start.take_part(forming), Arc::clone(&failure)));
        Ok(Self { address, gate, raft, roster, outbox, stopping, failure, serving, tasks, thread, discard })
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The gate that checks the rights of its callers.
    #[must_use]
    pub fn gate(&self) -> &Gate {
        &self.gate
    }

    /// Whether it knows who leads the group, and has metadata that needs no migration.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let view = self.raft.view();
        view.role().leader.is_some() && view.state().cluster_version() >= ClusterVersion::OLDEST
    }

    /// Whether it leads the group.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.raft.view().role().leading
    }

    /// Hands leadership over if another master can take it, then ends cleanly.
    ///
    /// # Errors
    /// What had failed before, if anything had.
    pub async fn stop(mut self) -> Result<(), Error> {
        self.give_leadership_away().await;
        self.stopping.send_replace(true);
        self.stop_thread().await;
        self.tasks.shutdown().await;
        // One of the tasks may have started the thread meanwhile.
        self.stop_thread().await;
        self.outbox.end();
        if timeout(STOP_TIMEOUT, &mut self.serving).await.is_err() {
            self.serving.abort();
        }
        let failure = self.failure.borrow().clone();
        failure.map_or(Ok(()), |error| Err(Error::Failed(error)))
    }

    /// Waits until the Raft thread, if there is one, has released the data directory.
    async fn stop_thread(&self) {
        let Some(thread) = take_thread(&self.thread) else { return };
        let raft = self.raft.clone();
        let stop = move || {
            raft.stop();
            thread.join()
        };
        // A panic was reported by the thread itself.
        let _ = tokio::task::spawn_blocking(stop).await;
    }

    /// Ends at once as a drop does, and blocks until its thread has released the data directory.
    pub fn crash(self) {
        if let Some(thread) = take_thread(&self.thread) {
            self.raft.stop();
            // A panic was reported by the thread itself.
            let _ = thread.join();
        }
    }

    /// Ends a master that has failed. One that was refused with a new data directory leaves it empty.
    pub async fn abandon(self) {
        if self.discard.is_ordered() {
            // The caller has the error.
            let _ = self.stop().await;
        }
    }

    /// Resolves when the master has failed and the process must end.
    pub fn failed(&self) -> impl Future<Output = Error> + use<> {
        let mut failure = self.failure.subscribe();
        async move {
            match failure.wait_for(Option::is_some).await {
                Ok(error) => error.clone().map_or(Error::ThreadEnded, Error::Failed),
                Err(_) => Error::ThreadEnded,
            }
        }
    }

    async fn give_leadership_away(&self) {
        if self.roster.voters() == 1 || !self.is_leader() {
            return;
        }
        let mut role = self.raft.view().watch_role();
        if self.raft.send(Input::TransferAway).is_ok() {
            // If no master can take it now, the others elect one when they are back.
            let _ = timeout(TRANSFER_TIMEOUT, role.wait_for(|role| !role.leading)).await;
        }
    }
}

/// Opens the data directory and takes the port. A master that joins waits until the cluster takes it in.
async fn open(config: &Config, dir: &DataDir, transport: &Transport) -> Result<Opened, Error> {
    let identity = dir.identity(config, clock::random_id())?;
    let is_new = identity.id == 0;
    let identity = if is_new { join(config, dir, &identity, transport).await? } else { identity };
    let (storage, state) = Storage::open(dir.path(), identity.founders(), !identity.directories.is_empty())?;
    if !is_new {
        let ours = state.cluster_id().or_else(|| storage.cluster_of_log());
        check_cluster(&config.joins, &identity, ours, transport).await?;
    }
    let mut forming = Forming::new(&identity, transport.clone(), dir.discard.clone());
    if identity.directories.is_empty() {
        // Before it serves: the directory may be discarded only while no peer knows its number.
        forming.ask_all().await?;
    }
    // A master that has waited to join may hold its port for another moment.
    let patience = if is_new { STOP_TIMEOUT } else { Duration::ZERO };
    let listener = listen(transport, config.bound_address(), patience).await?;
    Ok(Opened { identity, storage, state, forming, listener })
}

/// Starts the tasks that look after the cluster and after the place of this master in it.
fn start_keepers(tasks: &mut JoinSet<()>, shared: &Shared, directory_id: u64, failure: &FailureSender) {
    tasks.spawn(crate::system_tables::keep(shared.clone()));
    tasks.spawn(crate::service::edit_tables::expire_leases(shared.clone()));
    tasks.spawn(crate::service::growth::run(shared.clone()));
    tasks.spawn(crate::service::marks::recover(shared.clone()));
    tasks.spawn(crate::service::retired_tables::purge(shared.clone()));
    tasks.spawn(crate::service::key_refresh::run(shared.clone()));
    tasks.spawn(keep_wrapped(shared.clone()));
    tasks.spawn(warning_counts::keep(shared.clone()));
    tasks.spawn(backup::run(shared.clone()));
    tasks.spawn(backup::timeline::run(shared.clone()));
    tasks.spawn(report(crate::service::migration::migrate(shared.clone()), Arc::clone(failure)));
    tasks.spawn(report(until_removed(shared.clone(), directory_id), Arc::clone(failure)));
}

/// Keeps what this master knows of access tokens and keys with the applied state, until the master ends.
async fn follow(raft: Raft, access: Arc<Access>, keys: Arc<Keys>) {
    let mut changes = raft.view().watch_changes();
    loop {
        access.catch_up(raft.view());
        keys.catch_up(raft.view());
        // The state has changes that were missed here, too.
        if matches!(changes.recv().await, Err(RecvError::Closed)) {
            return;
        }
    }
}

impl Drop for Master {
    fn drop(&mut self) {
        self.stopping.send_replace(true);
        self.serving.abort();
        self.outbox.end();
        self.raft.view().end();
        // A full inbox: the thread ends when the last sender is gone.
        let _ = self.raft.send(Input::Stop);
    }
}

fn take_thread(slot: &ThreadSlot) -> Option<JoinHandle<()>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// Runs a part and remembers how it failed, if it did.
async fn report(part: impl Future<Output = Result<(), Error>>, failure: FailureSender) {
    if let Err(error) = part.await {
        tracing::error!(%error, "this master failed");
        failure.send_if_modified(|present| {
            let first = present.is_none();
            if first {
                *present = Some(Arc::new(error));
            }
            first
        });
    }
}

impl Start {
    /// Waits until the group lets this master in, then runs thread and controller.
    async fn take_part(mut self, forming: Forming) -> Result<(), Error> {
        let mut founding = None;
        if self.identity.directories.is_empty() {
            let (directories, version) = forming.wait().await?;
            (self.identity.directories, founding) = (directories, Some(version));
            self.storage.begin()?;
            self.dir.store(&self.identity)?;
        }
        let directories: BTreeMap<u64, u64> = self.identity.directories.clone();
        let options = Options {
            id: self.config.id,
            roster: self.roster,
            run: clock::random_id(),
            snapshot_entries: self.config.snapshot_entries,
            founding,
        };
        let (thread, mut failure) =
            spawn(options, self.storage, &self.raft, self.inputs, self.outbox, self.dir)?;
        *self.thread.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
        let (view, data_dir) = (Arc::clone(self.raft.view()), self.config.data_dir);
        let telling = async {
            if founding.is_some() {
                tell_founded(&view, &data_dir).await;
            }
            std::future::pending::<Infallible>().await
        };
        let failed = async {
            let failed = failure.wait_for(Option::is_some).await.map(|error| error.clone());
            match failed {
                Ok(error) => error,
                // It ended without a failure: it was told to.
                Err(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            error = failed => Err(error.map_or(Error::ThreadEnded, Error::Failed)),
            () = self.controller.run(directories, self.events) => Ok(()),
            never = telling => match never {},
        }
    }
}

/// Says that there is a new cluster. Its masters had empty directories, and perhaps not by intent.
async fn tell_founded(view: &View, data_dir: &Path) {
    let mut applied = view.watch_applied();
    let cluster = loop {
        let cluster = view.state().cluster_id();
        if let Some(cluster) = cluster {
            break cluster;
        }
        if applied.changed().await.is_err() {
            return;
        }
    };
    tracing::info!(
        "founded the new cluster {cluster}, because {} was empty. If this master had a cluster before, stop \
         it, and start it with the --data-dir of that one; if that is lost, run `ebla masters rebuild`",
        data_dir.display()
    );
}
