//! The cached map of the cluster: its tables, tablets and servers.
//!
//! It comes from the masters and is replaced at each change by a map that shares all unchanged parts.
//! Requests look tables up in it, redirects are made of it, and clients are served from it, also while every
//! master is down.

use crate::host::cow_map::CowMap;
use crate::storage::store::memory_tables::MemoryTable;
use crate::tablet::checked::CheckedWrites;
use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use ebla_kernel::ddl::{Gate, Mark};
use ebla_kernel::definition::{Definitions, Mirror};
use ebla_kernel::edit::{Counter, TableDialect};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ServerId, TableId, TabletId};
use ebla_kernel::meta::{Eviction, TableRole};
use ebla_kernel::op::AckLevel;
use ebla_kernel::quota::Quotas;
use ebla_kernel::range::KeyRange;
use ebla_kernel::reader_hold::ReaderHolds;
use ebla_kernel::shape::Shape;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert;
use ebla_proto::hooks::{Constraints, WriteCheck};
use ebla_proto::v1;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{broadcast, watch};

/// Changes that a watcher may lag behind before it is sent the whole map again.
const CHANGES_KEPT: usize = 64;

/// The settings of a table that requests need.
#[derive(Clone, Debug)]
pub struct TableInfo {
    /// Its id.
    pub id: TableId,
    /// As metadata states it.
    pub table: v1::Table,
    /// What its storage is for.
    pub role: TableRole,
    /// The version of the map that has brought these settings.
    pub map_version: u64,
    /// Level of a write that names none.
    pub ack: AckLevel,
    /// Replication factor R.
    pub replicas: u32,
    /// Durability factor D.
    pub min_in_sync: u32,
    /// How long old versions are kept.
    pub retention_ms: u64,
    /// Requests per second at which a tablet is split; 0 for never.
    pub split_load: u64,
    /// The default time to live of its rows.
    pub ttl_ms: Option<u64>,
    /// Limits on the bytes of its prefixes.
    pub quotas: Quotas,
    /// Its named watches and snapshots.
    pub reader_holds: ReaderHolds,
    /// Whether its changes are published.
    pub publish_changes: bool,
    /// Whether its values are sealed.
    pub encrypted: bool,
    /// Bytes that it may take in memory on one server.
    pub memory_bytes_max: Option<u64>,
    /// What it does when they are used up.
    pub eviction: Eviction,
    /// What its rows mean.
    pub shape: Shape,
    /// Its definitions.
    pub definitions: Definitions,
    /// Set if clients cannot write it, because it takes its rows from rounds or is about to.
    pub mirror: Option<Mirror>,
    /// Rounds have brought its rows up to here.
    pub replayed_until: Hlc,
    /// Which calls its leaders take.
    pub gate: Gate,
    /// That of its schema definition; 0 for none.
    pub schema_version: u64,
    /// Its dialect, once an edit has needed it.
    pub dialect: OnceLock<OpenDialect>,
    /// The check of its schema, once a call has needed it.
    pub check: OnceLock<Arc<dyn WriteCheck>>,
    /// Its constraints, once a commit has needed them.
    pub constraints: OnceLock<Arc<dyn Constraints>>,
}

/// The dialect of a table.
#[derive(Clone, Debug)]
pub struct OpenDialect {
    /// Its name.
    pub name: &'static str,
    /// Decodes the edits.
    pub edits: Arc<dyn TableDialect>,
    /// What they have counted.
    pub counters: Counters,
}

/// The value of each [`Counter`] of a table.
pub type Counters = Arc<[AtomicU64; Counter::COUNT]>;

impl TableInfo {
    /// The prepared edit of a DDL commit.
    #[must_use]
    pub fn mark(&self) -> Option<Mark> {
        if self.gate == Gate::Open { None } else { Mark::of(&self.definitions) }
    }

