//! What a command sees: the rows, the time, the rights of its caller, and its budgets.

use super::keys::Slot;
use crate::limits::{
    AT_ONCE_WORK_MAX, CHUNK_ROWS, DRAIN_OVERFILL_PERCENT, HELD_BYTES_MAX, HELD_OVERHEAD_BYTES,
    OVERFILL_PERCENT, SCRIPT_TIME_MAX,
};
use crate::protocol::{Refusal, Resp};
use crate::table::Settings;
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{Demand, Fault, Order, Permits, Rows, Stop};
use ebla_kernel::range::KeyRange;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Instant;

pub(crate) type Result<T> = std::result::Result<T, Fail>;

/// Why a command has no ordinary reply.
#[derive(Debug)]
pub(crate) enum Fail {
    /// An error reply. Earlier changes of the edit stay, as in Redis.
    Refused(Refusal),
    /// The whole edit is undone.
    Stopped(Stop),
    /// A read has to run as a write, or `WATCH` as a read.
    Again,
    /// It has nothing to return yet: its timeout in milliseconds, and the packed command that waits.
    Blocked(u64, Vec<u8>),
}

impl From<Refusal> for Fail {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Stop> for Fail {
    fn from(stop: Stop) -> Self {
        Self::Stopped(stop)
    }
}

/// Undoes the edit. The client gets the text as an error.
pub(crate) fn undone(why: impl Into<String>) -> Fail {
    Stop::bad_request(why).into()
}

pub(crate) fn too_slow() -> Fail {
    let seconds = SCRIPT_TIME_MAX.as_secs();
    undone(format!("the script or transaction ran for {seconds} s, and was undone: do less in one call"))
}

pub(crate) fn damaged() -> Fail {
    let hint = "a row of the key is damaged, or has the format of a later release: run `ebla tablet verify`";
    Stop::Failed(Fault::Corrupt, hint.to_owned()).into()
}

pub(crate) fn random_below(end: u64) -> u64 {
    RandomState::new().hash_one(0) % end.max(1)
}

/// How a command was called.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    Alone,
    /// It has blocked before.
    Blocked,
    Transaction,
    Script,
}

pub(crate) type Cx<'c, 'a, 'r> = &'c mut Context<'a, 'r>;

pub(crate) struct Context<'a, 'r> {
    pub rows: &'a mut Rows<'r>,
    pub table: Settings,
    /// None allows everything.
    pub permits: Option<&'a Permits>,
    pub slot: Slot,
    pub db: u8,
    pub resp: Resp,
    pub mode: Mode,
    /// The edit cannot change rows.
    pub is_read: bool,
    /// It stands still during an edit.
    pub now_ms: u64,
    /// When the first script or the long work of the edit began.
    pub began: Option<Instant>,
    /// The edit has changed a key or published a message.
    pub has_effect: bool,
    /// The keys that the running command looks up count as hits or misses.
    pub counts_lookups: bool,
    /// The channels and messages of its `PUBLISH` commands, packed.
    pub published: Vec<u8>,
    /// While a transaction runs a `PUBLISH`: its place there, from 1. The port puts the number of subscribers into the reply.
    pub count_offset: Option<usize>,
    /// A script has called a write command, or declares `allow-oom`. As in Redis, a full table lets it finish.
    pub may_overfill: bool,
    work: usize,
    held_bytes: usize,
}

impl<'a, 'r> Context<'a, 'r> {
    /// For a write with all rights.
    pub(crate) fn new(rows: &'a mut Rows<'r>, table: Settings, slot: Slot) -> Self {
        let (now_ms, resp, mode) = (rows.scope().now_ms, Resp::Two, Mode::Alone);
        Self {
            rows,
            table,
            permits: None,
            slot,
            db: 0,
            resp,
            mode,
            is_read: false,
            now_ms,
            began: None,
            has_effect: false,
            counts_lookups: false,
            published: Vec::new(),
            count_offset: None,
            may_overfill: false,
            work: 0,
            held_bytes: 0,
        }
    }

