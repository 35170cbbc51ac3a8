//! The dialect: what a tablet server calls.
//!
//! | File | What it holds |
//! |---|---|
//! | `receipt.rs` | runs a call at most once |
//! | `upkeep.rs` | expiry, eviction, and the rows of deleted keys |

mod receipt;
mod upkeep;

use crate::bug::Bug;
use crate::commands::{Command, flags};
use crate::edit::{Header, INQUIRY, Interim, MALFORMED, arguments};
use crate::limits::{REPLY_BYTES_MAX, TIDY_PAUSE_MS_MAX};
use crate::protocol::Reply;
use crate::store::keys::{self, Slot};
use crate::store::{self, Context, Cx, Fail, Head, Mode, undone};
use crate::table::{REDIS, Settings};
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{self, Dialect, GroupChange, Permits, RowEdit, Rows, Stop, TableDialect, Tidied};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Serves tables with the shape `redis`.
pub const DIALECT: Dialect = Dialect {
    name: REDIS,
    open: |definitions| Ok(Arc::new(Settings::of(definitions).ok_or_else(malformed)?)),
};

fn malformed() -> Stop {
    Stop::bad_request(MALFORMED)
}

pub(crate) fn check_reply(bytes: usize) -> store::Result<()> {
    let too_long =
        || undone(format!("a reply may have {} MiB: read in parts, as with SCAN", REPLY_BYTES_MAX >> 20));
    if bytes > REPLY_BYTES_MAX { Err(too_long()) } else { Ok(()) }
}

impl TableDialect for Settings {
    fn decode(self: Arc<Self>, edit: &Bytes) -> Result<Box<dyn RowEdit>, Stop> {
        Edit::decode(*self, edit, None)
    }

    fn decode_for(
        self: Arc<Self>,
        edit: &Bytes,
        permits: &dyn Fn() -> Permits,
    ) -> Result<Box<dyn RowEdit>, Stop> {
        Edit::decode(*self, edit, Some(permits()))
    }

    fn row_of_get<'a>(&self, edit: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
        let (header, packed) =
            Header::decode(edit).filter(|(header, _)| header.is_get && !self.events.has(b'm'))?;
        let name = crate::protocol::packed::unpack(packed).nth(1)?;
        let slot = if self.has_slots { Slot::of(name) } else { Slot(0) };
        (Slot::of_row(key) == Some((slot, keys::HEAD)) && keys::place(key) == (header.db, name))
            .then_some(name)
    }

    fn answer_get(&self, edit: &[u8], value: Option<&Bytes>, now_ms: u64) -> Option<Bytes> {
        let string =
            |value| Head::decode(Bytes::new(), value).filter(|head| !head.has_expired(now_ms))?.string();
        Some(
            value
                .map_or(Some(Reply::Null), |value| string(value).map(Reply::Bulk))?
                .encode(Header::decode(edit)?.0.resp),
        )
    }

    fn tidy(self: Arc<Self>, rows: &mut Rows<'_>, place: &Bytes) -> Result<Tidied, Stop> {
        upkeep::step(&mut Context::new(rows, *self, Slot(0)), place, keys::HEAD).map_err(stop)
    }

    fn reclaim(self: Arc<Self>, rows: &mut Rows<'_>, place: &Bytes) -> Result<Tidied, Stop> {
        upkeep::step(&mut Context::new(rows, *self, Slot(0)), place, keys::OWNER).map_err(stop)
    }

    fn next_evictable(&self, key: Bytes) -> Option<Bytes> {
        upkeep::skip_to(key, [keys::HEAD; 2])
    }

    fn object(&self, key: &[u8], value: &Bytes) -> edit::StoredObject {
        upkeep::object(key, value).unwrap_or_default()
    }

    fn tidy_pause_ms(&self) -> Option<RangeInclusive<u64>> {
        Some(0..=TIDY_PAUSE_MS_MAX)
    }

    fn is_evictable(&self, key: &[u8]) -> bool {
        Slot::of_row(key).is_some_and(|(_, kind)| kind == keys::HEAD || Bug::MemberEvictedAlone.is_seeded())
    }

    fn eviction(self: Arc<Self>, key: &Bytes, ts: Hlc) -> Option<Box<dyn RowEdit>> {
        Some(upkeep::eviction(*self, key.clone(), ts))
    }

    fn keys_of(&self, _: &KeyRange) -> Option<KeyRange> {
        None
    }

    fn event(&self, _: &GroupChange, _: edit::Context<'_, '_>) -> Result<Option<Bytes>, Stop> {
        Ok(None)
    }
}