    /// The table as the commit that decides its `mark` sees it. One that is to be dropped keeps its name.
    #[must_use]
    pub fn preview(&self, mark: &Mark) -> Self {
        let name = mark.name.as_ref().unwrap_or(&self.table.name).clone();
        let definitions =
            mark.preview(&self.definitions).iter().map(ebla_proto::definition::to_wire).collect();
        Self {
            map_version: self.map_version,
            ..table_info(&v1::Table { name, definitions, ..self.table.clone() })
        }
    }

    /// Applies its settings to its accounts in memory.
    pub(crate) fn configure(&self, memory: &MemoryTable) {
        if self.definitions.is_hashed() {
            memory.expect_receipts();
        }
        memory.set_limit(self.memory_bytes_max, self.eviction);
    }

    /// Whether its rows come from rounds. Its log then closes no timestamp.
    #[must_use]
    pub fn is_replayed(&self) -> bool {
        self.mirror.is_some_and(Mirror::is_replayed)
    }

    /// The retention by which garbage is collected. It stays for a while after the table's own was lowered.
    #[must_use]
    pub fn collected_after_ms(&self, now: Hlc) -> u64 {
        self.definitions.collected_after_ms(self.retention_ms, now.ms())
    }

    /// The garbage floor by that retention and its hold.
    #[must_use]
    pub fn floor_at(&self, now: Hlc) -> Hlc {
        self.kept_from(now).min(Hlc::new(now.ms().saturating_sub(self.collected_after_ms(now)), 0))
    }

    /// How far back its retention or its holds reach.
    #[must_use]
    pub fn kept_from(&self, now: Hlc) -> Hlc {
        let kept = Hlc::new(now.ms().saturating_sub(self.retention_ms), 0);
        self.definitions.hold(now).map_or(kept, |hold| hold.at.min(kept)).min(self.reader_holds.oldest(now))
    }
}

/// The map at one version.
#[derive(Clone, Default)]
pub struct Routes {
    /// Version of the metadata; 0 before the first map.
    pub version: u64,
    /// Empty before the first map.
    pub cluster_id: String,
    tables: CowMap<u32, Arc<TableInfo>>,
    by_name: CowMap<String, u32>,
    tablets: CowMap<u64, Arc<v1::Tablet>>,
    by_start: CowMap<u32, CowMap<Bytes, u64>>,
    servers: CowMap<u64, v1::Server>,
    masters: Vec<v1::Master>,
    /// No garbage floor may pass these: backups need what is above them.
    backup_holds: Vec<v1::BackupHold>,
    /// None without mirrors. Otherwise the last publication that has changed a table of this map.
    pub mirrored: Option<Hlc>,
    /// Whether the cluster is a standby, or about to become one.
    pub is_standby: bool,
    /// The clock has passed this before the map is used (y5).
    defined: Hlc,
    /// For clients. This server goes by what its own session with the master says.
    cluster_version: u32,
}

