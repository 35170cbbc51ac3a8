//! Expiry, eviction, and the rows of deleted keys.
//!
//! The tidy walk reads heads and owners. Where a head no longer names the id of an owner, it deletes the rows of that id, and the
//! owner last (r2). Each edit checks again what the walk has seen.

use crate::bug::Bug;
use crate::limits::{EVICTED_ROWS_MAX, ROW_MEMORY_BYTES, TIDY_ROWS};
use crate::store::keys::{HEAD, OWNER, Slot};
use crate::store::{Context, Cx, Head, Result, damaged};
use crate::table::Settings;
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{Order, RowEdit, Rows, Stop, Tidied};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;

/// The walk does not rest while one key in so many has expired.
const URGENT_SHARE: usize = 10;

enum Chore {
    Expire,
    /// Unless it was written after this time.
    Evict(Hlc),
    /// These rows of an owner, and the owner if they are its last.
    Collect(Vec<Bytes>),
}

struct Upkeep {
    table: Settings,
    /// That of a head, or of an owner.
    key: Bytes,
    chore: Chore,
}

pub(super) fn eviction(table: Settings, key: Bytes, ts: Hlc) -> Box<dyn RowEdit> {
    Box::new(Upkeep { table, key, chore: Chore::Evict(ts) })
}

fn from(start: Bytes) -> Result<KeyRange> {
    KeyRange::new(start, None).map_err(|_| damaged())
}

/// A step of the walk. Its place is the key of a row. That of an owner may be followed by the key of its next row.
pub(super) fn step(cx: Cx, place: &Bytes) -> Result<Tidied> {
    let (mut tidied, table, owner_bytes) = (Tidied::default(), cx.table, Slot(0).owner(0).len());
    let (start, resumed) = match Slot::of_row(place) {
        Some((_, OWNER)) if place.len() > owner_bytes => {
            (place.slice(..owner_bytes), place.slice(owner_bytes..))
        }
        _ => (place.clone().max(Slot(0).heads(None)), Bytes::new()),
    };
    let chunk = cx.rows.scan(&from(start)?, Order::Forward, TIDY_ROWS)?;
    let (count, mut collected) = (chunk.rows.len(), 0);
    // The walk passes over the members and pages of a slot.
    tidied.next = chunk.rest.and_then(|rest| match Slot::of_row(rest.start()) {
        Some((slot, kind)) if kind > OWNER => slot.next().map(|next| next.heads(None)),
        _ => Some(rest.start().clone()),
    });
    for (key, value) in chunk.rows {
        match Slot::of_row(&key) {
            Some((_, HEAD)) => match Head::decode(Bytes::new(), &value).and_then(|head| head.expires_ms) {
                Some(ms) if ms < cx.now_ms => {
                    tidied.edits.push(Box::new(Upkeep { table, key, chore: Chore::Expire }))
                }
                ms => tidied.due_ms = tidied.due_ms.into_iter().chain(ms).min(),
            },
            Some((slot, OWNER)) if is_orphan(cx, &key, &value)? => {
                cx.slot = slot;
                let (rows, _, rest) =
                    rows_of(cx, id_in(&key), &resumed, TIDY_ROWS.saturating_sub(collected))?;
                collected += rows.len();
                tidied.edits.push(Box::new(Upkeep { table, key: key.clone(), chore: Chore::Collect(rows) }));
                if let Some(rest) = rest {
                    return Ok(Tidied { next: Some([key, rest].concat().into()), is_urgent: true, ..tidied });
                }
            }
            _ => {}
        }
    }
    Ok(Tidied { is_urgent: tidied.edits.len() * URGENT_SHARE > count, ..tidied })
}

fn id_in(owner: &[u8]) -> u64 {
    owner.last_chunk().map_or(0, |id| u64::from_be_bytes(*id))
}

/// It scans for the head, because a get would count as a use of the key.
fn is_orphan(cx: Cx, owner: &[u8], head: &Bytes) -> Result<bool> {
    let (only, mut is_orphan) = (KeyRange::new(head.clone(), Some([head, &[0][..]].concat().into())), true);
    cx.scan(only.map_err(|_| damaged())?, 1, |_, key, value| {
        is_orphan = Head::decode(key, &value).is_some_and(|head| head.id != id_in(owner));
        Ok(false)
    })?;
    Ok(is_orphan)
}

/// The keys of up to `count` rows of an id from `start` on, their memory, and the key of the next one. If there is none, the
/// last key is that of the owner.
fn rows_of(cx: Cx, id: u64, start: &Bytes, count: usize) -> Result<(Vec<Bytes>, usize, Option<Bytes>)> {
    let (mut keys, mut bytes, mut next) = (Vec::new(), 0, None);
    let range = KeyRange::prefix(cx.slot.parts(id)).intersect(&from(start.clone())?).ok_or_else(damaged)?;
    cx.scan(range, count, |_, key, value| {
        if keys.len() < count {
            bytes += ROW_MEMORY_BYTES + keys.push_mut(key).len() + value.len();
        } else {
            next = Some(key);
        }
        Ok(next.is_none())
    })?;
    keys.extend((next.is_none() || Bug::OwnerDeletedFirst.is_seeded()).then(|| cx.slot.owner(id)));
    Ok((keys, bytes, next))
}

impl Upkeep {
    fn answer(&self, cx: Cx) -> Result<Bytes> {
        match (&self.chore, cx.get(&self.key)?) {
            (Chore::Expire, _) => drop(cx.find_row(self.key.clone())?),
            (Chore::Collect(rows), Some(head)) if is_orphan(cx, &self.key, &head)? => {
                // A step whose edit failed, or a flush that freed the id, may have left other rows.
                let is_whole = |cx: Cx| {
                    Ok::<_, crate::store::Fail>(rows_of(cx, id_in(&self.key), &Bytes::new(), 0)?.2.is_none())
                };
                for key in rows {
                    if *key != self.key || Bug::OwnerDeletedFirst.is_seeded() || is_whole(cx)? {
                        cx.rows.delete(key.clone())?;
                    }
                }
            }
            (Chore::Evict(ts), Some(value)) if cx.rows.changed_at(&self.key)? <= *ts => {
                return self.evict(cx, &value);
            }
            (Chore::Collect(_) | Chore::Evict(_), _) => {}
        }
        Ok(Bytes::new())
    }

    fn evict(&self, cx: Cx, value: &Bytes) -> Result<Bytes> {
        let mut freed = 0;
        if let Some(head) = Head::decode(Bytes::new(), value).filter(|head| head.id > 0) {
            let (rows, bytes, _) = rows_of(cx, head.id, &Bytes::new(), EVICTED_ROWS_MAX)?;
            rows.into_iter().try_for_each(|key| cx.rows.delete(key))?;
            freed = bytes as u64;
        }
        cx.delete(&self.key, b'e', "evicted").map(|()| freed.to_be_bytes().to_vec().into())
    }
}

impl RowEdit for Upkeep {
    fn key(&self) -> &Bytes {
        &self.key
    }

    fn is_read(&self) -> bool {
        false
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        Vec::new()
    }

    fn runs_when_full(&self) -> bool {
        true
    }

    fn run(&self, rows: &mut Rows<'_>) -> std::result::Result<Bytes, Stop> {
        let (slot, _) = Slot::of_row(&self.key).unwrap_or_default();
        self.answer(&mut Context::new(rows, self.table, slot)).map_err(super::stop)
    }
}
