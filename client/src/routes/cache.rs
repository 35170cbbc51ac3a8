//! Where tablets are, as this client believes: fetched per table on demand, kept fresh by
//! pushes, corrected when a server says that it is no longer right.
//!
//! - A tablet id names one range for ever, and its epoch only rises, so a late message never
//!   puts an older leader over a newer one.
//! - A wrong route costs a round trip, never a wrong answer: servers check. Then
//!   `Tries::again` (`retries/tries.rs`) asks the leader that the server names, or fetches the map again.

use crate::limits::TABLES_CACHED_MAX;
use bytes::Bytes;
use ebla_kernel::meta::ClusterVersion;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_proto::convert::{non_empty, tablet_range};
use ebla_proto::definition::definitions;
use ebla_proto::v1;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use tokio::sync::watch;

/// Where one tablet is.
#[derive(Clone, Debug)]
pub struct TabletRoute {
    /// Names the tablet.
    pub tablet_id: u64,
    /// First key; empty when unbounded.
    pub start: Bytes,
    /// First key above the range; empty when unbounded.
    pub end: Bytes,
    /// HOST:PORT of the server that leads it; none while there is none.
    pub leader: Option<String>,
    /// HOST:PORT of every server that has an in-sync copy of it, the leader's included.
    pub replicas: Vec<String>,
}

/// A range, cut at the border of the tablet in which its scan begins.
pub(crate) struct RangeCut {
    pub(crate) inside: KeyRange,
    /// What follows in scan order.
    pub(crate) beyond: Option<KeyRange>,
}

impl TabletRoute {
    /// Cuts a `range` whose scan begins in this tablet.
    pub(crate) fn cut(&self, range: &KeyRange, reverse: bool) -> RangeCut {
        let tablet = KeyRange::new(self.start.clone(), non_empty(self.end.clone())).unwrap_or_default();
        let inside = range.intersect(&tablet).unwrap_or_else(|| range.clone());
        let beyond = if reverse {
            KeyRange::new(range.start().clone(), Some(inside.start().clone())).ok()
        } else {
            inside.end().and_then(|end| KeyRange::new(end.clone(), range.end().cloned()).ok())
        };
        RangeCut { inside, beyond }
    }
}

/// The server that leads a tablet.
pub(crate) struct Leader {
    pub(crate) address: String,
    pub(crate) tablet_id: u64,
}

/// A server that has a copy of a tablet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CopyLocation {
    pub(crate) address: String,
    pub(crate) zone: String,
}

/// The first key of a tablet. A short one stands in the tree itself: with thousands of tablets, each step to another
/// place would wait for memory.
type Start = SmallVec<u8, 32>;

/// What a table is made of, in key order.
#[derive(Clone, Debug)]
pub(crate) struct TableRoutes {
    id: u32,
    /// What the table promises; none when the map does not say.
    spec: Option<v1::TableSpec>,
    /// The encoded rule of its row groups.
    groups: Option<Bytes>,
    /// The table with its definitions.
    pub(crate) table: Arc<v1::Table>,
    pub(crate) version: u64,
    by_start: BTreeMap<Start, v1::Tablet>,
    start_of: HashMap<u64, Start>,
}

impl TableRoutes {
    pub(crate) fn new(id: u32, version: u64) -> Self {
        Self {
            id,
            spec: None,
            groups: None,
            table: Arc::default(),
            version,
            by_start: BTreeMap::new(),
            start_of: HashMap::default(),
        }
    }

    /// Takes over a fetched map of `version`.
    pub(crate) fn merge(&mut self, table: &v1::Table, version: u64, tablets: Vec<v1::Tablet>) {
        self.spec.clone_from(&table.spec);
        self.groups = definitions(table).groups().map(RowGroups::encode);
        if self.version <= version {
            self.table = Arc::new(table.clone());
        }
        for tablet in tablets.into_iter().filter(|tablet| tablet.table_id == table.id) {
            // An older map may only confirm tablets that are still known.
            if self.version <= version || self.start_of.contains_key(&tablet.id) {
                self.put(tablet);
            }
        }
    }

