//! The apply thread: rows of durable entries into the store in one batch, then visible.
//!
//! The thread gets durable groups and orders of the cores. It applies some rows of a group at once, and holds
//! the others until a core orders them. Everything that waits becomes one batch. A revert removes exactly the
//! versions that it names. A write that is reverted within the same batch never enters the store.

use super::cut::{Job, Work, version_name};
use super::handle::SequencerHandle;
use super::messages::{Control, Heir};
use super::quota::Quota;
use super::unapplied::{Unapplied, Window};
use super::{Group, TabletEntries};
use crate::host::id_map::IdMap;
use crate::host::slow_log::SlowLog;
use crate::limits;
use crate::storage::error::Error;
use crate::storage::oplog::{Logged, Oplog};
use crate::storage::store::cache::RowCache;
use crate::storage::store::{Applied, Store, StoreError};
use crate::tablet::tablets::{Complete, TabletHandle, Written};
use crossbeam::channel::{Receiver, Select, Sender};
use ebla_kernel::entry::{Entry, LogEnd, RevertedRow};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Seq, TabletId};
use ebla_kernel::journal::operation::Row;
use ebla_kernel::op::{Body, Change, Version};
use ebla_kernel::range_tombstones::RangeTombstones;
use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};
use std::time::Instant;

/// An order of a core about rows.
pub enum Order {
    /// Apply everything up to here.
    Settle(Arc<TabletHandle>, Seq),
    /// Cut the log, once its durable end has come by here.
    Cut(Job),
    /// The log was cut: it ends at the first, and is applied up to the second.
    WasCut(Arc<TabletHandle>, LogEnd, LogEnd),
    /// The copy is gone.
    Forget(TabletId),
    /// Tell when everything that was ordered before is done.
    Tell(Heir),
}

/// The apply thread.
pub struct Apply {
    /// Where durable groups come from.
    pub durable: Receiver<Group>,
    /// Rings when a group has rows to be applied at once, or when many groups wait.
    pub bell: Receiver<()>,
    /// Where orders come from.
    pub orders: Receiver<Order>,
    /// Where completions go.
    pub sequencer: SequencerHandle,
    /// Where cuts continue.
    pub cuts: Sender<Work>,
    /// The rows.
    pub store: Arc<dyn Store>,
    /// Newest rows for hot reads.
    pub cache: Arc<RowCache>,
    /// The log, for what is not in memory.
    pub oplog: Arc<Oplog>,
    /// Told how long the stores took.
    pub slow: Arc<SlowLog>,
    /// What is held of each tablet, and of which life of it.
    pub tablets: IdMap<TabletId, (u64, Unapplied)>,
    /// Cuts whose log is not all here yet.
    pub waiting: Vec<Job>,
    /// Bytes of held entries, as last summed up.
    pub held: Quota,
    /// Bytes that came in since what is held was last summed up.
    pub unsummed: usize,
}

/// A tablet, up to where it is to be applied, and the held entries on the way.
type InMemory = (Arc<TabletHandle>, Seq, Vec<Arc<Logged>>);

/// What is done together.
#[derive(Default)]
struct Round {
    groups: Vec<Group>,
    orders: Vec<Order>,
}

impl Apply {
    /// Runs until the log thread is gone.
    ///
    /// # Errors
    /// When the store or the log fails: nothing more can be said about it, the server must end.
    pub fn run(mut self) -> Result<(), Error> {
        while let Some(round) = self.wait() {
            let Round { groups, orders } = round;
            // What follows a cut in the log comes after the word of it, though perhaps in the same round.
            let (cut, orders): (Vec<_>, Vec<_>) =
                orders.into_iter().partition(|order| matches!(order, Order::WasCut(..)));
            self.obey(cut)?;
            if !groups.is_empty() {
                self.unsummed += groups.iter().map(|group| group.bytes).sum::<usize>();
                let began = Instant::now();
                self.take(&groups)?;
                self.slow.applies.note(began.elapsed());
                // The log has told the sequencer of the others.
                let applied: Vec<&Group> = groups.iter().filter(|group| !group.waits_for_orders()).collect();
                let ends: Vec<_> = applied.iter().flat_map(|group| group.ends()).collect();
                let groups = applied.len();
                if groups > 0 && !self.sequencer.tell(ends.len(), Control::Applied { groups, ends }) {
                    break;
                }
            }
            let began = Instant::now();
            let settled = self.obey(orders)?;
            self.slow.applies.note(began.elapsed());
            if !settled.is_empty() && !self.sequencer.tell(settled.len(), Control::Settled(settled)) {
                break;
            }
            self.spill();
            self.pass_cuts_on();
        }
        Ok(())
    }

