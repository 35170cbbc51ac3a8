//! Copies a stream of a running Redis, with its groups, consumers and pending entries.

use super::server::{Server, words};
use super::sink::Sink;
use crate::limits::IMPORT_BATCH;
use ebla_redis::protocol::{Args, Reply};
use std::io;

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

/// Visits the items of `XRANGE` or `XPENDING`. `options` come before their count.
fn each(
    server: &mut Server,
    command: Args<'_>,
    options: Args<'_>,
    mut visit: impl FnMut(&[Reply]) -> io::Result<()>,
) -> io::Result<()> {
    let (mut start, count) = (b"-".to_vec(), IMPORT_BATCH.to_string());
    loop {
        let page = server.call(&[command, &[&start, b"+"], options, &[count.as_bytes()]].concat())?;
        page.items().iter().try_for_each(|item| visit(item.items()))?;
        let Some([last, ..]) = page.items().get(IMPORT_BATCH - 1).map(Reply::items) else { return Ok(()) };
        start = [b"(", last.bytes()].concat();
    }
}

pub(super) fn copy(server: &mut Server, name: &[u8], sink: &mut Sink) -> io::Result<()> {
    // Creates it even if it has no entries.
    sink.command("xgroup create", &[b"", b"0", b"mkstream"])?;
    sink.command("xgroup destroy", &[b""])?;
    each(server, &[b"xrange", name], &[b"count"], |entry| {
        let [id, fields] = entry else { return Ok(()) };
        sink.command("xadd", &[&[id.bytes()], &words(fields)[..]].concat())
    })?;
    let about = server.call(&[b"xinfo", b"stream", name])?;
    let last = field(&about, "last-generated-id").unwrap_or_default();
    match field(&about, "entries-added").zip(field(&about, "max-deleted-entry-id")) {
        Some((added, deleted)) => {
            sink.command("xsetid", &[&last, b"entriesadded", &added, b"maxdeletedid", &deleted])?
        }
        None => sink.command("xsetid", &[&last])?,
    }
    server
        .call(&[b"xinfo", b"groups", name])?
        .items()
        .iter()
        .try_for_each(|about| copy_group(server, name, about, sink))
}

fn copy_group(server: &mut Server, name: &[u8], about: &Reply, sink: &mut Sink) -> io::Result<()> {
    let [group, last, read] = ["name", "last-delivered-id", "entries-read"]
        .map(|name| field(about, name).unwrap_or_else(|| "-1".into()));
    sink.command("xgroup create", &[&group, &last, b"entriesread", &read])?;
    for consumer in server.call(&[b"xinfo", b"consumers", name, &group])?.items() {
        sink.command("xgroup createconsumer", &[&group, &field(consumer, "name").unwrap_or_default()])?;
    }
    each(server, &[b"xpending", name, &group], &[], |pending| {
        let [id, consumer, idle_ms, count] = &pending.iter().map(word).collect::<Vec<_>>()[..] else {
            return Ok(());
        };
        sink.command(
            "xclaim",
            &[&group, consumer, b"0", id, b"idle", idle_ms, b"retrycount", count, b"force", b"justid"],
        )
    })
}
