//! The parts that every request task of a server needs: the tablets, the map, the stores, the way to the
//! sequencer. The requests themselves are in the files beside this one.

use super::meters::Meters;
use super::read::Reader;
use super::refusal::{no_lease, wrong_shape};
use crate::host::disk::DiskGauge;
use crate::host::extensions::Extensions;
use crate::host::slow_log::SlowLog;
use crate::limits;
use crate::storage::access::Access;
use crate::storage::clock::Clock;
use crate::storage::store::gc::Floors;
use crate::storage::store::memory::MemoryStore;
use crate::storage::store::pins::ReadPins;
use crate::tablet::heat::Heat;
use crate::tablet::journal_state::Journals;
use crate::tablet::leases::Leases;
use crate::tablet::peers::Peers;
use crate::tablet::pipeline::{Ask, CoreCall, Reply, Request, Sequencers};
use crate::tablet::retention::Retentions;
use crate::tablet::routes::{RouteCache, TableInfo};
use crate::tablet::sealed::OpenKeys;
use crate::tablet::tablets::{Directory, TabletHandle};
use crate::tablet::witness::Witness;
use arc_swap::ArcSwap;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{TabletId, Tick};
use ebla_kernel::limits::REQUEST_TIMEOUT_MS_DEFAULT;
use ebla_kernel::op::Token;
use ebla_kernel::sequence::Evidence;
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::log::{LogKey, Part};
use ebla_kernel::shape::series::Blocks;
use ebla_kernel::tablet::Answer;
use ebla_kernel::transaction::Call;
use ebla_proto::error::{ApiError, Reason};
use ebla_tls::Transport;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use tokio::sync::oneshot;

/// The parts of the server that request tasks share.
pub struct Node {
    /// Who calls.
    pub access: Arc<Access>,
    /// Timestamps.
    pub clock: Arc<Clock>,
    /// The tablets here.
    pub directory: ArcSwap<Directory>,
    /// The map of the cluster.
    pub routes: RouteCache,
    /// The rows.
    pub reader: Reader,
    /// The rows of tables in memory, and what they take.
    pub memory: Arc<MemoryStore>,
    /// What reads may still see.
    pub floors: Arc<Floors>,
    /// What earlier retentions have left of that.
    pub retentions: Arc<Retentions>,
    /// What reads look at now.
    pub pins: Arc<ReadPins>,
    /// The way to the cores.
    pub sequencers: Sequencers,
    /// Promises between servers.
    pub leases: Arc<Leases>,
    /// How other processes are reached, and how they reach this one.
    pub transport: Transport,
    /// The servers that share tablets with this one.
    pub peers: Arc<Peers>,
    /// How far the files of servers were durable.
    pub witness: Arc<Witness>,
    /// How full the disk is.
    pub disk: Arc<DiskGauge>,
    /// Set when the server stops: it refuses new requests.
    pub stopping: AtomicBool,
    /// Set when the directory lists every copy that is here.
    pub has_replicas: AtomicBool,
    /// The id of this server while it serves without having reached a master; else 0.
    pub resumed_as: AtomicU64,
    /// The finalized cluster version; 0 until a master has answered.
    pub cluster_version: AtomicU32,
    /// Makes tokens for writes that come without one.
    pub tokens: TokenMaker,
    /// Counts requests.
    pub meters: Meters,
    /// Tells which requests took too long, and why.
    pub slow: Arc<SlowLog>,
    /// Tells which tablets and keys are busy.
    pub heat: Arc<Heat>,
    /// The keys of encrypted tables.
    pub keys: Arc<OpenKeys>,
    /// What copies here take locally.
    pub journals: Arc<Journals>,
    /// What features keep for the whole server, unless writes or point reads need it.
    pub extensions: Extensions,
}

// The compiler would derive both traits, but it repeats that proof over all types within `Node` for each method
// of a gRPC service. That was much of the time to check this crate.
// SAFETY: every field is `Send`, as the function below proves.
unsafe impl Send for Node {}
// SAFETY: every field is `Sync`, as the function below proves.
unsafe impl Sync for Node {}

