//! What a client knows of its cluster, and the *sources* that it may ask for more: masters and tablet servers.

use super::cache::RouteCache;
use super::distances::Distances;
use super::users::Users;
use crate::connections::{Channels, Endpoints};
use crate::error::{Error, unreachable};
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::access::Credential;
use ebla_proto::error::Reason;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use rand::seq::SliceRandom as _;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Finds servers for one client. Its background tasks end with it.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) endpoints: Endpoints,
    pub(crate) channels: Channels,
    pub(crate) routes: RouteCache,
    pub(crate) distances: Distances,
    /// The zone of this machine.
    pub(crate) zone: Option<String>,
    /// What all users of a gateway share.
    users: Arc<Users>,
    /// The last source of routes that answered.
    last_source: Mutex<Option<String>>,
    /// When each table's routes were last asked for; its lock lets one ask for many.
    pub(super) refreshes: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Instant>>>>>,
    pub(super) watched: Mutex<HashSet<String>>,
    alive: OnceLock<watch::Sender<()>>,
}

impl Router {
    pub(crate) fn new(
        endpoints: Endpoints,
        channels: Channels,
        zone: Option<String>,
        users: Arc<Users>,
    ) -> Self {
        let (routes, distances, last_source, refreshes, watched, alive) = Default::default();
        Self { endpoints, channels, routes, distances, zone, users, last_source, refreshes, watched, alive }
    }

    /// The router for one caller of a gateway. It has routes of its own, because those depend on the caller's rights.
    pub(crate) fn for_caller(&self, credential: Credential, is_user: bool) -> Self {
        let channels = self.channels.pooled_as(credential, is_user);
        Self::new(self.endpoints.clone(), channels, self.zone.clone(), Arc::clone(&self.users))
    }

    /// What the users of a gateway share, if this client is one of them.
    pub(crate) fn users(&self) -> Option<&Users> {
        self.channels.is_user.then_some(&self.users)
    }

    /// Tries these addresses at once until one answers. `failed` collects the others, with the reason.
    pub(crate) fn reach_one<'a>(
        &'a self,
        addresses: &'a [String],
        failed: &'a mut Vec<String>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let attempts = addresses
                .iter()
                .map(|address| async move { (address, self.channels.connect(address).await) });
            let mut attempts: FuturesUnordered<_> = attempts.collect();
            let first = async {
                while let Some((address, connected)) = attempts.next().await {
                    match connected {
                        Ok(line) => {
                            self.channels.keep(address, line);
                            return Ok(());
                        }
                        Err(error) if error.reason() == Reason::BadRequest => return Err(error),
                        Err(error) => failed.push(format!("{address} ({error})")),
                    }
                }
                Err(unreachable(failed))
            };
            tokio::time::timeout(timeout, first).await.unwrap_or_else(|_| Err(unreachable(addresses)))
        })
    }

    /// The cache that has the addresses of the cluster.
    pub(crate) fn cluster(&self) -> &RouteCache {
        self.users().map_or(&self.routes, |users| &users.cluster)
    }

    pub(crate) fn last_source(&self) -> MutexGuard<'_, Option<String>> {
        let last = self.users().map_or(&self.last_source, |users| &users.last_source);
        last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn remember_source(&self, address: &str) {
        if !self.users().is_some_and(|users| users.is_master(address)) {
            *self.last_source() = Some(address.to_owned());
        }
    }

    /// Addresses to ask for routes, the most promising first.
    pub(crate) fn sources(&self) -> Vec<String> {
        let last = self.last_source().clone();
        let servers = self
            .users()
            .map(|users| users.servers(last.as_ref(), self.endpoints.given()))
            .unwrap_or_default();
        distinct(
            servers.into_iter().chain(last).chain(self.endpoints.all()).chain(self.cluster().addresses()),
        )
    }

    /// The same with masters before servers, which hear of changes from them.
    pub(crate) fn masters_first(&self) -> Vec<String> {
        distinct(self.cluster().masters().into_iter().chain(self.sources()))
    }

    /// Addresses to ask whether there is anything newer than what is known. After a failover, all users would ask at once.
    pub(crate) fn sources_of_news(&self) -> Vec<String> {
        if self.users().is_some() { self.sources() } else { self.masters_first() }
    }

    /// Addresses that may be masters, the most promising first.
    pub(crate) fn master_candidates(&self) -> Vec<String> {
        distinct(self.cluster().masters().into_iter().chain(self.endpoints.all()))
    }

    /// Addresses of tablet servers: those that the client was given, then others in any order. Those that are
    /// not up come last.
    pub(crate) fn servers(&self) -> Vec<String> {
        let known = self.cluster().servers();
        let mut others = known.clone();
        others.shuffle(&mut rand::rng());
        let given = self.endpoints.given().iter().filter(|address| known.contains(address)).cloned();
        let mut servers = distinct(given.chain(others));
        servers.sort_by_cached_key(|address| self.cluster().is_absent(address));
        servers
    }

    /// Whether a member may run release 0.5.0, which ignores the newer fields of requests.
    pub(crate) fn may_meet_previous_release(&self) -> bool {
        self.cluster().cluster_version() < ClusterVersion::SIXTH
    }

    /// Resolves when the client is dropped.
    pub(crate) fn stopped(&self) -> watch::Receiver<()> {
        self.alive.get_or_init(watch::Sender::default).subscribe()
    }
}

pub(crate) fn distinct(addresses: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = HashSet::new();
    addresses.filter(|address| seen.insert(address.clone())).collect()
}