fn stop(fail: Fail) -> Stop {
    match fail {
        Fail::Stopped(stop) => stop,
        Fail::Refused(refusal) => Stop::bad_request(refusal.0),
        Fail::Again | Fail::Blocked(..) => malformed(),
    }
}

/// A command, a transaction or a script.
struct Edit {
    table: Settings,
    header: Header,
    key: Bytes,
    packed: Bytes,
    permits: Option<Permits>,
}

impl Edit {
    fn decode(table: Settings, edit: &Bytes, permits: Option<Permits>) -> Result<Box<dyn RowEdit>, Stop> {
        let fits =
            |(header, _): &(Header, _)| if table.has_slots { header.db == 0 } else { header.slot == Slot(0) };
        let (header, packed) = Header::decode(edit).filter(fits).ok_or_else(malformed)?;
        Ok(Box::new(Self { table, header, key: header.key(packed), packed: edit.slice_ref(packed), permits }))
    }

    fn answer(&self, cx: Cx) -> store::Result<Bytes> {
        if self.header.ticket.is_some() && self.packed == INQUIRY {
            return Ok(receipt::fence(cx));
        }
        let (Header { resp, db, slot, is_read, is_blocked, .. }, args) =
            (self.header, arguments(&self.packed));
        let command = Command::find(&args)?;
        if is_read && !command.is_read() || slot == Slot::SHARED && command.has(flags::EVERYWHERE) {
            return Err(malformed().into());
        }
        (cx.resp, cx.db, cx.is_read) = (resp, db, is_read);
        cx.mode = if is_blocked { Mode::Blocked } else { Mode::Alone };
        let reply = command.call(cx, &args)?;
        check_reply(reply.size())?;
        if is_blocked && !cx.published.is_empty() && !cx.rows.scope().tablet.contains(&keys::PATTERNS) {
            check_reply(reply.size() + cx.published.len())?;
            return Ok(Interim::Unmatched(&cx.published, &reply.encode(resp)).encode());
        }
        let continues = command.has(flags::EVERYWHERE) && !matches!(reply, Reply::Error(_));
        Ok(match continues.then(|| cx.next_tablet()).flatten() {
            Some(next) => Interim::Partial(next, &reply.encode(resp)).encode(),
            None => reply.encode(resp),
        })
    }
}

impl RowEdit for Edit {
    fn key(&self) -> &Bytes {
        &self.key
    }

    fn is_read(&self) -> bool {
        self.header.is_read
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        Vec::new()
    }

    fn runs_when_full(&self) -> bool {
        true
    }

    fn receipt(&self, call: edit::CallEffects<'_>, bytes_max: usize) -> Option<edit::Receipt> {
        receipt::of_call(self.header, call, bytes_max)
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let cx = &mut Context::new(rows, self.table, self.header.slot);
        cx.permits = self.permits.as_ref();
        let answer = receipt::once(cx, self.header, |cx| self.answer(cx));
        match answer {
            Err(Fail::Again) => Ok(Interim::Again.encode()),
            Err(Fail::Blocked(timeout_ms, command)) => Ok(Interim::Blocked(timeout_ms, &command).encode()),
            answer => answer.map_err(stop),
        }
    }
}
