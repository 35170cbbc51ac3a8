//! Finds, writes, lists and expires heads. A head that is deleted or replaced leaves its other rows to the tidy walk.

use super::context::{Context, Fail, Result, damaged};
use super::head::{Head, Kind};
use super::keys::{self, HEAD, HEAD_HASH_AT, Slot};
use crate::bug::Bug;
use crate::limits::CHUNK_ROWS;
use crate::protocol::{Refusal, packed};
use bytes::Bytes;
use ebla_kernel::edit::Counter;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;

pub(crate) const WRONG_TYPE: Refusal =
    Refusal::of("WRONGTYPE Operation against a key holding the wrong kind of value");

impl Context<'_, '_> {
    pub(crate) fn key_of(&self, name: &[u8]) -> Bytes {
        self.slot.head(self.db, name)
    }

    /// A key of any type.
    pub(crate) fn find(&mut self, name: &[u8]) -> Result<Option<Head>> {
        let head = self.find_row(self.key_of(name))?;
        if self.counts_lookups {
            self.rows.count(if head.is_some() { Counter::Hits } else { Counter::Misses });
        }
        Ok(head)
    }

    /// The same by the key of its head. It deletes an expired key (r3).
    pub(crate) fn find_row(&mut self, key: Bytes) -> Result<Option<Head>> {
        let Some(value) = self.get(&key)? else { return Ok(None) };
        let head = Head::decode(key, &value).ok_or_else(damaged)?;
        if !head.has_expired(self.now_ms) {
            return Ok(Some(head));
        }
        if self.is_read {
            return if Bug::ReadExpiresAlone.is_seeded() { Ok(None) } else { Err(Fail::Again) };
        }
        self.delete(&head.key, b'x', "expired").map(|()| None)
    }

    /// A key of one type. A missing key is empty.
    pub(crate) fn open(&mut self, name: &[u8], kind: Kind) -> Result<Head> {
        match self.find(name)? {
            Some(head) if head.kind != kind => Err(WRONG_TYPE.into()),
            found => Ok(found.unwrap_or_else(|| Head::new(self.key_of(name), kind))),
        }
    }

    /// A string. It counts as a hit or miss even in a command that writes.
    pub(crate) fn read_string(&mut self, name: &[u8]) -> Result<Head> {
        let counts_others = std::mem::replace(&mut self.counts_lookups, true);
        let head = self.open(name, Kind::String);
        self.counts_lookups = counts_others;
        head
    }

    /// An empty value that will replace a key. For a string, only keyspace events need a read.
    pub(crate) fn replacing(&mut self, name: &[u8], kind: Kind) -> Result<Head> {
        let is_blind = kind == Kind::String && !self.table.events.has(b'n') && !self.table.events.has(b'x');
        let exists = is_blind || self.find_row(self.key_of(name))?.is_some();
        Ok(Head { exists, ..Head::new(self.key_of(name), kind) })
    }

    /// Writes a head without an event of its own.
    pub(crate) fn write(&mut self, head: &mut Head) -> Result<()> {
        head.disown_garbage();
        head.changed_ts = None;
        if !std::mem::replace(&mut head.exists, true) {
            self.notify(&head.key, b'n', "new")?;
        }
        if Bug::HeadNotRewritten.is_seeded() && self.get(&head.key)? == Some(head.encode()) {
            return Ok(());
        }
        self.put(head.key.clone(), head.encode())
    }

    /// Writes a head after a sweep. `WATCH` sees no change, unless the change before it has no timestamp yet.
    pub(crate) fn write_swept(&mut self, head: &mut Head) -> Result<()> {
        head.disown_garbage();
        let ts = self.changed_ts(&head.key, Some(&*head))?;
        head.changed_ts = (ts != Hlc::MAX.0).then_some(ts);
        self.put(head.key.clone(), head.encode())
    }

    /// When a command has last changed a key, whose head this is.
    pub(crate) fn changed_ts(&mut self, key: &[u8], head: Option<&Head>) -> Result<u64> {
        match head.and_then(|head| head.changed_ts) {
            Some(ts) => Ok(ts),
            None => Ok(self.rows.changed_at(key)?.0),
        }
    }

    /// Writes a head that `event` has changed. A collection goes with its last member.
    pub(crate) fn save(&mut self, head: &mut Head, event: &str) -> Result<()> {
        if head.len > 0 || matches!(head.kind, Kind::String | Kind::Stream) {
            self.write(head)?;
            return self.notify(&head.key, head.kind.class(), event);
        }
        head.disown_garbage();
        if head.id > 0 {
            self.rows.delete(self.slot.owner(head.id))?;
        }
        self.notify(&head.key, head.kind.class(), event)?;
        self.delete(&head.key, b'g', "del")
    }