    /// Waits for the bell or an order, and takes what else is there. None when nothing is left and the logs
    /// have ended.
    fn wait(&self) -> Option<Round> {
        let mut select = Select::new();
        let bell = select.recv(&self.bell);
        select.recv(&self.orders);
        let ready = select.select();
        let mut round = Round::default();
        let has_logs = if ready.index() == bell {
            ready.recv(&self.bell).is_ok()
        } else if let Ok(order) = ready.recv(&self.orders) {
            round.orders.push(order);
            // The groups for which it rang are taken now.
            let _ = self.bell.try_recv();
            true
        } else {
            // The sequencer ends before the logs do: its orders end first.
            self.bell.recv().is_ok()
        };
        for _ in 0..limits::APPLY_JOINED_MAX {
            let taken = round.groups.len() + round.orders.len();
            round.groups.extend(self.durable.try_recv().ok());
            // All orders follow each group. If a group overtook the `WasCut` of its log, that would discard its entries.
            round.orders.extend(self.orders.try_iter());
            if round.groups.len() + round.orders.len() == taken {
                break;
            }
        }
        let is_over = !has_logs && round.groups.is_empty() && round.orders.is_empty();
        (!is_over).then_some(round)
    }

    fn unapplied(&mut self, handle: &TabletHandle) -> &mut Unapplied {
        let anew = || (handle.generation, Unapplied::new(handle.applied_end(), handle.recovered));
        let known = self.tablets.entry(handle.id).or_insert_with(anew);
        if known.0 != handle.generation {
            *known = anew();
        }
        &mut known.1
    }

    /// Applies what of the groups is to be applied at once, holds the rest.
    fn take(&mut self, groups: &[Group]) -> Result<(), StoreError> {
        let parts: Vec<&TabletEntries> = groups.iter().flat_map(|group| &group.parts).collect();
        let mut now = Vec::with_capacity(parts.len());
        for part in &parts {
            let unapplied = self.unapplied(&part.handle);
            // The last group of a removed copy may come after `Forget`. Then its earlier entries are unknown.
            let is_anew = unapplied.seen() == part.handle.recovered.pos.seq;
            assert!(
                is_anew || part.first() <= unapplied.seen().next(),
                "I12: the apply stage misses no entry"
            );
            now.push((&part.handle, unapplied.take(&part.items)));
        }
        self.put(&now)?;
        // Only now: a reader that sees a position as applied must find its rows.
        for part in &parts {
            let unapplied = self.unapplied(&part.handle);
            unapplied.done();
            publish(&part.handle, unapplied.applied());
        }
        Ok(())
    }

