//! `ebla dev`: a whole cluster in one process, on one data directory.
//!
//! ```text
//! DIR/dev.json            addresses of all roles, so that a restart finds them again
//! DIR/master-1 ..         one directory per master
//! DIR/server-1 ..         one directory per tablet server
//! DIR/certificates        with `--secure`: a CA, and the certificate of all roles
//! DIR/admin.token         with `--secure` or `--auth`: the secret of the roles, which allows everything
//! ```
//!
//! The roles are those of `ebla master` and `ebla tabletserver` and talk over loopback, or by the host of
//! `--advertise`.

use super::dev_http::{self, Door};
use super::dev_plan::{self, Plan};
use super::dev_protection::Protection;
use super::role::{Role, Signals, warn_if_open, warn_if_wildcard};
use crate::again::Died;
use crate::cli::{Dev, Global};
use crate::credential::master_keys;
use crate::http::Pages;
use crate::stderr;
use anyhow::Context as _;
use ebla_client::Client;
use ebla_master::Master;
use ebla_tabletserver::{MemoryShares, TabletServer};
use futures::future::{BoxFuture, FutureExt as _, join_all, select_all};
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

/// How long to wait for every tablet before saying so and continuing.
const READY_WITHIN: Duration = Duration::from_secs(30);

/// How often readiness is looked at.
const READY_LOOK_EVERY: Duration = Duration::from_millis(20);

/// Time for one question to the masters while waiting.
const READY_ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the cluster until a signal or the death of a role.
pub async fn run(global: &Global, args: Dev) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::listen()?;
    let is_first = !args.data_dir.join(dev_plan::FILE).exists();
    let plan = Plan::load_or_make(&args)?;
    run_plan(global, &args, &plan, &mut signals).await.inspect_err(|_| {
        if is_first {
            Plan::forget_unused(&args.data_dir);
        }
    })
}

async fn run_plan(
    global: &Global,
    args: &Dev,
    plan: &Plan,
    signals: &mut Signals,
) -> anyhow::Result<ExitCode> {
    let (door, pages) = (Door::open(args).await?, Pages::default());
    let protection = Protection::new(global, args, plan)?;
    let cluster = tokio::select! {
        started = Cluster::start(plan, args, &protection) => started?,
        () = signals.next() => return Ok(ExitCode::SUCCESS),
    };
    let endpoint = cluster.endpoint.clone();
    warn_if_wildcard(&endpoint);
    if let Some(master) = cluster.masters.first() {
        pages.set_gate(Role::gate(master));
    }
    let url = door.serve(args, &plan.advertised(args)?, &protection, &pages)?;
    let ended = {
        let running = async {
            cluster.wait_until_ready(&endpoint, &protection).await;
            pages.set_ready(true);
            dev_http::announce(url.as_deref());
            announce(&endpoint, &protection);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = running => Ok(()),
            error = cluster.failed() => Err(error),
            () = signals.next() => Ok(()),
        }
    };
    tokio::select! {
        stopped = cluster.stop() => ended.and(stopped)?,
        () = signals.next() => anyhow::bail!("a second signal ended the process at once"),
    }
    Ok(ExitCode::SUCCESS)
}

/// The first line on stdout, and behind it lines that users paste.
fn announce(endpoint: &str, protection: &Protection) {
    let lines = format!("ready endpoints={endpoint}\n{}", protection.exports(endpoint));
    // The reader of stdout may be stuck or gone; the cluster runs on.
    std::thread::spawn(move || {
        stderr::drain();
        let mut out = std::io::stdout().lock();
        let _ = out.write_all(lines.as_bytes()).and_then(|()| out.flush());
    });
}

/// The roles of this process.
struct Cluster {
    /// Where clients find it: the first master that runs.
    endpoint: String,
    masters: Vec<Master>,
    servers: Vec<TabletServer>,
}

