//! Streams. One tree holds all of a stream, so every count is a difference of ranks.
//!
//! ```text
//! group    := 01 · name                    → number · last id · entries read
//! consumer := 02 · group · name            → number · last seen
//! pending  := 03 · group · id              → consumer · delivery time · deliveries · consumer's name
//! owned    := 04 · group · consumer · id
//! entry    := 05 · id                      → fields and values
//! ```

use super::context::{Cx, Result, damaged};
use super::head::{Head, Kind};
use crate::limits::CHUNK_ROWS;
use crate::protocol::packed::{self, read_record, record};
use crate::protocol::{Args, Reply};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use std::ops::{Range, RangeInclusive};

const GROUP: u8 = 1;
const CONSUMER: u8 = 2;
const PENDING: u8 = 3;
const OWNED: u8 = 4;
const ENTRY: u8 = 5;

/// The id of an entry: milliseconds in its upper half, and a sequence number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Id(pub u128);

impl Id {
    pub(crate) const MIN: Self = Self(0);
    pub(crate) const MAX: Self = Self(u128::MAX);
    pub(crate) const ALL: RangeInclusive<Self> = Self::MIN..=Self::MAX;

    pub(crate) fn new(ms: u64, seq: u64) -> Self {
        Self(u128::from(ms) << 64 | u128::from(seq))
    }

    pub(crate) fn halves(self) -> [u64; 2] {
        [(self.0 >> 64) as u64, self.0 as u64]
    }

    /// All greater ids.
    pub(crate) fn later(self) -> RangeInclusive<Self> {
        self.0.checked_add(1).map_or(Self::MAX..=Self::MIN, |next| Self(next)..=Self::MAX)
    }

    fn ending(key: &[u8]) -> Self {
        Self(key.last_chunk().map_or(0, |id| u128::from_be_bytes(*id)))
    }

    fn after(self, prefix: &[u8]) -> Vec<u8> {
        [prefix, &self.0.to_be_bytes()].concat()
    }
}

impl From<Id> for Reply {
    fn from(id: Id) -> Self {
        let [ms, seq] = id.halves();
        format!("{ms}-{seq}").into()
    }
}

pub(crate) struct Entry {
    pub id: Id,
    fields: Bytes,
}

impl From<Entry> for Reply {
    fn from(Entry { id, fields }: Entry) -> Self {
        Self::pair(id, Self::array(packed::unpack(&fields).map(|field| fields.slice_ref(field))))
    }
}

pub(crate) struct Group {
    pub name: Vec<u8>,
    number: u64,
    pub last_id: Id,
    pub entries_read: Option<u64>,
}

impl Group {
    fn decode(name: &[u8], value: &[u8]) -> Result<Self> {
        let ([number, ms, seq, read], _) = read_record(value).ok_or_else(damaged)?;
        Ok(Self { name: name.to_vec(), number, last_id: Id::new(ms, seq), entries_read: read.checked_sub(1) })
    }

    fn key(&self, kind: u8, rest: &[u8]) -> Vec<u8> {
        [&record(&[kind.into(), self.number], &[]), rest].concat()
    }

    /// The prefix of its pending entries, or of those of a consumer.
    fn pending(&self, consumer: Option<u64>) -> Vec<u8> {
        consumer.map_or_else(|| self.key(PENDING, &[]), |number| self.key(OWNED, &record(&[number], &[])))
    }
}

#[derive(Clone)]
pub(crate) struct Consumer {
    pub name: Vec<u8>,
    number: u64,
    pub seen_ms: u64,
}

impl Consumer {
    fn decode(name: &[u8], value: &[u8]) -> Result<Self> {
        let ([number, seen_ms], _) = read_record(value).ok_or_else(damaged)?;
        Ok(Self { name: name.to_vec(), number, seen_ms })
    }
}

/// An entry that was delivered and not acknowledged.
pub(crate) struct Pending {
    pub id: Id,
    pub consumer: Vec<u8>,
    pub delivered_ms: u64,
    pub deliveries: u64,
}

