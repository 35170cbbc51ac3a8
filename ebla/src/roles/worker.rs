//! A worker: runs SQL, feeds and search, and keeps no rows. It is `ebla worker`, or a part of `ebla dev`.

use super::exposure::{Ports, certificates};
use super::redis::RedisPorts;
use super::role::{warn_if_open, warn_if_wildcard};
use super::s3::S3Port;
use crate::cli::{self, AuthMode, Global, Queries, Work};
use crate::credential::token;
use crate::exit::Failure;
use crate::http::{self, Pages, Settings};
use crate::signals::Signals;
use anyhow::Context as _;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Reason, TlsSettings, v1};
use ebla_feed::{Feeds, Opener};
use ebla_gateway::{Accounts, ConnectionLimit, GrpcPort, Port};
use ebla_kernel::meta::ClusterVersion;
use ebla_keys::KeySource;
use ebla_proto::access::record_tls;
use ebla_proto::hooks::Hooks;
use ebla_query::Services;
use ebla_search::SearchService;
use ebla_sql::{Engine, Sinks};
use ebla_tabletserver::machine;
use ebla_tls::Transport;
use futures::future::OptionFuture;
use ring::digest::{SHA256, digest};
use std::fs::{File, TryLockError};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// By default a worker takes one in so many bytes of the memory, and a statement that share of the worker's.
const MEMORY_SHARE: u64 = 4;

/// Planned statements and feeds yield the CPU to short statements, and to tablet servers on the same machine.
const NICENESS: i32 = 5;

const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);

/// How long statements may take at a stop, and then their connections to hear that the time is up.
const STOP_TIMEOUT: Duration = ebla_postgres::DRAIN_TIMEOUT.saturating_add(Duration::from_millis(500));

/// How long a start waits for a master to tell the version of the cluster.
const VERSION_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a stop waits for a master. Masters also forget a silent worker.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a client may take from reading the list of workers to its call. It does not repeat a call that breaks.
const LEAVE_PAUSE: Duration = Duration::from_millis(200);

/// A claim that is not released by then ends by itself.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// What tablet servers run for schemas and SQL.
pub fn hooks() -> Hooks {
    let mut hooks = Hooks::default();
    (hooks.check, hooks.function) = (Some(ebla_schema::CHECK), Some(ebla_sql::FRAGMENTS));
    (hooks.constraints, hooks.services) = (Some(ebla_sql::CONSTRAINTS), Some(ebla_files::SERVICE));
    hooks
}

pub fn bind(address: &str) -> anyhow::Result<TcpListener> {
    let bound =
        TcpListener::bind(address).and_then(|listener| listener.set_nonblocking(true).map(|()| listener));
    bound.with_context(|| format!("cannot serve SQL at {address}: give a free address"))
}

/// Refuses defaults with which the Postgres port could start no session.
pub fn check_settings(queries: &Queries) -> anyhow::Result<()> {
    ebla_sql::check_default_settings(&queries.postgres_setting)
        .map_err(|error| Failure::usage(format!("--postgres-setting: {error}")).into())
}

/// Locks the directory of temporary files, and deletes those that a killed worker has left.
fn open_spill(data_dir: &Path, spill: &Path) -> anyhow::Result<File> {
    let is_own = |name: &str| matches!(name, "search" | "spill") || name.starts_with("addresses-");
    let created = ebla_durable::create_private_entries(data_dir, is_own)
        .and_then(|()| ebla_durable::create_private_dir(spill));
    let opened = created.and_then(|()| File::open(spill));
    let lock =
        opened.with_context(|| format!("cannot create {}: give a writable --data-dir", spill.display()))?;
    // Two workers would delete each other's files. Some file systems cannot lock a directory.
    if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
        anyhow::bail!("another worker uses {}: give each worker its own --data-dir", spill.display());
    }
    for entry in std::fs::read_dir(spill)?.flatten() {
        if entry.file_name().to_str().is_some_and(Engine::is_temporary) {
            std::fs::remove_dir_all(entry.path()).ok();
        }
    }
    Ok(lock)
}

/// What a worker starts with.
pub struct Plan<'a> {
    pub listener: TcpListener,
    pub advertised: String,
    pub postgres: Option<TcpListener>,
    pub data_dir: &'a Path,
    /// The file in which it keeps the addresses of the cluster.
    pub addresses: Option<PathBuf>,
    pub memory: Option<u64>,
    pub queries: &'a Queries,
    pub cluster: &'a Settings,
    pub does: &'a [Work],
    pub master_keys: Option<KeySource>,
    /// Its announcements and its feeds use this token, or its certificate.
    pub token: Option<String>,
}