impl Routes {
    /// The table of this name.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<&Arc<TableInfo>> {
        self.by_name.get(name).and_then(|id| self.tables.get(id))
    }

    /// Whether the name that this table had still means its storage, and no demotion has come in between.
    #[must_use]
    pub fn keeps_name(&self, table: &TableInfo) -> bool {
        table.id.is_still_named(self.by_name.get(&table.table.name).copied().map(TableId))
            && (self.mirrored.is_none()
                || self.table_of(table.id).is_none_or(|now| now.mirror.is_some() == table.mirror.is_some()))
    }

    /// The table of this id.
    #[must_use]
    pub fn table_of(&self, id: TableId) -> Option<&Arc<TableInfo>> {
        self.tables.get(&id.0)
    }

    /// The timestamp at which backups hold the garbage floor of a table; the greatest timestamp if none does.
    #[must_use]
    pub fn held_at(&self, table: &TableInfo) -> Hlc {
        self.holds_of(table).map(|hold| Hlc(hold.ts)).min().unwrap_or(Hlc::MAX)
    }

    /// The timestamp at which a running backup reads a table.
    #[must_use]
    pub fn backup_read_ts(&self, table: &TableInfo) -> Option<Hlc> {
        self.holds_of(table).map(|hold| Hlc(hold.read_ts)).find(|ts| *ts != Hlc::MIN)
    }

    fn holds_of(&self, table: &TableInfo) -> impl Iterator<Item = &v1::BackupHold> {
        let (id, has_history) = (table.id.0, table.role.has_history());
        self.backup_holds
            .iter()
            .filter(move |hold| hold.all_tables && has_history || hold.table_ids.contains(&id))
    }

    /// Every table.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableInfo>> {
        self.tables.values()
    }

    /// The tablet of `table` whose range holds `key`.
    #[must_use]
    pub fn tablet_of(&self, table: TableId, key: &[u8]) -> Option<&v1::Tablet> {
        let id = self.by_start.get(&table.0)?.floor(key)?;
        self.tablets.get(id).map(Arc::as_ref)
    }

    /// The tablets of a table, in key order.
    pub fn tablets_of(&self, table: TableId) -> impl Iterator<Item = &v1::Tablet> {
        let ids = self.by_start.get(&table.0).into_iter().flat_map(CowMap::values);
        ids.filter_map(|id| self.tablets.get(id)).map(Arc::as_ref)
    }

    /// Every server.
    pub fn servers(&self) -> impl Iterator<Item = &v1::Server> {
        self.servers.values()
    }

    /// The tablet of this id.
    #[must_use]
    pub fn tablet(&self, id: TabletId) -> Option<&v1::Tablet> {
        self.tablets.get(&id.0).map(Arc::as_ref)
    }

    /// Whether a tablet has fewer in-sync copies than its table asks for, and waits for the copy on `server`. A copy
    /// that is being moved there does not count, because the old one stays in sync meanwhile.
    #[must_use]
    pub fn awaits_copy_on(&self, server: ServerId) -> bool {
        self.tablets.values().any(|tablet| {
            self.tables.get(&tablet.table_id).is_some_and(|table| awaits_copy(tablet, table.replicas, server))
        })
    }

    /// The server of this id.
    #[must_use]
    pub fn server(&self, id: u64) -> Option<&v1::Server> {
        self.servers.get(&id)
    }

    /// The map for the wire, of the tables that `wanted` names.
    #[must_use]
    pub fn to_wire(&self, wanted: impl Fn(&TableInfo) -> bool) -> v1::RouteMap {
        self.part_to_wire(wanted, |_| vec![KeyRange::all()])
    }

    /// The same with only the tablets that hold the ordered `keys` of each table. It visits no others.
    #[must_use]
    pub fn part_to_wire(
        &self,
        wanted: impl Fn(&TableInfo) -> bool,
        keys: impl Fn(&str) -> Vec<KeyRange>,
    ) -> v1::RouteMap {
        let tables: Vec<_> = self.tables.values().filter(|info| wanted(info)).collect();
        let mut ids = Vec::new();
        for (info, by_start) in tables.iter().filter_map(|info| Some((info, self.by_start.get(&info.id.0)?)))
        {
            for range in
                if info.definitions.is_hashed() { vec![KeyRange::all()] } else { keys(&info.table.name) }
            {
                let first = by_start.floor(range.start());
                let rest =
                    by_start.entries_from(range.start()).take_while(|(start, _)| range.contains(start));
                ids.extend(first.into_iter().chain(rest.map(|(_, id)| id)));
            }
        }
        ids.dedup();
        v1::RouteMap {
            version: self.version,
            cluster_id: self.cluster_id.clone(),
            tablets: ids
                .into_iter()
                .filter_map(|id| self.tablets.get(id))
                .map(|tablet| (**tablet).clone())
                .collect(),
            tables: tables.iter().map(|info| info.table.clone()).collect(),
            servers: self.servers.values().cloned().collect(),
            masters: self.masters.clone(),
            safe_ts: self.backup_holds.iter().map(|hold| hold.ts).min().unwrap_or(0),
            backup_holds: self.backup_holds.clone(),
            old_ms: 0,
            defined_ts: self.defined.0,
            cluster_version: self.cluster_version,
        }
    }

    /// Whether there is a hashed table of this name.
    #[must_use]
    pub fn is_hashed(&self, name: &str) -> bool {
        self.table(name).is_some_and(|info| info.definitions.is_hashed())
    }

    /// The master that leads, as far as is known.
    fn leading(&self) -> Option<String> {
        self.masters.iter().find(|master| master.leader).map(|master| master.address.clone())
    }

    fn take(&mut self, change: &v1::WatchRoutesResponse) {
        if change.full {
            *self = Self::default();
        }
        for id in &change.removed_tablet_ids {
            self.remove_tablet(*id);
        }
        for id in &change.removed_table_ids {
            self.remove_table(*id);
            self.by_start.remove(id);
        }
        let Some(routes) = &change.routes else { return };
        self.version = routes.version;
        self.defined = self.defined.max(Hlc(routes.defined_ts));
        self.backup_holds.clone_from(&routes.backup_holds);
        if !routes.cluster_id.is_empty() {
            self.cluster_id.clone_from(&routes.cluster_id);
            self.cluster_version = routes.cluster_version;
        }
        if !routes.masters.is_empty() {
            self.masters.clone_from(&routes.masters);
        }
        for table in &routes.tables {
            self.remove_table(table.id);
            let info = TableInfo { map_version: routes.version, ..table_info(table) };
            if info.role != TableRole::Retired {
                self.by_name.insert(table.name.clone(), table.id);
            }
            self.tables.insert(table.id, Arc::new(info));
        }
        for tablet in &routes.tablets {
            self.remove_tablet(tablet.id);
            self.by_start.get_or_default(&tablet.table_id).insert(tablet.start.clone(), tablet.id);
            self.tablets.insert(tablet.id, Arc::new(tablet.clone()));
        }
        for server in &routes.servers {
            self.servers.insert(server.id, server.clone());
        }
    }

    /// Another table may have taken its name.
    fn remove_table(&mut self, id: u32) {
        if let Some(info) =
            self.tables.remove(&id).filter(|info| self.by_name.get(&info.table.name) == Some(&id))
        {
            self.by_name.remove(&info.table.name);
        }
    }

    fn remove_tablet(&mut self, id: u64) {
        let Some(tablet) = self.tablets.remove(&id) else { return };
        if let Some(starts) = self.by_start.get_mut(&tablet.table_id)
            && starts.get(&tablet.start) == Some(&id)
        {
            starts.remove(&tablet.start);
        }
    }
}

