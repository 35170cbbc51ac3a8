//! Commands without keys, as the leader runs them.

use crate::limits::DATABASES;
use crate::protocol::{Args, Refusal, Reply, err, packed, within};
use crate::store::channels::Topic;
use crate::store::{Cx, Result};
use ebla_kernel::access::{Action, Keys};

/// The number of a database.
///
/// # Errors
/// If the table has no such database.
pub fn database(argument: &[u8], has_slots: bool) -> std::result::Result<u8, Refusal> {
    match u8::try_from(within(argument, i32::MIN.into()..=i32::MAX.into())?) {
        Ok(1..) | Err(_) if has_slots => Err(err("SELECT is not allowed in cluster mode")),
        Ok(db @ ..DATABASES) => Ok(db),
        _ => Err(err("DB index is out of range")),
    }
}

/// Keeps the place of a command of the port in the reply to `EXEC`.
pub(super) fn of_port(_: Cx, _: Args<'_>) -> Result<Reply> {
    Ok(Reply::Null)
}

pub(super) fn select(cx: Cx, args: Args<'_>) -> Result<Reply> {
    cx.db = database(args[1], cx.table.has_slots)?;
    Ok(Reply::OK)
}

pub(super) fn ping(_: Cx, args: Args<'_>) -> Result<Reply> {
    match *args {
        [_] => Ok(Reply::status("PONG")),
        [_, message] => Ok(message.into()),
        _ => Err(Refusal::arity("ping").into()),
    }
}

/// The port replaces the reply by the number of subscribers.
pub(super) fn publish(cx: Cx, args: Args<'_>, topic: Topic) -> Result<Reply> {
    cx.publish(topic, args[1], args[2]).map(|()| Reply::Integer(0))
}

/// Renews a [`crate::PatternLease`].
pub(super) fn patterns(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (lease, _) = packed::read_record(args[1]).ok_or(Refusal::SYNTAX)?;
    cx.lease_patterns(lease, &args[2..]).map(|is_held| Reply::Integer(is_held.into()))
}

/// One row for `INFO`: the bytes of the tablet, and the run, memory and counters of its leader.
pub(super) fn usage(cx: Cx, _: Args<'_>) -> Result<Reply> {
    let usage = cx.rows.usage();
    let row = [cx.rows.scope().tablet_bytes, usage.run, usage.memory_bytes].into_iter().chain(usage.counts);
    Ok(Reply::array([Reply::array(row)]))
}

/// Checks the right for a command of the port.
pub(super) fn operate(cx: Cx, _: Args<'_>) -> Result<Reply> {
    cx.require(Action::Operate, Keys::All).map(|()| Reply::OK)
}