/// A running worker.
pub struct Worker {
    pub about: v1::Worker,
    engine: Arc<Engine>,
    accounts: Arc<Accounts>,
    grpc: Port,
    postgres: Option<Port>,
    feeds: Arc<Feeds>,
    /// Dropping the sender ends the task of the feeds.
    following: (oneshot::Sender<()>, JoinHandle<()>),
    _threads: [Threads; 2],
    _lock: File,
}

/// Statements have their own runtimes: they need deep stacks, and must not delay the rest of the process.
struct Threads(Option<Runtime>);

impl Threads {
    fn start(name: &str, niceness: Option<i32>) -> std::io::Result<Self> {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        runtime.enable_all().thread_name(name).thread_stack_size(ebla_sql::limits::STACK_BYTES);
        runtime.max_blocking_threads(ebla_sql::limits::THREADS_MAX);
        if let Some(niceness) = niceness {
            runtime.on_thread_start(move || _ = rustix::process::setpriority_process(None, niceness));
        }
        Ok(Self(Some(runtime.build()?)))
    }

    fn handle(&self) -> &Handle {
        self.0.as_ref().expect("it runs until it is dropped").handle()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Worker {
    pub fn start(plan: Plan<'_>) -> anyhow::Result<Self> {
        let Settings { endpoints, tls, zone, .. } = plan.cluster.clone();
        let spill = plan.data_dir.join("spill");
        let lock = open_spill(plan.data_dir, &spill)?;
        let memory = plan.memory.unwrap_or_else(|| machine::memory_budget(MEMORY_SHARE));
        let builder =
            plan.addresses.into_iter().fold(plan.cluster.client(plan.token), ebla_client::Builder::remember);
        let feeds = Feeds::new(plan.advertised.clone(), builder, plan.master_keys);
        let search = SearchService::new(Arc::clone(&feeds), plan.data_dir.join("search"), memory.try_into()?);
        let engine = Engine::new(
            memory.try_into()?,
            plan.queries.query_memory.unwrap_or(memory / MEMORY_SHARE).try_into()?,
            spill,
            Arc::clone(&feeds),
        );
        let accounts = Arc::new(Accounts::new(endpoints.clone(), tls.clone(), zone.clone()));
        let (transport, needs_tls) = (
            Transport::of_server(tls.as_ref(), &plan.advertised)?,
            tls.as_ref().is_some_and(TlsSettings::proves_servers),
        );

        let (background, sessions) =
            (Threads::start("sql", Some(NICENESS))?, Threads::start("sql-port", None)?);
        engine.compute_on(background.handle().clone());
        let entered = sessions.handle().enter();
        let openers = plan.does.iter().filter_map(|work| match work {
            Work::Sql => None,
            Work::Feeds => Some(Arc::new(Sinks) as Arc<dyn Opener>),
            Work::Search => Some(Arc::clone(&search) as _),
        });
        let (stop, stopped) = oneshot::channel();
        let (recovering, of_sessions) = (Arc::clone(&feeds), Arc::clone(&engine));
        let stopped = async move {
            tokio::select! {
                _ = stopped => {}
                never = ebla_sql::recover_commits(&recovering) => match never {},
                never = ebla_sql::relink_restored(&recovering) => match never {},
                never = ebla_sql::end_orphaned_sessions(&of_sessions) => match never {},
            }
        };
        let following = (stop, background.handle().spawn(Arc::clone(&feeds).run(openers.collect(), stopped)));
        let services = Services {
            engine: plan.does.contains(&Work::Sql).then(|| Arc::clone(&engine)),
            feeds: Arc::clone(&feeds),
            search,
            accounts: Arc::clone(&accounts),
        };
        let port = GrpcPort::new(
            plan.listener.try_into()?,
            ConnectionLimit::of_process(),
            transport.clone(),
            needs_tls,
        );
        let (grpc, mut postgres, mut driver_address) = (services.start(port), None, String::new());
        if let Some(listener) = plan.postgres {
            driver_address = listener
                .local_addr()
                .inspect(|bound| {
                    if tls.is_none() {
                        warn_if_open(*bound)
                    }
                })?
                .to_string();
            let server = ebla_postgres::Server::new(
                Arc::clone(&engine),
                Arc::clone(&accounts),
                tls.as_ref().map(|_| transport),
            )
            .with_defaults(plan.queries.postgres_setting.clone());
            let server =
                if plan.queries.postgres_plaintext { server.with_plaintext_tokens() } else { server };
            postgres = Some(server.start(listener.try_into()?, ConnectionLimit::of_process()));
        }
        drop(entered);

        let (zone, version) =
            (zone.unwrap_or_else(|| "default".to_owned()), env!("CARGO_PKG_VERSION").to_owned());
        let does = plan.does.iter().map(|work| format!("{work:?}").to_lowercase()).collect();
        let about = v1::Worker { address: plan.advertised, zone, driver_address, version, queries: 0, does };
        Ok(Self {
            about,
            engine,
            accounts,
            grpc,
            postgres,
            feeds,
            following,
            _threads: [sessions, background],
            _lock: lock,
        })
    }

    pub async fn announce(&self, leaves: bool) -> Result<(), Error> {
        let worker = v1::Worker { queries: self.engine.running() as u32, ..self.about.clone() };
        metrics::gauge!("ebla_sql_running").set(worker.queries);
        metrics::gauge!("ebla_sql_queued").set(self.engine.queued() as f64);
        metrics::gauge!("ebla_sql_memory_bytes").set(self.engine.memory_bytes() as f64);
        self.feeds
            .client()
            .await?
            .internal()
            .announce_worker(&v1::AnnounceWorkerRequest { worker: Some(worker), leaves })
            .await
    }

    /// Announces it for ever, and warns when that begins to fail.
    pub async fn stay_announced(&self) {
        let mut was_heard = true;
        loop {
            tokio::time::sleep(ANNOUNCE_EVERY).await;
            let announced = self.announce(false).await;
            if let (true, Err(error)) = (std::mem::replace(&mut was_heard, announced.is_ok()), announced) {
                tracing::warn!(%error, "no master hears this worker, so clients do not find it");
            }
        }
    }

    /// Closes the ports, lets transactions and statements end, and releases the claims of its feeds. The gRPC port
    /// stays open until its `callers` have ended.
    pub async fn stop(self, callers: impl Future<Output = ()>) {
        let postgres = OptionFuture::from(self.postgres.map(|port| port.stop(STOP_TIMEOUT)));
        tokio::join!(postgres, async {
            callers.await;
            self.grpc.stop(STOP_TIMEOUT).await;
        });
        drop(self.following.0);
        tokio::time::timeout(RELEASE_TIMEOUT, self.following.1).await.ok();
    }

    /// Waits until a master knows it.
    async fn join(&self, auth: Option<AuthMode>) -> anyhow::Result<()> {
        while let Err(error) = self.announce(false).await {
            if matches!(error.reason(), Reason::Unauthenticated | Reason::PermissionDenied) {
                return Err(error)
                    .context("a worker needs a server's certificate, or an admin token in --token-file");
            }
            tracing::warn!(%error, "the worker waits for a master");
            tokio::time::sleep(ANNOUNCE_EVERY).await;
        }
        if auth == Some(AuthMode::Required)
            && self.accounts.of(None).get().await?.authenticate().await.is_ok()
        {
            return Err(Failure::usage(
                "the cluster accepts callers without a token: start its masters with --auth required, or this \
                 worker with --auth off",
            )
            .into());
        }
        Ok(())
    }
}

/// Other masters may be those of another cluster, so each list has its own file.
fn addresses_name(masters: &[String]) -> String {
    let hash = digest(&SHA256, masters.join(",").as_bytes());
    format!("addresses-{}", ebla_proto::hex::to_hex(&hash.as_ref()[..8]))
}

/// Refuses a public port for a cluster that accepts callers without a token, and waits until a server tells.
async fn check_public_ports(args: &cli::Worker, cluster: &Settings, addresses: &Path) -> anyhow::Result<()> {
    let (listen, http, postgres) =
        (args.listen.as_slice(), args.http.as_deref(), args.queries.postgres.as_deref());
    let Some(port) = (Ports { listen, http, postgres, bigtable: None, web: &args.web }).public()? else {
        return Ok(());
    };
    let tls = cluster.tls.clone().map(|tls| TlsSettings { own: None, ..tls });
    let stranger = Settings { tls, ..cluster.clone() }.client(None).remember(addresses.to_owned());
    while let Err(error) = async { stranger.clone().connect().await?.authenticate().await }.await {
        if error.reason() == Reason::Unauthenticated {
            return Ok(());
        }
        tracing::warn!(%error, "the worker opens its ports when it knows that the cluster requires tokens");
        tokio::time::sleep(ANNOUNCE_EVERY).await;
    }
    Err(Failure::usage(format!(
        "{port} serves other machines, and the cluster accepts callers without a token: start its masters and \
         tablet servers with --auth required, or this worker with --auth off to allow every caller"
    ))
    .into())
}

/// Refuses to work for masters of an earlier release whose cluster is too old: its other workers could not read what
/// this one writes. A worker also starts without masters, and those of this release answer only after their migration.
async fn check_cluster_version(cluster: &Settings, token: Option<String>) -> anyhow::Result<()> {
    let status = async { cluster.client(token).connect().await?.admin().status().await };
    match tokio::time::timeout(VERSION_TIMEOUT, status).await {
        // A new cluster gets its version just before its id.
        Ok(Ok(status))
            if !status.cluster_id.is_empty() && status.cluster_version < ClusterVersion::OLDEST.0 =>
        {
            Err(Failure::refused(ClusterVersion::TOO_OLD).into())
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Refuses flags that contradict each other.
fn check_flags(args: &cli::Worker) -> anyhow::Result<()> {
    if args.queries.postgres.is_some() && !args.does.contains(&Work::Sql) {
        return Err(Failure::usage("--postgres needs a worker that runs SQL: add sql to --does").into());
    }
    if args.queries.postgres.is_none() && !args.queries.postgres_setting.is_empty() {
        return Err(Failure::usage("--postgres-setting needs a port: add --postgres HOST:PORT").into());
    }
    check_settings(&args.queries)
}

/// `ebla worker`.
pub async fn run(global: &Global, args: cli::Worker) -> anyhow::Result<ExitCode> {
    check_flags(&args)?;
    let (mut signals, pages) = (Signals::listen()?, Pages::without_gate());
    let (listen, data_dir) =
        (args.listen.clone().unwrap_or_default(), args.data_dir.clone().unwrap_or_default());
    let cluster = Settings {
        endpoints: args.masters.clone().into(),
        tls: certificates(global, &data_dir)?,
        origins: args.web.origins(args.http.as_deref()),
        apps: args.web.http_apps.clone(),
        zone: Some(args.zone.clone()),
    };
    let addresses = data_dir.join(addresses_name(cluster.endpoints.given()));
    if args.auth.is_none() {
        tokio::select! {
            checked = check_public_ports(&args, &cluster, &addresses) => checked?,
            () = signals.next() => return Ok(ExitCode::SUCCESS),
        }
    }
    let listener = bind(&listen)?;
    let listen = if listen.ends_with(":0") { listener.local_addr()?.to_string() } else { listen };
    if cluster.tls.is_none() {
        warn_if_open(listener.local_addr()?);
    }
    let token = token(global)?;
    check_cluster_version(&cluster, token.clone()).await?;
    let s3 = S3Port::start(&args.web, &cluster, token.clone()).await?;
    let redis = RedisPorts::start(&args.web, &cluster).await?;
    let worker = Worker::start(Plan {
        listener,
        advertised: args.advertise.map_or_else(|| listen.clone(), |advertised| advertised.of(&listen)),
        postgres: args.queries.postgres.as_deref().map(bind).transpose()?,
        addresses: Some(addresses),
        data_dir: &data_dir,
        memory: args.memory,
        queries: &args.queries,
        cluster: &cluster,
        does: &args.does,
        master_keys: args.master_keys.source(),
        token,
    })?;
    if cluster.tls.is_some() {
        record_tls(&data_dir);
    }
    warn_if_wildcard(&worker.about.address);
    let listener = OptionFuture::from(args.http.as_deref().map(http::bind)).await.transpose()?;
    let web = http::start(listener, pages.clone(), cluster).await?;
    let serve = async {
        worker.join(args.auth).await?;
        pages.set_ready(true);
        tracing::info!(address = %worker.about.address, "worker serves");
        worker.stay_announced().await;
        Ok(())
    };
    let ended = tokio::select! {
        ended = serve => ended,
        () = signals.next() => Ok(()),
    };
    pages.set_ready(false);
    // Probes get answers meanwhile, and statements over HTTP go to other workers.
    let stopping = async {
        tokio::time::timeout(LEAVE_TIMEOUT, worker.announce(true)).await.ok();
        tokio::join!(worker.stop(tokio::time::sleep(LEAVE_PAUSE)), s3.stop(), redis.stop());
        web.stop().await;
    };
    tokio::select! {
        () = stopping => ended.map(|()| ExitCode::SUCCESS),
        () = signals.next() => anyhow::bail!("a second signal ended the process at once"),
    }
}