/// Whether a change of the map may add, alter or remove a table.
#[must_use]
pub fn changes_tables(change: &v1::WatchRoutesResponse) -> bool {
    change.full
        || !change.removed_table_ids.is_empty()
        || change.routes.as_ref().is_some_and(|routes| !routes.tables.is_empty())
}

/// The settings of `table` that requests need; a spec that cannot be read counts as defaults.
#[must_use]
pub fn table_info(table: &v1::Table) -> TableInfo {
    let spec = table.spec.unwrap_or_default();
    let ack = convert::ack(spec.ack.as_ref()).ok().flatten();
    let definitions = ebla_proto::definition::definitions(table);
    TableInfo {
        id: TableId(table.id),
        role: TableRole::of(&table.name),
        map_version: 0,
        ack: ack.unwrap_or(AckLevel::Leader),
        replicas: spec.replicas,
        min_in_sync: spec.min_in_sync,
        retention_ms: spec.retention_ms,
        split_load: spec.split_load(),
        ttl_ms: definitions.ttl_ms(),
        quotas: Quotas::of(&definitions),
        reader_holds: ReaderHolds::of(&definitions),
        publish_changes: spec.publish_changes,
        encrypted: spec.encrypted,
        memory_bytes_max: spec.memory_bytes_max,
        // A word of a newer version: the safe one of those that are known.
        eviction: ebla_proto::meta::eviction(spec.eviction).unwrap_or_default(),
        shape: ebla_proto::shape::shape(&spec),
        schema_version: ebla_proto::hooks::schema_of(&definitions).map_or(0, |schema| schema.version),
        gate: Gate::of(&definitions),
        mirror: definitions.mirror(),
        replayed_until: definitions.replayed_until(),
        definitions,
        dialect: OnceLock::new(),
        check: OnceLock::new(),
        constraints: OnceLock::new(),
        table: table.clone(),
    }
}