    pub(crate) fn is_nested(&self) -> bool {
        matches!(self.mode, Mode::Transaction | Mode::Script)
    }

    /// Whether the edit reaches the rows of scripts and patterns.
    pub(crate) fn has_shared_rows(&self) -> bool {
        !self.table.has_slots || self.slot == Slot::SHARED
    }

    /// Whether a full table still takes a command that adds so many bytes.
    pub(crate) fn takes_overfill(&self, bytes: usize) -> bool {
        let most = if self.has_effect { DRAIN_OVERFILL_PERCENT } else { OVERFILL_PERCENT };
        self.mode == Mode::Script
            && self.may_overfill
            && self.rows.fill_percent(bytes).map_or(self.has_effect, |fill| fill <= most)
    }

    pub(crate) fn may_list(&self, name: &[u8]) -> bool {
        self.permits.is_none_or(|permits| permits(Action::Read, Keys::One(name), Demand::Optional))
    }

    pub(crate) fn require(&self, action: Action, keys: Keys<'_>) -> Result<()> {
        if self.permits.is_none_or(|permits| permits(action, keys, Demand::Required)) {
            return Ok(());
        }
        Err(Fail::Refused(match (action, keys) {
            (Action::Subscribe | Action::Publish, _) => Refusal::NO_CHANNEL,
            (_, Keys::One(_)) => {
                Refusal::of("NOPERM this user has no permissions to access one of the keys used as arguments")
            }
            _ => Refusal(
                format!("NOPERM this command needs the right `{}` for the whole table", action.name()).into(),
            ),
        }))
    }

    /// Moves much work to a thread that may wait, and bounds the time of a transaction.
    pub(crate) fn spend(&mut self, work: usize) -> Result<()> {
        self.work = self.work.saturating_add(work);
        if self.work <= AT_ONCE_WORK_MAX {
            Ok(())
        } else if !self.rows.may_wait() || self.is_nested() && self.rows.is_warming() {
            Err(Stop::WouldWait.into())
        } else if self.is_nested() && self.began.get_or_insert_with(Instant::now).elapsed() > SCRIPT_TIME_MAX
        {
            Err(too_slow())
        } else {
            Ok(())
        }
    }

    /// Counts members that the command keeps in memory.
    pub(crate) fn hold(&mut self, members: usize, bytes: usize) -> Result<()> {
        self.held_bytes = members.saturating_mul(HELD_OVERHEAD_BYTES).saturating_add(self.held_bytes + bytes);
        if self.held_bytes > HELD_BYTES_MAX {
            return Err(undone(format!(
                "the command needs more than {} MiB: read in parts, as with SCAN",
                HELD_BYTES_MAX >> 20
            )));
        }
        self.spend(members + bytes / self.table.page_bytes)
    }

    /// The command has dropped all that it held.
    pub(crate) fn release(&mut self) {
        self.held_bytes = 0;
    }

    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        self.spend(1)?;
        Ok(self.rows.get(key)?)
    }

    pub(crate) fn put(&mut self, key: Bytes, value: impl Into<Bytes>) -> Result<()> {
        self.spend(1)?;
        self.has_effect = true;
        Ok(self.rows.put(key, value.into(), None)?)
    }

    /// Visits the rows of a range until `visit` returns false. It expects to need about `wanted`.
    pub(crate) fn scan(
        &mut self,
        range: KeyRange,
        wanted: usize,
        mut visit: impl FnMut(&mut Self, Bytes, Bytes) -> Result<bool>,
    ) -> Result<()> {
        let (mut rest, mut count) = (Some(range), wanted.clamp(1, CHUNK_ROWS));
        while let Some(range) = rest {
            let chunk = self.rows.scan(&range, Order::Forward, count)?;
            for (key, value) in chunk.rows {
                if !visit(self, key, value)? {
                    return Ok(());
                }
            }
            (rest, count) = (chunk.rest, CHUNK_ROWS.min(2 * count));
        }
        Ok(())
    }
}