impl Pending {
    fn decode(id: Id, value: &[u8]) -> Result<Self> {
        let ([_, delivered_ms, deliveries], consumer) = read_record(value).ok_or_else(damaged)?;
        Ok(Self { id, consumer: consumer.to_vec(), delivered_ms, deliveries })
    }
}

pub(crate) struct Stream {
    pub head: Head,
    pub last_id: Id,
    pub max_deleted: Id,
    pub added: u64,
    pub length: u64,
    /// That of the newest group or consumer.
    last_number: u64,
}

impl Stream {
    pub(crate) fn open(cx: Cx, name: &[u8]) -> Result<Self> {
        Self::of(cx.open(name, Kind::Stream)?)
    }

    pub(crate) fn of(head: Head) -> Result<Self> {
        let state = if head.exists { read_record(&head.stream_state).ok_or_else(damaged)?.0 } else { [0; 7] };
        let [ms, seq, deleted_ms, deleted_seq, added, length, last_number] = state;
        let (last_id, max_deleted) = (Id::new(ms, seq), Id::new(deleted_ms, deleted_seq));
        Ok(Self { length: length.min(head.len), head, last_id, max_deleted, added, last_number })
    }

    pub(crate) fn write(&mut self, cx: Cx) -> Result<()> {
        let state = [
            &self.last_id.halves()[..],
            &self.max_deleted.halves(),
            &[self.added, self.length, self.last_number],
        ];
        self.head.stream_state = record(&state.concat(), &[]).into();
        cx.write(&mut self.head)
    }

    pub(crate) fn save(&mut self, cx: Cx, event: &str) -> Result<()> {
        self.write(cx)?;
        cx.notify(&self.head.key, Kind::Stream.class(), event)
    }

    fn ranks_under(&self, cx: Cx, prefix: &[u8]) -> Result<Range<u64>> {
        let end = KeyRange::prefix(prefix.to_vec().into()).end().cloned().ok_or_else(damaged)?;
        Ok(self.head.seek(cx, prefix)?.0..self.head.seek(cx, &end)?.0)
    }

    fn ranks_between(&self, cx: Cx, prefix: &[u8], ids: RangeInclusive<Id>) -> Result<Range<u64>> {
        let start = self.head.seek(cx, &ids.start().after(prefix))?.0;
        let (end, last) = self.head.seek(cx, &ids.end().after(prefix))?;
        Ok(start..start.max(end + u64::from(last.is_some())))
    }

    /// The ranks of the entries with these ids.
    pub(crate) fn ranks(&self, cx: Cx, ids: RangeInclusive<Id>) -> Result<Range<u64>> {
        if ids == Id::ALL {
            Ok(self.head.len - self.length..self.head.len)
        } else {
            self.ranks_between(cx, &[ENTRY], ids)
        }
    }

    /// Up to `count` entries, from the first id or from the last.
    pub(crate) fn entries(
        &self,
        cx: Cx,
        ids: RangeInclusive<Id>,
        count: u64,
        is_reverse: bool,
    ) -> Result<Vec<Entry>> {
        let Range { start, end } = self.ranks(cx, ids)?;
        let count = count.min(end - start);
        let items = self.head.items(cx, if is_reverse { end - count..end } else { start..start + count })?;
        let entries = items.into_iter().map(|(key, fields)| Entry { id: Id::ending(&key), fields });
        Ok(if is_reverse { entries.rev().collect() } else { entries.collect() })
    }

    pub(crate) fn first_id(&self, cx: Cx) -> Result<Id> {
        Ok(self.entries(cx, Id::ALL, 1, false)?.pop().map_or(Id::MIN, |first| first.id))
    }

    pub(crate) fn entry(&self, cx: Cx, id: Id) -> Result<Option<Entry>> {
        let fields = self.head.seek(cx, &id.after(&[ENTRY]))?.1;
        fields.map(|fields| cx.hold(1, fields.len()).map(|()| Entry { id, fields })).transpose()
    }

