//! Copies a stream with its groups, consumers and pending entries.
//!
//! A deleted entry can still be pending, but `XCLAIM` takes only entries that exist. So it gets a placeholder, which is
//! deleted after the claims.

use super::link::{Link, words};
use super::sink::Sink;
use crate::limits::IMPORT_BATCH;
use ebla_redis::protocol::{Args, Reply, text};
use std::collections::BTreeSet;
use std::io;

/// A consumer group, as `XINFO GROUPS`, `XINFO CONSUMERS` and `XPENDING` describe it.
struct Group {
    about: Reply,
    consumers: Reply,
    pending: Vec<Vec<Vec<u8>>>,
}

/// The time of an id is its upper half.
fn parse_id(id: &[u8]) -> Option<u128> {
    let id = text(id);
    let (ms, sequence) = id.split_once('-')?;
    Some(ms.parse::<u128>().ok()? << 64 | sequence.parse::<u128>().ok()?)
}

fn format_id(id: u128) -> String {
    format!("{}-{}", id >> 64, id as u64)
}

/// A string or an integer as an argument.
fn word(reply: &Reply) -> Vec<u8> {
    reply.number().map_or_else(|| reply.bytes().to_vec(), |number| number.to_string().into())
}

/// A field of `XINFO`. Releases before 7.0 lack some.
fn field(map: &Reply, name: &str) -> Option<Vec<u8>> {
    let found = map
        .items()
        .as_chunks()
        .0
        .iter()
        .find(|[key, value]| key.bytes() == name.as_bytes() && *value != Reply::Null);
    found.map(|[_, value]| word(value))
}

/// Visits the items of `XRANGE` or `XPENDING`, each with its id. `options` come before their count.
fn each(
    link: &mut Link,
    command: Args<'_>,
    options: Args<'_>,
    mut visit: impl FnMut(u128, &[Reply]) -> io::Result<()>,
) -> io::Result<()> {
    let (mut next, mut count) = (Some(0), IMPORT_BATCH);
    while let Some(start) = next.take().map(format_id) {
        let page = link.page(&mut count, |link, count| {
            link.call(
                &[command, &[start.as_bytes(), b"+"], options, &[count.to_string().as_bytes()]].concat(),
            )
        })?;
        for item in page.items() {
            let id = item.items().first().and_then(|id| parse_id(id.bytes()));
            let id = id.ok_or_else(|| io::Error::other("an entry of a stream has no id"))?;
            visit(id, item.items())?;
            next = id.checked_add(1).filter(|_| page.items().len() >= count);
        }
    }
    Ok(())
}

pub(super) fn copy(link: &mut Link, name: &[u8], sink: &mut Sink) -> io::Result<()> {
    let mut pending = BTreeSet::new();
    let groups = read_groups(link, name, &mut pending)?;
    // Creates it even if it has no entries.
    sink.command("xgroup create", &[b"", b"0", b"mkstream"])?;
    sink.command("xgroup destroy", &[b""])?;
    let add_placeholder =
        |sink: &mut Sink, id: u128| sink.command("xadd", &[format_id(id).as_bytes(), b"", b""]);
    let (mut placeholders, mut first, mut length) = (Vec::new(), u128::MAX, 0_usize);
    each(link, &[b"xrange", name], &[b"count"], |id, entry| {
        pending.remove(&id);
        while let Some(deleted) = pending.first().copied().filter(|deleted| *deleted < id) {
            placeholders.extend(pending.pop_first());
            add_placeholder(sink, deleted)?;
        }
        (first, length) = (first.min(id), length + 1);
        let [id, fields] = entry else { return Ok(()) };
        sink.command("xadd", &[&[id.bytes()], &words(fields)[..]].concat())
    })?;
    pending.iter().try_for_each(|deleted| add_placeholder(sink, *deleted))?;
    placeholders.extend(pending);
    write_counters(&link.call(&[b"xinfo", b"stream", name])?, length + placeholders.len(), sink)?;
    groups.iter().try_for_each(|group| write_group(group, sink))?;
    for deleted in placeholders.iter().filter(|deleted| **deleted > first) {
        sink.command("xdel", &[format_id(*deleted).as_bytes()])?;
    }
    // The others may have been trimmed, which does not raise the highest deleted id.
    sink.command("xtrim", &[b"maxlen", length.to_string().as_bytes()])
}

/// Adds the ids of their pending entries to `ids`.
fn read_groups(link: &mut Link, name: &[u8], ids: &mut BTreeSet<u128>) -> io::Result<Vec<Group>> {
    let mut groups = Vec::new();
    for about in link.call(&[b"xinfo", b"groups", name])?.items() {
        let (group, mut pending) = (field(about, "name").unwrap_or_default(), Vec::new());
        each(link, &[b"xpending", name, &group], &[], |id, item| {
            ids.insert(id);
            pending.push(item.iter().map(word).collect::<Vec<_>>());
            Ok(())
        })?;
        let consumers = link.call(&[b"xinfo", b"consumers", name, &group])?;
        groups.push(Group { about: about.clone(), consumers, pending });
    }
    Ok(groups)
}

/// `XSETID` refuses fewer added entries than the `length` of the stream.
fn write_counters(about: &Reply, length: usize, sink: &mut Sink) -> io::Result<()> {
    let last = field(about, "last-generated-id").unwrap_or_default();
    match field(about, "entries-added").zip(field(about, "max-deleted-entry-id")) {
        Some((added, deleted)) => {
            let added = length.max(text(&added).parse().unwrap_or(0)).to_string();
            sink.command("xsetid", &[&last, b"entriesadded", added.as_bytes(), b"maxdeletedid", &deleted])
        }
        None => sink.command("xsetid", &[&last]),
    }
}

fn write_group(Group { about, consumers, pending }: &Group, sink: &mut Sink) -> io::Result<()> {
    let [group, last, read] = ["name", "last-delivered-id", "entries-read"]
        .map(|name| field(about, name).unwrap_or_else(|| "-1".into()));
    sink.command("xgroup create", &[&group, &last, b"entriesread", &read])?;
    for consumer in consumers.items() {
        sink.command("xgroup createconsumer", &[&group, &field(consumer, "name").unwrap_or_default()])?;
    }
    for entry in pending {
        let [id, consumer, idle_ms, count] = &entry[..] else { continue };
        sink.command(
            "xclaim",
            &[&group, consumer, b"0", id, b"idle", idle_ms, b"retrycount", count, b"force", b"justid"],
        )?;
    }
    Ok(())
}
