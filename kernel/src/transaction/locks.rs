//! The row locks of one tablet, their FIFO queue, and deadlock detection.
//!
//! Locks are advisory: they order transactions that would otherwise conflict. A failover loses them, and a plain write
//! may break them, so a commit validates locked rows too (x17). A commit that needs mutual exclusion also presents the
//! [`Grant`] of each lock, which ends with that lock (n12, n13).
//!
//! Deadlocks are found by edge chasing. A waiter learns which holders it waits for, and whom those wait for. It attaches
//! that list to its own locks in other tablets. A list keeps no owner older than its waiter. So only the youngest owner
//! of a cycle gets its own name back, and it is the victim (Sinha and Natarajan, IEEE TSE 11(1), 1985).

use super::limits::{LOCK_BYTES, LOCK_LEASE_MS, WAITS_FOR_MAX};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Tick};
use crate::mutated;
use crate::op::{Action, Op};
use crate::range::{KeyRange, RangeSet};
use crate::watch::RangeIndex;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The holder of locks. A greater one is younger.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Owner {
    /// When its transaction began, in milliseconds since 1970.
    pub began_ms: u64,
    /// Tells it from others. Other waiters learn it.
    pub id: u64,
}

impl Owner {
    /// A coordinator whose client holds no locks. It is younger than every client, because it can simply try again.
    #[must_use]
    pub fn coordinator(id: u64) -> Self {
        Self { began_ms: u64::MAX, id }
    }

    /// Whether it is such a coordinator.
    #[must_use]
    pub fn is_coordinator(self) -> bool {
        self.began_ms == u64::MAX
    }

    /// Puts it at the front of an encoded list of owners.
    #[must_use]
    pub fn prepended_to(self, encoded: &[u8]) -> Bytes {
        let mut owners: Vec<Self> = borsh::from_slice(encoded).unwrap_or_default();
        owners.insert(0, self);
        borsh::to_vec(&owners).expect("writing to a vector does not fail").into()
    }
}

/// Names one lock from the answer that first reports it until it ends. Only its owner learns it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Grant(u64);

impl Grant {
    /// The first two bits of every grant. No timestamp has them for four million years.
    const TAG: u64 = 0b10;

    /// None for a number that is no grant.
    #[must_use]
    pub fn from_number(number: u64) -> Option<Self> {
        (number >> 62 == Self::TAG).then_some(Self(number))
    }

    /// Its form on the wire.
    #[must_use]
    pub fn number(self) -> u64 {
        self.0
    }

    fn new(owner: Owner, epoch: Epoch, ts: Hlc, lock_id: u64) -> Self {
        let words = if mutated!(transaction RelockKeepsGrant) {
            [owner.id; 4]
        } else {
            [owner.id, epoch.0, ts.0, lock_id]
        };
        let hash = xxhash_rust::xxh3::xxh3_64(words.map(u64::to_le_bytes).as_flattened());
        Self((Self::TAG << 62) | (hash >> 2))
    }
}

/// The strength of a lock. Clients use PostgreSQL's four modes. The other three are those of a commit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub enum Mode {
    /// The row is not deleted.
    KeyShare,
    /// The row is not changed.
    Share,
    /// The owner will change the row.
    NoKeyUpdate,
    /// The owner may delete the row.
    Update,
    /// A commit validates the span. It waits only for other commits, because readers never wait for row locks.
    Read,
    /// A commit changes the row.
    Write,
    /// A commit deletes the span.
    Delete,
}

impl Mode {
    /// Whether only coordinators take it.
    pub(crate) fn is_of_commit(self) -> bool {
        matches!(self, Self::Read | Self::Write | Self::Delete)
    }

    fn conflicts_with(self, other: Self) -> bool {
        match self {
            Self::KeyShare => matches!(other, Self::Update | Self::Delete),
            Self::Share => !matches!(other, Self::KeyShare | Self::Share | Self::Read),
            Self::NoKeyUpdate => !matches!(other, Self::KeyShare | Self::Read),
            Self::Update => other != Self::Read,
            Self::Read => matches!(other, Self::Write | Self::Delete),
            Self::Write => other != Self::KeyShare,
            Self::Delete => true,
        }
    }
}