    /// Does what cores ordered; gives what is settled.
    fn obey(&mut self, orders: Vec<Order>) -> Result<Vec<(TabletId, Seq)>, Error> {
        let mut windows = Vec::new();
        let (mut settled, mut forgotten, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
        for order in orders {
            match order {
                Order::Settle(handle, upto) => {
                    settled.push((handle.id, upto));
                    match self.unapplied(&handle).window(upto) {
                        Window::Here(entries) => windows.push((handle, upto, entries)),
                        Window::InLog(from) => self.settle_from_log(&handle, from, upto)?,
                    }
                }
                Order::Cut(job) => self.waiting.push(job),
                Order::WasCut(handle, end, applied) => {
                    self.tablets.insert(handle.id, (handle.generation, Unapplied::new(applied, end)));
                    handle.set_applied(applied);
                }
                Order::Forget(tablet) => forgotten.push(tablet),
                Order::Tell(heir) => waiting.push(heir),
            }
        }
        self.settle(&windows)?;
        for tablet in forgotten {
            // Only now: an order that was given before needed what is known of the tablet.
            self.tablets.remove(&tablet);
            // The tail of its log counts for nothing any more.
            self.waiting.retain(|job| job.handle.id != tablet);
        }
        // Last, because an heir may clear the rows that these orders put.
        waiting.into_iter().for_each(Heir::tell);
        Ok(settled)
    }

    /// Applies windows that are in memory, all in one batch.
    fn settle(&mut self, windows: &[InMemory]) -> Result<(), Error> {
        let reverted: Vec<BTreeSet<Seq>> =
            windows.iter().map(|(_, _, entries)| reverted_by(entries.iter().map(|l| &l.entry))).collect();
        let mut puts = Vec::with_capacity(windows.len());
        for ((handle, _, entries), reverted) in windows.iter().zip(&reverted) {
            let stays = |logged: &&Arc<Logged>| !reverted.contains(&logged.entry.seq());
            puts.push((handle, entries.iter().filter(stays).collect()));
        }
        self.put(&puts)?;
        for (handle, upto, entries) in windows {
            self.take_back(handle, entries.iter().map(|logged| &logged.entry))?;
            let unapplied = self.unapplied(handle);
            let end = entries.last().map_or(unapplied.applied(), |last| last.entry.end());
            // Entries between the last held one and `upto` were applied at once.
            unapplied.settled(end);
            assert!(unapplied.applied().pos.seq >= *upto, "I12: a window in memory reaches to its end");
            publish(handle, unapplied.applied());
        }
        Ok(())
    }

    /// Applies a window that is read from the log, in bounded batches. What a later entry of
    /// the window reverts is found first, so that no reader ever sees it.
    fn settle_from_log(&mut self, handle: &Arc<TabletHandle>, from: Seq, upto: Seq) -> Result<(), Error> {
        let mut reverted = BTreeSet::new();
        let mut batch = self.read(handle, from, upto)?;
        let is_one_batch = batch.last().is_none_or(|last| last.entry.seq() >= upto);
        reverted.extend(reverted_by(batch.iter().map(|logged| &logged.entry)));
        if !is_one_batch {
            let mut next = batch.last().map(|last| last.entry.seq().next());
            while let Some(at) = next.filter(|at| *at <= upto) {
                let entries = self.read(handle, at, upto)?;
                reverted.extend(reverted_by(entries.iter().map(|logged| &logged.entry)));
                next = entries.last().map(|last| last.entry.seq().next());
            }
        }
        while let Some(end) = batch.last().map(|last| last.entry.end()) {
            let stays = |logged: &&Logged| !reverted.contains(&logged.entry.seq());
            self.put(&[(handle, batch.iter().filter(stays).collect())])?;
            self.take_back(handle, batch.iter().map(|logged| &logged.entry))?;
            self.unapplied(handle).settled(end);
            batch =
                if end.pos.seq < upto { self.read(handle, end.pos.seq.next(), upto)? } else { Vec::new() };
        }
        let applied = self.unapplied(handle).applied();
        if applied.pos.seq < upto {
            let what = format!("log of tablet {}: entries after {} are gone", handle.id.0, applied.pos.seq);
            return Err(Error::Damaged { what });
        }
        publish(handle, applied);
        Ok(())
    }

    fn read(&self, handle: &TabletHandle, from: Seq, upto: Seq) -> Result<Vec<Logged>, Error> {
        let mut entries = self.oplog.read(handle.id, from, limits::REPLAY_BATCH_BYTES)?;
        entries.retain(|entry| entry.seq() <= upto);
        Ok(entries.into_iter().map(Logged::from).collect())
    }

    /// Puts the rows of entries of any number of tablets, all in one batch.
    fn put<L: Borrow<Logged>>(&self, puts: &[(&Arc<TabletHandle>, Vec<&L>)]) -> Result<(), StoreError> {
        let changes: Vec<Applied<'_>> = puts
            .iter()
            .flat_map(|(handle, entries)| {
                let table = handle.table;
                entries.iter().map(|logged| &(*logged).borrow().entry).flat_map(move |entry| {
                    entry.versions().map(move |(ts, change)| Applied { table, ts, change })
                })
            })
            .collect();
        if changes.is_empty() {
            return Ok(());
        }
        // Asked once: a copy may begin to use the cache meanwhile.
        let cached: Vec<bool> = puts.iter().map(|(handle, _)| handle.may_be_cached()).collect();
        let cached_rows = || {
            let puts = puts.iter().zip(&cached).filter(|(_, is_cached)| **is_cached);
            puts.flat_map(|((handle, entries), _)| {
                let keys = entries.iter().flat_map(|logged| keys_of(&(*logged).borrow().entry));
                keys.map(|key| (handle.cached_as, key))
            })
        };
        // Before the store changes, so that no reader fills the cache with a version that is being replaced.
        cached_rows().for_each(|(owner, key)| self.cache.before_apply(owner, key));
        self.store.apply(&changes)?;
        // Pairs with the fence in `may_fill_cache`.
        fence(Ordering::SeqCst);
        self.cache.prefetch(cached_rows().map(|(owner, key)| (owner.table, key)));
        for ((handle, entries), is_cached) in puts.iter().zip(&cached) {
            let entries = || entries.iter().map(|logged| &(*logged).borrow().entry);
            if !is_cached && handle.may_be_cached() {
                // Its first reader may have cached what these entries replace.
                entries().flat_map(keys_of).for_each(|key| self.cache.forget(handle.cached_as, key));
            }
            add_range_tombstones(handle, entries());
            for entry in entries().filter(|entry| !entry.changes().is_empty()) {
                if let Some(replayed) = entry.replayed() {
                    // These need not be the newest versions of their rows.
                    keys_of(entry)
                        .filter(|_| *is_cached)
                        .for_each(|key| self.cache.after_remove(handle.cached_as, key));
                    handle.extensions.get::<Complete>().raise(replayed.complete);
                }
                self.note_puts(handle, entry, *is_cached && entry.replayed().is_none());
            }
        }
        Ok(())
    }

    /// Tells a tablet of the versions of an entry, which are in the store. Tells the row cache too, if that may have
    /// rows of the tablet.
    fn note_puts(&self, handle: &TabletHandle, entry: &Entry, is_cached: bool) {
        // Copies that do not lead are hardly read.
        let may_enter = handle.note_put(entry.ts) && handle.leading().is_some();
        // The cache does not know which rows a range tombstone hides.
        let knows_rows = is_cached && handle.overlay.tombstones.load().is_empty();
        let mut written = Written::default();
        for (ts, change) in entry.versions() {
            let Change::Put { key, body, expires_ms } = change else { continue };
            let is_row = !matches!(body, Body::Tombstone(_));
            let replace = || {
                let version = Version { ts, body: body.clone(), expires_ms: *expires_ms };
                self.cache.after_apply(
                    handle.cached_as,
                    key,
                    &version,
                    may_enter && is_row && !ebla_kernel::key::is_large(key),
                )
            };
            match is_cached.then(replace).flatten() {
                _ if !is_row => written.delete(),
                Some(bytes) if knows_rows => written.replace(bytes, body.bytes()),
                Some(_) | None => written.put(change.bytes()),
            }
            note_end(handle, key, (body, *expires_ms), ts);
        }
        handle.size.note(&written, handle.only_follows());
    }

    /// Removes what reverts among `entries` name.
    fn take_back<'a>(
        &self,
        handle: &TabletHandle,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<(), StoreError> {
        let targets = entries.flat_map(Entry::reverts);
        let rows: Vec<(Hlc, RevertedRow)> =
            targets.flat_map(|target| target.rows.iter().map(|row| (target.ts, row.clone()))).collect();
        if rows.is_empty() {
            return Ok(());
        }
        metrics::counter!("ebla_reverted_rows_total").increment(rows.len() as u64);
        remove_versions(&*self.store, &self.cache, handle, &rows)
    }

    /// Lets held entries go from memory when there are too many; the log has them.
    fn spill(&mut self) {
        // A thread above its share counts in every round, so that the others soon see what it has applied.
        if self.unsummed < self.held.share() && self.held.used <= self.held.share() {
            return;
        }
        self.unsummed = 0;
        self.held.used = self.tablets.values().map(|(_, unapplied)| unapplied.bytes()).sum();
        if self.held.is_exceeded() {
            self.tablets.values_mut().for_each(|(_, unapplied)| unapplied.spill());
            self.held.used = 0;
        }
        self.held.publish();
    }

    /// Passes on the cuts of logs whose entries have all come by here.
    fn pass_cuts_on(&mut self) {
        for job in std::mem::take(&mut self.waiting) {
            let seen = self.unapplied(&job.handle).seen();
            assert!(seen <= job.last.seq, "d3: nothing is appended to a log that is being cut");
            if seen == job.last.seq {
                let _ = self.cuts.send(Work::Cut(job));
            } else {
                self.waiting.push(job);
            }
        }
    }
}

/// Removes exact versions, from the store and from what readers know beside it.
///
/// # Errors
/// As the store says.
pub(super) fn remove_versions(
    store: &dyn Store,
    cache: &RowCache,
    handle: &TabletHandle,
    rows: &[(Hlc, RevertedRow)],
) -> Result<(), StoreError> {
    let name = |(ts, row): &(Hlc, RevertedRow)| version_name(handle.table, *ts, row);
    let keys = || {
        rows.iter().filter_map(|(_, row)| match row {
            RevertedRow::Row { key } => Some(&key[..]),
            RevertedRow::Range { .. } => None,
        })
    };
    keys().for_each(|key| cache.before_apply(handle.cached_as, key));
    store.remove(&rows.iter().map(name).collect::<Vec<_>>())?;
    keys().for_each(|key| cache.after_remove(handle.cached_as, key));
    if rows.iter().any(|(_, row)| matches!(row, RevertedRow::Range { .. })) {
        handle.overlay.tombstones.rcu(|known| {
            let mut left = RangeTombstones::clone(known);
            for (ts, row) in rows {
                if let RevertedRow::Range { from } = row {
                    left.remove(from, *ts);
                }
            }
            left
        });
    }
    handle.size.doubt_all();
    // What these replaced counts again, and may have expired.
    handle.size.may_have_garbage();
    handle.size.expiries.forget();
    Ok(())
}

/// Tells readers how far a tablet is applied; nothing is published twice.
fn publish(handle: &TabletHandle, applied: LogEnd) {
    if handle.applied_seq() < applied.pos.seq {
        handle.set_applied(applied);
    }
}

/// What reverts among `entries` revert.
fn reverted_by<'a>(entries: impl Iterator<Item = &'a Entry>) -> BTreeSet<Seq> {
    entries.flat_map(Entry::reverts).map(|target| target.pos.seq).collect()
}