    fn put(&mut self, tablet: v1::Tablet) {
        let older = |have: &v1::Tablet| have.id == tablet.id && have.epoch > tablet.epoch;
        if self.by_start.get(&tablet.start[..]).is_some_and(older) {
            return;
        }
        if let Some(replaced) = self.by_start.get(&tablet.start[..]) {
            self.start_of.remove(&replaced.id);
        }
        self.start_of.insert(tablet.id, Start::from(&tablet.start[..]));
        self.by_start.insert(Start::from(&tablet.start[..]), tablet);
    }

    fn remove(&mut self, tablet_id: u64) {
        let Some(start) = self.start_of.remove(&tablet_id) else { return };
        if self.by_start.get(&start).is_some_and(|tablet| tablet.id == tablet_id) {
            self.by_start.remove(&start);
        }
    }

    /// The last tablet that starts at or before `key` (before it when `below`) and reaches it.
    fn find(&self, key: &Bytes, below: bool) -> Option<&v1::Tablet> {
        let bound = if below { Bound::Excluded(&key[..]) } else { Bound::Included(&key[..]) };
        let (_, tablet) = self.by_start.range::<[u8], _>((Bound::Unbounded, bound)).next_back()?;
        let reaches = tablet.end.is_empty() || *key < tablet.end || (below && *key == tablet.end);
        reaches.then_some(tablet)
    }
}

#[derive(Debug)]
struct Cached {
    routes: Arc<TableRoutes>,
    /// The number of its last fetch.
    fetched: u64,
    /// Whether a call has needed it since [`RouteCache::forget_unused`].
    is_used: AtomicBool,
}

#[derive(Default, Debug)]
struct Map {
    cluster_id: String,
    /// The highest that a map of this cluster has told.
    cluster_version: u32,
    tables: HashMap<String, Cached>,
    servers: HashMap<u64, String>,
    zones: HashMap<u64, String>,
    /// The addresses of the servers that were not up in the last map that named them.
    absent: BTreeSet<String>,
    masters: Vec<String>,
    fetches: u64,
}

impl Map {
    fn table(&self, name: &str) -> Option<&TableRoutes> {
        let cached = self.tables.get(name)?;
        // A store for each call would take the cache line from the other cores.
        if !cached.is_used.load(Ordering::Relaxed) {
            cached.is_used.store(true, Ordering::Relaxed);
        }
        Some(&cached.routes)
    }

    /// The routes of the same table, if they have a later version.
    fn newer(&self, name: &str, id: u32, version: u64) -> Option<&TableRoutes> {
        Some(&*self.tables.get(name)?.routes).filter(|known| known.id == id && known.version > version)
    }

    fn insert(&mut self, name: &str, routes: Arc<TableRoutes>) {
        self.fetches += 1;
        let is_used = self.tables.remove(name).map_or(true.into(), |cached| cached.is_used);
        self.evict();
        self.tables.insert(name.to_owned(), Cached { routes, fetched: self.fetches, is_used });
    }

    fn route(&self, tablet: &v1::Tablet) -> TabletRoute {
        let in_sync = tablet.replicas.iter().filter(|replica| replica.in_sync && !replica.lost);
        TabletRoute {
            tablet_id: tablet.id,
            start: tablet.start.clone(),
            end: tablet.end.clone(),
            leader: self.servers.get(&tablet.leader_server_id).cloned(),
            replicas: in_sync.filter_map(|replica| self.servers.get(&replica.server_id).cloned()).collect(),
        }
    }

    fn learn_addresses(&mut self, map: &v1::RouteMap) {
        if self.cluster_id != map.cluster_id {
            self.cluster_id.clone_from(&map.cluster_id);
            self.cluster_version = 0;
            self.tables.clear();
            self.servers.clear();
            self.zones.clear();
            self.absent.clear();
        }
        self.cluster_version = self.cluster_version.max(map.cluster_version);
        self.servers.extend(map.servers.iter().map(|server| (server.id, server.address.clone())));
        self.zones.extend(map.servers.iter().map(|server| (server.id, server.zone.clone())));
        for server in &map.servers {
            match server.state() {
                v1::ServerState::Up | v1::ServerState::Unspecified => self.absent.remove(&server.address),
                v1::ServerState::Suspect | v1::ServerState::Down | v1::ServerState::Draining => {
                    self.absent.insert(server.address.clone())
                }
            };
        }
        if !map.masters.is_empty() {
            self.masters = map.masters.iter().map(|master| master.address.clone()).collect();
        }
    }