/// Whether a source of changes is connected.
#[derive(Clone, Copy)]
struct Contact {
    /// Since when the map may be old; none while a master with a majority tells of every change.
    lost_since: Option<Instant>,
    /// Whether other tablet servers do not answer either.
    is_alone: bool,
}

/// The map as it is now, and its changes.
pub struct RouteCache {
    /// The writes that were checked against some version of the map.
    pub checked: CheckedWrites,
    /// The next whole map counts, whatever its version.
    takes_any: AtomicBool,
    now: ArcSwap<Routes>,
    changes: broadcast::Sender<Arc<v1::WatchRoutesResponse>>,
    contact: Mutex<Contact>,
    leading: watch::Sender<Option<String>>,
}

impl Default for RouteCache {
    fn default() -> Self {
        Self {
            checked: CheckedWrites::default(),
            takes_any: AtomicBool::new(false),
            now: ArcSwap::default(),
            changes: broadcast::channel(CHANGES_KEPT).0,
            contact: Mutex::new(Contact { lost_since: Some(Instant::now()), is_alone: false }),
            leading: watch::Sender::new(None),
        }
    }
}

impl RouteCache {
    /// The map as it is now.
    #[must_use]
    pub fn now(&self) -> Arc<Routes> {
        self.now.load_full()
    }

    /// The same for a short look, as each request takes one: it changes no count that all of them share.
    #[must_use]
    pub fn look(&self) -> Guard<Arc<Routes>> {
        self.now.load()
    }

    /// Takes the next whole map even if its version is lower. The present map may come from masters that ran
    /// on an older copy of their data.
    pub fn take_any_map_next(&self) {
        self.takes_any.store(true, Ordering::Relaxed);
    }

    /// Takes a change from a master. False for a whole map that is older than what is known: that
    /// master has just started and is behind, and what it does not know yet is not gone. Only
    /// one task calls this.
    #[must_use]
    pub fn take(&self, change: v1::WatchRoutesResponse) -> bool {
        let mut routes = Routes::clone(&self.now.load());
        let version = change.routes.as_ref().map_or(0, |routes| routes.version);
        if change.full && version < routes.version && !self.takes_any.load(Ordering::Relaxed) {
            return false;
        }
        if change.full {
            self.takes_any.store(false, Ordering::Relaxed);
        }
        routes.take(&change);
        if changes_tables(&change) {
            routes.mirrored = routes.tables().filter_map(|table| Some(table.mirror?.since)).max();
            routes.is_standby = routes.mirrored.is_some()
                && routes.tables().any(|it| ebla_proto::definition::is_mirror(&it.table));
        }
        let leading = routes.leading();
        self.leading.send_if_modified(|known| std::mem::replace(known, leading.clone()) != leading);
        self.now.store(Arc::new(routes));
        // No watcher is no error.
        let _ = self.changes.send(Arc::new(change));
        true
    }

    /// The address of the master that leads, and every change of it.
    #[must_use]
    pub fn watch_leading(&self) -> watch::Receiver<Option<String>> {
        self.leading.subscribe()
    }

