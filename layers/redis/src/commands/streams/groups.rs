//! `XGROUP`, and how far a group has read.

use super::ids;
use crate::protocol::{Args, Options, Refusal, Reply, err, integer, text};
use crate::store::stream::{Group, Id, Stream};
use crate::store::{Cx, Result};

const NO_STREAM: Refusal = Refusal::of(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM \
     option to create an empty stream automatically.",
);

/// How many entries were added up to an id, if that is known. `counted` holds unless an entry from `id` on was deleted.
pub(super) fn entries_upto(stream: &Stream, first: Id, id: Id, counted: Option<u64>) -> Option<u64> {
    let Stream { added, length, last_id, max_deleted, .. } = *stream;
    let has_gaps = length > 0 && max_deleted >= first;
    match counted {
        Some(_) if !has_gaps || max_deleted < id => counted,
        _ if id == last_id || length == 0 && id < last_id => Some(added),
        _ if id <= first && !has_gaps => Some(added.saturating_sub(length) + u64::from(id == first)),
        _ => None,
    }
}

pub(super) fn bad_form(args: Args<'_>) -> Refusal {
    let (parent, name) = (text(args[0]).to_uppercase(), text(args[1]));
    err(format!("unknown subcommand or wrong number of arguments for '{name}'. Try {parent} HELP."))
}

/// `ENTRIESREAD`, and whether `MKSTREAM` is given.
fn options(args: Args<'_>, is_create: bool) -> Result<(Option<u64>, bool)> {
    let (mut options, mut read, mut creates) = (Options(&args[5..]), -1, false);
    while !options.0.is_empty() {
        if is_create && options.flag("mkstream") {
            creates = true;
        } else {
            read = integer(options.value("entriesread").ok_or_else(|| bad_form(args))?)?;
            if read < -1 {
                return Err(err("value for ENTRIESREAD must be positive or -1").into());
            }
        }
    }
    Ok((read.try_into().ok(), creates))
}

fn stream(cx: Cx, args: Args<'_>, creates: bool) -> Result<Stream> {
    Ok(Some(Stream::open(cx, args[2])?).filter(|stream| creates || stream.head.exists).ok_or(NO_STREAM)?)
}

/// The group that a subcommand names after its key.
pub(super) fn named(cx: Cx, stream: &Stream, args: Args<'_>) -> Result<Group> {
    let missing =
        || format!("NOGROUP No such consumer group '{}' for key name '{}'", text(args[3]), text(args[2]));
    Ok(stream.group(cx, args[3])?.ok_or_else(|| Refusal(missing().into()))?)
}

fn open(cx: Cx, args: Args<'_>) -> Result<(Group, Stream)> {
    let stream = stream(cx, args, false)?;
    Ok((named(cx, &stream, args)?, stream))
}

pub(crate) fn create(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (entries_read, creates) = options(args, true)?;
    let mut stream = (args.len() <= 8).then_some(stream(cx, args, creates)?).ok_or_else(|| bad_form(args))?;
    let last_id = if args[4] == b"$" { stream.last_id } else { ids::strict(args[4])? };
    if stream.group(cx, args[3])?.is_some() {
        return Err(Refusal::of("BUSYGROUP Consumer Group name already exists").into());
    }
    let mut group = stream.new_group(args[3]);
    (group.last_id, group.entries_read) = (last_id, entries_read);
    stream.set_group(cx, &group)?;
    stream.save(cx, "xgroup-create").map(|()| Reply::OK)
}

pub(crate) fn setid(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (entries_read, _) = options(args, false)?;
    let (mut group, mut stream) =
        (args.len() <= 7).then_some(open(cx, args)?).ok_or_else(|| bad_form(args))?;
    group.last_id = if args[4] == b"$" { stream.last_id } else { ids::bound(args[4], 0)? };
    group.entries_read = entries_read;
    stream.set_group(cx, &group)?;
    stream.save(cx, "xgroup-setid").map(|()| Reply::OK)
}

pub(crate) fn destroy(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut stream = stream(cx, args, false)?;
    let Some(group) = stream.group(cx, args[3])? else { return Ok(false.into()) };
    stream.remove_group(cx, &group)?;
    stream.save(cx, "xgroup-destroy").map(|()| true.into())
}

pub(crate) fn createconsumer(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (group, mut stream) = open(cx, args)?;
    if stream.consumer(cx, &group, args[4])?.is_some() {
        return Ok(false.into());
    }
    stream.see(cx, &group, args[4])?;
    stream.write(cx).map(|()| true.into())
}

pub(crate) fn delconsumer(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (group, mut stream) = open(cx, args)?;
    let Some(consumer) = stream.consumer(cx, &group, args[4])? else { return Ok(Reply::Integer(0)) };
    let pending = stream.remove_consumer(cx, &group, &consumer)?;
    stream.save(cx, "xgroup-delconsumer").map(|()| pending.into())
}