/// A lock on a key or a range.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct Lock {
    /// Its keys, whether they have rows or not.
    pub span: KeyRange,
    /// Its strength.
    pub mode: Mode,
}

impl Lock {
    /// One lock that conflicts with everything that these locks of a commit do.
    pub(crate) fn covering(locks: impl Iterator<Item = Self>) -> Option<Self> {
        locks.reduce(|all, lock| Self { span: all.span.hull(&lock.span), mode: all.mode.max(lock.mode) })
    }

    /// The lock that an operation needs.
    #[must_use]
    pub fn of(op: &Op) -> Self {
        let is_delete = matches!(op.action, Action::Delete { .. } | Action::DeleteRange { .. });
        Self { span: op.action.span(), mode: if is_delete { Mode::Delete } else { Mode::Write } }
    }

    /// The memory that it takes in a lock table.
    #[must_use]
    pub fn bytes(&self) -> usize {
        LOCK_BYTES + self.span.bytes()
    }

    /// Whether two owners cannot hold both.
    #[must_use]
    pub fn conflicts_with(&self, other: &Self) -> bool {
        self.mode.conflicts_with(other.mode) && self.span.overlaps(&other.span)
    }
}

/// One owner in one tablet.
#[derive(Debug, Default)]
struct Lease {
    until: Tick,
    /// Each with a unique number, and with its grant once it has one.
    held: BTreeMap<Lock, (u64, Option<Grant>)>,
    /// Of those.
    bytes: usize,
    /// It waits for the first of these.
    wanted: VecDeque<Lock>,
    /// Whom it waits for, here or elsewhere.
    waits_for: Vec<Owner>,
}

/// The locked ranges of one owner in one mode.
#[derive(Debug, Default)]
struct Ranges {
    index: RangeIndex,
    held: BTreeMap<u64, (Owner, Lock)>,
}

/// The locks of one tablet.
#[derive(Debug, Default)]
pub struct LockTable {
    leases: BTreeMap<Owner, Lease>,
    /// The held locks again: those of single keys by key, and those of ranges.
    keys: BTreeMap<Bytes, Vec<(Owner, Lock)>>,
    ranges: BTreeMap<(Owner, Mode), Ranges>,
    /// The number of the last lock.
    last_id: u64,
    /// The owners that wait, in the order of their arrival.
    queue: Vec<Owner>,
    /// Of the held locks.
    bytes: usize,
}

impl LockTable {
    /// Whether no owner holds or wants a lock.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// The memory of the held locks.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// One owner's part of that.
    #[must_use]
    pub fn bytes_of(&self, owner: Owner) -> usize {
        self.leases.get(&owner).map_or(0, |lease| lease.bytes)
    }

    /// The memory of the locks that waiters have asked for.
    #[must_use]
    pub fn wanted_bytes(&self) -> usize {
        self.leases.values().flat_map(|lease| &lease.wanted).map(Lock::bytes).sum()
    }

