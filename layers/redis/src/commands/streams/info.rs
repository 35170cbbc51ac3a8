//! `XINFO`.

use super::entries::{NODE_ENTRIES, existing};
use super::groups::{bad_form, entries_upto, named};
use crate::commands::lists::limit;
use crate::protocol::{Args, Reply, integer, is};
use crate::store::stream::{Consumer, Group, Id, Stream};
use crate::store::{Cx, Result};

/// The entries that `FULL` shows by default.
const SHOWN: u64 = 10;

type Fields = Vec<(&'static str, Reply)>;

fn maps<T>(items: Vec<T>, mut fields: impl FnMut(&T) -> Result<Fields>) -> Result<Reply> {
    items.iter().map(|item| fields(item).map(Reply::fields)).collect::<Result<_>>().map(Reply::Array)
}

fn progress(cx: Cx, stream: &Stream, group: &Group) -> Result<Fields> {
    let read = entries_upto(stream, stream.first_id(cx)?, group.last_id, group.entries_read);
    let lag = if stream.added == 0 { Some(0) } else { read.map(|read| stream.added.wrapping_sub(read)) };
    Ok(vec![
        ("last-delivered-id", group.last_id.into()),
        ("entries-read", group.entries_read.into()),
        ("lag", lag.into()),
    ])
}

pub(crate) fn consumers(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let stream = existing(cx, args[2])?;
    let group = named(cx, &stream, args)?;
    maps(stream.consumers(cx, &group)?, |consumer| {
        Ok(vec![
            ("name", consumer.name[..].into()),
            ("pending", stream.pending_count(cx, &group, Some(consumer))?.into()),
            ("idle", cx.now_ms.saturating_sub(consumer.seen_ms).into()),
        ])
    })
}

pub(crate) fn groups(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let stream = existing(cx, args[2])?;
    maps(stream.groups(cx)?, |group| {
        let counts = vec![
            ("name", group.name[..].into()),
            ("consumers", stream.consumers(cx, group)?.len().into()),
            ("pending", stream.pending_count(cx, group, None)?.into()),
        ];
        Ok([counts, progress(cx, &stream, group)?].concat())
    })
}

pub(crate) fn stream(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let stream = existing(cx, args[2])?;
    let details = match args[3..] {
        [] => vec![
            ("groups", stream.groups(cx)?.len().into()),
            ("first-entry", stream.entries(cx, Id::ALL, 1, false)?.pop().into()),
            ("last-entry", stream.entries(cx, Id::ALL, 1, true)?.pop().into()),
        ],
        [word] if is(word, "full") => full(cx, &stream, SHOWN)?,
        [word, option, count] if is(word, "full") && is(option, "count") => {
            full(cx, &stream, integer(count)?.try_into().map_or(SHOWN, limit))?
        }
        _ => return Err(bad_form(args).into()),
    };
    // Clients insist on these two fields of Redis's own structure.
    let nodes = stream.length.div_ceil(NODE_ENTRIES);
    let state = [
        ("length", stream.length.into()),
        ("radix-tree-keys", nodes.into()),
        ("radix-tree-nodes", (nodes + 1).into()),
        ("last-generated-id", stream.last_id.into()),
        ("max-deleted-entry-id", stream.max_deleted.into()),
        ("entries-added", stream.added.into()),
        ("recorded-first-entry-id", stream.first_id(cx)?.into()),
    ];
    Ok(Reply::fields(state.into_iter().chain(details)))
}

fn full(cx: Cx, stream: &Stream, count: u64) -> Result<Fields> {
    let groups = maps(stream.groups(cx)?, |group| {
        let consumers = maps(stream.consumers(cx, group)?, |consumer| {
            let own = vec![("name", consumer.name[..].into()), ("seen-time", consumer.seen_ms.into())];
            Ok([own, pending(cx, stream, (group, Some(consumer)), count)?].concat())
        })?;
        let (progress, pending) = (progress(cx, stream, group)?, pending(cx, stream, (group, None), count)?);
        Ok([vec![("name", group.name[..].into())], progress, pending, vec![("consumers", consumers)]]
            .concat())
    })?;
    Ok(vec![("entries", Reply::array(stream.entries(cx, Id::ALL, count, false)?)), ("groups", groups)])
}

fn pending(
    cx: Cx,
    stream: &Stream,
    (group, consumer): (&Group, Option<&Consumer>),
    count: u64,
) -> Result<Fields> {
    let entries = stream.pending(cx, (group, consumer), Id::ALL, count)?.into_iter().map(|pending| {
        let owner = consumer.is_none().then(|| Reply::from(pending.consumer));
        Reply::array(
            [pending.id.into()]
                .into_iter()
                .chain(owner)
                .chain([pending.delivered_ms.into(), pending.deliveries.into()]),
        )
    });
    Ok(vec![
        ("pel-count", stream.pending_count(cx, group, consumer)?.into()),
        ("pending", Reply::array(entries)),
    ])
}
