//! The routes of a gateway's users, who have a JWT each. There may be a million of them, so:
//!
//! - A user has no stream of routes. It polls those that it uses, and forgets the others. While the metadata does not
//!   change, one user's poll answers for all.
//! - Users ask tablet servers before masters.
//! - Users who may know a whole table share one copy of its routes. A server confirms that right and the version at
//!   each fetch, as with a conditional request of HTTP.

use super::cache::{RouteCache, TableRoutes};
use super::fetch::{FetchedRoutes, all_pages};
use crate::connections::{Channels, Deadline, Subscriptions};
use crate::error::Error;
use crate::limits::{TABLES_CACHED_MAX, USER_FINDING_LASTS, USER_ROUTE_FETCHES_MAX, USER_ROUTE_POLL};
use ebla_proto::v1;
use rand::seq::SliceRandom as _;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// What the users of one gateway share.
#[derive(Debug)]
pub(crate) struct Users {
    /// The addresses of the cluster. It has no tables.
    pub(crate) cluster: RouteCache,
    pub(crate) last_source: Mutex<Option<String>>,
    /// By source and name.
    tables: Mutex<HashMap<(String, String), WholeTable>>,
    fetches: Semaphore,
    /// The version of the metadata that a server has reported last, and when.
    latest: Mutex<Option<(u64, Instant)>>,
    pub(crate) subscriptions: Subscriptions,
    /// A user has found the table of rooms, and with it the present servers.
    pub(crate) found_rooms: Lately,
    /// No master has answered the check of a token.
    pub(crate) missed_masters: Lately,
}

/// Something that one user has found out, and that the others believe for [`USER_FINDING_LASTS`].
#[derive(Default, Debug)]
pub(crate) struct Lately(Mutex<Option<Instant>>);

impl Lately {
    pub(crate) fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    pub(crate) fn holds(&self) -> bool {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .is_some_and(|at| at.elapsed() < USER_FINDING_LASTS)
    }
}

#[derive(Clone, Debug)]
struct WholeTable {
    cluster_id: String,
    routes: Arc<TableRoutes>,
}

impl Default for Users {
    fn default() -> Self {
        let (cluster, last_source, tables, latest) = Default::default();
        let (subscriptions, found_rooms, missed_masters) = Default::default();
        let fetches = Semaphore::new(USER_ROUTE_FETCHES_MAX);
        Self { cluster, last_source, tables, fetches, latest, subscriptions, found_rooms, missed_masters }
    }
}

impl Users {
    /// The tablet servers, with the last source first. Each gateway settles on its `own` server, or on a random one.
    pub(crate) fn servers(&self, last: Option<&String>, own: &[String]) -> Vec<String> {
        let mut servers = self.cluster.servers();
        servers.shuffle(&mut rand::rng());
        servers
            .sort_by_key(|server| (Some(server) != last, own.iter().take_while(|it| *it != server).count()));
        servers
    }

    pub(crate) fn is_master(&self, address: &str) -> bool {
        self.cluster.masters().iter().any(|master| master == address)
    }

    pub(super) fn is_latest(&self, version: u64) -> bool {
        let latest = *self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        latest.is_some_and(|(latest, heard)| latest == version && heard.elapsed() < USER_ROUTE_POLL / 2)
    }

    /// Waits for the turn to ask the first server.
    pub(crate) async fn turn(&self, deadline: Deadline) -> Option<SemaphorePermit<'_>> {
        tokio::time::timeout(deadline.left() / 2, self.fetches.acquire()).await.ok()?.ok()
    }

    /// Asks one source, with the token of `channels`.
    pub(crate) async fn fetch(
        &self,
        channels: &Channels,
        source: &str,
        request: v1::GetRoutesRequest,
        deadline: Deadline,
    ) -> Result<FetchedRoutes, Error> {
        let ask = |newer_than| {
            all_pages(channels, source, v1::GetRoutesRequest { newer_than, ..request.clone() }, deadline)
        };
        let key = (source.to_owned(), request.table.clone());
        let cached = self.tables().get(&key).filter(|it| it.routes.version > request.newer_than).cloned();
        let mut fetched = ask(cached.as_ref().map_or(request.newer_than, |it| it.routes.version)).await?;
        let map = &mut fetched.map;
        self.cluster.put_addresses(map);
        if map.old_ms == 0 {
            *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some((map.version, Instant::now()));
        }
        if let Some(WholeTable { cluster_id, routes }) = cached.filter(|_| map.tables.is_empty()) {
            if fetched.is_whole && (&map.cluster_id, map.version) == (&cluster_id, routes.version) {
                map.tables.push(v1::Table::clone(&routes.table));
                return Ok(FetchedRoutes { shared: Some(routes), ..fetched });
            }
            fetched = ask(request.newer_than).await?;
        }
        fetched.shared = fetched.is_whole.then(|| self.share(key, &mut fetched.map)).flatten();
        Ok(fetched)
    }

    /// Moves the tablets of a map into the shared copy.
    fn share(&self, key: (String, String), map: &mut v1::RouteMap) -> Option<Arc<TableRoutes>> {
        // A server that started without masters has no version.
        let table = map.tables.iter().find(|table| table.name == key.1 && map.version > 0)?;
        let mut routes = TableRoutes::new(table.id, map.version);
        routes.merge(table, map.version, std::mem::take(&mut map.tablets));
        let (routes, mut tables) = (Arc::new(routes), self.tables());
        // A Redis port notices a change only when the former record is freed, so no other source may keep it.
        tables.retain(|(_, name), known| {
            *name != key.1 || known.routes.version >= routes.version || known.routes.table == routes.table
        });
        if tables.len() >= TABLES_CACHED_MAX {
            tables.clear();
        }
        tables.insert(key, WholeTable { cluster_id: map.cluster_id.clone(), routes: Arc::clone(&routes) });
        Some(routes)
    }

    fn tables(&self) -> MutexGuard<'_, HashMap<(String, String), WholeTable>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