fn keys_of(entry: &Entry) -> impl Iterator<Item = &[u8]> {
    entry.changes().iter().filter_map(|change| match change {
        Change::Put { key, .. } => Some(&key[..]),
        Change::RangeTombstone { .. } => None,
    })
}

/// Notes when a version that was put makes garbage.
fn note_end(handle: &TabletHandle, key: &[u8], (body, expires_ms): (&Body, Option<u64>), ts: Hlc) {
    if matches!(body, Body::Tombstone(_)) {
        handle.size.gone_from(ts);
    }
    if let Some(expires_ms) = expires_ms {
        handle.size.note_expiry(expires_ms);
    }
    // Each of several values of a row may have a time to end.
    let has_several = match body {
        Body::Value(row) => handle.journal().is_some() && Row::has_several(row),
        Body::Counter(_) | Body::Sealed(_) | Body::Tombstone(_) => false,
    };
    if let Some(first_ms) = has_several.then_some(0).or(expires_ms) {
        handle.size.expiries.note(key, first_ms);
    }
}

/// Publishes the range tombstones of `entries`, all at once.
fn add_range_tombstones<'a>(handle: &TabletHandle, entries: impl Iterator<Item = &'a Entry> + Clone) {
    let ranges = || {
        entries.clone().flat_map(Entry::versions).filter_map(|(ts, change)| match change {
            Change::RangeTombstone { from, to } => Some((ts, from, to)),
            Change::Put { .. } => None,
        })
    };
    if ranges().next().is_none() {
        return;
    }
    handle.size.doubt_all();
    handle.overlay.tombstones.rcu(|known| {
        let mut known = RangeTombstones::clone(known);
        for (ts, from, to) in ranges() {
            known.insert(from.clone(), to.clone(), ts);
        }
        known
    });
    // After they are known: a garbage pass that has begun before may not know them.
    ranges().for_each(|(ts, ..)| handle.size.gone_from(ts));
}