    pub(crate) fn append(&mut self, cx: Cx, id: Id, fields: Args<'_>) -> Result<()> {
        (self.last_id, self.added, self.length) = (id, self.added + 1, self.length + 1);
        self.head.splice(
            cx,
            self.head.len..self.head.len,
            [(&id.after(&[ENTRY])[..], &packed::pack(fields)[..])],
        )
    }

    /// Removes the first `count` entries with these ids, and tells how many there were.
    pub(crate) fn remove(&mut self, cx: Cx, ids: RangeInclusive<Id>, count: u64) -> Result<u64> {
        let Range { start, end } = self.ranks(cx, ids)?;
        let count = count.min(end - start).min(self.length);
        self.length -= count;
        self.head.remove(cx, start..start + count).map(|()| count)
    }

    /// All that is named after a prefix.
    fn named<T>(&self, cx: Cx, prefix: &[u8], decode: fn(&[u8], &[u8]) -> Result<T>) -> Result<Vec<T>> {
        let ranks = self.ranks_under(cx, prefix)?;
        self.head
            .items(cx, ranks)?
            .iter()
            .map(|(key, value)| decode(key.strip_prefix(prefix).ok_or_else(damaged)?, value))
            .collect()
    }

    pub(crate) fn groups(&self, cx: Cx) -> Result<Vec<Group>> {
        self.named(cx, &[GROUP], Group::decode)
    }

    pub(crate) fn group(&self, cx: Cx, name: &[u8]) -> Result<Option<Group>> {
        self.head.seek(cx, &[&[GROUP], name].concat())?.1.map(|value| Group::decode(name, &value)).transpose()
    }

    pub(crate) fn new_group(&mut self, name: &[u8]) -> Group {
        self.last_number += 1;
        Group { name: name.to_vec(), number: self.last_number, last_id: Id::MIN, entries_read: None }
    }

    pub(crate) fn set_group(&mut self, cx: Cx, group: &Group) -> Result<()> {
        let [ms, seq] = group.last_id.halves();
        let value =
            record(&[group.number, ms, seq, group.entries_read.map_or(0, |read| read.wrapping_add(1))], &[]);
        self.head.assign(cx, &[&[GROUP], &group.name[..]].concat(), Some(&value)).map(drop)
    }

    pub(crate) fn remove_group(&mut self, cx: Cx, group: &Group) -> Result<()> {
        for kind in [CONSUMER, PENDING, OWNED] {
            let ranks = self.ranks_under(cx, &group.key(kind, &[]))?;
            self.head.remove(cx, ranks)?;
        }
        self.head.assign(cx, &[&[GROUP], &group.name[..]].concat(), None).map(drop)
    }

    pub(crate) fn consumers(&self, cx: Cx, group: &Group) -> Result<Vec<Consumer>> {
        self.named(cx, &group.key(CONSUMER, &[]), Consumer::decode)
    }

    pub(crate) fn consumer(&self, cx: Cx, group: &Group, name: &[u8]) -> Result<Option<Consumer>> {
        self.head
            .seek(cx, &group.key(CONSUMER, name))?
            .1
            .map(|value| Consumer::decode(name, &value))
            .transpose()
    }

    /// Notes that a consumer is active, and creates a missing one.
    pub(crate) fn see(&mut self, cx: Cx, group: &Group, name: &[u8]) -> Result<Consumer> {
        let known = self.consumer(cx, group, name)?;
        if known.is_none() {
            self.last_number += 1;
            cx.notify(&self.head.key, Kind::Stream.class(), "xgroup-createconsumer")?;
        }
        let (number, seen_ms) = (known.map_or(self.last_number, |known| known.number), cx.now_ms);
        self.head.assign(cx, &group.key(CONSUMER, name), Some(&record(&[number, seen_ms], &[])))?;
        Ok(Consumer { name: name.to_vec(), number, seen_ms })
    }

