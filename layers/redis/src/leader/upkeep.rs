//! Expiry, eviction, and the rows of deleted keys.
//!
//! The tidy walk reads heads and owners. Where a head no longer names the id of an owner, it deletes the rows of that id, and the
//! owner last (r2). It also sweeps keys that have garbage. Each edit checks again what the walk has seen.

use crate::bug::Bug;
use crate::limits::{EVICTED_ROWS_MAX, OWNER_CHUNK_ROWS, ROW_MEMORY_BYTES, TIDY_ROWS};
use crate::store::keys::{HEAD, OWNER, Slot};
use crate::store::{Context, Cx, Head, Item, Result, damaged};
use crate::table::Settings;
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{Order, RowEdit, Rows, Stop, StoredObject, Tidied};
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
    /// The garbage of a head.
    Sweep,
}

/// What the head says of the rows of an owner.
#[derive(PartialEq, Eq)]
enum State {
    Live,
    HasGarbage,
    Expired,
    /// It is gone, or has another id.
    Orphan,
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

pub(super) fn object(key: &[u8], value: &Bytes) -> Option<StoredObject> {
    let ((slot, _), head) = (Slot::of_row(key)?, Head::decode(Bytes::new(), value)?);
    let parts = (head.id > 0).then(|| KeyRange::prefix(slot.parts(head.id)));
    Some(StoredObject { expires_ms: head.expires_ms, parts })
}

/// The least key from `key` on that a row of one of these kinds can have.
pub(super) fn skip_to(key: Bytes, [first, last]: [u8; 2]) -> Option<Bytes> {
    let slot = match Slot::of_row(&key) {
        Some((slot, kind)) if kind < first => slot,
        Some((slot, kind)) if kind > last => slot.next()?,
        _ => return Some(key),
    };
    Some([slot.prefix(), &[first]].concat().into())
}

fn from(start: Bytes) -> Result<KeyRange> {
    KeyRange::new(start, None).map_err(|_| damaged())
}

/// The rows of one step, and where the next one begins. It passes over members and pages, and most rows before the kind `first`.
fn read(cx: Cx, start: Bytes, first: u8) -> Result<(Vec<Item>, Option<Bytes>)> {
    let (count, mut rows) = (if first == HEAD { TIDY_ROWS } else { OWNER_CHUNK_ROWS }, Vec::new());
    let mut next = skip_to(start, [first, OWNER]);
    for _ in 0..TIDY_ROWS / count {
        let Some(start) = next.take() else { break };
        let chunk = cx.rows.scan(&from(start)?, Order::Forward, count)?;
        rows.extend(chunk.rows);
        next = chunk.rest.and_then(|rest| skip_to(rest.start().clone(), [first, OWNER]));
    }
    Ok((rows, next))
}

/// A step of the walk through heads and owners, or only through owners if that kind is `first`.
/// Its place is the key of a row. That of an owner may be followed by the key of its next row.
pub(super) fn step(cx: Cx, place: &Bytes, first: u8) -> Result<Tidied> {
    let (mut tidied, table, owner_bytes) = (Tidied::default(), cx.table, Slot(0).owner(0).len());
    let (start, resumed) = match Slot::of_row(place) {
        Some((_, OWNER)) if place.len() > owner_bytes => {
            (place.slice(..owner_bytes), place.slice(owner_bytes..))
        }
        _ => (place.clone().max(Slot(0).heads(None)), Bytes::new()),
    };
    let (found, next) = read(cx, start, first)?;
    let (count, mut collected) = (found.len(), 0);
    for (key, value) in found {
        match Slot::of_row(&key) {
            Some((_, HEAD)) => match Head::decode(Bytes::new(), &value).and_then(|head| head.expires_ms) {
                Some(ms) if ms < cx.now_ms => {
                    tidied.edits.push(Box::new(Upkeep { table, key, chore: Chore::Expire }))
                }
                ms => tidied.due_ms = tidied.due_ms.into_iter().chain(ms).min(),
            },
            Some((slot, OWNER)) => {
                match state_of(cx, &key, &value)? {
                    State::Live => continue,
                    State::HasGarbage => {
                        tidied.edits.push(Box::new(Upkeep { table, key: value, chore: Chore::Sweep }));
                        tidied.garbage_bytes = u64::MAX;
                        continue;
                    }
                    State::Expired => {
                        tidied.edits.push(Box::new(Upkeep { table, key: value, chore: Chore::Expire }))
                    }
                    State::Orphan => {}
                }
                cx.slot = slot;
                let (rows, bytes, rest) =
                    rows_of(cx, id_in(&key), &resumed, TIDY_ROWS.saturating_sub(collected))?;
                collected += rows.len();
                tidied.garbage_bytes = tidied.garbage_bytes.saturating_add(bytes as u64);
                tidied.edits.push(Box::new(Upkeep { table, key: key.clone(), chore: Chore::Collect(rows) }));
                if let Some(rest) = rest {
                    return Ok(Tidied { next: Some([key, rest].concat().into()), is_urgent: true, ..tidied });
                }
            }
            _ => {}
        }
    }
    Ok(Tidied { next, is_urgent: tidied.edits.len() * URGENT_SHARE > count, ..tidied })
}

fn id_in(owner: &[u8]) -> u64 {
    owner.last_chunk().map_or(0, |id| u64::from_be_bytes(*id))
}

/// It scans for the head, because a get would count as a use of the key.
fn state_of(cx: Cx, owner: &[u8], head: &[u8]) -> Result<State> {
    let mut state = State::Orphan;
    cx.scan(KeyRange::only(head), 1, |cx, key, value| {
        state = match Head::decode(key, &value) {
            Some(head) if head.id != id_in(owner) => State::Orphan,
            Some(head) if head.has_expired(cx.now_ms) => State::Expired,
            Some(head) if head.garbage.is_some() => State::HasGarbage,
            _ => State::Live,
        };
        Ok(false)
    })?;
    Ok(state)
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
            (Chore::Collect(rows), Some(head)) if state_of(cx, &self.key, &head)? == State::Orphan => {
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
            (Chore::Sweep, _) => return self.sweep(cx),
            (Chore::Evict(ts), Some(value)) if cx.rows.changed_at(&self.key)? <= *ts => {
                return self.evict(cx, &value);
            }
            (Chore::Collect(_) | Chore::Evict(_), _) => {}
        }
        Ok(Bytes::new())
    }

    fn sweep(&self, cx: Cx) -> Result<Bytes> {
        let Some(mut head) = cx.find_row(self.key.clone())?.filter(|head| head.garbage.is_some()) else {
            return Ok(Bytes::new());
        };
        head.sweep(cx)?;
        cx.write_swept(&mut head)?;
        Ok(if head.garbage.is_some() { Bytes::from_static(Tidied::UNFINISHED) } else { Bytes::new() })
    }

    fn evict(&self, cx: Cx, value: &Bytes) -> Result<Bytes> {
        let head = Head::decode(Bytes::new(), value);
        if let Some(head) = head.as_ref().filter(|head| head.id > 0) {
            let (rows, ..) = rows_of(cx, head.id, &Bytes::new(), EVICTED_ROWS_MAX)?;
            rows.into_iter().try_for_each(|key| cx.rows.delete(key))?;
        }
        if head.is_some_and(|head| head.has_expired(cx.now_ms)) {
            return cx.find_row(self.key.clone()).map(|_| Bytes::new());
        }
        cx.delete(&self.key, b'e', "evicted").map(|()| Bytes::from_static(b"evicted"))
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
