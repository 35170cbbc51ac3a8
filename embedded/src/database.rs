//! An open database, and its end.

use crate::builder::Builder;
use crate::closing::Closing;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::settings::Settings;
use ebla_client::Client;
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::address::is_memory;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;

/// A database inside this process.
///
/// Dropping it without [`close`](Self::close) counts as a crash: calls in flight fail, and the next `open` recovers
/// every acknowledged write. The drop blocks until the threads of the database have ended.
pub struct Database {
    running: Running,
    client: Client,
    failure: Arc<SetOnce<Error>>,
    _watcher: Watcher,
}

impl Database {
    /// The options for the database in `dir`. The directory is created if it is missing.
    pub fn builder(dir: impl Into<PathBuf>) -> Builder {
        Builder::new(dir.into())
    }

    /// Starts in a task: a start that is cancelled halfway could leave threads behind.
    pub(crate) async fn open(settings: Settings) -> Result<Self, Error> {
        let (dir, runtime) = (settings.data_dir.clone(), Handle::current());
        let mut starting = Starting { task: Some(runtime.spawn(Self::start(settings))), dir, runtime };
        let started = starting.task.as_mut().expect("it was set just now").await;
        starting.task = None;
        started.map_err(|error| Error::Stop(error.into()))?
    }

    async fn start(settings: Settings) -> Result<Self, Error> {
        let dir = settings.data_dir.clone();
        let cluster = Cluster::start(settings).await;
        let cluster = cluster.map_err(|error| if is_in_use(&error) { Error::InUse(dir) } else { error })?;
        let running = Running { cluster: Some(cluster), runtime: Handle::current() };
        let cluster = running.cluster();
        tokio::select! {
            is_ready = cluster.until_ready() => if !is_ready {
                tracing::warn!("some tablets do not serve yet: their copies may lie on servers that are down");
            },
            error = cluster.failed() => return Err(error),
        }
        let client = cluster.settings().admin_client(cluster.endpoint()).connect().await?;
        // With a port, the database may have members in other processes, and an operator who finalizes.
        if is_memory(cluster.endpoint())
            && let Err(error) = finalize(&client).await
        {
            tracing::warn!(%error, "the database keeps the version of an earlier release: the next open tries again");
        }
        let failure = Arc::new(SetOnce::new());
        let watcher = Watcher::start(cluster, Arc::clone(&failure));
        Ok(Self { running, client, failure, _watcher: watcher })
    }

    /// A client that may do everything. Clones are cheap. After the end of the database its calls get `UNAVAILABLE`.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The options of a further client, for example with another timeout. It shows no token unless you give it one.
    #[must_use]
    pub fn client_builder(&self) -> ebla_client::Builder {
        let cluster = self.running.cluster();
        cluster.settings().client(cluster.endpoint())
    }

    /// The HOST:PORT at which other processes reach the database; none without [`Builder::listen`].
    #[must_use]
    pub fn endpoint(&self) -> Option<&str> {
        Some(self.running.cluster().endpoint()).filter(|endpoint| !is_memory(endpoint))
    }

    /// Resolves when the master or the tablet server has died, and says why. All calls then get `UNAVAILABLE`.
    /// Close the database and open it again: a start repairs what can be repaired.
    pub async fn failed(&self) -> &Error {
        self.failure.wait().await
    }

    /// Finishes the writes in flight, flushes, and closes all files. The database also closes if this future is
    /// dropped.
    ///
    /// # Errors
    /// When it did not stop cleanly. No acknowledged write is lost.
    pub async fn close(self) -> Result<(), Error> {
        let Self { mut running, client, _watcher: watcher, .. } = self;
        drop((client, watcher));
        let stopping = running.stop().expect("only a close or a drop stops the roles");
        stopping.await.map_err(|error| Error::Stop(error.into()))?
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dir = &self.running.cluster().settings().data_dir;
        f.debug_struct("Database")
            .field("dir", dir)
            .field("endpoint", &self.endpoint())
            .finish_non_exhaustive()
    }
}

/// Gives the database of an earlier release the newest version, as `ebla upgrade finalize --no-backup` does.
async fn finalize(client: &Client) -> Result<(), ebla_client::Error> {
    let admin = client.admin();
    if admin.status().await?.cluster_version < ClusterVersion::NEWEST.0 {
        let version = admin.finalize_upgrade(false).await?;
        tracing::info!(
            "upgraded the database to version {version}: earlier releases cannot open it any more"
        );
    }
    Ok(())
}

/// Whether a role found its folder locked.
fn is_in_use(error: &Error) -> bool {
    let Error::Start { source, .. } = error else { return false };
    matches!(source.downcast_ref(), Some(ebla_master::Error::InUse(_)))
        || source.downcast_ref().is_some_and(ebla_tabletserver::Error::is_in_use)
}

/// A start. If nobody waits for it any more, the database closes again, and the next `open` waits for that.
struct Starting {
    /// None once its result is taken.
    task: Option<JoinHandle<Result<Database, Error>>>,
    dir: PathBuf,
    runtime: Handle,
}

impl Drop for Starting {
    fn drop(&mut self) {
        let Some(task) = self.task.take() else { return };
        let closing = Closing::begin(&self.dir);
        self.runtime.spawn(async move {
            let _closing = closing;
            if let Ok(Ok(database)) = task.await {
                // Nobody is left to hear of an error.
                let _ = database.close().await;
            }
        });
    }
}

/// Roles that crash when they are dropped.
struct Running {
    /// None once they stop.
    cluster: Option<Cluster>,
    runtime: Handle,
}

impl Running {
    fn cluster(&self) -> &Cluster {
        self.cluster.as_ref().expect("only a close or a drop stops the roles")
    }

    /// Stops them in a task, which no caller can cancel.
    fn stop(&mut self) -> Option<JoinHandle<Result<(), Error>>> {
        let cluster = self.cluster.take()?;
        let closing = Closing::begin(&cluster.settings().data_dir);
        Some(self.runtime.spawn(async move {
            let _closing = closing;
            cluster.stop().await
        }))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Here and now: the runtime may never run another task.
        if let Some(cluster) = &mut self.cluster {
            let _context = self.runtime.enter();
            cluster.crash();
        }
        drop(self.stop());
    }
}

/// The task that notes the death of a role, and disconnects all clients then.
struct Watcher(JoinHandle<()>);

impl Watcher {
    fn start(cluster: &Cluster, failure: Arc<SetOnce<Error>>) -> Self {
        let (failed, network) = (cluster.failed(), cluster.settings().network.clone());
        Self(tokio::spawn(async move {
            let error = failed.await;
            network.inspect(|network| network.close());
            // Nothing else sets it.
            let _ = failure.set(error);
        }))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.0.abort();
    }
}
