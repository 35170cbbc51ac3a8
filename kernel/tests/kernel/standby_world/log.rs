//! A tablet: a store, and a log of real entries. A failover keeps the safe prefix and a part of the tail.

use bytes::Bytes;
use ebla_kernel::backup::round::{LeaderView, log_reaches, logged_versions, store_reaches};
use ebla_kernel::entry::{Entry, LogEnd, Payload, RevertTarget};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::op::{Body, Cause, Change};
use std::collections::{BTreeMap, BTreeSet};

/// A key, a timestamp and a value. The value is the schema with which it was written, or [`DELETED`].
pub type Version = (u8, Hlc, i64);
pub type Versions = BTreeSet<Version>;
pub type Rows = BTreeMap<u8, Version>;

/// The value of a tombstone.
pub const DELETED: i64 = -1;

#[derive(Default)]
pub struct Log {
    /// The versions that precede the entries.
    pub base: Versions,
    pub start: LogEnd,
    pub entries: Vec<Entry>,
    /// `safe <= entries.len()`.
    pub safe: usize,
    pub floor: Hlc,
    /// A prepared write and its commit timestamp, until its resolve is safe. The prepare itself is safe at once.
    pub prepare: Option<(Version, Option<Hlc>)>,
}

pub fn change((key, _, schema): Version) -> Change {
    let body = if schema == DELETED { Body::Tombstone(Cause::Deleted) } else { Body::Counter(schema) };
    Change::Put { key: Bytes::from(vec![key]), body, expires_ms: None }
}

fn version((ts, change): (Hlc, &Change)) -> Version {
    let Change::Put { key, body, .. } = change else { panic!("{change:?}") };
    (key[0], ts, if let Body::Counter(schema) = body { *schema } else { DELETED })
}

pub fn rows(versions: &Versions, ts: Hlc) -> Rows {
    let mut rows: Rows = versions.iter().filter(|it| it.1 <= ts).map(|it| (it.0, *it)).collect();
    rows.retain(|_, it| it.2 != DELETED);
    rows
}

/// The entries that no revert names.
fn standing(entries: &[Entry]) -> impl Iterator<Item = &Entry> {
    entries.iter().filter(|entry| entries.iter().flat_map(Entry::reverts).all(|it| it.pos != entry.pos))
}

impl Log {
    pub fn end(&self) -> LogEnd {
        self.entries.last().map_or(self.start, Entry::end)
    }

    pub fn tail(&self) -> &[Entry] {
        &self.entries[self.safe..]
    }

    /// What the leader has applied, with its tail.
    pub fn stored(&self) -> Versions {
        let logged = standing(&self.entries).flat_map(Entry::versions).map(version);
        logged.chain(self.base.iter().copied()).collect()
    }

    pub fn open_prepare(&self) -> Option<(Version, Option<Hlc>)> {
        self.prepare.filter(|_| !self.tail().iter().any(|it| matches!(it.payload, Payload::Transaction(_))))
    }

    /// The revert of the last entry, if that is a write in the tail.
    pub fn revert(&self) -> Option<Payload> {
        let write = self.tail().last().filter(|it| matches!(it.payload, Payload::Write(_)))?;
        let target = RevertTarget { pos: write.pos, ts: write.ts, token: None, rows: Vec::new() };
        Some(Payload::Revert { targets: vec![target] })
    }

    /// Makes the tail safe. Gives the writes that are acknowledged now.
    pub fn replicate(&mut self) -> Versions {
        let writes = standing(self.tail()).filter(|entry| entry.replayed().is_none());
        let acknowledged = writes.flat_map(Entry::versions).map(version).collect();
        (self.prepare, self.safe) = (self.open_prepare(), self.entries.len());
        acknowledged
    }

    /// Drops the tail, and moves the other entries into the store.
    pub fn purge(&mut self) {
        self.entries.truncate(self.safe);
        (self.base, self.start) = (self.stored(), self.end());
        (self.entries, self.safe) = (Vec::new(), 0);
    }

    /// Removes the versions that no read at `floor` or above sees.
    pub fn collect_garbage(&mut self, floor: Hlc) {
        self.purge();
        self.floor = self.floor.max(floor);
        let visible = rows(&self.base, floor);
        self.base.retain(|it| it.1 > floor || visible.get(&it.0) == Some(it));
    }

    pub fn view(&self) -> LeaderView {
        let (applied, oldest_prepare) = (self.end().pos.seq, self.open_prepare().map(|(it, _)| it.1));
        LeaderView { applied, safe: Seq(self.start.pos.seq.0 + self.safe as u64), oldest_prepare }
    }

    /// The versions in (`since`, `ts`], or all up to `ts`. None if garbage collection may have removed some.
    pub fn export(&self, since: Option<Hlc>, ts: Hlc) -> Option<Versions> {
        if let Some(since) = since.filter(|since| log_reaches(self.start.pos.seq.next(), self.start, *since))
        {
            return Some(logged_versions(&self.entries, since, ts).map(version).collect());
        }
        let wanted = self.stored().into_iter().filter(|it| since < Some(it.1) && it.1 <= ts);
        store_reaches(self.floor, since, ts).then(|| wanted.collect())
    }
}
