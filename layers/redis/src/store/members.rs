//! The members of hashes and sets. Up to one page of them is packed in the order of their arrival. Above that, each is a row.

use super::Item;
use super::context::{Cx, Result, damaged, random_below};
use super::head::{EMPTY_PAGE, Head, Kind};
use super::keys::{self, MEMBER_HASH_AT};
use super::page::{self, entries};
use crate::limits::{PLAIN_MEMBER_BYTES_MAX, ROW_MEMORY_BYTES, SAMPLE_ROWS, TIDY_ROWS};
use crate::protocol::packed;
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use std::collections::HashMap;

impl Head {
    pub(crate) fn member(&self, cx: Cx, member: &[u8]) -> Result<Option<Bytes>> {
        if self.is_packed() {
            cx.spend(1)?;
            return Ok(entries(&self.body)
                .find(|entry| entry.key == member)
                .map(|entry| self.body.slice_ref(entry.value)));
        }
        let key = cx.slot.member(self.id, member);
        cx.get(&key)?.map(|row| Ok(decode(&key, row)?.1)).transpose()
    }

    /// Sets the value of a member, or removes the member. Tells whether it was there.
    pub(crate) fn set_member(&mut self, cx: Cx, member: &[u8], value: Option<&[u8]>) -> Result<bool> {
        let former = self.member(cx, member)?;
        if former.as_deref() == value {
            return Ok(former.is_some());
        }
        let [before, after] = [former.as_deref(), value]
            .map(|value| value.map_or(0, |value| page::weight(member, value) as u64));
        self.member_bytes = self.member_bytes.saturating_add(after).saturating_sub(before);
        self.len = self.len.saturating_add(after.min(1)).saturating_sub(before.min(1));
        let page_bytes = cx.table.page_bytes as u64;
        if self.is_packed() && self.member_bytes > page_bytes {
            entries(&std::mem::take(&mut self.body))
                .try_for_each(|entry| self.set_row(cx, entry.key, Some(entry.value)))?;
        }
        if self.is_packed() {
            let (found, end) = (entries(&self.body).find(|entry| entry.key == member), self.body.len());
            let new = value.map(|value| packed::pack([member, value])).unwrap_or_default();
            self.body = page::replaced(&self.body, found.map_or(end..end, |found| found.span), &new).into();
        } else {
            self.set_row(cx, member, value)?;
            if self.len > 0 && self.member_bytes < page_bytes / 2 {
                self.pack(cx)?;
            }
        }
        Ok(former.is_some())
    }

    fn pack(&mut self, cx: Cx) -> Result<()> {
        let members = self.members(cx)?;
        members.iter().try_for_each(|(member, _)| self.set_row(cx, member, None))?;
        self.body =
            [EMPTY_PAGE.to_vec(), packed::pack(members.into_iter().flat_map(<[_; 2]>::from))].concat().into();
        // With the next id, no scan passes the rows that were deleted.
        Ok(cx.rows.delete(cx.slot.owner(std::mem::take(&mut self.id)))?)
    }

    pub(super) fn set_row(&mut self, cx: Cx, member: &[u8], value: Option<&[u8]>) -> Result<()> {
        let id = cx.id_of(self)?;
        let key = cx.slot.member(id, member);
        match value {
            Some(value) if member.len() > PLAIN_MEMBER_BYTES_MAX => {
                cx.put(key, [&packed::pack([member])[..], value].concat())
            }
            Some(value) => cx.put(key, value.to_vec()),
            None => Ok(cx.rows.delete(key)?),
        }
    }

    /// All members. The value of one in a sorted set is its encoded score.
    pub(crate) fn members(&self, cx: Cx) -> Result<Vec<Item>> {
        if self.kind == Kind::Sorted {
            return self.ranked(cx, 0..self.len);
        }
        if self.is_packed() { self.items(cx, 0..self.len) } else { Ok(self.scan(cx, 0, usize::MAX)?.0) }
    }