    /// Drops the table with the oldest routes if the cache is full.
    fn evict(&mut self) {
        if self.tables.len() < TABLES_CACHED_MAX {
            return;
        }
        let oldest = self.tables.iter().min_by_key(|(_, table)| table.fetched).map(|(name, _)| name.clone());
        if let Some(oldest) = oldest {
            self.tables.remove(&oldest);
        }
    }
}

/// The routes of one client.
#[derive(Default, Debug)]
pub(crate) struct RouteCache {
    map: RwLock<Map>,
    /// Of masters and tablet servers, sorted.
    addresses: OnceLock<watch::Sender<Vec<String>>>,
}

impl RouteCache {
    /// The tablet of `table` that holds `key`; none when the table is not known or has a hole.
    pub(crate) fn find(&self, table: &str, key: &Bytes) -> Option<TabletRoute> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        Some(map.route(map.table(table)?.find(key, false)?))
    }

    /// HOST:PORT of the server that leads the tablet of `key`, if that is known.
    pub(crate) fn leader(&self, table: &str, key: &Bytes) -> Option<String> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        let tablet = map.table(table)?.find(key, false)?;
        map.servers.get(&tablet.leader_server_id).cloned()
    }

    /// The same with the tablet, if only the leader takes reads and writes.
    pub(crate) fn exclusive_leader(&self, table: &str, key: &Bytes) -> Option<Leader> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        let routes = map.table(table)?;
        if routes.spec.is_some_and(|spec| spec.shape == v1::TableShape::Crdt as i32) {
            return None;
        }
        let tablet = routes.find(key, false)?;
        Some(Leader { address: map.servers.get(&tablet.leader_server_id)?.clone(), tablet_id: tablet.id })
    }

    /// The tablet of `key`, if that is known.
    pub(crate) fn tablet_id(&self, table: &str, key: &Bytes) -> Option<u64> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        Some(map.table(table)?.find(key, false)?.id)
    }

    /// The range of that tablet, if its route has this epoch.
    pub(crate) fn range_in_epoch(&self, table: &str, key: &Bytes, epoch: u64) -> Option<KeyRange> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        tablet_range(map.table(table)?.find(key, false).filter(|tablet| tablet.epoch == epoch)?).ok()
    }

    /// Cuts `range` by tablet, with the epoch of each leader; 0 where none is known.
    pub(crate) fn epochs(&self, table: &str, range: &KeyRange) -> Vec<(KeyRange, u64)> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        let (mut pieces, mut rest) = (Vec::new(), Some(range.clone()));
        while let Some(range) = rest {
            let tablet = map.table(table).and_then(|routes| routes.find(range.start(), false));
            let keys = tablet.and_then(|tablet| tablet_range(tablet).ok()).unwrap_or_default();
            let epoch = tablet.filter(|tablet| tablet.leader_server_id != 0).map_or(0, |tablet| tablet.epoch);
            pieces.extend(range.intersect(&keys).map(|piece| (piece, epoch)));
            rest = range.without(&keys).next();
        }
        pieces
    }

    /// Every copy of a tablet, in sync or not.
    pub(crate) fn copies(&self, table: &str, tablet_id: u64) -> Vec<CopyLocation> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        let tablet = map.table(table).and_then(|routes| {
            let start = routes.start_of.get(&tablet_id)?;
            routes.by_start.get(start)
        });
        let copy = |replica: &v1::Replica| {
            let address = map.servers.get(&replica.server_id)?.clone();
            let zone = map.zones.get(&replica.server_id).cloned().unwrap_or_default();
            Some(CopyLocation { address, zone })
        };
        let replicas = tablet.into_iter().flat_map(|tablet| &tablet.replicas);
        replicas.filter(|replica| !replica.lost).filter_map(copy).collect()
    }

    /// The tablet that holds the keys just below `key`; with an empty key the last one.
    pub(crate) fn find_below(&self, table: &str, key: &Bytes) -> Option<TabletRoute> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        if key.is_empty() {
            let (_, last) = map.table(table)?.by_start.last_key_value()?;
            return last.end.is_empty().then(|| map.route(last));
        }
        Some(map.route(map.table(table)?.find(key, true)?))
    }

    /// A key of `range` for each server that leads one of its tablets.
    pub(crate) fn key_per_leader(&self, table: &str, range: &KeyRange) -> Vec<Bytes> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        let Some(routes) = map.table(table) else { return Vec::new() };
        let first = routes.find(range.start(), false).map_or_else(Bytes::new, |tablet| tablet.start.clone());
        let mut keys = BTreeMap::new();
        let tablets = routes.by_start.range(Start::from(&first[..])..).map(|(_, tablet)| tablet);
        let is_inside = |start: &Bytes| range.end().is_none_or(|end| start < end);
        for tablet in tablets.take_while(|tablet| is_inside(&tablet.start)) {
            if tablet.leader_server_id == 0 {
                continue;
            }
            keys.entry(tablet.leader_server_id).or_insert_with(|| (&tablet.start).max(range.start()).clone());
        }
        keys.into_values().collect()
    }

    pub(crate) fn knows(&self, table: &str) -> bool {
        self.map.read().unwrap_or_else(PoisonError::into_inner).tables.contains_key(table)
    }

    /// Version of the map that the routes of a table are from; 0 when it is not known.
    pub(crate) fn version(&self, table: &str) -> u64 {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        map.tables.get(table).map_or(0, |cached| cached.routes.version)
    }

    /// What a known table promises.
    pub(crate) fn spec(&self, table: &str) -> Option<v1::TableSpec> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        map.table(table)?.spec
    }

    /// Addresses that may answer questions for routes: masters, then servers.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        map.masters.iter().chain(map.servers.values()).cloned().collect()
    }

    /// Addresses of the tablet servers.
    pub(crate) fn servers(&self) -> Vec<String> {
        self.map.read().unwrap_or_else(PoisonError::into_inner).servers.values().cloned().collect()
    }

    /// Whether a tablet server was silent or stopping when the client last heard of it.
    pub(crate) fn is_absent(&self, address: &str) -> bool {
        self.map.read().unwrap_or_else(PoisonError::into_inner).absent.contains(address)
    }

    /// The address of a tablet server.
    pub(crate) fn address_of(&self, server_id: u64) -> Option<String> {
        self.map.read().unwrap_or_else(PoisonError::into_inner).servers.get(&server_id).cloned()
    }

    /// The cluster that the routes belong to.
    pub(crate) fn cluster_id(&self) -> String {
        self.map.read().unwrap_or_else(PoisonError::into_inner).cluster_id.clone()
    }

    /// The version of that cluster; 0 while it is unknown.
    pub(crate) fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion(self.map.read().unwrap_or_else(PoisonError::into_inner).cluster_version)
    }

    /// Addresses of the masters.
    pub(crate) fn masters(&self) -> Vec<String> {
        self.map.read().unwrap_or_else(PoisonError::into_inner).masters.clone()
    }

    /// Every change of the addresses of masters and tablet servers.
    pub(crate) fn watch_addresses(&self) -> watch::Receiver<Vec<String>> {
        self.addresses.get_or_init(watch::Sender::default).subscribe()
    }

    fn tell_addresses(&self, map: &Map) {
        let Some(addresses) = self.addresses.get() else { return };
        let mut all: Vec<String> = map.masters.iter().chain(map.servers.values()).cloned().collect();
        all.sort();
        all.dedup();
        addresses.send_if_modified(|known| std::mem::replace(known, all.clone()) != all);
    }

    /// Takes over a fetched map of one table.
    pub(crate) fn put_table(&self, name: &str, fetched: v1::RouteMap) {
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        map.learn_addresses(&fetched);
        self.tell_addresses(&map);
        let Some(table) = fetched.tables.iter().find(|table| table.name == name) else { return };
        let known = map.newer(name, table.id, fetched.version).cloned();
        let mut routes = known.unwrap_or_else(|| TableRoutes::new(table.id, fetched.version));
        routes.merge(table, fetched.version, fetched.tablets);
        map.insert(name, Arc::new(routes));
    }

    /// The same with routes that other clients have too.
    pub(crate) fn put_shared(&self, name: &str, fetched: &v1::RouteMap, routes: Arc<TableRoutes>) {
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        map.learn_addresses(fetched);
        if map.newer(name, routes.id, routes.version).is_none() {
            map.insert(name, routes);
        }
    }

    /// Takes over only the addresses of a map.
    pub(crate) fn put_addresses(&self, fetched: &v1::RouteMap) {
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        map.learn_addresses(fetched);
        self.tell_addresses(&map);
    }

    /// Takes over one push about the table `name`. False when the table is gone.
    pub(crate) fn apply_push(&self, name: &str, push: v1::WatchRoutesResponse) -> bool {
        let routes = push.routes.unwrap_or_default();
        if push.full {
            let is_there = routes.tables.iter().any(|table| table.name == name);
            if is_there {
                self.put_table(name, routes);
            } else {
                self.forget(name);
            }
            return is_there;
        }
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        map.learn_addresses(&routes);
        self.tell_addresses(&map);
        let Some(cached) = map.tables.get_mut(name) else { return false };
        let table = Arc::make_mut(&mut cached.routes);
        if push.removed_table_ids.contains(&table.id) {
            map.tables.remove(name);
            return false;
        }
        let changed = routes.tables.into_iter().find(|changed| changed.id == table.id);
        if let Some(changed) = changed.filter(|_| routes.version >= table.version) {
            table.table = Arc::new(changed);
        }
        table.version = table.version.max(routes.version);
        for tablet_id in push.removed_tablet_ids {
            table.remove(tablet_id);
        }
        let id = table.id;
        routes
            .tablets
            .into_iter()
            .filter(|tablet| tablet.table_id == id)
            .for_each(|tablet| table.put(tablet));
        true
    }

    /// A known table with its definitions.
    pub(crate) fn table(&self, name: &str) -> Option<Arc<v1::Table>> {
        Some(Arc::clone(&self.map.read().unwrap_or_else(PoisonError::into_inner).table(name)?.table))
    }

    /// The encoded rule of a known table's row groups.
    pub(crate) fn groups(&self, table: &str) -> Option<Bytes> {
        self.map.read().unwrap_or_else(PoisonError::into_inner).table(table)?.groups.clone()
    }

    pub(crate) fn note_use(&self, name: &str) {
        self.map.read().unwrap_or_else(PoisonError::into_inner).table(name);
    }

    /// Forgets a table unless it was used since the last such call. Tells whether it is gone.
    pub(crate) fn forget_unused(&self, name: &str) -> bool {
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        if map.tables.get_mut(name).is_some_and(|cached| std::mem::take(cached.is_used.get_mut())) {
            return false;
        }
        map.tables.remove(name);
        if map.tables.is_empty() {
            *map = Map { cluster_id: std::mem::take(&mut map.cluster_id), ..Map::default() };
        }
        true
    }

    /// Forgets a table, so that its next use fetches its routes.
    pub(crate) fn forget(&self, name: &str) {
        self.map.write().unwrap_or_else(PoisonError::into_inner).tables.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tablet(id: u64, start: &'static str, end: &'static str, epoch: u64) -> v1::Tablet {
        v1::Tablet {
            id,
            table_id: 1,
            start: Bytes::from_static(start.as_bytes()),
            end: Bytes::from_static(end.as_bytes()),
            epoch,
            leader_server_id: epoch,
            ..Default::default()
        }
    }

    fn map(version: u64, tablets: Vec<v1::Tablet>) -> v1::RouteMap {
        let server = |id: u64| v1::Server { id, address: format!("h:{id}"), ..Default::default() };
        v1::RouteMap {
            version,
            tables: vec![v1::Table { id: 1, name: "t".into(), ..v1::Table::default() }],
            tablets,
            servers: (1..=3).map(server).collect(),
            ..Default::default()
        }
    }

    fn found(cache: &RouteCache, key: &'static str) -> Option<(u64, String)> {
        let route = cache.find("t", &Bytes::from_static(key.as_bytes()))?;
        Some((route.tablet_id, route.leader.unwrap_or_default()))
    }

    #[test]
    fn keys_find_their_tablet_from_both_sides() {
        let cache = RouteCache::default();
        cache.put_table("t", map(1, vec![tablet(1, "", "m", 1), tablet(2, "m", "", 2)]));
        assert_eq!(found(&cache, "a"), Some((1, "h:1".into())));
        assert_eq!(found(&cache, "m"), Some((2, "h:2".into())));
        assert_eq!(cache.leader("t", &Bytes::from_static(b"z")).as_deref(), Some("h:2"));
        let below =
            |key: &'static [u8]| cache.find_below("t", &Bytes::from_static(key)).map(|route| route.tablet_id);
        assert_eq!((below(b"m"), below(b"m\0"), below(b"")), (Some(1), Some(2), Some(2)));
    }

    #[test]
    fn each_leader_of_a_range_is_named_once() {
        let cache = RouteCache::default();
        let tablets = [("", "d", 1), ("d", "h", 2), ("h", "p", 1), ("p", "", 3)];
        let tablets =
            tablets.iter().zip(1..).map(|((start, end, leader), id)| tablet(id, start, end, *leader));
        cache.put_table("t", map(1, tablets.collect()));
        let keys = |from: &'static str, to: &'static str| {
            let to = Some(Bytes::from_static(to.as_bytes())).filter(|to| !to.is_empty());
            cache.key_per_leader("t", &KeyRange::new(Bytes::from_static(from.as_bytes()), to).unwrap())
        };
        assert_eq!(keys("", ""), ["", "d", "p"]);
        assert_eq!(keys("b", "h"), ["b", "d"]);
        assert_eq!(keys("e", "g"), ["e"]);
        assert_eq!(keys("e", "p"), ["h", "e"]);
        assert!(cache.key_per_leader("other", &KeyRange::all()).is_empty());
    }

    #[test]
    fn an_older_epoch_never_replaces_a_newer_one() {
        let cache = RouteCache::default();
        cache.put_table("t", map(5, vec![tablet(1, "", "", 2)]));
        cache.put_table("t", map(4, vec![tablet(1, "", "", 1)]));
        assert_eq!(found(&cache, "a"), Some((1, "h:2".into())));
        let push = v1::WatchRoutesResponse {
            routes: Some(map(6, vec![tablet(1, "", "", 3)])),
            ..Default::default()
        };
        assert!(cache.apply_push("t", push));
        assert_eq!(found(&cache, "a"), Some((1, "h:3".into())));
    }

    #[test]
    fn a_push_can_replace_tablets_and_remove_the_table() {
        let cache = RouteCache::default();
        cache.put_table("t", map(1, vec![tablet(1, "", "", 1)]));
        let push = v1::WatchRoutesResponse {
            routes: Some(map(2, vec![tablet(2, "", "m", 2), tablet(3, "m", "", 2)])),
            removed_tablet_ids: vec![1],
            ..Default::default()
        };
        assert!(cache.apply_push("t", push));
        assert_eq!(found(&cache, "z"), Some((3, "h:2".into())));
        let push = v1::WatchRoutesResponse { removed_table_ids: vec![1], ..Default::default() };
        assert!(!cache.apply_push("t", push));
        assert_eq!(found(&cache, "z"), None);
    }

    #[test]
    fn a_table_is_forgotten_after_a_whole_period_without_use() {
        let (cache, fetched) = (RouteCache::default(), map(1, vec![tablet(1, "", "", 1)]));
        cache.put_table("t", fetched.clone());
        assert!(!cache.forget_unused("t"));
        assert!(found(&cache, "a").is_some() && !cache.forget_unused("t"));
        cache.put_table("t", fetched);
        assert!(cache.forget_unused("t"), "a poll is no use");
        assert!(!cache.knows("t") && cache.addresses().is_empty());
    }

    #[test]
    fn tables_in_cache_are_bounded() {
        let cache = RouteCache::default();
        for i in 0..TABLES_CACHED_MAX + 10 {
            let mut fetched = map(1, vec![tablet(1, "", "", 1)]);
            fetched.tables[0].name = format!("t{i}");
            cache.put_table(&format!("t{i}"), fetched);
        }
        assert!(!cache.knows("t0"));
        assert_eq!(cache.map.read().unwrap().tables.len(), TABLES_CACHED_MAX);
    }
}
