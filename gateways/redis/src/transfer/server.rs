//! Reads a running Redis or a table with `SCAN` and plain commands. A server has no snapshot for that.

use super::link::{Link, Remote, words};
use super::sink::Sink;
use crate::limits::IMPORT_BATCH;
use ebla_proto::clock::wall_ms;
use ebla_redis::protocol::{Args, Reply, text};
use std::collections::BTreeSet;
use std::io;

/// Reads the database that the URL names, or else all that have keys. `target` is the identity of the table that gets them.
pub(super) fn read(remote: &Remote, target: &str, sink: &mut Sink) -> io::Result<()> {
    let (mut link, only) = Link::connect(remote)?;
    let reply = link.call(&[b"info"])?;
    let info = text(reply.bytes());
    if info.lines().any(|line| line.strip_prefix("ebla_table_id:") == Some(target)) {
        return Err(io::Error::other("it is a port of the same table: give the URL of another server"));
    }
    check_server(&info, only, sink)?;
    let mut databases = Vec::from_iter(only);
    for line in text(link.call(&[b"info", b"keyspace"])?.bytes()).lines() {
        let number =
            |name| line.split([':', ',']).find_map(|part| part.strip_prefix(name)?.parse::<u32>().ok());
        let Some(db) = number("db").filter(|db| only.is_none_or(|only| only == *db)) else { continue };
        sink.batch.expected += u64::from(number("keys=").unwrap_or(0));
        if let Some(count @ 1..) = number("subexpiry=").or(number("keys_with_volatile_items=")) {
            sink.batch.left_out.push(format!("the expiry of fields in {count} hashes of database {db}"));
        }
        databases.extend(only.is_none().then_some(db));
    }
    let before = write_counts(&mut link)?;
    copy(&mut link, &databases, sink)?;
    if write_counts(&mut link)? != before {
        let what =
            "what its writers have changed or moved meanwhile: stop them, and import again with --replace";
        sink.batch.left_out.push(what.to_owned());
    }
    Ok(())
}

/// What changes with every write: the calls of each command that writes. A server that does not tell them may still
/// count the changes since its last save. A save resets that count, so it is taken for a write.
fn write_counts(link: &mut Link) -> io::Result<BTreeSet<String>> {
    let mut counts = BTreeSet::new();
    let is_told =
        link.accepts(&[b"command", b"info", b"set"])? && link.accepts(&[b"info", b"commandstats"])?;
    let reply = if is_told { link.call(&[b"info", b"commandstats"])? } else { Reply::Null };
    let statistics = text(reply.bytes());
    for line in statistics.lines().filter_map(|line| line.strip_prefix("cmdstat_")?.split(',').next()) {
        let name = line.split(':').next().unwrap_or_default();
        let about = link.call(&[b"command", b"info", name.as_bytes()])?;
        let flags = about.items().first().and_then(|command| command.items().get(2));
        if flags.is_some_and(|flags| words(flags).contains(&&b"write"[..])) {
            counts.insert(line.to_owned());
        }
    }
    if !statistics.contains("cmdstat_") {
        let names = ["rdb_changes_since_last_save:", "rdb_last_save_time:", "rdb_saves:"];
        let is_count = |line: &&str| names.iter().any(|name| line.starts_with(name));
        counts.extend(text(link.call(&[b"info"])?.bytes()).lines().filter(is_count).map(str::to_owned));
    }
    Ok(counts)
}

/// Finds in the reply to `INFO` what a scan would miss.
fn check_server(info: &str, only: Option<u32>, sink: &mut Sink) -> io::Result<()> {
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    if field("sentinel_masters").is_some() || field("loading") == Some("1") {
        return Err(io::Error::other("it is a Sentinel, or still loading: give the URL of a running master"));
    }
    let gaps = [
        (
            field("cluster_enabled") == Some("1") && field("ebla_version").is_none(),
            "the keys of the other nodes of its cluster",
        ),
        (field("master_link_status") == Some("down"), "the writes that this replica has not received"),
        (only.is_none() && field("number_of_functions").is_some_and(|count| count != "0"), "its functions"),
    ];
    sink.batch
        .left_out
        .extend(gaps.into_iter().filter(|(applies, _)| *applies).map(|(_, what)| what.to_owned()));
    Ok(())
}

pub(super) fn copy(link: &mut Link, databases: &[u32], sink: &mut Sink) -> io::Result<()> {
    databases.iter().for_each(|db| sink.announce(*db));
    for db in databases {
        link.select(*db)?;
        sink.select(*db)?;
        scan(link, &[b"scan"], |link, names| copy_keys(link, names, sink))?;
    }
    Ok(())
}

