//! A *round* of a continuous backup has all versions in (S, T]. The leading master asks the leaders until their answers
//! cover every key (y3), and each leader picks its versions.
//!
//! Ranges are only ever cut, never joined. So two answers for the same keys have range tombstones that complete each other.

use crate::entry::{Entry, LogEnd};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Seq, ServerId, TableId, TabletId};
use crate::meta::State;
use crate::mutated;
use crate::op::Change;
use crate::range::KeyRange;
use std::collections::{BTreeMap, BTreeSet};

/// A change with the timestamp of its version.
pub type Stamped = (Hlc, Change);

/// Keys that a leader is asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Order {
    /// Their table.
    pub table: TableId,
    /// Their tablet.
    pub tablet: TabletId,
    /// Only the leader of this epoch answers (y1).
    pub epoch: Epoch,
    /// All keys of the tablet, or those that are left.
    pub range: KeyRange,
}

/// All that one leader is asked for.
#[derive(Clone, Debug)]
pub struct Orders {
    /// The version of the map that they follow from.
    version: u64,
    /// An answer names them by their places here.
    pub list: Vec<Order>,
}

/// The first orders of a round. Later rounds repeat them while the map stays the same. So neither the master nor a
/// message handles the tablets one by one.
#[derive(Clone, Debug)]
pub struct Roster {
    version: u64,
    tables: BTreeSet<TableId>,
    /// The keys without a leader.
    pub rest: Coverage,
    /// The other keys.
    pub orders: BTreeMap<ServerId, Orders>,
}

impl Roster {
    /// Orders all keys of `tables`.
    #[must_use]
    pub fn new(state: &State, tables: BTreeSet<TableId>) -> Self {
        let mut rest = Coverage::new(tables.iter().copied());
        Self { version: state.version(), tables, orders: rest.plan(state), rest }
    }

    /// Whether [`Self::new`] would give the same.
    #[must_use]
    pub fn is_current(&self, state: &State, tables: &BTreeSet<TableId>) -> bool {
        self.version == state.version() && self.tables == *tables
    }
}

/// The keys that a round lacks.
#[derive(Clone, Debug)]
pub struct Coverage {
    missing: Vec<(TableId, KeyRange)>,
}

impl Coverage {
    /// Nothing of these tables is covered yet.
    pub fn new(tables: impl IntoIterator<Item = TableId>) -> Self {
        Self { missing: tables.into_iter().map(|table| (table, KeyRange::all())).collect() }
    }

    /// A table with keys that are neither covered nor ordered.
    #[must_use]
    pub fn missing(&self) -> Option<TableId> {
        self.missing.first().map(|(table, _)| *table)
    }

    /// All such tables.
    #[must_use]
    pub fn missing_tables(&self) -> BTreeSet<TableId> {
        self.missing.iter().map(|(table, _)| *table).collect()
    }

    /// Takes the missing keys that have a leader. Give the orders back to [`Self::answered`].
    pub fn plan(&mut self, state: &State) -> BTreeMap<ServerId, Orders> {
        let (mut orders, empty) = (BTreeMap::new(), || Orders { version: state.version(), list: Vec::new() });
        for (table, keys) in std::mem::take(&mut self.missing) {
            let Some(first) = state.tablet_at(table, keys.start()) else {
                self.missing.push((table, keys));
                continue;
            };
            let tablets = std::iter::successors(Some(first), |tablet| state.tablet_after(tablet));
            for (tablet, range) in tablets.map_while(|tablet| Some((tablet, tablet.range.intersect(&keys)?)))
            {
                match tablet.leader.filter(|leader| state.is_current(leader)) {
                    Some(leader) => {
                        let order = Order { table, tablet: tablet.id, epoch: tablet.epoch, range };
                        orders.entry(leader.server).or_insert_with(empty).list.push(order);
                    }
                    None => self.missing.push((table, range)),
                }
            }
        }
        orders
    }