impl Cluster {
    /// Starts every role. When one cannot start, those that did are stopped again, unless it is a damaged master
    /// and most others run.
    async fn start(plan: &Plan, args: &Dev, protection: &Protection) -> anyhow::Result<Self> {
        let mut cluster = Self { endpoint: String::new(), masters: Vec::new(), servers: Vec::new() };
        let keys = master_keys(&args.master_keys);
        let peers = plan.peers(&args.data_dir);
        let (bound, advertised) = (plan.bound(args), plan.advertised(args)?);
        let addresses = bound.masters.iter().zip(&advertised.masters);
        let masters = (1_u64..).zip(peers.keys()).zip(addresses).map(|((number, id), (bind, listen))| {
            let data_dir = args.data_dir.join(format!("master-{number}"));
            let config = ebla_master::Config::new(*id, peers.clone(), data_dir);
            let (bind, listen, keys) = (Some(bind.clone()), Some(listen.clone()), keys.clone());
            Master::start(protection.of_master(ebla_master::Config { listen, bind, keys, ..config }))
        });
        let started = join_all(masters).await;
        let first = advertised.masters.iter().zip(&started).find(|(_, master)| master.is_ok());
        cluster.endpoint = first.map(|(address, _)| address.clone()).unwrap_or_default();
        let goes_on = most_run(&started);
        if let Err(error) = keep_started("master", started, &mut cluster.masters) {
            if !goes_on {
                return cluster.give_up(error).await;
            }
            let why = format!("{error:#}");
            tracing::warn!(%why, "the cluster runs without this master");
        }
        let memory = MemoryShares::of_one_among(plan.servers.len(), args.memory);
        let servers =
            (1_u64..).zip(&bound.servers).zip(&advertised.servers).map(|((number, listen), told)| {
                let data_dir = args.data_dir.join(format!("server-{number}"));
                let config = ebla_tabletserver::Config::new(plan.masters.clone(), listen.clone(), data_dir);
                let (keys, accepts_loss) = (keys.clone(), args.accept_loss);
                let advertise = Some(told.clone());
                let config = ebla_tabletserver::Config { advertise, memory, keys, accepts_loss, ..config };
                TabletServer::start(protection.of_server(config))
            });
        let started = keep_started("tablet server", join_all(servers).await, &mut cluster.servers);
        match started {
            Ok(()) => {
                if let (None, Some(master)) = (&protection.tls, cluster.masters.first()) {
                    warn_if_open(master.address());
                }
                Ok(cluster)
            }
            Err(error) => cluster.give_up(error).await,
        }
    }

    async fn give_up(self, error: anyhow::Error) -> anyhow::Result<Self> {
        if let Err(error) = self.stop().await {
            tracing::warn!(%error, "a master or server did not stop cleanly");
        }
        Err(error)
    }

    /// Waits until masters lead and every tablet serves, and says so when that takes too long.
    async fn wait_until_ready(&self, endpoint: &str, protection: &Protection) {
        let ready = async {
            while !self.roles_are_ready() {
                tokio::time::sleep(READY_LOOK_EVERY).await;
            }
            while !every_tablet_serves(endpoint, protection).await {
                tokio::time::sleep(READY_LOOK_EVERY).await;
            }
        };
        if tokio::time::timeout(READY_WITHIN, ready).await.is_err() {
            stderr::print(&format!(
                "warning: some tablets do not serve after {} s, or this process cannot reach {endpoint}: see \
                 `ebla status {}`",
                READY_WITHIN.as_secs(),
                protection.client_flags(endpoint)
            ));
        }
    }

    fn roles_are_ready(&self) -> bool {
        self.masters.iter().all(Role::is_ready) && self.servers.iter().all(Role::is_ready)
    }

    /// Resolves when a role has died.
    async fn failed(&self) -> anyhow::Error {
        let masters = self.masters.iter().map(|master| with_name(Role::failed(master), "a master").boxed());
        let servers =
            self.servers.iter().map(|server| with_name(Role::failed(server), "a tablet server").boxed());
        let all: Vec<BoxFuture<'_, anyhow::Error>> = masters.chain(servers).collect();
        select_all(all).await.0
    }

    /// Stops servers before masters, which thus hear that the servers drain.
    async fn stop(self) -> anyhow::Result<()> {
        let servers = join_all(self.servers.into_iter().map(Role::stop)).await;
        let masters = join_all(self.masters.into_iter().map(Role::stop)).await;
        servers.into_iter().chain(masters).collect::<anyhow::Result<Vec<()>>>().map(|_| ())
    }
}

async fn with_name(failed: impl Future<Output = anyhow::Error>, name: &str) -> anyhow::Error {
    failed.await.context(Died(name.to_owned()))
}

/// Whether most masters run, and only damage keeps the others from it.
fn most_run(masters: &[Result<Master, ebla_master::Error>]) -> bool {
    let running = masters.iter().filter(|master| master.is_ok()).count();
    let is_damaged = |error: &ebla_master::Error| matches!(error, ebla_master::Error::Damaged { .. });
    running * 2 > masters.len() && masters.iter().filter_map(|master| master.as_ref().err()).all(is_damaged)
}

/// Keeps the roles that started; the error of the first that did not.
fn keep_started<R, E>(name: &str, results: Vec<Result<R, E>>, roles: &mut Vec<R>) -> anyhow::Result<()>
where
    E: std::error::Error + Send + Sync + 'static,
{
    let mut first = Ok(());
    for (number, result) in (1..).zip(results) {
        match result {
            Ok(role) => roles.push(role),
            Err(error) if first.is_ok() => {
                let number: u64 = number;
                first = Err(error).with_context(|| format!("{name} {number} cannot start"));
            }
            Err(error) => tracing::warn!(%error, number, "{name} cannot start"),
        }
    }
    first
}

/// Whether the masters know of no tablet without a leader that serves.
async fn every_tablet_serves(endpoint: &str, protection: &Protection) -> bool {
    let builder = Client::builder().endpoints([endpoint]).timeout(READY_ASK_TIMEOUT);
    let Ok(client) = protection.of_client(builder).connect().await else { return false };
    client.admin().status().await.is_ok_and(|status| status.tablets_serving == status.tablets)
}
