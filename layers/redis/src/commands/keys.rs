//! Commands for keys of any type.

use super::server::database;
use crate::protocol::{Args, Options, Refusal, Reply};
use crate::store::{Cx, Kind, Result};

pub(super) const NO_SUCH_KEY: Refusal = Refusal::of("ERR no such key");
const SAME_KEY: Refusal = Refusal::of("ERR source and destination objects are the same");

/// For how many of the items `holds` gives true.
pub(super) fn count<T: Copy>(items: &[T], mut holds: impl FnMut(T) -> Result<bool>) -> Result<u64> {
    items.iter().map(|item| holds(*item).map(u64::from)).sum()
}

pub(super) fn del(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let delete =
        |name| cx.find(name)?.map_or(Ok(false), |head| cx.delete(&head.key, b'g', "del").map(|()| true));
    count(&args[1..], delete).map(Reply::from)
}

pub(super) fn exists(cx: Cx, args: Args<'_>) -> Result<Reply> {
    count(&args[1..], |name| Ok(cx.find(name)?.is_some())).map(Reply::from)
}

pub(super) fn kind(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(Reply::status(cx.find(args[1])?.map_or("none", |head| head.kind.name())))
}

pub(super) fn len(cx: Cx, args: Args<'_>, kind: Kind) -> Result<Reply> {
    Ok(cx.open(args[1], kind)?.len.into())
}

pub(super) fn rename(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let head = cx.find(args[1])?.ok_or(NO_SUCH_KEY)?;
    if args[1] != args[2] {
        cx.relocate(head, cx.key_of(args[2]), ["rename_from", "rename_to"])?;
    }
    Ok(Reply::OK)
}

pub(super) fn renamenx(cx: Cx, args: Args<'_>) -> Result<Reply> {
    cx.find(args[1])?.ok_or(NO_SUCH_KEY)?;
    if cx.find(args[2])?.is_some() { Ok(false.into()) } else { rename(cx, args).map(|_| true.into()) }
}

pub(super) fn move_to(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let db = Some(database(args[2], cx.table.has_slots)?).filter(|db| *db != cx.db).ok_or(SAME_KEY)?;
    let to = cx.slot.head(db, args[1]);
    let (Some(head), None) = (cx.find(args[1])?, cx.find_row(to.clone())?) else { return Ok(false.into()) };
    cx.relocate(head, to, ["move_from", "move_to"]).map(|()| true.into())
}

pub(super) fn copy(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (mut options, mut db, mut replaces) = (Options(&args[3..]), cx.db, false);
    while !options.0.is_empty() {
        if options.flag("replace") {
            replaces = true;
        } else {
            db = database(options.value("db").ok_or(Refusal::SYNTAX)?, cx.table.has_slots)?;
        }
    }
    let to = Some(cx.slot.head(db, args[2])).filter(|to| *to != cx.key_of(args[1])).ok_or(SAME_KEY)?;
    let (Some(head), None) = (cx.find(args[1])?, cx.find_row(to.clone())?.filter(|_| !replaces)) else {
        return Ok(false.into());
    };
    cx.duplicate(head, to).map(|()| true.into())
}
