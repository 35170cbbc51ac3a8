//! Makes the stages of a server and the channels between them.

use super::apply::Apply;
use super::cut::{CutStores, Cutter};
use super::handle::SequencerHandle;
use super::limits::{TOKEN_BYTES_MAX, TOKEN_BYTES_MIN};
use super::log::{Log, LogDisk, LogOutlet};
use super::messages::Outward;
use super::quota::Quota;
use super::router::Sequencers;
use super::sequencer::{Sequencer, SequencerParts};
use super::transactions::Outbox;
use super::{Control, Requests};
use crate::host::id_map::IdMap;
use crate::limits;
use crate::storage::clock::Clock;
use crate::storage::store::cache::RowCache;
use crate::tablet::leases::Leases;
use crate::tablet::peers::Peers;
use crossbeam::channel::{self, Receiver};
use std::sync::Arc;
use tokio::sync::mpsc;

/// The ways to sequencers that do not exist yet.
pub struct Wiring(Vec<(SequencerHandle, Receiver<Requests>, Receiver<Control>)>);

/// What the stages use of their server.
pub struct Surroundings {
    /// Timestamps.
    pub clock: Arc<Clock>,
    /// Promises between servers.
    pub leases: Arc<Leases>,
    /// The ways to other servers.
    pub peers: Arc<Peers>,
    /// Newest rows.
    pub cache: Arc<RowCache>,
    /// The log, the rows and the records.
    pub stores: CutStores,
    /// The disk of the log.
    pub disk: LogDisk,
    /// Where news for the rest of the server go.
    pub outward: mpsc::UnboundedSender<Outward>,
    /// Where notices of transactions go.
    pub outbox: Arc<Outbox>,
    /// Bytes of a group past which its sequencer takes no more requests.
    pub group_bytes_max: usize,
    /// Memory for write tokens.
    pub token_bytes: usize,
}

/// The stages, each for a thread of its own. They end one after the other when the sequencers stop.
pub struct Stages {
    /// Each sequencer with its handle and its apply stage.
    pub sequencers: Vec<(SequencerHandle, Sequencer, Apply)>,
    /// The log of tablets on disk.
    pub log: Log,
    /// The log of tablets in memory.
    pub memory_log: Log,
    /// The cut stage.
    pub cutter: Cutter,
}

impl Wiring {
    /// The ways to `count` sequencers.
    #[must_use]
    pub fn new(count: usize) -> Self {
        let way = |_| {
            let ((requests, asked), (control, told)) = (channel::unbounded(), channel::unbounded());
            (SequencerHandle::new(requests, control), asked, told)
        };
        Self((0..count).map(way).collect())
    }

    /// The ends that the rest of the server uses.
    #[must_use]
    pub fn sequencers(&self) -> Sequencers {
        Sequencers::new(self.0.iter().map(|(handle, ..)| handle.clone()).collect())
    }

    /// Makes the stages behind these ways.
    #[must_use]
    pub fn into_stages(self, surroundings: Surroundings) -> Stages {
        let Surroundings {
            clock, leases, peers, cache, stores, disk, outward, outbox, group_bytes_max, ..
        } = surroundings;
        let (router, count) = (self.sequencers(), self.0.len());
        // One place for each sequencer: its next group grows until the log has ended the one before.
        let ((log, to_log), (memory_log, to_memory_log)) = (channel::bounded(count), channel::bounded(count));
        let (cuts, to_cut) = channel::unbounded();
        let tokens = Quota::new(surroundings.token_bytes.clamp(TOKEN_BYTES_MIN, TOKEN_BYTES_MAX), count);
        // As much again may come in before an apply thread counts.
        let held = Quota::new(limits::HELD_BYTES_MAX / 2, count);
        let (mut sequencers, mut outlets, mut all_orders) = (Vec::new(), Vec::new(), Vec::new());
        for (handle, requests, control) in self.0 {
            let (durable, to_apply) = channel::bounded(limits::GROUPS_DURABLE_MAX);
            // With one ring a log is never further ahead of an apply thread than by one group of rows for it.
            let (bell, rung) = channel::bounded(1);
            let (orders, ordered) = channel::unbounded();
            let sequencer = Sequencer::new(SequencerParts {
                requests,
                control,
                sent: handle.sent.clone(),
                log: log.clone(),
                memory_log: memory_log.clone(),
                orders: orders.clone(),
                cuts: cuts.clone(),
                outward: outward.clone(),
                outbox: Arc::clone(&outbox),
                clock: Arc::clone(&clock),
                leases: Arc::clone(&leases),
                peers: Arc::clone(&peers),
                tokens: tokens.clone(),
                group_bytes_max,
            });
            let apply = Apply {
                durable: to_apply,
                bell: rung,
                orders: ordered,
                sequencer: handle.clone(),
                cuts: cuts.clone(),
                store: Arc::clone(&stores.store),
                cache: Arc::clone(&cache),
                oplog: Arc::clone(&stores.oplog),
                slow: Arc::clone(&disk.slow),
                tablets: IdMap::default(),
                waiting: Vec::new(),
                held: held.clone(),
                unsummed: 0,
            };
            outlets.push(LogOutlet { durable, bell, sequencer: handle.clone() });
            all_orders.push(orders);
            sequencers.push((handle, sequencer, apply));
        }
        let log =
            |groups, disk| Log { groups, outlets: outlets.clone(), oplog: Arc::clone(&stores.oplog), disk };
        let (log, memory_log) = (log(to_log, Some(disk)), log(to_memory_log, None));
        let cutter = Cutter { work: to_cut, sequencers: router, orders: all_orders, cache, stores };
        Stages { sequencers, log, memory_log, cutter }
    }
}