    fn contact(&self) -> MutexGuard<'_, Contact> {
        self.contact.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A master that hears of every change tells of them from now on.
    pub fn keep_contact(&self) {
        *self.contact() = Contact { lost_since: None, is_alone: false };
    }

    /// No source of changes is connected from now on.
    pub fn lose_contact(&self) {
        self.contact().lost_since.get_or_insert_with(Instant::now);
    }

    /// Another tablet server has no newer map, or gave it: it is as old as that one says.
    pub fn heard_from_other(&self, old_ms: u64) {
        let heard = Instant::now().checked_sub(Duration::from_millis(old_ms));
        let mut contact = self.contact();
        contact.lost_since = contact.lost_since.map(|since| heard.map_or(since, |heard| heard.max(since)));
    }

    /// Notes whether other tablet servers answer while no master tells.
    pub fn note_alone(&self, is_alone: bool) {
        self.contact().is_alone = is_alone;
    }

    /// Whether neither masters nor other tablet servers can be reached.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        let contact = self.contact();
        contact.is_alone && contact.lost_since.is_some()
    }

    /// For how many milliseconds the map may have changed unheard; 0 for none.
    #[must_use]
    pub fn old_ms(&self) -> u64 {
        let lost_since = self.contact().lost_since;
        lost_since.map_or(0, |since| whole_ms(since.elapsed()).max(1))
    }

    /// Whether the masters vouch for the map. Otherwise its rules may have changed, and nothing may be deleted by them.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.old_ms() == 0 && self.look().version > 0
    }

    /// Whether these settings of a table are those of a current map.
    #[must_use]
    pub fn confirms(&self, table: &TableInfo) -> bool {
        let is_same = |now: &Arc<TableInfo>| std::ptr::eq(&**now, table) || now.table == table.table;
        self.is_current() && self.look().table_of(table.id).is_some_and(is_same)
    }

    /// The map as it is now and every later change. A change may be seen in both.
    #[must_use]
    pub fn watch(&self) -> (Arc<Routes>, broadcast::Receiver<Arc<v1::WatchRoutesResponse>>) {
        let changes = self.changes.subscribe();
        (self.now(), changes)
    }
}

