//! `WATCH` and `EXEC`. A watch is the key of a head with the time of its last change, so it survives a failover (r4).

use super::command::{Command, flags};
use crate::edit::arguments;
use crate::leader::check_reply;
use crate::protocol::{Args, Refusal, Reply, packed};
use crate::store::keys::{self, Slot};
use crate::store::{Cx, Fail, Mode, Result};
use ebla_kernel::access::{Action, Keys};

/// Each with the timestamp of its last change, and 1 if it existed.
fn watches(packed: &[u8]) -> impl Iterator<Item = ([u64; 2], &[u8])> {
    packed::unpack(packed).filter_map(packed::read_record)
}

/// Only a read knows timestamps. It runs as a write only to delete expired keys.
pub(super) fn watch(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut watches = Vec::new();
    for name in &args[1..] {
        let (head, key) = (cx.find(name)?, cx.key_of(name));
        let changed = cx.changed_ts(&key, head.as_ref())?;
        packed::put(&mut watches, &packed::record(&[changed, head.is_some().into()], &key));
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
    cx.mode = Mode::Transaction;
    let commands = args[2..].iter().map(|packed| arguments(packed));
    commands.clone().try_for_each(|args| Command::of_client(&args)?.check(cx, &args))?;
    for ([ts, existed], key) in watches(args[1]) {
        if Slot::of_row(key) != Some((cx.slot, keys::HEAD)) {
            return Err(Refusal::CROSS_SLOT.into());
        }
        cx.require(Action::Read, Keys::One(keys::place(key).1))?;
        let head = cx.find_row(key.to_vec().into())?;
        let (exists, changed) = (head.is_some(), cx.changed_ts(key, head.as_ref())?);
        // The store forgets a deletion after the retention.
        if exists != (existed == 1) || changed > ts || exists && changed != ts {
            return Ok(Reply::NullArray);
        }
    }
    let (mut replies, mut bytes) = (Vec::new(), 0);
    for args in commands {
        let command = Command::find(&args)?;
        let is_left_to_port = command.is_local() && command.has(flags::NO_SCRIPT);
        bytes +=
            replies.push_mut(if is_left_to_port { Reply::Null } else { command.call(cx, &args)? }).size();
        check_reply(bytes)?;
    }
    Ok(Reply::Array(replies))
}