    /// The same if it has any `changes`, which it returns.
    pub(crate) fn save_changes(&mut self, head: &mut Head, event: &str, changes: u64) -> Result<u64> {
        if changes > 0 {
            self.save(head, event)?;
        }
        Ok(changes)
    }

    /// Ends a command such as `SUNIONSTORE`, and gives the size of its result.
    pub(crate) fn save_result(&mut self, mut head: Head, event: &str) -> Result<u64> {
        let len = head.len;
        if len == 0 && head.exists {
            self.delete(&head.key, b'g', "del")?;
        }
        self.save_changes(&mut head, event, len)
    }

    pub(crate) fn delete(&mut self, key: &Bytes, class: u8, event: &str) -> Result<()> {
        self.has_effect = true;
        self.rows.delete(key.clone())?;
        match class {
            b'x' => self.rows.count(Counter::Expired),
            b'e' => self.rows.count(Counter::Evicted),
            _ => {}
        }
        self.notify(key, class, event)
    }

    /// Gives a key another name. Its members and pages stay.
    pub(crate) fn relocate(&mut self, head: Head, to: Bytes, [left, arrived]: [&str; 2]) -> Result<()> {
        if head.id > 0 && !Bug::RenameForgetsOwner.is_seeded() {
            self.put(self.slot.owner(head.id), to.clone())?;
        }
        self.write(&mut Head { key: to.clone(), exists: false, ..head })?;
        self.delete(&head.key, b'g', left)?;
        self.notify(&to, b'g', arrived)
    }

    pub(crate) fn duplicate(&mut self, head: Head, to: Bytes) -> Result<()> {
        let mut copy = Head { key: to, exists: false, id: 0, ..head };
        if head.id > 0 {
            let (from, id) = (self.slot.parts(head.id), self.id_of(&mut copy)?);
            self.scan(KeyRange::prefix(from.clone()), CHUNK_ROWS, |cx, key, value| {
                cx.put([&cx.slot.parts(id), &key[from.len()..]].concat().into(), value).map(|()| true)
            })?;
        }
        self.write(&mut copy)?;
        self.notify(&copy.key, b'g', "copy_to")
    }

    /// The id for the other rows of a key. No id is used twice, because rows of a deleted key may be left (r1).
    pub(super) fn id_of(&mut self, head: &mut Head) -> Result<u64> {
        if head.id == 0 {
            let last =
                self.get(&self.slot.last_id())?.map_or(Some(0), |last| packed::take_number(&mut &last[..]));
            head.id = last.and_then(|last| last.checked_add(1)).ok_or_else(damaged)?;
            if !Bug::IdUsedTwice.is_seeded() {
                self.put(self.slot.last_id(), packed::record(&[head.id], &[]))?;
            }
            self.put(self.slot.owner(head.id), head.key.clone())?;
        }
        Ok(head.id)
    }

    /// The first slot of the next tablet.
    pub(crate) fn next_tablet(&self) -> Option<Slot> {
        Slot::starting_at(self.rows.scope().tablet.end()?)
    }

    /// Reads about `count` heads of the tablet from a cursor on, and visits those that the caller may see. A cursor is a slot
    /// and a hash. Gives the next one, unless the tablet has ended. It never ends between equal hashes (r5).
    pub(crate) fn list(
        &mut self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(&mut Self, Head) -> Result<()>,
    ) -> Result<Option<u64>> {
        let first = Slot((cursor >> 32) as u16).heads(Some(self.db));
        let end = KeyRange::prefix(first.clone()).end().cloned().filter(|_| !self.table.has_slots);
        let mut from = Some([&first[..], &(cursor as u32).to_be_bytes()].concat().into());
        let (mut read, mut last, mut next) = (0, cursor, None);
        while let Some(range) = from.take().and_then(|from| KeyRange::new(from, end.clone()).ok()) {
            self.scan(range, 1 + count.min(crate::limits::SAMPLE_ROWS), |cx, key, value| {
                let (slot, kind) = Slot::of_row(&key).ok_or_else(damaged)?;
                if kind != HEAD {
                    from = slot.next().map(|next| next.heads(None));
                    return Ok(false);
                }
                let place = u64::from(slot.0) << 32 | u64::from(keys::hash_at(&key, HEAD_HASH_AT));
                if read >= count && (place != last || Bug::PageEndsWithinHash.is_seeded()) {
                    next = Some(last + 1);
                    return Ok(false);
                }
                (read, last) = (read + 1, place);
                let head = Head::decode(key, &value).ok_or_else(damaged)?;
                if !head.has_expired(cx.now_ms) && cx.may_list(head.name()) {
                    visit(cx, head)?;
                }
                Ok(true)
            })?;
        }
        Ok(next)
    }
}