fn awaits_copy(tablet: &v1::Tablet, replicas: u32, server: ServerId) -> bool {
    let is_in_sync = |copy: &&v1::Replica| copy.in_sync && !copy.lost;
    let own = || tablet.replicas.iter().filter(|copy| copy.server_id == server.0);
    own().any(|copy| !copy.leaving)
        && !own().any(|copy| is_in_sync(&copy))
        && tablet.replicas.iter().filter(is_in_sync).count() < replicas as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(version: u64, names: &[&str], full: bool) -> v1::WatchRoutesResponse {
        let table = |(id, name): (u32, &&str)| v1::Table { id, name: (*name).into(), ..v1::Table::default() };
        let tables = (1..).zip(names).map(table).collect();
        let routes = v1::RouteMap { version, tables, ..v1::RouteMap::default() };
        v1::WatchRoutesResponse { full, routes: Some(routes), ..v1::WatchRoutesResponse::default() }
    }

    #[test]
    fn a_master_that_is_behind_takes_nothing_away() {
        let cache = RouteCache::default();
        assert!(cache.take(map(7, &["a"], true)));
        assert!(cache.take(map(9, &["a", "b"], false)));
        assert!(!cache.take(map(8, &["a"], true)));
        assert!(cache.now().table("b").is_some());
        assert!(cache.take(map(9, &["a", "b"], true)));
        assert!(cache.take(map(10, &["a"], true)));
        assert!(cache.now().table("b").is_none());
    }

    #[test]
    fn a_change_copies_only_the_tablets_that_it_names() {
        let cache = RouteCache::default();
        let change = |version: u64, full: bool, ids: &[u64]| {
            let start = |id: &u64| Bytes::copy_from_slice(&id.to_be_bytes());
            let tablet =
                |id: &u64| v1::Tablet { id: *id, table_id: 1, start: start(id), ..v1::Tablet::default() };
            let mut change = map(version, &["a"], full);
            change.routes.as_mut().unwrap().tablets = ids.iter().map(tablet).collect();
            change
        };
        assert!(cache.take(change(1, true, &Vec::from_iter(1..=10_000))));
        let before = cache.now();
        assert!(cache.take(change(2, false, &[2])));
        let now = cache.now();
        let is_shared =
            |id: u64| std::ptr::eq(before.tablet(TabletId(id)).unwrap(), now.tablet(TabletId(id)).unwrap());
        assert!(is_shared(1) && !is_shared(2));
        let visited = now.tablets.values().filter(|tablet| Arc::strong_count(tablet) > 1).count();
        assert!(visited < 200, "the change visited {visited} tablets");
    }

    #[test]
    fn after_masters_that_were_too_old_the_next_map_counts() {
        let cache = RouteCache::default();
        assert!(cache.take(map(90, &["a"], true)));
        cache.take_any_map_next();
        assert!(cache.take(map(8, &["a", "b"], true)));
        assert!(cache.now().table("b").is_some());
        assert!(!cache.take(map(7, &["a"], true)));
    }

    #[test]
    fn a_map_ages_while_nobody_tells_of_changes() {
        let cache = RouteCache::default();
        assert!(cache.old_ms() > 0);
        cache.keep_contact();
        assert_eq!((cache.old_ms(), cache.is_alone()), (0, false));
        cache.lose_contact();
        std::thread::sleep(Duration::from_millis(20));
        cache.note_alone(true);
        assert!(cache.old_ms() >= 20 && cache.is_alone());
        // What another server says makes it younger, never older.
        let heard = Instant::now();
        let is_as_told = |old_ms: u64| (3..=4 + whole_ms(heard.elapsed())).contains(&old_ms);
        cache.heard_from_other(3);
        assert!(is_as_told(cache.old_ms()));
        cache.heard_from_other(60_000);
        assert!(is_as_told(cache.old_ms()));
        cache.keep_contact();
        assert_eq!((cache.old_ms(), cache.is_alone()), (0, false));
    }

    #[test]
    fn the_leading_master_is_told() {
        let cache = RouteCache::default();
        let master = |id: u64, leader| v1::Master { id, address: format!("m:{id}"), leader };
        let mut change = map(1, &[], true);
        change.routes.as_mut().unwrap().masters = vec![master(1, false), master(2, true)];
        assert!(cache.take(change));
        assert_eq!(cache.watch_leading().borrow().as_deref(), Some("m:2"));
        // A change without masters says nothing of them.
        assert!(cache.take(map(2, &["a"], false)));
        assert_eq!(cache.watch_leading().borrow().as_deref(), Some("m:2"));
    }

    #[test]
    fn a_tablet_awaits_a_copy_only_while_it_has_too_few_in_sync() {
        let in_sync = |server_id| v1::Replica { server_id, in_sync: true, ..Default::default() };
        let awaits = |others: u64, own: Option<v1::Replica>| {
            let replicas = (1..=others).map(in_sync).chain(own).collect();
            awaits_copy(&v1::Tablet { replicas, ..Default::default() }, 3, ServerId(9))
        };
        let behind = v1::Replica { in_sync: false, ..in_sync(9) };
        assert!(awaits(2, Some(behind)));
        assert!(awaits(2, Some(v1::Replica { lost: true, ..in_sync(9) })));
        assert!(!awaits(3, Some(behind)), "it is being moved here");
        assert!(!awaits(2, Some(v1::Replica { leaving: true, ..behind })), "it never catches up");
        assert!(!awaits(1, Some(in_sync(9))), "another server is behind");
        assert!(!awaits(2, None));
    }
}
