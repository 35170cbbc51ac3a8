//! Starts and stops masters and tablet servers in one process.

use crate::error::Error;
use crate::limits::{POLL_INTERVAL, READY_TIMEOUT, STATUS_TIMEOUT};
use crate::settings::Settings;
use ebla_master::Master;
use ebla_tabletserver::{OpenFiles, TabletServer};
use futures::future::{FutureExt as _, join_all, select_all};
use std::mem::take;
use tokio::time::{sleep, timeout};

const MASTER: &str = "master";
const SERVER: &str = "tablet server";

/// The roles of a process.
pub struct Cluster {
    settings: Settings,
    endpoint: String,
    masters: Vec<Master>,
    servers: Vec<TabletServer>,
    /// The files of the servers, where the process goes on after them.
    files: Vec<OpenFiles>,
}

impl Cluster {
    /// Starts every role.
    ///
    /// # Errors
    /// When one cannot start, unless it is a damaged master and most others run. The others are then stopped.
    pub async fn start(settings: Settings) -> Result<Self, Error> {
        let (masters, servers, files) = (Vec::new(), Vec::new(), Vec::new());
        let mut cluster = Self { settings, endpoint: String::new(), masters, servers, files };
        let Err(error) = cluster.start_roles().await else { return Ok(cluster) };
        if let Err(error) = cluster.stop().await {
            tracing::warn!(error = &error as &dyn std::error::Error, "a failed start was not undone cleanly");
        }
        Err(error)
    }

    async fn start_roles(&mut self) -> Result<(), Error> {
        let (settings, network) = (&self.settings, &self.settings.network);
        let started =
            join_all(settings.masters().map(|config| Master::start_within(config, network.clone()))).await;
        let first = settings.advertised.masters.iter().zip(&started).find(|(_, master)| master.is_ok());
        self.endpoint = first.map(|(address, _)| address.clone()).unwrap_or_default();
        let goes_on = most_run(&started);
        match keep_started(MASTER, started, &mut self.masters) {
            Err(Error::Start { number, source, .. }) if goes_on => {
                let why = &*source as &dyn std::error::Error;
                tracing::warn!(number, why, "the cluster runs without this master");
            }
            kept => kept?,
        }
        let servers = settings.servers().map(|config| TabletServer::start_within(config, network.clone()));
        let kept = keep_started(SERVER, join_all(servers).await, &mut self.servers);
        if network.is_some() {
            self.files = self.servers.iter().map(TabletServer::open_files).collect();
        }
        kept
    }

    /// The advertised address of the first master that runs.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// The first master that runs.
    #[must_use]
    pub fn master(&self) -> &Master {
        self.masters.first().expect("a cluster has started with most of its masters")
    }

    /// The first tablet server that runs.
    #[must_use]
    pub fn server(&self) -> Option<&TabletServer> {
        self.servers.first()
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Waits until a master leads and every tablet serves. False if that takes more than [`READY_TIMEOUT`].
    pub async fn until_ready(&self) -> bool {
        let ready = async {
            while !(self.roles_are_ready() && self.every_tablet_serves().await) {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(READY_TIMEOUT, ready).await.is_ok()
    }

    fn roles_are_ready(&self) -> bool {
        self.masters.iter().all(Master::is_ready) && self.servers.iter().all(TabletServer::is_ready)
    }

    async fn every_tablet_serves(&self) -> bool {
        let builder = self.settings.admin_client(&self.endpoint).timeout(STATUS_TIMEOUT);
        let Ok(client) = builder.connect().await else { return false };
        client.admin().status().await.is_ok_and(|status| status.tablets_serving == status.tablets)
    }

    /// Resolves when a role has died.
    pub fn failed(&self) -> impl Future<Output = Error> + use<> {
        let masters = self.masters.iter().map(|master| master.failed().map(died(MASTER)).boxed());
        let servers = self.servers.iter().map(|server| server.failed().map(died(SERVER)).boxed());
        select_all(masters.chain(servers)).map(|(error, ..)| error)
    }

    /// Stops every role cleanly. The servers stop first, so the masters learn of it.
    ///
    /// # Errors
    /// When a role has failed, or its files stay open.
    pub async fn stop(mut self) -> Result<(), Error> {
        join_all(self.servers.iter_mut().map(TabletServer::drain)).await;
        let servers = join_all(take(&mut self.servers).into_iter().map(TabletServer::finish)).await;
        // Otherwise the masters would wait for the open calls of clients.
        self.disconnect();
        let masters = join_all(take(&mut self.masters).into_iter().map(Master::stop)).await;
        let closed = join_all(take(&mut self.files).into_iter().map(OpenFiles::close)).await;
        servers.into_iter().collect::<Result<(), _>>().map_err(|error| Error::Stop(error.into()))?;
        masters.into_iter().collect::<Result<(), _>>().map_err(|error| Error::Stop(error.into()))?;
        if closed.contains(&false) {
            return Err(Error::Stop("a task still uses its files: wait before you open it again".into()));
        }
        Ok(())
    }

    /// Ends every role at once, and blocks until their threads have ended. [`Self::stop`] then closes the files.
    pub(crate) fn crash(&mut self) {
        self.disconnect();
        self.servers.drain(..).for_each(TabletServer::crash);
        self.masters.drain(..).for_each(Master::crash);
    }

    fn disconnect(&self) {
        if let Some(network) = &self.settings.network {
            network.close();
        }
    }
}

impl Drop for Cluster {
    /// No thread of an embedded server outlives it. A process that its roles own ends anyway.
    fn drop(&mut self) {
        if self.settings.network.is_some() {
            self.crash();
        }
    }
}

fn died<E: std::error::Error + Send + Sync + 'static>(role: &'static str) -> impl FnOnce(E) -> Error {
    move |error| Error::Died { role, source: error.into() }
}

/// Whether most masters run, and only damage keeps the others from it.
fn most_run(masters: &[Result<Master, ebla_master::Error>]) -> bool {
    let running = masters.iter().filter(|master| master.is_ok()).count();
    let is_damaged = |error: &ebla_master::Error| matches!(error, ebla_master::Error::Damaged { .. });
    running * 2 > masters.len() && masters.iter().filter_map(|master| master.as_ref().err()).all(is_damaged)
}

/// Keeps the roles that started. The error is that of the first that did not.
fn keep_started<R, E>(role: &'static str, results: Vec<Result<R, E>>, roles: &mut Vec<R>) -> Result<(), Error>
where
    E: std::error::Error + Send + Sync + 'static,
{
    let mut first = Ok(());
    for (number, result) in (1..).zip(results) {
        match result {
            Ok(started) => roles.push(started),
            Err(error) if first.is_ok() => first = Err(Error::Start { role, number, source: error.into() }),
            Err(error) => tracing::warn!(%error, number, "{role} cannot start"),
        }
    }
    first
}