/// Compiles only if every field of [`Node`] is `Send` and `Sync`. The pattern must name all fields: no `..`, no `_`.
#[deny(unused_variables)]
const _: fn(Node) = |node| {
    fn is_send_and_sync(_: impl Send + Sync) {}
    let Node {
        access,
        clock,
        directory,
        routes,
        reader,
        memory,
        floors,
        retentions,
        pins,
        sequencers,
        leases,
        transport,
        peers,
        witness,
        disk,
        stopping,
        has_replicas,
        resumed_as,
        cluster_version,
        tokens,
        meters,
        slow,
        heat,
        keys,
        journals,
        extensions,
    } = node;
    is_send_and_sync((access, clock, directory, routes, reader, memory, floors));
    is_send_and_sync((retentions, pins, sequencers, leases, transport, peers, witness));
    is_send_and_sync((disk, stopping, has_replicas, resumed_as, cluster_version, tokens, meters));
    is_send_and_sync((slow, heat, keys, journals, extensions));
};

/// A table of topics.
#[derive(Clone)]
pub struct LogTable {
    /// The table.
    pub table: Arc<TableInfo>,
    /// Lanes of each topic.
    pub lanes: u16,
    /// How long each message stays at least.
    pub keep_ms: Option<u64>,
    /// How long a new one stays.
    pub new_keep_ms: Option<u64>,
}

/// Names writes that came without a name, so that their outcome can be asked for.
pub struct TokenMaker {
    client: u128,
    next: AtomicU64,
}

impl Default for TokenMaker {
    fn default() -> Self {
        Self { client: uuid::Uuid::now_v7().as_u128(), next: AtomicU64::new(1) }
    }
}

impl TokenMaker {
    /// A new name.
    pub(crate) fn make(&self, clock: &Clock) -> Token {
        let seq = self.next.fetch_add(1, Ordering::Relaxed);
        Token { issued_ms: clock.now_ms(), client: self.client, seq }
    }

    /// Whether a token was made here.
    pub(super) fn made(&self, token: Token) -> bool {
        token.client == self.client
    }
}