    /// Tells how many pending entries went with it.
    pub(crate) fn remove_consumer(&mut self, cx: Cx, group: &Group, consumer: &Consumer) -> Result<usize> {
        let (owned, mut found) =
            (self.ranks_between(cx, &group.pending(Some(consumer.number)), Id::ALL)?, Vec::new());
        // Each chunk of the group's pending entries begins with the next one of this consumer.
        while let next = owned.start + found.len() as u64
            && next < owned.end
        {
            let id = Id::ending(&self.head.item(cx, next)?.0);
            let Range { start, end } = self.ranks_between(cx, &group.pending(None), id..=Id::MAX)?;
            let (chunk, before) = (start..end.min(start + CHUNK_ROWS as u64), found.len());
            for (rank, (_, value)) in chunk.clone().zip(self.head.items(cx, chunk)?) {
                found.extend(
                    (read_record::<1>(&value).ok_or_else(damaged)?.0 == [consumer.number]).then_some(rank),
                );
            }
            if found.len() == before {
                return Err(damaged());
            }
            cx.release();
        }
        self.head.remove(cx, owned)?;
        self.head.remove_each(cx, &found)?;
        self.head.assign(cx, &group.key(CONSUMER, &consumer.name), None).map(|_| found.len())
    }

    pub(crate) fn pending_count(&self, cx: Cx, group: &Group, consumer: Option<&Consumer>) -> Result<u64> {
        let ranks =
            self.ranks_between(cx, &group.pending(consumer.map(|consumer| consumer.number)), Id::ALL)?;
        Ok(ranks.end - ranks.start)
    }

    /// The first and the last pending id of a group.
    pub(crate) fn pending_bounds(&self, cx: Cx, group: &Group) -> Result<Option<(Id, Id)>> {
        let ranks = self.ranks_under(cx, &group.pending(None))?;
        let mut id_at = |rank| self.head.item(cx, rank).map(|(key, _)| Id::ending(&key));
        Ok(if ranks.is_empty() { None } else { Some((id_at(ranks.start)?, id_at(ranks.end - 1)?)) })
    }

    /// The first `count` pending entries of a group, or of one of its consumers.
    pub(crate) fn pending(
        &self,
        cx: Cx,
        (group, consumer): (&Group, Option<&Consumer>),
        ids: RangeInclusive<Id>,
        count: u64,
    ) -> Result<Vec<Pending>> {
        let Range { start, end } =
            self.ranks_between(cx, &group.pending(consumer.map(|consumer| consumer.number)), ids)?;
        let items = self.head.items(cx, start..start + count.min(end - start))?;
        let pending = |(key, value): (Bytes, Bytes)| match consumer {
            Some(_) => self.pending_entry(cx, group, Id::ending(&key))?.ok_or_else(damaged),
            None => Pending::decode(Id::ending(&key), &value),
        };
        items.into_iter().map(pending).collect()
    }

    pub(crate) fn pending_entry(&self, cx: Cx, group: &Group, id: Id) -> Result<Option<Pending>> {
        self.head
            .seek(cx, &id.after(&group.pending(None)))?
            .1
            .map(|value| Pending::decode(id, &value))
            .transpose()
    }

    /// Makes an entry pending at a consumer, with the time and the number of its deliveries.
    pub(crate) fn deliver(
        &mut self,
        cx: Cx,
        (group, to): (&Group, &Consumer),
        id: Id,
        (ms, count): (u64, u64),
    ) -> Result<()> {
        self.set_pending(cx, group, id, Some(&record(&[to.number, ms, count], &to.name)))?;
        self.head.assign(cx, &id.after(&group.pending(Some(to.number))), Some(&[])).map(drop)
    }

    /// Tells whether the entry was pending.
    pub(crate) fn acknowledge(&mut self, cx: Cx, group: &Group, id: Id) -> Result<bool> {
        self.set_pending(cx, group, id, None)
    }

    /// Takes the entry from the consumer that had it, if one did.
    fn set_pending(&mut self, cx: Cx, group: &Group, id: Id, value: Option<&[u8]>) -> Result<bool> {
        let Some(former) = self.head.assign(cx, &id.after(&group.pending(None)), value)? else {
            return Ok(false);
        };
        let ([consumer], _) = read_record(&former).ok_or_else(damaged)?;
        self.head.assign(cx, &id.after(&group.pending(Some(consumer))), None).map(|_| true)
    }
}
