//! Reads a running Redis with `SCAN` and plain commands. That is no snapshot.

use super::sink::Sink;
use crate::limits::{IMPORT_BATCH, IMPORT_TIMEOUT};
use ebla_proto::clock::wall_ms;
use ebla_redis::protocol::{Args, Refusal, Reply, Resp, text};
use percent_encoding::percent_decode_str;
use std::io::{self, BufReader, Write as _};
use std::net::TcpStream;

pub(super) struct Server {
    stream: BufReader<TcpStream>,
    unsent: Vec<u8>,
}

impl Server {
    /// Connects, and gives the database that the URL names. No error quotes the URL, which may hold a password.
    fn connect(url: &str, password: Option<String>) -> io::Result<(Self, Option<u32>)> {
        let malformed = || {
            io::Error::other(
                "give a URL such as redis://USER:PASSWORD@HOST:6379, or use --file for a server with TLS",
            )
        };
        let rest = url.strip_prefix("redis://").ok_or_else(malformed)?;
        let (credentials, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (host, db) = rest.split_once('/').unwrap_or((rest, ""));
        let db = (!db.is_empty()).then(|| db.parse()).transpose().map_err(|_| malformed())?;
        let address =
            if host.contains(':') && !host.ends_with(']') { host.to_owned() } else { format!("{host}:6379") };
        let stream =
            TcpStream::connect(&address).map_err(|error| io::Error::other(format!("{address}: {error}")))?;
        stream
            .set_read_timeout(Some(IMPORT_TIMEOUT))
            .and(stream.set_write_timeout(Some(IMPORT_TIMEOUT)))
            .and(stream.set_nodelay(true))?;
        let mut server = Self { stream: BufReader::new(stream), unsent: Vec::new() };
        let parts = credentials.split_once(':').unwrap_or(if password.is_some() {
            (credentials, "")
        } else {
            ("", credentials)
        });
        let [user, secret] = <[_; 2]>::from(parts).map(|part| percent_decode_str(part).collect::<Vec<_>>());
        match (&user[..], password.as_ref().map_or(&secret[..], String::as_bytes)) {
            (_, []) => Ok(Reply::OK),
            ([], secret) => server.call(&[b"auth", secret]),
            (user, secret) => server.call(&[b"auth", user, secret]),
        }?;
        Ok((server, db))
    }

    fn queue(&mut self, words: Args<'_>) {
        Reply::array(words.iter().copied()).write(Resp::Two, &mut self.unsent);
    }

    fn reply(&mut self) -> io::Result<Reply> {
        self.stream.get_mut().write_all(&std::mem::take(&mut self.unsent))?;
        match Reply::read(&mut self.stream)? {
            Reply::Error(Refusal(why)) => Err(io::Error::other(format!("the server answers {why}"))),
            reply => Ok(reply),
        }
    }

    pub(super) fn call(&mut self, words: Args<'_>) -> io::Result<Reply> {
        self.queue(words);
        self.reply()
    }

    /// Visits the pages of `SCAN` or one of its kin.
    fn scan(
        &mut self,
        command: Args<'_>,
        mut visit: impl FnMut(&mut Self, Args<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut cursor, count) = (Reply::from("0"), IMPORT_BATCH.to_string());
        loop {
            let page = self.call(&[command, &[cursor.bytes(), b"count", count.as_bytes()]].concat())?;
            let [next, found] = page.items() else {
                return Err(io::Error::other("its reply to SCAN is malformed"));
            };
            visit(self, &words(found))?;
            cursor = next.clone();
            if cursor.bytes() == b"0" {
                return Ok(());
            }
        }
    }

    /// Types, expiry times and strings come in one round trip.
    fn copy_keys(&mut self, names: Args<'_>, sink: &mut Sink) -> io::Result<()> {
        names.iter().for_each(|name| {
            [b"type", b"pttl", b"mget"].into_iter().for_each(|command| self.queue(&[command, name]))
        });
        let (now_ms, mut collections) = (wall_ms(), Vec::new());
        for name in names {
            let (kind, left_ms, string) = (self.reply()?, self.reply()?.number(), self.reply()?);
            let expires_ms = left_ms.and_then(|ms| u64::try_from(ms).ok()).map(|ms| now_ms + ms);
            match (kind.bytes(), string.items()) {
                (_, [Reply::Bulk(value)]) => {
                    sink.key(name, expires_ms, |sink| sink.command("set", &[value]))?
                }
                (b"none" | b"string", _) => {}
                (b"hash" | b"set" | b"zset" | b"list" | b"stream", _) => {
                    collections.push((name, expires_ms, kind))
                }
                (other, _) => {
                    sink.leave_out(name, &format!("its type {} is of a module", other.escape_ascii()))
                }
            }
        }
        collections.iter().try_for_each(|(name, expires_ms, kind)| {
            sink.key(name, *expires_ms, |sink| self.copy_members(name, kind.bytes(), sink))
        })
    }

    fn copy_members(&mut self, name: &[u8], kind: &[u8], sink: &mut Sink) -> io::Result<()> {
        // `SCAN` may give a key twice.
        sink.command("del", &[])?;
        match kind {
            b"hash" => self.scan(&[b"hscan", name], |_, page| {
                sink.members("hset", page.as_chunks::<2>().0.iter().copied())
            }),
            b"set" => self
                .scan(&[b"sscan", name], |_, page| sink.members("sadd", page.iter().map(|member| [*member]))),
            b"zset" => self.pages(&[b"zrange", name], &[b"withscores"], |page| {
                sink.members("zadd", page.as_chunks().0.iter().map(|[member, score]| [*score, *member]))
            }),
            b"list" => self.pages(&[b"lrange", name], &[], |page| {
                sink.members("rpush", page.iter().map(|element| [*element]))
            }),
            _ => super::streams::copy(self, name, sink),
        }
    }

    /// Visits all ranks of a list or sorted set.
    fn pages(
        &mut self,
        command: Args<'_>,
        options: Args<'_>,
        mut visit: impl FnMut(Args<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        for start in (0..).step_by(IMPORT_BATCH) {
            let [first, last] = [start, start + IMPORT_BATCH - 1].map(|rank| rank.to_string());
            let page = self.call(&[command, &[first.as_bytes(), last.as_bytes()], options].concat())?;
            visit(&words(&page))?;
            if page.items().len() < IMPORT_BATCH {
                break;
            }
        }
        Ok(())
    }
}

pub(super) fn words(array: &Reply) -> Vec<&[u8]> {
    array.items().iter().map(Reply::bytes).collect()
}

pub(super) fn read(url: &str, password: Option<String>, sink: &mut Sink) -> io::Result<()> {
    let ((mut server, only), mut databases) = (Server::connect(url, password)?, Vec::new());
    if text(server.call(&[b"info", b"cluster"])?.bytes()).contains("cluster_enabled:1") {
        sink.batch.left_out.push("the keys of the other nodes of its cluster".to_owned());
    }
    for line in text(server.call(&[b"info", b"keyspace"])?.bytes()).lines() {
        let number =
            |name| line.split([':', ',']).find_map(|part| part.strip_prefix(name)?.parse::<u32>().ok());
        let Some(db) = number("db").filter(|db| only.is_none_or(|only| only == *db)) else { continue };
        sink.batch.expected += u64::from(number("keys=").unwrap_or(0));
        if let Some(count @ 1..) = number("subexpiry=") {
            sink.batch.left_out.push(format!("the expiry of fields in {count} hashes of database {db}"));
        }
        databases.push(db);
    }
    for db in databases {
        server.call(&[b"select", db.to_string().as_bytes()])?;
        sink.select(db)?;
        server.scan(&[b"scan"], |server, names| server.copy_keys(names, sink))?;
    }
    Ok(())
}