    /// Takes the answer of a server: it has exported all `orders` except those at the places `failed`.
    pub fn answered(&mut self, state: &State, orders: &Orders, failed: &BTreeSet<usize>) {
        if failed.is_empty() && orders.version == state.version() {
            return;
        }
        for (place, order) in orders.list.iter().enumerate() {
            let counts = match state.tablet(order.tablet) {
                None if mutated!(archive RetiredTabletDone) => true,
                _ if failed.contains(&place) => false,
                // Its children may have had a failover, and the metadata no longer tells.
                None => false,
                Some(tablet) => tablet.epoch == order.epoch || mutated!(archive StaleLeaderCounts),
            };
            if !counts {
                self.missing.push((order.table, order.range.clone()));
            }
        }
    }
}

/// A leader whose clock has passed T, and which has applied every entry up to T.
#[derive(Clone, Copy, Debug)]
pub struct LeaderView {
    /// It had applied its log up to here after that.
    pub applied: Seq,
    /// No failover drops an entry up to here.
    pub safe: Seq,
    /// The oldest prepare that the entries up to `applied` leave open.
    pub oldest_prepare: Option<Hlc>,
}

impl LeaderView {
    /// Whether the versions up to `ts` are final (y2). A commit lies above its prepare.
    #[must_use]
    pub fn is_final(self, ts: Hlc) -> bool {
        (self.applied <= self.safe || mutated!(archive TailIgnored))
            && (self.oldest_prepare.is_none_or(|prepare| prepare >= ts) || mutated!(archive PrepareIgnored))
    }
}

/// A leader of a source that is demoting. Its versions up to T are final.
#[derive(Clone, Copy, Debug)]
pub struct DemotedLeader {
    /// The version of its server's map.
    pub map_version: u64,
    /// Whether that map has its table, and lets no client write it.
    pub refuses_writes: bool,
    /// Whether a prepare is open.
    pub has_prepare: bool,
    /// None of its versions lies above this.
    pub newest: Hlc,
}

impl DemotedLeader {
    /// Whether no version can follow `ts` (y11). A map before [`State::demoted_version`] may show an earlier demotion.
    #[must_use]
    pub fn is_quiet(self, demoted_version: u64, ts: Hlc) -> bool {
        self.refuses_writes
            && (self.map_version >= demoted_version || mutated!(archive EarlierDemotionCounts))
            && !self.has_prepare
            && (self.newest <= ts || mutated!(archive WriteAboveLastRound))
    }
}

/// Whether a log that begins at `first` has all entries above `since` (y3). `end` is any known end of it.
#[must_use]
pub fn log_reaches(first: Seq, end: LogEnd, since: Hlc) -> bool {
    first <= end.pos.seq.next() && (end.ts <= since || mutated!(archive ShortLogTrusted))
}

/// Whether a store with this garbage floor has the versions in (`since`, `ts`] (y7). A full export has no `since`.
#[must_use]
pub fn store_reaches(floor: Hlc, since: Option<Hlc>, ts: Hlc) -> bool {
    floor <= since.unwrap_or(ts) || mutated!(archive FloorUnchecked)
}

/// The versions in (`since`, `ts`] that consecutive entries leave (y3). No revert of them may follow.
pub fn logged_versions(entries: &[Entry], since: Hlc, ts: Hlc) -> impl Iterator<Item = (Hlc, &Change)> {
    let reverted: BTreeSet<Seq> =
        entries.iter().flat_map(Entry::reverts).map(|target| target.pos.seq).collect();
    let stands = move |entry: &&Entry| {
        (!reverted.contains(&entry.seq()) || mutated!(archive RevertShipped))
            && (entry.ts <= ts || !mutated!(archive ResolveByEntryTime))
    };
    entries.iter().filter(stands).flat_map(Entry::versions).filter(move |(own, _)| since < *own && *own <= ts)
}