    /// How many locks are held.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.values().map(|lease| lease.held.len()).sum()
    }

    /// The held locks, by owner.
    pub fn held(&self) -> impl Iterator<Item = (Owner, &Lock)> {
        self.leases.iter().flat_map(|(owner, lease)| lease.held.keys().map(|lock| (*owner, lock)))
    }

    /// The same with their grants, for the next leader.
    pub(crate) fn with_grants(&self) -> Vec<(Owner, Lock, Option<Grant>)> {
        self.held().map(|(owner, lock)| (owner, lock.clone(), self.grant_of(owner, lock))).collect()
    }

    fn grant_of(&self, owner: Owner, lock: &Lock) -> Option<Grant> {
        self.leases.get(&owner)?.held.get(lock)?.1
    }

    fn grant_mut(&mut self, owner: Owner, lock: &Lock) -> Option<&mut (u64, Option<Grant>)> {
        self.leases.get_mut(&owner)?.held.get_mut(lock)
    }

    /// The grant of a held lock. It gets one at its first answer, which has this epoch and timestamp.
    pub(crate) fn issue_grant(
        &mut self,
        owner: Owner,
        lock: &Lock,
        (epoch, ts): (Epoch, Hlc),
    ) -> Option<Grant> {
        let (id, grant) = self.grant_mut(owner, lock)?;
        Some(*grant.get_or_insert_with(|| Grant::new(owner, epoch, ts, *id)))
    }

    /// Takes over a lock of the previous leader.
    pub(crate) fn inherit(&mut self, now: Tick, (owner, lock, grant): &(Owner, Lock, Option<Grant>)) {
        self.try_take(now, *owner, lock);
        if let Some(held) = self.grant_mut(*owner, lock) {
            held.1 = *grant;
        }
    }

    /// The lock that `grant` names, if all of `span` is still held. A split and a merge may have cut it into pieces.
    pub(crate) fn proven(&self, span: &KeyRange, grant: Grant) -> Option<(Owner, Lock)> {
        let any = Lock { span: span.clone(), mode: Mode::Delete };
        let pieces =
            || self.conflicts(&any).filter(|(owner, lock)| self.grant_of(*owner, lock) == Some(grant));
        let (owner, first) = pieces().next()?;
        let is_held = first.span.covers(span)
            || RangeSet::new(pieces().map(|(_, lock)| lock.span.clone()).collect()).covers(span);
        is_held.then(|| (*owner, Lock { span: span.clone(), mode: first.mode }))
    }

    /// Whether the owner may hold a table lock. After a merge, that looks like any other range in this mode.
    pub(crate) fn has_table_lock(&self, owner: Owner) -> bool {
        self.ranges.contains_key(&(owner, Mode::Update))
    }

    /// The waiters in their order, each with the lock that it needs next.
    pub fn waiters(&self) -> impl DoubleEndedIterator<Item = (Owner, &Lock)> {
        self.queue.iter().filter_map(|owner| Some((*owner, self.next_wanted(*owner)?)))
    }

    /// The held locks that conflict with `lock`.
    pub fn conflicts<'a>(&'a self, lock: &'a Lock) -> impl Iterator<Item = &'a (Owner, Lock)> {
        self.conflicts_of(lock, |_| true)
    }

    /// Those of some holders.
    fn conflicts_of<'a>(
        &'a self,
        lock: &'a Lock,
        is_meant: impl Fn(Owner) -> bool + Copy,
    ) -> impl Iterator<Item = &'a (Owner, Lock)> {
        let counts = move |holder: Owner, mode: Mode| mode.conflicts_with(lock.mode) && is_meant(holder);
        let keys =
            self.keys.range::<Bytes, _>(lock.span.start()..).take_while(|(key, _)| lock.span.contains(key));
        let keys = keys.flat_map(|(_, held)| held).filter(move |(holder, held)| counts(*holder, held.mode));
        let ranges = self.ranges.iter().filter(move |((holder, mode), _)| counts(*holder, *mode));
        keys.chain(
            ranges.flat_map(|(_, ranges)| ranges.index.overlapping(&lock.span).map(|id| &ranges.held[&id])),
        )
    }

    /// Whether another owner holds a lock that conflicts with `lock`.
    pub(crate) fn blocks(&self, owner: Owner, lock: &Lock) -> bool {
        self.conflicts_of(lock, move |holder| holder != owner).next().is_some()
    }

    /// Whether the owner holds all of `locks`, and waits for nothing.
    pub(crate) fn holds(&self, owner: Owner, locks: &[Lock]) -> bool {
        let has_all =
            |lease: &Lease| lease.wanted.is_empty() && locks.iter().all(|lock| lease.held.contains_key(lock));
        self.leases.get(&owner).is_some_and(has_all)
    }

    /// Takes `locks` in their order, and queues for the first that is not free. A waiter keeps its place.
    pub(crate) fn request(&mut self, now: Tick, owner: Owner, locks: &[Lock]) {
        self.lease(now, owner).wanted = locks.iter().cloned().collect();
        if !self.queue.contains(&owner) {
            self.queue.push(owner);
        }
        if self.advance(owner) {
            self.queue.retain(|waiter| *waiter != owner);
        }
    }

    /// Takes a lock unless another owner holds a conflicting one.
    pub(crate) fn try_take(&mut self, now: Tick, owner: Owner, lock: &Lock) -> bool {
        let is_free = !self.blocks(owner, lock);
        if is_free {
            self.lease(now, owner);
            self.insert(owner, lock);
        }
        is_free
    }

    /// The waiting table locks that this owner must not pass, even with a lock that it would skip. Otherwise they starve.
    pub(crate) fn awaited_tables(&self, owner: Owner) -> Vec<Lock> {
        let is_table = |wanted: &Lock| wanted.mode == Mode::Update && wanted.span.only_key().is_none();
        let others = self.waiters().filter(|(waiter, wanted)| *waiter != owner && is_table(wanted));
        others.filter(|(_, wanted)| self.yields(owner, wanted, wanted)).map(|(_, it)| it.clone()).collect()
    }

    /// Gives waiters the locks that have become free.
    pub(crate) fn grant(&mut self) {
        let mut place = 0;
        while let Some(owner) = self.queue.get(place) {
            if self.advance(*owner) {
                self.queue.remove(place);
            } else {
                place += 1;
            }
        }
    }

    /// Gives one waiter what it can have, and tells whether that was everything.
    fn advance(&mut self, owner: Owner) -> bool {
        while let Some(lock) = self.next_wanted(owner) {
            // An owner that passes the first waiter also passes those that queue behind it.
            let first = || {
                self.waiters()
                    .take_while(|(waiter, _)| *waiter != owner)
                    .find(|(_, wanted)| wanted.conflicts_with(lock))
            };
            if self.blocks(owner, lock) || first().is_some_and(|(_, wanted)| self.yields(owner, lock, wanted))
            {
                return false;
            }
            let Some(lease) = self.leases.get_mut(&owner) else { break };
            let Some(lock) = lease.wanted.pop_front() else { break };
            self.insert(owner, &lock);
        }
        self.leases.entry(owner).and_modify(|lease| lease.waits_for.clear());
        true
    }

    /// Whether `lock` queues behind an earlier wish. It does not if that waits for the same owner, as in an upgrade.
    fn yields(&self, owner: Owner, lock: &Lock, earlier: &Lock) -> bool {
        earlier.conflicts_with(lock)
            && self.conflicts_of(earlier, move |holder| holder == owner).next().is_none()
    }

    fn next_wanted(&self, owner: Owner) -> Option<&Lock> {
        self.leases.get(&owner)?.wanted.front()
    }

    fn lease(&mut self, now: Tick, owner: Owner) -> &mut Lease {
        let lease = self.leases.entry(owner).or_default();
        lease.until = now.plus_ms(LOCK_LEASE_MS);
        lease
    }

    fn insert(&mut self, owner: Owner, lock: &Lock) {
        let Some(lease) = self.leases.get_mut(&owner).filter(|lease| !lease.held.contains_key(lock)) else {
            return;
        };
        // A slice of the request would keep its whole frame in memory.
        let lock = Lock { span: lock.span.copied(), mode: lock.mode };
        self.bytes += lock.bytes();
        lease.bytes += lock.bytes();
        self.last_id += 1;
        lease.held.insert(lock.clone(), (self.last_id, None));
        match lock.span.only_key() {
            Some(key) => {
                self.keys.entry(key.clone()).or_insert_with(|| Vec::with_capacity(1)).push((owner, lock))
            }
            None => {
                let ranges = self.ranges.entry((owner, lock.mode)).or_default();
                ranges.index.insert(self.last_id, lock.span.clone());
                ranges.held.insert(self.last_id, (owner, lock));
            }
        }
    }

    /// Takes a lock out of the indexes that its lease no longer has.
    fn unindex(&mut self, held: &(Owner, Lock), id: u64) {
        let (owner, lock) = held;
        self.bytes -= lock.bytes();
        if let Some(ranges) = self.ranges.get_mut(&(*owner, lock.mode))
            && ranges.held.remove(&id).is_some()
        {
            ranges.index.remove(id, &lock.span);
            if ranges.held.is_empty() {
                self.ranges.remove(&(*owner, lock.mode));
            }
        }
        if let Some(holders) = self.keys.get_mut(lock.span.start()) {
            holders.retain(|other| other != held);
            if holders.is_empty() {
                self.keys.remove(lock.span.start());
            }
        }
    }

    fn remove(&mut self, owner: Owner, lock: &Lock) {
        if let Some(lease) = self.leases.get_mut(&owner)
            && let Some((lock, (id, _))) = lease.held.remove_entry(lock)
        {
            lease.bytes -= lock.bytes();
            self.unindex(&(owner, lock), id);
        }
    }

    /// Releases some locks of an owner, and ends its wait.
    pub(crate) fn release(&mut self, owner: Owner, locks: &[Lock]) {
        locks.iter().for_each(|lock| self.remove(owner, lock));
        self.leases.entry(owner).and_modify(|lease| lease.wanted.clear());
    }

    /// Forgets an owner, and tells whether it was known.
    pub(crate) fn release_all(&mut self, owner: Owner) -> bool {
        let Some(lease) = self.leases.remove(&owner) else { return false };
        lease.held.into_iter().for_each(|(lock, (id, _))| self.unindex(&(owner, lock), id));
        self.queue.retain(|waiter| *waiter != owner);
        true
    }

    /// Releases every lock that conflicts with `lock`.
    pub(crate) fn break_for(&mut self, lock: &Lock) {
        for (owner, held) in self.conflicts(lock).cloned().collect::<Vec<_>>() {
            self.remove(owner, &held);
        }
    }

    /// Releases the locks of clients that conflict with `locks`, and lets coordinators pass the waiting clients.
    pub(crate) fn seize(&mut self, owner: Owner, locks: &[Lock]) {
        for lock in locks {
            for (holder, held) in
                self.conflicts_of(lock, |holder| !holder.is_coordinator()).cloned().collect::<Vec<_>>()
            {
                self.remove(holder, &held);
            }
        }
        if !self.queue.contains(&owner) {
            self.queue.push(owner);
        }
        self.queue.sort_by_key(|waiter| !waiter.is_coordinator());
    }

    pub(crate) fn renew(&mut self, now: Tick, owner: Owner, waits_for: Option<&[Owner]>) {
        let Some(lease) = self.leases.get_mut(&owner) else { return };
        lease.until = now.plus_ms(LOCK_LEASE_MS);
        if let Some(owners) = waits_for {
            lease.waits_for = owners.iter().take(WAITS_FOR_MAX).copied().collect();
        }
    }

    /// Forgets the owners whose lease has ended.
    pub(crate) fn expire(&mut self, now: Tick) {
        let ended = self.leases.iter().filter(|(_, lease)| lease.until <= now);
        for owner in ended.map(|(owner, _)| *owner).collect::<Vec<_>>() {
            self.release_all(owner);
        }
    }

    /// Whom an owner waits for, transitively, without older owners. The list is attached to its locks here.
    pub(crate) fn chase(&mut self, owner: Owner) -> Vec<Owner> {
        // An earlier waiter stands for the holders that it waits for. Aborting it would end no deadlock among those.
        let mut wishes: BTreeSet<&Lock> = BTreeSet::new();
        let mut holders = BTreeSet::new();
        for (waiter, wanted) in self.waiters().rev().skip_while(|(waiter, _)| *waiter != owner) {
            let is_new = !wishes.contains(wanted);
            if waiter == owner || (is_new && wishes.iter().any(|wish| self.yields(owner, wish, wanted))) {
                holders.extend(self.conflicts(wanted).map(|(holder, _)| *holder).filter(|it| *it != waiter));
                wishes.insert(wanted);
            }
        }
        let further =
            holders.iter().filter_map(|holder| self.leases.get(holder)).flat_map(|it| &it.waits_for);
        let all: BTreeSet<Owner> = holders.iter().chain(further).copied().collect();
        let younger: Vec<Owner> = all.range(owner..).rev().take(WAITS_FOR_MAX).copied().collect();
        self.leases.entry(owner).and_modify(|lease| lease.waits_for.clone_from(&younger));
        younger
    }
}

/// A waiter's part of deadlock detection, for one wait.
#[derive(Debug, Default)]
pub struct DeadlockDetector {
    is_suspected: bool,
}

impl DeadlockDetector {
    /// Takes whether the waiter is in its own list. One list may be out of date, so it takes two in succession.
    pub fn is_victim(&mut self, finds_itself: bool) -> bool {
        std::mem::replace(&mut self.is_suspected, finds_itself)
            && finds_itself
            && !mutated!(transaction NoDeadlockDetection)
    }
}
