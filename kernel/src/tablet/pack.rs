//! Packs the plain writes of one round into one log entry, so that they are hashed, logged and replicated once.
//!
//! - m40: each packed write keeps its own token and timestamp. The timestamps are consecutive, and above all earlier ones.
//! - Writes keep their order. One that might be refused, has to wait or is a retry is never packed.
//! - A pack is reverted as a whole. So its writes have the same level, and nearly the same deadline.

use super::leader::{Wait, Waiter};
use super::token::TokenLookup;
use super::write::is_expired;
use super::{ApplyWhen, Context, Effect, Tablet, WriteRequest};
use crate::entry::{Annex, Payload, WriteRecord};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Pos};
use crate::limits::{PACK_DEADLINE_SPREAD_MS, PACK_WRITES_MAX, PACKED_VALUE_BYTES_MAX};
use crate::mutated;
use crate::op::{Action, Committed, Op, OpResult};
use crate::sequence::{Evidence, sequence};
use bytes::Bytes;

impl WriteRequest {
    /// Whether it sets or deletes one small row, whatever that row has.
    #[must_use]
    pub fn is_packable(&self) -> bool {
        let is_plain = match &self.ops[..] {
            [Op { condition: None, action: Action::Set { value, .. } }] => {
                value.len() <= PACKED_VALUE_BYTES_MAX
            }
            ops => matches!(ops, [Op { condition: None, action: Action::Delete { .. } }]),
        };
        let Evidence { follows, until, .. } = self.evidence;
        is_plain && self.token.is_some() && self.sealer.is_none() && follows.is_none() && until.is_none()
    }

    fn key(&self) -> &Bytes {
        self.ops[0].action.route_key()
    }

    fn fits_into(&self, pack: &[Self]) -> bool {
        let goes_with = |other: &Self| {
            self.level == other.level
                && self.deadline.0.abs_diff(other.deadline.0) <= PACK_DEADLINE_SPREAD_MS
                && self.token != other.token
                && self.key() != other.key()
        };
        pack.len() < PACK_WRITES_MAX && pack.iter().all(goes_with)
    }
}

impl Tablet {
    pub(super) fn write_all(
        &mut self,
        context: Context<'_>,
        writes: Vec<WriteRequest>,
        effects: &mut Vec<Effect>,
    ) {
        let mut writes = writes.into_iter();
        loop {
            let rest = writes.as_slice();
            let packs = |at: &usize| {
                !is_expired(context.now, rest[*at].deadline) && self.may_pack(&rest[*at], &rest[..*at])
            };
            let count = (0..rest.len()).take_while(packs).count();
            if count > 1
                && let Ok(epoch) = self.check_copies(context, rest[0].level)
            {
                self.append_pack(context, epoch, &rest[..count], effects);
                writes.nth(count - 1);
            } else if let Some(write) = writes.next() {
                self.write(context, write, effects);
            } else {
                return;
            }
        }
    }

    fn may_pack(&self, write: &WriteRequest, pack: &[WriteRequest]) -> bool {
        let takes_writes = self.serving_leader().is_some_and(|leader| leader.transfer.is_none());
        let is_new = |token| self.look_up(token, write.wall_ms) == TokenLookup::New;
        (takes_writes && !self.holds_writes() && !self.has_locks())
            && (write.is_packable() && write.fits_into(pack) && self.range.contains(write.key()))
            && write.token.is_some_and(is_new)
    }

    /// The timestamp of the first write. No write gets a lower one than it has brought.
    fn first_ts(&self, pack: &[WriteRequest]) -> Hlc {
        if mutated!(PackTimeGoesBack) {
            return Hlc(self.next_ts(pack[0].ts).0 + 1 - pack.len() as u64);
        }
        let least = (0..).zip(pack).map(|(place, write)| Hlc(write.ts.0.saturating_sub(place)));
        self.next_ts(least.max().unwrap_or_default())
    }

    fn append_pack(
        &mut self,
        context: Context<'_>,
        epoch: Epoch,
        pack: &[WriteRequest],
        effects: &mut Vec<Effect>,
    ) {
        let level = self.led().level_for(pack[0].level);
        let (pos, when) = (Pos::new(epoch, self.log.end().pos.seq.next()), self.visible_when(level));
        let (mut ts, mut changes) = (self.first_ts(pack).prev(), Vec::with_capacity(pack.len()));
        for write in pack {
            ts = ts.next();
            let own = sequence(&write.ops, ts, &self.range, &mut self.recent, &write.evidence, None)
                .expect("a packable write depends on no row");
            self.recent.note(pos.seq, ts, &own.changes, when == ApplyWhen::Safe);
            changes.extend(own.changes);
            let wait = Wait::Level(Committed { pos, ts, level, results: own.results });
            self.wait_at(pos.seq, Waiter { request: write.request, wait, deadline: write.deadline });
        }
        let mut packed: Vec<_> = pack.iter().filter_map(|write| write.token).collect();
        let record = WriteRecord { token: packed.pop(), level, changes, results: vec![OpResult::Done] };
        // No prepare is open, so the annex has nothing else.
        let annex = Annex { packed, ..Annex::default() };
        let entry = self.log.end().follow_with(epoch, ts, Payload::Write(record), annex);
        let deadline = pack.iter().map(|write| write.deadline).fold(pack[0].deadline, Ord::min);
        self.append_write(context, entry, when, None, deadline, effects);
    }
}
