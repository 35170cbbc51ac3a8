//! `WATCH` and `EXEC`. A watch is the key of a head with the time of its last change, so it survives a failover (r4).
//!
//! A key that came and went leaves only a tombstone. If that may have been collected since `WATCH`, `EXEC` fails too. The
//! port pins the table meanwhile, so this is rare.

use super::command::{Command, flags};
use crate::edit::arguments;
use crate::leader::check_reply;
use crate::protocol::{Args, Refusal, Reply, packed};
use crate::store::keys::{self, Slot};
use crate::store::{Cx, Fail, Mode, Result};
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::hlc::Hlc;

/// Stands in a watch for a key that existed.
const EXISTED: u64 = 1;

/// Each with the timestamp of its last change, and with [`EXISTED`] or the millisecond in which it was missing.
fn watches(packed: &[u8]) -> impl Iterator<Item = ([u64; 2], &[u8])> {
    packed::unpack(packed).filter_map(packed::read_record)
}

/// The timestamp after which the table must keep its tombstones for these replies to `WATCH`. None if all keys existed.
#[must_use]
pub fn watched_since(replies: &[u8]) -> Option<Hlc> {
    watches(replies).filter_map(|([_, state], _)| before_missing(state)).min()
}

/// The last timestamp before the millisecond of a watch, if its key was missing.
fn before_missing(state: u64) -> Option<Hlc> {
    (state > EXISTED).then(|| Hlc::new(state - 1, u16::MAX))
}

/// Only a read knows timestamps. It runs as a write only to delete expired keys.
pub(super) fn watch(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut watches = Vec::new();
    for name in &args[1..] {
        let (head, key) = (cx.find(name)?, cx.key_of(name));
        let changed = cx.changed_ts(&key, head.as_ref())?;
        let state = if head.is_some() { EXISTED } else { cx.now_ms };
        packed::put(&mut watches, &packed::record(&[changed, state], &key));
    }
    if cx.is_read { Ok(watches.into()) } else { Err(Fail::Again) }
}

pub(super) fn first_key(args: Args<'_>) -> Option<Vec<u8>> {
    let of_command = |packed: &&[u8]| {
        let args = arguments(packed);
        Command::find(&args).ok()?.keys(&args).next().map(<[u8]>::to_vec)
    };
    watches(args[1])
        .next()
        .map(|(_, key)| keys::place(key).1.to_vec())
        .or_else(|| args[2..].iter().find_map(of_command))
}

pub(super) fn exec(cx: Cx, args: Args<'_>) -> Result<Reply> {
    // The port marks a transaction that is alone in its call.
    let is_alone = std::mem::replace(&mut cx.mode, Mode::Transaction) == Mode::Blocked;
    let commands = args[2..].iter().map(|packed| arguments(packed));
    commands.clone().try_for_each(|args| Command::of_client(&args)?.check(cx, &args))?;
    for ([ts, state], key) in watches(args[1]) {
        if Slot::of_row(key) != Some((cx.slot, keys::HEAD)) {
            return Err(Refusal::CROSS_SLOT.into());
        }
        cx.require(Action::Read, Keys::One(keys::place(key).1))?;
        let head = cx.find_row(key.to_vec().into())?;
        let (exists, changed) = (head.is_some(), cx.changed_ts(key, head.as_ref())?);
        let may_be_forgotten = changed == Hlc::MIN.0
            && before_missing(state).is_some_and(|since| since < cx.rows.garbage_floor());
        if exists != (state == EXISTED) || changed > ts || exists && changed != ts || may_be_forgotten {
            return Ok(Reply::NullArray);
        }
    }
    let (mut replies, mut bytes) = (Vec::new(), 0);
    for args in commands {
        let command = Command::find(&args)?;
        cx.count_offset = (is_alone && command.is_publish()).then_some(replies.len() + 1);
        let is_left_to_port = command.is_local() && command.has(flags::NO_SCRIPT);
        bytes +=
            replies.push_mut(if is_left_to_port { Reply::Null } else { command.call(cx, &args)? }).size();
        check_reply(bytes)?;
    }
    Ok(Reply::Array(replies))
}