impl Node {
    /// Runs a task that may outlive its request. Those of an embedded server end with it, and let go of its files.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> tokio::task::JoinHandle<()> {
        self.transport.spawn(Box::pin(task))
    }

    /// The id of this server while it serves without having reached a master.
    #[must_use]
    pub fn resumed_server(&self) -> Option<u64> {
        Some(self.resumed_as.load(Ordering::Acquire)).filter(|server| *server != 0)
    }

    /// The time that decides between values which did not know of each other. Before the server has
    /// registered, only its machine tells one.
    #[must_use]
    pub fn time_alone(&self) -> Hlc {
        match self.peers.identity() {
            Some(_) => self.clock.now(),
            None => Hlc::new(crate::storage::clock::wall_ms(), 0),
        }
    }

    /// Lets writes fail from now on that would wait for space on a full disk: the server stops.
    pub fn stop_waiting(&self) {
        self.reader.store.stop_waiting();
        self.clock.stop_waiting();
    }

    /// The table of this name, for clients.
    ///
    /// # Errors
    /// As [`Self::table_despite_mark`]; `UNAVAILABLE` while a DDL commit has marked it (n9).
    #[inline]
    pub fn table(&self, name: &str) -> Result<Arc<TableInfo>, ApiError> {
        match self.routes.look().table(name) {
            Some(table) if table.table.restoring_job_id == 0 && table.gate.admits(None) => {
                Ok(Arc::clone(table))
            }
            Some(_) | None => self.closed_table(name),
        }
    }

    /// Why a table takes no calls. It may have opened meanwhile.
    #[cold]
    fn closed_table(&self, name: &str) -> Result<Arc<TableInfo>, ApiError> {
        let table = self.table_despite_mark(name)?;
        if table.gate.admits(None) { Ok(table) } else { Err(ebla_proto::definition::marked(name)) }
    }

    /// The same for a call that neither reads nor writes.
    ///
    /// # Errors
    /// As [`Self::known_table`]; `TABLE_RESTORING` while its rows are brought back from a backup.
    pub fn table_despite_mark(&self, name: &str) -> Result<Arc<TableInfo>, ApiError> {
        let table = self.known_table(name)?;
        match table.table.restoring_job_id {
            0 => Ok(table),
            job => {
                let hint = format!("table {name:?} is being restored by job {job}: `ebla job wait {job}`");
                Err(ApiError::new(Reason::TableRestoring, hint).with("job", job))
            }
        }
    }

    /// The table of this name, for a request about rows that have a key.
    ///
    /// # Errors
    /// As [`Self::table`]; `WRONG_SHAPE` if its rows mean something else.
    pub fn table_of_rows(&self, name: &str) -> Result<Arc<TableInfo>, ApiError> {
        let table = self.table(name)?;
        if table.shape.has_keys() {
            return Ok(table);
        }
        // A client that reads another shape asks for the time so, too.
        Err(wrong_shape(&table).with("time_ms", self.now_of(&table).ms()))
    }

    /// The table of this name, for a read of one row. Of a log that is a result.
    ///
    /// # Errors
    /// As [`Self::table_of_rows`].
    #[inline(always)]
    pub fn table_of_row(&self, name: &str, key: &Bytes) -> Result<Arc<TableInfo>, ApiError> {
        let table = self.table(name)?;
        let is_result = || LogKey::of(key).is_some_and(|key| key.part == Part::Results);
        let fits = match table.shape {
            Shape::Rows | Shape::Crdt { .. } => true,
            Shape::Log { .. } => is_result(),
            Shape::Series { .. } | Shape::Dialect => false,
        };
        if fits { Ok(table) } else { Err(wrong_shape(&table)) }
    }

    /// The table of this name, for a request about topics, with its lanes and how long it keeps a message.
    ///
    /// # Errors
    /// As [`Self::table`]; `WRONG_SHAPE` if it is no log.
    pub fn log_table(&self, name: &str) -> Result<LogTable, ApiError> {
        self.log_of(self.table(name)?)
    }

    /// The same for a table that was looked up.
    ///
    /// # Errors
    /// `WRONG_SHAPE` if it is no log.
    pub fn log_of(&self, table: Arc<TableInfo>) -> Result<LogTable, ApiError> {
        match table.shape {
            log @ Shape::Log { lanes, keep_ms: new_keep_ms, .. } => {
                Ok(LogTable { table, lanes, keep_ms: log.least_keep_ms(), new_keep_ms })
            }
            // A client asks for the time so of tables whose scans do not tell one.
            Shape::Rows | Shape::Series { .. } | Shape::Crdt { .. } | Shape::Dialect => {
                Err(wrong_shape(&table).with("time_ms", self.now_of(&table).ms()))
            }
        }
    }

    /// The table of this name, for a request about series.
    ///
    /// # Errors
    /// As [`Self::table`]; `WRONG_SHAPE` if its rows mean something else.
    pub fn table_of_series(&self, name: &str) -> Result<(Arc<TableInfo>, Blocks), ApiError> {
        let table = self.table(name)?;
        let blocks = Blocks::of(table.shape).ok_or_else(|| wrong_shape(&table))?;
        Ok((table, blocks))
    }

    /// The table of this name, also while it is restored or belongs to the system.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, or `UNAVAILABLE` while no map has arrived.
    pub fn known_table(&self, name: &str) -> Result<Arc<TableInfo>, ApiError> {
        let routes = self.routes.look();
        if let Some(info) = routes.table(name) {
            return Ok(Arc::clone(info));
        }
        if routes.version == 0 {
            let hint = "this server has not heard from a master yet: try again, or another server";
            return Err(ApiError::new(Reason::Unavailable, hint));
        }
        let hint = format!("there is no table {name:?}: `ebla table list` shows all tables");
        Err(ApiError::new(Reason::TableNotFound, hint))
    }

    /// Ends a stream or a wait whose name means other storage by now, or none (n4). Rights belong to the name.
    ///
    /// # Errors
    /// `UNAVAILABLE`, so that the client looks the name up again.
    pub fn check_name(&self, table: &TableInfo) -> Result<(), ApiError> {
        if self.routes.look().keeps_name(table) {
            return Ok(());
        }
        let hint = format!("table {:?} was dropped, renamed or rewritten: try again", table.table.name);
        Err(ApiError::new(Reason::Unavailable, hint))
    }

    /// Tells the copies which definitions they need before they serve.
    pub fn require_definitions(&self, assignments: &[ebla_proto::v1::Assignment]) {
        let directory = self.directory.load();
        for (tablet, table) in assignments.iter().filter_map(|it| it.tablet.as_ref().zip(it.table.as_ref())) {
            if let Some(copy) = directory.tablet(TabletId(tablet.id)) {
                copy.require_definitions(ebla_proto::definition::definitions(table).version());
            }
        }
    }

    /// The tablet of `key`, if this server serves it.
    ///
    /// # Errors
    /// `NOT_LEADER` or `UNAVAILABLE` with what the map says of the tablet.
    pub fn locate(&self, table: &TableInfo, key: &[u8]) -> Result<Arc<TabletHandle>, ApiError> {
        let directory = self.directory.load();
        let handle = directory.table(table.id).and_then(|tablets| tablets.find(key));
        match handle {
            Some(handle) if handle.serves_by(table.map_version) => Ok(Arc::clone(handle)),
            Some(_) | None => Err(self.elsewhere(table, key)),
        }
    }

    /// The copy here of the tablet of `key`, which need not lead.
    ///
    /// # Errors
    /// As [`Self::locate`].
    pub(crate) fn replica_of(&self, table: &TableInfo, key: &[u8]) -> Result<Arc<TabletHandle>, ApiError> {
        let directory = self.directory.load();
        let handle = directory.table(table.id).and_then(|tablets| tablets.find(key));
        handle.map(Arc::clone).ok_or_else(|| self.elsewhere(table, key))
    }

    /// Whether this copy still leads and holds its lease. Ask after the work: then it has led all the while.
    ///
    /// # Errors
    /// `NOT_LEADER` with the new leader, or `UNAVAILABLE` while it has lost touch with the other copies.
    #[inline(always)]
    pub fn check_serving(
        &self,
        table: &TableInfo,
        tablet: &TabletHandle,
        key: &[u8],
    ) -> Result<(), ApiError> {
        if tablet.may_answer(&self.leases) {
            return Ok(());
        }
        if tablet.serving().is_none() {
            return Err(self.elsewhere(table, key));
        }
        self.meters.lease_lost();
        Err(no_lease(tablet.id))
    }

    /// Asks a core and waits for its answer.
    ///
    /// # Errors
    /// `OVERLOADED` or `DRAINING`; nothing was done.
    pub(crate) async fn ask(&self, tablet: TabletId, ask: Ask, deadline: Tick) -> Result<Answer, ApiError> {
        let (reply, answer) = oneshot::channel();
        self.submit(vec![Request {
            tablet,
            ask,
            deadline,
            reply: Reply::Once(reply),
            checked: Default::default(),
        }])?;
        // A pipeline that ends drops its waiters. Their requests may have taken effect.
        Ok(answer.await.unwrap_or(Answer::Unknown))
    }

    /// The same for a call of a transaction that needs no evidence.
    pub(crate) async fn call_core(
        &self,
        tablet: &TabletHandle,
        call: Call,
        deadline: Tick,
    ) -> Result<Answer, ApiError> {
        let call = CoreCall {
            call,
            evidence: Evidence::default(),
            found: Vec::new(),
            sealer: None,
            issues_grants: true,
        };
        self.ask(tablet.id, Ask::Call(Box::new(call)), deadline).await
    }

    /// Hands requests to their sequencers. Each takes its part at once.
    ///
    /// # Errors
    /// `OVERLOADED` or `DRAINING`; nothing was done.
    pub fn submit(&self, requests: Vec<Request>) -> Result<(), ApiError> {
        self.check_mirrors(&requests)?;
        Ok(self.sequencers.submit(requests)?)
    }

    /// When a request with this timeout (0: the default) has waited long enough.
    #[must_use]
    pub fn deadline(&self, timeout_ms: u64) -> Tick {
        let timeout_ms = if timeout_ms == 0 { REQUEST_TIMEOUT_MS_DEFAULT } else { timeout_ms };
        self.clock.tick().plus_ms(timeout_ms.min(limits::REQUEST_TIMEOUT_MS_MAX))
    }
}