/// Visits the pages of `SCAN` or one of its kin.
fn scan(
    link: &mut Link,
    command: Args<'_>,
    mut visit: impl FnMut(&mut Link, Args<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let (mut cursor, mut count) = (Reply::from("0"), IMPORT_BATCH);
    loop {
        let page = link.page(&mut count, |link, count| {
            link.call(&[command, &[cursor.bytes(), b"count", count.to_string().as_bytes()]].concat())
        })?;
        let [next, found] = page.items() else {
            return Err(io::Error::other("its reply to SCAN is malformed"));
        };
        visit(link, &words(found))?;
        cursor = next.clone();
        if cursor.bytes() == b"0" {
            return Ok(());
        }
    }
}

/// Types, expiry times and strings come in one pipeline.
fn copy_keys(link: &mut Link, names: Args<'_>, sink: &mut Sink) -> io::Result<()> {
    let Some(first) = names.first() else { return Ok(()) };
    // Redis before 7.0 has no `PEXPIRETIME`. With `PTTL`, a key expires early by up to the time of the pipeline.
    let is_exact = link.accepts(&[b"pexpiretime", first])?;
    let (expiry, origin_ms) = if is_exact { ("pexpiretime", 0) } else { ("pttl", wall_ms()) };
    for name in names {
        ["type", expiry, "mget"].into_iter().for_each(|command| link.queue(&[command.as_bytes(), name]));
    }
    let mut collections = Vec::new();
    for name in names {
        let (kind, ms, string) = (link.reply()?, link.reply()?.number(), link.reply()?);
        let expires_ms = ms.and_then(|ms| u64::try_from(ms).ok()).map(|ms| origin_ms + ms);
        match (kind.bytes(), string.items()) {
            (_, [Reply::Bulk(value)]) => sink.key(name, expires_ms, |sink| sink.command("set", &[value]))?,
            (b"none" | b"string", _) => {}
            (b"hash" | b"set" | b"zset" | b"list" | b"stream", _) => {
                collections.push((name, expires_ms, kind))
            }
            (other, _) => sink.leave_out(name, &format!("its type {} is of a module", other.escape_ascii())),
        }
    }
    collections.iter().try_for_each(|(name, expires_ms, kind)| {
        sink.key(name, *expires_ms, |sink| copy_members(link, name, kind.bytes(), sink))
    })
}

fn copy_members(link: &mut Link, name: &[u8], kind: &[u8], sink: &mut Sink) -> io::Result<()> {
    // `SCAN` may give a key twice, and the target of an export may have it.
    sink.command("del", &[])?;
    match kind {
        b"hash" => scan(link, &[b"hscan", name], |_, page| {
            sink.members("hset", page.as_chunks::<2>().0.iter().copied())
        }),
        b"set" => {
            scan(link, &[b"sscan", name], |_, page| sink.members("sadd", page.iter().map(|member| [*member])))
        }
        b"zset" => ranks(link, &[b"zrange", name], &[b"withscores"], sink, |sink, page| {
            sink.members("zadd", page.as_chunks().0.iter().map(|[member, score]| [*score, *member]))
        }),
        b"list" => ranks(link, &[b"lrange", name], &[], sink, |sink, page| {
            sink.members("rpush", page.iter().map(|element| [*element]))
        }),
        _ => super::streams::copy(link, name, sink),
    }
}

/// Visits all ranks of a list or sorted set. Each option adds a word to each member.
fn ranks(
    link: &mut Link,
    command: Args<'_>,
    options: Args<'_>,
    sink: &mut Sink,
    visit: impl Fn(&mut Sink, Args<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let read = |link: &mut Link, start: usize, count: usize| {
        let [first, last] = [start, start + count - 1].map(|rank| rank.to_string());
        link.call(&[command, &[first.as_bytes(), last.as_bytes()], options].concat())
    };
    let (mut start, mut count, mut head) = (0, IMPORT_BATCH, None::<Reply>);
    loop {
        let page = link.page(&mut count, |link, count| read(link, start, count))?;
        visit(sink, &words(&page))?;
        head = head.or_else(|| page.items().first().cloned());
        if page.items().len() < count * (1 + options.len()) {
            break;
        }
        start += count;
    }
    // A pop between two pages shifts all ranks, so that another member is skipped.
    if start > 0 && read(link, 0, 1)?.items().first() != head.as_ref() {
        sink.leave_out(command[1], "it changed while it was read, and may lack members: stop its writers");
    }
    Ok(())
}