    /// About `count` members from a hash on, and the next hash, which is 0 at the end. Packed members come all at once.
    pub(crate) fn scan(&self, cx: Cx, from: u32, count: usize) -> Result<(Vec<Item>, u32)> {
        if self.is_packed() {
            return Ok((self.members(cx)?, 0));
        }
        let all = KeyRange::prefix(cx.slot.members(self.id));
        let range =
            KeyRange::new([&all.start()[..], &from.to_be_bytes()].concat().into(), all.end().cloned());
        let (mut items, mut read, mut last, mut next) = (Vec::new(), 0, from, 0);
        cx.scan(
            range.map_err(|_| damaged())?,
            count.min(self.len as usize).saturating_add(1),
            |cx, key, row| {
                let hash = keys::hash_at(&key, MEMBER_HASH_AT);
                if std::mem::replace(&mut last, hash) != hash && read >= count {
                    next = hash;
                    return Ok(false);
                }
                cx.hold(1, key.len() + row.len())?;
                read += 1;
                let (member, value) = decode(&key, row)?;
                if !self.is_stale(cx, &member, &value)? {
                    items.push((member, value));
                }
                Ok(true)
            },
        )?;
        Ok((items, next))
    }

    /// Random members. With a negative count they may repeat.
    pub(crate) fn sample(&self, cx: Cx, count: i64) -> Result<Vec<Item>> {
        let wanted =
            if count < 0 && self.len > 0 { count.unsigned_abs() } else { count.unsigned_abs().min(self.len) }
                as usize;
        cx.hold(wanted, 0)?;
        if self.is_packed() || (wanted * SAMPLE_ROWS) as u64 > self.len {
            let mut all = self.members(cx)?;
            if count < 0 {
                return (0..wanted).map(|_| any(&all)).collect();
            }
            while all.len() > wanted {
                all.swap_remove(random_below(all.len() as u64) as usize);
            }
            return Ok(all);
        }
        if count < 0 {
            return (0..wanted).map(|_| self.random_member(cx)).collect();
        }
        let mut chosen = HashMap::new();
        while chosen.len() < wanted {
            chosen.extend([self.random_member(cx)?]);
        }
        Ok(chosen.into_iter().collect())
    }

    /// Removes random members of a set, and gives them. If few remain, those get a new id, and the tidy walk deletes the old rows.
    pub(crate) fn take_sample(&mut self, cx: Cx, count: u64) -> Result<Vec<Item>> {
        let (kept, deleted) = (self.len.saturating_sub(count), self.len.min(count));
        if deleted < TIDY_ROWS as u64
            || deleted < kept.saturating_mul(1 + self.member_bytes / self.len / ROW_MEMORY_BYTES as u64)
        {
            let taken = self.sample(cx, count.cast_signed())?;
            taken.iter().try_for_each(|(member, _)| self.set_member(cx, member, None).map(drop))?;
            return Ok(taken);
        }
        let mut taken = self.members(cx)?;
        (self.id, self.len, self.member_bytes, self.body) = (0, 0, 0, EMPTY_PAGE);
        for _ in 0..kept.min(taken.len() as u64) {
            let (member, _) = taken.swap_remove(random_below(taken.len() as u64) as usize);
            self.set_member(cx, &member, Some(&[]))?;
        }
        Ok(taken)
    }

    fn random_member(&self, cx: Cx) -> Result<Item> {
        // Most rows of such a sorted set may be stale.
        if self.garbage.is_some() {
            let rank = random_below(self.len);
            return any(&self.ranked(cx, rank..rank + 1)?);
        }
        let mut near = self.scan(cx, random_below(1 << 32) as u32, SAMPLE_ROWS)?.0;
        if near.len() < SAMPLE_ROWS {
            near.extend(self.scan(cx, 0, SAMPLE_ROWS - near.len())?.0);
        }
        any(&near)
    }
}

fn any(items: &[Item]) -> Result<Item> {
    items.get(random_below(items.len() as u64) as usize).cloned().ok_or_else(damaged)
}

fn decode(key: &Bytes, row: Bytes) -> Result<Item> {
    if let Some(member) = keys::name_after(key, MEMBER_HASH_AT) {
        return Ok((key.slice_ref(member), row));
    }
    let mut value = &row[..];
    Ok((row.slice_ref(packed::take(&mut value).ok_or_else(damaged)?), row.slice_ref(value)))
}
